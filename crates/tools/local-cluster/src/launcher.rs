//! Configures, starts and stops the process of one node.

use crate::process::LOG_TAIL_BYTES;
use crate::{ApiClient, Error, Process, tail};
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

/// The timeout for steps that normally take seconds, such as forming a cluster. It detects a hang, not a busy machine.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(90);

/// A node that can be started repeatedly on the same data. Its process is killed when the launcher is dropped.
///
/// Changes to the fields apply from the next start. For a node in a network namespace, call the methods from a thread
/// in that namespace.
pub struct NodeLauncher {
    /// The `tandem` executable.
    pub executable: PathBuf,
    /// A command that replaces itself with the executable, such as `taskset -c 1`; empty for none.
    pub wrapper: Vec<String>,
    /// Further arguments of `tandem node`.
    pub arguments: Vec<String>,
    /// Variables that are added to the inherited environment.
    pub environment: Vec<(String, String)>,
    /// The API at the configuration's `[http] listen`.
    pub api: ApiClient,
    name: String,
    dir: PathBuf,
    process: Option<Process>,
}

impl NodeLauncher {
    /// A stopped node whose working directory `dir` will hold its configuration `NAME.toml` and its log `NAME.out`.
    #[must_use]
    pub fn new(executable: &Path, dir: &Path, name: &str, http: SocketAddr) -> Self {
        // Relative paths would have another meaning in the node's working directory.
        let absolute = |path: &Path| path.canonicalize().ok().filter(|_| path.is_relative()).unwrap_or(path.into());
        Self {
            executable: absolute(executable),
            wrapper: Vec::new(),
            arguments: Vec::new(),
            environment: Vec::new(),
            api: ApiClient(http),
            name: name.to_owned(),
            dir: absolute(dir),
            process: None,
        }
    }

    /// The name of the node's files.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The path of the node.toml.
    #[must_use]
    pub fn config_file(&self) -> PathBuf {
        self.dir.join(format!("{}.toml", self.name))
    }

    /// The path of the log, to which every start appends.
    #[must_use]
    pub fn log_file(&self) -> PathBuf {
        self.dir.join(format!("{}.out", self.name))
    }

    /// The end of the log.
    #[must_use]
    pub fn log(&self) -> String {
        tail(&self.log_file(), LOG_TAIL_BYTES)
    }

    /// Replaces the node.toml.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn configure(&self, text: &str) -> Result<(), Error> {
        let file = self.config_file();
        std::fs::write(&file, text).map_err(|error| Error::io(format!("write {}", file.display()), &error))
    }

    /// Starts a process that the calling code owns.
    ///
    /// # Errors
    /// As [`Process::spawn`].
    pub fn spawn(&self) -> Result<Process, Error> {
        let words: Vec<&OsStr> = self.wrapper.iter().map(OsStr::new).chain([self.executable.as_os_str()]).collect();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).args(["node", "-c"]).arg(self.config_file()).args(&self.arguments);
        command.envs(self.environment.iter().cloned()).current_dir(&self.dir);
        Process::spawn(&self.name, &mut command, &self.log_file())
    }

    /// Starts the node unless it is started. Does not wait, because a node may need its peers to become ready.
    ///
    /// # Errors
    /// As [`Process::spawn`].
    pub fn start(&mut self) -> Result<(), Error> {
        if self.process.is_none() {
            self.process = Some(self.spawn()?);
        }
        Ok(())
    }

    /// The process, from its start until it is killed or its exit is awaited.
    #[must_use]
    pub fn process(&self) -> Option<&Process> {
        self.process.as_ref()
    }

    /// Checks that the node, if it is started, has not exited by itself.
    ///
    /// # Errors
    /// [`Error::Exited`] if it has.
    pub fn check_alive(&mut self) -> Result<(), Error> {
        self.process.as_mut().map_or(Ok(()), Process::check_alive)
    }

    /// Waits until the node has joined its cluster. It may not accept calls yet.
    ///
    /// # Errors
    /// Fails if the node is not started, exits or hangs.
    pub fn wait_joined(&mut self) -> Result<(), Error> {
        let api = self.api;
        self.started()?.wait_until(HANG_TIMEOUT, || api.cluster().is_some())
    }

    /// Waits until the node accepts calls.
    ///
    /// # Errors
    /// Fails if the node is not started, exits or hangs.
    pub fn wait_ready(&mut self) -> Result<(), Error> {
        let api = self.api;
        self.started()?.wait_until(HANG_TIMEOUT, || api.is_ready())
    }

    /// Waits until the node exits.
    ///
    /// # Errors
    /// Fails if the node is not started, or the timeout expires.
    pub fn wait_exit(&mut self, timeout: Duration) -> Result<ExitStatus, Error> {
        let status = self.started()?.wait_exit(timeout)?;
        self.process = None;
        Ok(status)
    }

    /// Sends SIGTERM and waits until the node exits.
    ///
    /// # Errors
    /// As [`Self::wait_exit`], and if the exit status is not 0.
    pub fn stop(&mut self, timeout: Duration) -> Result<(), Error> {
        self.started()?.signal("TERM");
        let status = self.wait_exit(timeout)?;
        if status.success() { Ok(()) } else { Err(Error::Exited { name: self.name.clone(), status, log: self.log() }) }
    }

    /// Kills the node with SIGKILL, if it is started.
    pub fn kill(&mut self) {
        self.process = None;
    }

    fn started(&mut self) -> Result<&mut Process, Error> {
        self.process.as_mut().ok_or_else(|| Error::NotStarted(self.name.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A launcher that runs a shell script instead of the executable.
    fn scripted(dir: &Path, script: &str) -> NodeLauncher {
        let mut launcher = NodeLauncher::new(Path::new("/tandem"), dir, "one", ([127, 0, 0, 1], 0).into());
        launcher.wrapper = ["sh", "-c", script].map(String::from).into();
        launcher
    }

    #[test]
    fn every_start_gets_the_configuration_and_appends_to_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let mut launcher = scripted(dir.path(), r#"echo $0 $1 $(cat "$3") $4; echo $SITE >&2; exit 3"#);
        launcher.arguments.push("--log".into());
        launcher.environment.push(("SITE".into(), "fra".into()));
        for config in ["first", "second"] {
            launcher.configure(config).unwrap();
            launcher.start().unwrap();
            assert_eq!(launcher.wait_exit(HANG_TIMEOUT).unwrap().code(), Some(3));
        }
        assert_eq!(launcher.log(), "/tandem node first --log\nfra\n/tandem node second --log\nfra\n");
    }

    #[test]
    fn an_exit_during_startup_is_reported_with_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let mut process = scripted(dir.path(), "echo port in use; exit 1").spawn().unwrap();
        let error = process.wait_until(HANG_TIMEOUT, || false).unwrap_err();
        assert!(matches!(error, Error::Exited { log, .. } if log == "port in use\n"));
    }

    #[test]
    fn dropping_kills_even_a_paused_node() {
        let dir = tempfile::tempdir().unwrap();
        let mut launcher = scripted(dir.path(), "exec sleep 1000");
        launcher.start().unwrap();
        let process = launcher.process().unwrap();
        process.signal("STOP");
        let entry = PathBuf::from(format!("/proc/{}", process.id()));
        drop(launcher);
        assert!(!entry.exists());
    }
}
