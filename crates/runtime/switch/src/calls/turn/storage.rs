//! The effects of a turn that store the call's state: checkpoints and finished CDR rows.

use super::CallTurn;
use crate::calls::crash::CallPanicRecoveryState;
use crate::counters::check_stored;
use ::call::Effect;
use ::call::effect::CheckpointKind;
use ::call::record::{CdrOperation, CdrRow};
use bytes::Bytes;
use primitives::clock::Now;
use std::time::Duration;

/// How much later a checkpoint arrives if one of its segments is lost.
const TCP_RETRANSMISSION_TIME: Duration = Duration::from_millis(350);

impl CallTurn<'_> {
    /// Whether no other node could take the call over.
    pub(super) fn is_standalone(&self) -> bool {
        !self.calls.replication.has_standby(self.id) && self.calls.cluster.quota_member_count() == 1
    }

    /// Stores what must outlive this process before `effect` is executed. Returns the effect if it is still to be.
    #[allow(clippy::wildcard_enum_match_arm, reason = "only two effects store the call's state")]
    pub(super) fn store_before_effect(&mut self, now: Now, effect: Effect) -> Option<Effect> {
        if let Some(tentative) = &mut self.data.tentative {
            match effect {
                Effect::Record(row) => tentative.rows.push(row),
                Effect::Checkpoint(_) => {}
                _ => return self.hold_100_trying(now, effect),
            }
            return None;
        }
        if let Effect::Record(record @ CdrOperation::Open(row)) = &effect
            && self.store_teardown_record(now, Some(row))
        {
            self.calls.effects.apply_cdr_operation((self.slot, &mut self.data.trace), now, record);
            return None;
        }
        if matches!(effect, Effect::Checkpoint(CheckpointKind::Inviting)) && self.call.has_queued_dial() {
            // If the checkpoint is lost, the INVITE leaves after a timeout, by when the disk has synced this copy.
            self.data.has_stored_dial = self.store_teardown_record(now, None);
        } else if effect.sends_initial_invite() {
            if !std::mem::take(&mut self.data.has_stored_dial) {
                self.store_teardown_record(now, None);
            }
        } else if matches!(effect, Effect::Checkpoint(CheckpointKind::SessionChanged)) {
            self.store_teardown_record(now, None);
        }
        self.hold_100_trying(now, effect)
    }

    /// Stores what the next process needs to end the call, in one write with the call's `answered` CDR row or else a
    /// provisional one. Returns `false` if the call has ended.
    pub(super) fn store_teardown_record(&self, now: Now, answered: Option<&CdrRow>) -> bool {
        let Some(teardown) = self.call.serialise_teardown(now) else { return false };
        let unanswered = self.calls.contexts.with_context(|cx| self.call.provisional_unanswered_cdr_row(cx, now));
        let row = answered.or(unanswered.as_ref());
        let has_standby = self.calls.replication.has_standby(self.id);
        check_stored(self.calls.effects.records.put_teardown(self.id, teardown, row, has_standby));
        true
    }

    /// Stores a finished CDR row. The final row of a replicated call is not finalised until no standby can take the
    /// call over.
    pub(super) fn store_finished_cdr_row(&mut self, now: Now, row: Box<CdrRow>) {
        for attempt in self.call.chargeable_abandoned_attempts() {
            self.data.keeps_credit = true;
            self.slot.with_reservations(|reservations| reservations.keep_for_late_answer(attempt));
        }
        if row.is_final
            && row.takeovers > 0
            && &*row.reason == ::call::record::CDR_REASON_ENDED_WHILE_DOWN
            && (self.data.has_unasked_owner || self.may_have_ended_elsewhere(&row))
        {
            check_stored(self.calls.effects.records.store_provisional_row(&row));
            self.calls.effects.records.abandon_call(self.id);
            return self.calls.effects.apply_cdr_operation(
                (self.slot, &mut self.data.trace),
                now,
                &CdrOperation::Close(row),
            );
        }
        let replicated_in = if row.is_final { self.slot.replicated_in_incarnation() } else { None };
        let record = CdrOperation::Close(row);
        let Some(incarnation) = replicated_in else { return drop(self.perform_effect(now, Effect::Record(record))) };
        self.calls.effects.apply_cdr_operation((self.slot, &mut self.data.trace), now, &record);
        if let CdrOperation::Close(row) = record {
            self.calls.replication.pending_deletions.store_final_row(self.calls, incarnation, row);
        }
    }

    /// Whether a node that is down may have taken the call over before this one, and have written its final row.
    fn may_have_ended_elsewhere(&self, row: &CdrRow) -> bool {
        let cluster = &self.calls.cluster;
        let replicated = self.calls.cluster.replicated_state();
        let owners = replicated.shard(self.id.shard).past.iter().filter(|(epoch, _)| *epoch >= self.id.epoch);
        let down = owners.map(|(_, node)| *node).filter(|node| *node != cluster.own_node_id() && !cluster.is_up(*node));
        std::collections::BTreeSet::from_iter(down).len() > row.takeovers as usize
    }

    /// Stores the rows among the effects of a call that this node gives up, as its observations.
    pub(super) fn store_cdr_rows_without_finalising(&self, effects: &[Effect]) {
        let records = &self.calls.effects.records;
        for effect in effects {
            if let Effect::Record(record) = effect {
                check_stored(if let CdrOperation::Close(row) = record {
                    records.store_provisional_row(row)
                } else {
                    records.store_cdr(record)
                });
            }
        }
    }

    /// Stores a finished CDR row until it is known which node writes it. If a party has ended the call, the other nodes
    /// are notified at once, because this node may fail before that is decided.
    pub(super) fn hold_row_until_owner_is_known(&mut self, row: CdrRow) {
        if let Err(error) = self.calls.effects.records.store_provisional_row(&row) {
            tracing::error!(%error, "call: failed to store the call's end time");
        }
        if row.is_final && self.call.is_ended_by_party() {
            self.calls.takeover.announce_hangup(self.id, false);
        }
        self.data.held_rows.push(row);
    }

    /// Whether a standalone node must take a snapshot of the call at this checkpoint. It uses snapshots only to end a
    /// call after a panic. None is needed if the call is idle after this input, or if it is ringing and an earlier
    /// snapshot exists.
    fn needs_snapshot(&self, point: CheckpointKind) -> bool {
        match point {
            CheckpointKind::Inviting | CheckpointKind::Answered => true,
            CheckpointKind::Provisional => !self.slot.is_restorable(),
            CheckpointKind::Acknowledged | CheckpointKind::SessionChanged | CheckpointKind::Ended => false,
        }
    }

    /// Checkpoints the call: stores its state for cleaning up after a panic, and sends that state to the standby node.
    pub(super) fn write_checkpoint(&mut self, now: Now, point: CheckpointKind) {
        if self.data.tentative.is_some() {
            return;
        }
        // The 100 Trying waits for the first checkpoint, whatever its occasion.
        let point = if self.data.held_trying.is_some() { CheckpointKind::Inviting } else { point };
        let replication = &self.calls.replication;
        let has_backup = replication.has_standby(self.id) && !self.may_have_been_taken_over();
        // So does the first 18x. A dialog that the standby lacks then proves that this node has outlived their link.
        let opens_dialog = has_backup
            && self.call.caller_has_dialog()
            && !std::mem::replace(&mut self.data.has_replicated_dialog, true);
        let is_first_provisional =
            opens_dialog && point == CheckpointKind::Provisional && self.call.takeover_count() == 0;
        let point = if is_first_provisional { CheckpointKind::Inviting } else { point };
        let extra_wait = if is_first_provisional { TCP_RETRANSMISSION_TIME } else { Duration::ZERO };
        // In a cluster, a standby may be assigned later and is then sent this state as the latest.
        let is_alone = !has_backup && self.calls.cluster.quota_member_count() == 1;
        if is_alone && !self.call.has_ended() && !self.needs_snapshot(point) {
            self.own_snapshot_since = (!point.is_soon_superseded()).then_some(now.mono);
            return replication.note_unreplicated_change(&**self.slot, point, now);
        }
        let Some(state) = self.call.build_unencoded_checkpoint(now) else {
            self.own_snapshot_since = None;
            self.slot.set_panic_recovery_state(CallPanicRecoveryState::Nothing);
            return replication.release_replicas(self.calls, self.id, &**self.slot);
        };
        if !has_backup {
            self.own_snapshot_since = (!point.is_soon_superseded()).then_some(now.mono);
            self.slot.set_panic_recovery_state(CallPanicRecoveryState::Snapshot(Box::new(state), now.mono));
            return replication.note_unreplicated_change(&**self.slot, point, now);
        }
        self.own_snapshot_since = None;
        // An ACK is replicated without its state. Any other state is sent before it is replaced, so serialise it now
        // while it is in the CPU cache.
        let bytes = if self.actor.is_some() && point == CheckpointKind::Acknowledged {
            self.slot.set_panic_recovery_state(CallPanicRecoveryState::Snapshot(Box::new(state), now.mono));
            None
        } else {
            let bytes = Bytes::from(state.encode());
            self.slot.set_panic_recovery_state(CallPanicRecoveryState::Checkpoint(bytes.clone(), now.mono));
            Some(bytes)
        };
        let waiter = self.actor.map(|_| self.slot.clone() as crate::replication::host::SharedCall);
        replication.replicate_checkpoint(self.calls, self.id, (&**self.slot, waiter), (bytes, point), extra_wait, now);
    }
}
