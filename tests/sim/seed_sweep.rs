//! Runs thousands of seeds on all cores. Prints failures and progress, and logs one line per seed.

use crate::forks::RunSummary as RunResult;
use crate::rng::FORMATION_SEEDS;
use crate::suite;
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::ops::Range;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The progress interval, in seeds.
const PROGRESS_INTERVAL_SEEDS: u64 = 500;

/// The results so far.
struct Sum {
    /// The first seeds of the beginnings that nobody has played yet.
    left: Range<u64>,
    passed: u64,
    failed: Vec<u64>,
    took: Duration,
    log: Option<File>,
    /// The excused calls of the seeds that passed, by reason.
    excused: BTreeMap<String, u64>,
}

/// How a run reports the calls that it has excused for one reason.
pub(crate) fn excuse_line(reason: &str, calls: u64) -> String {
    format!("excused {calls}: {reason}")
}

/// Plays these seeds; `log` is a file that gets a line for each: its number, what came of it, and its seconds of a
/// core.
pub(crate) fn play(seeds: &Range<u64>, log: Option<&str>) -> io::Result<ExitCode> {
    let log = log.map(|path| OpenOptions::new().create(true).append(true).open(path)).transpose()?;
    let left = seeds.start..seeds.end.min(seeds.start + FORMATION_SEEDS);
    let sum =
        Mutex::new(Sum { left, passed: 0, failed: Vec::new(), took: Duration::ZERO, log, excused: BTreeMap::new() });
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let players: Vec<_> = (0..cores).map(|_| scope.spawn(|| play_some(&sum, seeds.end))).collect();
        players.into_iter().try_for_each(|player| player.join().unwrap_or_else(|_| Err(io::Error::other("a panic"))))
    })?;
    let sum = sum.into_inner().unwrap_or_else(PoisonError::into_inner);
    for (reason, calls) in &sum.excused {
        writeln!(io::stdout(), "{}", excuse_line(reason, *calls))?;
    }
    writeln!(io::stdout(), "{sum}")?;
    Ok(ExitCode::from(u8::from(!sum.failed.is_empty())))
}

/// One beginning after the other, with all seeds that have it.
fn play_some(sum: &Mutex<Sum>, end: u64) -> io::Result<()> {
    let lock = || sum.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        let Some(first) = lock().left.next() else { return Ok(()) };
        let mut words = suite::words(first, None, None);
        words.extend(["--until".to_owned(), end.to_string()]);
        let mut run = suite::start(&words)?;
        let (mut output, mut seeds) = (String::new(), beginning_with(first, end));
        for line in BufReader::new(run.stdout.take().ok_or_else(|| io::Error::other("no output"))?).lines() {
            let line = line?;
            match RunResult::read(&line) {
                Some(ran) => {
                    seeds.next();
                    lock().take(&ran, &std::mem::take(&mut output))?;
                }
                None => output = output + &line + "\n",
            }
        }
        output += &suite::end(run)?.output;
        // It has ended before its time.
        for seed in seeds {
            lock().take(&RunResult { seed, passed: false, took: Duration::ZERO }, &output)?;
        }
    }
}

/// The seeds that have the beginning of the first one.
pub(crate) fn beginning_with(first: u64, end: u64) -> impl Iterator<Item = u64> {
    (first..end).step_by(usize::try_from(FORMATION_SEEDS).unwrap_or(usize::MAX))
}

impl Sum {
    /// Adds up the lines of [`excuse_line`].
    fn count_excuses(&mut self, output: &str) {
        for line in output.lines() {
            if let Some((calls, reason)) = line.strip_prefix("excused ").and_then(|rest| rest.split_once(": ")) {
                *self.excused.entry(reason.to_owned()).or_default() += calls.parse::<u64>().unwrap_or(0);
            }
        }
    }

    fn take(&mut self, ran: &RunResult, output: &str) -> io::Result<()> {
        self.took += ran.took;
        if let Some(log) = &mut self.log {
            writeln!(log, "{ran}")?;
        }
        if ran.passed {
            self.passed += 1;
            self.count_excuses(output);
        } else {
            self.failed.push(ran.seed);
            writeln!(io::stdout(), "{output}{ran}")?;
        }
        if (self.passed + self.failed.len() as u64).is_multiple_of(PROGRESS_INTERVAL_SEEDS) {
            writeln!(io::stdout(), "{self}")?;
        }
        Ok(())
    }
}

impl std::fmt::Display for Sum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (all, took) = (self.passed + self.failed.len() as u64, self.took.as_secs_f64());
        write!(f, "{} of {all} seeds passed, {:.2} s of a core each", self.passed, took / all.max(1) as f64)?;
        if self.failed.is_empty() { Ok(()) } else { write!(f, "; failed: {:?}", self.failed) }
    }
}
