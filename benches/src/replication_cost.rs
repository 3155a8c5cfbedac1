//! Measures the cost of replication: a call through one of three sites, whose checkpoint and CDR go to another site,
//! compared with the same call through a standalone node. Also measures how long the other site takes to acknowledge a
//! checkpoint.
//!
//! The standalone node and the three cluster nodes run on one core under simultaneous load ([`side_by_side`]). The
//! cluster's idle cost is measured first and subtracted, because it does not grow with calls. The acknowledgement time
//! is measured with only the cluster running.

use anyhow::{Result, bail, ensure};
use std::path::Path;
use std::time::{Duration, Instant};

use crate::figure::{Figure, Limit, Spread};
use crate::node::{self, Metrics, Node};
use crate::process::Process;
use crate::signalling::{self, WARM_UP_SECONDS};
use crate::{Benchmark, Options, side_by_side};

/// With checkpoints a call may cost so many times what it costs without.
const MAX_CPU_RATIO: f64 = 1.35;
/// Calls per second for each group of nodes. Both groups must fit on one core, or the cluster loses its leases.
const CPS: f64 = 150.0;
/// A state is confirmed after the round trip, which is nothing here, and so many milliseconds.
const MAX_CHECKPOINT_WAIT_MS: f64 = 5.0;
/// A new cluster is one within this time.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(60);

/// One node, or three.
pub(crate) struct NodeGroup {
    pub(crate) nodes: Vec<Node>,
    processes: Vec<Process>,
}

impl NodeGroup {
    /// Starts `nodes`, whose calls run between the ends of that number.
    fn start(nodes: Vec<Node>, ends: u16) -> Result<Self> {
        let (caller, callee) = side_by_side::ends_of(ends);
        Self::with_tables(nodes, &node::tables("bypass", caller, callee))
    }

    pub(crate) fn with_tables(nodes: Vec<Node>, tables: &str) -> Result<Self> {
        let mut processes = Vec::new();
        for node in &nodes {
            processes.push(node.start()?);
        }
        let group = Self { nodes, processes };
        group.wait_until_one()?;
        group.nodes[0].apply(tables)?;
        Ok(group)
    }

    /// Waits until each node sees all the others.
    fn wait_until_one(&self) -> Result<()> {
        let (others, start) = (self.nodes.len() - 1, Instant::now());
        let sees_all = |node: &Node| node.metrics().is_ok_and(|seen| seen.sum("tandem_node_up") >= others as f64);
        while !self.nodes.iter().all(sees_all) {
            if start.elapsed() > FORMATION_TIMEOUT {
                bail!("the {} nodes are not one cluster after {} s", others + 1, FORMATION_TIMEOUT.as_secs());
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    /// Waits until the Raft log has stopped growing.
    pub(crate) fn wait_until_settled(&self) -> Result<()> {
        let (start, mut last) = (Instant::now(), None);
        loop {
            let entry = self.nodes[0].metrics()?.sum("tandem_raft_log_last");
            if last.replace(entry) == Some(entry) {
                return Ok(());
            }
            ensure!(start.elapsed() < FORMATION_TIMEOUT, "the cluster has not settled in {FORMATION_TIMEOUT:?}");
            std::thread::sleep(node::RAFT_SETTLE_TIME);
        }
    }

    /// CPU of the first node, and of the others together.
    pub(crate) fn cpu_us(&self) -> [f64; 2] {
        let (first, others) = self.processes.split_at(1);
        [first, others].map(|processes| processes.iter().map(Process::cpu_us).sum())
    }
}

/// CPU of a call in microseconds, what is spent without calls taken off: through a node alone, and through three, of
/// its own node and of the others.
#[derive(Clone, Copy, Default)]
struct Cost {
    alone: f64,
    own: f64,
    others: f64,
}

/// Takes `repeat` samples of a standalone node and a three-node cluster under simultaneous load. The start order
/// affects the result by one or two percent.
fn costs(binary: &Path, options: &Options, alone_first: bool) -> Result<Vec<Cost>> {
    let folder = tempfile::tempdir()?;
    let rate = options.rate_of(Benchmark::Protection, CPS);
    let alone =
        || NodeGroup::start(vec![Node::beside_sites(binary, folder.path(), options.core)?], u16::from(!alone_first));
    let sites = || NodeGroup::start(Node::sites(binary, folder.path(), options.core)?, u16::from(alone_first));
    let (alone, sites) = match alone_first {
        true => (alone()?, sites()?),
        false => {
            let sites = sites()?;
            (alone()?, sites)
        }
    };
    let spent = || [[alone.cpu_us()[0], 0.0], sites.cpu_us()];
    let less = |after: [[f64; 2]; 2], before: [[f64; 2]; 2], divisor: f64| {
        [0, 1].map(|group: usize| [0, 1].map(|who: usize| (after[group][who] - before[group][who]) / divisor))
    };
    let mut addresses = [alone.nodes[0].sip(), sites.nodes[0].sip()];
    if !alone_first {
        addresses.reverse();
    }
    // A new cluster still moves shards, which must not count as its idle cost.
    sites.wait_until_settled()?;
    let (before, start) = (spent(), Instant::now());
    std::thread::sleep(Duration::from_secs(options.seconds));
    let idle = less(spent(), before, start.elapsed().as_secs_f64());
    side_by_side::offer(&addresses, rate, WARM_UP_SECONDS)?;
    let mut costs = Vec::new();
    for _ in 0..options.repeat.max(1) {
        let (before, start) = (spent(), Instant::now());
        let reports = side_by_side::offer(&addresses, rate, 2 * options.seconds)?;
        let calls = reports.iter().map(|report| report.offered).sum::<u64>().max(1) as f64 / 2.0;
        let seconds = start.elapsed().as_secs_f64();
        let used = less(spent(), before, seconds);
        let [[alone, _], [own, others]] = less(used, idle, calls / seconds);
        eprintln!("  at {rate:.0}/s each: a node alone {alone:.1}, three nodes {own:.1} + {others:.1} µs per call");
        if side_by_side::counts(&reports, used.iter().flatten().sum::<f64>() / 1e6) {
            costs.push(Cost { alone, own, others });
        }
    }
    ensure!(!costs.is_empty(), "no sample counted at {rate:.0} CPS; stop other work, or lower --rate");
    Ok(costs)
}

/// The checkpoint metrics of a cluster that runs alone: the p99 acknowledgement time in milliseconds, and how many
/// calls did not wait for it.
fn confirmations(binary: &Path, options: &Options) -> Result<(f64, f64)> {
    let folder = tempfile::tempdir()?;
    let group = NodeGroup::start(Node::sites(binary, folder.path(), options.core)?, 0)?;
    let before = group.nodes[0].metrics()?;
    let (_, report) = signalling::warm(node::ADDRESS.parse()?, CPS, options.seconds, || group.cpu_us())?;
    let after = group.nodes[0].metrics()?;
    let late = |metrics: &Metrics| metrics.sum("tandem_checkpoints_late_total");
    let (confirmed, late) = (quantile(&before, &after, 0.99) * 1000.0, late(&after) - late(&before));
    eprintln!(
        "  three nodes at {CPS:.0}/s: confirmed within {confirmed:.2} ms, late {late}, clean: {}",
        report.is_clean()
    );
    Ok((confirmed, late))
}

pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else {
        eprintln!("protection: skipped, no tandem binary");
        return Ok(Vec::new());
    };
    let mut measured = Vec::new();
    for alone_first in [true, false] {
        measured.extend(costs(&binary, options, alone_first)?);
    }
    let of = |what: fn(&Cost) -> f64| measured.iter().map(what).collect::<Vec<_>>();
    let (alone, own, all) = (of(|cost| cost.alone), of(|cost| cost.own), of(|cost| cost.own + cost.others));
    let beside = |name: &str, ours: &[f64], limit| Figure {
        name: name.into(),
        unit: "µs",
        ours: Spread::of(ours),
        peer: Spread::of(&alone),
        peer_name: "a node alone",
        pairs: Spread::of_pairs(ours, &alone),
        limit,
    };
    Ok(vec![
        beside("CPU a protected call, all three nodes", &all, Limit::Ratio(MAX_CPU_RATIO)),
        beside("CPU a protected call, its own node", &own, Limit::None),
    ])
}

/// Measures how long the other site takes to acknowledge a checkpoint.
pub(crate) fn acknowledgements(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else { return Ok(Vec::new()) };
    let samples = (0..options.repeat).map(|_| confirmations(&binary, options));
    let (confirmed, late) = samples.collect::<Result<(Vec<f64>, Vec<f64>)>>()?;
    Ok(vec![
        Figure::alone("a state confirmed by its backup, p99", "ms", &confirmed, Limit::AtMost(MAX_CHECKPOINT_WAIT_MS)),
        Figure::alone("calls that did not wait for their backup", "calls", &late, Limit::AtMost(0.0)),
    ])
}

/// A quantile of the time until a state was confirmed, in seconds, between two scrapes; within a bucket as if evenly
/// spread.
fn quantile(before: &Metrics, after: &Metrics, quantile: f64) -> f64 {
    const WAIT_METRIC: &str = "tandem_checkpoint_wait_seconds";
    let (before, after) = (before.buckets(WAIT_METRIC), after.buckets(WAIT_METRIC));
    let earlier = |bound: f64| before.iter().find(|(known, _)| *known == bound).map_or(0.0, |(_, count)| *count);
    let counts: Vec<(f64, f64)> = after.iter().map(|(bound, count)| (*bound, count - earlier(*bound))).collect();
    let wanted = counts.last().map_or(0.0, |(_, all)| all * quantile);
    let (mut low, mut below) = (0.0, 0.0);
    for (bound, count) in counts {
        if count >= wanted && count > below {
            return low + (bound - low) * (wanted - below) / (count - below);
        }
        (low, below) = (bound, count);
    }
    f64::INFINITY
}
