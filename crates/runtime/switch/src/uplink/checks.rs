//! Runs the checks that [`::trunk::uplink`] asks for, of the SIP ports and of the media ports.

use super::{MAX_RECENT_SIP_SOURCES, UPLINK_MONITOR_TICK, UplinkMonitor};
use crate::trunks::reachability::{MAX_UPLINK_PROBE_TARGETS, ProbeSourcePorts, UplinkProbeTarget};
use ::trunk::uplink::{
    MIN_UPLINK_CHECK_WAIT, SILENCE_BEFORE_UPLINK_CHECK, UPLINK_PROBE_TIMEOUT, UplinkCheck, UplinkCheckResult,
    UplinkLossImpact,
};
use placement::NodeId;
use schema::Transport;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// How many other nodes are asked to probe the same SIP peers, to find out whether only this node cannot reach them.
const UPLINK_COMPARISON_NODES: usize = 3;
/// The pause after a gateway has ignored a probe from a media port, before the next gateway is tried.
const MEDIA_PROBE_NEXT_GATEWAY_PAUSE: Duration = Duration::from_secs(60);
/// The port pairs that a node must have left to probe from one, so that a probe never takes a call's last ports.
const SPARE_PAIRS: usize = 8;

impl UplinkMonitor {
    /// Checks the SIP ports whenever they are quiet.
    pub(super) async fn run_sip_probe_loop(&self) {
        for round in 0_usize.. {
            let check = loop {
                let impact = self.uplink_loss_impact();
                if let Some(check) = self.observed.lock().sip.poll_check(supervise::now().mono, impact) {
                    break check;
                }
                sleep(supervise::until_tick(UPLINK_MONITOR_TICK)).await;
            };
            let (pinged, is_up, is_silent) = self.update_observations(|it, now| {
                (it.pinged.clone(), it.sip.is_up(), now.since(it.traffic_at) >= SILENCE_BEFORE_UPLINK_CHECK)
            });
            let is_routine = is_up && !pinged.is_empty();
            let own =
                if is_routine { take_rotated(pinged.clone(), round, 1) } else { self.probe_targets(&pinged, round) };
            // While something still arrives, a peer that may never have admitted this site proves nothing.
            let theirs = if is_silent { own.clone() } else { pinged };
            let others = if check == UplinkCheck::Compared {
                take_rotated(self.probing_nodes(), round, UPLINK_COMPARISON_NODES)
            } else {
                Vec::new()
            };
            let control =
                self.calls.effects.trunks.probe_peers_from_other_nodes(&others, ProbeSourcePorts::Sip, theirs);
            self.probe_and_record(ProbeSourcePorts::Sip, own, control).await;
        }
    }

    /// Checks the media ports when all audio stops. Many firewalls and carriers never pass such a probe, so it goes
    /// only to a gateway that has answered one while audio was flowing.
    pub(super) async fn run_media_probe_loop(&self) {
        let trunks = &self.calls.effects.trunks;
        let relay = &self.calls.effects.media.relay;
        let mut proven = Vec::new();
        let mut searches = 0;
        let mut search_at = Instant::now();
        loop {
            let (check, has_audio, is_lost) = self.update_observations(|it, now| {
                proven.retain(|target| !it.media.is_up() || it.pinged.is_empty() || it.pinged.contains(target));
                let impact = if it.has_sessions && !proven.is_empty() {
                    UplinkLossImpact::Calls
                } else {
                    UplinkLossImpact::Nothing
                };
                (
                    it.media.poll_check(now, impact),
                    it.packets > 0 && it.media.quiet(now) < SILENCE_BEFORE_UPLINK_CHECK,
                    it.media.is_lost(),
                )
            });
            let over_udp = || trunks.responding_gateways().into_iter().filter(|it| it.transport == Transport::Udp);
            let has_ports = || relay.spare_pairs() >= SPARE_PAIRS;
            if let Some(check) = check
                && has_ports()
            {
                let others = take_rotated(self.nodes_with_media_probes(), 0, UPLINK_COMPARISON_NODES);
                let control = async {
                    check == UplinkCheck::Compared
                        && trunks.probe_whether_any_peer_responds(relay, ProbeSourcePorts::Sip, proven.clone()).await
                        && trunks.probe_peers_from_other_nodes(&others, ProbeSourcePorts::Media, proven.clone()).await
                };
                // The proven gateway may be down or deleted by the time that the path returns.
                let targets = if is_lost { over_udp().collect() } else { proven.clone() };
                self.probe_and_record(ProbeSourcePorts::Media, targets, control).await;
                continue;
            }
            if proven.is_empty() && has_audio && Instant::now() >= search_at && has_ports() {
                let candidate = take_rotated(over_udp().collect(), searches, 1);
                search_at = Instant::now()
                    + if candidate.is_empty() { SILENCE_BEFORE_UPLINK_CHECK } else { MEDIA_PROBE_NEXT_GATEWAY_PAUSE };
                searches += 1;
                if trunks.probe_whether_any_peer_responds(relay, ProbeSourcePorts::Media, candidate.clone()).await {
                    proven = candidate;
                }
            }
            sleep(supervise::until_tick(UPLINK_MONITOR_TICK)).await;
        }
    }

    /// Probes `targets` and records the finding. `control` resolves to whether they answer on other paths.
    async fn probe_and_record(
        &self,
        plane: ProbeSourcePorts,
        targets: Vec<UplinkProbeTarget>,
        control: impl Future<Output = bool>,
    ) {
        let (began, is_lost) = self.update_observations(|it, now| (now, it.uplink_of_plane(plane).is_lost()));
        let silence = async {
            let start = Instant::now();
            let least = if is_lost { UPLINK_PROBE_TIMEOUT } else { MIN_UPLINK_CHECK_WAIT };
            let is_answered = control.await;
            // A slow peer gets twice as long to answer here as it took elsewhere.
            sleep_until(start + (start.elapsed() * 2).clamp(least, UPLINK_PROBE_TIMEOUT)).await;
            if is_answered { UplinkCheckResult::SilentOnlyHere } else { UplinkCheckResult::Silent }
        };
        let finding = tokio::select! {
            biased;
            true = self.calls.effects.trunks.probe_whether_any_peer_responds(&self.calls.effects.media.relay, plane, targets) => UplinkCheckResult::Heard,
            finding = silence => finding,
        };
        self.sample_traffic();
        let finding = self.update_observations(|it, now| {
            let is_watched = plane == ProbeSourcePorts::Sip && !it.pinged.is_empty();
            let uplink = it.uplink_of_plane(plane);
            let finding = if uplink.quiet(now) < now.since(began) { UplinkCheckResult::Heard } else { finding };
            uplink.handle_finding(now, finding);
            if is_watched && finding == UplinkCheckResult::Heard {
                uplink.handle_steady(now);
            }
            finding
        });
        let result = match finding {
            UplinkCheckResult::Heard => "heard",
            UplinkCheckResult::Silent => "silent",
            UplinkCheckResult::SilentOnlyHere => "silent_only_here",
        };
        metrics::counter!("tandem_uplink_checks_total", "result" => result).increment(1);
    }

    fn uplink_loss_impact(&self) -> UplinkLossImpact {
        let cluster = &self.calls.cluster;
        let others = self.probing_nodes();
        let has_calls = |node: NodeId| cluster.reachability.report_matches(node, |report| report.has_calls);
        if others.is_empty() {
            UplinkLossImpact::Nothing
        } else if has_calls(cluster.own_node_id())
            || cluster.reachability.reports().is_shut_out(cluster.own_node_id(), &others)
        {
            UplinkLossImpact::Calls
        } else if others.into_iter().any(has_calls) {
            UplinkLossImpact::Standby
        } else {
            UplinkLossImpact::Nothing
        }
    }

    /// The probe targets: `pinged`, recent peers of any node, then gateways that another node can reach.
    fn probe_targets(&self, pinged: &[UplinkProbeTarget], round: usize) -> Vec<UplinkProbeTarget> {
        let reports = self.calls.cluster.reachability.reports();
        let others = self.probing_nodes();
        let theirs = others.iter().filter_map(|node| reports.0.get(node)).flat_map(|report| &report.partners);
        let own = self.observed.lock().recent.clone();
        let heard = own.iter().chain(theirs.take(MAX_RECENT_SIP_SOURCES / 2));
        let heard =
            heard.map(|address| UplinkProbeTarget { address: address.to_string().into(), transport: Transport::Udp });
        let view = self.calls.effects.trunks.view();
        let is_alive = |name: &str| others.is_empty() || others.iter().any(|node| !reports.misses(*node, name));
        let gateways =
            view.trunks().filter(|trunk| is_alive(&trunk.name)).flat_map(|trunk| crate::hops::first_hops(trunk));
        let gateways = gateways.map(|row| UplinkProbeTarget { address: row.address, transport: row.transport });
        let mut targets = Vec::new();
        for target in pinged.iter().cloned().chain(heard).chain(take_rotated(
            gateways.collect(),
            round * MAX_RECENT_SIP_SOURCES,
            MAX_UPLINK_PROBE_TARGETS,
        )) {
            if targets.len() < MAX_UPLINK_PROBE_TARGETS && !targets.contains(&target) {
                targets.push(target);
            }
        }
        targets
    }
}

/// At most `limit` items, starting at `offset` and wrapping around.
fn take_rotated<T>(mut items: Vec<T>, offset: usize, limit: usize) -> Vec<T> {
    let start = offset.checked_rem(items.len()).unwrap_or(0);
    items.rotate_left(start);
    items.truncate(limit);
    items
}
