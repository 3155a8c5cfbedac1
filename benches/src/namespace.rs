//! One network namespace, and running threads and scripts in it.

#![allow(unsafe_code, reason = "unshare and setns have no safe form in the standard library")]

use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::process::Command;

/// A network namespace. Sockets, threads and processes belong to the namespace of the thread that creates them. The
/// kernel deletes it with this value and its last process.
pub(crate) struct Namespace(File);

impl Namespace {
    pub(crate) fn new() -> Result<Self> {
        let create = || {
            // SAFETY: takes no pointer and affects only this thread, which ends here.
            checked(unsafe { libc::unshare(libc::CLONE_NEWNET) })?;
            File::open("/proc/thread-self/ns/net")
        };
        let file = std::thread::spawn(create).join().expect("the thread does not panic");
        Ok(Self(file.context("cannot create a network namespace")?))
    }

    /// Runs `work` in this namespace.
    pub(crate) fn enter<R: Send>(&self, work: impl FnOnce() -> Result<R> + Send) -> Result<R> {
        let inside = || {
            // SAFETY: takes no pointer, and the descriptor is open for as long as `self` lives.
            checked(unsafe { libc::setns(self.0.as_raw_fd(), libc::CLONE_NEWNET) })?;
            work()
        };
        std::thread::scope(|scope| scope.spawn(inside).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Runs a shell script that sees this namespace's interfaces in `/sys`.
    pub(crate) fn run(&self, script: &str) -> Result<()> {
        let mounted = format!("mount -t sysfs sysfs /sys\n{script}");
        let output = self.enter(|| Ok(Command::new("unshare").args(["--mount", "sh", "-ec", &mounted]).output()?))?;
        ensure!(output.status.success(), "{}, in: {script}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }

    /// The path by which `ip` finds this namespace.
    pub(crate) fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }
}

fn checked(status: libc::c_int) -> io::Result<()> {
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
