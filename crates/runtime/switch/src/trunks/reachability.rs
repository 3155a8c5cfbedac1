//! Probes SIP peers for the uplink check, and exchanges reachability reports with the other nodes.

use super::Trunks;
use super::media_probe;
use super::probe::TrunkRequestSender;
use crate::cluster::WireFormat;
use crate::hops;
use ::trunk::gateway::{GatewayRequestOutcome, GatewayState};
use ::trunk::reachability::NodeReachabilityReport;
use ::trunk::uplink::UPLINK_PROBE_TIMEOUT;
use bytes::Bytes;
use mesh::{MessageKind, ReplySender};
use placement::NodeId;
use primitives::clock::Instant;
use proto::reach_message::Content;
use proto::{KeepDrained, ProbePeers, ProbedPeer, ReachReport, SipTransport, WireConvert};
use schema::{Gateway, Name, Transport};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::task::JoinSet;

/// The first inter-node protocol version with [`MessageKind::Reach`].
const REACHABILITY_PROTOCOL: u32 = 8;
/// The first version with probes from media ports, and with reports of ports, starvation and registrars.
pub(crate) const NODE_HEALTH_REPORT_PROTOCOL: u32 = 20;
/// The most SIP peers probed in one check of this node's connectivity.
pub(crate) const MAX_UPLINK_PROBE_TARGETS: usize = 24;
/// The most trunks in one reachability report, which keeps it well below the size limit of an inter-node message.
pub(super) const MAX_REPORTED_UNREACHABLE_TRUNKS: usize = 4096;

/// A SIP peer to send OPTIONS to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct UplinkProbeTarget {
    /// Host and optional port, as in a gateway.
    pub(crate) address: Name,
    pub(crate) transport: Transport,
}

/// The local ports from which a probe is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProbeSourcePorts {
    Sip,
    Media,
}

/// The body of a [`MessageKind::Reach`] message.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum ReachabilityMessage {
    Report(NodeReachabilityReport),
    /// Asks the node to probe these peers. It responds if any of them does, and rejects the request otherwise.
    Probe(Vec<UplinkProbeTarget>),
    /// An operator has drained the node.
    KeepDrained,
    /// Like `Probe`, from a media port.
    ProbeMedia(Vec<UplinkProbeTarget>),
}

impl WireFormat for ReachabilityMessage {
    type Protobuf = proto::ReachMessage;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        let content = match self {
            Self::Report(report) => Content::Report(ReachReport {
                is_lost: report.is_lost,
                is_unreachable: report.is_unreachable,
                quiet_ms: report.quiet_ms,
                has_calls: report.has_calls,
                has_guests: report.has_guests,
                is_full: report.is_full,
                is_slow: report.is_slow,
                is_starved: report.is_starved,
                unreachable: report.unreachable.iter().map(ToString::to_string).collect(),
                partners: report.partners.iter().map(ToString::to_string).collect(),
                registrar_penalties: report
                    .registrar_penalties
                    .iter()
                    .map(|(trunk, penalty)| (trunk.to_string(), *penalty))
                    .collect(),
            }),
            Self::ProbeMedia(targets) => Content::ProbeMedia(ProbePeers { peers: targets.into_wire() }),
            Self::Probe(targets) => Content::Probe(ProbePeers { peers: targets.into_wire() }),
            Self::KeepDrained => Content::KeepDrained(KeepDrained {}),
        };
        proto::ReachMessage { content: Some(content) }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(match message.content? {
            Content::Report(report) => Self::Report(NodeReachabilityReport {
                is_lost: report.is_lost,
                is_unreachable: report.is_unreachable,
                quiet_ms: report.quiet_ms,
                has_calls: report.has_calls,
                has_guests: report.has_guests,
                is_full: report.is_full,
                is_slow: report.is_slow,
                is_starved: report.is_starved,
                unreachable: report.unreachable.into_iter().map(Name::from).collect(),
                partners: report.partners.iter().filter_map(|address| address.parse().ok()).collect(),
                registrar_penalties: report
                    .registrar_penalties
                    .into_iter()
                    .map(|(trunk, penalty)| (trunk.into(), penalty))
                    .collect(),
            }),
            Content::ProbeMedia(ProbePeers { peers }) => Self::ProbeMedia(WireConvert::from_wire(peers)?),
            Content::Probe(ProbePeers { peers }) => Self::Probe(WireConvert::from_wire(peers)?),
            Content::KeepDrained(_) => Self::KeepDrained,
        })
    }
}

impl WireConvert<ProbedPeer> for UplinkProbeTarget {
    fn into_wire(self) -> ProbedPeer {
        let transport = match self.transport {
            Transport::Udp => SipTransport::Udp,
            Transport::Tcp => SipTransport::Tcp,
            Transport::Tls => SipTransport::Tls,
        };
        ProbedPeer { address: self.address.to_string(), transport: transport.into() }
    }

    fn from_wire(peer: ProbedPeer) -> Option<Self> {
        let transport = match SipTransport::try_from(peer.transport).ok()? {
            SipTransport::Udp => Transport::Udp,
            SipTransport::Tcp => Transport::Tcp,
            SipTransport::Tls => Transport::Tls,
            SipTransport::Ws | SipTransport::Wss => return None,
        };
        Some(Self { address: peer.address.into(), transport })
    }
}

impl Trunks {
    /// Handles a [`MessageKind::Reach`] message; `false` if it cannot be decoded.
    pub(crate) fn receive_reachability(
        &self,
        relay: &relay::Handle,
        from: NodeId,
        body: &[u8],
        reply: Option<ReplySender>,
    ) -> bool {
        let probe = |plane, targets, reply: ReplySender| {
            let prober = self.prober.clone();
            let relay = relay.clone();
            supervise::spawn(async move {
                if any_answers(&prober, &relay, plane, targets).await {
                    reply.send(Bytes::new());
                }
            });
        };
        match (ReachabilityMessage::decode(body), reply) {
            (Some(ReachabilityMessage::Report(report)), _) => self.store_reachability_report(from, report),
            (Some(ReachabilityMessage::KeepDrained), _) => {
                self.cluster.reachability.is_kept_drained.store(true, Ordering::Relaxed)
            }
            (Some(ReachabilityMessage::Probe(targets)), Some(reply)) => probe(ProbeSourcePorts::Sip, targets, reply),
            (Some(ReachabilityMessage::ProbeMedia(targets)), Some(reply)) => {
                probe(ProbeSourcePorts::Media, targets, reply)
            }
            (Some(ReachabilityMessage::Probe(_) | ReachabilityMessage::ProbeMedia(_)), None) | (None, _) => {
                return false;
            }
        }
        true
    }

    /// Notifies a node that an operator has drained it, so that it stays drained even if it had drained itself before.
    pub fn notify_node_of_operator_drain(&self, node: NodeId) {
        if self.supports_reachability_reports(node) {
            self.cluster.send_to_node(node, MessageKind::Reach, ReachabilityMessage::KeepDrained);
        }
    }

    /// Sends this node's reachability report to all other nodes.
    pub(crate) fn send_report(&self, report: &NodeReachabilityReport) {
        let replicated = self.cluster.replicated_state();
        for node in replicated
            .members()
            .keys()
            .filter(|node| **node != self.cluster.own_node_id() && self.supports_reachability_reports(**node))
        {
            self.cluster.send_to_node(*node, MessageKind::Reach, ReachabilityMessage::Report(report.clone()));
        }
    }

    fn supports_reachability_reports(&self, node: NodeId) -> bool {
        self.cluster
            .replicated_state()
            .member(node)
            .is_some_and(|member| !member.witness && member.protocol >= REACHABILITY_PROTOCOL)
    }

    /// The trunks that have no gateway usable from this node.
    pub(crate) fn unreachable_trunks(&self, now: Instant) -> BTreeSet<Name> {
        let view = self.view();
        let down = view.trunks().filter(|trunk| self.is_down(trunk, now));
        down.map(|trunk| Arc::clone(&trunk.name)).take(MAX_REPORTED_UNREACHABLE_TRUNKS).collect()
    }

    /// Gateways that answer this node's pings, and so should answer its probes.
    pub(crate) fn responding_gateways(&self) -> Vec<UplinkProbeTarget> {
        let view = self.view();
        // A probe belongs to no trunk, and would not use its address.
        let trunks = view.trunks().filter(|trunk| trunk.local_address.is_empty());
        let targets = trunks.filter_map(|trunk| {
            let runtime = self.find_runtime(&trunk.name)?;
            let gateways = runtime.gateways.lock();
            let gateway =
                gateways.gateways().iter().find(|it| it.row().ping_seconds > 0 && it.state() == GatewayState::Up)?;
            let Gateway { address, transport, .. } = hops::first_hop(gateway.row(), hops::proxy_of(trunk));
            Some(UplinkProbeTarget { address, transport })
        });
        targets.take(MAX_UPLINK_PROBE_TARGETS / 3).collect()
    }

    /// Whether any of these peers responds to this node within [`UPLINK_PROBE_TIMEOUT`].
    pub(crate) async fn probe_whether_any_peer_responds(
        &self,
        relay: &relay::Handle,
        plane: ProbeSourcePorts,
        targets: Vec<UplinkProbeTarget>,
    ) -> bool {
        any_answers(&self.prober, relay, plane, targets).await
    }

    /// Whether any of these peers responds to any of these other nodes.
    pub(crate) async fn probe_peers_from_other_nodes(
        &self,
        nodes: &[NodeId],
        plane: ProbeSourcePorts,
        targets: Vec<UplinkProbeTarget>,
    ) -> bool {
        let mut asked = JoinSet::new();
        for &node in nodes {
            let probe = match plane {
                ProbeSourcePorts::Sip => ReachabilityMessage::Probe(targets.clone()),
                ProbeSourcePorts::Media => ReachabilityMessage::ProbeMedia(targets.clone()),
            };
            let cluster = Arc::clone(&self.cluster);
            asked.spawn(async move {
                cluster.ask_node(node, MessageKind::Reach, probe, UPLINK_PROBE_TIMEOUT).await.is_some()
            });
        }
        any_task_succeeds(asked).await
    }
}

/// Whether any peer responds. Even a 503 counts, because only connectivity matters here.
async fn any_answers(
    prober: &TrunkRequestSender,
    relay: &relay::Handle,
    plane: ProbeSourcePorts,
    targets: Vec<UplinkProbeTarget>,
) -> bool {
    let mut pings = JoinSet::new();
    for UplinkProbeTarget { address, transport } in targets.into_iter().take(MAX_UPLINK_PROBE_TARGETS) {
        let prober = prober.clone();
        let gateway = Gateway { address, transport, priority: 0, weight: 0, ping_seconds: 0 };
        let relay = relay.clone();
        pings.spawn(async move {
            match plane {
                ProbeSourcePorts::Sip => prober.ping_gateway(None, &gateway).await.0 != GatewayRequestOutcome::Silence,
                ProbeSourcePorts::Media => {
                    media_probe::ping_from_media_port(&prober.resolver, &relay, gateway).await.is_some()
                }
            }
        });
    }
    tokio::time::timeout(UPLINK_PROBE_TIMEOUT, any_task_succeeds(pings)).await.unwrap_or(false)
}

/// Returns `true` as soon as one task does, and cancels the other tasks.
async fn any_task_succeeds(mut tasks: JoinSet<bool>) -> bool {
    while let Some(result) = tasks.join_next().await {
        if result.unwrap_or(false) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body;
    use proto::legacy::binary;

    #[test]
    fn messages_read_back() {
        let target = UplinkProbeTarget { address: "sbc.example:5061".into(), transport: Transport::Tls };
        let partners = vec![([192, 0, 2, 7], 5060).into()];
        let report = NodeReachabilityReport {
            is_lost: true,
            unreachable: ["north".into()].into(),
            partners,
            ..NodeReachabilityReport::default()
        };
        for message in [
            ReachabilityMessage::Probe(vec![target]),
            ReachabilityMessage::Report(report),
            ReachabilityMessage::KeepDrained,
        ] {
            body::assert_compatible::<ReachabilityMessage>(&[&binary::encode(&message)]);
            assert_eq!(binary::decode(&binary::encode(&message)), Some(message));
        }
    }
}
