//! The CPU time of an idle node and of a call, by cluster size.
//!
//! A cluster of three keeps running beside each larger one, and one node of each gets the same calls at the same time.
//! Both then share the cores and their caches with equally many other nodes. A node's idle cost is subtracted.

use anyhow::{Result, ensure};
use load::{Progress, Report};
use std::thread;
use std::time::{Duration, Instant};

use super::cluster::{CALLEES, CALLERS, Cluster, Member, SITES};
use super::figure;
use crate::Options;
use crate::figure::{Figure, Limit, Spread};
use crate::signalling::WARM_UP_SECONDS;

/// The CPU time of an idle node, in percent of a core.
const IDLE_LIMIT: f64 = 2.0;
/// The CPU time per call on its own node, relative to a cluster of three.
const CALL_LIMIT: f64 = 1.15;
/// The share of the cores that idle nodes may use. With more, nodes would starve and drain.
const IDLE_SHARE: f64 = 0.7;

pub(super) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let small = Cluster::start(options, SITES, "bypass")?;
    let mut figures = idle(&small, options.seconds)?;
    let idle_percent = figures[0].ours.map_or(0.0, |percent| percent.median);
    for &size in &options.scale.nodes {
        let needed = idle_percent / 100.0 * (f64::from(size) + f64::from(SITES));
        let start = || {
            ensure!(needed <= IDLE_SHARE * f64::from(options.scale.cores), "idle, they would use {needed:.1} cores");
            Cluster::start(options, size, "bypass")
        };
        // Too few cores for a large cluster must not cost the figures of the others.
        match start().and_then(|large| compare(options, &small, &large)) {
            Ok(measured) => figures.extend(measured),
            Err(error) => {
                eprintln!("scale: {size} nodes are not measured; they may need more --cores: {error:#}");
                figures.push(figure(format!("CPU of an idle node of {size}"), "% of a core", &[], Limit::None));
            }
        }
    }
    Ok(figures)
}

/// The figures of a cluster without calls. Each node is one sample, and the Raft leader is the maximum.
fn idle(cluster: &Cluster, seconds: u64) -> Result<Vec<Figure>> {
    let (size, members) = (cluster.members.len(), Vec::from_iter(&cluster.members));
    let segments = || members.iter().map(|member| member.segments()).collect::<Result<Vec<_>>>();
    let (before, start) = (segments()?, Instant::now());
    let percent = Vec::from_iter(idle_cores(&members, seconds).iter().map(|cores| cores * 100.0));
    let (after, elapsed) = (segments()?, start.elapsed().as_secs_f64());
    let sent = Vec::from_iter(after.iter().zip(before).map(|(after, before)| (after - before) / elapsed));
    Ok(vec![
        figure(format!("CPU of an idle node of {size}"), "% of a core", &percent, Limit::AtMost(IDLE_LIMIT)),
        figure(format!("TCP segments of an idle node of {size}"), "per second", &sent, Limit::None),
    ])
}

/// The share of a core that each node uses in the next `seconds`.
fn idle_cores(members: &[&Member], seconds: u64) -> Vec<f64> {
    let meters = Vec::from_iter(members.iter().map(|member| member.process().cpu_meter()));
    let (before, start) = (Vec::from_iter(meters.iter().map(|meter| meter())), Instant::now());
    thread::sleep(Duration::from_secs(seconds));
    let elapsed_us = start.elapsed().as_secs_f64() * 1e6;
    meters.iter().zip(before).map(|(meter, before)| (meter() - before) / elapsed_us).collect()
}

fn compare(options: &Options, small: &Cluster, large: &Cluster) -> Result<Vec<Figure>> {
    let mut figures = idle(large, options.seconds)?;
    let pair = [(small, small.ordinary()?), (large, large.ordinary()?)];
    let idle = idle_cores(&pair.map(|(_, member)| member), options.seconds);
    let offer = |seconds| {
        thread::scope(|scope| {
            let offers = [0, 1].map(|which| {
                let ((cluster, member), idle) = (pair[which], idle[which]);
                scope.spawn(move || cost(cluster, member, options.scale.node_cps, seconds, idle))
            });
            offers.into_iter().map(|offer| offer.join().expect("it does not panic")).collect::<Result<Vec<_>>>()
        })
    };
    offer(WARM_UP_SECONDS)?;
    let (size, mut of_small, mut of_large) = (large.members.len(), Vec::new(), Vec::new());
    for _ in 0..options.repeat.max(1) {
        let costs = offer(options.seconds)?;
        let clean = costs.iter().all(|(_, report)| report.is_clean());
        eprintln!("  {SITES} nodes {:.0}, {size} nodes {:.0} µs per call, clean: {clean}", costs[0].0, costs[1].0);
        for (nodes, (_, report)) in [usize::from(SITES), size].iter().zip(&costs).filter(|(_, it)| !it.1.is_clean()) {
            let repeated = report.retransmissions_sent + report.retransmissions_seen;
            eprintln!("  {nodes} nodes: {repeated} retransmissions, failures {:?}; lower --node-cps", report.failures);
        }
        if !clean {
            // An overloaded node rejects calls, which is cheaper than carrying them.
            continue;
        }
        of_small.push(costs[0].0);
        of_large.push(costs[1].0);
    }
    figures.push(Figure {
        name: format!("CPU per call on its own node, of {size}"),
        unit: "µs",
        ours: Spread::of(&of_large),
        peer: Spread::of(&of_small),
        peer_name: "three nodes",
        pairs: Spread::of_pairs(&of_large, &of_small),
        limit: Limit::Ratio(CALL_LIMIT),
    });
    Ok(figures)
}

/// Places calls at one node. Returns its CPU time per call in microseconds, less the `idle` share of a core.
fn cost(cluster: &Cluster, member: &Member, cps: u64, seconds: u64, idle: f64) -> Result<(f64, Report)> {
    let mut calls = load::Options::new(CALLERS, Some(CALLEES), member.sip);
    (calls.rate, calls.duration) = (cps as f64, Duration::from_secs(seconds));
    calls.hold = Duration::from_millis(500);
    let meter = member.process().cpu_meter();
    let (before, start) = (meter(), Instant::now());
    let report = cluster.router.enter(|| Ok(load::run(&calls, &Progress::default())?))?;
    let spent = meter() - before - idle * start.elapsed().as_secs_f64() * 1e6;
    Ok((spent / report.offered.max(1) as f64, report))
}
