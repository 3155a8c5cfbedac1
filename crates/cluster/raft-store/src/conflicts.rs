//! The members whose history has diverged from this node's, and what this node refuses meanwhile.
//!
//! Each side has changes that the other lacks, so only an operator can choose, with [`crate::Handle::resolve_histories`]. Until then,
//! no node accepts Raft messages from the other side, or changes that the choice could discard.

use parking_lot::Mutex;
use placement::{Cluster, NodeId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// A node counts as excluded for this long after it has refused the other side's leader.
const EXCLUSION_PERIOD: Duration = Duration::from_secs(5);
/// A node stops yielding if the resolving node sends nothing for this long.
const YIELD_TIMEOUT: Duration = Duration::from_secs(60);

/// Kept in memory only, because comparisons find the conflicts again after a restart.
#[derive(Debug, Default)]
pub(crate) struct HistoryConflicts {
    state: Mutex<ConflictState>,
    /// Every new call reads this.
    is_excluded: AtomicBool,
}

#[derive(Debug, Default)]
struct ConflictState {
    /// Each with this node's applied index when the conflict was found.
    members: BTreeMap<NodeId, u64>,
    leader_refused_at: Option<Instant>,
    yielding: Option<PendingReplacement>,
}

/// This node's consent to have its state replaced.
#[derive(Debug)]
struct PendingReplacement {
    by: NodeId,
    /// The first entry of the new state.
    index: u64,
    heard_at: Instant,
}

impl HistoryConflicts {
    /// The members that have another history.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        self.state.lock().members.keys().copied().collect()
    }

    /// Whether the other side has the leader and this one has none. The node then takes no calls, because the other
    /// side has its shards and limits.
    pub(crate) fn is_excluded(&self) -> bool {
        self.is_excluded.load(Ordering::Relaxed)
    }

    pub(crate) fn is_yielding(&self) -> bool {
        self.state.lock().yielding.is_some()
    }

    /// Records that a member lacks some of this node's entries up to `own_applied`.
    pub(crate) fn record_conflict(&self, node: NodeId, own_applied: u64) {
        let mut state = self.state.lock();
        if state.yielding.is_none() && !state.members.contains_key(&node) {
            state.members.insert(node, own_applied);
            tracing::error!(
                node,
                "tables: this node and another have different histories, so changes are refused; run `tandem cluster resolve`"
            );
        }
    }

    /// Records that a member has this node's history up to the index `until`.
    pub(crate) fn record_agreement(&self, node: NodeId, until: u64) {
        let mut state = self.state.lock();
        if state.members.get(&node).is_some_and(|found_at| *found_at <= until) {
            state.members.remove(&node);
            tracing::info!(node, "tables: this node and another have the same history again");
        }
    }

    /// Whether a Raft message from this member may be processed.
    pub(crate) fn admit_message(&self, from: NodeId) -> bool {
        let mut state = self.state.lock();
        match &mut state.yielding {
            Some(replacement) if replacement.by == from => {
                replacement.heard_at = Instant::now();
                true
            }
            Some(_) => false,
            None => !state.members.contains_key(&from),
        }
    }

    /// Records that this node, which has no leader, has refused one.
    pub(crate) fn record_refused_leader(&self) {
        let mut state = self.state.lock();
        if state.yielding.is_none() {
            state.leader_refused_at = Some(Instant::now());
            self.is_excluded.store(true, Ordering::Relaxed);
        }
    }

    /// Accepts Raft messages only from `node`, until this node has applied the entry at `index`.
    pub(crate) fn yield_to(&self, node: NodeId, index: u64) {
        let mut state = self.state.lock();
        state.members.clear();
        state.yielding = Some(PendingReplacement { by: node, index, heard_at: Instant::now() });
    }

    /// Forgets all conflicts, because this node has left their cluster.
    pub(crate) fn clear(&self) {
        *self.state.lock() = ConflictState::default();
        self.is_excluded.store(false, Ordering::Relaxed);
    }

    /// Drops what is outdated, given this node's members and applied index.
    pub(crate) fn expire(&self, cluster: &Cluster, applied: u64) {
        let mut state = self.state.lock();
        state.members.retain(|node, _| cluster.member(*node).is_some());
        state.yielding.take_if(|pending| applied >= pending.index || pending.heard_at.elapsed() >= YIELD_TIMEOUT);
        let is_recent = state.leader_refused_at.is_some_and(|at| at.elapsed() < EXCLUSION_PERIOD);
        let is_being_replaced = state.yielding.is_some() && self.is_excluded();
        self.is_excluded.store((is_recent && !state.members.is_empty()) || is_being_replaced, Ordering::Relaxed);
    }

    /// Why changes are refused; `None` if they are not.
    pub(crate) fn explain_refusal(&self, cluster: &Cluster) -> Option<String> {
        let state = self.state.lock();
        if state.yielding.is_some() {
            return Some("`tandem cluster resolve` is replacing them; try again in a moment".to_owned());
        }
        let other = state.members.keys().find_map(|node| cluster.member(*node))?;
        Some(format!("{} has another history, so changes are refused; run `tandem cluster resolve`", other.name))
    }
}
