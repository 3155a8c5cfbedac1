//! The node under test: the real executable, started as an operator would start it.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::OnceLock;
use std::time::Duration;

pub(crate) use local_cluster::http_get as get;
use local_cluster::{Error, HANG_TIMEOUT, NodeLauncher, Process};
use serde_json::Value;

use crate::process::{or_panic, wait_until};
use crate::tables::{PORT, Tables};
use crate::{Cdr, Lab, cdr};

/// How long a node may take to stop. It is below `drain_seconds`, so that a drain that never completes is detected.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(50);
/// How long a record may take to reach a closed file.
const CDR_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for uploading a file to a node.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// Record settings that make a call record visible without a long wait.
pub(crate) const RECORDS_CONFIG: &str = "[records]\nfile_seconds = 0.2\n";
/// The node's host number in every lab.
pub const HOST: u8 = 1;

/// A running node with its tables.
pub struct Node<'lab> {
    lab: &'lab Lab,
    launcher: NodeLauncher,
}

impl<'lab> Node<'lab> {
    /// Starts a node and applies `tables`; returns when it takes calls.
    #[track_caller]
    pub fn start(lab: &'lab Lab, tables: &Tables) -> Self {
        Self::start_as(lab, tables, 60, "")
    }

    /// [`Node::start`], for a node that waits the given time for its calls to end on shutdown.
    #[track_caller]
    pub fn start_draining(lab: &'lab Lab, tables: &Tables, drain_seconds: u32) -> Self {
        Self::start_as(lab, tables, drain_seconds, "")
    }

    /// [`Node::start`], with further lines in its `node.toml`.
    #[track_caller]
    pub fn start_with(lab: &'lab Lab, tables: &Tables, more: &str) -> Self {
        Self::start_as(lab, tables, 60, more)
    }

    /// The same with further lines in its `[sip]`.
    #[track_caller]
    pub fn start_with_sip(lab: &'lab Lab, tables: &Tables, sip: &str, more: &str) -> Self {
        let config = config(lab, 60).replacen("[sip]\n", &format!("[sip]\n{sip}\n"), 1);
        Self::start_from(lab, tables, &format!("{config}\n{more}"))
    }

    /// [`Node::start`], with further lines in its `[media]`.
    #[track_caller]
    pub fn start_with_media(lab: &'lab Lab, tables: &Tables, media: &str) -> Self {
        Self::start_from(lab, tables, &config(lab, 60).replacen("[media]\n", &format!("[media]\n{media}\n"), 1))
    }

    /// [`Node::start`], with only `count` media ports.
    #[track_caller]
    pub fn start_with_ports(lab: &'lab Lab, tables: &Tables, count: u16) -> Self {
        Self::start_from(lab, tables, &config(lab, 60).replacen("29999]", &format!("{}]", 19_999 + count), 1))
    }

    /// Starts a node on whatever the lab's data directory holds, and applies no tables. CDRs of any age are kept.
    #[track_caller]
    pub fn start_on_existing_data(lab: &'lab Lab) -> Self {
        Self::launch(lab, &format!("{}keep_days = 0\n", config(lab, 60)))
    }

    /// Starts a node with further lines in its `node.toml`, and applies no tables.
    #[track_caller]
    pub fn start_empty(lab: &'lab Lab, more: &str) -> Self {
        Self::launch(lab, &format!("{}\n{more}", config(lab, 60)))
    }

    #[track_caller]
    fn start_as(lab: &'lab Lab, tables: &Tables, drain_seconds: u32, more: &str) -> Self {
        Self::start_from(lab, tables, &format!("{}\n{more}", config(lab, drain_seconds)))
    }

    #[track_caller]
    fn start_from(lab: &'lab Lab, tables: &Tables, config: &str) -> Self {
        let node = Self::launch(lab, config);
        node.apply(tables);
        node
    }

    #[track_caller]
    fn launch(lab: &'lab Lab, config: &str) -> Self {
        let launcher = NodeLauncher::new(executable(), lab.dir(), "node", (lab.host(HOST), 8060).into());
        or_panic(launcher.configure(config));
        let mut node = Self { lab, launcher };
        node.restart();
        node
    }

    /// Starts it again on the same data, after [`Node::kill`].
    #[track_caller]
    pub fn restart(&mut self) {
        self.restart_with(&[]);
    }

    /// The same with further words of its command line.
    #[track_caller]
    pub fn restart_with(&mut self, more: &[&str]) {
        or_panic(self.try_restart(more));
    }

    /// Stops it, and starts it again with a wall clock that is so many days ahead.
    #[track_caller]
    pub fn restart_days_later(&mut self, days: u32) {
        or_panic(self.launcher.stop(HANG_TIMEOUT));
        let variables = [
            ("LD_PRELOAD", crate::wall_clock::library().display().to_string()),
            ("FAKETIME", format!("+{days}d")),
            ("DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("NO_FAKE_STAT", "1".to_owned()),
        ];
        self.launcher.environment.extend(variables.map(|(name, value)| (name.to_owned(), value)));
        self.restart();
    }

    /// Starts it on the same data as its unit does: one that ends with status 1 is started again, for what was in its
    /// way may pass.
    #[track_caller]
    pub fn restart_as_a_service(&mut self) {
        wait_until("the node is ready", HANG_TIMEOUT, || match self.try_restart(&[]) {
            Ok(()) => true,
            Err(Error::Exited { status, .. }) if status.code() == Some(1) => false,
            Err(error) => panic!("systemd would not restart the node: {error}"),
        });
    }

    /// Ends it as a power cut would.
    pub fn kill(&mut self) {
        self.launcher.kill();
    }

    /// Sends a signal, such as `KILL`, without waiting for its effect.
    pub fn signal(&self, name: &str) {
        self.launcher.process().expect("the node is started").signal(name);
    }

    /// Stops it as an operator would; panics if it does not end well.
    #[track_caller]
    pub fn stop(mut self) {
        or_panic(self.launcher.stop(STOP_TIMEOUT));
    }

    /// Asks it to shut down, as an operator would.
    pub fn terminate(&self) {
        self.process().signal("TERM");
    }

    /// Waits for the requested shutdown and returns how it exited.
    #[track_caller]
    pub fn wait_end(&mut self) -> ExitStatus {
        or_panic(self.launcher.wait_exit(STOP_TIMEOUT))
    }

    /// Its SIP address, as `address:port`.
    pub fn sip(&self) -> String {
        format!("{}:{PORT}", self.lab.host(HOST))
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.process().id()
    }

    /// The base of its HTTP interface.
    pub fn url(&self) -> String {
        self.launcher.api.url()
    }

    /// Applies a table file with the command that operators use.
    #[track_caller]
    pub fn apply(&self, tables: &Tables) {
        let file = self.lab.write("tables.toml", tables.text());
        let (status, output) = self.cli(&["apply", "-f", &file.to_string_lossy()]);
        assert_eq!(status, Some(0), "tandem apply: {output}\n{}", tables.text());
    }

    /// Whether it reports itself ready for calls.
    pub fn is_ready(&self) -> bool {
        self.launcher.api.is_ready()
    }

    /// Runs a client command against it; returns the exit code and all that it printed.
    pub fn cli(&self, arguments: &[&str]) -> (Option<i32>, String) {
        cli(&self.url(), arguments)
    }

    /// A client command's `--json`.
    #[track_caller]
    pub fn json(&self, arguments: &[&str]) -> Value {
        let (status, output) = self.cli(&[arguments, &["--json"]].concat());
        assert_eq!(status, Some(0), "tandem {arguments:?}: {output}");
        serde_json::from_str(&output).unwrap_or_else(|error| panic!("tandem {arguments:?}: {error}: {output}"))
    }

    /// Ends every live call, as an operator would.
    #[track_caller]
    pub fn hang_up_all(&self) {
        let calls = self.json(&["calls"]);
        for call in calls["calls"].as_array().unwrap_or_else(|| panic!("no list: {calls}")) {
            let (status, output) = self.cli(&["calls", "hangup", call["id"].as_str().expect("an id")]);
            // An unanswered call may have timed out since the listing.
            assert!(status == Some(0) || output.contains("there is no live call"), "{output}");
        }
    }

    /// The sum of a metric over all label sets that hold `labels` (such as `trunk="pbx"`).
    pub fn metric(&self, name: &str, labels: &str) -> f64 {
        self.launcher.api.metric(name, labels)
    }

    /// Whether a metric is there with these labels, whatever its value.
    pub fn has_metric(&self, name: &str, labels: &str) -> bool {
        let text = self.launcher.api.metrics().unwrap_or_default();
        text.lines().any(|line| line.starts_with(name) && line.contains(labels))
    }

    /// Waits until a metric is as it should be: counters reach `/metrics` a moment after what they count.
    #[track_caller]
    pub fn wait_metric(&self, name: &str, labels: &str, right: impl Fn(f64) -> bool) {
        wait_until(&format!("{name}{{{labels}}} to be right"), Duration::from_secs(30), || {
            right(self.metric(name, labels))
        });
    }

    /// Waits until no call is left and everything that calls hold is given back (invariant 5 of the design).
    #[track_caller]
    pub fn wait_idle(&self) {
        wait_until("no call and no media session left", Duration::from_secs(40), || {
            self.metric("tandem_calls_active", "") == 0.0 && self.metric("tandem_relay_sessions", "") == 0.0
        });
    }

    /// Waits until its closed files hold `count` final records, then returns all rows.
    #[track_caller]
    pub fn wait_cdrs(&self, count: usize) -> Vec<Cdr> {
        let mut rows = Vec::new();
        wait_until(&format!("{count} final call records"), CDR_TIMEOUT, || {
            rows = self.cdrs();
            rows.iter().filter(|row| row.last).count() >= count
        });
        let finals = rows.iter().filter(|row| row.last).count();
        assert_eq!(finals, count, "more final records than calls: {rows:#?}");
        rows
    }

    /// The rows of its closed files now.
    pub fn cdrs(&self) -> Vec<Cdr> {
        cdr::read(&self.lab.path("data/cdr"))
    }

    /// The end of its log.
    pub fn log(&self) -> String {
        self.launcher.log()
    }

    fn process(&self) -> &Process {
        self.launcher.process().expect("the node is started")
    }

    fn try_restart(&mut self, arguments: &[&str]) -> Result<(), Error> {
        self.launcher.kill();
        self.launcher.arguments = arguments.iter().copied().map(String::from).collect();
        self.launcher.start()?;
        self.launcher.wait_ready()
    }
}

/// Final records by the caller's Call-ID; panics if a call has two.
#[track_caller]
pub fn finals(rows: &[Cdr]) -> HashMap<&str, &Cdr> {
    let mut finals = HashMap::new();
    for row in rows.iter().filter(|row| row.last) {
        let before = finals.insert(row.ingress_call_id.as_str(), row);
        assert!(before.is_none(), "two final records of one call: {before:?} and {row:?}");
    }
    finals
}

/// A node's configuration, with the kernel fast path if `TANDEM_TEST_KERNEL` is set, as by the long suite `kernel`.
/// The value `shared` adds shared sockets.
pub(crate) fn on_chosen_path(config: String) -> String {
    let Some(path) = std::env::var_os("TANDEM_TEST_KERNEL").filter(|_| !config.contains("kernel = ")) else {
        return config;
    };
    let shared = if path == "shared" { "shared_sockets = true\n" } else { "" };
    config.replacen("[media]\n", &format!("[media]\nkernel = \"required\"\n{shared}"), 1)
}

fn config(lab: &Lab, drain_seconds: u32) -> String {
    let address = lab.host(HOST);
    let data = lab.path("data");
    on_chosen_path(format!(
        "[node]\nname = \"one\"\nsite = \"lab\"\ndata_dir = \"{}\"\ndrain_seconds = {drain_seconds}\n\n\
         [sip]\nudp = [\"{address}:{PORT}\"]\ntcp = [\"{address}:{PORT}\"]\n\n\
         [media]\naddress = \"{address}\"\nports = [20000, 29999]\nworkers = 1\n\n\
         [cluster]\nlisten = \"{address}:7060\"\njoin = []\n\n\
         [http]\nlisten = \"{address}:8060\"\n\n{RECORDS_CONFIG}",
        data.display()
    ))
}

/// Sends a request body. Returns the response status (0 if there is no response) and body.
pub fn send(method: &str, url: &str, kind: &str, body: &str) -> (u16, String) {
    static AGENT: OnceLock<ureq::Agent> = OnceLock::new();
    let agent = AGENT.get_or_init(|| {
        let config = ureq::Agent::config_builder().http_status_as_error(false).timeout_global(Some(UPLOAD_TIMEOUT));
        config.build().into()
    });
    let request = ureq::http::Request::builder().method(method).uri(url).header("content-type", kind);
    let request = request.body(body.to_owned()).expect("a method and an address");
    match agent.run(request) {
        Ok(mut answer) => (answer.status().as_u16(), answer.body_mut().read_to_string().unwrap_or_default()),
        Err(error) => (0, error.to_string()),
    }
}

/// Runs a client command against the node at `url`; the exit code and all that it printed.
pub(crate) fn cli(url: &str, arguments: &[&str]) -> (Option<i32>, String) {
    run(&[arguments, &["--node", url]].concat())
}

/// Runs a command that asks no node; the exit code and all that it printed.
pub fn run(arguments: &[&str]) -> (Option<i32>, String) {
    let output =
        Command::new(executable()).args(arguments).env("TANDEM_CLIENT_CONFIG", "").output().expect("tandem starts");
    let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.push_str(&String::from_utf8_lossy(&output.stderr));
    (output.status.code(), text)
}

/// The executable: `$TANDEM_BIN`, which `make test` sets, or built here as part of the workspace.
pub fn executable() -> &'static Path {
    static EXECUTABLE: OnceLock<PathBuf> = OnceLock::new();
    EXECUTABLE.get_or_init(|| match std::env::var_os("TANDEM_BIN") {
        Some(path) => PathBuf::from(path),
        None => build(),
    })
}

/// The section of `node.toml` for backups on request.
pub fn backup_section(lab: &Lab) -> String {
    format!("[backup]\ndirectory = '{}'\nevery_hours = 0\n", lab.path("backups").display())
}

fn build() -> PathBuf {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `--examples` enables the features of dev-dependencies, so the crates that `cargo test` has compiled are reused.
    command.args(["build", "--workspace", "--bin", "tandem", "--examples"]);
    command
        .args(["--message-format", "json-render-diagnostics"])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    // Cargo has set these for the test. Build scripts that watch them, such as ring's, would run again.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    let output = command.output().expect("cargo starts");
    assert!(output.status.success(), "failed to build tandem: {}", String::from_utf8_lossy(&output.stderr));
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>().map_while(Result::ok);
    let mut executables = messages.filter_map(|message| message["executable"].as_str().map(PathBuf::from));
    executables.find(|path| path.ends_with("tandem")).expect("cargo names the executable")
}
