//! Calls with a stand-in for Microsoft Teams Direct Routing, configured as the manual describes. The real service has
//! not been tested.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tests::node::HOST;
use tests::process::{Process, tail, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Baresip, Lab, Node, Page};

const HUB: u8 = 50;
const SBC_NAME: &str = "sbc1.example.com";
const PROXY: &str = "sip.pstnhub.microsoft.com";
const NUMBER: &str = "+442071230001";
const TELEPHONE: &str = "+442071230099";
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Nothing that the system's own configuration would add.
const OPENSSL_CONFIG: &str = "[req]\ndistinguished_name = dn\n[dn]\n";

/// A certificate of RSA, from the authority that is made first, and its key behind it in another file.
fn certify(lab: &Lab, name: &str, more: &[&str]) -> PathBuf {
    let file = |ending: &str| lab.path(&format!("{name}{ending}")).display().to_string();
    lab.write("req.cnf", OPENSSL_CONFIG);
    let mut command = Command::new("openssl");
    command
        .args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "30", "-config", "req.cnf"])
        .current_dir(lab.dir());
    command.args(["-subj", &format!("/CN={name}"), "-keyout", &file(".key"), "-out", &file(".pem")]).args(more);
    let output = command.output().expect("openssl starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let [certificate, key] = [".pem", ".key"].map(|ending| std::fs::read_to_string(file(ending)).expect("written"));
    lab.write(&format!("{name}-both.pem"), &(certificate + &key))
}

/// Microsoft's proxy, as its documentation has it.
struct Hub {
    _process: Process,
    output: PathBuf,
}

impl Hub {
    /// Starts it with the authority of the test; it calls this number once it has been asked by OPTIONS.
    fn start(lab: &Lab, call: &str) -> Self {
        certify(lab, "ca", &["-addext", "basicConstraints=critical,CA:TRUE"]);
        let of = |name: &str, names: &str| {
            let names = format!("subjectAltName={names}");
            certify(
                lab,
                name,
                &[
                    "-CA",
                    "ca.pem",
                    "-CAkey",
                    "ca.key",
                    "-addext",
                    "basicConstraints=critical,CA:FALSE",
                    "-addext",
                    &names,
                ],
            )
        };
        of("sip", &format!("DNS:{SBC_NAME}"));
        let certificate = of("hub", &format!("DNS:{PROXY},IP:{}", lab.host(HUB)));
        let mut command = Command::new("python3");
        command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/peers/teams/hub.py")).arg("--certificate").arg(certificate);
        command.args([
            "--listen",
            &lab.host(HUB).to_string(),
            "--sbc",
            &lab.host(HOST).to_string(),
            "--sbc-name",
            SBC_NAME,
        ]);
        command.arg("--ca").arg(lab.path("ca.pem")).args(["--call", call]);
        let hub = Self { _process: Process::start(&mut command, lab.dir(), "hub"), output: lab.path("hub.out") };
        hub.wait("ready");
        hub
    }

    /// The events of this kind that it has seen.
    fn seen(&self, kind: &str) -> Vec<Value> {
        let output = tail(&self.output, usize::MAX);
        let seen = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        seen.filter(|seen| seen["saw"] == kind).collect()
    }

    /// Waits for its first event of this kind.
    #[track_caller]
    fn wait(&self, kind: &str) -> Value {
        self.wait_after(0, kind)
    }

    /// Waits for its next event of this kind after the given number.
    #[track_caller]
    fn wait_after(&self, others: usize, kind: &str) -> Value {
        let mut found = None;
        wait_until(&format!("the proxy saw {kind}"), WAIT_TIMEOUT, || {
            found = self.seen(kind).into_iter().nth(others);
            found.is_some()
        });
        found.expect("there")
    }
}

/// Starts a node with the manual's configuration, using this test's addresses and files. Nothing may point to
/// Microsoft.
fn start(lab: &Lab) -> Node<'_> {
    let page = Page::read("partners/teams.md");
    let node = page.blocks("Configure the node").concat().replace("192.0.2.11", &lab.host(HOST).to_string());
    let node = node.replace("/etc/tandem/sip", &lab.path("sip").display().to_string());
    let node = node.replace("/etc/ssl/certs/ca-certificates.crt", &lab.path("ca.pem").display().to_string());
    let profile = include_str!("../../crates/config/schema/profiles/teams.toml");
    let mut trunk = [profile, &page.blocks("Configure the trunk").concat()]
        .concat()
        .replace("ping_seconds = 60", "ping_seconds = 1");
    for (proxy, host) in [("sip.", HUB), ("sip2.", HUB + 1), ("sip3.", HUB + 2)] {
        trunk = trunk.replace(&format!("{proxy}pstnhub.microsoft.com:5061"), &format!("{}:5061", lab.host(host)));
    }
    assert!(!trunk.contains("microsoft.com:"), "{trunk}");
    Node::start_with(lab, &Tables::usual(lab).with(&trunk), &node)
}

#[test]
fn calls_to_and_from_teams_use_the_required_host_names_and_srtp() {
    let lab = Lab::shared();
    let hub = Hub::start(&lab, TELEPHONE);
    let _called = Baresip::start(&lab, GATEWAY, TELEPHONE, 1);
    let mut telephone = Baresip::start(&lab, CALLER, "+442071230098", 1);
    let node = start(&lab);
    assert_eq!(hub.wait("options")["certificate"], json!([SBC_NAME]));
    assert_eq!(hub.wait("asked")["code"], 200);
    // A Teams user calls a phone.
    let answer = hub.wait("answer");
    assert_eq!((&answer["code"], &answer["keys"]), (&json!(200), &json!(["1", "AES_CM_128_HMAC_SHA1_80"])), "{answer}");
    assert!(answer["contact"].as_str().is_some_and(|contact| contact.contains(SBC_NAME)), "{answer}");
    assert_eq!(hub.wait("bye")["code"], 200);
    // A phone calls a Teams user.
    telephone.dial(NUMBER, &node.sip());
    let invite = hub.wait("invite");
    assert_eq!(
        (&invite["to"], &invite["keys"], &invite["protocol"]),
        (&json!(NUMBER), &json!(true), &json!(true)),
        "{invite}"
    );
    assert!(invite["contact"].as_str().is_some_and(|contact| contact.contains(SBC_NAME)), "{invite}");
    wait_until("the telephone is connected", WAIT_TIMEOUT, || telephone.is_talking());
    telephone.hang_up();
    let rows = node.wait_cdrs(2);
    assert!(rows.iter().all(|row| row.is_answered()), "{rows:#?}");
}

/// Its proxy refuses Replaces, so the node joins the two calls by itself, whichever of them is asked for that.
#[test]
fn pbx_joins_a_teams_call_and_a_phone_call_by_transfer() {
    let lab = Lab::shared();
    let hub = Hub::start(&lab, "");
    let (pbx, telephone) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let node = start(&lab);
    hub.wait("asked");
    for asks_with_teams in [true, false] {
        let [teams, other] =
            [NUMBER, TELEPHONE].map(|number| pbx.dial(&node.sip(), number, WAIT_TIMEOUT).expect("it is answered"));
        let [reinvites, byes] = ["reinvite", "bye"].map(|kind| hub.seen(kind).len());
        let (call, named) = if asks_with_teams { (&teams, &other) } else { (&other, &teams) };
        assert_eq!(pbx.join(call, named, &node.sip()), Some(202), "{}", node.log());
        assert!(pbx.talks(0, WAIT_TIMEOUT), "it has left both calls:\n{}", node.log());
        hub.wait_after(reinvites, "reinvite");
        assert_eq!((telephone.talking(), hub.seen("bye").len()), (1, byes), "the other two go on:\n{}", node.log());
        assert!(telephone.hang_up_all(WAIT_TIMEOUT), "{}", node.log());
        hub.wait_after(byes, "bye");
    }
    assert_eq!(hub.seen("refused"), Vec::<Value>::new());
    let rows = node.wait_cdrs(4);
    assert!(rows.iter().all(|row| row.is_answered() && row.reason == "bye"), "{rows:#?}");
}
