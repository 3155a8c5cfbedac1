//! The cluster simulated from a seed: the real mesh, Raft and actors of several nodes in one process, on turmoil's
//! network and clock. `--seed N` replays one run and prints what happens, `--many` plays those of SEEDS on all cores
//! (`--log FILE`: a line for each); without either each seed and plan is a test of its own.
//!
//! A run is a process of its own: libc's clocks and chance are replaced in it (`mad-turmoil`), and nothing that an
//! earlier run has counted up is there.

mod agent_pool;
mod call_log;
mod channels;
mod clients;
mod clocks;
mod disks;
mod durations;
mod event_log;
mod faults;
mod fleet;
mod forks;
mod harm;
mod nat;
mod network;
mod office;
mod operation_history;
mod owners;
mod panics;
mod parties;
mod partners;
mod phones;
mod receivers;
mod records;
mod rng;
mod run;
mod scenarios;
mod seed_sweep;
mod submissions;
mod suite;
mod threads;
mod timeline;
mod tree;
mod wan;
mod wire;

use mesh::timing::ShardTakeoverDelays;
use raft_rand::SeedableRng;
use raft_rand::rngs::StdRng;
use run::RunOptions;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

/// As in the executable, so that imports have a memory budget.
#[global_allocator]
static ALLOCATOR: memory_budget::MeteredSystem = memory_budget::MeteredSystem;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let Some(seed) = value(&words, "--seed") {
        replay(seed, &words)
    } else if words.iter().any(|word| word == "--many") {
        let seeds = testkit::seeds(suite::DEFAULT_SEEDS);
        seed_sweep::play(&seeds, value(&words, "--log"))
            .unwrap_or_else(|error| exit_with(&format!("cannot go on: {error}"), 2))
    } else {
        suite::run()
    }
}

/// The word after this one.
fn value<'w>(words: &'w [String], key: &str) -> Option<&'w str> {
    let at = words.iter().position(|word| word == key)?;
    words.get(at + 1).map(String::as_str)
}

/// One run in this process; with `--until` all that have its beginning and come before that seed, in copies of it.
fn replay(seed: &str, words: &[String]) -> ExitCode {
    let Ok(seed) = seed.parse() else { return exit_with("--seed takes a number", 2) };
    let has = |word: &str| words.iter().any(|other| other == word);
    let mut order = RunOptions {
        seed,
        plan: value(words, "--plan").map(str::to_owned),
        waits: ShardTakeoverDelays::default(),
        stale_reads: false,
        most_put_back: false,
        records: has("--records"),
    };
    match value(words, "--flaw") {
        None => {}
        Some("no-handover") => order.waits.handover = Duration::ZERO,
        Some("early-fence") => order.waits.fence = Duration::ZERO,
        Some("stale-reads") => order.stale_reads = true,
        Some("most-put-back") => order.most_put_back = true,
        Some(_) => return exit_with("--flaw takes no-handover, early-fence, stale-reads or most-put-back", 2),
    }
    let Ok(until) = value(words, "--until").map(str::parse).transpose() else {
        return exit_with("--until takes a number", 2);
    };
    let (quiet, prints_tree) = (has("--quiet"), has("--tree"));
    panics::watch();
    let event_log = event_log::EventLog::open(!quiet, !quiet || has("--whole"));
    // The origin of the nodes' clocks: before any of them runs.
    clocks::begin();
    supervise::simulate_threads(&threads::Coroutines);
    receivers::install();
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed % rng::FORMATION_SEEDS));
    // A thread of its own: what the standard library draws once a thread comes from the seed, and only the run draws.
    let running = std::thread::spawn(move || {
        let _clocks = mad_turmoil::time::SimClocksGuard::init();
        let mut run = run::form(&order, &event_log);
        if prints_tree {
            return exit_with(&run.tree(), 0);
        }
        let mut live = |seed| {
            let verdict = run.live(&RunOptions { seed, ..order.clone() });
            let (failed, digest) = (!verdict.faults.is_empty(), event_log.digest());
            let past = if quiet && failed { event_log.last_lines() + "\n" } else { String::new() };
            let output = if failed { format!("FAULT {}", verdict.faults.join("\nFAULT ")) } else { verdict.figures };
            (format!("{past}{output}\ndigest {digest:016x}"), failed)
        };
        let Some(until) = until else {
            let (output, failed) = live(seed);
            return exit_with(&output, u8::from(failed));
        };
        let played = forks::play(seed_sweep::beginning_with(seed, until), &suite::folder(std::process::id()), live);
        played.map_or_else(|error| exit_with(&format!("cannot go on: {error}"), 2), |()| ExitCode::SUCCESS)
    });
    running.join().unwrap_or_else(|_| exit_with(&format!("FAULT {}", panics::take().join("\n")), 1))
}

/// The last words of a run.
fn exit_with(what: &str, code: u8) -> ExitCode {
    // The reader may be gone.
    let _ = writeln!(std::io::stdout(), "{what}");
    ExitCode::from(code)
}
