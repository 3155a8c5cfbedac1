//! Measures CPU time per call through the B2BUA, compared with Kamailio as a dialog-stateful proxy at the same rates in
//! the same run.

use anyhow::{Result, anyhow};
use load::{Progress, Report};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::figure::{Figure, Limit, Spread};
use crate::node::Node;
use crate::process::Process;
use crate::{Benchmark, Options, kamailio, node, side_by_side};

/// A call through ours may cost so many times what it costs through the peer.
const MAX_CPU_RATIO: f64 = 1.8;
/// The same against a peer that does a switch's job.
const SAME_JOB_LIMIT: f64 = 0.95;
/// The same with relayed media, where both do the same job.
const RELAYED_LIMIT: f64 = 1.0;
/// The CPS of the comparison with relayed media, at which both switches together fit on one core.
const RELAYED_CPS: f64 = 100.0;
/// The same without media.
const SIDE_BY_SIDE_CPS: f64 = 250.0;
/// The CPS at which every switch is measured.
const BASE_CPS: f64 = 1000.0;
/// The search for the peak starts here and multiplies by [`SEARCH_FACTOR`] until a short window fails, then halves the
/// interval with full windows: [`WARM_UP_SECONDS`] seconds and those of the measurement. A rate that a switch holds
/// only until it has to forget as many calls as it takes is not its peak.
const SEARCH_START_CPS: f64 = 1500.0;
const SEARCH_FACTOR: f64 = 1.5;
const BISECTION_STEPS: usize = 3;
/// Seconds of a short window: enough to see that a rate is far too high.
const SHORT_WINDOW_SECONDS: u64 = 3;
/// The factor by which a rate is reduced if it held in a short window but not in full ones.
const BACKOFF_FACTOR: f64 = 0.85;
/// No switch here is slower than this; the search ends.
const MIN_SEARCH_CPS: f64 = 100.0;

/// A switch under test.
pub(crate) struct Switch {
    pub(crate) name: &'static str,
    pub(crate) process: Process,
    pub(crate) address: SocketAddr,
}

/// Seconds of calls before a cost is measured: longer than either switch keeps a call after its end, nine seconds here
/// and five there. Until then each takes memory that it has never had before, and pays the system for clearing it.
pub(crate) const WARM_UP_SECONDS: u64 = 11;

/// Where the calls come from and go to.
pub(crate) fn ends() -> (SocketAddr, SocketAddr) {
    (SocketAddr::from(([127, 77, 9, 1], 5060)), SocketAddr::from(([127, 77, 9, 2], 5080)))
}

impl Switch {
    /// Calls at `rate` for `seconds`: the CPU of a call in microseconds, and what the generator saw.
    pub(crate) fn calls(&self, rate: f64, seconds: u64) -> Result<(f64, Report)> {
        let before = self.process.cpu_us();
        let report = Self::offer(self.address, rate, seconds)?;
        let cost = (self.process.cpu_us() - before) / report.offered.max(1) as f64;
        std::thread::sleep(rest_after(&report));
        Ok((cost, report))
    }

    /// The CPU of a call in microseconds once the switch has carried `rate` for longer than it remembers calls, over
    /// `seconds`, and what the generator saw of all of them.
    pub(crate) fn warm(&self, rate: f64, seconds: u64) -> Result<(f64, Report)> {
        let (spent, report) = warm(self.address, rate, seconds, || [self.process.cpu_us(), 0.0])?;
        std::thread::sleep(rest_after(&report));
        Ok((spent[0], report))
    }

    /// Calls at `rate` for `seconds` to a switch at `address`: what the generator saw.
    pub(crate) fn offer(address: SocketAddr, rate: f64, seconds: u64) -> Result<Report> {
        Self::offer_seen(ends(), address, rate, seconds, &Progress::default())
    }

    /// The same between other ends.
    pub(crate) fn offer_seen(
        (caller, callee): (SocketAddr, SocketAddr),
        address: SocketAddr,
        rate: f64,
        seconds: u64,
        progress: &Progress,
    ) -> Result<Report> {
        let mut options = load::Options::new(caller, Some(callee), address);
        options.rate = rate;
        options.duration = Duration::from_secs(seconds);
        options.hold = Duration::from_millis(500);
        options.max_in_flight = (rate * 4.0) as u64 + 100;
        Ok(load::run(&options, progress)?)
    }

    /// The highest rate without a failure or a retransmission in a full window: between it and the lowest rate that was
    /// seen to fail lies an eighth of a step.
    fn peak(&self, seconds: u64) -> Result<f64> {
        let (mut good, mut bad) = (SEARCH_START_CPS / SEARCH_FACTOR, SEARCH_START_CPS);
        while bad < 100_000.0 && self.clean(bad, SHORT_WINDOW_SECONDS)? {
            (good, bad) = (bad, bad * SEARCH_FACTOR);
        }
        let mut confirmed = false;
        for _ in 0..BISECTION_STEPS {
            let middle = (good + bad) / 2.0;
            if self.clean(middle, WARM_UP_SECONDS + seconds)? {
                (good, confirmed) = (middle, true);
            } else {
                bad = middle;
            }
        }
        while !confirmed && good > MIN_SEARCH_CPS {
            confirmed = self.clean(good, WARM_UP_SECONDS + seconds)?;
            if !confirmed {
                good *= BACKOFF_FACTOR;
            }
        }
        Ok(good)
    }

    fn clean(&self, rate: f64, seconds: u64) -> Result<bool> {
        let (cost, report) = self.calls(rate, seconds)?;
        eprintln!("  {} at {rate:.0}/s: {cost:.0} µs a call, clean: {}", self.name, report.is_clean());
        if !report.is_clean() {
            eprint!("{}", report.to_string().lines().map(|line| format!("    {line}\n")).collect::<String>());
        }
        Ok(report.is_clean())
    }
}

/// Measures a per-call quantity, such as CPU microseconds, at `rate` for `seconds` after the switch at `address` has
/// warmed up. Also returns the generator's report.
pub(crate) fn warm(
    address: SocketAddr,
    rate: f64,
    seconds: u64,
    spent: impl Fn() -> [f64; 2],
) -> Result<([f64; 2], Report)> {
    let ([cost], report) = spans(address, rate, [(WARM_UP_SECONDS, WARM_UP_SECONDS + seconds)], spent)?;
    Ok((cost, report))
}

/// The same in each of several spans of one run, which begin and end so many seconds after its start, one after the
/// other.
pub(crate) fn spans<const SPANS: usize>(
    address: SocketAddr,
    rate: f64,
    spans: [(u64, u64); SPANS],
    spent: impl Fn() -> [f64; 2],
) -> Result<([[f64; 2]; SPANS], Report)> {
    let progress = Arc::new(Progress::default());
    let shared = Arc::clone(&progress);
    let seconds = spans.iter().map(|(_, end)| *end).max().unwrap_or_default();
    let calling = std::thread::spawn(move || Switch::offer_seen(ends(), address, rate, seconds, &shared));
    // How many calls were offered by a moment, and what had been spent.
    let at = |second: u64| {
        let wanted = (rate * second as f64) as u64;
        while progress.snapshot().offered < wanted && !calling.is_finished() {
            std::thread::sleep(Duration::from_millis(2));
        }
        (progress.snapshot().offered as f64, spent())
    };
    let costs = spans.map(|(begin, end)| {
        let (begin, end) = (at(begin), at(end));
        let calls = (end.0 - begin.0).max(1.0);
        [0, 1].map(|who| (end.1[who] - begin.1[who]) / calls)
    });
    let report = calling.join().map_err(|_| anyhow!("the generator failed"))??;
    Ok((costs, report))
}

/// Waits after a failed run, so that it does not affect the next. A proxy keeps the transactions of lost calls for the
/// 32 s of timers B and H, and overloads again if it gets traffic before they expire.
fn rest_after(report: &Report) -> Duration {
    match report.is_clean() {
        true => Duration::from_millis(300),
        false if report.failed + report.still_open == 0 => Duration::from_secs(3),
        false => Duration::from_secs(36),
    }
}

/// What the switches do for their calls. No media is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Job {
    Bypass,
    /// Bypass, with a peer that also routes, limits, hides the topology and writes CDRs.
    Switching,
    /// Each call opens and closes relay ports: Tandem's own, or those of rtpengine.
    Relay,
}

/// Ours, if there is a binary.
fn ours(options: &Options, folder: &Path, job: Job) -> Result<Option<Switch>> {
    let (caller, callee) = ends();
    let Some(binary) = options.binary() else { return Ok(None) };
    let node = Node::new(binary, folder, options.core)?;
    let process = node.start()?;
    node.apply(&node::tables(if job == Job::Relay { "relay" } else { "bypass" }, caller, callee))?;
    Ok(Some(Switch { name: "tandem", process, address: node::ADDRESS.parse()? }))
}

/// The peer, if it is installed: its calls go to `callee`.
fn peer(options: &Options, folder: &Path, callee: SocketAddr, job: Job) -> Result<Option<Switch>> {
    let address = kamailio::ADDRESS.parse()?;
    let (name, process) = match job {
        Job::Bypass => ("kamailio", kamailio::start(options.core, callee, folder)?),
        Job::Switching => (kamailio::SWITCH_LABEL, kamailio::start_as_switch(options.core, callee, folder)?),
        Job::Relay => (kamailio::RELAY_LABEL, kamailio::start_with_relay(options.core, address, callee, folder)?),
    };
    if process.is_none() {
        eprintln!("{name} is not installed, so there is no peer; run `scripts/install bench`");
    }
    Ok(process.map(|process| Switch { name, process, address }))
}

/// A peak, found with a process that ends with the search: what an overload leaves behind in a switch, seconds of
/// timers and memory in pieces, must not be in any figure but this.
fn peak_of(switch: Option<Switch>, seconds: u64) -> Result<Option<f64>> {
    switch.map(|switch| switch.peak(seconds)).transpose()
}

/// Starts whichever switches there are and compares them.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let folder = tempfile::tempdir()?;
    let rates = if options.rate.is_empty() { &[SIDE_BY_SIDE_CPS] } else { &options.rate[..] };
    rates
        .iter()
        .flat_map(|rate| [Job::Bypass, Job::Switching].map(|job| together(options, folder.path(), *rate, job)))
        .collect()
}

/// Searches for each switch's peak, and compares them in turns at rates up to the lower one.
pub(crate) fn peak(options: &Options) -> Result<Vec<Figure>> {
    if !options.rate.is_empty() {
        return Ok(Vec::new());
    }
    let folder = tempfile::tempdir()?;
    let (first, second) = (folder.path().join("peak"), folder.path().join("pairs"));
    std::fs::create_dir_all(&first)?;
    std::fs::create_dir_all(&second)?;
    let ours_peak = peak_of(ours(options, &first, Job::Bypass)?, 2 * options.seconds)?;
    let peer_peak = peak_of(peer(options, &first, ends().1, Job::Bypass)?, 2 * options.seconds)?;
    let mut figures = vec![figure("clean peak", "calls/s", &[ours_peak, peer_peak], Limit::None)];
    let common = ours_peak.into_iter().chain(peer_peak).fold(f64::MAX, f64::min);
    let (ours, peer) = (ours(options, &second, Job::Bypass)?, peer(options, &second, ends().1, Job::Bypass)?);
    for (name, rate) in [("1,000/s", BASE_CPS), ("half the peak", common / 2.0), ("the peak", common)] {
        if (1.0..f64::MAX).contains(&rate) {
            figures.push(compare(options, ours.as_ref(), peer.as_ref(), name, rate)?);
        }
    }
    if let (Some(ours), Some(peak)) = (&ours, ours_peak) {
        figures.push(steady(options, ours, peak * 0.8)?);
    }
    Ok(figures)
}

/// Compares the setup and release of calls with relayed media, like for like: the peer is Kamailio with rtpengine.
pub(crate) fn measure_relayed(options: &Options) -> Result<Vec<Figure>> {
    let folder = tempfile::tempdir()?;
    // `all` passes its rates to the comparison without media, for which they may be much higher.
    let rates =
        if options.what == [Benchmark::Setup] && !options.rate.is_empty() { &options.rate[..] } else { &[RELAYED_CPS] };
    rates.iter().map(|rate| together(options, folder.path(), *rate, Job::Relay)).collect()
}

/// Measures both switches on one core under simultaneous load at this rate ([`side_by_side`]), so that machine noise
/// affects both equally.
fn together(options: &Options, folder: &Path, rate: f64, job: Job) -> Result<Figure> {
    let folder = tempfile::tempdir_in(folder)?;
    let ours = ours(options, folder.path(), job)?;
    let missing = usize::from(ours.is_none());
    let callee = if ours.is_some() { side_by_side::ends_of(1).1 } else { ends().1 };
    let switches: Vec<Switch> = ours.into_iter().chain(peer(options, folder.path(), callee, job)?).collect();
    let mut samples = [Vec::new(), Vec::new()];
    for costs in side_by_side::sample(&switches, rate, 2 * options.seconds, options.repeat)? {
        samples.iter_mut().skip(missing).zip(costs).for_each(|(samples, cost)| samples.push(cost));
    }
    let (what, peer_name, limit) = match job {
        Job::Bypass => ("a call, both called at once", "kamailio", MAX_CPU_RATIO),
        Job::Switching => ("per call with the same job", kamailio::SWITCH_LABEL, SAME_JOB_LIMIT),
        Job::Relay => ("per call with relay ports", kamailio::RELAY_LABEL, RELAYED_LIMIT),
    };
    Ok(Figure {
        name: format!("CPU {what} ({rate:.0}/s)"),
        unit: "µs",
        ours: Spread::of(&samples[0]),
        peer: Spread::of(&samples[1]),
        peer_name,
        pairs: Spread::of_pairs(&samples[0], &samples[1]),
        limit: Limit::Ratio(limit),
    })
}

/// Pairs at one rate, interleaved.
fn compare(options: &Options, ours: Option<&Switch>, peer: Option<&Switch>, name: &str, rate: f64) -> Result<Figure> {
    let mut samples = [Vec::new(), Vec::new()];
    for _ in 0..options.repeat {
        for (switch, samples) in [ours, peer].into_iter().zip(&mut samples) {
            let Some(switch) = switch else { continue };
            let (cost, report) = switch.warm(rate, options.seconds)?;
            eprintln!("  {} at {rate:.0}/s: {cost:.1} µs a call, clean: {}", switch.name, report.is_clean());
            samples.push(cost);
        }
    }
    Ok(Figure {
        name: format!("CPU a call at {name} ({rate:.0}/s)"),
        unit: "µs",
        ours: Spread::of(&samples[0]),
        peer: Spread::of(&samples[1]),
        peer_name: "kamailio",
        pairs: None,
        limit: Limit::Ratio(MAX_CPU_RATIO),
    })
}

/// No failure and no retransmission at four fifths of the peak.
fn steady(options: &Options, ours: &Switch, rate: f64) -> Result<Figure> {
    let mut wrong = Vec::new();
    for _ in 0..options.repeat {
        let (cost, report) = ours.calls(rate, WARM_UP_SECONDS + 2 * options.seconds)?;
        eprintln!("  {} at {rate:.0}/s: {cost:.1} µs a call, clean: {}", ours.name, report.is_clean());
        let again = report.retransmissions_sent + report.retransmissions_seen;
        wrong.push((report.failed + report.still_open + report.held_back + again) as f64);
    }
    Ok(Figure {
        name: format!("failures + retransmissions at 80 % ({rate:.0}/s)"),
        unit: "calls",
        ours: Spread::of(&wrong),
        peer: None,
        peer_name: "",
        pairs: None,
        limit: Limit::AtMost(0.0),
    })
}

fn figure(name: &str, unit: &'static str, values: &[Option<f64>; 2], limit: Limit) -> Figure {
    let spread = |value: Option<f64>| value.and_then(|value| Spread::of(&[value]));
    Figure {
        name: name.into(),
        unit,
        ours: spread(values[0]),
        peer: spread(values[1]),
        peer_name: "kamailio",
        pairs: None,
        limit,
    }
}
