//! One network namespace, and running threads and programs inside it.

#![allow(unsafe_code, reason = "unshare and setns have no safe form in the standard library")]

use std::fs::File;
use std::io::Error;
use std::os::fd::AsRawFd as _;
use std::panic::resume_unwind;
use std::process::Command;
use std::sync::Arc;

use crate::Lab;
use crate::process::Process;

/// A network namespace. Sockets, threads and processes belong to the namespace of the thread that creates them.
#[derive(Clone)]
pub struct Host {
    namespace: Arc<File>,
}

impl Host {
    /// A new namespace that has only its loopback interface.
    pub(super) fn create() -> Self {
        let create = || {
            // SAFETY: takes no pointer and affects only this thread, which ends here.
            let status = unsafe { libc::unshare(libc::CLONE_NEWNET) };
            assert_eq!(status, 0, "unshare: {}", Error::last_os_error());
            File::open("/proc/thread-self/ns/net").expect("/proc is mounted")
        };
        let host = Self { namespace: Arc::new(std::thread::spawn(create).join().expect("a network namespace")) };
        host.run("ip link set lo up");
        host
    }

    /// Runs `work` on a new host that has only its loopback interface, and this file as `/etc/hosts`.
    pub fn isolated(hosts: &std::path::Path, work: impl FnOnce() + Send) {
        let host = Self::create();
        host.enter(|| {
            // SAFETY: takes no pointer and affects only this thread, which ends with `work`.
            let status = unsafe { libc::unshare(libc::CLONE_NEWNS) };
            assert_eq!(status, 0, "unshare: {}", Error::last_os_error());
            host.run(&format!("mount --make-rprivate /\nmount --bind '{}' /etc/hosts", hosts.display()));
            work();
        });
    }

    /// Runs `work` on this host and returns its result.
    pub fn enter<R: Send>(&self, work: impl FnOnce() -> R + Send) -> R {
        let inside = || {
            self.move_thread();
            work()
        };
        std::thread::scope(|scope| scope.spawn(inside).join()).unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Runs a shell script on this host and returns its output. Panics if any of its commands fails.
    #[track_caller]
    pub fn run(&self, script: &str) -> String {
        let output = self.enter(|| Command::new("sh").args(["-ec", script]).output()).expect("sh starts");
        assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Starts a shell command in its own PID namespace, so that its children end with it. Output goes to `NAME.out`.
    pub fn daemon(&self, lab: &Lab, name: &str, command: &str) -> Process {
        let mut unshare = Command::new("unshare");
        unshare.args(["--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", command]).current_dir(lab.dir());
        self.enter(|| Process::start(&mut unshare, lab.dir(), name))
    }

    /// The path by which `ip` finds this namespace.
    pub(super) fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.namespace.as_raw_fd())
    }

    fn move_thread(&self) {
        // SAFETY: takes no pointer, and the descriptor is open for as long as `self` lives.
        let status = unsafe { libc::setns(self.namespace.as_raw_fd(), libc::CLONE_NEWNET) };
        assert_eq!(status, 0, "setns: {}", Error::last_os_error());
    }
}
