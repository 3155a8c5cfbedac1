//! Chooses a substitute for the shard's owner when that owner cannot reach a call's trunks, or has no ports.
//!
//! Normally the shard's epoch ensures that only one node takes a call over. Here the node that holds the checkpoint
//! ensures it: it chooses once, and keeps that choice until the chosen node has the call or is fenced.

use crate::calls::Calls;
use crate::replication::wire::NodeIncarnation;
use ::call::CallId;
use parking_lot::Mutex;
use placement::{Liveness, NodeId};
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use std::time::Duration;

/// The node that takes a call over.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Successor {
    pub(super) node: NodeId,
    /// The node was chosen in place of the shard's owner.
    pub(super) is_substitute: bool,
}

/// Chooses takeover nodes from a snapshot of the reachability reports.
pub(super) struct Chooser<'a> {
    here: &'a Calls,
    /// The nodes that could take a call over. Left empty if they all reach the same trunks, so that checkpoints need
    /// not be decoded to choose among them.
    candidates: Vec<NodeId>,
}

impl<'a> Chooser<'a> {
    pub(super) fn new(here: &'a Calls) -> Self {
        let nodes = here.cluster.in_service();
        let matters = here.cluster.has_lost_uplink() || here.cluster.reach.reports().differ(&nodes);
        Self { here, candidates: if matters { nodes } else { Vec::new() } }
    }

    /// The node that should take over a call with this checkpoint, whose shard belongs to `owner`.
    pub(super) fn successor(&self, owner: NodeId, id: CallId, state: &[u8]) -> Successor {
        let substitute = self.substitute(owner, id, state);
        Successor { node: substitute.unwrap_or(owner), is_substitute: substitute.is_some() }
    }

    fn substitute(&self, owner: NodeId, id: CallId, state: &[u8]) -> Option<NodeId> {
        self.candidates.first()?;
        let call = self.here.contexts.restore(state, Duration::ZERO, supervise::now()).ok()?;
        let trunks: Vec<&str> = call.channels().map(|trunk| &*trunk.name).collect();
        self.here.cluster.reach.reports().better_than(owner, &self.candidates, &trunks, id.call)
    }
}

/// The takeover node chosen for each stored call of a failed node: a substitute, or `None` for the shard's owner.
#[derive(Default)]
pub(super) struct Choices(Mutex<BTreeMap<NodeIncarnation, FxHashMap<CallId, Option<NodeIncarnation>>>>);

impl Choices {
    /// Drops the failed nodes that no longer have calls stored here.
    pub(super) fn retain(&self, incarnations: &[NodeIncarnation]) {
        self.0.lock().retain(|incarnation, _| incarnations.contains(incarnation));
    }

    /// The node that takes over a call of the failed node `incarnation`; `None` until the call's shard has an owner that is
    /// up.
    pub(super) fn successor(
        &self,
        chooser: &Chooser<'_>,
        incarnation: NodeIncarnation,
        id: CallId,
    ) -> Option<Successor> {
        let (cluster, replicated) = (&chooser.here.cluster, chooser.here.cluster.replicated());
        let is_live =
            |node: &NodeId| replicated.member(*node).is_some_and(|member| member.liveness != Liveness::Fenced);
        let owner = replicated.shard(id.shard).owner.filter(|owner| is_live(owner) && cluster.is_up(*owner));
        let mut choices = self.0.lock();
        let choices = choices.entry(incarnation).or_default();
        let choice = match choices.get(&id) {
            Some(&choice) if !choice.is_some_and(|substitute| substitute.is_over(&replicated)) => choice,
            Some(_) | None => {
                let owner = owner?;
                let (_, entry) = chooser.here.replication.kept.some(incarnation, &[id]).pop()?;
                let member = chooser.substitute(owner, id, &entry.state()).and_then(|node| replicated.member(node));
                let choice = member.map(|member| NodeIncarnation { node: member.id, incarnation: member.incarnation });
                choices.insert(id, choice);
                choice
            }
        };
        Some(Successor { node: choice.map(|substitute| substitute.node).or(owner)?, is_substitute: choice.is_some() })
    }
}
