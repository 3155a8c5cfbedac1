//! A simplified replacement for Raft: one log, one leader at a time, and changes applied in order.

use placement::{Cluster, ClusterChange, ClusterChangeOutcome, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The recipient of a proposal's result.
#[derive(Clone, Copy, Debug)]
pub(super) enum SimulatedProposer {
    Starting(NodeId, u32),
    Duty(NodeId, u32, u64),
}

#[derive(Clone, Debug)]
pub(super) struct SimulatedProposal {
    pub(super) client: SimulatedProposer,
    pub(super) change: ClusterChange,
    /// The proposal could not be committed for lack of a quorum, and remains in the leader's log.
    pub(super) stuck: bool,
}

#[derive(Debug)]
pub(super) struct SimulatedRaft {
    /// The cluster after each entry.
    pub(super) states: Vec<Arc<Cluster>>,
    pub(super) voters: BTreeSet<NodeId>,
    pub(super) learners: BTreeSet<NodeId>,
    pub(super) leader: Option<NodeId>,
    pub(super) term: u64,
    /// When the leader last had a quorum.
    pub(super) quorate_at: u64,
    /// The undecided proposals, by number.
    pub(super) open: Vec<(u64, SimulatedProposal)>,
}

impl SimulatedRaft {
    pub(super) fn newest(&self) -> &Arc<Cluster> {
        self.states.last().expect("the founding")
    }

    pub(super) fn commit(&mut self, change: &ClusterChange) -> ClusterChangeOutcome {
        let mut next = Cluster::clone(self.newest());
        let outcome = next.apply(change);
        self.states.push(Arc::new(next));
        outcome
    }
}
