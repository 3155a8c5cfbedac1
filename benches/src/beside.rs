//! Switches that are called at the same time: from one minute to the next the machine costs more or less than what a comparison is
//! after, and so all have the same minutes.

use anyhow::Result;
use load::{Progress, Report};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;

use crate::Options;
use crate::figure::{Figure, Limit, Spread};
use crate::node::Node;
use crate::signalling::{Switch, WARM, ends};

/// Calls per second through each node of a comparison.
const RATE: f64 = 500.0;
/// Seconds of calls that make one sample.
const SAMPLE: u64 = 16;

/// Compares the CPU time per call of two nodes on one core, in one order and in the other. Each has a name and an
/// executable, and `tables` gives the tables for its caller, callee and index.
pub(crate) fn compare(
    options: &Options,
    what: &str,
    nodes: [(&'static str, PathBuf); 2],
    tables: impl Fn((SocketAddr, SocketAddr), usize) -> String,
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
        costs(&switches, RATE, WARM)?;
        for _ in 0..options.repeat.max(1) {
            let (costs, clean) = costs(&switches, RATE, SAMPLE)?;
            let costs = order.map(|place| costs[place]);
            eprintln!(
                "  at {RATE:.0}/s each: {:.1} µs a call, {} {:.1}, clean: {clean}",
                costs[0], nodes[1].0, costs[1]
            );
            samples.iter_mut().zip(costs).for_each(|(samples, cost)| samples.push(cost));
        }
    }
    Ok(Figure {
        name: format!("CPU a call {what} (2 × {RATE:.0}/s)"),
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

/// CPU of a call through each, called at the same time, in microseconds; and whether no call was in any trouble.
pub(crate) fn costs(switches: &[Switch], rate: f64, seconds: u64) -> Result<(Vec<f64>, bool)> {
    let spent = || switches.iter().map(|switch| switch.process.cpu_us()).collect::<Vec<_>>();
    let addresses: Vec<_> = switches.iter().map(|switch| switch.address).collect();
    let before = spent();
    let reports = offer(&addresses, rate, seconds)?;
    let cost = |((after, before), report): ((f64, f64), &Report)| (after - before) / report.offered.max(1) as f64;
    let costs = spent().into_iter().zip(before).zip(&reports).map(cost).collect();
    Ok((costs, reports.iter().all(Report::is_clean)))
}

/// Calls through each of `switches` at `rate` each, between its own [`ends_of`]: what their generators saw, in their order.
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
