//! What a call costs in system calls and written bytes. Unlike CPU time, these hardly depend on the machine's load.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;
use tests::prerequisites::{self, Tool};
use tests::process::{report, wait_until};
use tests::tables::{CALLER, GATEWAY, Tables};
use tests::{Lab, Node, Sipp};

const CALLS: usize = 200;
const CPS: usize = 25;
/// The limits per call.
const MAX_SYSTEM_CALLS: usize = 37;
const MAX_WRITTEN_BYTES: usize = 4_000;
/// What the calls are counted in. Waiting, syncing and reading back happen per batch, whose size depends on the load.
const STRACE_FILTER: &str = "trace=%network,write,writev,pwrite64,epoll_ctl";

/// It wants no event of a call, so it must cost a call nothing.
const WEBHOOK: &str = r#"
[[webhook]]
name = "balances"
url = "http://127.0.0.1:9/"
secret = "whsec_dGFuZGVtdGFuZGVtdGFuZGVtdGFuZGVt"
events = ["balance.low"]
"#;

#[test]
fn a_relayed_call_stays_within_its_system_calls_and_written_bytes() {
    if !prerequisites::has(Tool::Strace) {
        return;
    }
    let lab = Lab::alone();
    // No parked port of so small a range is reused, so each call opens its own, whatever the timing.
    let mut node = Node::start_with_ports(&lab, &Tables::usual(&lab).with(WEBHOOK), 500);
    let mut strace = Command::new("strace");
    strace.args([
        "-f",
        "-qq",
        "-y",
        "-s0",
        "--successful-only",
        "-e",
        STRACE_FILTER,
        "-p",
        &node.id().to_string(),
        "-o",
    ]);
    // It ends with the node.
    let mut strace = strace.arg(lab.path("trace")).spawn().expect("strace starts");
    let trace = || std::fs::read_to_string(lab.path("trace")).unwrap_or_default();
    wait_until("strace is attached", Duration::from_secs(30), || !trace().is_empty());

    let callee = Sipp::new(&lab, GATEWAY, "callee_load").load(CALLS, CPS).serve(CALLS);
    Sipp::new(&lab, CALLER, "caller").args(&["-d", "100"]).load(CALLS, CPS).call(&node.sip(), "441234").done();
    callee.done();
    node.wait_cdrs(CALLS);
    node.kill();
    strace.wait().expect("strace ends");

    let trace = trace();
    let (mut counts, mut written) = (BTreeMap::<&str, usize>::new(), 0);
    for line in trace.lines().filter(|line| !line.contains("eventfd")) {
        let Some((name, target)) = line.split_whitespace().nth(1).and_then(|call| call.split_once('(')) else {
            continue;
        };
        *counts.entry(name).or_default() += 1;
        if target.contains("/data/") {
            written += line.rsplit(' ').next().and_then(|bytes| bytes.parse().ok()).unwrap_or(0);
        }
    }
    let (system_calls, written) = (counts.values().sum::<usize>() / CALLS, written / CALLS);
    let found = format!("per call: {system_calls} system calls and {written} bytes; in all: {counts:?}");
    report(&found);
    assert!((MAX_SYSTEM_CALLS / 2..=MAX_SYSTEM_CALLS).contains(&system_calls), "{found}");
    assert!((MAX_WRITTEN_BYTES / 2..=MAX_WRITTEN_BYTES).contains(&written), "{found}");
}
