//! Tells the CDR log which calls this node has.

use super::Takeover;
use crate::calls::call_ref::CallDirectoryEntry;
use crate::replication::wire::TakeoverClaimsReply;
use ::call::CallId;
use cdr_log::TakeoverClaims;
use ownership::{Lease, State};
use primitives::clock::Instant;

impl Takeover {
    /// Reports the CDRs that wait for a decision on their call's owner.
    pub(super) fn publish_undecided_cdr_status(&self, now: Instant) {
        let records = &self.effects.records;
        let is_leased = self.cluster.holds_lease(now);
        let mut undecided = records.undecided_call_count() + self.postponed_count();
        // With a lease, a deferred row waits only for one round trip.
        if !is_leased {
            undecided += records.deferred_row_count() + self.calls.count_held_cdrs();
        }
        metrics::gauge!("tandem_cdr_undecided").set(f64::from(u32::try_from(undecided).unwrap_or(u32::MAX)));
        records.set_lease_missing(!is_leased);
    }

    /// Whether this node may have a row of one of `calls` that is not final. Only nodes before protocol 21 ask that.
    pub(super) fn may_have_open_rows(&self, calls: &[CallId]) -> bool {
        let records = &self.effects.records;
        self.lease() != Lease::Held
            || !records.has_asked_nodes_for_replicas(self.other_members().iter().map(|member| member.id))
            || calls.iter().any(|call| {
                records.has_deferred_final_row(*call) || records.takeover_count_of_undecided_call(*call).is_some()
            })
    }

    /// Which of these calls this node has taken over, and which it may still take over or resume.
    pub(crate) fn list_cdr_claims(&self, calls: &[CallId]) -> TakeoverClaims {
        let TakeoverClaimsReply { taken, mut undecided, .. } = self.list_claims(self.own_incarnation(), calls);
        undecided
            .extend(calls.iter().copied().filter(|call| self.effects.records.was_call_just_lost_to_takeover(*call)));
        TakeoverClaims { taken, undecided, merge: None }
    }

    /// Whether this node has the call or its checkpoint, so that its rows may still change.
    pub(crate) fn has_call_or_checkpoint(&self, call: CallId) -> bool {
        let is_running = |entry: CallDirectoryEntry| {
            entry.slot().ownership() != State::Left && entry.slot().may_still_write_cdr_rows()
        };
        self.may_take_over(call) || self.calls.find_call(call).is_some_and(is_running)
    }
}
