//! Emergency calls: the caller's location (RFC 6442), the callback number, and the recognition of callbacks.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::caller::Caller;
use crate::effect::Effect;
use crate::identity::numbers::is_own;
use crate::identity::source::Source;
use crate::message::pidf::{self, Attached};
use crate::note::Note;
use crate::record::EmergencyRole;
use routing::{Plan, View};
use schema::{E164, Location};
use sip::Message;
use std::time::Duration;
use trunk::Failure;

/// The CDR's address of a call whose INVITE has a location, which is passed on unread.
const SUPPLIED: &str = "caller-supplied";

/// Finds the location and the callback number of a call that was planned as an emergency call.
pub(crate) fn prepare(core: &mut Core, env: &Env<'_>, plan: &Plan) {
    let (Some(caller), Some(invite)) = (core.caller.as_deref_mut(), &core.invite) else { return };
    // A caller that may present any number must not get the address or the callbacks of another account.
    let own = caller.number().filter(|number| is_own(env.view, &caller.source, *number));
    let location = location(env.view, &caller.source, own).cloned();
    let callback = location.as_ref().and_then(|location| location.callback);
    let findings = caller.findings.get_or_insert_default();
    findings.set_emergency(if plan.is_test { EmergencyRole::Test } else { EmergencyRole::Call });
    findings.callback = callback.map(|number| number.to_string());
    if invite.get_other(pidf::GEOLOCATION).is_some() {
        SUPPLIED.clone_into(&mut findings.address);
    } else if let Some(location) = &location {
        (findings.address, findings.civic) = (location.to_string(), pidf::civic_address(location));
    }
    let address = if findings.address.is_empty() { "none" } else { &findings.address };
    let what = format!("emergency location: {address}").into();
    present_callback(caller);
    core.note(Note::Found { what });
    if let Some(number) = callback.or(own).filter(|_| plan.callback_minutes > 0) {
        let period = Duration::from_secs(60 * u64::from(plan.callback_minutes));
        core.out.push_back(Effect::ExpectCallback { number, period });
    }
}

/// The location of a SIP user, or else that of the DID that the caller presents.
fn location<'a>(view: &'a View, source: &'a Source, own: Option<E164>) -> Option<&'a Location> {
    let of_user = if let Source::User(user) = source { user.location.as_deref() } else { None };
    of_user.or_else(|| view.number(own?)?.location.as_deref())
}

/// Replaces the caller ID with the callback number, if the call has one.
pub(crate) fn present_callback(caller: &mut Caller) {
    let Some(number) = caller.findings.as_ref().and_then(|findings| findings.callback.clone()) else { return };
    let identity = &mut caller.identity;
    (identity.from, identity.asserted, identity.privacy) = (Some(number.clone()), Some(number), false);
    caller.hidden = false;
}

/// Adds the caller's location to the body of an attempt's INVITE, if there is one to add. `content` is its type and
/// bytes.
pub(crate) fn attach(env: &Env<'_>, caller: &Caller, attempt: &Try, content: (&str, &[u8])) -> Option<Attached> {
    let findings = caller.findings.as_ref().filter(|findings| !findings.civic.is_empty())?;
    let is_accepted = attempt.plan.target.trunk().is_some() && !omits_location(caller, attempt);
    is_accepted.then(|| pidf::attach(&findings.civic, &attempt.call_id, env.now.wall, content))
}

/// Whether an attempt's trunk has rejected the call's location, and now gets only the SDP.
pub(crate) fn omits_location(caller: &Caller, attempt: &Try) -> bool {
    let (Some(findings), Some(trunk)) = (&caller.findings, attempt.plan.target.trunk()) else { return false };
    findings.without_location.iter().any(|name| **name == *trunk.name)
}

/// Whether an attempt is to be repeated without the location, because its trunk rejects it: with 415 for
/// the multipart body, 424 for the location (RFC 6442 §4.3), or 400, 413, 488 or 513 for want of better. Reaching the
/// emergency service matters more than the address.
pub(crate) fn drops_location(caller: &mut Caller, attempt: &Try, failure: Failure) -> bool {
    let located =
        caller.findings.as_mut().filter(|findings| !findings.civic.is_empty() || findings.address == SUPPLIED);
    let Some(findings) = located else { return false };
    let Some(trunk) = attempt.plan.target.trunk().map(|trunk| trunk.name.to_string()) else { return false };
    let is_new =
        matches!(failure.code(), 400 | 413 | 415 | 424 | 488 | 513) && !findings.without_location.contains(&trunk);
    findings.without_location.extend(is_new.then_some(trunk));
    is_new
}

/// Marks a new call that may be a callback from an emergency service. Most such calls look like any other, so every
/// call from another account's trunk counts while the DID expects one. A trunk that takes our emergency calls may also
/// mark a callback itself (RFC 7090 §4).
pub(crate) fn recognise_callback(env: &Env<'_>, caller: &mut Caller, invite: &Message) {
    let (view, Some(trunk)) = (env.view, caller.source.trunk()) else { return };
    let Some(did) = caller.called.parse().ok().and_then(|number| view.number(number)) else { return };
    let is_marked = || {
        let mut entries = view.tables().screens().values().flat_map(|screen| &screen.emergency);
        invite.get_other("Priority").is_some_and(|priority| priority.trim().eq_ignore_ascii_case("psap-callback"))
            && entries.any(|entry| entry.trunks.contains(&trunk.name))
    };
    let is_outside = trunk.tested().is_none() && (trunk.account.is_none() || trunk.account != did.account);
    let is_callback = env.settings.callbacks.expects(env.now.mono, did.number) || is_marked();
    if is_callback && is_outside && !view.is_suspended(trunk.account.as_ref()) {
        caller.findings.get_or_insert_default().set_emergency(EmergencyRole::Callback);
    }
}
