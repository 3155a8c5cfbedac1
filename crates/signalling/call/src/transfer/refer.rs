//! In-dialog REFER (RFC 3515): parsing, validation and the choice of policy.
//!
//! `pass` forwards the request to the other leg, whose party performs the transfer (`passing.rs`). `refuse` responds
//! with 603. `follow` makes the switch perform the transfer (`state/transferring.rs`). A REFER that names another call
//! of ours (`attended.rs`) is never forwarded, because only this switch knows that dialog.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::emergency::names_emergency_call;
use crate::effect::MediaSide;
use crate::identity::numbers;
use crate::setup::gate;
use schema::Referral;
use sip::addr::NameAddr;
use sip::uri::unescape;
use sip::{Message, Name, status};

/// A parsed REFER.
#[derive(Clone, Debug)]
pub(crate) struct ReferRequest {
    /// The number or name to call, as Refer-To has it.
    pub(crate) number: String,
    /// The dialog that the new call is to replace (RFC 3891), as a header value.
    pub(crate) replaces: Option<String>,
    /// Whether the REFER's sender wants progress notifications (RFC 4488).
    pub(crate) subscribes: bool,
    /// Referred-By, to be copied (RFC 3892 §2.3).
    pub(crate) referred_by: Option<Box<str>>,
}

/// Parses and validates a REFER from the party on `by`, or returns the status that rejects it.
pub(crate) fn parse_refer(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    by: MediaSide,
    message: &Message,
) -> Result<ReferRequest, u16> {
    // RFC 3515 §2.4.2: exactly one Refer-To.
    let mut targets = message.lines(Name::ReferTo);
    let target = targets.next().and_then(NameAddr::parse).ok_or(status::BAD_REQUEST)?;
    if targets.next().is_some() || message.lines(Name::ReferredBy).nth(1).is_some() {
        return Err(status::BAD_REQUEST);
    }
    let uri = target.parsed_uri().ok_or(status::BAD_REQUEST)?;
    if uri.params.get("method").is_some_and(|method| !method.eq_ignore_ascii_case("INVITE")) {
        return Err(status::DECLINE);
    }
    let replaces =
        uri.header_values("Replaces").next().map(|value| unescape(value).ok_or(status::BAD_REQUEST)).transpose()?;
    let number = match core.party_on_side(by) {
        _ if uri.is_emergency() => Some(target.uri.to_owned()),
        Some(sender) => numbers::target_of_uri(context.view, sender.to_routing_origin(), &uri),
        None => uri.number(),
    };
    let number = number.filter(|number| !number.is_empty()).ok_or(status::NOT_FOUND)?;
    let subscribes = !message.get_other("Refer-Sub").is_some_and(|value| value.trim().starts_with("false"));
    let referred_by = message.get(Name::ReferredBy).map(Box::from);
    Ok(ReferRequest { number, replaces, subscribes, referred_by })
}

/// Accepts a REFER by responding with 202.
pub(crate) fn accept_refer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    server: u32,
    by: MediaSide,
    asked: &ReferRequest,
) {
    let contact = core.build_leg_contact(context, &core.leg_pairs[0].leg(by).flow, by);
    core.respond_with_headers(context, server, status::ACCEPTED, |reply| {
        reply.add(Name::Contact, contact);
        reply.add(Name::Allow, crate::capabilities::ALLOW_HEADER_VALUE);
        if !asked.subscribes {
            reply.add_as("Refer-Sub", "false");
        }
    });
}

/// The policy for a REFER from this side: that of the sending trunk. A SIP user has none, so its peer's trunk decides.
/// Between two SIP users the REFER is forwarded.
pub(crate) fn referral_policy(core: &CommonState, side: MediaSide) -> Referral {
    let of = |side| core.party_on_side(side).and_then(|party| party.trunk().map(|trunk| trunk.refer));
    of(side).or_else(|| of(side.other())).unwrap_or(Referral::Pass)
}

/// Whether a REFER from `side` is a transfer to an emergency service, which no policy refuses. An attended transfer may
/// be requested in either of its calls.
pub(crate) fn is_emergency(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    message: &Message,
) -> bool {
    let (Some(sender), Ok(ReferRequest { number, replaces, .. })) =
        (core.party_on_side(side), parse_refer(core, context, side, message))
    else {
        return false;
    };
    if replaces.is_some() {
        return core.has_emergency_exemption() || names_emergency_call(message);
    }
    gate::plan_target(core, context, &sender, &number).is_ok_and(|(_, plan)| plan.emergency && !plan.is_test)
}
