//! Measures the time to apply a plan with many prefixes, change one row and reopen the store, and the memory used.
//!
//! `cargo run --release -p raft-store --example load [PREFIXES]`

#![allow(clippy::print_stdout)]

use ractor::Actor;
use raft_store::{DocumentApplyOptions, Handle, Options, Proposal, StandaloneTransport, Tables};
use schema::{Change, Document, Row, RowKey};
use std::error::Error;
use std::fmt::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::{Duration, Instant};

const BENCHMARK_TRUNK_COUNT: usize = 20;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let prefixes: u32 = arguments.get(1).map_or(Ok(1_000_000), |text| text.parse())?;
    if let Some(dir) = arguments.get(2) {
        return fill(Path::new(dir), prefixes).await;
    }
    println!("prefixes          {prefixes}");
    let dir = std::env::temp_dir().join(format!("tables-load-{}", std::process::id()));
    // Use a separate process, so that the memory measured below is that of a node started on a filled store.
    let filled = std::process::Command::new(&arguments[0]).arg(prefixes.to_string()).arg(&dir).status()?;
    if filled.success() {
        measure(&dir).await?;
    }
    std::fs::remove_dir_all(&dir)?;
    Ok(())
}

async fn measure(dir: &Path) -> Result<(), Box<dyn Error>> {
    let clock = BenchmarkStopwatch::start();
    drop(Tables::open(&Options::new(dir), Arc::new(StandaloneTransport))?);
    println!("open, from log    {clock}");
    let clock = BenchmarkStopwatch::start();
    let (service, handle) = Tables::open(&Options::new(dir), Arc::new(StandaloneTransport))?;
    println!("open              {clock}");
    println!("memory            {} MB, peak {} MB", status_mb("VmRSS:"), status_mb("VmHWM:"));
    let (actor, task) = Actor::spawn(None, service, ()).await?;
    for round in 0..5 {
        change_one(&handle, round).await?;
    }
    println!("memory            {} MB, peak {} MB", status_mb("VmRSS:"), status_mb("VmHWM:"));
    actor.stop(None);
    task.await?;
    Ok(())
}

async fn fill(dir: &Path, prefixes: u32) -> Result<(), Box<dyn Error>> {
    let (service, handle) = Tables::open(&Options::new(dir), Arc::new(StandaloneTransport))?;
    let (actor, task) = Actor::spawn(None, service, ()).await?;
    let text = document(prefixes);
    let clock = BenchmarkStopwatch::start();
    let document = Document::parse(&[("tables.toml".into(), text)]).map_err(|errors| format!("{errors:?}"))?;
    println!("parse             {clock}");
    let clock = BenchmarkStopwatch::start();
    handle.apply(document, DocumentApplyOptions::default()).await?;
    println!("first apply       {clock}");
    actor.stop(None);
    task.await?;
    Ok(())
}

fn document(prefixes: u32) -> String {
    let mut text = String::new();
    for trunk in 0..BENCHMARK_TRUNK_COUNT {
        let _ = writeln!(text, "[[trunk]]\nname = \"t{trunk}\"\n[trunk.egress]");
        let _ = writeln!(text, "gateways = [{{ address = \"192.0.2.{trunk}:5060\" }}]");
    }
    text.push_str("[[plan]]\nname = \"big\"\n");
    for number in 0..prefixes {
        let (first, second) = (number as usize % BENCHMARK_TRUNK_COUNT, (number as usize / 7) % BENCHMARK_TRUNK_COUNT);
        let second = if first == second { (second + 1) % BENCHMARK_TRUNK_COUNT } else { second };
        let prefix = 1_000_000 + number;
        let _ = writeln!(text, "[[plan.route]]\nprefix = \"{prefix}\"\ntrunks = [\"t{first}\", \"t{second}\"]");
    }
    text
}

/// Changes one route while another thread reads the view.
async fn change_one(handle: &Handle, round: u32) -> Result<(), Box<dyn Error>> {
    let prefix = (1_000_000 + round).to_string().parse()?;
    let key = RowKey::Route { plan: "big".into(), prefix, hours: None, origin: None };
    let Some(Row::Route(mut route)) = handle.view().tables().get(&key) else { return Err("no such route".into()) };
    let mut trunks = route.trunks.to_vec();
    trunks.reverse();
    route.trunks = trunks.into();
    let (stop, stopped) = channel::<()>();
    let reader = handle.clone();
    let looks = std::thread::spawn(move || longest_look(&reader, &stopped));
    let (clock, start) = (BenchmarkStopwatch::start(), Instant::now());
    let change = Change { put: vec![Row::Route(route)], delete: vec![] };
    handle.propose(Proposal { change, ..Proposal::default() }).await?;
    let took = start.elapsed();
    drop(stop);
    let longest = looks.join().map_err(|_| "the reader panicked")?;
    println!("one-row change    {took:.1?} ({clock} with the reader); longest look at the view {longest:.1?}");
    Ok(())
}

/// The longest read of the view, excluding time spent waiting for a CPU.
fn longest_look(handle: &Handle, stopped: &Receiver<()>) -> Duration {
    let mut longest = Duration::ZERO;
    while stopped.try_recv() == Err(TryRecvError::Empty) {
        let (before, start) = (in_line(), Instant::now());
        drop(handle.view());
        let took = start.elapsed();
        longest = longest.max(took.saturating_sub(in_line().saturating_sub(before)));
    }
    longest
}

/// How long this thread has waited for a CPU.
fn in_line() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(text.split_whitespace().nth(1).and_then(|field| field.parse().ok()).unwrap_or_default())
}

/// Wall time and CPU time. The latter is more meaningful on a busy machine.
struct BenchmarkStopwatch {
    wall: Instant,
    ticks: u64,
}

impl BenchmarkStopwatch {
    fn start() -> Self {
        Self { wall: Instant::now(), ticks: ticks() }
    }
}

impl fmt::Display for BenchmarkStopwatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1?} wall, {:.2} s CPU", self.wall.elapsed(), (ticks() - self.ticks) as f64 / 100.0)
    }
}

/// This process's user and system CPU time in hundredths of a second: fields 14 and 15 of `/proc/self/stat`.
fn ticks() -> u64 {
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = text.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum()
}

fn status_mb(field: &str) -> u64 {
    let text = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix(field));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or_default() / 1024
}
