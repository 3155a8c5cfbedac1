//! Switches that are called at the same time: from one minute to the next the machine costs more or less than what a
//! comparison is after, and so all have the same minutes.

use anyhow::{Result, ensure};
use load::{Progress, Report};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;

use crate::Options;
use crate::core_meter::MAX_CORE_LOAD;
use crate::figure::{Figure, Limit, Spread};
use crate::node::Node;
use crate::signalling::{Switch, WARM_UP_SECONDS, ends};

/// Compares the CPU time per call of two nodes on one core, in one order and in the other. Each has a name and an
/// executable, and `tables` gives the tables for its caller, callee and index. Each gets `rate` CPS, in samples of
/// `seconds`.
pub(crate) fn compare(
    options: &Options,
    what: &str,
    nodes: [(&'static str, PathBuf); 2],
    tables: impl Fn((SocketAddr, SocketAddr), usize) -> String,
    (rate, seconds): (f64, u64),
    limit: f64,
) -> Result<Figure> {
    let mut samples = [Vec::new(), Vec::new()];
    for order in [[0, 1], [1, 0]] {
        let folder = tempfile::tempdir()?;
        let mut switches = Vec::new();
        for (which, number) in order.into_iter().zip(0..) {
            let node = Node::beside(nodes[which].1.clone(), folder.path(), options.core, number + 1)?;
            let process = node.start()?;
            node.apply(&tables(ends_of(number.into()), which))?;
            switches.push(Switch { name: nodes[which].0, process, address: node.sip() });
        }
        for costs in sample(&switches, rate, seconds, options.repeat)? {
            let costs = order.map(|place| costs[place]);
            samples.iter_mut().zip(costs).for_each(|(samples, cost)| samples.push(cost));
        }
    }
    Ok(Figure {
        name: format!("CPU a call {what} (2 × {rate:.0}/s)"),
        unit: "µs",
        ours: Spread::of(&samples[0]),
        peer: Spread::of(&samples[1]),
        peer_name: nodes[1].0,
        pairs: Spread::of_pairs(&samples[0], &samples[1]),
        limit: Limit::Ratio(limit),
    })
}

/// The caller and callee addresses for one of several switches.
pub(crate) fn ends_of(number: u16) -> (SocketAddr, SocketAddr) {
    let (mut caller, mut callee) = ends();
    caller.set_port(caller.port() + number);
    callee.set_port(callee.port() + number);
    (caller, callee)
}

/// Warms the switches up and takes `repeat` samples, each with every switch's CPU microseconds per call. Returns those
/// that count, and fails if none does.
pub(crate) fn sample(switches: &[Switch], rate: f64, seconds: u64, repeat: usize) -> Result<Vec<Vec<f64>>> {
    let spent = || switches.iter().map(|switch| switch.process.cpu_us()).collect::<Vec<_>>();
    let addresses: Vec<_> = switches.iter().map(|switch| switch.address).collect();
    offer(&addresses, rate, WARM_UP_SECONDS)?;
    let mut samples = Vec::new();
    for _ in 0..repeat.max(1) {
        let before = spent();
        let reports = offer(&addresses, rate, seconds)?;
        let cost = |((after, before), report): ((f64, f64), &Report)| (after - before) / report.offered.max(1) as f64;
        let costs: Vec<f64> = spent().into_iter().zip(before).zip(&reports).map(cost).collect();
        let each = Vec::from_iter(switches.iter().zip(&costs).map(|(it, cost)| format!("{} {cost:.1} µs", it.name)));
        eprintln!("  at {rate:.0}/s each: {} per call", each.join(", "));
        if counts(&reports, costs.iter().sum::<f64>() * rate / 1e6) {
            samples.push(costs);
        }
    }
    ensure!(!samples.is_empty(), "no sample counted at {rate:.0} CPS; stop other work, or lower --rate");
    Ok(samples)
}

/// Logs and returns whether a sample counts, in which the switches used the share `busy` of their core. A rejected call
/// is cheap, and switches that saturate a core seem to cost the same.
pub(crate) fn counts(reports: &[Report], busy: f64) -> bool {
    let failed: u64 = reports.iter().map(|it| it.failed + it.still_open + it.held_back).sum();
    let repeated: u64 = reports.iter().map(|it| it.retransmissions_sent + it.retransmissions_seen).sum();
    let counts = failed == 0 && busy <= MAX_CORE_LOAD;
    let verdict = if counts { "" } else { ": not counted" };
    eprintln!("    core {:.0} % busy, {failed} failed calls, {repeated} retransmissions{verdict}", busy * 100.0);
    counts
}

/// Calls through each of `switches` at `rate` each, between its own [`ends_of`]: what their generators saw, in their
/// order.
pub(crate) fn offer(switches: &[SocketAddr], rate: f64, seconds: u64) -> Result<Vec<Report>> {
    thread::scope(|scope| {
        let offer = |(address, number): (&SocketAddr, u16)| {
            let (ends, address) = (ends_of(number), *address);
            scope.spawn(move || Switch::offer_seen(ends, address, rate, seconds, &Progress::default()))
        };
        let offering: Vec<_> = switches.iter().zip(0..).map(offer).collect();
        offering.into_iter().map(|one| one.join().expect("the generator does not panic")).collect()
    })
}
