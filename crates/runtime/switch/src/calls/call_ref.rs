//! References to calls, and message delivery.
//!
//! Going through an actor's mailbox costs an allocation, a queue and a task wakeup, although the call is almost always
//! idle. So a message that finds the call idle is processed inline, on the receiving thread. Only messages that arrive
//! during a turn, or while others are queued, go to the mailbox, which preserves order.

use super::Calls;
use super::lingering;
use super::message::{CallActorMessage, CallMessage};
use super::slot::CallSlot;
use super::turn::{CallMessageOutcome, CallTurnRunner};
use crate::transport::DispatchMode;
use ::call::CallId;
use ractor::{ActorRef, MessagingErr};
use std::sync::Arc;

/// A reference to a call that has an actor.
#[derive(Clone)]
pub struct CallRef {
    /// The call's actor.
    pub actor: ActorRef<CallActorMessage>,
    /// The call's state, which outlives its actor.
    pub slot: Arc<CallSlot>,
}

impl CallRef {
    /// Queues a message in the call's mailbox; returns `false` if the call is gone or the mailbox is full. The limit
    /// applies only to SIP messages and summary requests: timers and effect results are never dropped, because the call
    /// requested them.
    pub fn cast(&self, message: CallMessage) -> bool {
        self.try_cast(message).is_ok()
    }

    /// Queues a message like [`Self::cast`]. The error holds the message if the call's actor has stopped, and `None` if
    /// the message was dropped.
    fn try_cast(&self, message: CallMessage) -> Result<(), Option<CallMessage>> {
        if !self.slot.count_queued_message(matches!(message, CallMessage::Sip { .. } | CallMessage::Show(_))) {
            metrics::counter!("tandem_queue_full_total", "queue" => "call").increment(1);
            return Err(None);
        }
        let sent = self.actor.cast(CallActorMessage::Call(Box::new(message)));
        sent.inspect_err(|_| self.slot.uncount_queued_message()).map_err(|error| match error {
            MessagingErr::SendErr(CallActorMessage::Call(message)) => Some(*message),
            MessagingErr::SendErr(CallActorMessage::Failed(_))
            | MessagingErr::ChannelClosed
            | MessagingErr::InvalidActorType => None,
        })
    }
}

/// A call's directory entry.
#[derive(Clone)]
pub enum CallDirectoryEntry {
    /// A call with an actor.
    Actor(CallRef),
    /// An ended call without an actor, which only handles retransmissions.
    Lingering(Arc<CallSlot>),
}

impl CallDirectoryEntry {
    /// The call's actor reference, if it has one.
    #[must_use]
    pub fn actor(&self) -> Option<&CallRef> {
        match self {
            Self::Actor(call) => Some(call),
            Self::Lingering(_) => None,
        }
    }

    /// The call's slot, which outlives its actor.
    pub(crate) fn slot(&self) -> &CallSlot {
        match self {
            Self::Actor(call) => &call.slot,
            Self::Lingering(slot) => slot,
        }
    }

    /// Delivers a message; returns `false` if it is dropped. With inline handling, an idle call processes it
    /// immediately, so the caller must not hold a lock or be processing any call's input.
    pub fn deliver_message(
        &self,
        calls: &Arc<Calls>,
        id: CallId,
        message: CallMessage,
        dispatch_mode: DispatchMode,
    ) -> bool {
        match self {
            Self::Lingering(slot) => {
                lingering::handle_message(calls, id, slot, message);
                true
            }
            Self::Actor(call) if dispatch_mode == DispatchMode::Inline && call.slot.claim_if_idle() => {
                process_on_this_thread(calls, id, call, message)
            }
            Self::Actor(call) => queue_in_mailbox(calls, id, call, message),
        }
    }
}

/// Queues a message in a call's mailbox, and returns `false` if it is dropped. If the call has just ended and its actor
/// has stopped, the message is handled on this thread instead.
fn queue_in_mailbox(calls: &Arc<Calls>, id: CallId, call: &CallRef, message: CallMessage) -> bool {
    let Err(refused) = call.try_cast(message) else { return true };
    match (refused, calls.directory.find_call(id)) {
        (Some(message), Some(CallDirectoryEntry::Lingering(slot))) => {
            lingering::handle_message(calls, id, &slot, message);
            true
        }
        (_, Some(_) | None) => false,
    }
}

/// Processes a message for an idle call on the current thread. The message must already be included in the call's count
/// of pending messages.
fn process_on_this_thread(calls: &Arc<Calls>, id: CallId, call: &CallRef, message: CallMessage) -> bool {
    let taken = CallTurnRunner { id, slot: &call.slot, actor: Some(&call.actor), calls }.process_message(message);
    call.slot.uncount_queued_message();
    match taken {
        CallMessageOutcome::Done => true,
        // The actor has not started the call yet, or it has just failed, ended or moved; leave it to the actor.
        CallMessageOutcome::Vacant(message) => queue_in_mailbox(calls, id, call, message),
        CallMessageOutcome::Failed(why) => {
            let is_sent =
                call.slot.count_queued_message(false) && call.actor.cast(CallActorMessage::Failed(why)).is_ok();
            if !is_sent {
                calls.remove_failed_call(id, &call.slot);
            }
            true
        }
    }
}
