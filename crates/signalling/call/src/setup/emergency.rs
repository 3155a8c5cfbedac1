//! Emergency calls: the caller's location (RFC 6442) and callback number, the retries of the INVITE, and
//! the recognition of callbacks.

mod default_did;

use crate::callbacks::EmergencyCaller;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::effect::{Effect, MediaSide};
use crate::identity::numbers::{self, is_own_number};
use crate::identity::source::TrunkOrUser;
use crate::message::pidf::{self, LocationBody};
use crate::note::TraceNote;
use crate::record::{EmergencyRole, Findings};
use routing::{PlannedAttempts, View};
use schema::{Destination, E164, Location};
use sip::{Message, status};
use std::borrow::Cow;
use std::time::Duration;
use trunk::AttemptFailure;

/// The CDR's address of a call whose INVITE has a location, which is passed on unread.
const CDR_LOCATION_CALLER_SUPPLIED: &str = "caller-supplied";

/// Where an emergency caller is, and how to call it back.
struct EmergencyCallerSite {
    party: Destination,
    location: Option<Location>,
    number: Option<E164>,
    /// `number` leads back to the caller, so calls to it may be callbacks.
    expects_callback: bool,
}

impl EmergencyCallerSite {
    /// The site of a party that `presented` a number, which its caller ID policy turned into `shown`.
    fn of_party(view: &View, source: &TrunkOrUser, presented: Option<E164>, shown: Option<E164>) -> Self {
        let (of_user, default) = match source {
            TrunkOrUser::User(user) => (user.location.as_deref(), user.caller),
            TrunkOrUser::Trunk(trunk) => (None, trunk.ingress.as_ref().and_then(|ingress| ingress.default_caller)),
        };
        let of_did = |number: E164| did_location(view, source, default, number);
        // The policy may have replaced a branch office's DID with the main number.
        let candidates = [if shown == default { None } else { shown }, presented];
        let did = candidates.into_iter().flatten().find(|number| of_did(*number).is_some());
        let number = did.or(shown).or(default).or_else(|| main_number(view, source));
        let location = of_user
            .or_else(|| did.and_then(of_did))
            .or_else(|| source.trunk()?.location.as_deref())
            .or_else(|| number.into_iter().chain(default).find_map(of_did));
        let of_account = view.account(&source.account_name()).and_then(|account| account.location.as_deref());
        let chosen = if number.is_none() { default_did::choose_did(view, source, location, of_account) } else { None };
        let (number, location) = chosen.map_or((number, location), |(did, at)| (Some(did), location.or(at)));
        let location = location.or(of_account);
        let callback = location.and_then(|location| location.callback);
        let expects_callback = callback.is_some() || number.is_some_and(|number| is_own_number(view, source, number));
        Self {
            party: source.to_did_destination(),
            location: location.cloned(),
            number: callback.or(number),
            expects_callback,
        }
    }

    /// Stores the site in `caller`, and expects a callback. `is_supplied` means that the INVITE has its own location.
    fn apply_and_expect_callback(
        self,
        core: &mut CommonState,
        caller: &mut Caller,
        plan: &PlannedAttempts,
        is_supplied: bool,
    ) {
        let findings = caller.findings.get_or_insert_default();
        findings.set_emergency(if plan.is_test { EmergencyRole::Test } else { EmergencyRole::Call });
        findings.callback = self.number.map(|number| number.to_string());
        if is_supplied {
            CDR_LOCATION_CALLER_SUPPLIED.clone_into(&mut findings.address);
        } else if let Some(location) = &self.location {
            findings.address = location.to_string();
            findings.civic = pidf::civic_address(location);
        }
        let address = if findings.address.is_empty() { "none" } else { &findings.address };
        core.add_trace_note(TraceNote::Found { what: format!("emergency location: {address}").into() });
        present_callback(caller);
        if let Some(number) = self.number
            && self.expects_callback
            && plan.callback_minutes > 0
        {
            let period = Duration::from_secs(60 * u64::from(plan.callback_minutes));
            let side = crate::effect::SIDES
                .into_iter()
                .find(|side| core.party_on_side(*side).is_some_and(|it| it.to_did_destination() == self.party));
            let device = Some(side.and_then(|side| core.leg(side)).map_or(caller.flow, |leg| leg.flow).remote);
            let caller = EmergencyCaller { number, party: self.party.to_string(), device };
            core.effects.push_back(Effect::ExpectCallback { caller, period });
        }
    }
}

/// The location of the DID `number`, if it can be that of the caller `source`, whose default caller ID is `default`.
fn did_location<'v>(view: &'v View, source: &TrunkOrUser, default: Option<E164>, number: E164) -> Option<&'v Location> {
    // A caller that may present any number must not get the address or the callbacks of another account.
    if !is_own_number(view, source, number) {
        return None;
    }
    let did = view.number(number)?;
    let caller = source.to_did_destination();
    // A central PBX serves several sites, and tells them apart by the DIDs that lead to it.
    if did.to == caller {
        return did.location.as_deref();
    }
    // A branch office may present the company's main number, whose address is the head office's.
    if source.trunk().is_some_and(|trunk| trunk.location.is_some()) {
        return None;
    }
    let leads_to_other_party = matches!(did.to, Destination::Trunk(_) | Destination::User(_));
    let default_did = default.and_then(|default| view.number(default));
    if leads_to_other_party && default_did.is_some_and(|own| own.to == caller && own.location.is_some()) {
        return None;
    }
    did.location.as_deref()
}

/// The `default_caller` of the trunks of a party's account, unless they have different ones.
fn main_number(view: &View, source: &TrunkOrUser) -> Option<E164> {
    let account = source.to_routing_origin().account()?;
    let trunks = view.trunks().filter(|trunk| trunk.account.as_ref() == Some(account));
    let mut defaults = trunks.filter_map(|trunk| trunk.ingress.as_ref()?.default_caller);
    defaults.next().filter(|first| defaults.all(|other| other == *first))
}

/// Finds the location and the callback number of a call that was planned as an emergency call.
pub(crate) fn prepare_call(core: &mut CommonState, context: &NodeContextWithTime<'_>, plan: &PlannedAttempts) {
    let Some(invite) = core.setup.invite.clone() else { return };
    let Some(mut caller) = core.caller.take() else { return };
    let presented = numbers::presented_number(context, &caller.source, &invite).and_then(|number| number.parse().ok());
    let site = EmergencyCallerSite::of_party(context.view, &caller.source, presented, caller.presented_number());
    site.apply_and_expect_callback(core, &mut caller, plan, pidf::conveys_location(&invite));
    core.caller = Some(caller);
    core.renew_callers_tag();
}

/// Like [`prepare_call`], for a transfer by `payer` on side `by`. `known_as` has the numbers of legs A and B. The site
/// is the remaining party's if that is a colleague with a location, or else the transferor's.
pub(crate) fn prepare_transfer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    plan: &PlannedAttempts,
    payer: &mut Caller,
    by: MediaSide,
    known_as: &[Option<String>; 2],
) {
    let number = |party: &TrunkOrUser, side: MediaSide| -> Option<E164> {
        trunk::translate::shown(known_as[side.index()].as_ref()?, &numbers::notation_of_party(context, party))?
            .parse()
            .ok()
    };
    // The transferor's CDR shows the address, so it must not be another account's.
    let colleague = core.party_on_side(by.other()).filter(|party| party.account_name() == payer.source.account_name());
    let site = colleague
        .map(|party| EmergencyCallerSite::of_party(context.view, &party, None, number(&party, by.other())))
        .filter(|site| site.location.is_some() && site.expects_callback)
        .unwrap_or_else(|| {
            EmergencyCallerSite::of_party(
                context.view,
                &payer.source,
                number(&payer.source, by),
                payer.presented_number(),
            )
        });
    store_transfer(core, site, payer, plan);
}

/// Like [`prepare_call`], for a callee's 3xx that names an emergency number. The site is that of `originator`, which
/// placed the call, because the callee is not a party to it.
pub(crate) fn prepare_redirect(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    plan: &PlannedAttempts,
    originator: &TrunkOrUser,
) {
    let Some(caller) = core.caller.as_deref() else { return };
    // The call's other attempts keep the caller's own identity.
    let mut caller = Caller { findings: None, ..caller.clone() };
    let site = EmergencyCallerSite::of_party(context.view, originator, None, caller.presented_number());
    store_transfer(core, site, &mut caller, plan);
}

/// Stores the details of an emergency leg that the caller has not dialled. `payer` is that leg's caller.
fn store_transfer(core: &mut CommonState, site: EmergencyCallerSite, payer: &mut Caller, plan: &PlannedAttempts) {
    site.apply_and_expect_callback(core, payer, plan, false);
    if let Some(caller) = &mut core.caller {
        let findings = caller.findings.get_or_insert_default();
        findings.transfer = payer.findings.take();
        findings.transfer_number = plan.attempts.first().map(|first| first.called.to_string()).unwrap_or_default();
        findings.transfer_attempts.retain(|attempt| core.resources.egress_target_of_attempt(*attempt).is_some());
        findings.without_location.clear();
    }
}

/// Presents the callback number, if the call has one. A caller cannot withhold it from the emergency service.
pub(crate) fn present_callback(caller: &mut Caller) {
    let Some(number) = caller.findings.as_ref().and_then(|findings| findings.callback.clone()) else { return };
    let identity = &mut caller.identity;
    identity.from = Some(number.clone());
    identity.asserted = Some(number);
    identity.privacy = false;
    identity.extension = None;
    caller.requests_privacy = false;
}

/// `caller` as an attempt presents it: with the callback number if a 3xx has made it an emergency call.
pub(crate) fn caller_as_presented<'c>(
    core: &CommonState,
    caller: &'c Caller,
    attempt: &CallAttempt,
) -> Cow<'c, Caller> {
    let findings = core.caller.as_deref().unwrap_or(caller).findings.as_ref();
    let Some(findings) = findings.and_then(|findings| findings.of_transfer(attempt.number)) else {
        return Cow::Borrowed(caller);
    };
    let mut shown = Caller { findings: Some(Box::new(findings.clone())), ..caller.clone() };
    present_callback(&mut shown);
    Cow::Owned(Caller { findings: caller.findings.clone(), ..shown })
}

/// The details of an attempt of the call that `caller` placed.
fn findings_of<'c>(caller: &'c Caller, attempt: &CallAttempt) -> Option<&'c Findings> {
    caller.findings.as_deref().map(|findings| findings.of_transfer(attempt.number).unwrap_or(findings))
}

/// Adds the location to the body of an attempt's INVITE, if there is one to add. `caller` is the call's original
/// caller, and `content` is the body's type and bytes.
pub(crate) fn attach_location(
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    attempt: &CallAttempt,
    content: (&str, &[u8]),
) -> Option<LocationBody> {
    let findings = findings_of(caller, attempt).filter(|findings| !findings.civic.is_empty())?;
    let is_accepted = attempt.plan.target.trunk().is_some() && !omits_location(caller, attempt);
    is_accepted.then(|| pidf::attach_location(&findings.civic, &attempt.call_id, context.now.wall, content))
}

/// Whether the call has failed at an attempt's trunk with its location, so that the trunk now gets only the SDP.
pub(crate) fn omits_location(caller: &Caller, attempt: &CallAttempt) -> bool {
    let (Some(findings), Some(trunk)) = (&caller.findings, attempt.plan.target.trunk()) else { return false };
    findings.without_location.iter().any(|name| **name == *trunk.name)
}

/// The caller's headers that an attempt leaves out, because it has our location or none.
pub(crate) fn omitted_headers(caller: &Caller, attempt: &CallAttempt) -> &'static [&'static str] {
    let has_ours = findings_of(caller, attempt).is_some_and(|findings| !findings.civic.is_empty());
    if has_ours || omits_location(caller, attempt) { &pidf::LOCATION_HEADERS } else { &[] }
}

/// Plans the repetition of a failed emergency attempt. Reaching the emergency service matters more than the address, so
/// each trunk is tried without the location before the call fails.
pub(crate) fn plan_retry(core: &mut CommonState, attempt: &CallAttempt, failure: AttemptFailure) {
    let (Some(route), Some(caller), false) = (&mut core.setup.route, &mut core.caller, attempt.hops.is_empty()) else {
        return;
    };
    // The attempt timed out early in favour of other routes. If they fail too, retry it with the full timeout.
    if attempt.flags.has_others && matches!(failure, AttemptFailure::Timeout | AttemptFailure::Absent) {
        return route.defer_attempt(attempt.plan.clone());
    }
    let had_location = !omits_location(caller, attempt)
        && findings_of(caller, attempt)
            .is_some_and(|findings| !findings.civic.is_empty() || findings.address == CDR_LOCATION_CALLER_SUPPLIED);
    if !had_location {
        return;
    }
    let Some(trunk) = attempt.plan.target.trunk() else { return };
    caller.findings.get_or_insert_default().without_location.push(trunk.name.to_string());
    // These statuses point at the body or the location (RFC 6442 §4.3). After others, another trunk is more promising.
    if matches!(
        failure.code(),
        status::BAD_REQUEST
            | status::REQUEST_ENTITY_TOO_LARGE
            | status::UNSUPPORTED_MEDIA_TYPE
            | status::BAD_LOCATION_INFORMATION
            | status::NOT_ACCEPTABLE_HERE
            | status::MESSAGE_TOO_LARGE
    ) {
        route.attempts.push_front(attempt.plan.clone());
    } else {
        route.defer_attempt(attempt.plan.clone());
    }
}

/// Lets a callback ring the device that placed the emergency call before its user's other devices.
pub(crate) fn prefer_calling_device(context: &NodeContextWithTime<'_>, attempt: &mut CallAttempt) {
    let called = attempt.flags.is_callback.then(|| attempt.plan.called.parse().ok()).flatten();
    if let Some(device) = called.and_then(|did| {
        context.settings.callbacks.find_calling_device(context.now.mono, did, &attempt.callee().to_did_destination())
    }) {
        attempt.hops.prefer_contact_at(device);
    }
}

/// Whether a party is a trunk to which emergency calls are routed.
pub(crate) fn takes_emergency_calls(view: &View, party: &TrunkOrUser) -> bool {
    let mut entries = view.tables().screens().values().flat_map(|screen| &screen.emergency);
    party.trunk().is_some_and(|trunk| entries.any(|entry| entry.trunks.contains(&trunk.name)))
}

/// Marks a new call that may be a callback from an emergency service. Most such calls look like any other, so every
/// call from another account's trunk counts while the DID expects one. A trunk that takes our emergency calls may also
/// mark a callback itself (RFC 7090 §4).
pub(crate) fn recognise_callback(context: &NodeContextWithTime<'_>, caller: &mut Caller, invite: &Message) {
    let Some(trunk) = caller.source.trunk() else { return };
    let view = context.view;
    let Some(did) = caller.called.parse().ok().and_then(|number| view.number(number)) else { return };
    let is_marked = || {
        invite.get_other("Priority").is_some_and(|priority| priority.trim().eq_ignore_ascii_case("psap-callback"))
            && takes_emergency_calls(view, &caller.source)
    };
    let is_outside = trunk.tested().is_none() && (trunk.account.is_none() || trunk.account != did.account);
    let is_callback =
        context.settings.callbacks.expects_callback_to(context.now.mono, did.reached_as(caller.called.parse().ok()))
            || is_marked();
    if is_callback && is_outside && !view.is_suspended(trunk.account.as_ref()) {
        caller.findings.get_or_insert_default().set_emergency(EmergencyRole::Callback);
    }
}
