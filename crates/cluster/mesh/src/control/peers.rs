//! Publishes the state of each peer and the route to it.

use super::ControlLoop;
use crate::liveness::{PeerState, PeerStats};
use crate::proto::PROTOCOL_VERSION;
use crate::routes::{DirectLink, FORWARDING_MIN_PROTOCOL};
use crate::status::Peer;
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::sync::Arc;

impl ControlLoop {
    /// The peers that this node can forward messages to.
    pub(super) fn reaches(&self, now: Instant) -> Vec<NodeId> {
        let links = self.core.links.load();
        let up = self.liveness.figures(now).filter(|(_, figures)| figures.state == PeerState::Up).map(|(node, _)| node);
        up.filter(|node| links.get(node).is_some_and(|link| link.protocol() >= FORWARDING_MIN_PROTOCOL)).collect()
    }

    /// The protocol version negotiated on the direct link to a node; 0 while the link is down.
    pub(super) fn protocol_with(&self, node: NodeId) -> u32 {
        self.core.links.load().get(&node).map_or(0, |link| link.protocol())
    }

    pub(super) fn publish_peers(&mut self, now: Instant) {
        let cluster = self.core.tables.cluster();
        let figures: BTreeMap<NodeId, PeerStats> = self.liveness.figures(now).collect();
        self.update_routes(now, &figures);
        let routes = self.core.routes.load();
        let peer = |(&id, &PeerStats { state, incarnation, rtt, silent, .. }): (&NodeId, &PeerStats)| {
            let member = cluster.member(id)?;
            let via = routes.get(&id).and_then(|route| route.via);
            let (state, protocol, rtt) = match via.and_then(|via| figures.get(&via)) {
                // The second hop's round-trip time is not measured, so use that of the former direct link.
                Some(hop) => {
                    let rtt = hop.rtt.map(|first| first + rtt.unwrap_or(first));
                    (state.min(PeerState::Suspect), member.protocol.min(PROTOCOL_VERSION), rtt)
                }
                None => (state, self.protocol_with(id), rtt),
            };
            let (name, site, clock_ms) = (member.name.to_string(), member.site.to_string(), self.clocks.ahead(id));
            Some(Peer {
                id,
                name,
                site,
                state,
                incarnation,
                silent,
                linked: protocol > 0,
                via,
                protocol,
                rtt,
                clock_ms,
                time: self.clocks.time(id, now),
            })
        };
        self.core.status.set_peers(figures.iter().filter_map(peer).collect());
    }

    fn update_routes(&mut self, now: Instant, figures: &BTreeMap<NodeId, PeerStats>) {
        let (cluster, me) = (self.core.tables.cluster(), self.me);
        let direct = |(&node, figures): (&NodeId, &PeerStats)| DirectLink {
            node,
            is_usable: figures.state == PeerState::Up && self.protocol_with(node) > 0 && self.router.hears(node, me),
            silent: figures.overdue,
            is_witness: cluster.member(node).is_some_and(|member| member.witness),
        };
        let (links, before): (Vec<DirectLink>, _) =
            (figures.iter().map(direct).collect(), self.core.routes.load_full());
        let routes = self.router.routes(now, &links, &before);
        for (node, route) in &routes {
            if route.via == before.get(node).and_then(|route| route.via) {
                continue;
            }
            self.changed = true;
            let name = self.core.name(*node);
            match route.via.map(|via| self.core.name(via)) {
                Some(via) => {
                    tracing::info!(%name, %via, "cluster: no direct link to a node; routing its traffic through a third node")
                }
                None => tracing::info!(%name, "cluster: traffic to a node is no longer routed through a third node"),
            }
        }
        self.core.routes.store(Arc::new(routes));
    }
}
