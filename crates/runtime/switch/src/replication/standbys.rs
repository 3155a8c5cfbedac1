//! Selects the standby nodes for each shard's calls.

use super::wire::ACK_UPDATE_PROTOCOL;
use crate::cluster::Cluster;
use placement::{NodeId, SHARD_COUNT};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time allowed for a standby to confirm a checkpoint, on top of the round trip.
const CHECKPOINT_ACK_MARGIN: Duration = Duration::from_millis(10);
/// The minimum time that a SIP message waits for the standby to confirm the call's checkpoint before it is sent anyway.
const MIN_CHECKPOINT_ACK_TIMEOUT: Duration = Duration::from_millis(20);
/// The maximum. Packet loss inflates the measured round trip, and after 500 ms a party retransmits (RFC 3261
/// §17.1.1.1).
const MAX_CHECKPOINT_ACK_TIMEOUT: Duration = Duration::from_millis(400);
/// The number of other nodes that this node's site must have before calls get a second replica within the site. The
/// site can then lose one node and keep operating.
const SECOND_REPLICA_MIN_SITE_PEERS: usize = 2;

/// The standby nodes of each shard.
pub(super) type StandbysByShard = Vec<Option<StandbyNodes>>;

/// The nodes that hold a call's checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StandbyNodes {
    pub(super) node: NodeId,
    /// The timeout for confirming a checkpoint.
    pub(super) timeout: Duration,
    /// The second standby, in a site of three or more nodes.
    pub(super) second: Option<NodeId>,
    /// Whether the standby supports a short update that reports only the ACK of the call's answer, instead of a full
    /// checkpoint.
    pub(super) supports_ack_update: bool,
}

/// Picks, for each shard, the node that stores the checkpoints of this node's calls: the shard's standby or owner. It
/// is never this node, and is in another site if possible and otherwise in this one. Only nodes that are up qualify.
pub(super) fn pick_standbys(cluster: &Cluster, peers: &[mesh::Peer]) -> StandbysByShard {
    let replicated = cluster.replicated_state();
    let own = replicated.member(cluster.own_node_id()).map(|member| &member.site);
    let up: BTreeMap<NodeId, (Duration, bool)> = peers
        .iter()
        .filter(|peer| peer.is_up() && peer.linked)
        .map(|peer| (peer.id, (ack_timeout(peer.rtt), peer.protocol >= ACK_UPDATE_PROTOCOL)))
        .collect();
    let elsewhere = |node: &NodeId| replicated.member(*node).map(|member| &member.site) != own;
    let mates: Vec<NodeId> = replicated
        .members()
        .values()
        .filter(|member| member.carries() && member.id != cluster.own_node_id() && Some(&member.site) == own)
        .map(|member| member.id)
        .collect();
    (0..SHARD_COUNT)
        .map(|number| {
            let shard = replicated.shard(number);
            let fit = |node: &NodeId| up.contains_key(node);
            let candidates = || [shard.backup, shard.owner].into_iter().flatten().filter(fit);
            let node = candidates().find(elsewhere).or_else(|| candidates().next())?;
            let (timeout, supports_ack_update) = *up.get(&node)?;
            let second = pick_second_standby(&mates, number, |mate| fit(&mate) && mate != node);
            Some(StandbyNodes { node, timeout, second, supports_ack_update })
        })
        .collect()
}

/// How long a SIP message waits for a standby with this round trip.
fn ack_timeout(round_trip: Option<Duration>) -> Duration {
    let expected = round_trip.unwrap_or_default() + CHECKPOINT_ACK_MARGIN;
    expected.clamp(MIN_CHECKPOINT_ACK_TIMEOUT, MAX_CHECKPOINT_ACK_TIMEOUT)
}

/// The second standby for a shard, among this site's other nodes. `None` in a site of fewer than three.
fn pick_second_standby(mates: &[NodeId], shard: u16, fit: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    if mates.len() < SECOND_REPLICA_MIN_SITE_PEERS {
        return None;
    }
    let first = usize::from(shard) % mates.len();
    mates.iter().cycle().skip(first).take(mates.len()).copied().find(|mate| fit(*mate))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lossy_link_to_the_standby_delays_an_answer_by_less_than_a_retransmission() {
        assert_eq!(ack_timeout(Some(Duration::from_millis(150))), Duration::from_millis(160));
        assert!(ack_timeout(Some(Duration::from_secs(2))) < Duration::from_millis(500));
    }
}
