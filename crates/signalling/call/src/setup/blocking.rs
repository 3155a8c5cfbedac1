//! `603 Network Blocked` (ATIS-1000099): tells a caller that a network blocked its call, and where to object.

use crate::capabilities::NETWORK_BLOCKED_PHRASE;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use schema::E164;
use sip::{Message, status};

/// Whether a response says that a network blocked the call. It must reach the caller, and the call must not be routed
/// around the block.
pub(crate) fn is_blocked(response: &Message) -> bool {
    response.code() == Some(status::DECLINE)
        && response.reason_phrase().trim_ascii().eq_ignore_ascii_case(NETWORK_BLOCKED_PHRASE)
}

/// The Reason header for our own rejection with `code`, if that blocks the call and a screen has `redress`.
pub(crate) fn blocking_reason_header(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    code: u16,
) -> Option<String> {
    // Once a call is routed, a 603 is a callee's.
    if code != status::DECLINE || core.setup.route.is_some() {
        return None;
    }
    let redress = context.view.redress()?;
    let caller = core.caller.as_deref()?;
    let is_terminating = E164::dialled(&caller.called).is_some_and(|number| context.view.number(number).is_some());
    let is_transit = caller.source.trunk().is_some_and(|trunk| trunk.is_trusted());
    // The locations of Q.850 (RFC 8606).
    let location = match (is_terminating, is_transit) {
        (true, _) => "RLN",
        (false, true) => "TN",
        (false, false) => "LN",
    };
    let tel = redress.tel.map(|tel| tel.to_string());
    let contacts =
        [(";url=", redress.url.as_deref()), (";tel=", tel.as_deref()), (";email=", redress.email.as_deref())];
    let contacts: String = contacts.into_iter().filter_map(|(name, value)| Some([name, value?])).flatten().collect();
    Some(format!("SIP;cause=603;text=\"v=analytics1{contacts}\";location={location}"))
}
