//! Counts the instructions for a call's six SIP messages with Callgrind. The count repeats within half a percent.

use crate::Options;
use crate::figure::{Figure, Limit};
use crate::node::{self, Node};
use crate::signalling::{Switch, ends};
use anyhow::{Context, Result, ensure};
use std::process::Command;

const MAX_INSTRUCTIONS: f64 = 340_000.0;
/// The most instructions with route health, as a percentage of those without.
const MAX_HEALTH_PERCENT: f64 = 105.0;
/// Callgrind is some fifty times slower than the processor.
const CPS: f64 = 3.0;
/// The function below which instructions count.
const COUNTED_FUNCTION: &str = "*SipDispatcher as transport::IncomingMessageHandler>::receive";

pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let (caller, callee) = ends();
    let tables = node::tables("bypass", caller, callee);
    let tables_with_health = tables.replace("[[plan]]\n", "[[plan]]\nhealth = true\n");
    let Some(plain) = count_instructions(options, &tables)? else { return Ok(Vec::new()) };
    let Some(with_health) = count_instructions(options, &tables_with_health)? else { return Ok(Vec::new()) };
    Ok(vec![
        Figure::alone("instructions for a call's SIP messages", "", &[plain], Limit::AtMost(MAX_INSTRUCTIONS)),
        Figure::alone("with route health", "%", &[100.0 * with_health / plain], Limit::AtMost(MAX_HEALTH_PERCENT)),
    ])
}

/// The instructions per call; `None` without an executable.
fn count_instructions(options: &Options, tables: &str) -> Result<Option<f64>> {
    let Some(binary) = options.binary() else { return Ok(None) };
    let folder = tempfile::tempdir()?;
    let profile = folder.path().join("profile");
    let callgrind = [
        "valgrind".into(),
        "--tool=callgrind".into(),
        format!("--toggle-collect={COUNTED_FUNCTION}"),
        format!("--callgrind-out-file={}", profile.display()),
    ];
    let node = Node::new(binary, folder.path(), options.core)?.under(&callgrind);
    let process = node.start()?;
    node.apply(tables)?;
    let control = |command: &str| {
        let output =
            Command::new("vgdb").args([&format!("--pid={}", process.id()), "--max-invoke-ms=0", command]).output()?;
        ensure!(output.status.success(), "vgdb {command}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    };
    // The first calls wait while their code is translated.
    Switch::offer(node.sip(), 1.0, 8)?;
    control("zero")?;
    // That command stalls the node, which then discards UDP input for a moment. A discarded INVITE costs almost no
    // instructions, so these calls count although they may retransmit.
    let after_stall = Switch::offer(node.sip(), 1.0, 2)?;
    ensure!(after_stall.completed == after_stall.offered, "calls failed; stop other work\n{after_stall}");
    let report = Switch::offer(node.sip(), CPS, 3 * options.seconds)?;
    ensure!(report.is_clean(), "calls failed or were retransmitted; stop other work\n{report}");
    control("dump")?;
    let text = std::fs::read_to_string(profile.with_extension("1"))?;
    let total = text.lines().find_map(|line| line.strip_prefix("totals: ")?.parse::<f64>().ok());
    let total = total.filter(|total| *total > 0.0).with_context(|| format!("nothing ran below {COUNTED_FUNCTION}"))?;
    Ok(Some(total / (after_stall.offered + report.offered) as f64))
}
