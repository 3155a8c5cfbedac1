//! Calls that have ended but still handle retransmissions and late answers from other forks.
//!
//! A call keeps responding for nine seconds after it ends. That needs little state and no actor or mailboxes, and at
//! 1,000 CPS, 9,000 idle actors would occupy memory and be reloaded into the CPU cache only to be destroyed. So the
//! actor is stopped immediately, while still cached, and the state machine stays in its slot, driven by whichever
//! thread delivers a message or timer. It holds no resources and requests none.

use super::Calls;
use super::message::CallMessage;
use super::slot::CallSlot;
use super::timer::CallTimerStatus;
use super::turn::{CallMessageOutcome, CallTurnRunner};
use crate::transport::DispatchMode;
use ::call::CallId;
use std::sync::Arc;

/// Handles a message for a call without an actor, on the calling thread.
///
/// A panic is contained, as it would be with an actor, and the call is removed. Its CDR is already closed.
pub(super) fn handle_message(calls: &Arc<Calls>, id: CallId, slot: &Arc<CallSlot>, message: CallMessage) {
    if let CallMessageOutcome::Failed(why) = (CallTurnRunner { id, slot, actor: None, calls }).process_message(message)
    {
        tracing::error!(call = %id, reason = %why, "call: panic in an ended call that was kept to answer retransmissions; its state is discarded");
        supervise::worker_failed("call");
    }
}

/// Handles a call's timer, waking the call if its deadline has passed.
pub(super) fn handle_timer(calls: &Arc<Calls>, id: CallId) {
    let Some(place) = calls.directory.find_call(id) else { return };
    match place.slot().with_timer(|timer| timer.on_entry_fired(supervise::now().mono)) {
        CallTimerStatus::Due => drop(place.deliver_message(calls, id, CallMessage::Timer, DispatchMode::Inline)),
        CallTimerStatus::Later(at) => calls.timers.arm_timer(at, id),
        CallTimerStatus::Obsolete => {}
    }
}
