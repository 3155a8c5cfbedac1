//! Chooses another node than the shard's owner for a call whose trunks the owner cannot reach.
//!
//! Normally the shard's epoch ensures that a call has one heir. Here the node that holds the call's state ensures it:
//! it chooses once, and keeps to its choice until the chosen node has the call or is fenced.

use crate::calls::Calls;
use crate::replication::wire::Life;
use ::call::CallId;
use parking_lot::Mutex;
use placement::{Liveness, NodeId};
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use std::time::Duration;

/// The node that takes a call over.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Heir {
    pub(super) node: NodeId,
    /// It was chosen in place of the shard's owner.
    pub(super) is_substitute: bool,
}

/// Chooses heirs by the reports of one moment.
pub(super) struct Chooser<'a> {
    here: &'a Calls,
    /// Empty if they all reach the same trunks, which saves decoding the calls.
    candidates: Vec<NodeId>,
}

impl<'a> Chooser<'a> {
    pub(super) fn new(here: &'a Calls) -> Self {
        let nodes = here.cluster.in_service();
        Self { here, candidates: if here.cluster.reach.reports().differ(&nodes) { nodes } else { Vec::new() } }
    }

    /// The heir of a call with this checkpoint, whose shard belongs to `owner`.
    pub(super) fn heir(&self, owner: NodeId, id: CallId, state: &[u8]) -> Heir {
        let substitute = self.substitute(owner, id, state);
        Heir { node: substitute.unwrap_or(owner), is_substitute: substitute.is_some() }
    }

    fn substitute(&self, owner: NodeId, id: CallId, state: &[u8]) -> Option<NodeId> {
        self.candidates.first()?;
        let call = self.here.contexts.restore(state, Duration::ZERO, supervise::now()).ok()?;
        let trunks: Vec<&str> = call.channels().map(|trunk| &*trunk.name).collect();
        self.here.cluster.reach.reports().better_than(owner, &self.candidates, &trunks, id.call)
    }
}

/// The choices made for the calls of dead nodes that are kept here: a substitute, or `None` for the shard's owner.
#[derive(Default)]
pub(super) struct Choices(Mutex<BTreeMap<Life, FxHashMap<CallId, Option<Life>>>>);

impl Choices {
    /// Forgets the dead nodes of which no call is kept any more.
    pub(super) fn retain(&self, lives: &[Life]) {
        self.0.lock().retain(|life, _| lives.contains(life));
    }

    /// The heir of a call of `life`; `None` until its shard has an owner that is up.
    pub(super) fn heir(&self, chooser: &Chooser<'_>, life: Life, id: CallId) -> Option<Heir> {
        let (cluster, replicated) = (&chooser.here.cluster, chooser.here.cluster.replicated());
        let is_live =
            |node: &NodeId| replicated.member(*node).is_some_and(|member| member.liveness != Liveness::Fenced);
        let owner = replicated.shard(id.shard).owner.filter(|owner| is_live(owner) && cluster.is_up(*owner));
        let mut choices = self.0.lock();
        let choices = choices.entry(life).or_default();
        let choice = match choices.get(&id) {
            Some(&choice) if !choice.is_some_and(|substitute| substitute.is_over(&replicated)) => choice,
            Some(_) | None => {
                let owner = owner?;
                let (_, entry) = chooser.here.replication.kept.some(life, &[id]).pop()?;
                let member = chooser.substitute(owner, id, &entry.state()).and_then(|node| replicated.member(node));
                let choice = member.map(|member| Life { node: member.id, incarnation: member.incarnation });
                choices.insert(id, choice);
                choice
            }
        };
        Some(Heir { node: choice.map(|substitute| substitute.node).or(owner)?, is_substitute: choice.is_some() })
    }
}
