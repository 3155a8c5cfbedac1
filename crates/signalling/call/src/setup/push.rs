//! Holds back the INVITE to a sleeping app until a push notification has woken it (RFC 8599 §5.6.2).
//!
//! The waiting app is an ordinary branch of its attempt that has no transaction yet, so the user's other phones ring
//! meanwhile. A node that takes over looks the contacts up again, and sends another push.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::effect::Effect;
use crate::inquiry::{ExternalQuery, PushRequest};
use crate::setup::early_media;
use routing::AttemptTarget;
use sip::push::PushAddress;

/// Asks for the attempt's first hop to be woken; `None` if that needs no push, or no gateway can send one. The reply
/// has the ID `attempt.client`.
pub(super) fn request_push(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
) -> Option<()> {
    let (AttemptTarget::User(user), Some(hop)) = (&attempt.plan.target, attempt.hops.front()) else { return None };
    context.view.tables().push_gateway(user, PushAddress::of(hop.uri.as_deref()?)?.provider)?;
    let caller = attempt.forwarding_or_transferring_caller().or(core.caller.as_deref())?;
    let is_shown = !caller.requests_privacy
        && caller.identity.shown_to(caller.source.to_routing_origin(), &attempt.plan).is_some();
    let call_id = attempt.call_id.clone();
    let caller = is_shown.then(|| attempt.caller_out.clone());
    let inquiry = ExternalQuery::Push(Box::new(PushRequest { user: user.clone(), hop: hop.clone(), call_id, caller }));
    attempt.client = core.allocate_transaction_number();
    core.effects.push_back(Effect::Inquire { id: attempt.client, inquiry: Box::new(inquiry) });
    // Waking takes seconds, and a caller that hears nothing hangs up.
    if core.setup.invite.is_some() && core.caller.as_ref().is_some_and(|caller| !caller.has_dialog) {
        early_media::send_own_180(core, context);
        early_media::start_ringback(core, context);
    }
    Some(())
}
