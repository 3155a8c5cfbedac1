//! One node of a cluster, as a process.

use crate::process::or_panic;
use crate::{Cdr, Lab, cdr, node};
use local_cluster::{ApiClient, Node, NodeLauncher, Process};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

/// A node that runs, or that can be started.
pub struct Member {
    node: Node,
    launcher: NodeLauncher,
}

impl Member {
    /// A node whose files are in the lab's folder. It does not run yet.
    pub fn new(lab: &Lab, node: Node) -> Self {
        let file = node.name.clone();
        Self::named(lab, node, &file)
    }

    /// The same, with another name for its files: of a node whose own name is taken.
    pub fn named(lab: &Lab, node: Node, file: &str) -> Self {
        let launcher = NodeLauncher::new(node::executable(), lab.dir(), file, node.http);
        let mut member = Self { node: node.clone(), launcher };
        member.reinstall(node);
        member
    }

    /// Rewrites its configuration file from this node definition.
    pub fn reinstall(&mut self, node: Node) {
        let text = node::on_chosen_path(format!("{}\n{}", node.to_toml(), node::RECORDS_CONFIG));
        or_panic(self.launcher.configure(&text));
        self.launcher.api = ApiClient(node.http);
        self.node = node;
    }

    /// Installs another release on its machine, or the one that is tried: it runs from its next start on.
    pub fn install(&mut self, executable: Option<&Path>) {
        self.launcher.executable = executable.unwrap_or(node::executable()).to_owned();
    }

    /// The program on its machine.
    pub fn executable(&self) -> &Path {
        &self.launcher.executable
    }

    /// Its records wait so long for a file, from its next start on: those of other nodes hardly do.
    pub fn keep_records(&self, seconds: u32) {
        let text = std::fs::read_to_string(self.file()).expect("it was written");
        let slow = text.replace(node::RECORDS_CONFIG, &format!("[records]\nfile_seconds = {seconds}\n"));
        assert_ne!(slow, text, "{text}");
        or_panic(self.launcher.configure(&slow));
    }

    /// With further lines in its `node.toml`, from its next start on.
    pub fn configure(&self, more: &str) {
        let text = std::fs::read_to_string(self.file()).expect("it was written");
        or_panic(self.launcher.configure(&format!("{text}\n{more}")));
    }

    /// Its `node.toml`.
    pub fn file(&self) -> PathBuf {
        self.launcher.config_file()
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.node.name
    }

    /// Its site.
    pub fn site(&self) -> &str {
        &self.node.site
    }

    /// What it was started with.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// With a variable in its environment from its next start on.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.launcher.environment.push((name.to_owned(), value.to_owned()));
    }

    /// The id of its process; 0 if it does not run.
    pub fn process_id(&self) -> u32 {
        self.launcher.process().map_or(0, Process::id)
    }

    /// Starts it on the data that it has. It does not answer yet; nothing happens if it runs.
    pub fn start(&mut self) {
        or_panic(self.launcher.start());
    }

    /// Waits until its API answers, which it does when it has joined its cluster. Whether it takes calls by then is
    /// another question.
    #[track_caller]
    pub fn wait_ready(&mut self) {
        or_panic(self.launcher.wait_joined());
    }

    /// Waits for a node that is expected to exit. Returns its status and output.
    #[track_caller]
    pub fn wait_end(&mut self) -> (ExitStatus, String) {
        (or_panic(self.launcher.wait_exit(node::STOP_TIMEOUT)), self.launcher.log())
    }

    /// Whether it was started and not killed since.
    pub fn is_started(&self) -> bool {
        self.launcher.process().is_some()
    }

    /// Ends it as a failing machine would.
    pub fn kill(&mut self) {
        self.launcher.kill();
    }

    /// Ends it as an operator would; panics if it does not end well.
    #[track_caller]
    pub fn stop(&mut self) {
        or_panic(self.launcher.stop(node::STOP_TIMEOUT));
    }

    /// Sends it a signal by name.
    #[track_caller]
    pub fn signal(&self, name: &str) {
        self.launcher.process().expect("it runs").signal(name);
    }

    /// Its SIP address.
    #[track_caller]
    pub fn sip(&self) -> String {
        self.node.udp.first().expect("it takes SIP over UDP").to_string()
    }

    /// Runs a client command against it; the exit code and all that it printed.
    pub fn cli(&self, arguments: &[&str]) -> (Option<i32>, String) {
        node::cli(&self.node.url(), arguments)
    }

    /// Applies a table file over its API, without a command around it; the revision that it made, or what it said.
    ///
    /// # Errors
    /// The status, 0 for no answer, and the body.
    pub fn put_tables(&self, text: &str) -> Result<u64, (u16, String)> {
        let body = serde_json::json!({ "files": [{ "name": "put.toml", "text": text }] }).to_string();
        let (status, output) =
            node::send("PUT", &format!("{}/api/v1/tables", self.node.url()), "application/json", &body);
        let applied = serde_json::from_str::<Value>(&output).ok().and_then(|applied| applied["revision"].as_u64());
        applied.filter(|_| status == 200).ok_or((status, output))
    }

    /// Imports rates into a deck over its API; what it answered.
    ///
    /// # Errors
    /// As of [`Member::put_tables`].
    pub fn import_rates(&self, deck: &str, csv: &str) -> Result<Value, (u16, String)> {
        let url = format!("{}/api/v1/import/rates?deck={deck}&from=2026-01-01&file=rates.csv", self.node.url());
        let (status, output) = node::send("POST", &url, "text/csv", csv);
        let imported = serde_json::from_str(&output).ok();
        imported.filter(|_| status == 200).ok_or((status, output))
    }

    /// A client command's `--json`.
    #[track_caller]
    pub fn json(&self, arguments: &[&str]) -> Value {
        let (status, output) = self.cli(&[arguments, &["--json"]].concat());
        assert_eq!(status, Some(0), "tandem {arguments:?}: {output}");
        // A slow command's progress follows from its standard error.
        let first = serde_json::Deserializer::from_str(&output).into_iter().next().and_then(Result::ok);
        first.unwrap_or_else(|| panic!("tandem {arguments:?} printed no JSON: {output}"))
    }

    /// The cluster as it sees it; nothing if it does not answer.
    pub fn status(&self) -> Option<Value> {
        self.launcher.api.cluster()
    }

    /// The state of a node (or of itself) as this node sees it.
    pub fn sees(&self, name: &str) -> Option<Value> {
        self.status().and_then(|cluster| super::row(&cluster["nodes"], name).cloned())
    }

    /// The revision of its tables by its own word alone, which asks no other node; 0 if it does not answer.
    pub fn own_revision(&self) -> u64 {
        let past = self.launcher.api.json("history");
        past.and_then(|past| past["revisions"].as_array()?.last()?["revision"].as_u64()).unwrap_or(0)
    }

    /// The revision of its tables; 0 if it does not answer.
    pub fn revision(&self) -> u64 {
        self.launcher.api.revision()
    }

    /// The sum of a metric over all label sets that hold `labels`.
    pub fn metric(&self, name: &str, labels: &str) -> f64 {
        self.launcher.api.metric(name, labels)
    }

    /// The call records of its closed files now.
    pub fn cdrs(&self) -> Vec<Cdr> {
        cdr::read(&Path::new(&self.node.data_dir).join("cdr"))
    }

    /// The file of all that it has logged.
    pub(super) fn journal(&self) -> PathBuf {
        self.launcher.log_file()
    }

    /// The end of its log.
    pub fn log(&self) -> String {
        crate::process::tail(&self.journal(), 3_000)
    }

    /// Whether it reports itself ready for calls.
    pub fn is_ready(&self) -> bool {
        self.launcher.api.is_ready()
    }

    /// The state of its process, or how it exited.
    pub fn state(&self) -> String {
        self.launcher.process().map_or_else(|| "was ended by the test".to_owned(), Process::state)
    }
}
