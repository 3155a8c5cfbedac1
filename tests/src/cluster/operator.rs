//! Runs the commands of a runbook as an operator would on a node's machine.

use super::{Cluster, Member};
use crate::node;
use std::process::Command;

/// The shell prelude of each command: it selects the binary under test, maps the journal to the node's log, and fails
/// if any part of the command fails.
const SHELL_PRELUDE: &str = "set -euo pipefail; tandem() { \"$TANDEM\" \"$@\"; }; journalctl() { cat \"$JOURNAL\"; }; ";
/// Asks an address; not every machine has the program.
const CURL_PREFIX: &str = "curl -s ";
/// The path of a node's configuration file in the documentation.
const NODE_CONFIG_PATH: &str = "/etc/tandem/node.toml";

impl Cluster<'_> {
    /// Runs a command on a node's machine and returns its output. `instead` maps the names, addresses and directories
    /// in the documentation to those of this cluster.
    ///
    /// The service is the node's process: `systemctl` starts, stops and restarts that, and lets it read its files
    /// again.
    #[track_caller]
    pub fn type_at(&mut self, name: &str, command: &str, instead: &[(&str, &str)]) -> String {
        let file = self.member(name).file().to_string_lossy().into_owned();
        let swaps = instead.iter().copied().chain([(NODE_CONFIG_PATH, file.as_str())]);
        let command = swaps.fold(command.to_owned(), |text, (printed, ours)| text.replace(printed, ours));
        match command.as_str() {
            "systemctl start tandem" | "systemctl enable --now tandem" => self.restart(name),
            "systemctl reload tandem" => self.member(name).signal("HUP"),
            "systemctl stop tandem" => self.stop(name),
            "systemctl restart tandem" => {
                self.stop(name);
                self.restart(name);
            }
            "systemctl is-active tandem" => assert!(!self.member(name).is_started(), "{name} still runs"),
            _ => match command.strip_prefix(CURL_PREFIX) {
                Some(url) => return node::get(url).unwrap_or_else(|| panic!("{command}: no success\n{}", self.logs())),
                None => return self.run_at(name, &command),
            },
        }
        String::new()
    }

    #[track_caller]
    fn run_at(&self, name: &str, command: &str) -> String {
        let is_there = |member: &&Member| member.is_started();
        let node = Some(self.member(name)).filter(is_there).or_else(|| self.members.iter().find(is_there));
        let mut shell = Command::new("bash");
        shell.args(["-c", &format!("{SHELL_PRELUDE}{command}")]).current_dir(self.lab.dir());
        shell.env("TANDEM", self.member(name).executable()).env("JOURNAL", self.member(name).journal());
        shell.envs(node.map(|node| ("TANDEM_NODE", node.node().url())));
        let output = shell.output().expect("bash starts");
        let printed = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
        assert!(output.status.success(), "{command}: {printed}\n{}", self.logs());
        printed
    }
}
