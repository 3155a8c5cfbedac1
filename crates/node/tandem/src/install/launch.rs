//! Starts a newly installed node, and waits until it is a member.

use super::host::{InstallHost, MESH_PORT};
use anyhow::{Context as _, ensure};
use cli::Client;
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const NODE_START_TIMEOUT: Duration = Duration::from_secs(90);
/// A starting node holds a request until it has joined.
const NODE_START_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const NODE_START_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The files are complete, but the node is not a member yet. Holds the way to its log.
#[derive(Debug)]
pub(crate) struct NodeNotStartedError(String);

impl std::fmt::Display for NodeNotStartedError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the node is installed but not in service (see {})", self.0)
    }
}

/// Returns the process ID, unless systemd runs the node.
///
/// # Errors
/// Returns [`NodeNotStartedError`] with its cause.
pub(super) fn start(host: &InstallHost, client: &Client) -> anyhow::Result<Option<u32>> {
    if !host.options.json {
        cli::output::remark(&format!("starting {}", host.name));
    }
    if host.uses_systemd {
        let started = enable_unit().and_then(|()| wait(client, None));
        return started.map(|()| None).context(NodeNotStartedError("`journalctl -u tandem`".to_owned()));
    }
    let log = host.options.data_dir.join("node.log");
    let started = spawn(host, &log).and_then(|mut child| wait(client, Some(&mut child)).map(|()| Some(child.id())));
    started.context(NodeNotStartedError(log.display().to_string()))
}

fn enable_unit() -> anyhow::Result<()> {
    let output = Command::new("systemctl").args(["enable", "--now", "tandem"]).output().context("systemctl")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

fn spawn(host: &InstallHost, log: &Path) -> anyhow::Result<Child> {
    // The directory belongs to the node's user, who must not be able to direct root's writes elsewhere.
    let log = File::options().create(true).append(true).custom_flags(libc::O_NOFOLLOW).open(log)?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["node", "-c"]).arg(&host.options.config).env_remove("TANDEM_JOIN_TOKEN").current_dir("/");
    // In its own process group, the node gets neither the terminal's Ctrl-C nor its hangup.
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
    if let Some((user, group)) = host.owner {
        command.uid(user).gid(group);
    }
    Ok(command.spawn()?)
}

fn wait(client: &Client, mut child: Option<&mut Child>) -> anyhow::Result<()> {
    let deadline = Instant::now() + NODE_START_TIMEOUT;
    while !client.get_within("cluster", Some(NODE_START_REQUEST_TIMEOUT)).is_ok_and(|cluster| cluster["quorum"] == true)
    {
        if let Some(child) = &mut child {
            ensure!(child.try_wait()?.is_none(), "it has exited");
        }
        ensure!(
            Instant::now() < deadline,
            "it keeps trying to join; check that all nodes reach each other on TCP port {MESH_PORT}"
        );
        std::thread::sleep(NODE_START_POLL_INTERVAL);
    }
    Ok(())
}
