//! A startup error is reported in one line: with exit code 2 for invalid input, and with 1 for a conflict with another
//! process, which may be gone at the next try.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// The ports of one node on an address of its own.
struct Plan {
    sip: u16,
    http: u16,
    media: [u16; 2],
}

/// Ports that are free just now.
fn plan(media: u16) -> Plan {
    let free = || TcpListener::bind("127.0.73.1:0").and_then(|one| one.local_addr()).expect("a port").port();
    Plan { sip: free(), http: free(), media: [media, media + 15] }
}

fn node_toml(plan: &Plan, data: &Path) -> String {
    let Plan { sip, http, media: [first, last] } = plan;
    format!(
        "[node]\nname = \"t-1\"\nsite = \"t\"\ndata_dir = {:?}\n\n\
         [sip]\nudp = [\"127.0.73.1:{sip}\"]\ntcp = [\"127.0.73.1:{sip}\"]\n\n\
         [media]\naddress = \"127.0.73.1\"\nports = [{first}, {last}]\nworkers = 1\n\n\
         [http]\nlisten = \"127.0.73.1:{http}\"\n",
        data.display().to_string()
    )
}

fn tandem(folder: &Path, text: &str) -> Command {
    let path = folder.join("node.toml");
    fs::write(&path, text).expect("written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_tandem"));
    command.arg("node").arg("-c").arg(path).stdin(Stdio::null()).env("TANDEM_LOG", "error");
    command
}

/// Runs a node with invalid input, and returns its error output.
fn refused(folder: &Path, text: &str) -> String {
    output_with(2, folder, text)
}

/// Runs a node that conflicts with another process, and returns its error output.
fn in_the_way(folder: &Path, text: &str) -> String {
    output_with(1, folder, text)
}

fn output_with(code: i32, folder: &Path, text: &str) -> String {
    let mut command = tandem(folder, text);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("starts");
    let Output { status, stderr, .. } = ended(child);
    let output = String::from_utf8(stderr).expect("text");
    assert_eq!(status.code(), Some(code), "{output}");
    assert_eq!(output.lines().count(), 1, "one line: {output}");
    output
}

fn ended(mut child: Child) -> Output {
    let deadline = Instant::now() + Duration::from_secs(20);
    while child.try_wait().expect("a child").is_none() {
        if Instant::now() > deadline {
            let _ = child.kill();
            let output = child.wait_with_output().expect("ends");
            panic!("still running: {}", String::from_utf8_lossy(&output.stderr));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    child.wait_with_output().expect("ends")
}

#[test]
fn a_broken_file_names_its_line() {
    let folder = tempfile::tempdir().expect("a folder");
    let plan = plan(42_000);
    let good = node_toml(&plan, &folder.path().join("data"));
    let output = refused(folder.path(), &good.replace("site =", "sight ="));
    assert!(output.contains("node.toml:3") && output.contains("sight"), "{output}");
    let output = refused(folder.path(), &good.replace("[sip]", "[sip"));
    assert!(output.contains("node.toml:6"), "{output}");
    assert!(!folder.path().join("data").exists(), "nothing was begun");
}

#[test]
fn check_gives_the_same_exit_code_and_warnings_as_a_start() {
    let folder = tempfile::tempdir().expect("a folder");
    let good = node_toml(&plan(42_000), &folder.path().join("data"));
    let check = |text: &str| {
        let output = tandem(folder.path(), text).arg("--check").output().expect("starts");
        let printed = String::from_utf8(output.stdout).expect("text");
        (output.status.code(), printed.replace(&*folder.path().to_string_lossy(), ""))
    };
    assert_eq!(check(&good), (Some(0), "/node.toml: valid\n".to_owned()));
    let (code, printed) = check(&format!("{good}[cluster]\njoin = [\"127.0.73.2:7060\"]\n"));
    assert!(
        printed.starts_with("warning: /node.toml:18: [cluster] join: ") && printed.ends_with("valid\n"),
        "{printed}"
    );
    assert_eq!(code, Some(0), "a node starts with it");
    assert_eq!(check(&good.replace("site =", "sight =")), (Some(2), String::new()));
}

#[test]
fn a_file_that_is_not_there_is_named() {
    let output =
        Command::new(env!("CARGO_BIN_EXE_tandem")).args(["node", "-c", "no/such/node.toml"]).output().expect("runs");
    let printed = String::from_utf8(output.stderr).expect("text");
    assert_eq!((output.status.code(), printed.lines().count()), (Some(2), 1), "{printed}");
    assert!(printed.contains("no/such/node.toml"), "{printed}");
}

#[test]
fn a_taken_port_is_named() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    let plan = plan(42_020);
    let text = node_toml(&plan, &data);
    let udp = UdpSocket::bind(("127.0.73.1", plan.sip)).expect("free");
    let output = in_the_way(folder.path(), &text);
    assert!(output.contains(&format!("udp 127.0.73.1:{}", plan.sip)), "{output}");
    drop(udp);
    let tcp = TcpListener::bind(("127.0.73.1", plan.sip)).expect("free");
    let output = in_the_way(folder.path(), &text);
    assert!(output.contains(&format!("tcp 127.0.73.1:{}", plan.sip)), "{output}");
    drop(tcp);
    let cluster = TcpListener::bind("127.0.73.1:0").expect("a port");
    let address = cluster.local_addr().expect("bound");
    let output = in_the_way(folder.path(), &format!("{text}\n[cluster]\nlisten = \"{address}\"\n"));
    assert!(output.contains(&address.to_string()), "{output}");
    drop(cluster);
    let _http = TcpListener::bind(("127.0.73.1", plan.http)).expect("free");
    let output = in_the_way(folder.path(), &text);
    assert!(output.contains(&format!("127.0.73.1:{}", plan.http)), "{output}");
}

#[test]
fn a_folder_that_cannot_be_written_is_named() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("file");
    fs::write(&file, "").expect("written");
    let output = refused(folder.path(), &node_toml(&plan(42_040), &file.join("data")));
    assert!(output.contains("data_dir") && output.contains("file/data"), "{output}");
}

/// Ends its process however the test ends.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_second_node_on_the_same_folder_is_refused() {
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let data = first.path().join("data");
    let (one, other) = (plan(42_060), plan(42_080));
    let child = tandem(first.path(), &node_toml(&one, &data)).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let mut running = Running(child.expect("starts"));
    let deadline = Instant::now() + Duration::from_secs(20);
    while std::net::TcpStream::connect(("127.0.73.1", one.http)).is_err() {
        assert!(Instant::now() < deadline, "the first node is not ready");
        assert!(running.0.try_wait().expect("a child").is_none(), "the first node ended");
        std::thread::sleep(Duration::from_millis(20));
    }
    let output = in_the_way(second.path(), &node_toml(&other, &data));
    assert!(output.contains("data_dir") && output.contains("another node"), "{output}");
    assert!(running.0.try_wait().expect("a child").is_none(), "the first one goes on");
}

/// Status and text of an answer; nothing without one.
fn get(http: u16, path: &str) -> Option<(u16, String)> {
    get_with(http, path, "")
}

fn get_with(http: u16, path: &str, token: &str) -> Option<(u16, String)> {
    let config = ureq::Agent::config_builder().http_status_as_error(false).timeout_global(Some(Duration::from_secs(2)));
    let agent: ureq::Agent = config.build().into();
    let asked = agent.get(format!("http://127.0.73.1:{http}{path}")).header("authorization", format!("Bearer {token}"));
    let mut answer = asked.call().ok()?;
    Some((answer.status().as_u16(), answer.body_mut().read_to_string().ok()?))
}

fn wait_for(what: &str, running: &mut Running, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !is_so() {
        assert!(Instant::now() < deadline, "{what}: not in time");
        assert!(running.0.try_wait().expect("a child").is_none(), "{what}: the node ended");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn send_signal(running: &Running, signal: rustix::process::Signal) {
    let id = i32::try_from(running.0.id()).ok().and_then(rustix::process::Pid::from_raw).expect("a process");
    rustix::process::kill_process(id, signal).expect("it runs");
}

/// Ends it as an operator would; whether it ended well, and soon.
fn stops_on_signal(running: &mut Running) {
    send_signal(running, rustix::process::Signal::TERM);
    let deadline = Instant::now() + Duration::from_secs(10);
    while running.0.try_wait().expect("a child").is_none() {
        assert!(Instant::now() < deadline, "it does not end");
        std::thread::sleep(Duration::from_millis(20));
    }
    // A process without a handler would have died of the signal, and as process 1 of a container not at all.
    assert_eq!(running.0.wait().expect("a child").code(), Some(0));
}

#[test]
fn a_node_that_waits_for_its_cluster_is_live_and_stops_on_a_signal() {
    let folder = tempfile::tempdir().expect("a folder");
    let (plan, silent) = (plan(42_100), plan(42_120));
    let cluster =
        format!("[cluster]\nlisten = \"127.0.73.1:{}\"\njoin = [\"127.0.73.1:{}\"]\n", silent.sip, silent.http);
    let text = format!("{}\n{cluster}", node_toml(&plan, &folder.path().join("data")));
    let child = tandem(folder.path(), &text).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let mut running = Running(child.expect("starts"));
    let alive = Some((200, "alive\n".to_owned()));
    wait_for("it lives", &mut running, || get(plan.http, "/healthz") == alive);
    let (status, text) = get(plan.http, "/readyz").expect("an answer");
    assert!(status == 503 && text.contains("starting"), "{status}: {text}");

    let (errors, node) = (folder.path().join("stderr"), format!("http://127.0.73.1:{}", plan.http));
    let mut command = Command::new(env!("CARGO_BIN_EXE_tandem"));
    command.args(["cluster", "status", "--node", &node]).stderr(fs::File::create(&errors).expect("created"));
    let has_explained = || fs::read_to_string(&errors).is_ok_and(|text| text.contains("still starting"));
    wait_for("a command says why it waits", &mut Running(command.spawn().expect("starts")), has_explained);
    stops_on_signal(&mut running);
}

#[test]
fn stalled_log_reader_does_not_block_the_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let plan = plan(42_140);
    let mut command = tandem(folder.path(), &node_toml(&plan, &folder.path().join("data")));
    // The pipe is never read, and is full after 64 KB.
    let child = command.env("TANDEM_LOG", "trace").stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut running = Running(child.expect("starts"));
    wait_for("it takes calls", &mut running, || get(plan.http, "/readyz").is_some_and(|(status, _)| status == 200));
    let log = running.0.stderr.take().expect("a pipe");
    wait_for("the pipe is full", &mut running, || {
        assert!(get(plan.http, "/healthz").is_some(), "it is silent");
        rustix::io::ioctl_fionread(&log).expect("a pipe") > 60_000
    });
    (0..100).for_each(|_| assert!(get(plan.http, "/readyz").is_some(), "it is silent"));
    stops_on_signal(&mut running);
}

#[test]
fn a_reload_applies_what_it_can_and_names_the_rest() {
    const OLD_TOKEN: &str = "0123456789abcdef";
    const NEW_TOKEN: &str = "fedcba9876543210";
    let folder = tempfile::tempdir().expect("a folder");
    let plan = plan(42_160);
    let text = |token: &str, drain: u32| {
        let text = node_toml(&plan, &folder.path().join("data"));
        format!("{text}tokens = [{{ token = \"{token}\", scopes = [\"read\"] }}]\n")
            .replace("[sip]", &format!("drain_seconds = {drain}\n[sip]"))
    };
    let log = folder.path().join("log");
    let mut command = tandem(folder.path(), &text(OLD_TOKEN, 1));
    let stderr = fs::File::create(&log).expect("a file");
    let child = command.env("TANDEM_LOG", "info").stdout(Stdio::null()).stderr(stderr).spawn();
    let mut running = Running(child.expect("starts"));
    let status = |token: &str| get_with(plan.http, "/api/v1/nodes", token).map(|(status, _)| status);
    wait_for("it answers", &mut running, || status(OLD_TOKEN) == Some(200));
    let output = || fs::read_to_string(&log).expect("its log");
    let reload_with = |text: &str, running: &Running| {
        fs::write(folder.path().join("node.toml"), text).expect("written");
        send_signal(running, rustix::process::Signal::HUP);
    };
    reload_with("[node", &running);
    wait_for("it says what is wrong", &mut running, || output().contains("node.toml:1"));
    assert_eq!(status(OLD_TOKEN), Some(200), "it goes on as before");
    reload_with(&text(NEW_TOKEN, 0).replace("site = \"t\"", "site = \"elsewhere\""), &running);
    wait_for("the new token", &mut running, || status(NEW_TOKEN) == Some(200));
    assert_eq!(status(OLD_TOKEN), Some(401));
    wait_for("what needs a restart", &mut running, || output().contains("need a restart of the node keys=node.site"));
    stops_on_signal(&mut running);
}

/// Runs a program in a private mount namespace. Returns nothing if the machine does not allow that and tests may be
/// skipped.
fn with_own_mounts() -> Option<Command> {
    let unshare = || {
        let mut command = Command::new("unshare");
        // Root needs no user namespace for this, and many machines forbid those.
        command.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user")).arg("--mount");
        command
    };
    let tried = unshare().args(["mount", "-t", "tmpfs", "none", "/mnt"]).output();
    if tried.is_ok_and(|tried| tried.status.success()) {
        return Some(unshare());
    }
    testenv::skip("a mount namespace (unshare)");
    None
}

#[test]
fn full_disk_is_not_reported_as_a_config_error() {
    let Some(mut unshare) = with_own_mounts() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let text = node_toml(&plan(42_180), &folder.path().join("data"));
    fs::create_dir(folder.path().join("data")).expect("made");
    fs::write(folder.path().join("node.toml"), text).expect("written");
    let script = "mount -t tmpfs -o size=1m none data && { head -c 1m /dev/zero >data/fill || true; } 2>/dev/null && exec \"$0\" node -c node.toml";
    let child = unshare
        .args(["sh", "-c", script, env!("CARGO_BIN_EXE_tandem")])
        .current_dir(folder.path())
        .env("TANDEM_LOG", "error")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let Output { status, stderr, .. } = ended(child.expect("unshare is there"));
    let output = String::from_utf8(stderr).expect("text");
    assert_eq!(status.code(), Some(1), "systemd tries again: {output}");
    assert!(output.contains("No space left on device"), "{output}");
}

#[test]
fn a_node_without_descriptors_still_reports_liveness() {
    let folder = tempfile::tempdir().expect("a folder");
    let plan = plan(42_200);
    fs::write(folder.path().join("node.toml"), node_toml(&plan, &folder.path().join("data"))).expect("written");
    let child = Command::new("sh")
        .args(["-c", "ulimit -n 300 && exec \"$0\" node -c node.toml", env!("CARGO_BIN_EXE_tandem")])
        .current_dir(folder.path())
        .env("TANDEM_LOG", "off")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let mut running = Running(child.expect("starts"));
    wait_for("it takes calls", &mut running, || get(plan.http, "/readyz").is_some_and(|(status, _)| status == 200));
    let crowd: Vec<_> =
        (0..400).map(|_| std::net::TcpStream::connect(("127.0.73.1", plan.sip)).expect("connects")).collect();
    let descriptors = format!("/proc/{}/fd", running.0.id());
    wait_for("it has no more", &mut running, || fs::read_dir(&descriptors).expect("its files").count() >= 300);
    (0..20).for_each(|_| assert_eq!(get(plan.http, "/healthz").map(|(status, _)| status), Some(200)));
    drop(crowd);
    stops_on_signal(&mut running);
}

/// Sends a request with [`ADMIN_TOKEN`], and returns the status and the body of the response.
fn send(http: u16, method: &str, path: &str, content_type: &str, body: String) -> (u16, String) {
    let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).build().into();
    let request = ureq::http::Request::builder()
        .method(method)
        .uri(format!("http://127.0.73.1:{http}/api/v1/{path}"))
        .header("authorization", format!("Bearer {ADMIN_TOKEN}"))
        .header("content-type", content_type)
        .body(body)
        .expect("a request");
    let mut response = agent.run(request).expect("a response");
    (response.status().as_u16(), response.body_mut().read_to_string().expect("text"))
}

const ADMIN_TOKEN: &str = "admin-token-0123456789";

#[test]
fn a_node_short_of_memory_refuses_what_does_not_fit_and_names_what_would() {
    let Some(mut unshare) = with_own_mounts() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let plan = plan(42_300);
    let tokens = format!("tokens = [{{ token = \"{ADMIN_TOKEN}\", scopes = [\"admin\"] }}]\n");
    fs::write(folder.path().join("node.toml"), node_toml(&plan, &folder.path().join("data")) + &tokens)
        .expect("written");
    fs::write(folder.path().join("meminfo"), "MemTotal: 2097152 kB\nMemAvailable: 65536 kB\n").expect("written");
    let script = "mount --bind meminfo /proc/meminfo && exec \"$0\" node -c node.toml";
    let child = unshare
        .args(["sh", "-c", script, env!("CARGO_BIN_EXE_tandem")])
        .current_dir(folder.path())
        .env("TANDEM_LOG", "off")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let mut running = Running(child.expect("starts"));
    wait_for("it takes calls", &mut running, || get(plan.http, "/readyz").is_some_and(|(status, _)| status == 200));
    let apply = |text: String| {
        let body = serde_json::json!({ "files": [{ "name": "t.toml", "text": text }] });
        send(plan.http, "PUT", "tables", "application/json", body.to_string())
    };
    let import = |path: &str, file: String| send(plan.http, "POST", &format!("import/{path}"), "text/csv", file);
    let assert_refused = |(status, text): (u16, String), hint: &str| {
        assert!(status == 422 && text.contains("32 MB of memory") && text.contains(hint), "{status} {text:.300}");
    };
    assert_eq!(apply("[[plan]]\nname = \"p\"\n".to_owned()).0, 200);

    // Few rows, each of them large. They fill the memory before they are validated.
    let plans = |count: usize| {
        let lines: Vec<String> = (0..count).map(|at| format!("plan-{at},{}", "x".repeat(60_000))).collect();
        format!("name,external_id\n{}\n", lines.join("\n"))
    };
    assert_refused(import("plans?dry_run=true", plans(600)), "parts of at most");
    // A small file that expands into many rows.
    let blocks: Vec<String> = (1_000..1_050).map(|at| format!("+4420{at}0000,+4420{at}9999,plan:p")).collect();
    assert_refused(import("numbers", format!("number,last,to\n{}\n", blocks.join("\n"))), "parts of at most");
    // One row that is too large for the TOML parser, a body that is too large to receive, and one to parse.
    let routes = "{ prefix = \"1\", trunks = [\"t\"] },".repeat(40_000);
    assert_refused(apply(format!("[[plan]]\nname = \"p\"\nroute = [{routes}]\n")), "smaller parts");
    assert_refused(apply("#".repeat(12 << 20)), "parts of less than");
    let objects = format!("{{\"name\": [{}{{}}]}}", "{\"a\":1},".repeat(100_000));
    assert_refused(send(plan.http, "POST", "plans", "application/json", objects), "parts of less than");

    let (status, text) = import("numbers", "number,to\n+442070000000,plan:p\n".to_owned());
    assert!(status == 200 && text.contains("\"revision\":2"), "the refusals changed nothing: {status} {text}");

    // Each import fits, but a rollback to the empty deck would have to load the rows of all.
    assert_eq!(import("decks", "name,currency\nd,EUR\n".to_owned()).0, 200);
    for part in 1_000..1_009 {
        let rates: Vec<String> = (0..25_000).map(|at| format!("44{part}{at:05},0.01")).collect();
        let (status, text) = import("rates?deck=d", format!("prefix,rate\n{}\n", rates.join("\n")));
        assert_eq!(status, 200, "{text:.300}");
    }
    let rollback = send(plan.http, "POST", "rollback", "application/json", "{\"revision\": 3}".to_owned());
    assert_refused(rollback, "import the earlier rows");
    stops_on_signal(&mut running);
}
