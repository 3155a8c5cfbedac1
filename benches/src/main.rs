//! The side-by-side capacity benchmarks: Tandem against Kamailio and rtpengine, in one run on one machine.
//!
//! The switch under test runs on one core, the generator on another one, and pairs are interleaved, because the same
//! switch costs a different amount an hour later. What counts is the ratio; absolute figures belong to the machine.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it is a command whose output is its purpose")]

mod beside;
mod capacity;
mod core_meter;
mod endurance;
mod figure;
mod kamailio;
mod ladder;
mod link;
mod memory;
mod namespace;
mod node;
mod priced;
mod process;
mod protection;
mod routing;
mod rtpengine;
mod scale;
mod services;
mod signalling;
mod talk;
mod tls;

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use std::path::PathBuf;
use std::process::ExitCode;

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
    /// CPU a call after minutes of calls.
    Endurance,
    /// Memory a held call.
    Memory,
    /// Look-up in, and loading of, a plan of a million prefixes.
    Routing,
    /// Large clusters, many calls and registrations, and the loss of a site. Needs root.
    Scale,
    /// All of them.
    All,
}

type Measure = fn(&Options) -> Result<Vec<figure::Figure>>;

/// The benchmarks, in the order in which they run.
const BENCHMARKS: [(Benchmark, Measure); 13] = [
    (Benchmark::Signalling, signalling::measure),
    (Benchmark::Setup, signalling::measure_relayed),
    (Benchmark::Capacity, capacity::measure),
    (Benchmark::Services, services::measure),
    (Benchmark::Regression, |options| services::measure_without(options).map(Vec::from_iter)),
    (Benchmark::Tls, tls::measure),
    (Benchmark::Protection, protection::measure),
    (Benchmark::Ladder, ladder::measure),
    (Benchmark::Priced, priced::measure),
    (Benchmark::Endurance, endurance::measure),
    (Benchmark::Memory, memory::measure),
    (Benchmark::Routing, routing::measure),
    (Benchmark::Scale, scale::measure),
];

/// Compares Tandem's capacity with its peers'.
#[derive(Clone, Debug, Parser)]
struct Options {
    /// What to measure: one or more benchmarks.
    #[arg(value_enum, default_value = "all")]
    what: Vec<Benchmark>,
    /// The binary under test. Defaults to `target/release/tandem`, or the one next to this program.
    #[arg(long)]
    tandem: Option<PathBuf>,
    /// An earlier build with the same profile, to compare with.
    #[arg(long, required_if_eq("what", "regression"))]
    before: Option<PathBuf>,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// How often each measurement is made.
    #[arg(long, default_value_t = 3)]
    repeat: usize,
    /// Instead of searching for the peak, load both switches simultaneously at this CPS each. Repeatable.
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
    scale: scale::Sizes,
}

impl Options {
    /// The binary under test, where there is one.
    fn binary(&self) -> Option<PathBuf> {
        let beside = std::env::current_exe().ok().and_then(|own| Some(own.parent()?.join("tandem")));
        let given = self.tandem.clone().or(beside).filter(|path| path.is_file());
        given.or_else(|| Some(PathBuf::from("target/release/tandem")).filter(|path| path.is_file()))
    }
}

fn main() -> Result<ExitCode> {
    let options = Options::parse();
    load::pin_to_core(options.core + 1).context("the generator needs a core of its own beside the switch's")?;
    if options.binary().is_none() {
        eprintln!("no tandem binary (build it with `cargo build --release`, or name it with --tandem): peers alone");
    }
    let wanted = |what| options.what.contains(&Benchmark::All) || options.what.contains(&what);
    let (mut figures, mut failures) = (Vec::new(), Vec::new());
    for (what, measure) in BENCHMARKS.into_iter().filter(|(what, _)| wanted(*what)) {
        eprintln!("{what:?}:");
        // One failure must not cost the figures of the others.
        match measure(&options) {
            Ok(measured) => figures.extend(measured),
            Err(error) => failures.push(format!("{what:?} failed: {error:#}")),
        }
    }
    if options.json {
        println!("{}", serde_json::to_string_pretty(&figures)?);
    } else {
        print!("{}", figure::table(&figures));
    }
    failures.iter().for_each(|failure| eprintln!("{failure}"));
    let has_passed = failures.is_empty() && !figures.iter().any(figure::Figure::is_over);
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
