//! Monitors whether SIP peers can reach this node, reports that to the other nodes, and drains the node while they
//! cannot.
//!
//! The decision is made by [`::trunk::uplink`]. This module supplies its inputs, runs its checks and acts on the
//! result.

use crate::calls::Calls;
use crate::shutdown;
use crate::trunks::reach::{MAX_TARGETS, Target};
use ::trunk::reach::Report;
use ::trunk::uplink::{CHECK_TIMEOUT, Check, Finding, LossImpact, Uplink};
use parking_lot::Mutex;
use placement::NodeId;
use schema::Transport;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use supervise::Service;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How often the monitor checks for received traffic.
const TICK: Duration = Duration::from_millis(250);
/// How often the reachability report is sent if nothing is urgent.
const REPORT: Duration = Duration::from_secs(1);
/// In a large cluster, the interval for repeating a report that has not changed and names no problem. It stays below
/// the time for which a report is valid.
const REPEAT: Duration = Duration::from_secs(4);
/// How many recent SIP source addresses are kept as targets for probing this node's connectivity.
const RECENT: usize = 8;
/// How many other nodes are asked to probe the same SIP peers, to find out whether only this node cannot reach them.
const COMPARED: usize = 3;

/// The monitor's state, shared with the reporting and draining loops.
struct Observed {
    uplink: Uplink,
    /// Recent UDP source addresses, latest first. They cover phones, and trunks without gateways.
    recent: VecDeque<SocketAddr>,
}

/// Monitors whether SIP peers can reach this node, until the node stops. A standalone node and a witness have nothing
/// to watch.
pub(crate) fn service(here: &Arc<Calls>, data_dir: &Path, is_witness: bool) -> Service {
    metrics::gauge!("tandem_uplink_lost").set(0.0);
    let observed = Mutex::new(Observed { uplink: Uplink::new(supervise::now().mono), recent: VecDeque::new() });
    // The uplink's state and `is_own_drain` survive a panic, because the node would otherwise stay drained.
    let state = (Arc::clone(here), data_dir.to_owned(), is_witness, observed, false);
    Service::new("uplink", state, |mut state| async move {
        let (here, data_dir, is_witness, observed, is_own_drain) = &mut *state;
        if here.cluster.mesh().is_some() && !*is_witness {
            let monitor = Monitor { here, observed, packets: here.effects.media.relay.gauges().packets, checks: 0 };
            tokio::join!(biased; monitor.run(), report(here, observed), drain_while_lost(here, data_dir, is_own_drain));
        }
    })
}

struct Monitor<'a> {
    here: &'a Calls,
    observed: &'a Mutex<Observed>,
    /// The relay's packet count at the last check.
    packets: u64,
    /// The number of checks so far, which rotates the choice of gateways and of other nodes.
    checks: usize,
}

impl Monitor<'_> {
    async fn run(mut self) {
        loop {
            sleep(supervise::until_tick(TICK)).await;
            if self.has_heard() {
                self.update(|uplink| uplink.handle_heard(supervise::now().mono));
            }
            let impact = self.impact();
            let check = self.observed.lock().uplink.poll_check(supervise::now().mono, impact);
            if let Some(check) = check {
                let finding = self.check(check).await;
                let result = match finding {
                    Finding::Heard => "heard",
                    Finding::Silent => "silent",
                    Finding::SilentOnlyHere => "silent_only_here",
                };
                metrics::counter!("tandem_uplink_checks_total", "result" => result).increment(1);
                self.update(|uplink| uplink.handle_finding(supervise::now().mono, finding));
            }
        }
    }

    fn update(&self, change: impl FnOnce(&mut Uplink)) {
        let uplink = &mut self.observed.lock().uplink;
        let (was_lost, was_unreachable) = (uplink.is_lost(), uplink.is_unreachable());
        change(uplink);
        if (was_lost, was_unreachable) != (uplink.is_lost(), uplink.is_unreachable()) {
            metrics::gauge!("tandem_uplink_lost").set(f64::from(u8::from(uplink.is_lost())));
            self.here.cluster.reach.changed.notify_one();
        }
        match (was_lost, uplink.is_lost()) {
            (false, true) => tracing::error!(
                "uplink lost: SIP peers answer other nodes but not this one; moving this node's calls to other nodes"
            ),
            (true, false) => tracing::info!("uplink restored: SIP peers answer again; returning this node to service"),
            _ => {}
        }
    }

    /// Whether SIP or media has arrived since the last check.
    fn has_heard(&mut self) -> bool {
        let (has_sip, sample) = self.here.cluster.reach.take_heard();
        if let Some(flow) = sample.filter(|flow| !flow.transport.is_reliable()) {
            let recent = &mut self.observed.lock().recent;
            recent.retain(|address| *address != flow.remote);
            recent.push_front(flow.remote);
            recent.truncate(RECENT);
        }
        let packets = self.here.effects.media.relay.gauges().packets;
        std::mem::replace(&mut self.packets, packets) != packets || has_sip
    }

    /// The other nodes in service that can probe SIP peers on this node's behalf.
    fn others(&self) -> Vec<NodeId> {
        let cluster = &self.here.cluster;
        let is_fit =
            |node: &NodeId| *node != cluster.me() && cluster.reach.report_matches(*node, |report| !report.is_lost);
        cluster.in_service().into_iter().filter(is_fit).collect()
    }

    fn impact(&self) -> LossImpact {
        let (cluster, others) = (&self.here.cluster, self.others());
        let has_calls = |node: NodeId| cluster.reach.report_matches(node, |report| report.has_calls);
        if others.is_empty() {
            LossImpact::Nothing
        } else if has_calls(cluster.me()) || cluster.reach.reports().is_shut_out(cluster.me(), &others) {
            LossImpact::Calls
        } else if others.into_iter().any(has_calls) {
            LossImpact::Standby
        } else {
            LossImpact::Nothing
        }
    }

    async fn check(&mut self, check: Check) -> Finding {
        self.checks += 1;
        let (trunks, targets) = (&self.here.effects.trunks, self.targets());
        let others = if check == Check::Compared { rotated(self.others(), self.checks, COMPARED) } else { Vec::new() };
        let end = Instant::now() + CHECK_TIMEOUT;
        let (here, there) = tokio::join!(biased; trunks.probe(targets.clone()), trunks.probe_from(&others, targets));
        if !here {
            // Wait for the whole period even if the probes fail at once, because other traffic may still arrive.
            sleep_until(end).await;
        }
        match (self.has_heard() || here, there) {
            (true, _) => Finding::Heard,
            (false, true) => Finding::SilentOnlyHere,
            (false, false) => Finding::Silent,
        }
    }

    /// The probe targets: peers that recently sent traffic to any node, then gateways that another node can reach.
    fn targets(&self) -> Vec<Target> {
        let (reports, others) = (self.here.cluster.reach.reports(), self.others());
        let theirs = others.iter().filter_map(|node| reports.0.get(node)).flat_map(|report| &report.partners);
        let own = self.observed.lock().recent.clone();
        let heard = own.iter().chain(theirs.take(RECENT));
        let heard = heard.map(|address| Target { address: address.to_string().into(), transport: Transport::Udp });
        let view = self.here.effects.trunks.view();
        let is_alive = |name: &str| others.is_empty() || others.iter().any(|node| !reports.misses(*node, name));
        let gateways =
            view.trunks().filter(|trunk| is_alive(&trunk.name)).flat_map(|trunk| crate::hops::first_hops(trunk));
        let gateways = gateways.map(|row| Target { address: row.address, transport: row.transport });
        let mut targets = Vec::new();
        for target in heard.chain(rotated(gateways.collect(), self.checks * RECENT, MAX_TARGETS)) {
            if targets.len() < MAX_TARGETS && !targets.contains(&target) {
                targets.push(target);
            }
        }
        targets
    }
}

/// At most `limit` items, starting at `offset` and wrapping around.
fn rotated<T>(mut items: Vec<T>, offset: usize, limit: usize) -> Vec<T> {
    let start = offset.checked_rem(items.len()).unwrap_or(0);
    items.rotate_left(start);
    items.truncate(limit);
    items
}

async fn report(here: &Calls, observed: &Mutex<Observed>) {
    let (reach, trunks) = (&here.cluster.reach, &here.effects.trunks);
    let mut sent: Option<(primitives::clock::Instant, Report)> = None;
    loop {
        let (now, view) = (supervise::now().mono, trunks.view());
        let (is_lost, is_unreachable, quiet, recent) = {
            let observed = observed.lock();
            (
                observed.uplink.is_lost(),
                observed.uplink.is_unreachable(),
                observed.uplink.quiet(now),
                observed.recent.clone(),
            )
        };
        let report = Report {
            is_lost,
            is_unreachable,
            quiet_ms: u32::try_from(quiet.as_millis()).unwrap_or(u32::MAX),
            has_calls: here.directory.some(1).len() == 1,
            has_guests: reach
                .has_guests(|call| here.takeover.may_have(here, call) || here.directory.find(call).is_some()),
            unreachable: trunks.unreachable(now),
            partners: recent.into_iter().filter(|address| !view.trunks_from(address.ip()).is_empty()).collect(),
        };
        let is_large = here.cluster.replicated().members().len() > mesh::times::LARGE_ABOVE;
        if !is_large
            || !sent
                .as_ref()
                .is_some_and(|(at, last)| now.since(*at) + REPORT / 2 < REPEAT && report.is_routine_after(last))
        {
            trunks.send_report(&report);
            sent = Some((now, report.clone()));
        }
        reach.store(now, here.cluster.me(), Arc::new(report));
        let _ = timeout(supervise::until_tick(REPORT), reach.changed.notified()).await;
    }
}

/// Drains the node while SIP peers cannot reach it. Compares the wanted with the actual state on every tick, because
/// rejoining the cluster ends a drain.
async fn drain_while_lost(here: &Calls, data_dir: &Path, is_own_drain: &mut bool) {
    let is_kept_drained = &here.cluster.reach.is_kept_drained;
    loop {
        sleep(supervise::until_tick(TICK)).await;
        if here.stopping.load(Ordering::Relaxed) {
            return;
        }
        let (me, replicated) = (here.cluster.me(), here.cluster.replicated());
        // Never drain the last node in service: its uplink may come back, and no other node could take the calls.
        let has_relief = replicated.members().values().any(|member| member.id != me && member.carries());
        let is_wanted = here.cluster.has_lost_uplink() && has_relief;
        if is_kept_drained.swap(false, Ordering::Relaxed) && std::mem::take(is_own_drain) {
            shutdown::keep_drained(data_dir);
        } else if is_wanted && !shutdown::is_draining(here) && here.cluster.holds_lease(supervise::now().mono) {
            // Set this first, because a request that times out may still be committed.
            *is_own_drain = true;
            shutdown::begin(here, data_dir).await;
        } else if !is_wanted && *is_own_drain && here.effects.records.stores() {
            shutdown::end_drain(here, data_dir).await;
            *is_own_drain = false;
        }
    }
}
