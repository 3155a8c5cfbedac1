//! Measures what grows with the number of nodes, calls and registrations. Each node is a real process in its own network
//! namespace, with TLS between the nodes.

mod calls;
mod cluster;
mod nodes;
mod registrations;

use anyhow::Result;
use clap::{Args, ValueEnum, value_parser};
use std::time::{Duration, Instant};

use crate::Options;
use crate::figure::{Figure, Limit, Spread};
use crate::namespace::Namespace;

/// A part of the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ScalePart {
    /// CPU of an idle node and of a call, by cluster size.
    Nodes,
    /// Memory per established call, with few and with many calls on one node.
    Calls,
    /// The takeover of a site's calls.
    Site,
    /// Memory, disk and time for many registrations.
    Registrations,
}

/// The parts to run, and their sizes.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScaleOptions {
    /// The part to run. Repeatable; all by default.
    #[arg(long, value_enum)]
    part: Vec<ScalePart>,
    /// The size of a cluster to compare with three nodes. Repeatable.
    #[arg(long, default_values_t = [9, 30], value_parser = value_parser!(u8).range(4..))]
    nodes: Vec<u8>,
    /// The CPS of the measured node in each of these clusters.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u64).range(1..))]
    node_cps: u64,
    /// The established calls with media bypass on one node. Repeatable.
    #[arg(long, default_values_t = [20_000], value_parser = value_parser!(u64).range(1..=200_000))]
    established: Vec<u64>,
    /// The established calls with relayed media on one node; 0 skips them. Each needs four open files.
    #[arg(long, default_value_t = 4000, value_parser = value_parser!(u64).range(..=13_000))]
    relayed: u64,
    /// The calls of the site that is lost.
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(u64).range(1..))]
    site_calls: u64,
    /// The nodes in that site, and in each of the two others.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u8).range(1..=85))]
    site_nodes: u8,
    /// The CPS at which the established calls and the site's calls are set up.
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u64).range(1..))]
    setup_cps: u64,
    /// The phones that register.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u64).range(1..))]
    phones: u64,
    /// The nodes that they register with.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    registrars: u8,
    /// The number of cores, from `--core` on, over which the nodes are spread. The generator shares the second.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u8).range(1..))]
    cores: u8,
}

/// Measures one part, unless `--part` leaves it out.
pub(crate) fn measure(options: &Options, part: ScalePart) -> Result<Vec<Figure>> {
    if !options.scale.part.is_empty() && !options.scale.part.contains(&part) {
        return Ok(Vec::new());
    }
    if options.binary().is_none() {
        eprintln!("scale: skipped, no tandem binary");
        return Ok(Vec::new());
    }
    if let Err(error) = Namespace::new() {
        eprintln!("scale: skipped, run it as root: {error:#}");
        return Ok(Vec::new());
    }
    match part {
        ScalePart::Nodes => nodes::measure(options),
        ScalePart::Calls => calls::memory(options),
        ScalePart::Site => calls::site_loss(options),
        ScalePart::Registrations => registrations::measure(options),
    }
}

/// A figure without a peer. It is logged at once, because a later step of its part may fail.
fn figure(name: String, unit: &'static str, samples: &[f64], limit: Limit) -> Figure {
    let ours = Spread::of(samples);
    if let Some(ours) = ours {
        eprintln!("  {name}: {:.1} {unit}", ours.median);
    }
    Figure { name, unit, ours, peer: None, peer_name: "", pairs: None, limit }
}

/// Polls `condition` for at most `limit`, and returns whether it held.
fn holds_within(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !condition() {
        if start.elapsed() > limit {
            return false;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    true
}
