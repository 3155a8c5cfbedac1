//! Keeps the transferor's leg while the transferor is notified of the transfer's result. The transferor sends BYE
//! itself, as user agents do after a successful NOTIFY (RFC 5589 §6), or gets our BYE once that NOTIFY is answered or
//! times out.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::pending::Transferor;
use crate::core::transactions::RequestPurpose;
use crate::effect::{CheckpointKind, Effect};
use primitives::clock::Instant;
use sip::{Message, Method, status};

/// Returns whether `message` is a BYE from the detached transferor, and if so answers it and drops the leg.
pub(crate) fn answer_bye(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    server: u32,
    message: &Message,
) -> bool {
    let is_its = core
        .change
        .transferor
        .as_ref()
        .is_some_and(|it| message.method() == Method::Bye && it.leg.dialog.matches(message));
    if is_its {
        core.respond_with_status(context, server, status::OK);
        core.change.transferor = None;
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
    is_its
}

/// When the transferor's leg must be ended: immediately, if it still exists and no NOTIFY is pending.
pub(crate) fn poll_timeout(core: &CommonState) -> Option<Instant> {
    (core.change.transferor.is_some() && !is_notified(core)).then_some(Instant::ORIGIN)
}

fn is_notified(core: &CommonState) -> bool {
    core.transactions
        .clients
        .iter()
        .any(|client| client.purpose == RequestPurpose::Notify && client.awaits_final_response())
}

/// Ends the transferor's leg unless a NOTIFY is pending.
pub(crate) fn end_leg_unless_notifying(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    if core.change.transferor.is_some() && !is_notified(core) {
        end_now(core, context);
        // A takeover would otherwise send the BYE again.
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
}

/// Ends the transferor's leg, even if a NOTIFY is pending.
pub(crate) fn end_now(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    let Some(Transferor { side, leg, credentials }) = core.change.transferor.take().map(|boxed| *boxed) else { return };
    core.send_request_on_detached_leg(context, (side, leg), (Method::Bye, RequestPurpose::FireAndForget), credentials);
}
