//! A departing node first hands over its Raft vote. In a two-node cluster only one node votes, and without it the other
//! would have no leader, no lease and no calls, and no way to change that.

use crate::Handle;
use crate::core::SharedState;
use crate::event::ControlLoopEvent;
use placement::{Cluster, NodeId, voters};
use std::collections::BTreeSet;
use std::time::Duration;

/// The most voter changes that a departure may need. Each adds or removes one or two voters.
const MAX_DEPARTURE_VOTER_CHANGES: usize = 4;
/// How long a stopping node waits for another to take over its vote.
const VOTE_HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);

impl Handle {
    /// Changes the voters so that they have a quorum without `leaving`. Can be called on any node. Returns `false` if
    /// that is impossible: no other live node has the tables, or the current voters have no quorum.
    ///
    /// # Errors
    /// As [`raft_store::Handle::set_voters`].
    pub async fn give_vote_on(&self, leaving: NodeId) -> Result<bool, raft_store::TableStoreError> {
        give_vote_on(self.core(), leaving).await
    }

    /// Passes Raft leadership to the first of `successors` that is a live voter. Does nothing unless this node leads.
    pub fn resign(&self, successors: Vec<NodeId>) {
        self.core().event(ControlLoopEvent::Resign(successors));
    }

    /// Before a planned stop, transfers Raft leadership to another node, and also makes another node a voter if this
    /// node is the only voter.
    pub async fn retire(&self) {
        let me = self.me();
        if self.core().tables.voters().iter().eq([&me]) && self.peers().iter().any(crate::Peer::is_up) {
            match tokio::time::timeout(VOTE_HANDOVER_TIMEOUT, self.give_vote_on(me)).await {
                Ok(Ok(true)) => tracing::info!("cluster: another node has replaced this one as the Raft voter"),
                Ok(Ok(false)) => {
                    tracing::warn!(
                        "cluster: no other node can replace this one as the only Raft voter; there is no leader until this node returns"
                    )
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, "cluster: failed to make another node the Raft voter; there is no leader until this node returns")
                }
                Err(_) => tracing::warn!(
                    "cluster: timed out making another node the Raft voter in place of this one; the change may still complete"
                ),
            }
        }
        self.core().tables.hand_over().await;
    }
}

/// Changes the Raft voters so that they have a quorum without `leaving`; see [`Handle::give_vote_on`].
pub(crate) async fn give_vote_on(core: &SharedState, leaving: NodeId) -> Result<bool, raft_store::TableStoreError> {
    let (tables, me) = (&core.tables, core.connections.node());
    for _ in 0..MAX_DEPARTURE_VOTER_CHANGES {
        let current = tables.voters();
        if !current.contains(&leaving) {
            return Ok(true);
        }
        let peers = core.status.peers();
        let is_up = |node: &NodeId| *node == me || peers.iter().any(|peer| peer.id == *node && peer.is_heard());
        let live = current.iter().copied().chain(tables.learners()).filter(is_up).collect();
        let Some(next) = next_voters(&tables.cluster(), &current, &live, leaving) else { return Ok(false) };
        tables.set_voters(next).await?;
    }
    Ok(!tables.voters().contains(&leaving))
}

/// Why this node refuses a rescue, which would make it a single-node cluster after the quorum is lost.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QuorumRescueError {
    /// This node holds its lease, so the cluster has a quorum.
    #[error(
        "a rescue is not needed: this node has its lease, so the cluster has a quorum; use `tandem cluster remove` for lost nodes"
    )]
    Needless,
    /// Other nodes are up.
    #[error("{0} is still reachable and would be cut off by a rescue; fix the connection between the voters instead")]
    Heard(String),
    /// The rescue request did not list every other member as permanently lost.
    #[error("to confirm, name all other nodes as permanently lost: {0}")]
    Unnamed(String),
    /// The tables returned an error.
    #[error("{0}")]
    Tables(String),
}

impl Handle {
    /// Makes this node a single-node cluster with all its data, because a majority of the voters is permanently lost.
    /// `lost` must name all other members.
    ///
    /// # Errors
    /// See [`QuorumRescueError`]. Nothing has changed, except possibly after [`QuorumRescueError::Tables`].
    pub async fn rescue(&self, lost: &[String]) -> Result<(), QuorumRescueError> {
        let core = self.core();
        if self.holds_lease(core.now()) {
            return Err(QuorumRescueError::Needless);
        }
        if let Some(peer) = self.peers().into_iter().find(crate::Peer::is_up) {
            return Err(QuorumRescueError::Heard(peer.name));
        }
        let cluster = core.tables.cluster();
        let others: BTreeSet<&str> =
            cluster.members().values().filter(|member| member.id != self.me()).map(|member| &*member.name).collect();
        if others != lost.iter().map(String::as_str).collect() {
            return Err(QuorumRescueError::Unnamed(others.into_iter().collect::<Vec<_>>().join(" ")));
        }
        let rescued = core.tables.rescue().await.map_err(|error| QuorumRescueError::Tables(error.to_string()))?;
        tracing::warn!(cluster = rescued.cluster, ?lost, "cluster: this node now forms a new cluster on its own");
        let me = core.connections.me();
        core.connections.become_node(crate::connections::LocalIdentity { cluster: rescued.cluster, ..me });
        Ok(())
    }
}

/// The next set of voters on the way to a cluster without `leaving`.
fn next_voters(
    cluster: &Cluster,
    current: &BTreeSet<NodeId>,
    live: &BTreeSet<NodeId>,
    leaving: NodeId,
) -> Option<BTreeSet<NodeId>> {
    let mut remaining = cluster.without(leaving);
    // The seat cannot be kept for a learner that is down.
    for node in cluster.members().keys() {
        if !current.contains(node) && !live.contains(node) {
            remaining = remaining.without(*node);
        }
    }
    voters(&remaining, current, live, |_| None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{founded, make};
    use placement::ClusterChange;

    /// The final voters after a node leaves; empty if it cannot leave.
    fn without(cluster: &Cluster, current: &[NodeId], live: &[NodeId], leaving: NodeId) -> Vec<NodeId> {
        let set = |nodes: &[NodeId]| nodes.iter().copied().collect::<BTreeSet<NodeId>>();
        let (mut current, live) = (set(current), set(live));
        for _ in 0..MAX_DEPARTURE_VOTER_CHANGES {
            if !current.contains(&leaving) {
                return current.into_iter().collect();
            }
            let Some(next) = next_voters(cluster, &current, &live, leaving) else { return Vec::new() };
            current = next;
        }
        panic!("it takes more than {MAX_DEPARTURE_VOTER_CHANGES} steps")
    }

    #[test]
    fn the_others_can_decide_after_any_node_leaves() {
        let two = founded(&["a", "b"]);
        assert_eq!(without(&two, &[1], &[1, 2], 1), [2]);
        assert_eq!(without(&two, &[1], &[1, 2], 2), [1], "it has no vote to give");
        assert_eq!(without(&two, &[1], &[1], 1), [0; 0], "the other is down");
        assert_eq!(without(&founded(&["a"]), &[1], &[1], 1), [0; 0], "there is no other");
        let three = founded(&["a", "b", "c"]);
        for leaving in 1..=3 {
            let left = without(&three, &[1, 2, 3], &[1, 2, 3], leaving);
            assert!(left.len() == 1 && left != [leaving], "{left:?}");
        }
        assert_eq!(without(&three, &[1, 2, 3], &[2, 3], 3), [2], "the vote stays with one that lives");
        assert_eq!(without(&three, &[1, 2, 3], &[2, 3], 1), [2], "a dead one is dropped");
        assert_eq!(without(&founded(&["a", "b", "c", "c"]), &[1, 2, 3], &[1, 2, 3, 4], 2), [1, 3, 4]);
    }

    #[test]
    fn draining_node_gets_no_vote() {
        let mut two = founded(&["a", "b"]);
        make(&mut two, &ClusterChange::Drain { node: 2, draining: true });
        assert_eq!(without(&two, &[1], &[1, 2], 1), [0; 0]);
    }
}
