//! Measures the cost of observability: a default node, compared with one without SIP traces, and with one that also has
//! no metrics or logs.

use anyhow::Result;

use crate::figure::{Figure, Limit, Spread};
use crate::node::{self, Node, Observability};
use crate::signalling::Switch;
use crate::{Benchmark, Options, side_by_side};

/// A call may cost so many times what it costs without its ladder; and without metrics and spans as well.
const MAX_CPU_RATIO: f64 = 1.05;
/// Calls per second through each node. All three must fit on one core, or each would cost a third of it.
const CPS: f64 = 125.0;
/// The nodes, in the order in which they are started and called.
const NODES: [(&str, Observability); 3] =
    [("tandem", Observability::All), ("without a ladder", Observability::NoLadder), ("unseen", Observability::Nothing)];

/// Measures three equally warmed-up nodes on one core under simultaneous load ([`side_by_side`]). Their order affects
/// the result by one or two percent, so both orders are measured.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else {
        eprintln!("ladder: skipped, no tandem binary");
        return Ok(Vec::new());
    };
    let rate = options.rate_of(Benchmark::Ladder, CPS);
    let mut samples = [const { Vec::new() }; NODES.len()];
    for turned in [false, true] {
        let folder = tempfile::tempdir()?;
        let mut switches = Vec::new();
        for (place, number) in (0..NODES.len()).zip(0..) {
            let (name, seen) = NODES[if turned { NODES.len() - 1 - place } else { place }];
            let node = Node::seen(binary.clone(), folder.path(), options.core, number + 1, seen)?;
            let (process, (caller, callee)) = (node.start()?, side_by_side::ends_of(number.into()));
            node.apply(&node::tables("bypass", caller, callee))?;
            switches.push(Switch { name, process, address: node.sip() });
        }
        for mut costs in side_by_side::sample(&switches, rate, 2 * options.seconds, options.repeat)? {
            if turned {
                costs.reverse();
            }
            samples.iter_mut().zip(costs).for_each(|(samples, cost)| samples.push(cost));
        }
    }
    let figure = |name: &str, peer: usize| Figure {
        name: format!("{name} ({} × {rate:.0}/s)", NODES.len()),
        unit: "µs",
        ours: Spread::of(&samples[0]),
        peer: Spread::of(&samples[peer]),
        peer_name: NODES[peer].0,
        pairs: Spread::of_pairs(&samples[0], &samples[peer]),
        limit: Limit::Ratio(MAX_CPU_RATIO),
    };
    Ok(vec![figure("CPU a call with its ladder", 1), figure("CPU a call with ladder, metrics, spans", 2)])
}
