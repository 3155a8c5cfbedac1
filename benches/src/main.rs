//! The side-by-side capacity benchmarks: Tandem against Kamailio and rtpengine, in one run on one machine.
//!
//! The switch under test runs on one core, the generator on another one, and pairs are interleaved, because the same
//! switch costs a different amount an hour later. What counts is the ratio; absolute figures belong to the machine.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it is a command whose output is its purpose")]

mod capacity;
mod conference;
mod core_meter;
mod endurance;
mod figure;
mod instructions;
mod kamailio;
mod ladder;
mod link;
mod memory;
mod namespace;
mod node;
mod prefixes;
mod process;
mod production;
mod rated_calls;
mod replication_cost;
mod routing;
mod rtpengine;
mod scale;
mod services;
mod side_by_side;
mod signalling;
mod speech_calls;
mod tls;

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

/// What to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Benchmark {
    /// CPU a call, and the clean peak.
    Signalling,
    /// CPU per call setup and release with relayed media, against Kamailio with rtpengine.
    Setup,
    /// CPU per relayed packet including softirq, and calls with audio per core. Needs root.
    #[value(alias = "media")]
    Capacity,
    /// CPU and delay of transcoding, and CPU of announcements.
    Services,
    /// CPU of a conference on one core.
    Conference,
    /// CPU of a call without services, against the executable in `--before`.
    Regression,
    /// Calls over TLS, and new connections during calls.
    Tls,
    /// The cost of replicating a call to another site.
    Protection,
    /// The cost of a call's SIP trace.
    Ladder,
    /// The cost of rating and credit control per call.
    Priced,
    /// The instructions for the SIP messages of a call.
    Instructions,
    /// CPU per call of a cluster with LCR, prepaid credit, fraud control, a webhook and a sink.
    Production,
    /// The cost of a webhook that wants no event of a call.
    Webhook,
    /// CPU a call after minutes of calls.
    Endurance,
    /// Memory a held call.
    Memory,
    /// Look-up in, and loading of, a plan of a million prefixes.
    Routing,
    /// Large clusters, many calls and registrations, and the loss of a site. Needs root.
    Scale,
    /// The parts whose figures are in the manual.
    Manual,
    /// All of them.
    All,
}

type Measure = fn(&Options) -> Result<Vec<figure::Figure>>;

/// The parts in the order in which they run, each with its benchmark, its name and the smallest set that includes it.
const BENCHMARK_PARTS: &[(Benchmark, &str, Benchmark, Measure)] = &[
    (Benchmark::Signalling, "CPU per call", Benchmark::Manual, signalling::measure),
    (Benchmark::Signalling, "peak", Benchmark::All, signalling::peak),
    (Benchmark::Setup, "CPU per relayed call", Benchmark::Manual, signalling::measure_relayed),
    (Benchmark::Capacity, "CPU per packet", Benchmark::Manual, capacity::measure),
    (Benchmark::Memory, "held calls", Benchmark::Manual, memory::measure),
    (Benchmark::Conference, "one room", Benchmark::Manual, conference::measure),
    (Benchmark::Services, "transcoding", Benchmark::Manual, services::transcoding),
    (Benchmark::Services, "announcements", Benchmark::Manual, services::announcements),
    (Benchmark::Regression, "CPU per call", Benchmark::Manual, services::measure_without),
    (Benchmark::Tls, "CPU per call", Benchmark::Manual, tls::measure),
    (Benchmark::Tls, "new connections", Benchmark::All, tls::connections),
    (Benchmark::Protection, "CPU per call", Benchmark::Manual, replication_cost::measure),
    (Benchmark::Protection, "acknowledgements", Benchmark::All, replication_cost::acknowledgements),
    (Benchmark::Ladder, "CPU per call", Benchmark::Manual, ladder::measure),
    (Benchmark::Priced, "CPU per call", Benchmark::Manual, rated_calls::measure),
    (Benchmark::Instructions, "per call", Benchmark::Manual, instructions::measure),
    (Benchmark::Production, "CPU per call", Benchmark::Manual, production::measure),
    (Benchmark::Webhook, "CPU per call", Benchmark::Manual, production::idle_webhook),
    (Benchmark::Endurance, "CPU per call", Benchmark::All, endurance::measure),
    (Benchmark::Routing, "lookups", Benchmark::Manual, prefixes::measure),
    (Benchmark::Routing, "loading", Benchmark::All, routing::measure),
    (Benchmark::Scale, "nodes", Benchmark::Manual, |options| scale::measure(options, scale::ScalePart::Nodes)),
    (Benchmark::Scale, "calls", Benchmark::Manual, |options| scale::measure(options, scale::ScalePart::Calls)),
    (Benchmark::Scale, "site", Benchmark::Manual, |options| scale::measure(options, scale::ScalePart::Site)),
    (Benchmark::Scale, "registrations", Benchmark::Manual, |options| {
        scale::measure(options, scale::ScalePart::Registrations)
    }),
];

/// Compares Tandem's capacity with its peers'.
#[derive(Clone, Debug, Parser)]
struct Options {
    /// What to measure: one or more benchmarks.
    #[arg(value_enum, default_value = "manual")]
    what: Vec<Benchmark>,
    /// The binary under test. Defaults to `target/release/tandem`, or the one next to this program.
    #[arg(long)]
    tandem: Option<PathBuf>,
    /// An earlier build with the same profile, to compare with.
    #[arg(long, required_if_eq("what", "regression"))]
    before: Option<PathBuf>,
    /// Seconds of each sample. Simultaneous comparisons of CPU per call take twice as long, `regression` three times.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// How often each measurement is made.
    #[arg(long, default_value_t = 3)]
    repeat: usize,
    /// The CPS per switch in `signalling`, which then searches for no peak, or in a simultaneous comparison that runs
    /// alone. Repeatable for `signalling` and `setup`.
    #[arg(long)]
    rate: Vec<f64>,
    /// The concurrent calls of `capacity`, each with 100 packets per second.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=4000))]
    calls: u64,
    /// The media paths that `capacity` measures. Repeatable; all by default.
    #[arg(long, value_enum)]
    path: Vec<capacity::MediaPath>,
    /// The calls held for the memory figure.
    #[arg(long, default_value_t = 20_000)]
    held: u64,
    /// The participants of `conference`.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(3..=2000))]
    participants: u32,
    /// The prefixes of the plan that is loaded.
    #[arg(long, default_value_t = 1_000_000)]
    prefixes: u64,
    /// The core of the switch under test; the generator takes the next one.
    #[arg(long, default_value_t = 0)]
    core: usize,
    /// The figures as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten, next_help_heading = "Options of `scale`")]
    scale: scale::ScaleOptions,
}

impl Options {
    /// The CPS of a comparison. `--rate` applies only if it runs alone, because it may be meant for `signalling`.
    fn rate_of(&self, what: Benchmark, default: f64) -> f64 {
        self.rate.first().copied().filter(|_| self.what == [what]).unwrap_or(default)
    }

    /// The binary under test, where there is one.
    fn binary(&self) -> Option<PathBuf> {
        let beside = std::env::current_exe().ok().and_then(|own| Some(own.parent()?.join("tandem")));
        let given = self.tandem.clone().or(beside).filter(|path| path.is_file());
        given.or_else(|| Some(PathBuf::from("target/release/tandem")).filter(|path| path.is_file()))
    }
}

fn main() -> Result<ExitCode> {
    let options = Options::parse();
    for path in options.tandem.iter().chain(&options.before) {
        ensure!(path.is_file(), "{} is not a file; give the path of a tandem executable", path.display());
    }
    load::pin_to_core(options.core + 1).context("the generator needs a core of its own beside the switch's")?;
    if options.binary().is_none() {
        eprintln!("no tandem binary (build it with `cargo build --release`, or name it with --tandem): peers alone");
    }
    let (mut figures, mut failures, start) = (Vec::new(), Vec::new(), Instant::now());
    for &(what, part, set, measure) in BENCHMARK_PARTS {
        if ![what, set, Benchmark::All].iter().any(|name| options.what.contains(name)) {
            continue;
        }
        let (name, began) = (format!("{what:?}, {part}"), Instant::now());
        eprintln!("{name}:");
        // One failure must not cost the figures of the others.
        match measure(&options) {
            Ok(measured) if measured.is_empty() => eprintln!("  skipped"),
            Ok(measured) => {
                eprintln!("{}{name} took {:.0?}\n", figure::table(&measured), began.elapsed());
                figures.extend(measured);
            }
            Err(error) => {
                let failure = format!("{name} FAILED after {:.0?}: {error:#}", began.elapsed());
                eprintln!("{failure}\n");
                failures.push(failure);
            }
        }
    }
    if options.json {
        println!("{}", serde_json::to_string_pretty(&figures)?);
    } else {
        print!("{}", figure::table(&figures));
    }
    failures.iter().for_each(|failure| eprintln!("{failure}"));
    let missed = figures.iter().filter(|figure| figure.is_over()).count();
    eprintln!("finished in {:.0?}; missed targets: {missed}, failed parts: {}", start.elapsed(), failures.len());
    let has_passed = failures.is_empty() && missed == 0;
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
