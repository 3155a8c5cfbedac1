//! The keeper: a child process that keeps the program attached for [`CRASH_FORWARDING_PERIOD`] when the node has died.
//!
//! The kernel detaches a program with the last descriptor of its link. A pinned link or a tc filter would survive too,
//! but would stay forever unless a privileged process removed it.

use crate::layout::{self, BpfAddressTuple};
use crate::liveness_lock::{self, ProcessLivenessLock};
use crate::{CRASH_FORWARDING_PERIOD, drop_capabilities, now};
use aya::maps::{Array, HashMap, Map, MapData};
use rustix::io::retry_on_intr;
use rustix::net::sockopt::socket_peercred;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use rustix::process::getppid;
use std::ffi::{CStr, OsStr};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

/// The keeper's `argv[0]` and process name.
const CRASH_GUARD_PROCESS_NAME: &CStr = c"rtp-keeper";
/// How often the keeper checks whether the dead node has finished exiting.
const NODE_EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running keeper. Dropping it ends the process.
pub(crate) struct CrashGuardProcess {
    child: Child,
    _lifeline: ProcessLivenessLock,
}

impl CrashGuardProcess {
    /// Starts this executable as a keeper of `descriptors`: the maps `settings` and `flows`, and then the links.
    pub(crate) fn start<'d>(descriptors: impl Iterator<Item = BorrowedFd<'d>>) -> io::Result<Self> {
        let (socket, input) = UnixStream::pair()?;
        let (lifeline, memory) = ProcessLivenessLock::hold()?;
        // This path still works after an upgrade has replaced the file.
        let child = Command::new("/proc/self/exe")
            .arg0(OsStr::from_bytes(CRASH_GUARD_PROCESS_NAME.to_bytes()))
            .stdin(OwnedFd::from(input))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .current_dir("/")
            .process_group(0)
            .spawn()?;
        let keeper = Self { child, _lifeline: lifeline };
        send(&socket, memory.as_fd())?;
        for descriptor in descriptors {
            send(&socket, descriptor)?;
        }
        Ok(keeper)
    }

    pub(crate) fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }
}

impl Drop for CrashGuardProcess {
    fn drop(&mut self) {
        // These fail only if it has already ended.
        let _ = (self.child.kill(), self.child.wait());
    }
}

/// Runs the keeper and returns its exit code, if this process was started as one. Call it first in `main`.
#[must_use]
pub fn run_if_keeper() -> Option<ExitCode> {
    let is_keeper = std::env::args_os().next()?.as_bytes() == CRASH_GUARD_PROCESS_NAME.to_bytes();
    is_keeper.then(|| keep().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

fn keep() -> Result<(), Box<dyn std::error::Error>> {
    // Root and an executable with file capabilities regain them on exec.
    drop_capabilities();
    rustix::thread::set_name(CRASH_GUARD_PROCESS_NAME)?;
    let node = socket_peercred(io::stdin())?.pid;
    let (Some(memory), Some(settings), Some(flows)) = (receive()?, receive()?, receive()?) else { return Ok(()) };
    let mut settings: Array<_, layout::BpfSettings> = Map::Array(MapData::from_fd(settings)?).try_into()?;
    let flows: HashMap<_, BpfAddressTuple, layout::BpfFlow> = Map::HashMap(MapData::from_fd(flows)?).try_into()?;
    let _links = std::iter::from_fn(|| receive().transpose()).collect::<io::Result<Vec<_>>>()?;
    // A node that stops in order leaves no flows.
    if !liveness_lock::wait(memory.as_fd())? || flows.keys().next().is_none() {
        return Ok(());
    }
    let (died, last, mut has_exited) = (now(), settings.get(&0, 0)?, false);
    let deadline = died + CRASH_FORWARDING_PERIOD;
    let [died_ns, deadline_ns] = [died, deadline].map(layout::nanos);
    // The write is repeated, because a thread of the node may still be in the middle of its own.
    while !has_exited && now() < deadline {
        has_exited = getppid() != Some(node);
        settings.set(0, layout::BpfSettings { deadline_ns, died_ns, has_exited: has_exited.into(), ..last }, 0)?;
        std::thread::sleep(NODE_EXIT_POLL_INTERVAL);
    }
    std::thread::sleep(deadline.saturating_sub(now()));
    Ok(())
}

fn send(socket: &UnixStream, descriptor: BorrowedFd<'_>) -> io::Result<()> {
    let (rights, mut space) = ([descriptor], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&rights));
    sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Waits for the node's next descriptor. Returns `None` after the last.
fn receive() -> io::Result<Option<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let read = || recvmsg(io::stdin(), &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty());
    if retry_on_intr(read)?.bytes == 0 {
        return Ok(None);
    }
    let Some(RecvAncillaryMessage::ScmRights(mut rights)) = control.drain().next() else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    Ok(rights.next())
}
