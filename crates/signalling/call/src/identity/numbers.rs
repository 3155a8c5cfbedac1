//! Interprets numbers in a party's notation: the called number, the caller ID, and other identities that it may assert.

use crate::context::NodeContextWithTime;
use crate::identity::asserted::{asserted_number, caller_id, wants_privacy};
use crate::identity::source::TrunkOrUser;
use routing::{CallOrigin, View};
use schema::{CallerPolicy, E164, PeerNumberNotation, Registration, SignedCaller, Trunk};
use sip::Message;
use sip::addr::NameAddr;
use sip::uri::Uri;
use smallvec::SmallVec;
use trunk::OutgoingCallerIdentity;
use trunk::caller::{DisplayNamePolicy, IncomingCallerIdentity};
use trunk::translate::{self, DiallingError};

/// The target of the Request-URI: a number, a name or an emergency service.
pub(crate) fn dialled(invite: &Message) -> Option<String> {
    let uri = Uri::parse(invite.uri())?;
    if uri.is_emergency() { Some(invite.uri().to_owned()) } else { uri.number() }
}

/// The number or name that `origin` calls with `uri`. A number with a `phone-context` is made international.
pub(crate) fn target(view: &View, origin: CallOrigin<'_>, uri: &Uri<'_>) -> Option<String> {
    let number = uri.number()?;
    uri.phone_context()
        .and_then(|context| translate::called_in_context(view, origin, &number, &context))
        .or(Some(number))
}

/// Returns the trunk's outbound registration if `dialled` is its user name or Contact, meaning that the carrier called
/// our account name instead of a number.
pub(crate) fn account_called<'a>(trunk: &'a Trunk, dialled: &str) -> Option<&'a Registration> {
    let register = trunk.egress.as_ref()?.register.as_ref()?;
    (*trunk.name == *dialled || register.user() == dialled || *register.username == *dialled).then_some(register)
}

/// The number that `source` is calling, which is usually [`dialled`]. A carrier that we register with calls our
/// account name, and puts the DID in P-Called-Party-ID (RFC 7315 §4.2) or To.
pub(crate) fn wanted(env: &NodeContextWithTime<'_>, source: &TrunkOrUser, invite: &Message) -> String {
    let dialled = match Uri::parse(invite.uri()) {
        Some(uri) if uri.is_emergency() => invite.uri().to_owned(),
        uri => uri.and_then(|uri| target(env.view, source.origin(), &uri)).unwrap_or_default(),
    };
    let Some(register) = source.trunk().and_then(|trunk| account_called(trunk, &dialled)) else { return dialled };
    let party = invite.get_other("P-Called-Party-ID").and_then(NameAddr::parse);
    let named = party.into_iter().chain(invite.to()).filter_map(|address| address.parsed_uri()?.number());
    let notation = notation(env, source);
    let number = |text: &String| translate::shown(text, &notation).and_then(|number| number.parse::<E164>().ok());
    let numbers = named.chain([register.user().to_owned()]).filter(|text| number(text).is_some());
    let numbers: SmallVec<[String; 3]> = numbers.collect();
    // To may hold the number of a party that forwarded the call to us.
    let served = numbers.iter().find(|text| number(text).is_some_and(|number| env.view.number(number).is_some()));
    served.or(numbers.first()).cloned().unwrap_or(dialled)
}

/// The number notation that a party sends and expects.
pub(crate) fn notation(env: &NodeContextWithTime<'_>, party: &TrunkOrUser) -> PeerNumberNotation {
    env.view.notation(party.origin())
}

/// The called number in the switch's normalised form.
///
/// # Errors
/// Returns [`DiallingError`] if the number matches none of the caller's dialling rules.
pub(crate) fn called(
    env: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    dialled: &str,
) -> Result<String, DiallingError> {
    translate::called(env.view, source.origin(), dialled).map(|read| read.number)
}

/// Returns the caller ID received in the INVITE, and the identity to present to the callee under the caller ID policy.
pub(crate) fn identity(
    env: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    invite: &Message,
) -> (String, OutgoingCallerIdentity) {
    let notation = notation(env, source);
    let from = invite.from().and_then(|from| caller_id(&from.parsed_uri()?, &notation)).unwrap_or_default();
    let asserted = asserted_number(invite, &notation);
    // An account name may be all digits, which `wants_privacy` cannot tell from a number.
    let is_account = source.trunk().and_then(|trunk| trunk.ingress.as_ref()?.username.as_deref()) == Some(&*from);
    let is_anonymous = || invite.from().is_some_and(|from| from.display_text().eq_ignore_ascii_case("anonymous"));
    let privacy = wants_privacy(invite) || is_account && is_anonymous();
    let presented = IncomingCallerIdentity { from: &from, asserted: asserted.as_deref(), privacy, notation };
    let identity = trunk::caller::of_origin(env.view, source.origin(), &presented);
    // Some carriers leave out the number and give the reason in the display name.
    let reason = || Some(invite.from()?.display_text().to_lowercase()).filter(|it| trunk::caller::is_unavailable(it));
    (if from.is_empty() { asserted.or_else(reason).unwrap_or(from) } else { from }, identity)
}

/// The number that the caller ID policy presents for the received caller ID `from`, once the INVITE is gone.
pub(crate) fn shown_again(env: &NodeContextWithTime<'_>, source: &TrunkOrUser, from: &str) -> Option<String> {
    let presented = IncomingCallerIdentity { from, asserted: None, privacy: false, notation: notation(env, source) };
    trunk::caller::of_origin(env.view, source.origin(), &presented).from
}

/// The number that an INVITE presents, before the caller ID policy is applied.
pub(crate) fn presented(env: &NodeContextWithTime<'_>, source: &TrunkOrUser, invite: &Message) -> Option<String> {
    let notation = notation(env, source);
    let number = asserted_number(invite, &notation).or_else(|| caller_id(&invite.from()?.parsed_uri()?, &notation))?;
    translate::shown(&number, &notation)
}

/// The caller's number that a STIR/SHAKEN signature in an INVITE from `source` must cover, with `+`.
pub(crate) fn originator(env: &NodeContextWithTime<'_>, source: &TrunkOrUser, invite: &Message) -> Option<String> {
    let signs_from = source.trunk().is_some_and(|trunk| trunk.stir().orig == Some(SignedCaller::From));
    let notation = notation(env, source);
    let from = invite.from().filter(|_| signs_from).and_then(|from| caller_id(&from.parsed_uri()?, &notation));
    from.and_then(|from| translate::shown(&from, &notation)).or_else(|| presented(env, source, invite))
}

/// The identity that `source` may assert when it answers or forwards a call; `None` if it may not present the number.
pub(crate) fn claimed(
    env: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    number: &str,
) -> Option<OutgoingCallerIdentity> {
    let believed = source
        .trunk()
        .is_some_and(|trunk| trunk.ingress.as_ref().is_none_or(|ingress| ingress.caller_policy == CallerPolicy::Pass));
    if believed {
        return Some(OutgoingCallerIdentity {
            asserted: Some(number.to_owned()),
            names: DisplayNamePolicy::All,
            ..OutgoingCallerIdentity::default()
        });
    }
    let shown = translate::shown(number, &notation(env, source));
    let is_owned = shown
        .as_ref()
        .and_then(|number| number.parse().ok())
        .is_some_and(|number| env.view.owns(&source.account(), number));
    let is_line = matches!(source, TrunkOrUser::User(user) if *user.login() == *number);
    (is_owned || is_line).then(|| OutgoingCallerIdentity {
        asserted: shown,
        names: DisplayNamePolicy::WithoutNumbers,
        ..OutgoingCallerIdentity::default()
    })
}

/// Whether a number belongs to the caller's account, or is a DID that leads to the caller.
pub(crate) fn is_own(view: &View, source: &TrunkOrUser, number: E164) -> bool {
    view.owns(&source.account(), number) || view.number(number).is_some_and(|did| did.to == source.destination())
}
