//! One node's process.

use anyhow::{Context as _, bail};
use api::{Cluster, Trunk};
use cli::Client;
use local_cluster::Node;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long a node may take to clear its calls and end.
const END: Duration = Duration::from_secs(10);
/// Delay before the second SIGTERM to a node that still has calls.
const SECOND_WORD: Duration = Duration::from_millis(500);
/// Polling timeout, so that a hung site does not stall the demo.
const LOOK: Duration = Duration::from_secs(2);

/// A running node.
pub(super) struct Site {
    /// The node's configuration.
    pub node: Node,
    /// The API client for requests that may take longer than a poll.
    pub client: Client,
    looks: Client,
    child: Child,
    killed: bool,
    log: PathBuf,
}

impl Site {
    /// Spawns the node's process without waiting for it to respond.
    pub(super) fn start(node: &Node, folder: &Path) -> anyhow::Result<Self> {
        let config = folder.join(format!("{}.toml", node.name));
        fs::write(&config, node.to_toml()).with_context(|| format!("{}: cannot be written", config.display()))?;
        let log = folder.join(format!("{}.log", node.name));
        let child = Command::new(std::env::current_exe()?)
            .arg("node")
            .arg("-c")
            .arg(&config)
            .env("TANDEM_DEMO_DIR", folder)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(&log)?)
            .spawn()
            .with_context(|| format!("the process of {}", node.name))?;
        let client = Client::new(&node.url(), None, None, false);
        Ok(Self {
            client,
            looks: Client::with_timeout(&node.url(), LOOK),
            node: node.clone(),
            child,
            killed: false,
            log,
        })
    }

    /// Waits until the node responds.
    ///
    /// # Errors
    /// Fails if the process exits, or the deadline passes.
    pub(super) fn wait_ready(&mut self, deadline: Instant) -> anyhow::Result<()> {
        while self.looks.get("nodes").is_err() {
            self.check_alive()?;
            if Instant::now() > deadline {
                bail!("{} does not answer; its log: {}", self.node.name, self.log());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        // The response may have come from another process on the same addresses.
        self.check_alive()
    }

    /// Checks that the node's process is still running.
    ///
    /// # Errors
    /// Fails if the process has exited. The error includes the end of its log.
    pub(super) fn check_alive(&mut self) -> anyhow::Result<()> {
        match self.child.try_wait()? {
            None => Ok(()),
            Some(status) => bail!("{} exited ({status}) with: {}", self.node.name, self.log()),
        }
    }

    /// Whether [`Self::kill`] was called.
    pub(super) const fn is_killed(&self) -> bool {
        self.killed
    }

    /// The last lines of the node's log.
    fn log(&self) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().rev().take(3).collect();
        lines.into_iter().rev().collect::<Vec<_>>().join(" | ")
    }

    /// The cluster as this node sees it; `None` if it does not respond.
    pub(super) fn cluster(&self) -> Option<Cluster> {
        serde_json::from_value(self.looks.get("cluster").ok()?).ok()
    }

    /// The node's trunks; empty if it does not respond.
    pub(super) fn trunks(&self) -> Vec<Trunk> {
        self.looks.get("trunks").map(|answer| super::typed(answer, "trunks")).unwrap_or_default()
    }

    /// Requests a graceful shutdown.
    pub(super) fn request_stop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            crate::limits::terminate(self.child.id());
        }
    }

    /// Waits for the process to exit, and kills it on timeout.
    pub(super) fn wait_for_end(&mut self) {
        let began = Instant::now();
        let mut reported = false;
        while matches!(self.child.try_wait(), Ok(None)) && began.elapsed() < END {
            // The demo does not wait for calls: a second SIGTERM ends them immediately.
            if !reported && began.elapsed() > SECOND_WORD {
                reported = true;
                crate::limits::terminate(self.child.id());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        self.kill();
    }

    /// Kills the process, simulating a machine failure. A no-op if it has already exited.
    pub(super) fn kill(&mut self) {
        self.killed = true;
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.kill();
    }
}
