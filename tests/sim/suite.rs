//! The runs as tests, for `cargo test` and nextest alike: each is this program again with `--seed`.

use crate::disks;
use crate::faults::OWNERSHIP_PLAN;
use crate::scenarios::Scenario;
use libtest_mimic::{Arguments, Failed, Trial};
use std::io;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};

/// Names an optimised build of this program, which then plays all fixed seeds. `make test-system` sets it.
const OPTIMISED_BUILD: &str = "TANDEM_SIM_BIN";
/// The seeds and plans that an unoptimised build plays.
const QUICK_RUNS: [(u64, Option<&str>); 4] =
    [(7, None), (8, None), (1, Some("kill-leader")), (1, Some("isolate-one-site"))];
/// The default seeds, unless SEEDS gives a count from the first one, or a range.
pub(crate) const DEFAULT_SEEDS: std::ops::Range<u64> = 6..11;
/// The seeds for disk scenarios. The second has five nodes. In the third, a node that refetches its log passes an entry
/// in which it is the sole voter. In the last, the leader fails between the two steps of a voter change.
const DISK_SEEDS: [u64; 4] = [2, 10, 8601, 6129];
/// The seeds of the plans with a reverted voter.
const REVERT_SEEDS: [u64; 4] = [1, 2, 3, 4];
/// The seed of each scenario in the suite.
const SCENARIO_SEED: u64 = 3;
/// Seeds that have found faults: double charges, wrong billed durations, a lost CDR, doubled calls, a callee without
/// a BYE, heartbeats that a rejoined node no longer read, and calls that a fenced or draining node refused.
const REGRESSION_SEEDS: [u64; 21] =
    [58, 99, 126, 130, 131, 137, 175, 202, 261, 279, 338, 342, 378, 384, 391, 443, 456, 538, 765, 976, 1575];
/// The malloc settings for a run: its one busy thread uses the main arena with huge pages, and never returns memory.
/// That affects a third of its time.
const MALLOC_TUNABLES: &str = "glibc.malloc.arena_max=1:glibc.malloc.top_pad=67108864:glibc.malloc.trim_threshold=1073741824:\
                      glibc.malloc.mmap_threshold=1073741824:glibc.malloc.hugetlb=1:glibc.malloc.tcache_count=60000";
/// Rules that are left out on purpose, and what some seed must show then: a new owner waits for the former one, a node
/// is fenced only when its lease has run out, a reader asks how far the tables are, most disks keep what was written.
/// The plan provokes it, so that it does not depend on the timing of one seed.
const INJECTED_FLAWS: [(&str, &str, Option<&str>, u64); 4] = [
    ("no-handover", "both act for shard", Some(OWNERSHIP_PLAN), 7),
    ("early-fence", "both act for shard", Some(OWNERSHIP_PLAN), 10),
    ("stale-reads", "was no register", None, 2),
    ("most-put-back", "was told of two changes", None, 2),
];
/// Seeds among which that is looked for, should that one no longer do: of five nodes, of which some share a site.
const FALLBACK_SEEDS: [u64; 6] = [10, 40, 50, 80, 90, 120];

/// The directory for a run's node files, by process ID.
pub(crate) fn folder(process: u32) -> PathBuf {
    std::env::temp_dir().join(format!("tandem-sim-{process}"))
}

/// The result of a run.
pub(crate) struct RunResult {
    pub(crate) output: String,
    pub(crate) failed: bool,
}

/// Runs what the arguments ask for.
pub(crate) fn run() -> ExitCode {
    let trials = if std::env::var_os(OPTIMISED_BUILD).is_some() { all_trials() } else { quick_trials() };
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn quick_trials() -> Vec<Trial> {
    let mut trials = Vec::from(QUICK_RUNS.map(|(seed, plan)| {
        Trial::test(format!("seed_{seed}_{}", plan.unwrap_or("random-faults").replace('-', "_")), move || {
            good(seed, plan)
        })
    }));
    trials.push(Trial::test("tree_is_that_of_the_executable", || {
        ran(&["--seed", "1", "--tree"].map(str::to_owned)).map(|run| crate::tree::assert_same(&run.output))
    }));
    trials
}

fn all_trials() -> Vec<Trial> {
    let mut trials: Vec<Trial> = testkit::seeds(DEFAULT_SEEDS)
        .map(|seed| Trial::test(format!("seed_{seed}"), move || good(seed, None)))
        .collect();
    trials.extend(
        local_cluster::bundled::FAULT_PLANS
            .map(|(plan, _)| Trial::test(format!("plan_{}", plan.replace('-', "_")), move || good(1, Some(plan)))),
    );
    trials.extend(
        DISK_SEEDS.map(|seed| Trial::test(format!("disks_{seed}"), move || good(seed, Some(disks::PLAN_NAME)))),
    );
    trials.extend(REGRESSION_SEEDS.map(|seed| Trial::test(format!("regression_{seed}"), move || good(seed, None))));
    for (plan, _) in Scenario::ALL {
        trials.push(Trial::test(format!("scenario_{plan}"), move || good(SCENARIO_SEED, Some(plan))));
    }
    for plan in crate::run::REVERT_PLANS {
        trials.extend(REVERT_SEEDS.map(|seed| Trial::test(format!("{plan}_{seed}"), move || good(seed, Some(plan)))));
    }
    trials.push(Trial::test("the_same_seed_goes_the_same_way", the_same));
    trials.extend(INJECTED_FLAWS.map(|(flaw, shows, plan, seed)| {
        Trial::test(format!("{}_is_found", flaw.replace('-', "_")), move || is_found(flaw, shows, plan, seed))
    }));
    trials
}

pub(crate) fn words(seed: u64, plan: Option<&str>, flaw: Option<&str>) -> Vec<String> {
    let mut words = vec!["--seed".to_owned(), seed.to_string()];
    for (key, value) in [("--plan", plan), ("--flaw", flaw)] {
        words.extend(value.into_iter().flat_map(|value| [key.to_owned(), value.to_owned()]));
    }
    words
}

fn ran(words: &[String]) -> Result<RunResult, Failed> {
    Ok(end(start(words)?)?)
}

/// A run begins, in a process of its own.
pub(crate) fn start(words: &[String]) -> io::Result<Child> {
    // Its time is simulated, so among the system tests it takes only the CPU time that they leave.
    let (niceness, program) = match std::env::var_os(OPTIMISED_BUILD) {
        Some(program) => ("19", program.into()),
        None => ("0", std::env::current_exe()?),
    };
    let mut command = Command::new("nice");
    command.args(["-n", niceness]).arg(program).args(words).arg("--quiet");
    // That plan limits the address space to less than the heap would grow by in two steps.
    if !words.iter().any(|word| word == "oversized-import") {
        command.env("GLIBC_TUNABLES", MALLOC_TUNABLES);
    }
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
}

/// It comes to its end.
pub(crate) fn end(run: Child) -> io::Result<RunResult> {
    let folder = folder(run.id());
    let output = run.wait_with_output()?;
    // One that ended by a panic has not removed it.
    let _ = std::fs::remove_dir_all(folder);
    let printed = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    Ok(RunResult { output: printed, failed: !output.status.success() })
}

fn good(seed: u64, plan: Option<&str>) -> Result<(), Failed> {
    let words = words(seed, plan, None);
    let RunResult { output, failed } = ran(&words)?;
    if failed {
        return Err(format!("{output}\nreplay: cargo test -p tests --test sim -- {}", words.join(" ")).into());
    }
    Ok(())
}

fn the_same() -> Result<(), Failed> {
    let mut words = words(2, None, None);
    words.extend(["--whole", "--records"].map(str::to_owned));
    let (once, again) = (ran(&words)?, ran(&words)?);
    if once.failed || once.output != again.output {
        return Err(format!("it went\n{}\nand then\n{}", once.output, again.output).into());
    }
    Ok(())
}

/// Some seed shows that the rule is left out.
fn is_found(flaw: &str, shows: &str, plan: Option<&str>, last: u64) -> Result<(), Failed> {
    for seed in std::iter::once(last).chain(FALLBACK_SEEDS.into_iter().filter(|seed| *seed != last)) {
        let RunResult { output, failed } = ran(&words(seed, plan, Some(flaw)))?;
        if failed && output.contains(shows) {
            return Ok(());
        }
        if failed {
            return Err(format!("seed {seed} with {flaw} fails in another way:\n{output}").into());
        }
    }
    Err(format!("none of the seeds {FALLBACK_SEEDS:?} shows {flaw}").into())
}
