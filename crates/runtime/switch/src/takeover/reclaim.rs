//! Finds out what became of the calls that this node still has after it was fenced, or has handed over.
//!
//! Another node may have taken such a call over, unless its checkpoint never arrived, was too old, or the call was
//! given back. So once this node has a lease, it asks all members until each call's owner is known.

use super::Takeover;
use super::members::CALLS_PER_TAKEOVER_QUERY;
use crate::calls::message::{CallMessage, OwnershipMessage};
use crate::replication::wire::NodeIncarnation;
use ownership::{Input, Lease};
use parking_lot::Mutex;
use placement::{Liveness, Member};
use primitives::backoff::Backoff;
use primitives::clock::Instant;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The initial pause between query rounds. It doubles up to a maximum.
const MIN_RECLAIM_QUERY_PAUSE: Duration = Duration::from_millis(100);
const MAX_RECLAIM_QUERY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct CallReclaimer {
    /// This node's incarnation at the last check.
    incarnation: AtomicU64,
    is_due: AtomicBool,
    is_running: AtomicBool,
    /// The members that were already fenced when this node last held its lease and had no undecided calls. They cannot
    /// have taken its calls over.
    fenced_before: Mutex<Vec<NodeIncarnation>>,
}

impl Takeover {
    /// Notes that a call's owner must be determined.
    pub(crate) fn mark_reclaim_due(&self) {
        self.reclaim.is_due.store(true, Ordering::Release);
    }

    /// Starts asking the other members, if the owner of any call is undecided and this node has a lease.
    pub(super) fn start_reclaim_if_due(self: &Arc<Self>, now: Instant) {
        let reclaim = &self.reclaim;
        self.teardowns.expire_reached_legs(now);
        let incarnation = self.cluster.incarnation();
        if reclaim.incarnation.swap(incarnation, Ordering::Relaxed) != incarnation {
            self.mark_reclaim_due();
        }
        if !self.cluster.holds_lease(now) || reclaim.is_running.load(Ordering::Acquire) {
            return;
        }
        if !reclaim.is_due.swap(false, Ordering::AcqRel) {
            let replicated = self.cluster.replicated_state();
            *reclaim.fenced_before.lock() = replicated.members().values().filter_map(fenced_incarnation).collect();
            return;
        }
        reclaim.is_running.store(true, Ordering::Release);
        let takeover = Arc::clone(self);
        supervise::spawn(async move {
            let mut backoff = Backoff::new(MIN_RECLAIM_QUERY_PAUSE, MAX_RECLAIM_QUERY_PAUSE);
            while supervise::catch_panic("takeover", takeover.run_reclaim_round()).await.unwrap_or(true) {
                tokio::time::sleep(backoff.next_delay()).await;
            }
            takeover.reclaim.is_running.store(false, Ordering::Release);
        });
    }

    /// Whether a member was fenced before this node and has been ever since.
    fn was_fenced_throughout(&self, member: &Member) -> bool {
        fenced_incarnation(member).is_some_and(|incarnation| self.reclaim.fenced_before.lock().contains(&incarnation))
    }

    /// Asks once about all calls whose owner is undecided, and returns whether another round is needed.
    async fn run_reclaim_round(&self) -> bool {
        if self.lease() != Lease::Held {
            self.mark_reclaim_due();
            return false;
        }
        let incarnation = self.cluster.incarnation();
        let mut undecided = self.calls.list_calls();
        undecided.retain(|(_, call)| call.slot.ownership_in_incarnation(incarnation).needs_location());
        let is_awaited = |member: &Member| member.liveness == Liveness::Fenced && !self.was_fenced_throughout(member);
        let awaits_failed_node = self.other_members().iter().any(is_awaited);
        for page in undecided.chunks(CALLS_PER_TAKEOVER_QUERY) {
            let takeovers = |call| self.describe_running_call(call).version.takeovers;
            let calls = Vec::from_iter(page.iter().map(|(id, call)| (*id, takeovers(&call.slot))));
            let locations = self.locate_calls(&calls, |member| self.was_fenced_throughout(member)).await;
            for ((_, call), location) in page.iter().zip(locations) {
                // The failed node may never answer. An ended call must not hold its channels and ports until then, and
                // its CDR can wait without it.
                let is_abandoned = awaits_failed_node && call.slot.has_ended();
                if let Some(input) = location.input().or(is_abandoned.then_some(Input::OwnerUnknown)) {
                    call.cast(CallMessage::Ownership(OwnershipMessage::Location { input, incarnation }));
                }
            }
        }
        let has_ceded_calls = self.end_legs_of_ceded_calls().await;
        has_ceded_calls || !undecided.is_empty()
    }
}

fn fenced_incarnation(member: &Member) -> Option<NodeIncarnation> {
    (member.liveness == Liveness::Fenced)
        .then_some(NodeIncarnation { node: member.id, incarnation: member.incarnation })
}
