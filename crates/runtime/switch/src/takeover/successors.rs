//! Chooses a substitute for the shard's owner when that owner cannot reach a call's trunks, or has no ports.
//!
//! Normally the shard's epoch ensures that only one node takes a call over. Here the node that holds the checkpoint
//! ensures it: it keeps its choice until the chosen node has the call, is fenced, or has refused every offer.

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
pub(super) struct TakeoverNode {
    pub(super) node: NodeId,
    /// The node was chosen in place of the shard's owner.
    pub(super) is_substitute: bool,
}

/// Chooses takeover nodes from a snapshot of the reachability reports.
pub(super) struct TakeoverNodeChooser<'a> {
    here: &'a Calls,
    /// The nodes that could take a call over. Left empty if they all reach the same trunks, so that checkpoints need
    /// not be decoded to choose among them.
    candidates: Vec<NodeId>,
}

impl<'a> TakeoverNodeChooser<'a> {
    pub(super) fn new(here: &'a Calls) -> Self {
        let nodes = here.cluster.in_service();
        let matters = here.cluster.has_lost_uplink() || here.cluster.reach.reports().differ(&nodes);
        Self { here, candidates: if matters { nodes } else { Vec::new() } }
    }

    /// The node that should take over a call with this checkpoint, whose shard belongs to `owner`.
    pub(super) fn successor(&self, owner: NodeId, id: CallId, state: &[u8]) -> TakeoverNode {
        let substitute = self.substitute(owner, id, state);
        TakeoverNode { node: substitute.unwrap_or(owner), is_substitute: substitute.is_some() }
    }

    fn substitute(&self, owner: NodeId, id: CallId, state: &[u8]) -> Option<NodeId> {
        self.candidates.first()?;
        let call = self.here.contexts.restore(state, Duration::ZERO, supervise::now()).ok()?;
        let trunks: Vec<&str> = call.channels().map(|trunk| &*trunk.name).collect();
        self.here.cluster.reach.reports().better_than(owner, &self.candidates, &trunks, id.call)
    }
}

/// The takeover node chosen for a call.
#[derive(Clone, Copy)]
struct TakeoverNodeChoice {
    /// `None` for the shard's owner.
    substitute: Option<NodeIncarnation>,
    /// The offers that were not refused. The chosen node may have accepted one whose reply is missing.
    offers: u32,
}

/// The choice for each stored call of a failed node.
#[derive(Default)]
pub(super) struct TakeoverNodeChoices(Mutex<BTreeMap<NodeIncarnation, FxHashMap<CallId, TakeoverNodeChoice>>>);

impl TakeoverNodeChoices {
    /// Drops the failed nodes that no longer have calls stored here.
    pub(super) fn retain(&self, incarnations: &[NodeIncarnation]) {
        self.0.lock().retain(|incarnation, _| incarnations.contains(incarnation));
    }

    /// The node that takes over a call of the failed node `incarnation`; `None` until the call's shard has an owner
    /// that is up.
    pub(super) fn successor(
        &self,
        chooser: &TakeoverNodeChooser<'_>,
        incarnation: NodeIncarnation,
        id: CallId,
    ) -> Option<TakeoverNode> {
        let (cluster, replicated) = (&chooser.here.cluster, chooser.here.cluster.replicated());
        let is_live =
            |node: &NodeId| replicated.member(*node).is_some_and(|member| member.liveness != Liveness::Fenced);
        let owner = replicated.shard(id.shard).owner.filter(|owner| is_live(owner) && cluster.is_up(*owner));
        let mut choices = self.0.lock();
        let choices = choices.entry(incarnation).or_default();
        let substitute = match choices.get(&id) {
            Some(choice) if !choice.substitute.is_some_and(|node| node.is_over(&replicated)) => choice.substitute,
            Some(_) | None => {
                let owner = owner?;
                let (_, entry) = chooser.here.replication.kept.some(incarnation, &[id]).pop()?;
                let member = chooser.substitute(owner, id, &entry.state()).and_then(|node| replicated.member(node));
                let substitute = member.map(|it| NodeIncarnation { node: it.id, incarnation: it.incarnation });
                choices.insert(id, TakeoverNodeChoice { substitute, offers: 0 });
                substitute
            }
        };
        Some(TakeoverNode { node: substitute.map(|it| it.node).or(owner)?, is_substitute: substitute.is_some() })
    }

    /// Records that a call is about to be sent to `successor`. Returns `false` if that is no longer its choice.
    pub(super) fn offer(&self, incarnation: NodeIncarnation, id: CallId, successor: TakeoverNode) -> bool {
        let mut choices = self.0.lock();
        let choice = choices.get_mut(&incarnation).and_then(|choices| choices.get_mut(&id));
        let substitute = successor.is_substitute.then_some(successor.node);
        let choice = choice.filter(|choice| choice.substitute.map(|it| it.node) == substitute);
        choice.map(|choice| choice.offers = choice.offers.saturating_add(1)).is_some()
    }

    /// Records that the chosen node has refused an offer.
    pub(super) fn refused(&self, incarnation: NodeIncarnation, id: CallId) {
        if let Some(choice) = self.0.lock().get_mut(&incarnation).and_then(|choices| choices.get_mut(&id)) {
            choice.offers = choice.offers.saturating_sub(1);
        }
        self.reopen(incarnation, id);
    }

    /// Lets the next scan choose again, unless another node may have the call.
    pub(super) fn reopen(&self, incarnation: NodeIncarnation, id: CallId) {
        if let Some(choices) = self.0.lock().get_mut(&incarnation)
            && choices.get(&id).is_some_and(|choice| choice.offers == 0)
        {
            choices.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_goes_to_another_node_only_if_every_offer_was_refused() {
        let (failed, id) = (NodeIncarnation { node: 1, incarnation: 1 }, CallId::default());
        let [owner, other] = [(2, false), (3, true)].map(|(node, is_substitute)| TakeoverNode { node, is_substitute });
        for unanswered in [0, 1] {
            let choices = TakeoverNodeChoices::default();
            choices.0.lock().entry(failed).or_default().insert(id, TakeoverNodeChoice { substitute: None, offers: 0 });
            assert!(!choices.offer(failed, id, other));
            (0..=unanswered).for_each(|_| assert!(choices.offer(failed, id, owner)));
            choices.refused(failed, id);
            assert_eq!(choices.offer(failed, id, owner), unanswered > 0, "whether the choice still holds");
        }
    }
}
