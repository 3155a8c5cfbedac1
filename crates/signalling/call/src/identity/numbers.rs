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
pub(crate) fn dialled_target(invite: &Message) -> Option<String> {
    let uri = Uri::parse(invite.uri())?;
    if uri.is_emergency() { Some(invite.uri().to_owned()) } else { uri.number() }
}

/// The number or name that `origin` calls with `uri`. A number with a `phone-context` is made international.
pub(crate) fn target_of_uri(view: &View, origin: CallOrigin<'_>, uri: &Uri<'_>) -> Option<String> {
    let number = uri.number()?;
    uri.phone_context()
        .and_then(|context| translate::called_in_context(view, origin, &number, &context))
        .or(Some(number))
}

/// Returns the trunk's outbound registration if `dialled` is its user name or Contact, meaning that the carrier called
/// our account name instead of a number.
pub(crate) fn registration_of_dialled_account<'a>(trunk: &'a Trunk, dialled: &str) -> Option<&'a Registration> {
    let register = trunk.egress.as_ref()?.register.as_ref()?;
    (*trunk.name == *dialled || register.user() == dialled || *register.username == *dialled).then_some(register)
}

/// The number that `source` is calling, which is usually [`dialled_target`]. A carrier that we register with calls our
/// account name, and puts the DID in P-Called-Party-ID (RFC 7315 §4.2) or To.
pub(crate) fn requested_number(context: &NodeContextWithTime<'_>, source: &TrunkOrUser, invite: &Message) -> String {
    let dialled = match Uri::parse(invite.uri()) {
        Some(uri) if uri.is_emergency() => invite.uri().to_owned(),
        uri => uri.and_then(|uri| target_of_uri(context.view, source.to_routing_origin(), &uri)).unwrap_or_default(),
    };
    let Some(register) = source.trunk().and_then(|trunk| registration_of_dialled_account(trunk, &dialled)) else {
        return dialled;
    };
    let party = invite.get_other("P-Called-Party-ID").and_then(NameAddr::parse);
    let named = party.into_iter().chain(invite.to()).filter_map(|address| address.parsed_uri()?.number());
    let notation = notation_of_party(context, source);
    let number = |text: &String| translate::shown(text, &notation).and_then(|number| number.parse::<E164>().ok());
    let numbers = named.chain([register.user().to_owned()]).filter(|text| number(text).is_some());
    let numbers: SmallVec<[String; 3]> = numbers.collect();
    // To may hold the number of a party that forwarded the call to us.
    let served = numbers.iter().find(|text| number(text).is_some_and(|number| context.view.number(number).is_some()));
    served.or(numbers.first()).cloned().unwrap_or(dialled)
}

/// The number notation that a party sends and expects.
pub(crate) fn notation_of_party(context: &NodeContextWithTime<'_>, party: &TrunkOrUser) -> PeerNumberNotation {
    context.view.notation(party.to_routing_origin())
}

/// The called number in the switch's normalised form.
///
/// # Errors
/// Returns [`DiallingError`] if the number matches none of the caller's dialling rules.
pub(crate) fn normalise_called_number(
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    dialled: &str,
) -> Result<String, DiallingError> {
    translate::called(context.view, source.to_routing_origin(), dialled).map(|read| read.number)
}

/// Returns the caller ID received in the INVITE, and the identity to present to the callee under the caller ID policy.
pub(crate) fn caller_identity(
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    invite: &Message,
) -> (String, OutgoingCallerIdentity) {
    let notation = notation_of_party(context, source);
    let from = invite.from().and_then(|from| caller_id(&from.parsed_uri()?, &notation)).unwrap_or_default();
    let asserted = asserted_number(invite, &notation);
    // An account name may be all digits, which `wants_privacy` cannot tell from a number.
    let is_account = source.trunk().and_then(|trunk| trunk.ingress.as_ref()?.username.as_deref()) == Some(&*from);
    let is_anonymous = || invite.from().is_some_and(|from| from.display_text().eq_ignore_ascii_case("anonymous"));
    let privacy = wants_privacy(invite) || is_account && is_anonymous();
    let presented = IncomingCallerIdentity { from: &from, asserted: asserted.as_deref(), privacy, notation };
    let identity = trunk::caller::of_origin(context.view, source.to_routing_origin(), &presented);
    // Some carriers leave out the number and give the reason in the display name.
    let reason = || Some(invite.from()?.display_text().to_lowercase()).filter(|it| trunk::caller::is_unavailable(it));
    (if from.is_empty() { asserted.or_else(reason).unwrap_or(from) } else { from }, identity)
}

/// The number that the caller ID policy presents for the received caller ID `from`, once the INVITE is gone.
pub(crate) fn presented_number_after_setup(
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    from: &str,
) -> Option<String> {
    let presented =
        IncomingCallerIdentity { from, asserted: None, privacy: false, notation: notation_of_party(context, source) };
    trunk::caller::of_origin(context.view, source.to_routing_origin(), &presented).from
}

/// The number that an INVITE presents, before the caller ID policy is applied.
pub(crate) fn presented_number(
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    invite: &Message,
) -> Option<String> {
    let notation = notation_of_party(context, source);
    let number = asserted_number(invite, &notation).or_else(|| caller_id(&invite.from()?.parsed_uri()?, &notation))?;
    translate::shown(&number, &notation)
}

/// The caller's number that a STIR/SHAKEN signature in an INVITE from `source` must cover, with `+`.
pub(crate) fn signed_caller_number(
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    invite: &Message,
) -> Option<String> {
    let signs_from = source.trunk().is_some_and(|trunk| trunk.stir().orig == Some(SignedCaller::From));
    let notation = notation_of_party(context, source);
    let from = if signs_from { invite.from().and_then(|from| caller_id(&from.parsed_uri()?, &notation)) } else { None };
    from.and_then(|from| translate::shown(&from, &notation)).or_else(|| presented_number(context, source, invite))
}

/// The identity that `source` may assert when it answers or forwards a call; `None` if it may not present the number.
pub(crate) fn permitted_identity(
    context: &NodeContextWithTime<'_>,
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
    let shown = translate::shown(number, &notation_of_party(context, source));
    let is_owned = shown
        .as_ref()
        .and_then(|number| number.parse().ok())
        .is_some_and(|number| context.view.owns(&source.account_name(), number));
    let is_line = matches!(source, TrunkOrUser::User(user) if *user.login() == *number);
    (is_owned || is_line).then(|| OutgoingCallerIdentity {
        asserted: shown,
        names: DisplayNamePolicy::WithoutNumbers,
        ..OutgoingCallerIdentity::default()
    })
}

/// Whether a number belongs to the caller's account, or is a DID that leads to the caller.
pub(crate) fn is_own_number(view: &View, source: &TrunkOrUser, number: E164) -> bool {
    view.owns(&source.account_name(), number)
        || view.number(number).is_some_and(|did| did.to == source.to_did_destination())
}
