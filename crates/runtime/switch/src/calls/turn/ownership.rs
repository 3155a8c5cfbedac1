//! The steps of a turn in which a call comes to this node, leaves it, or may have been taken from it.

use super::{CallTurn, SEND_PERMISSION_POLL_INTERVAL};
use crate::calls::message::{CallHandoverStep, CallMessage};
use crate::calls::send_permission::SendPermission;
use crate::calls::slot::CallStage;
use crate::counters::check_stored;
use crate::takeover::StoredTeardown;
use ::call::effect::CheckpointKind;
use ::call::{Effect, Input, NodeConnectivity};
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use sip::{Flow, Message};
use std::time::Duration;

/// How long this node keeps relaying a moved call's media while its parties switch over.
const HANDOVER_MEDIA_OVERLAP: Duration = Duration::from_secs(3);
/// How long a call whose callee was cancelled waits to learn its owner. No caller waits for longer.
const CANCELLED_CALL_OWNER_TIMEOUT: Duration = Duration::from_secs(300);

impl CallTurn<'_> {
    /// Runs the takeover of the restored call on this node. `alive` is when its previous node was last known to carry
    /// it.
    pub(in crate::calls) fn take_over(&mut self, now: Now, alive: Instant) {
        let silent = now.mono.since(alive);
        self.carried(true);
        self.here.contexts.with(|cx| self.call.take_over(cx, now, silent));
        self.settle(now);
    }

    /// Updates the trunk metrics after the call has moved to this node (`here`) or away from it.
    pub(super) fn carried(&mut self, here: bool) {
        let call = &mut *self.call;
        // Still count events that already happened, although this node must not execute the other effects.
        let ended = std::iter::from_fn(|| if here { None } else { call.poll_effect() });
        ended
            .filter_map(|effect| if let Effect::Event(event) = effect { Some(event) } else { None })
            .for_each(|event| self.here.effects.trunks.count(&event));
        call.carried(here).iter().for_each(|event| self.here.effects.trunks.count(event));
    }

    /// Handles a step of moving the call to another node.
    pub(super) fn move_on(&mut self, now: Now, step: CallHandoverStep) {
        match step {
            CallHandoverStep::Pack(reply) => {
                let free = self.permission(now) == SendPermission::Free
                    && self.slot.held_until().is_none()
                    && !self.here.cluster.reach.must_keep(self.call, &self.here.contexts.locals);
                // Without an uplink, pending transactions cannot finish here, so move the call as after a crash.
                let is_stranded = || self.here.cluster.has_lost_uplink() && self.call.snapshot(now).is_some();
                let packed =
                    (free && self.memory.stash.is_none() && (self.call.is_quiet() || is_stranded())).then(|| {
                        // The new owner does this too, unless it runs a release before protocol 8.
                        let mut leaving = self.call.clone();
                        leaving.leave_node(self.here.cluster.me(), true);
                        let state = Bytes::from(leaving.checkpoint(now));
                        self.slot.set_stage(CallStage::Leaving);
                        state
                    });
                // If the requester is gone, undo the move.
                let is_packed = packed.is_some();
                if reply.send(packed).is_err() && is_packed {
                    self.slot.set_stage(CallStage::Live);
                }
            }
            CallHandoverStep::Stay => self.slot.set_stage(CallStage::Live),
            CallHandoverStep::Resume { incarnation } if self.is_in_doubt() => {
                self.slot.replica(|replica| replica.resume(incarnation));
                metrics::counter!("tandem_calls_resumed_total").increment(1);
                self.checkpoint(now, CheckpointKind::SessionChanged);
            }
            // The call's owner was decided meanwhile.
            CallHandoverStep::Resume { .. } | CallHandoverStep::GiveUp | CallHandoverStep::Yield => {}
            CallHandoverStep::Left => {
                self.memory.carries_until = now.mono + HANDOVER_MEDIA_OVERLAP;
                self.slot.set_stage(CallStage::Left);
                // A recorder must not get this node's streams besides those of the new owner.
                if let Some(session) = self.slot.media() {
                    self.here.effects.media.relay.close_forks(session);
                    // Nor must a participant hear itself through its former place in a room.
                    if self.call.is_in_room() {
                        self.here
                            .effects
                            .media
                            .relay
                            .command_engine(session, relay::MediaEngineCommand::Configure(None));
                    }
                }
                if !self.call.is_answered() {
                    self.here.effects.records.abandon(self.id);
                } else {
                    check_stored(self.here.effects.records.discard(self.id));
                }
                let owner = self.here.cluster.replicated().shard(self.id.shard).owner;
                self.here.effects.traces.went(&mut self.memory.trace, now, owner);
                self.here.replication.release(self.here, self.id, &**self.slot);
                // A party may have ended the call here during the move.
                self.announce_hangup();
            }
        }
    }

    /// Drops the call without signalling its parties, because another node has or may have it.
    pub(super) fn abandon(&mut self) {
        self.over = true;
        self.carried(false);
        // Remove the call first, because the CDR of a call in the directory counts as live.
        self.here.directory.remove(self.id);
        self.here.effects.records.abandon(self.id);
        metrics::counter!("tandem_calls_abandoned_total").increment(1);
        self.announce_hangup();
    }

    /// Drops a call that another node took over while this node was fenced (excluded from the cluster). The BYEs and
    /// other messages that would end the call are stored, to be sent to any party that the other node does not reach.
    pub(super) fn give_up(&mut self, now: Now) {
        self.here.contexts.with(|cx| self.call.stop_billing(cx, now));
        let mut unsent = Vec::from_iter(self.memory.stash.take().map(|effect| *effect));
        unsent.extend(std::iter::from_fn(|| self.call.poll_effect()));
        self.keep_rows(&unsent);
        for effect in &unsent {
            if let Effect::Event(event) = effect {
                self.here.effects.trunks.count(event);
            }
        }
        self.abandon();
        self.here.contexts.with(|cx| self.call.give_up(cx, now));
        unsent.extend(std::iter::from_fn(|| self.call.poll_effect()));
        let teardowns = unsent.into_iter().filter_map(StoredTeardown::of).collect();
        self.here.takeover.keep_teardowns(self.id, self.call.takeovers(), teardowns);
    }

    /// Notifies the other nodes if a party has hung up here, because a node that took the call over cannot know that.
    /// Other endings, such as a media timeout, are not reported: they may only mean that the parties have moved to that
    /// node.
    pub(super) fn announce_hangup(&self) {
        if self.call.is_ended_by_party() {
            self.here.takeover.announce_hangup(self.here, self.id, true);
        }
    }

    /// Keeps a 487 that another node's takeover may have caused, and returns any other message. Passing it on would
    /// fail the call that the other node is connecting.
    pub(super) fn hold_cancellation(&mut self, now: Now, message: Message, flow: Flow) -> Option<Message> {
        if !self.call.is_cancelled_elsewhere(&message) || self.permission(now) == SendPermission::Free {
            return Some(message);
        }
        if let Some(session) = self.slot.media() {
            self.here.effects.media.relay.command_engine(session, relay::MediaEngineCommand::Configure(None));
        }
        self.memory.cancelled.get_or_insert_with(|| Box::new((message, flow, now.mono + CANCELLED_CALL_OWNER_TIMEOUT)));
        None
    }

    /// Suspends the timers of a call with such a 487 until it is known to be this node's. Returns whether it did.
    pub(super) fn awaits_owner(&mut self, now: Now, message: &CallMessage) -> bool {
        let Some(cancelled) = self.memory.cancelled.take_if(|_| matches!(message, CallMessage::Timer)) else {
            return false;
        };
        if self.permission(now) == SendPermission::Free || self.call.is_set_up() {
            self.input(now, Input::Message { message: cancelled.0, flow: cancelled.1 });
            return false;
        }
        if now.mono >= cancelled.2 {
            self.give_up(now);
        } else {
            self.memory.cancelled = Some(cancelled);
            self.arm(now, Some(now.mono + SEND_PERMISSION_POLL_INTERVAL));
        }
        true
    }

    pub(super) fn note_stall(&mut self, now: Now) {
        if let Some(began) = self.here.stall.recent_start(now.mono).filter(|_| self.slot.stage() == CallStage::Live) {
            self.here.contexts.with(|cx| self.call.note_stall(cx, now, began));
            self.store_row_revisions(now);
            self.here.takeover.start_audio_watch();
        }
    }

    pub(super) fn watch_audio(&mut self, now: Now, quiet: [Option<Duration>; 2]) {
        let permission = self.permission(now);
        let node = if permission == SendPermission::Free {
            self.here.takeover.connectivity(self.here, now.mono)
        } else {
            NodeConnectivity::CutOff
        };
        // Right after a stall, the relay reads packets that have waited in its sockets.
        if permission != SendPermission::Mute || self.here.stall.recent_start(now.mono).is_none() {
            self.here.contexts.with(|cx| self.call.watch_audio(cx, now, quiet, node));
            self.store_row_revisions(now);
        }
    }

    /// Stores where the billed time stops, even while the call may not send. Otherwise a crash would bill the wait.
    fn store_row_revisions(&mut self, now: Now) {
        while self.slot.stage() == CallStage::Live
            && let Some(revision) = self.call.poll_row_revision()
        {
            self.perform(now, revision);
        }
    }

    /// Whether the call's former node may still serve it, and no party has responded to this one.
    pub(super) fn is_tentative(&self) -> bool {
        self.slot.replica(|replica| replica.tentative_since.is_some())
    }

    /// Leaves the call and its CDR to its former node.
    pub(super) fn yield_call(&mut self) {
        self.over = true;
        self.carried(false);
        check_stored(self.here.effects.records.discard(self.id));
        metrics::counter!("tandem_takeover_calls_total", "result" => "yielded").increment(1);
    }
}
