//! Compares the CPU time per call after minutes of traffic with that at the start, which reveals any state that
//! accumulates in a node.

use anyhow::Result;

use crate::Options;
use crate::figure::{Figure, Limit, Spread};
use crate::node::{self, Node};
use crate::signalling::{WARM_UP_SECONDS, ends, spans};

/// The allowed ratio of late to early CPU time per call. Half-minute samples normally differ by an eighth; the
/// regression that prompted this benchmark was a factor of three.
const MAX_CPU_RATIO: f64 = 1.2;
/// Calls per second.
const CPS: f64 = 500.0;
/// Seconds of calls: dozens of exports of records.
const RUN_SECONDS: u64 = 180;
/// Seconds of each of the two that are compared.
const WINDOW_SECONDS: u64 = 40;

/// One run, of a node alone.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else {
        eprintln!("endurance: skipped, no tandem binary");
        return Ok(Vec::new());
    };
    let folder = tempfile::tempdir()?;
    let node = Node::new(binary, folder.path(), options.core)?;
    let process = node.start()?;
    let (caller, callee) = ends();
    node.apply(&node::tables("bypass", caller, callee))?;
    let compared = [(WARM_UP_SECONDS, WARM_UP_SECONDS + WINDOW_SECONDS), (RUN_SECONDS - WINDOW_SECONDS, RUN_SECONDS)];
    let (costs, report) = spans(node::ADDRESS.parse()?, CPS, compared, || [process.cpu_us(), 0.0])?;
    let [first, last] = costs.map(|cost| cost[0]);
    eprintln!("  {first:.1} µs a call at first, {last:.1} after {RUN_SECONDS} s, clean: {}", report.is_clean());
    Ok(vec![
        Figure {
            name: format!("CPU a call after {RUN_SECONDS} s of calls ({CPS:.0}/s)"),
            unit: "µs",
            ours: Spread::of(&[last]),
            peer: Spread::of(&[first]),
            peer_name: "at first",
            pairs: None,
            limit: Limit::Ratio(MAX_CPU_RATIO),
        },
        Figure {
            name: "calls that failed meanwhile, and messages sent again".into(),
            unit: "",
            ours: Spread::of(&[(report.failed + report.retransmissions_sent + report.retransmissions_seen) as f64]),
            peer: None,
            peer_name: "",
            pairs: None,
            limit: Limit::AtMost(0.0),
        },
    ])
}
