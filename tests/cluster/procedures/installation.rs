//! `tandem init` and `tandem join`, as the manual prints them.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tests::process::{Process, holds_within, wait_until};
use tests::{Lab, Page, Tool, node, page};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A loopback address with its own configuration and data directories.
struct Host {
    address: String,
    etc: PathBuf,
    data: PathBuf,
    /// The node that the installation left running.
    pid: Option<u64>,
}

impl Host {
    fn new(lab: &Lab, number: u8) -> Self {
        let [etc, data] = ["etc", "data"].map(|name| lab.path(&format!("{name} {number}")));
        Self { address: lab.host(number).to_string(), etc, data, pid: None }
    }

    fn command(&self, line: &str) -> Command {
        let (mut command, words) = (Command::new(node::executable()), Vec::from_iter(line.split(' ').skip(1)));
        command.args(&words).env("TANDEM_CLIENT_CONFIG", self.etc.join("client.toml"));
        if matches!(words[0], "init" | "join" | "node") {
            command.arg("-c").arg(self.etc.join("node.toml"));
        }
        if matches!(words[0], "init" | "join") {
            command.args(["--address", &self.address, "--data-dir"]).arg(&self.data);
        }
        command
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        let output = self.command(line).arg("--json").output().expect("it starts");
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{line}: {output:?}"))
    }

    #[track_caller]
    fn install(&mut self, line: &str) -> Value {
        let installed = self.json(line);
        self.pid = installed["pid"].as_u64();
        installed
    }

    #[track_caller]
    fn assert_refused(&self, line: &str, reason: &str) {
        let output = self.command(line).output().expect("it starts");
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && message.contains(reason), "{reason}: {output:?}");
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.etc.join(file)).expect("it was written")
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let Some(pid) = self.pid else { return };
        Command::new("sh").args(["-c", &format!("kill -9 {pid}")]).status().expect("sh runs");
        holds_within(WAIT_TIMEOUT, || std::net::TcpListener::bind((self.address.as_str(), 8060)).is_ok());
    }
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

#[test]
fn one_command_per_host_forms_a_cluster_that_outlives_its_founder() {
    let (lab, page) = (Lab::shared(), Page::read("deploy/install.md"));
    let [mut fra, mut lon, mut ams, mut witness] = [1, 2, 3, 4].map(|number| Host::new(&lab, number));
    let commands = page.commands("");
    let founded = fra.install(&commands[0]);
    assert!(text(&founded["login_link"]).starts_with(&format!("https://{}:8060/welcome?code=admin:", fra.address)));
    for (host, command) in [&mut lon, &mut ams].into_iter().zip(&commands[1..]) {
        host.install(&command.replace("TOKEN", text(&founded["join_token"])));
        assert_eq!(host.read("secrets.key"), fra.read("secrets.key"));
        assert_ne!(host.read("node.key"), fra.read("node.key"));
    }
    for file in fs::read_dir(&lon.etc).expect("created").flatten() {
        assert_eq!(file.metadata().expect("readable").permissions().mode() & 0o077, 0, "{file:?}");
    }
    assert_eq!(ams.json("tandem logins")["logins"][0]["role"], "admin");
    let voters = |host: &Host| {
        let nodes = host.json(&commands[3])["nodes"].as_array().expect("a list").clone();
        nodes.iter().filter(|node| node["state"] == "up" && node["role"] != "learner").count()
    };
    wait_until("all vote", WAIT_TIMEOUT, || [&fra, &lon, &ams].map(voters) == [3; 3]);
    fra.assert_refused(&commands[0], "holds a node's data");
    let findings = lon.json(&commands[4])["findings"].to_string();
    assert!(
        findings.starts_with('[') && !findings.contains("differences") && !findings.contains("config"),
        "{findings}"
    );

    drop(fra);
    wait_until("the others have taken over", WAIT_TIMEOUT, || lon.json(&commands[3]).to_string().contains("fenced"));
    let token = lon.json(&page.commands("Add a host later")[0]);
    witness.install(&format!("tandem join {} --name ber-1 --witness", text(&token["token"])));
    assert_eq!(witness.json(&commands[3])["id"], ams.json(&commands[3])["id"]);
}

#[test]
fn refused_join_writes_nothing() {
    let lab = Lab::shared();
    let (mut first, second) = (Host::new(&lab, 1), Host::new(&lab, 2));
    let valid = first.install("tandem init --name fra-1")["join_token"].clone();
    let join = |token: &str, name: &str| format!("tandem join {token} --name {name} --no-start");
    let [brief, revoked] = ["1s", "7d"].map(|time| first.json(&format!("tandem cluster token --expires {time}")));
    first.assert_refused("tandem cluster token --expires 8d", "up to a week");
    first.json(&format!("tandem tokens revoke {}", text(&revoked["name"])));
    wait_until("a token expires", WAIT_TIMEOUT, || first.json("tandem tokens").to_string().contains("expired"));
    second.assert_refused(&join(text(&brief["token"]), "lon-1"), "has expired");
    second.assert_refused(&join(text(&revoked["token"]), "lon-1"), "was revoked");
    second.assert_refused(&join(&text(&valid)[..200], "lon-1"), "not a complete join token");
    second.assert_refused(&join(text(&valid), "fra-1"), "already has the node fra-1");
    let astray = format!("tandem join {} --name lon-1 --public-address {}", text(&valid), lab.host(3));
    second.assert_refused(&astray, "fra-1 cannot reach this host");

    // Only a join token obtains the keys, and it obtains nothing else.
    let token = enrolment::JoinToken::decode(text(&valid)).expect("valid");
    first.assert_refused(&format!("tandem nodes --token {}", token.secret), "scope");
    let secret = text(&first.json("tandem tokens create viewer --role viewer")["token"]).to_owned();
    second.assert_refused(&join(&enrolment::JoinToken { secret, ..token.clone() }.encode(), "lon-1"), "is unknown");
    let ca = enrolment::SigningCa::generate().expect("a CA").certificate;
    second.assert_refused(
        &join(&enrolment::JoinToken { ca, ..token }.encode(), "lon-1"),
        "mistyped or from another node",
    );
    assert!(!second.etc.exists() && !second.data.exists());

    fs::create_dir(&second.etc).expect("writable");
    fs::write(second.etc.join("secrets.key"), "older").expect("writable");
    second.assert_refused(&join(text(&valid), "lon-1"), "belongs to another cluster");
    assert_eq!(second.read("secrets.key"), "older");
}

#[test]
fn running_node_renews_its_certificate_and_admits_hosts_beside_a_public_one() {
    let lab = Lab::shared();
    let (mut first, mut second) = (Host::new(&lab, 1), Host::new(&lab, 2));
    let kept_key = format!("{}=\n", "A".repeat(43));
    fs::create_dir(&first.etc).expect("writable");
    fs::write(first.etc.join("secrets.key"), &kept_key).expect("writable");
    fs::write(first.etc.join("node.toml"), include_str!("../../../deploy/debian/node.toml")).expect("writable");
    first.install("tandem init --name fra-1 --no-start");
    let checked = first.command("tandem node --check").output().expect("it starts");
    assert!(checked.status.success() && !first.data.join("node.pem").exists(), "{checked:?}");

    let public = rcgen::generate_simple_self_signed([first.address.clone()]).expect("made");
    let (cert, key) =
        (lab.write("web.pem", &public.cert.pem()), lab.write("web.key", &public.signing_key.serialize_pem()));
    let config = first.read("node.toml");
    let (before, _) = config.split_once("[http.tls]").expect("it has HTTPS");
    fs::write(first.etc.join("node.toml"), format!("{before}[http.tls]\ncert = {cert:?}\nkey = {key:?}\n"))
        .expect("writable");
    let process = Process::start(&mut first.command("tandem node"), lab.dir(), "node");
    wait_until("the node serves", WAIT_TIMEOUT, || process.output().contains("takes calls"));

    let next = enrolment::SigningCa::generate().expect("a CA");
    fs::write(first.etc.join("ca.pem"), &next.trusted).expect("writable");
    fs::write(first.etc.join("ca.key"), next.key_pem()).expect("writable");
    process.signal("HUP");
    wait_until("both listeners reload", WAIT_TIMEOUT, || {
        process.output().matches("new certificates are in use").count() >= 2
    });
    let token = first.json(&format!("tandem cluster token --ca {}", cert.display()));
    second.install(&format!("tandem join {} --name lon-1", text(&token["token"])));
    assert_eq!((second.read("ca.pem"), second.read("secrets.key")), (next.trusted, kept_key));
}

/// Runs a script as root of a host with its own `/etc`, `/var/lib` and network, and without systemd. `uplink` creates
/// its interface, and `await` polls a command.
#[track_caller]
fn on_own_host(script: &str) -> String {
    const HOST_SETUP_SCRIPT: &str = r#"set -e
        for dir in /etc /var/lib; do
            mkdir -p /mnt$dir.new /mnt$dir.work
            mount -t overlay -o lowerdir=$dir,upperdir=/mnt$dir.new,workdir=/mnt$dir.work none $dir
        done
        mount -t tmpfs none /run
        unset TANDEM_CLIENT_CONFIG
        rm -rf /etc/tandem /var/lib/tandem
        sed -i '/^tandem:/d' /etc/passwd /etc/group
        touch /mnt/tandem; mount --bind "$EXECUTABLE" /mnt/tandem; PATH=/mnt:$PATH
        uplink() {
            ip link add eth0 up type veth peer name switch; ip link set switch up
            ip address add 192.0.2.11/24 dev eth0; ip route add default dev eth0
        }
        await() { for _ in $(seq 150); do "$@" && return; sleep 0.2; done; cat /var/lib/tandem/node.log; false; }
        uplink
        "#;
    let output = page::world(&format!("{HOST_SETUP_SCRIPT}{script}"))
        .env("EXECUTABLE", node::executable())
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn packaged_host_detects_its_address_and_is_joined_by_name() {
    if !tests::has(Tool::World) {
        return;
    }
    let printed = on_own_host(
        r"echo tandem:x:917:917::/:/bin/false >>/etc/passwd; echo tandem:x:917: >>/etc/group
        printf '192.0.2.11 fra-1.example\n192.0.2.12 lon-1.example\n' >/etc/hosts
        tandem init --host-name fra-1.example
        stat -c '%n %a %U:%G' /etc/tandem/ca.key /var/lib/tandem/tables
        ip address add 192.0.2.12/24 dev eth0
        join() { tandem join $(tandem cluster token) -c /mnt/lon/node.toml --data-dir /mnt/data $@ 2>&1; }
        join --name lon-1 || join --host-name lon-1.example --address 192.0.2.12
        tandem cluster status",
    );
    for expected in [
        "for node fra-1 in site fra-1, at 192.0.2.11",
        "https://fra-1.example:8060/welcome",
        "ca.key 640 root:tandem",
        "tables 700 tandem:tandem",
        "several addresses: 192.0.2.11, 192.0.2.12",
        "lon-1.example:7060",
    ] {
        assert!(printed.contains(expected), "no `{expected}` in {printed}");
    }
}

#[test]
fn kernel_forwarding_resumes_on_an_interface_that_is_created_again() {
    if !tests::has(Tool::World) || !tests::prerequisites::has_fast_path() {
        return;
    }
    let printed = on_own_host(
        "tandem init --name fra-1; ip link delete eth0; uplink
        await grep 'kernel forwarding resumes' /var/lib/tandem/node.log",
    );
    assert!(printed.contains("eth0"), "{printed}");
}
