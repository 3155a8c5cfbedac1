//! Monitors whether this node can serve its peers, reports that to the other nodes, and drains the node while its SIP
//! or media does not pass or it is starved of CPU time.
//!
//! The decisions are made by [`::trunk::uplink`] and [`::trunk::starvation`]. This module supplies their inputs and
//! acts on the results.

mod checks;

use crate::calls::Calls;
use crate::shutdown;
use crate::trunks::reachability::{NODE_HEALTH_REPORT_PROTOCOL, ProbeSourcePorts, UplinkProbeTarget};
use ::trunk::reachability::NodeReachabilityReport;
use ::trunk::starvation::CpuStarvationDetector;
use ::trunk::uplink::{SILENCE_BEFORE_UPLINK_CHECK, Uplink};
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use supervise::ServiceSpec;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// How often the monitor checks for received traffic.
const UPLINK_MONITOR_TICK: Duration = Duration::from_millis(250);
/// How often the reachability report is sent if nothing is urgent.
const REACHABILITY_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// In a large cluster, the interval for repeating a report that has not changed and names no problem. It stays below
/// the time for which a report is valid.
const REACHABILITY_REPEAT_INTERVAL: Duration = Duration::from_secs(4);
/// How many recent SIP source addresses are kept as targets for probing this node's connectivity.
const MAX_RECENT_SIP_SOURCES: usize = 8;
/// The interval between a starved node's attempts to give up Raft leadership.
const STARVED_LEADER_RESIGN_INTERVAL: Duration = Duration::from_secs(3);
/// The time allowed for the cluster to commit the end of a drain after the uplink is restored.
const UNDRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// What the monitor's loops have observed.
struct UplinkObservations {
    sip: Uplink,
    media: Uplink,
    starvation: CpuStarvationDetector,
    /// When any SIP or media last arrived.
    traffic_at: Instant,
    /// Until when a drain counts as caused by lost SIP.
    sip_drain_until: Instant,
    /// The relay's packet count at the last sample.
    packets: u64,
    has_sessions: bool,
    /// While the node has calls, the gateways that answered pings when SIP last worked. With these, only responses show
    /// that it works. Without them, peers may just ignore OPTIONS, so any traffic does.
    pinged: Vec<UplinkProbeTarget>,
    /// Recent UDP source addresses, latest first. They cover phones, and trunks without gateways.
    recent: VecDeque<SocketAddr>,
    health: UplinkHealth,
}

/// The conclusions that other nodes need at once; see the fields of [`NodeReachabilityReport`].
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct UplinkHealth {
    is_lost: bool,
    is_unreachable: bool,
    is_starved: bool,
}

impl UplinkObservations {
    fn new(now: Instant) -> Self {
        Self {
            sip: Uplink::new(now),
            media: Uplink::new(now),
            starvation: CpuStarvationDetector::default(),
            traffic_at: now,
            sip_drain_until: Instant::ORIGIN,
            packets: 0,
            has_sessions: false,
            pinged: Vec::new(),
            recent: VecDeque::new(),
            health: UplinkHealth::default(),
        }
    }

    const fn uplink_of_plane(&mut self, plane: ProbeSourcePorts) -> &mut Uplink {
        match plane {
            ProbeSourcePorts::Sip => &mut self.sip,
            ProbeSourcePorts::Media => &mut self.media,
        }
    }

    /// Updates [`Self::health`], and returns whether it has changed.
    fn update_health(&mut self, now: Instant) -> bool {
        let health = UplinkHealth {
            is_lost: self.sip.is_lost() || self.media.is_lost(),
            is_unreachable: self.sip.is_unreachable() && now.since(self.traffic_at) >= SILENCE_BEFORE_UPLINK_CHECK,
            is_starved: self.starvation.is_starved(now),
        };
        let before = std::mem::replace(&mut self.health, health);
        match (before.is_lost, health.is_lost) {
            (false, true) => tracing::error!(
                ports = if self.sip.is_lost() { "SIP" } else { "media" },
                "uplink lost: SIP peers answer other nodes but not this one; moving this node's calls to other nodes"
            ),
            (true, false) => tracing::info!("uplink restored: SIP peers answer again; returning this node to service"),
            _ => {}
        }
        match (before.is_starved, health.is_starved) {
            (false, true) => tracing::warn!(
                "starvation: this node keeps waiting for a CPU; it drains and gives up leadership if another node is healthy"
            ),
            (true, false) => tracing::info!("starvation: ended; this node can carry calls again"),
            _ => {}
        }
        health != before
    }
}

impl UplinkHealth {
    fn publish_metrics(self) {
        metrics::gauge!("tandem_uplink_lost").set(f64::from(u8::from(self.is_lost)));
        metrics::gauge!("tandem_starved").set(f64::from(u8::from(self.is_starved)));
    }
}

/// Monitors this node until it stops. A standalone node and a witness have no calls to hand over.
pub(crate) fn monitor_service(calls: &Arc<Calls>, data_dir: &Path, is_witness: bool) -> ServiceSpec {
    UplinkHealth::default().publish_metrics();
    let observed = Mutex::new(UplinkObservations::new(supervise::now().mono));
    // The observations and `is_own_drain` survive a panic, because the node would otherwise stay drained.
    let monitor = UplinkMonitor { calls: Arc::clone(calls), observed, reported: Notify::new() };
    ServiceSpec::new("uplink", (monitor, data_dir.to_owned(), is_witness, false), |mut state| async move {
        let (monitor, data_dir, is_witness, is_own_drain) = &mut *state;
        let monitor = &*monitor;
        if monitor.calls.cluster.mesh().is_some() && !*is_witness {
            let drain = monitor.drain_while_offline_or_cpu_starved(data_dir, is_own_drain);
            tokio::join!(biased; monitor.sample_periodically(), monitor.run_sip_probe_loop(), monitor.run_media_probe_loop(), monitor.send_reports(), drain);
        }
    })
}

struct UplinkMonitor {
    calls: Arc<Calls>,
    observed: Mutex<UplinkObservations>,
    /// Signalled after each report, so that a drain starts only when the other nodes know its reason.
    reported: Notify,
}

impl UplinkMonitor {
    /// Samples the traffic, and measures how late it gets to do so.
    async fn sample_periodically(&self) {
        let mut resign_at = Instant::ORIGIN;
        loop {
            let began = supervise::now().mono;
            let pause = supervise::until_tick(UPLINK_MONITOR_TICK);
            sleep(pause).await;
            self.update_observations(|it, now| it.starvation.handle_timer(now, pause, now.since(began)));
            self.sample_traffic();
            let is_starved = self.observed.lock().health.is_starved;
            if let Some(mesh) = self.calls.cluster.mesh()
                && is_starved
                && began >= resign_at
            {
                resign_at = began + STARVED_LEADER_RESIGN_INTERVAL;
                mesh.resign(self.nodes_able_to_take_calls(false));
            }
        }
    }

    fn update_observations<R>(&self, change: impl FnOnce(&mut UplinkObservations, Instant) -> R) -> R {
        let now = supervise::now().mono;
        let mut observed = self.observed.lock();
        let result = change(&mut observed, now);
        if observed.update_health(now) {
            observed.health.publish_metrics();
            self.calls.cluster.reachability.changed.notify_one();
        }
        result
    }

    /// Records the SIP and media that have arrived since the last sample.
    fn sample_traffic(&self) {
        let reach = &self.calls.cluster.reachability;
        let gauges = self.calls.effects.media.relay.gauges();
        let (has_sip, senders) = reach.take_received_sip();
        let is_answered = reach.take_response_seen();
        self.update_observations(|it, now| {
            for flow in senders.into_iter().filter(|flow| !flow.transport.is_reliable()) {
                it.recent.retain(|address| *address != flow.remote);
                it.recent.push_front(flow.remote);
                it.recent.truncate(MAX_RECENT_SIP_SOURCES);
            }
            it.has_sessions = gauges.sessions > 0;
            let has_media = std::mem::replace(&mut it.packets, gauges.packets) != gauges.packets;
            if has_media {
                it.media.handle_steady(now);
            }
            if has_media || has_sip {
                it.traffic_at = now;
            }
            match it.pinged.is_empty() {
                false if is_answered => it.sip.handle_steady(now),
                true if has_media => it.sip.handle_steady(now),
                true if has_sip => it.sip.handle_heard(now),
                true | false => {}
            }
        });
    }

    /// The other nodes in service that can probe SIP peers on this node's behalf.
    fn probing_nodes(&self) -> Vec<NodeId> {
        let cluster = &self.calls.cluster;
        let is_fit = |node: &NodeId| {
            *node != cluster.own_node_id() && cluster.reachability.report_matches(*node, |report| !report.is_lost)
        };
        cluster.nodes_in_service().into_iter().filter(is_fit).collect()
    }

    /// Those of [`Self::probing_nodes`] that can probe from a media port.
    fn nodes_with_media_probes(&self) -> Vec<NodeId> {
        let mut nodes = self.probing_nodes();
        let replicated = self.calls.cluster.replicated_state();
        nodes.retain(|node| {
            replicated.member(*node).is_some_and(|member| member.protocol >= NODE_HEALTH_REPORT_PROTOCOL)
        });
        nodes
    }

    /// The nodes that can relieve this one if it is starved. A drain starts only towards a node without any recent
    /// stall, because nodes that share a machine starve at slightly different times.
    fn nodes_able_to_take_calls(&self, has_started: bool) -> Vec<NodeId> {
        let is_fit =
            |report: &NodeReachabilityReport| !report.is_lost && !report.is_starved && (has_started || !report.is_slow);
        let cluster = &self.calls.cluster;
        let replicated = self.calls.cluster.replicated_state();
        // A starved node's own view of its links is unreliable, so a recent report has to do.
        let members =
            replicated.members().values().filter(|it| it.carries() && it.protocol >= NODE_HEALTH_REPORT_PROTOCOL);
        let others = members.map(|member| member.id).filter(|node| *node != cluster.own_node_id());
        others.filter(|node| cluster.reachability.report_matches(*node, is_fit)).collect()
    }

    fn build_report(&self, now: Instant) -> NodeReachabilityReport {
        let calls = &*self.calls;
        let trunks = &calls.effects.trunks;
        let has_calls = calls.directory.list_up_to(1).len() == 1;
        let view = trunks.view();
        let mut observed = self.observed.lock();
        if observed.sip.is_up() {
            observed.pinged = if has_calls { trunks.responding_gateways() } else { Vec::new() };
        }
        let UplinkHealth { is_lost, is_unreachable, is_starved } = observed.health;
        let has_lost_only_sip = observed.sip.is_unreachable() && !is_unreachable;
        // The drain outlasts the outage, and connections that broke during it do not return with the SIP ports.
        if observed.sip.is_lost() {
            observed.sip_drain_until = now + UNDRAIN_TIMEOUT;
        }
        let has_only_media = now < observed.sip_drain_until
            && !is_unreachable
            && observed.media.quiet(now) < SILENCE_BEFORE_UPLINK_CHECK;
        calls.cluster.reachability.has_only_media.store(has_only_media, Ordering::Relaxed);
        let quiet = if has_lost_only_sip { observed.sip.quiet(now) } else { now.since(observed.traffic_at) };
        let is_here = |call| calls.takeover.may_take_over(call) || calls.directory.find_call(call).is_some();
        NodeReachabilityReport {
            is_lost,
            is_unreachable,
            quiet_ms: u32::try_from(quiet.as_millis()).unwrap_or(u32::MAX),
            has_calls,
            has_guests: calls.cluster.reachability.prune_and_check_foreign_shard_calls(is_here),
            unreachable: trunks.unreachable_trunks(now),
            partners: observed.recent.iter().copied().filter(|it| !view.trunks_from(it.ip()).is_empty()).collect(),
            is_full: calls.effects.media.is_full(),
            is_slow: observed.starvation.is_slow(),
            is_starved,
            registrar_penalties: trunks.registrar_penalties(),
        }
    }

    async fn send_reports(&self) {
        let cluster = &self.calls.cluster;
        let trunks = &self.calls.effects.trunks;
        let mut sent: Option<(Instant, NodeReachabilityReport)> = None;
        loop {
            let now = supervise::now().mono;
            let report = self.build_report(now);
            let is_large = cluster.replicated_state().members().len() > mesh::timing::LARGE_CLUSTER_THRESHOLD;
            let is_known = sent.as_ref().is_some_and(|(at, last)| {
                now.since(*at) + REACHABILITY_REPORT_INTERVAL / 2 < REACHABILITY_REPEAT_INTERVAL
                    && report.is_routine_after(last)
            });
            if !is_large || !is_known {
                trunks.send_report(&report);
                sent = Some((now, report.clone()));
            }
            trunks.store_reachability_report(cluster.own_node_id(), report);
            self.reported.notify_one();
            let _ =
                timeout(supervise::until_tick(REACHABILITY_REPORT_INTERVAL), cluster.reachability.changed.notified())
                    .await;
        }
    }

    /// Drains the node while it has no uplink or is starved. Compares the wanted with the actual state on every tick,
    /// because rejoining the cluster may end a drain.
    async fn drain_while_offline_or_cpu_starved(&self, data_dir: &Path, is_own_drain: &mut bool) {
        let calls = &*self.calls;
        let cluster = &self.calls.cluster;
        loop {
            let _ = timeout(supervise::until_tick(UPLINK_MONITOR_TICK), self.reported.notified()).await;
            if calls.is_stopping.load(Ordering::Relaxed) {
                return;
            }
            let me = cluster.own_node_id();
            let replicated = cluster.replicated_state();
            // Never drain the last node in service: its uplink may come back, and no other node could take the calls.
            let has_others = replicated.members().values().any(|member| member.id != me && member.carries());
            let is_starved =
                self.observed.lock().health.is_starved && !self.nodes_able_to_take_calls(*is_own_drain).is_empty();
            let is_wanted = is_starved || cluster.has_lost_uplink() && has_others;
            // A starved node's lease has often just expired when it gets to run.
            let has_quorum = is_starved || cluster.holds_lease(supervise::now().mono);
            if cluster.reachability.is_kept_drained.swap(false, Ordering::Relaxed) && std::mem::take(is_own_drain) {
                shutdown::keep_drained(data_dir).await;
            } else if is_wanted && !shutdown::is_draining(calls) && has_quorum {
                // Set this first, because a request that times out may still be committed.
                *is_own_drain = true;
                shutdown::mark_draining(calls, data_dir).await;
            } else if !is_wanted && *is_own_drain && calls.effects.records.can_store_new_call() {
                shutdown::end_drain(calls, data_dir).await;
                *is_own_drain = false;
            }
        }
    }
}
