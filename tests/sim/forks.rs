//! Runs with one beginning: where their ways part the process is copied, and each copy goes on by a seed of its own.
//! They follow each other, for what their nodes write has one place.

#![allow(unsafe_code, reason = "fork, wait4, getrusage and _exit have no safe form in the libraries")]

use crate::panics;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;

/// A run's output, and whether it failed.
pub(crate) type RunOutput = (String, bool);

/// The last line of a run.
pub(crate) struct RunSummary {
    pub(crate) seed: u64,
    pub(crate) passed: bool,
    /// The time of a core that it took; of the first one with what came before.
    pub(crate) took: Duration,
}

impl RunSummary {
    const PASSED: &str = "passed";

    /// Reads what [`RunSummary`] shows.
    pub(crate) fn read(line: &str) -> Option<Self> {
        let [seed, word, took]: [&str; 3] =
            line.strip_prefix("seed ")?.split(' ').collect::<Vec<_>>().try_into().ok()?;
        let took = Duration::from_secs_f64(took.parse().ok()?);
        Some(Self { seed: seed.parse().ok()?, passed: word == Self::PASSED, took })
    }
}

impl std::fmt::Display for RunSummary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let word = if self.passed { Self::PASSED } else { "FAILED" };
        write!(f, "seed {} {word} {:.3}", self.seed, self.took.as_secs_f64())
    }
}

/// Goes on by each seed, in a copy of this process. It must have no thread that matters but this one.
pub(crate) fn play(
    seeds: impl Iterator<Item = u64>,
    folder: &Path,
    mut live: impl FnMut(u64) -> RunOutput,
) -> io::Result<()> {
    let kept = folder.with_extension("beginning");
    copy(folder, &kept)?;
    let mut before = Duration::ZERO;
    for seed in seeds {
        let _ = std::fs::remove_dir_all(folder);
        copy(&kept, folder)?;
        // SAFETY: the copy has this thread alone. The other one waits for it, and holds no lock meanwhile.
        let copied = unsafe { libc::fork() };
        if copied == 0 {
            let lived = catch_unwind(AssertUnwindSafe(|| live(seed)));
            let (output, failed) = lived.unwrap_or_else(|_| (format!("FAULT {}", panics::take().join("\n")), true));
            let _ = writeln!(io::stdout(), "{output}");
            // SAFETY: it does not return. The skipped cleanup would only free the forked process's own memory.
            unsafe { libc::_exit(i32::from(failed)) }
        }
        let (passed, took) = wait(copied)?;
        let own = used(libc::RUSAGE_SELF)?;
        let result = RunSummary { seed, passed, took: took + own.saturating_sub(before) };
        before = own;
        writeln!(io::stdout(), "{result}")?;
    }
    let _ = std::fs::remove_dir_all(folder);
    std::fs::remove_dir_all(kept)
}

/// Whether a process has come to a good end, and its time of a core.
fn wait(process: libc::pid_t) -> io::Result<(bool, Duration)> {
    let mut status = 0;
    // SAFETY: all of its fields are numbers, and 0 is one.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: both are this function's own.
    if unsafe { libc::wait4(process, &raw mut status, 0, &raw mut usage) } != process {
        return Err(io::Error::last_os_error());
    }
    Ok((libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0, time(&usage)))
}

fn used(target: libc::c_int) -> io::Result<Duration> {
    // SAFETY: see `wait`.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: see `wait`.
    if unsafe { libc::getrusage(target, &raw mut usage) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(time(&usage))
}

fn time(usage: &libc::rusage) -> Duration {
    let one = |time: libc::timeval| {
        Duration::from_secs(time.tv_sec.unsigned_abs()) + Duration::from_micros(time.tv_usec.unsigned_abs())
    };
    one(usage.ru_utime) + one(usage.ru_stime)
}

/// Copies a directory recursively, if it exists.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    if !from.exists() {
        return Ok(());
    }
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &to)?;
        } else {
            std::fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}
