//! In-dialog REFER (RFC 3515): parsing, validation and the choice of policy.
//!
//! `pass` forwards the request to the other leg, whose party performs the transfer (`passing.rs`). `refuse` responds
//! with 603. `follow` makes the switch perform the transfer (`state/transferring.rs`). A REFER that names another call
//! of ours (`attended.rs`) is never forwarded, because only this switch knows that dialog.

use crate::context::Env;
use crate::core::Core;
use crate::dialog::local;
use crate::dialog::replaces::replacement;
use crate::effect::MediaSide;
use crate::setup::gate;
use schema::Referral;
use sip::addr::NameAddr;
use sip::uri::unescape;
use sip::{Message, Name};

/// Options that a REFER may require of us.
const KNOWN_OPTIONS: [&str; 1] = ["norefersub"];

/// A parsed REFER.
#[derive(Clone, Debug)]
pub(crate) struct Asked {
    /// The number or name to call, as Refer-To has it.
    pub(crate) number: String,
    /// The dialog that the new call is to replace (RFC 3891), as a header value.
    pub(crate) replaces: Option<String>,
    /// Whether the REFER's sender wants progress notifications (RFC 4488).
    pub(crate) subscribes: bool,
    /// Referred-By, to be copied (RFC 3892 §2.3).
    pub(crate) referred_by: Option<Box<str>>,
}

/// Why a REFER is rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Refused {
    /// Rejected with this status code.
    Code(u16),
    /// Rejected with 420, because these option tags are unsupported.
    Unsupported(String),
}

/// Parses and validates a REFER, or returns why it must be rejected.
pub(crate) fn read(message: &Message) -> Result<Asked, Refused> {
    let unknown = |tag: &&str| !KNOWN_OPTIONS.iter().any(|known| known.eq_ignore_ascii_case(tag));
    let unknown: Vec<&str> = message.values(Name::Require).filter(unknown).collect();
    if !unknown.is_empty() {
        return Err(Refused::Unsupported(unknown.join(", ")));
    }
    // RFC 3515 §2.4.2: exactly one Refer-To.
    let mut targets = message.lines(Name::ReferTo);
    let target = targets.next().and_then(NameAddr::parse).ok_or(Refused::Code(400))?;
    if targets.next().is_some() || message.lines(Name::ReferredBy).nth(1).is_some() {
        return Err(Refused::Code(400));
    }
    let uri = target.parsed_uri().ok_or(Refused::Code(400))?;
    if uri.params.get("method").is_some_and(|method| !method.eq_ignore_ascii_case("INVITE")) {
        return Err(Refused::Code(603));
    }
    let replaces = replacement(uri.headers).map(|value| unescape(value).ok_or(Refused::Code(400))).transpose()?;
    let number = if uri.is_emergency() { Some(target.uri.to_owned()) } else { uri.number() };
    let number = number.filter(|number| !number.is_empty()).ok_or(Refused::Code(404))?;
    let subscribes = !message.get_other("Refer-Sub").is_some_and(|value| value.trim().starts_with("false"));
    let referred_by = message.get(Name::ReferredBy).map(Box::from);
    Ok(Asked { number, replaces, subscribes, referred_by })
}

/// Accepts a REFER by responding with 202.
pub(crate) fn accept(core: &mut Core, env: &Env<'_>, server: u32, by: MediaSide, asked: &Asked) {
    let flow = core.paths[0].leg(by).flow;
    if let Some(mut reply) = core.reply(server, 202, "") {
        reply.add(Name::Contact, core.contact(env, &flow, by));
        reply.add(Name::Allow, crate::capabilities::ALLOW);
        if !asked.subscribes {
            reply.add_as("Refer-Sub", "false");
        }
        core.respond(env, server, 202, reply.finish());
    }
}

/// Rejects a REFER.
pub(crate) fn refuse(core: &mut Core, env: &Env<'_>, server: u32, refused: Refused) {
    match refused {
        Refused::Code(code) => core.refuse(env, server, code),
        Refused::Unsupported(options) => local::refuse_extension(core, env, server, options),
    }
}

/// Whether another transfer, a re-INVITE or an ACK is pending, so that no transfer can start.
pub(crate) fn is_busy(core: &Core) -> bool {
    let is_acknowledged = core.tx.answers.iter().all(|answer| answer.machine.is_over());
    let is_replacing = core.replacement.as_ref().is_some_and(|pending| pending.former.is_some());
    is_replacing || core.transferor.is_some() || core.reinvite.is_some() || !is_acknowledged
}

/// The policy for a REFER from this side: that of the sending trunk. A SIP user has none, so its peer's trunk decides.
/// Between two SIP users the REFER is forwarded.
pub(crate) fn policy(core: &Core, side: MediaSide) -> Referral {
    let of = |side| core.party(side).and_then(|party| party.trunk().map(|trunk| trunk.refer));
    of(side).or_else(|| of(side.other())).unwrap_or(Referral::Pass)
}

/// Whether a REFER from `side` is a blind transfer to an emergency service, which no policy refuses.
pub(crate) fn is_emergency(core: &Core, env: &Env<'_>, side: MediaSide, message: &Message) -> bool {
    let (Some(sender), Ok(Asked { number, replaces: None, .. })) = (core.party(side), read(message)) else {
        return false;
    };
    gate::plan_target(core, env, &sender, &number).is_ok_and(|(_, plan)| plan.emergency && !plan.is_test)
}

/// The status for rejecting a REFER that arrives before the answer, when the switch has no call to transfer yet; `None`
/// if the policy is to forward it.
pub(crate) fn early_refusal(core: &Core, side: MediaSide) -> Option<u16> {
    match policy(core, side) {
        Referral::Pass => None,
        Referral::Refuse => Some(603),
        Referral::Follow => Some(491),
    }
}
