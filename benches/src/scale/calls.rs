//! Many established calls: their memory, and their takeover when their site is lost.
//!
//! The large runs use media bypass. Relayed calls would need 100 packets per second each to outlive the media timeout,
//! so the memory for media is measured with few calls.

use anyhow::{Result, ensure};
use load::Progress;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::cluster::{CALLEES, CALLERS, Cluster, SITES};
use super::{figure, holds_within};
use crate::Options;
use crate::figure::{Figure, Limit};
use crate::process::descriptors;

/// KB per established call with media, on its own node.
const MEMORY_LIMIT: f64 = 16.0;
/// Until the SIP trace of the last call has been packed and its transactions have ended.
const SETTLE_TIME: Duration = Duration::from_secs(20);
/// Longer than any run, so that no call ends by itself.
const HOLD_TIME: Duration = Duration::from_secs(3 * 3600);
/// How long to wait for progress that has stopped.
const STALL_TIMEOUT: Duration = Duration::from_secs(40);

/// Sets up `calls` at these nodes, and waits until each is answered and replicated. A rejected call is replaced.
///
/// The generator then idles until this program ends. Hanging up so many calls at once would lose some BYEs, and it
/// would wait for those.
fn set_up(cluster: &Cluster, nodes: &[SocketAddr], calls: u64, cps: u64) -> Result<Arc<Progress>> {
    let mut load = load::Options::new(CALLERS, Some(CALLEES), nodes[0]);
    load.more_targets = nodes[1..].to_vec();
    (load.rate, load.max_in_flight) = (cps as f64, calls);
    (load.duration, load.hold) = (HOLD_TIME, HOLD_TIME);
    let progress = Arc::new(Progress::default());
    let shared = Arc::clone(&progress);
    let generator = cluster.router.enter(|| Ok(std::thread::spawn(move || load::run(&load, &shared))))?;
    let is_over = || progress.snapshot().answered >= calls || generator.is_finished();
    holds_within(Duration::from_secs(calls / cps) + STALL_TIMEOUT, is_over);
    let seen = progress.snapshot();
    ensure!(seen.answered >= calls, "not all of {calls} calls were answered; lower --setup-cps: {seen:?}");
    let is_replicated = || cluster.sum("tandem_checkpoints_kept").is_ok_and(|kept| kept >= calls as f64);
    ensure!(holds_within(STALL_TIMEOUT, is_replicated), "not all of {calls} calls were replicated");
    Ok(progress)
}

/// The memory per call on its own node and on the others, each run in a new cluster of three sites.
pub(super) fn memory(options: &Options) -> Result<Vec<Figure>> {
    let relayed = options.scale.relayed.min(descriptors().saturating_sub(1000) / 4);
    let bypassed = options.scale.established.iter().map(|calls| (*calls, "bypass", Limit::None));
    let runs = (relayed > 0).then_some((relayed, "relay", Limit::AtMost(MEMORY_LIMIT))).into_iter().chain(bypassed);
    let mut figures = Vec::new();
    for (calls, media, limit) in runs {
        let cluster = Cluster::start(options, SITES, media)?;
        let member = cluster.ordinary()?;
        let used = || {
            let all: f64 = cluster.members.iter().map(|member| member.process().pss_kb()).sum();
            (member.process().pss_kb(), all)
        };
        // A few calls first, so that what is allocated once is not counted.
        let mut first = load::Options::new(CALLERS, Some(CALLEES), member.sip);
        (first.rate, first.calls) = (500.0, Some(100));
        cluster.router.enter(|| Ok(load::run(&first, &Progress::default())?))?;
        let before = used();
        let held = set_up(&cluster, &[member.sip], calls, options.scale.setup_cps)?;
        let (meter, rejected) = (member.process().cpu_meter(), held.snapshot().failed);
        std::thread::sleep(SETTLE_TIME / 2);
        let cpu_before = meter();
        std::thread::sleep(SETTLE_TIME / 2);
        let percent = (meter() - cpu_before) / (SETTLE_TIME / 2).as_secs_f64() / 1e4;
        let after = used();
        ensure!(held.snapshot().failed == rejected, "established calls failed: {:?}", held.snapshot());
        let [own, all] = [after.0 - before.0, after.1 - before.1].map(|kb| kb / calls as f64);
        figures.extend([
            figure(format!("memory per call, {calls} {media}"), "KB PSS", &[own], limit),
            figure("the same on the other nodes together".into(), "KB PSS", &[all - own], Limit::None),
            figure("CPU of the node that holds them".into(), "% of a core", &[percent], Limit::None),
            figure("calls that failed during their setup".into(), "calls", &[rejected as f64], Limit::None),
        ]);
    }
    Ok(figures)
}

/// Loses the first of three sites, which has all calls and normally the Raft leader.
pub(super) fn site_loss(options: &Options) -> Result<Vec<Figure>> {
    let calls = options.scale.site_calls;
    let mut cluster = Cluster::start(options, SITES * options.scale.site_nodes, "bypass")?;
    let nodes = Vec::from_iter(cluster.members.iter().filter(|member| member.site == 0).map(|member| member.sip));
    let held = set_up(&cluster, &nodes, calls, options.scale.setup_cps)?;
    let lost_at = Instant::now();
    cluster.lose_site(0)?;
    let (mut moved, mut times) = (0, Vec::new());
    while moved < calls && holds_within(STALL_TIMEOUT, || held.snapshot().moved > moved) {
        moved = held.snapshot().moved;
        times.push(lost_at.elapsed().as_secs_f64());
    }
    // A call can also fail after its caller has followed it, if its callee does not.
    let is_done = || cluster.sum("tandem_takeover_calls_total").is_ok_and(|taken| taken >= moved as f64);
    holds_within(STALL_TIMEOUT, is_done);
    let lost = calls.saturating_sub(moved).max(cluster.sum("tandem_takeover_failures_total")? as u64);
    Ok(vec![
        figure(format!("site lost with {calls} calls: dropped"), "calls", &[lost as f64], Limit::AtMost(0.0)),
        figure("until the first call has moved".into(), "s", times.first().copied().as_slice(), Limit::None),
        figure("until the last call has moved".into(), "s", times.last().copied().as_slice(), Limit::None),
    ])
}
