//! Processes that a test starts, and waiting with a deadline.

use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

pub use local_cluster::{HANG_TIMEOUT, holds_within, tail};

use crate::timing::{HANG_LIMIT, eventually};

/// Waits for `condition` as [`eventually`] does, and panics with `what` if it never holds.
#[track_caller]
pub fn wait_until(what: &str, expected: Duration, condition: impl FnMut() -> bool) {
    assert!(eventually(expected, condition), "waited {:?} for: {what}", expected.max(HANG_LIMIT));
}

/// Fails the test on an error. Unlike `expect`, it prints the log in the error with its line breaks.
#[track_caller]
pub(crate) fn or_panic<T>(result: Result<T, local_cluster::Error>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("{error}"),
    }
}

/// Waits for a moment, where a test or a fault plan is about time itself.
pub fn sleep_until(at: Instant) {
    std::thread::sleep(at.saturating_duration_since(Instant::now()));
}

/// Prints a measurement, visible when the test runs with `--no-capture`.
#[allow(clippy::print_stderr, reason = "nobody else speaks here")]
pub fn report(line: &str) {
    eprintln!("{line}");
}

/// A child process whose output goes to files. It is killed when dropped.
pub struct Process(local_cluster::Process);

impl Process {
    /// Starts `command`, writing its standard output and error to `<dir>/<name>.out`.
    pub fn start(command: &mut Command, dir: &Path, name: &str) -> Self {
        Self(or_panic(local_cluster::Process::spawn(name, command, &dir.join(format!("{name}.out")))))
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Whether it still runs.
    pub fn runs(&mut self) -> bool {
        self.0.exit_status().is_none()
    }

    /// Waits for its end; panics, with what it wrote, when that takes longer than both `limit` and [`HANG_LIMIT`].
    #[track_caller]
    pub fn wait(&mut self, limit: Duration) -> ExitStatus {
        or_panic(self.0.wait_exit(limit.max(HANG_LIMIT)))
    }

    /// Asks it to stop (SIGTERM) and waits.
    #[track_caller]
    pub fn stop(&mut self, limit: Duration) -> ExitStatus {
        self.signal("TERM");
        self.wait(limit)
    }

    /// Ends it at once (SIGKILL), as a failing machine would.
    pub fn kill(&mut self) {
        self.0.kill();
    }

    /// Sends a signal by name, such as `TERM` or `USR1`.
    pub fn signal(&self, name: &str) {
        self.0.signal(name);
    }

    /// How the process exited, or what its threads are doing. For diagnosing a missing response.
    pub fn state(&self) -> String {
        self.0.state()
    }

    /// The last part of what it wrote.
    pub fn output(&self) -> String {
        self.0.log()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exited_process_is_distinguished_from_a_hung_one() {
        let dir = tempfile::tempdir().expect("a folder");
        let process = Process::start(Command::new("sleep").arg("1000"), dir.path(), "sleep");
        wait_until("it sleeps", Duration::from_secs(10), || process.state().starts_with("runs: sleep S"));
        process.signal("KILL");
        wait_until("it is dead", Duration::from_secs(10), || process.state().contains("has ended"));
        assert!(process.state().contains("SIGKILL"), "{}", process.state());
    }
}
