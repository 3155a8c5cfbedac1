//! Chooses a substitute for the shard's owner when that owner cannot reach a call's trunks, or has no ports.

use super::Takeover;
use crate::replication::wire::{NodeIncarnation, ReplicaUpdate, ReplicationMessage};
use ::call::CallId;
use placement::NodeId;
use std::time::Duration;

/// The node that is offered a call.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Successor {
    pub(super) node: NodeId,
    /// The node was chosen in place of the shard's owner.
    pub(super) is_substitute: bool,
}

impl Successor {
    /// The message that offers it these calls of the node `former`, which `is_draining` or else has failed.
    pub(super) fn build_offer(
        self,
        former: NodeIncarnation,
        is_draining: bool,
        pieces: Vec<ReplicaUpdate>,
    ) -> ReplicationMessage {
        if self.is_substitute {
            ReplicationMessage::Substitute { incarnation: former, pieces }
        } else if is_draining {
            ReplicationMessage::Hand { incarnation: former, pieces }
        } else {
            ReplicationMessage::Inherit { incarnation: former, pieces }
        }
    }
}

/// Chooses successors from a snapshot of the reachability reports.
pub(super) struct SuccessorChooser<'a> {
    takeover: &'a Takeover,
    /// The nodes that could take a call over. Left empty if they all reach the same trunks, so that checkpoints need
    /// not be decoded to choose among them.
    candidates: Vec<NodeId>,
}

impl<'a> SuccessorChooser<'a> {
    pub(super) fn new(takeover: &'a Takeover) -> Self {
        let cluster = &takeover.cluster;
        let mut candidates = cluster.nodes_in_service();
        if !cluster.has_lost_uplink() && !cluster.reachability.reports().differ(&candidates) {
            candidates.clear();
        }
        Self { takeover, candidates }
    }

    /// The node that should take over a call with this checkpoint, whose shard belongs to `owner`.
    pub(super) fn choose_successor(&self, owner: NodeId, id: CallId, checkpoint: &[u8]) -> Successor {
        let substitute = self.find_substitute(owner, id, checkpoint);
        Successor { node: substitute.unwrap_or(owner), is_substitute: substitute.is_some() }
    }

    fn find_substitute(&self, owner: NodeId, id: CallId, checkpoint: &[u8]) -> Option<NodeId> {
        if self.candidates.is_empty() {
            return None;
        }
        let call = self.takeover.contexts.restore_call(checkpoint, Duration::ZERO, supervise::now()).ok()?;
        let trunks: Vec<&str> = call.trunks_with_channels().map(|trunk| &*trunk.name).collect();
        self.takeover.cluster.reachability.reports().better_than(owner, &self.candidates, &trunks, id.call)
    }
}
