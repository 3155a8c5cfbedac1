//! A call that is over but for what comes again: retransmissions, and the late answer of another fork.
//!
//! For nine seconds after its end a call still answers. Most of what it was made of is not needed for that, above all not
//! an actor with its mailboxes, and at a thousand calls a second nine thousand of them would lie in memory and be fetched
//! back into the caches only to be taken apart. So the actor goes at once, while it is still warm, and the pure call stays
//! in its slot, driven by whoever brings it a message or its alarm. It holds nothing, so it can ask for nothing.

use super::Calls;
use super::message::CallMessage;
use super::slot::{CallSlot, Rung};
use super::turn::{Taken, Turns};
use crate::transport::Handling;
use ::call::CallId;
use std::sync::Arc;

/// Handles a message for a call without an actor, on the thread that brings it.
///
/// A panic stays within the call, as it would with an actor: the call is forgotten. Its record is closed already.
pub(super) fn take(here: &Arc<Calls>, id: CallId, slot: &Arc<CallSlot>, message: CallMessage) {
    if let Taken::Failed(why) = (Turns { id, slot, actor: None, here }).take(message) {
        tracing::error!(call = %id, reason = %why, "call: an ended call panicked and was discarded");
        metrics::counter!("tandem_actor_restarts_total", "actor" => "call").increment(1);
    }
}

/// The wheel has rung for a call: wakes it if something is due.
pub(super) fn ring(here: &Arc<Calls>, id: CallId) {
    let Some(place) = here.directory.find(id) else { return };
    match place.slot().rung(supervise::now().mono) {
        Rung::Due => drop(place.hand(here, id, CallMessage::Alarm, Handling::Inline)),
        Rung::Later(at) => here.alarms.arm(at, id),
        Rung::Never => {}
    }
}
