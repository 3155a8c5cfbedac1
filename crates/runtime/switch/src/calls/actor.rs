//! The actor of one call. It represents the call in the supervision tree and processes the messages in its mailbox.
//!
//! The call itself lives in its slot ([`super::slot`]), and a message that finds it idle is handled on the receiving
//! thread. A panic fails the actor regardless of which thread ran the turn.

use super::Calls;
use super::call_ref::CallRef;
use super::message::{CallActorMessage, CallMessage};
use super::slot::CallSlot;
use super::turn::{CallMessageOutcome, CallTurn, CallTurnRunner};
use ::call::{Call, CallId, Input};
use bytes::Bytes;
use primitives::clock::Instant;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::sync::Arc;

/// A call's identity and the context for processing its inputs.
pub(super) struct CallContext {
    pub(super) id: CallId,
    pub(super) slot: Arc<CallSlot>,
    pub(super) calls: Arc<Calls>,
}

/// How a call begins.
pub(super) enum CallStart {
    /// A new call. Its INVITE follows as the actor's first message.
    Invite,
    /// A call that has panicked. It is restored from its last checkpoint, taken at `written`, only to be ended.
    Clear { checkpoint: Bytes, written: Instant },
    /// A call taken over from a failed node. `alive` is when that node was last known to carry it. The channels that
    /// the call holds are already recorded in its `CallSlot`.
    TakeOver { call: Box<Call>, alive: Instant },
}

/// The actor that processes one call's mailbox.
pub(super) struct CallActor;

/// The state of a call's actor: a reference to the call.
pub(super) struct CallActorState {
    id: CallId,
    call_ref: CallRef,
    calls: Arc<Calls>,
}

impl Actor for CallActor {
    type Msg = CallActorMessage;
    type State = CallActorState;
    type Arguments = (CallContext, CallStart);

    async fn pre_start(
        &self,
        myself: ActorRef<CallActorMessage>,
        (context, how): Self::Arguments,
    ) -> Result<CallActorState, ActorProcessingErr> {
        let now = supervise::now();
        let CallContext { id, slot, calls } = context;
        let held = CallActorState { id, call_ref: CallRef { actor: myself, slot }, calls };
        match how {
            // The call was created before its actor, so its INVITE does not wait for this.
            CallStart::Invite => Ok(held),
            CallStart::TakeOver { call, alive } => held.start_restored_call(call, |turn| turn.take_over(now, alive)),
            CallStart::Clear { checkpoint, written } => {
                let restored = held.calls.contexts.restore_call(&checkpoint, now.mono.since(written), now);
                let call = restored.inspect_err(|_| held.calls.remove_failed_call(id, &held.call_ref.slot))?;
                let hangup = CallMessage::Input(Box::new(Input::Hangup { reason: "internal_error" }));
                held.start_restored_call(Box::new(call), |turn| turn.process_message(now, hangup))
            }
        }
    }

    async fn handle(
        &self,
        _: ActorRef<CallActorMessage>,
        mail: CallActorMessage,
        held: &mut CallActorState,
    ) -> Result<(), ActorProcessingErr> {
        let taken = match mail {
            CallActorMessage::Call(message) => held.turn_runner().process_message(*message),
            CallActorMessage::Failed(why) => CallMessageOutcome::Failed(why),
        };
        held.call_ref.slot.uncount_queued_message();
        match taken {
            CallMessageOutcome::Failed(why) => Err(why.into()),
            CallMessageOutcome::Done | CallMessageOutcome::Vacant(_) => Ok(()),
        }
    }
}

impl CallActorState {
    /// Lets `take` process the first input of a restored call. If that panics, the call is simply removed, because its
    /// supervisor has not seen it yet.
    fn start_restored_call(
        self,
        call: Box<Call>,
        take: impl FnOnce(&mut CallTurn<'_>),
    ) -> Result<Self, ActorProcessingErr> {
        self.turn_runner()
            .start_restored_call(call, take)
            .inspect_err(|_| self.calls.remove_failed_call(self.id, &self.call_ref.slot))?;
        Ok(self)
    }

    fn turn_runner(&self) -> CallTurnRunner<'_> {
        CallTurnRunner { id: self.id, slot: &self.call_ref.slot, actor: Some(&self.call_ref.actor), calls: &self.calls }
    }
}
