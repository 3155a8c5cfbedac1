//! Chooses the route for messages to each peer: the direct link, or through a third node while that link is down or
//! loses many packets.
//!
//! Every heartbeat lists the members that its sender has a working link to. Only actor messages (parcels) are
//! forwarded. Heartbeats, leases and Raft stay on direct links, so failure detection is not affected; leadership moves
//! if the leader is at one end of the broken link.

use crate::timing::CROSS_SITE_TIMING;
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The first protocol version that supports forwarding through a third node.
pub(crate) const FORWARDING_MIN_PROTOCOL: u32 = 8;

/// How long the direct link to a node must be unusable before messages are sent through a third node. If the node has
/// died instead, all its links closed at once, and by this time no third node still reports a link to it.
const INDIRECT_ROUTE_DELAY: Duration = CROSS_SITE_TIMING.suspect;
/// A link that works again within this time is losing packets, and was not cut.
const MAX_BRIEF_OUTAGE_TIME: Duration = Duration::from_secs(3);
/// How long a detour is kept after such an outage. Heartbeats have their own connection, so they can flow again while
/// TCP still backs off on the connection that carries checkpoints and requests for channels.
const LOSSY_LINK_DETOUR_TIME: Duration = Duration::from_secs(10);

/// The route to one peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct PeerRoute {
    /// The node that forwards; `None` for the direct link.
    pub(crate) via: Option<NodeId>,
    /// A counter that increases with every change of `via`.
    pub(crate) generation: u64,
}

/// The state of the direct link to one peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DirectLink {
    pub(crate) node: NodeId,
    /// Heartbeats arrive in both directions, and the streams to the peer are open.
    pub(crate) is_usable: bool,
    /// The time since the peer's last heartbeat.
    pub(crate) silent: Duration,
    /// Whether the peer is a witness. Witnesses are often small machines, so they forward only if no other node can.
    pub(crate) is_witness: bool,
}

/// The known state of this node's links and of its peers' links.
#[derive(Debug, Default)]
pub(crate) struct PeerRouteSelector {
    reaches: BTreeMap<NodeId, Vec<NodeId>>,
    /// When each direct link was last usable, and how long its peer had been silent by then.
    usable_at: BTreeMap<NodeId, (Instant, Duration)>,
    /// Until when each link that has had a brief outage is avoided.
    lossy_until: BTreeMap<NodeId, Instant>,
    /// The peers whose direct link has worked since they started. Any other link is still being opened, not lossy.
    established: BTreeSet<NodeId>,
}

impl PeerRouteSelector {
    /// Records the reachable members that a peer's heartbeat lists.
    pub(crate) fn heard(&mut self, from: NodeId, reaches: Vec<NodeId>) {
        self.reaches.insert(from, reaches);
    }

    /// Whether `peer` hears this node, `me`, according to its last heartbeat. A link can fail in one direction only,
    /// and the sender learns of that in no other way.
    pub(crate) fn hears(&self, peer: NodeId, me: NodeId) -> bool {
        self.reaches.get(&peer).is_none_or(|nodes| nodes.contains(&me))
    }

    /// Computes the next routes from the `current` ones and the state of all direct links. A detour is kept for as long
    /// as it works.
    pub(crate) fn routes(
        &mut self,
        now: Instant,
        links: &[DirectLink],
        current: &BTreeMap<NodeId, PeerRoute>,
    ) -> BTreeMap<NodeId, PeerRoute> {
        let usable_at = |link: &DirectLink| {
            let before = self.usable_at.get(&link.node).copied().unwrap_or((now, Duration::ZERO));
            (link.node, if link.is_usable { (now, link.silent) } else { before })
        };
        self.usable_at = links.iter().map(usable_at).collect();
        self.reaches.retain(|node, _| self.usable_at.contains_key(node));
        self.established.retain(|node| self.usable_at.contains_key(node));
        self.lossy_until.retain(|_, until| now < *until);
        let mut routes = BTreeMap::new();
        for link in links {
            let before = current.get(&link.node).copied().unwrap_or_default();
            let (at, silent) = self.usable_at[&link.node];
            let outage = now.since(at) + silent;
            let is_cut = !link.is_usable && outage >= INDIRECT_ROUTE_DELAY;
            let is_avoided = is_cut || self.lossy_until.contains_key(&link.node);
            let via = if is_avoided { self.detour(links, link.node, before.via) } else { None };
            if link.is_usable {
                self.established.insert(link.node);
            } else if is_cut && via.is_none() {
                // No node reaches the peer, so it may be restarting.
                self.established.remove(&link.node);
            }
            if via.is_none() || (is_cut && outage >= MAX_BRIEF_OUTAGE_TIME) {
                self.lossy_until.remove(&link.node);
            } else if is_cut && self.established.contains(&link.node) {
                self.lossy_until.insert(link.node, now + LOSSY_LINK_DETOUR_TIME);
            }
            routes.insert(link.node, PeerRoute { via, generation: before.generation + u64::from(via != before.via) });
        }
        routes
    }

    fn detour(&self, links: &[DirectLink], to: NodeId, current: Option<NodeId>) -> Option<NodeId> {
        let reaches = |link: &&DirectLink| self.reaches.get(&link.node).is_some_and(|nodes| nodes.contains(&to));
        let fit = links.iter().filter(|link| link.is_usable).filter(reaches);
        fit.min_by_key(|link| (Some(link.node) != current, link.is_witness)).map(|link| link.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 with its peers 2, 3 (a witness) and 4.
    #[derive(Default)]
    struct Node {
        router: PeerRouteSelector,
        routes: BTreeMap<NodeId, PeerRoute>,
    }

    impl Node {
        fn route_to_2(&mut self, ms: u64, usable: &[NodeId]) -> (Option<NodeId>, u64) {
            let link = |node| DirectLink {
                node,
                is_usable: usable.contains(&node),
                silent: Duration::ZERO,
                is_witness: node == 3,
            };
            self.routes = self.router.routes(Instant::from_micros(ms * 1000), &[2, 3, 4].map(link), &self.routes);
            (self.routes[&2].via, self.routes[&2].generation)
        }
    }

    #[test]
    fn a_cut_link_is_bypassed_until_it_works_again() {
        let mut node = Node::default();
        node.router.heard(3, vec![1, 2]);
        node.router.heard(4, vec![1, 2]);
        assert_eq!(node.route_to_2(1000, &[2, 3, 4]), (None, 0));
        assert_eq!(node.route_to_2(1500, &[3, 4]), (None, 0), "the lists may be older than the failure");
        assert_eq!(node.route_to_2(1600, &[3, 4]), (Some(4), 1), "the witness comes last");
        assert_eq!(node.route_to_2(1700, &[3]), (Some(3), 2));
        assert_eq!(node.route_to_2(1800, &[3, 4]), (Some(3), 2), "a working detour is kept");
        assert_eq!(node.route_to_2(5000, &[3, 4]), (Some(3), 2));
        assert_eq!(node.route_to_2(5100, &[2, 3, 4]), (None, 3));
    }

    #[test]
    fn a_lossy_link_is_bypassed_until_it_has_been_stable() {
        let mut node = Node::default();
        node.router.heard(3, vec![1, 2]);
        node.route_to_2(1000, &[2, 3]);
        assert_eq!(node.route_to_2(1600, &[3]), (Some(3), 1));
        assert_eq!(node.route_to_2(1700, &[2, 3]), (Some(3), 1), "only the heartbeats are known to have recovered");
        assert_eq!(node.route_to_2(8000, &[2, 3]), (Some(3), 1));
        assert_eq!(node.route_to_2(8600, &[3]), (Some(3), 1));
        assert_eq!(node.route_to_2(18_500, &[2, 3]), (Some(3), 1), "each interruption prolongs the detour");
        assert_eq!(node.route_to_2(18_600, &[2, 3]), (None, 2));
    }

    #[test]
    fn the_link_to_a_joining_or_restarted_node_is_used_as_soon_as_it_works() {
        let mut node = Node::default();
        node.router.heard(3, vec![1, 2]);
        node.route_to_2(1000, &[3]);
        assert_eq!(node.route_to_2(1600, &[3]), (Some(3), 1));
        assert_eq!(node.route_to_2(1700, &[2, 3]), (None, 2), "it has joined");

        node.router.heard(3, vec![1]);
        assert_eq!(node.route_to_2(2300, &[3]), (None, 2));
        node.router.heard(3, vec![1, 2]);
        assert_eq!(node.route_to_2(2800, &[3]), (Some(3), 3));
        assert_eq!(node.route_to_2(2900, &[2, 3]), (None, 4), "it has restarted");
    }

    #[test]
    fn a_lossy_link_is_used_when_its_detour_fails() {
        let mut node = Node::default();
        node.router.heard(3, vec![1, 2]);
        node.route_to_2(1000, &[2, 3]);
        node.route_to_2(1600, &[3]);
        assert_eq!(node.route_to_2(1700, &[2]), (None, 2));
    }

    #[test]
    fn a_peer_hears_this_node_unless_its_heartbeat_leaves_it_out() {
        let mut router = PeerRouteSelector::default();
        router.heard(2, vec![3]);
        router.heard(3, vec![1, 2]);
        assert_eq!([2, 3, 4].map(|peer| router.hears(peer, 1)), [false, true, true]);
    }

    #[test]
    fn a_peer_that_no_other_node_reaches_has_no_detour() {
        let mut node = Node::default();
        node.router.heard(4, vec![1, 2]);
        node.route_to_2(1000, &[2, 3, 4]);
        node.router.heard(4, vec![1]);
        assert_eq!(node.route_to_2(9000, &[3, 4]), (None, 0));
    }
}
