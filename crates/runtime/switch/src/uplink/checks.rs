//! Runs the checks that [`::trunk::uplink`] asks for, of the SIP ports and of the media ports.

use super::{MAX_RECENT_SOURCES, TICK_INTERVAL, UplinkMonitor};
use crate::trunks::reachability::{MAX_TARGETS, Plane, ProbeTarget};
use ::trunk::uplink::{CHECK_TIMEOUT, CHECK_WAIT, CheckResult, LossImpact, QUIET_PERIOD, UplinkCheck};
use placement::NodeId;
use schema::Transport;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// How many other nodes are asked to probe the same SIP peers, to find out whether only this node cannot reach them.
const COMPARISON_NODES: usize = 3;
/// The pause after a gateway has ignored a probe from a media port, before the next gateway is tried.
const SEARCH_PAUSE: Duration = Duration::from_secs(60);
/// The port pairs that a node must have left to probe from one, so that a probe never takes a call's last ports.
const SPARE_PAIRS: usize = 8;

impl UplinkMonitor {
    /// Checks the SIP ports whenever they are quiet.
    pub(super) async fn watch_sip(&self) {
        for round in 0_usize.. {
            let check = loop {
                let impact = self.impact();
                if let Some(check) = self.observed.lock().sip.poll_check(supervise::now().mono, impact) {
                    break check;
                }
                sleep(supervise::until_tick(TICK_INTERVAL)).await;
            };
            let (pinged, is_up, is_silent) =
                self.update(|it, now| (it.pinged.clone(), it.sip.is_up(), now.since(it.traffic_at) >= QUIET_PERIOD));
            let is_routine = is_up && !pinged.is_empty();
            let own = if is_routine { rotated(pinged.clone(), round, 1) } else { self.targets(&pinged, round) };
            // While something still arrives, a peer that may never have admitted this site proves nothing.
            let theirs = if is_silent { own.clone() } else { pinged };
            let others = if check == UplinkCheck::Compared {
                rotated(self.others(), round, COMPARISON_NODES)
            } else {
                Vec::new()
            };
            let control = self.here.effects.trunks.probe_from(&others, Plane::Sip, theirs);
            self.check(Plane::Sip, own, control).await;
        }
    }

    /// Checks the media ports when all audio stops. Many firewalls and carriers never pass such a probe, so it goes only
    /// to a gateway that has answered one while audio was flowing.
    pub(super) async fn watch_media(&self) {
        let (trunks, relay) = (&self.here.effects.trunks, &self.here.effects.media.relay);
        let (mut proven, mut searches, mut search_at) = (Vec::new(), 0, Instant::now());
        loop {
            let (check, has_audio, is_lost) = self.update(|it, now| {
                proven.retain(|target| !it.media.is_up() || it.pinged.is_empty() || it.pinged.contains(target));
                let impact =
                    if it.has_sessions && !proven.is_empty() { LossImpact::Calls } else { LossImpact::Nothing };
                (
                    it.media.poll_check(now, impact),
                    it.packets > 0 && it.media.quiet(now) < QUIET_PERIOD,
                    it.media.is_lost(),
                )
            });
            let over_udp = || trunks.pinged().into_iter().filter(|it| it.transport == Transport::Udp);
            let has_ports = || relay.spare_pairs() >= SPARE_PAIRS;
            if let Some(check) = check.filter(|_| has_ports()) {
                let others = rotated(self.upgraded_others(), 0, COMPARISON_NODES);
                let control = async {
                    check == UplinkCheck::Compared
                        && trunks.probe(relay, Plane::Sip, proven.clone()).await
                        && trunks.probe_from(&others, Plane::Media, proven.clone()).await
                };
                // The proven gateway may be down or deleted by the time that the path returns.
                let targets = if is_lost { over_udp().collect() } else { proven.clone() };
                self.check(Plane::Media, targets, control).await;
                continue;
            }
            if proven.is_empty() && has_audio && Instant::now() >= search_at && has_ports() {
                let candidate = rotated(over_udp().collect(), searches, 1);
                search_at = Instant::now() + if candidate.is_empty() { QUIET_PERIOD } else { SEARCH_PAUSE };
                searches += 1;
                if trunks.probe(relay, Plane::Media, candidate.clone()).await {
                    proven = candidate;
                }
            }
            sleep(supervise::until_tick(TICK_INTERVAL)).await;
        }
    }

    /// Probes `targets` and records the finding. `control` resolves to whether they answer on other paths.
    async fn check(&self, plane: Plane, targets: Vec<ProbeTarget>, control: impl Future<Output = bool>) {
        let (began, is_lost) = self.update(|it, now| (now, it.uplink(plane).is_lost()));
        let silence = async {
            let (start, least) = (Instant::now(), if is_lost { CHECK_TIMEOUT } else { CHECK_WAIT });
            let is_answered = control.await;
            // A slow peer gets twice as long to answer here as it took elsewhere.
            sleep_until(start + (start.elapsed() * 2).clamp(least, CHECK_TIMEOUT)).await;
            if is_answered { CheckResult::SilentOnlyHere } else { CheckResult::Silent }
        };
        let finding = tokio::select! {
            biased;
            true = self.here.effects.trunks.probe(&self.here.effects.media.relay, plane, targets) => CheckResult::Heard,
            finding = silence => finding,
        };
        self.sample();
        let finding = self.update(|it, now| {
            let is_watched = plane == Plane::Sip && !it.pinged.is_empty();
            let uplink = it.uplink(plane);
            let finding = if uplink.quiet(now) < now.since(began) { CheckResult::Heard } else { finding };
            uplink.handle_finding(now, finding);
            if is_watched && finding == CheckResult::Heard {
                uplink.handle_steady(now);
            }
            finding
        });
        let result = match finding {
            CheckResult::Heard => "heard",
            CheckResult::Silent => "silent",
            CheckResult::SilentOnlyHere => "silent_only_here",
        };
        metrics::counter!("tandem_uplink_checks_total", "result" => result).increment(1);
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

    /// The probe targets: `pinged`, recent peers of any node, then gateways that another node can reach.
    fn targets(&self, pinged: &[ProbeTarget], round: usize) -> Vec<ProbeTarget> {
        let (reports, others) = (self.here.cluster.reach.reports(), self.others());
        let theirs = others.iter().filter_map(|node| reports.0.get(node)).flat_map(|report| &report.partners);
        let own = self.observed.lock().recent.clone();
        let heard = own.iter().chain(theirs.take(MAX_RECENT_SOURCES / 2));
        let heard = heard.map(|address| ProbeTarget { address: address.to_string().into(), transport: Transport::Udp });
        let view = self.here.effects.trunks.view();
        let is_alive = |name: &str| others.is_empty() || others.iter().any(|node| !reports.misses(*node, name));
        let gateways =
            view.trunks().filter(|trunk| is_alive(&trunk.name)).flat_map(|trunk| crate::hops::first_hops(trunk));
        let gateways = gateways.map(|row| ProbeTarget { address: row.address, transport: row.transport });
        let mut targets = Vec::new();
        for target in pinged.iter().cloned().chain(heard).chain(rotated(
            gateways.collect(),
            round * MAX_RECENT_SOURCES,
            MAX_TARGETS,
        )) {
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
