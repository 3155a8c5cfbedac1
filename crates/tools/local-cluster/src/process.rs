//! A child process with a log file, and polling with a deadline.

use crate::Error;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// Bounds of the polling interval, which is a tenth of the time waited so far. Most conditions query a node, and
/// frequent queries would take the CPU from the work that is awaited.
const POLL_INTERVAL_BOUNDS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];
/// How much of a log is shown, in bytes.
pub(crate) const LOG_TAIL_BYTES: usize = 6_000;

/// Polls `condition` until it holds. Returns `false` if it still fails in a poll that began after `timeout`.
pub fn holds_within(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    loop {
        let waited = began.elapsed();
        if condition() {
            return true;
        }
        if waited >= timeout {
            return false;
        }
        std::thread::sleep((waited / 10).clamp(POLL_INTERVAL_BOUNDS[0], POLL_INTERVAL_BOUNDS[1]).min(timeout - waited));
    }
}

/// The last `limit` bytes of a file; empty if it cannot be read.
#[must_use]
pub fn tail(path: &Path, limit: usize) -> String {
    let mut bytes = Vec::new();
    let _ = File::open(path).and_then(|mut file| {
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(limit as u64)))?;
        file.read_to_end(&mut bytes)
    });
    String::from_utf8_lossy(&bytes).into_owned()
}

/// A child process. It is killed when dropped.
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
    /// Set once the child is reaped, after which its PID may belong to another process.
    exit_status: Option<ExitStatus>,
}

impl Process {
    /// Starts `command` and appends its standard output and error to `log`. `name` is used in error messages.
    ///
    /// # Errors
    /// Fails if the log cannot be opened or the program cannot be executed.
    pub fn spawn(name: &str, command: &mut Command, log: &Path) -> Result<Self, Error> {
        let open = || {
            let file = File::options().create(true).append(true).open(log);
            file.map_err(|error| Error::io(format!("open {}", log.display()), &error))
        };
        let child = command.stdin(Stdio::null()).stdout(open()?).stderr(open()?).spawn();
        let child = child.map_err(|error| Error::io(format!("start {command:?}"), &error))?;
        Ok(Self { name: name.to_owned(), child, log: log.to_owned(), exit_status: None })
    }

    /// The process ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// How the process exited; `None` while it runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.exit_status = self.child.try_wait().ok().flatten();
        self.exit_status
    }

    /// Checks that the process still runs.
    ///
    /// # Errors
    /// [`Error::Exited`] if it does not.
    pub fn check_alive(&mut self) -> Result<(), Error> {
        match self.exit_status() {
            None => Ok(()),
            Some(status) => Err(Error::Exited { name: self.name.clone(), status, log: self.log() }),
        }
    }

    /// Waits until `is_ready` holds.
    ///
    /// # Errors
    /// Fails if the process exits or the timeout expires.
    pub fn wait_until(&mut self, timeout: Duration, mut is_ready: impl FnMut() -> bool) -> Result<(), Error> {
        let is_in_time = holds_within(timeout, || self.exit_status().is_some() || is_ready());
        // Also after a success, because another process on the same addresses may have responded.
        self.check_alive()?;
        if is_in_time { Ok(()) } else { Err(self.timed_out("become ready", timeout)) }
    }

    /// Waits until the process exits.
    ///
    /// # Errors
    /// Fails if the timeout expires.
    pub fn wait_exit(&mut self, timeout: Duration) -> Result<ExitStatus, Error> {
        holds_within(timeout, || self.exit_status().is_some());
        self.exit_status.ok_or_else(|| self.timed_out("exit", timeout))
    }

    /// Sends a signal, unless the process is known to have exited.
    ///
    /// # Panics
    /// If `name` is not `HUP`, `INT`, `QUIT`, `KILL`, `USR1`, `TERM`, `STOP` or `CONT`.
    #[allow(unsafe_code, reason = "the standard library can send only SIGKILL")]
    pub fn signal(&self, name: &str) {
        let signal = match name {
            "HUP" => libc::SIGHUP,
            "INT" => libc::SIGINT,
            "QUIT" => libc::SIGQUIT,
            "KILL" => libc::SIGKILL,
            "USR1" => libc::SIGUSR1,
            "TERM" => libc::SIGTERM,
            "STOP" => libc::SIGSTOP,
            "CONT" => libc::SIGCONT,
            _ => panic!("unknown signal {name}"),
        };
        if let (None, Ok(pid)) = (self.exit_status, libc::pid_t::try_from(self.id())) {
            // SAFETY: takes no pointer. The child has not been reaped, so the PID is still its own.
            unsafe { libc::kill(pid, signal) };
        }
    }

    /// Sends SIGKILL and waits until the process has exited.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        self.exit_status = self.child.wait().ok();
        // A killed process whose clock was shifted with libfaketime cannot remove that library's shared memory.
        for prefix in ["faketime_shm", "sem.faketime_sem"] {
            let _ = std::fs::remove_file(format!("/dev/shm/{prefix}_{}", self.id()));
        }
    }

    /// How the process exited, or what its threads are doing. For diagnosing a missing response.
    #[must_use]
    pub fn state(&self) -> String {
        let proc = PathBuf::from(format!("/proc/{}", self.id()));
        let read = |path: PathBuf| std::fs::read_to_string(path).unwrap_or_default();
        // The name may contain any character. The first field after it is the state, and the last is the exit status.
        let stat = read(proc.join("stat"));
        let fields: Vec<&str> = stat.rsplit_once(')').map_or(Vec::new(), |(_, rest)| rest.split_whitespace().collect());
        if fields.first().is_none_or(|state| *state == "Z") {
            let status = fields.last().and_then(|code| code.parse().ok()).map(ExitStatus::from_raw);
            return status.map_or_else(|| "is gone".to_owned(), |status| format!("has ended: {status}"));
        }
        let threads = std::fs::read_dir(proc.join("task")).into_iter().flatten().flatten();
        let threads = threads.map(|thread| {
            let stat = read(thread.path().join("stat"));
            let state = stat.rsplit_once(')').and_then(|(_, rest)| rest.split_whitespace().next()).unwrap_or("?");
            format!("{} {state} {}", read(thread.path().join("comm")).trim(), read(thread.path().join("wchan")).trim())
        });
        format!("runs: {}", threads.collect::<Vec<_>>().join("; "))
    }

    /// The end of the log.
    #[must_use]
    pub fn log(&self) -> String {
        tail(&self.log, LOG_TAIL_BYTES)
    }

    fn timed_out(&self, action: &'static str, timeout: Duration) -> Error {
        Error::Timeout { name: self.name.clone(), action, timeout, log: self.log() }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
