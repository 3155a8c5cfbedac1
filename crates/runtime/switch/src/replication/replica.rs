//! Replication state of one call. It is stored in the call's slot and outlives the call's actor.
//!
//! The call writes checkpoints and releases (requests to delete them) as it processes inputs, while a periodic scan of
//! all calls sends a new standby whatever it lacks. Every message for a standby is therefore queued under the lock that
//! guards this state, so no checkpoint is sent after the call's release, and no older checkpoint after a newer one.

use ::call::effect::CheckpointKind;
use placement::NodeId;
use primitives::clock::Instant;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq)]
struct SecondStandby {
    node: NodeId,
    acknowledged_number: u32,
}

/// What a call's held effects wait for.
#[derive(Clone, Copy)]
struct EffectHold {
    checkpoint_number: u32,
    until: Instant,
}

/// Measures how long both sides of a call take to complete a step of its takeover.
#[derive(Clone, Copy)]
struct TakeoverTimer {
    /// When the previous node last served the call.
    alive: Instant,
    completed_sides: u8,
}

/// Tracks which nodes hold which checkpoint of one call.
#[derive(Default)]
pub(crate) struct CallReplicaTracker {
    /// The number of the latest checkpoint, and whether the call still has one.
    number: u32,
    has_checkpoint: bool,
    /// The standby node, once anything has been sent to it. `acknowledged_number` is the
    /// checkpoint number that it has acknowledged.
    standby: Option<NodeId>,
    acknowledged_number: u32,
    /// The previous standby. It keeps its checkpoint until the new standby has acknowledged one, so that the call has a
    /// replica throughout the change.
    previous_standby: Option<NodeId>,
    /// The holder of the secondary replica.
    second_standby: Option<SecondStandby>,
    /// This node's incarnation (membership period) when it first replicated the call; once that incarnation ends,
    /// another node may own the call. Only [`Self::assign_to_incarnation`] changes it later. It is kept after the call
    /// ends, because a standby that misses the end notification may still take the call over.
    incarnation: Option<u64>,
    /// Effects are held back until this checkpoint is acknowledged or the deadline passes.
    hold: Option<EffectHold>,
    /// Set after a takeover, until both legs have moved.
    unconfirmed_takeover: Option<TakeoverTimer>,
    /// Set after a takeover, until media has arrived from both sides.
    silent_takeover: Option<TakeoverTimer>,
}

/// What must be sent to the standby for it to have a call's latest checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PendingStandbySync {
    /// The standby already has the latest checkpoint, so a keepalive is enough.
    Alive,
    /// The latest checkpoint must be resent. Holds its number.
    State(u32),
    /// There is no checkpoint.
    Nothing,
}

/// A checkpoint that was just written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct WrittenCheckpoint {
    pub(super) number: u32,
    /// A previous standby that must delete its checkpoint now.
    pub(super) dismissed_standby: Option<NodeId>,
    /// The previous standby, if it still holds a checkpoint. It needs this one too, or it would offer an outdated call.
    pub(super) previous_standby: Option<NodeId>,
    /// The standby has acknowledged the preceding checkpoint.
    pub(super) is_known: bool,
}

/// Whether the effects that follow a checkpoint at this point of the call must wait until the standby has acknowledged
/// it.
pub(super) const fn is_awaited(point: CheckpointKind) -> bool {
    matches!(point, CheckpointKind::Inviting | CheckpointKind::Answered)
}

impl CallReplicaTracker {
    /// Whether the standby has acknowledged the checkpoint that precedes `number`.
    fn has_acknowledged_previous(&self, backup: NodeId, number: u32) -> bool {
        self.standby == Some(backup)
            && self.acknowledged_number.wrapping_add(1) == number
            && self.acknowledged_number > 0
    }

    /// Sets the standby. If it changes again before it has acknowledged anything, returns the node in between, which
    /// must delete its checkpoint.
    fn set_standby(&mut self, backup: NodeId, incarnation: u64) -> Option<NodeId> {
        self.incarnation.get_or_insert(incarnation);
        let former = self.standby.replace(backup).filter(|former| *former != backup)?;
        self.acknowledged_number = 0;
        if self.previous_standby.is_none() {
            self.previous_standby = Some(former);
            return None;
        }
        self.previous_standby.take_if(|outgoing| *outgoing == backup);
        Some(former)
    }

    /// Runs `put` for the previous standby, which may delete its checkpoint once the new one has acknowledged its own.
    pub(super) fn dismiss_previous_standby(&mut self, put: impl FnOnce(Option<NodeId>)) {
        let outgoing = self.previous_standby.take_if(|_| self.acknowledged_number > 0);
        put(outgoing.filter(|node| self.second_standby.is_none_or(|second| second.node != *node)));
    }

    /// Records a new checkpoint, queues it through `put` and returns its number. `to` is the standby and this node's
    /// incarnation. If `point` requires it, effects are held back until `until` at the latest.
    pub(super) fn record_checkpoint(
        &mut self,
        to: Option<(NodeId, u64)>,
        point: CheckpointKind,
        until: Instant,
        put: impl FnOnce(WrittenCheckpoint),
    ) -> u32 {
        self.number += 1;
        self.has_checkpoint = true;
        let number = self.number;
        let mut dismissed_standby = None;
        let mut is_known = false;
        if let Some((backup, incarnation)) = to {
            is_known = self.has_acknowledged_previous(backup, number);
            dismissed_standby = self.set_standby(backup, incarnation);
            if is_awaited(point) {
                self.hold = Some(EffectHold { checkpoint_number: number, until });
            }
        }
        put(WrittenCheckpoint { number, dismissed_standby, previous_standby: self.previous_standby, is_known });
        number
    }

    /// Resends checkpoint `number` to the same or a new standby by running `put`, whose argument is a previous standby
    /// that must delete its checkpoint. Does nothing if the call is no longer replicated, or if a newer checkpoint
    /// exists, which has already been sent.
    pub(super) fn resend_checkpoint(
        &mut self,
        backup: NodeId,
        incarnation: u64,
        number: u32,
        put: impl FnOnce(Option<NodeId>),
    ) {
        if self.has_checkpoint && self.number == number {
            let former = self.set_standby(backup, incarnation);
            put(former);
        }
    }

    /// Sends checkpoint `number` to `to`, the node for the secondary replica, by running `put`. Its argument is the
    /// node that held that replica before and must delete it, if any. Does nothing if the call is no longer replicated
    /// or a newer checkpoint exists.
    pub(super) fn send_to_second_standby(&mut self, to: Option<NodeId>, number: u32, put: impl FnOnce(Option<NodeId>)) {
        if !self.has_checkpoint || self.number != number {
            return;
        }
        let former = self.second_standby.map(|second| second.node);
        if former != to {
            self.second_standby = to.map(|node| SecondStandby { node, acknowledged_number: 0 });
        }
        put(former.filter(|former| Some(*former) != to && Some(*former) != self.standby));
    }

    /// Whether `at` holds the secondary replica and has the latest checkpoint.
    pub(super) fn is_second_standby_current(&self, at: NodeId) -> bool {
        self.second_standby == Some(SecondStandby { node: at, acknowledged_number: self.number })
    }

    /// Records an acknowledgement from the standby or the secondary replica. Returns whether effects were waiting for
    /// it.
    pub(super) fn record_acknowledgement(&mut self, at: NodeId, number: u32) -> bool {
        if let Some(second) = self.second_standby.as_mut().filter(|second| second.node == at) {
            second.acknowledged_number = second.acknowledged_number.max(number);
            return false;
        }
        if self.standby != Some(at) {
            return false;
        }
        self.acknowledged_number = self.acknowledged_number.max(number);
        self.hold.take_if(|hold| hold.checkpoint_number <= number).is_some()
    }

    /// The number of the latest checkpoint.
    pub(crate) const fn latest_checkpoint_number(&self) -> u32 {
        self.number
    }

    /// Whether the latest checkpoint is newer than `number`, and every standby has acknowledged it.
    pub(crate) fn has_acknowledged_newer(&self, number: u32) -> bool {
        self.number > number
            && self.acknowledged_number == self.number
            && self.second_standby.is_none_or(|second| second.acknowledged_number == self.number)
    }

    /// Records that node `by` has lost its replica.
    pub(super) fn note_replica_lost(&mut self, by: NodeId) {
        match self.second_standby.as_mut().filter(|second| second.node == by) {
            Some(second) => second.acknowledged_number = 0,
            None if self.standby == Some(by) => self.acknowledged_number = 0,
            None => {}
        }
    }

    /// Stops replicating a call that has ended or no longer needs it. Runs `put` for each node that must delete its
    /// checkpoint.
    pub(super) fn stop_replicating(&mut self, put: impl FnMut(NodeId)) {
        self.hold = None;
        self.has_checkpoint = false;
        let second = self.second_standby.take().map(|second| second.node);
        let known = [self.standby.take(), second, self.previous_standby.take().filter(|node| Some(*node) != second)];
        known.into_iter().flatten().for_each(put);
    }

    /// How urgently the call's checkpoint must be resent: at once if a SIP message is still waiting for a standby's
    /// acknowledgement.
    pub(super) fn resend_urgency(&self) -> StandbyUpdateUrgency {
        if self.hold.is_some() { StandbyUpdateUrgency::Awaited } else { StandbyUpdateUrgency::Gathered }
    }

    /// Until when the call's effects are held back to wait for the standby's acknowledgement.
    pub(crate) fn effects_held_until(&self) -> Option<Instant> {
        self.hold.map(|hold| hold.until)
    }

    /// Stops holding back the call's effects once the wait for the standby has timed out. Returns whether they proceed
    /// without an acknowledgement.
    pub(crate) fn release_effects_if_timed_out(&mut self, now: Instant) -> bool {
        self.hold.take_if(|hold| hold.until <= now).is_some()
    }

    /// This node's incarnation (membership period) at the time when the call was replicated, if it ever was.
    pub(crate) const fn incarnation(&self) -> Option<u64> {
        self.incarnation
    }

    /// Assigns the call to this node's current incarnation, once it is known that no other node has taken it over or
    /// holds its checkpoint.
    pub(crate) fn assign_to_incarnation(&mut self, incarnation: u64) {
        self.incarnation = Some(incarnation);
        self.acknowledged_number = 0;
        if let Some(second) = &mut self.second_standby {
            second.acknowledged_number = 0;
        }
    }

    /// What the periodic replication scan must send for this call, given that `backup` is the intended standby.
    pub(super) fn pending_sync_for(&self, backup: NodeId) -> PendingStandbySync {
        match self.latest_checkpoint_sync() {
            PendingStandbySync::State(_) if self.standby == Some(backup) && self.acknowledged_number == self.number => {
                PendingStandbySync::Alive
            }
            newest @ (PendingStandbySync::Nothing | PendingStandbySync::Alive | PendingStandbySync::State(_)) => newest,
        }
    }

    /// The latest checkpoint, regardless of which nodes hold it.
    pub(super) fn latest_checkpoint_sync(&self) -> PendingStandbySync {
        if self.has_checkpoint { PendingStandbySync::State(self.number) } else { PendingStandbySync::Nothing }
    }

    /// Records that this node has taken the call over, from a node that was last known to serve it at `alive`.
    pub(crate) fn note_taken_over(&mut self, alive: Instant) {
        self.unconfirmed_takeover = Some(TakeoverTimer { alive, completed_sides: 0 });
        self.silent_takeover = Some(TakeoverTimer { alive, completed_sides: 0 });
    }

    /// Records that media has arrived from one side. Returns the media gap if the call was taken over.
    pub(crate) fn note_first_media(&mut self, now: Instant) -> Option<Duration> {
        let timer = self.silent_takeover.as_mut()?;
        timer.completed_sides += 1;
        let gap = now.since(timer.alive);
        if timer.completed_sides == 2 {
            self.silent_takeover = None;
        }
        Some(gap)
    }

    /// Records that a leg has moved to this node after a takeover. Once both have, returns the time since the previous
    /// node last served the call.
    pub(crate) fn count_moved_leg_and_measure_outage(&mut self, now: Instant) -> Option<Duration> {
        let timer = self.unconfirmed_takeover.as_mut()?;
        timer.completed_sides += 1;
        let took = now.since(timer.alive);
        let both = timer.completed_sides == 2;
        if both {
            self.unconfirmed_takeover = None;
        }
        both.then_some(took)
    }

    /// Whether the call was taken over and its parties have not yet confirmed that it is still up.
    pub(crate) const fn is_takeover_unconfirmed(&self) -> bool {
        self.unconfirmed_takeover.is_some()
    }

    /// Records that the takeover failed. Returns `true` only the first time.
    pub(crate) fn note_takeover_failed(&mut self) -> bool {
        self.unconfirmed_takeover.take().is_some()
    }
}

/// How soon an update must be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StandbyUpdateUrgency {
    /// The update is sent as soon as `URGENT_CHECKPOINT_BATCH_INTERVAL` has passed since the last batch, because a
    /// SIP message waits for the acknowledgement.
    Awaited,
    /// The update is batched with others and sent within `CHECKPOINT_BATCH_DELAY`.
    Gathered,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Instant {
        Instant::from_micros(1_000_000 + ms * 1_000)
    }

    /// Writes a checkpoint and returns the result.
    fn written(
        replica: &mut CallReplicaTracker,
        to: Option<(NodeId, u64)>,
        point: CheckpointKind,
        until: Instant,
    ) -> WrittenCheckpoint {
        let mut written = None;
        let number = replica.record_checkpoint(to, point, until, |what| written = Some(what));
        let written = written.expect("it goes on its way");
        assert_eq!(written.number, number);
        written
    }

    /// Sends the newest state.
    fn send(replica: &mut CallReplicaTracker, to: NodeId, incarnation: u64) {
        let PendingStandbySync::State(number) = replica.latest_checkpoint_sync() else { panic!("there is none") };
        let mut is_sent = false;
        replica.resend_checkpoint(to, incarnation, number, |_| is_sent = true);
        assert!(is_sent);
    }

    #[test]
    fn effects_are_released_only_by_the_awaited_ack_or_the_timeout() {
        let mut replica = CallReplicaTracker::default();
        assert_eq!(written(&mut replica, Some((2, 1)), CheckpointKind::Provisional, ms(20)).number, 1);
        assert_eq!(replica.effects_held_until(), None, "nobody waits for a ringing to be kept");
        assert_eq!(written(&mut replica, Some((2, 1)), CheckpointKind::Answered, ms(21)).number, 2);
        assert!(
            !replica.record_acknowledgement(2, 1) && !replica.record_acknowledgement(3, 2),
            "an older state, and another node"
        );
        assert_eq!(replica.effects_held_until(), Some(ms(21)));
        assert!(
            replica.record_acknowledgement(2, 2)
                && replica.effects_held_until().is_none()
                && replica.pending_sync_for(2) == PendingStandbySync::Alive
        );
        written(&mut replica, Some((2, 1)), CheckpointKind::Inviting, ms(22));
        assert!(
            !replica.release_effects_if_timed_out(ms(21))
                && replica.release_effects_if_timed_out(ms(22))
                && !replica.release_effects_if_timed_out(ms(23))
        );
        assert_eq!(replica.pending_sync_for(2), PendingStandbySync::State(3));
        assert!(
            !replica.record_acknowledgement(2, 3) && replica.pending_sync_for(2) == PendingStandbySync::Alive,
            "it came late"
        );
    }

    #[test]
    fn checkpoint_for_a_new_standby_is_urgent_while_a_message_waits_for_it() {
        let mut replica = CallReplicaTracker::default();
        written(&mut replica, Some((2, 1)), CheckpointKind::Provisional, ms(20));
        send(&mut replica, 3, 1);
        assert_eq!(replica.resend_urgency(), StandbyUpdateUrgency::Gathered, "nobody waits for a ringing to be kept");
        written(&mut replica, Some((3, 1)), CheckpointKind::Answered, ms(21));
        send(&mut replica, 2, 1);
        assert!(!replica.record_acknowledgement(3, 2), "the former backup");
        assert_eq!(replica.resend_urgency(), StandbyUpdateUrgency::Awaited);
        assert!(replica.record_acknowledgement(2, 2));
        assert_eq!(replica.resend_urgency(), StandbyUpdateUrgency::Gathered);
        written(&mut replica, Some((2, 1)), CheckpointKind::Inviting, ms(22));
        send(&mut replica, 3, 1);
        assert_eq!(
            (replica.resend_urgency(), replica.release_effects_if_timed_out(ms(22))),
            (StandbyUpdateUrgency::Awaited, true)
        );
        assert_eq!(replica.resend_urgency(), StandbyUpdateUrgency::Gathered, "it has gone without");
    }

    #[test]
    fn a_standby_has_the_previous_state_from_its_ack_until_it_loses_it() {
        let mut replica = CallReplicaTracker::default();
        let has_before = |replica: &mut CallReplicaTracker, to| {
            written(replica, Some((to, 1)), CheckpointKind::SessionChanged, ms(0)).is_known
        };
        assert!(!has_before(&mut replica, 2), "there is none before the first");
        assert!(!has_before(&mut replica, 2));
        replica.record_acknowledgement(2, 2);
        assert!(has_before(&mut replica, 2) && !has_before(&mut replica, 2));
        replica.record_acknowledgement(2, 4);
        assert!(!has_before(&mut replica, 3));
        replica.record_acknowledgement(3, 5);
        replica.note_replica_lost(3);
        assert!(!has_before(&mut replica, 3));
    }

    #[test]
    fn without_a_backup_nothing_waits_and_the_next_one_gets_the_state() {
        let mut replica = CallReplicaTracker::default();
        written(&mut replica, None, CheckpointKind::Answered, ms(20));
        assert!(replica.effects_held_until().is_none() && replica.incarnation().is_none());
        assert_eq!(replica.pending_sync_for(2), PendingStandbySync::State(1));
        send(&mut replica, 2, 7);
        replica.record_acknowledgement(2, 1);
        assert_eq!(
            (replica.pending_sync_for(2), replica.pending_sync_for(3), replica.incarnation()),
            (PendingStandbySync::Alive, PendingStandbySync::State(1), Some(7))
        );
        send(&mut replica, 3, 7);
        assert_eq!(replica.pending_sync_for(3), PendingStandbySync::State(1), "the new backup has not said so yet");
        assert_eq!(released(&mut replica), [3, 2]);
        assert_eq!(
            (replica.pending_sync_for(2), replica.standby, replica.incarnation()),
            (PendingStandbySync::Nothing, None, Some(7)),
            "it may not hear it"
        );
    }

    #[test]
    fn a_call_of_a_former_incarnation_belongs_to_the_new_one_only_when_it_resumes() {
        let mut replica = CallReplicaTracker::default();
        written(&mut replica, Some((2, 1)), CheckpointKind::Inviting, ms(20));
        written(&mut replica, Some((2, 2)), CheckpointKind::Answered, ms(20));
        replica.record_acknowledgement(2, 2);
        assert_eq!(replica.incarnation(), Some(1));
        replica.assign_to_incarnation(2);
        assert_eq!((replica.incarnation(), replica.pending_sync_for(2)), (Some(2), PendingStandbySync::State(2)));
    }

    fn released(replica: &mut CallReplicaTracker) -> Vec<NodeId> {
        let mut reported = Vec::new();
        replica.stop_replicating(|node| reported.push(node));
        reported
    }

    fn dismissed(replica: &mut CallReplicaTracker) -> Option<NodeId> {
        let mut dismissed = None;
        replica.dismiss_previous_standby(|node| dismissed = node);
        dismissed
    }

    #[test]
    fn previous_standby_keeps_its_checkpoint_until_the_new_one_has_acknowledged() {
        let mut replica = CallReplicaTracker::default();
        written(&mut replica, Some((2, 1)), CheckpointKind::Inviting, ms(20));
        replica.record_acknowledgement(2, 1);
        assert_eq!(written(&mut replica, Some((3, 1)), CheckpointKind::Provisional, ms(20)).dismissed_standby, None);
        replica.record_acknowledgement(2, 1);
        assert_eq!(dismissed(&mut replica), None, "node 2 has the only replica");
        replica.record_acknowledgement(3, 2);
        assert_eq!([dismissed(&mut replica), dismissed(&mut replica)], [Some(2), None]);
        assert_eq!(released(&mut replica), [3]);
    }

    #[test]
    fn previous_standby_gets_the_answer_while_it_holds_a_checkpoint() {
        let mut replica = CallReplicaTracker::default();
        assert_eq!(written(&mut replica, Some((2, 1)), CheckpointKind::Inviting, ms(20)).previous_standby, None);
        replica.record_acknowledgement(2, 1);
        assert_eq!(written(&mut replica, Some((3, 1)), CheckpointKind::Answered, ms(20)).previous_standby, Some(2));
        assert!(!replica.record_acknowledgement(2, 2), "the 200 waits for the new standby");
        replica.note_replica_lost(2);
        assert!(replica.record_acknowledgement(3, 2));
        replica.note_replica_lost(2);
        assert_eq!(dismissed(&mut replica), Some(2));
        assert_eq!(written(&mut replica, Some((3, 1)), CheckpointKind::Acknowledged, ms(20)).previous_standby, None);
    }

    #[test]
    fn standby_that_is_replaced_before_it_acknowledged_is_asked_to_delete_at_once() {
        let mut replica = CallReplicaTracker::default();
        written(&mut replica, Some((2, 1)), CheckpointKind::Inviting, ms(20));
        replica.record_acknowledgement(2, 1);
        let mut former = |to| written(&mut replica, to, CheckpointKind::Provisional, ms(20)).dismissed_standby;
        assert_eq!([former(Some((3, 1))), former(None), former(Some((4, 1)))], [None, None, Some(3)]);
        let mut former = None;
        replica.resend_checkpoint(2, 1, 4, |node| former = node);
        replica.record_acknowledgement(2, 4);
        assert_eq!((former, dismissed(&mut replica)), (Some(4), None), "node 2 is the standby again");
        assert_eq!(released(&mut replica), [2]);
    }

    #[test]
    fn scanned_checkpoint_is_not_sent_after_a_newer_one_or_the_end_of_the_call() {
        let mut replica = CallReplicaTracker::default();
        written(&mut replica, Some((2, 1)), CheckpointKind::Inviting, ms(20));
        let PendingStandbySync::State(found) = replica.pending_sync_for(3) else { panic!("3 lacks it") };
        written(&mut replica, Some((2, 1)), CheckpointKind::Answered, ms(20));
        replica.resend_checkpoint(3, 1, found, |_| panic!("an older state"));
        replica.send_to_second_standby(Some(3), found, |_| panic!("an older state"));
        assert_eq!(replica.standby, Some(2));
        let PendingStandbySync::State(found) = replica.pending_sync_for(3) else { panic!("3 lacks it") };
        assert_eq!(released(&mut replica), [2]);
        replica.resend_checkpoint(3, 1, found, |_| panic!("it is over"));
        replica.send_to_second_standby(Some(3), found, |_| panic!("it is over"));
        assert_eq!((replica.standby, released(&mut replica)), (None, vec![]));
    }

    #[test]
    fn a_secondary_replica_holder_is_notified_of_its_release() {
        let mut replica = CallReplicaTracker::default();
        written(&mut replica, Some((2, 1)), CheckpointKind::Provisional, ms(20));
        let mut second = |to| {
            let mut former = None;
            replica.send_to_second_standby(to, 1, |reported| former = reported);
            former
        };
        assert_eq!([second(Some(3)), second(Some(3)), second(Some(4))], [None, None, Some(3)]);
        assert_eq!(second(Some(2)), Some(4));
        assert_eq!(second(None), None, "it is the backup");
        assert_eq!(second(Some(4)), None);
        assert_eq!(released(&mut replica), [2, 4]);
    }
}
