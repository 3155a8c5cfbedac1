//! Measures loading a plan of a million prefixes from disk, and how long an INVITE waits while a change is applied.

use anyhow::{Result, bail};
use load::Progress;
use std::fmt::Write;
use std::time::{Duration, Instant};

use crate::Options;
use crate::figure::{Figure, Limit, Spread};
use crate::node::{self, ADDRESS, Node};
use crate::signalling::ends;

/// Seconds from the start of the node to its readiness.
const MAX_STARTUP_SECONDS: f64 = 5.0;

/// Milliseconds that an INVITE may wait while a change is swapped in.
const MAX_INVITE_WAIT_MS: f64 = 5.0;
/// Calls per second while changes are applied, and the interval between the changes.
const CPS: f64 = 200.0;
const CHANGE_INTERVAL: Duration = Duration::from_millis(500);

/// From the start of a node that has the plan on disk to its readiness.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else {
        eprintln!("routing: loading is skipped, no tandem binary");
        return Ok(Vec::new());
    };
    let folder = tempfile::tempdir()?;
    let node = Node::new(binary, folder.path(), options.core)?;
    let (caller, callee) = ends();
    let mut tables = node::tables("bypass", caller, callee);
    for prefix in 0..options.prefixes {
        write!(tables, "[[plan.route]]\nprefix = \"{}\"\ntrunks = [\"out\"]\n", 1_000_000 + prefix)?;
    }
    let running = node.start()?;
    let start = Instant::now();
    node.apply(&tables)?;
    eprintln!("  {} prefixes applied in {:.1} s", options.prefixes, start.elapsed().as_secs_f64());
    let wait = waiting(options, &node)?;
    drop(running);
    let mut seconds = Vec::new();
    for _ in 0..options.repeat {
        let start = Instant::now();
        let running = node.start()?;
        seconds.push(start.elapsed().as_secs_f64());
        drop(running);
    }
    Ok(vec![
        wait,
        Figure {
            name: format!("start with {} prefixes to ready", options.prefixes),
            unit: "s",
            ours: Spread::of(&seconds),
            peer: None,
            peer_name: "",
            pairs: None,
            limit: Limit::AtMost(MAX_STARTUP_SECONDS),
        },
    ])
}

/// The longest time from INVITE to ringing through the node, both while one row is changed repeatedly and, as a
/// baseline, while nothing changes.
fn waiting(options: &Options, node: &Node) -> Result<Figure> {
    let mut samples = [Vec::new(), Vec::new()];
    for _ in 0..options.repeat {
        for (changes, samples) in [true, false].into_iter().zip(&mut samples) {
            let (wait, applied) = longest_wait(options, node, changes)?;
            eprintln!("  {wait:.1} ms at most from INVITE to ringing, {applied} changes");
            samples.push(wait);
        }
    }
    Ok(Figure {
        name: format!("longest wait, a row changed beside {}", options.prefixes),
        unit: "ms",
        ours: Spread::of(&samples[0]),
        peer: Spread::of(&samples[1]),
        peer_name: "without changes",
        pairs: None,
        limit: Limit::AtMost(MAX_INVITE_WAIT_MS),
    })
}

/// Milliseconds, and how many changes were made meanwhile.
fn longest_wait(options: &Options, node: &Node, changes: bool) -> Result<(f64, u32)> {
    let (caller, callee) = ends();
    let mut calls = load::Options::new(caller, Some(callee), ADDRESS.parse()?);
    (calls.rate, calls.duration) = (CPS, Duration::from_secs(options.seconds));
    calls.hold = Duration::from_millis(500);
    let generator = std::thread::spawn(move || load::run(&calls, &Progress::default()));
    let mut applied = 0;
    while !generator.is_finished() {
        std::thread::sleep(CHANGE_INTERVAL);
        if changes && !generator.is_finished() {
            applied += 1;
            node.apply(&node::spare_trunk(applied))?;
        }
    }
    let Ok(report) = generator.join() else { bail!("the generator panicked") };
    let report = report?;
    if report.failed > 0 {
        bail!("calls failed while tables changed: {report}");
    }
    Ok((report.post_dial_delay_us.max as f64 / 1000.0, applied))
}
