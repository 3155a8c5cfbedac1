//! Builds leg B's INVITE: a new dialog, the caller's end-to-end headers byte for byte, and the identity according to
//! policy (RFC 3323, RFC 3325). It reveals nothing of the caller's network to the callee.

use crate::capabilities;
use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::core::large_requests::RequestTransportHistory;
use crate::core::requester::NewLegRequester;
use crate::core::transactions::{ClientTransaction, RequestPurpose};
use crate::core::{CommonState, is_sips, peer, push_hex, reliability, sip_i, trunk_rules};
use crate::identity::asserted::{
    CopiedInviteDetails, UserAddressRewrite, assert_identity, escape_user_part, format_display_name, host_of,
    rewrite_with_own_host, user_phone_parameter,
};
use crate::identity::numbers;
use crate::input::NextHop;
use crate::message::topology_hiding::{TopologyHiding, is_trusted, own_host_name};
use crate::message::{body, pidf};
use crate::note::TraceNote;
use crate::setup::{emergency, forwarding, gate, lookups, offer, portability, push, redirect, shaken};
use bytes::Bytes;
use routing::AttemptTarget;
use rules::NumberField;
use schema::{Egress, Identity, PeerNumberNotation, Preconditions, RequestUri, Trunk};
use sip::addr::NameAddr;
use sip::param::Params;
use sip::session_timer::SessionTimerPolicy;
use sip::{Flow, Message, MessageBuilder, Method, Name};
use std::borrow::Cow;
use trunk::{AttemptFailure, translate};

/// Prepares the numbers, dialog identifiers and session timer of an attempt.
pub(crate) fn prepare_attempt(core: &mut CommonState, context: &NodeContextWithTime<'_>, attempt: &mut CallAttempt) {
    let requester = attempt.requester.clone();
    let Some(caller) = requester.as_ref().map(|it| &it.caller).or(core.caller.as_deref()) else { return };
    write_numbers(context, &emergency::caller_as_presented(core, caller, attempt), attempt);
    portability::add_looked_up(core, attempt);
    let asked = attempt.plan.target.trunk().map_or(context.settings.session_expires, |trunk| trunk.session_expires);
    attempt.asks_session = asked > 0;
    let seconds = if asked > 0 { asked } else { context.settings.session_expires.max(context.settings.min_se) };
    attempt.session = SessionTimerPolicy { seconds, min_seconds: context.settings.min_se };
    // Set the high bits so that the hexadecimal has a fixed length.
    let mut call_id = String::with_capacity(24);
    push_hex(&mut call_id, core.rng.next_u64() | 1 << 63);
    push_hex(&mut call_id, core.rng.next_u64() >> 32 | 1 << 31);
    attempt.call_id = call_id.into();
    attempt.tag = core.generate_tag(attempt.new_leg_side());
}

/// Formats an attempt's numbers in its target's notation.
pub(crate) fn write_numbers(context: &NodeContextWithTime<'_>, caller: &Caller, attempt: &mut CallAttempt) {
    let notation = notation_of(context, attempt);
    let prefix = match &attempt.plan.target {
        AttemptTarget::Trunk(trunk) => trunk.egress.as_ref().map_or("", |egress| &*egress.tech_prefix),
        AttemptTarget::Registered(_) | AttemptTarget::User(_) => "",
    };
    // Portability parameters from a redirection go only in the Request-URI (RFC 4694).
    let (called, ported) =
        attempt.plan.called.split_at(attempt.plan.called.find(';').unwrap_or(attempt.plan.called.len()));
    let called_out = translate::egress(called, prefix, &notation, caller.is_emergency || attempt.flags.is_emergency);
    let shown = caller_id_for_from(caller, attempt).or(caller.identity.asserted.as_deref()).unwrap_or("");
    let (called_out, called_rule) = trunk_rules::sent_number(attempt, NumberField::Called, called_out.into());
    let (caller_out, caller_rule) =
        trunk_rules::sent_number(attempt, NumberField::Caller, translate::caller(shown, &notation));
    attempt.applied_number_rules = called_rule.into_iter().chain(caller_rule).collect();
    attempt.called_out = called_out.into();
    attempt.portability_parameters = ported.into();
    attempt.caller_out = caller_out.into();
}

/// A caller ID as an attempt's target gets it.
fn written_caller<'n>(attempt: &CallAttempt, number: &'n str, notation: &PeerNumberNotation) -> Cow<'n, str> {
    trunk_rules::sent_number(attempt, NumberField::Caller, translate::caller(number, notation)).0
}

/// The number notation of an attempt's target.
fn notation_of(context: &NodeContextWithTime<'_>, attempt: &CallAttempt) -> PeerNumberNotation {
    context.view.notation(attempt.plan.target.as_origin())
}

/// The caller ID to write in From.
fn caller_id_for_from<'a>(caller: &'a Caller, attempt: &CallAttempt) -> Option<&'a str> {
    caller.identity.shown_to(caller.source.to_routing_origin(), &attempt.plan)
}

/// Sends an attempt's INVITE to its first hop, unless that must be woken first.
pub(crate) fn send_or_wake(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
) -> Result<(), AttemptFailure> {
    let offer = offer::write_offer(core, context, attempt)?;
    if push::request_push(core, context, attempt).is_some() {
        return Ok(());
    }
    if let Some(requester) = attempt.requester.clone() {
        return send_for_new_leg(core, context, &requester, attempt, &offer.unwrap_or_default());
    }
    let invite = core.setup.invite.clone().ok_or(AttemptFailure::Transport)?;
    let max_forwards = invite.max_forwards().unwrap_or(context.settings.max_forwards).saturating_sub(1);
    let located = offer.as_deref().and_then(|offer| pidf::with_offer(&invite, offer));
    let (content_type, body) = if core.caller.as_ref().is_some_and(|caller| emergency::omits_location(caller, attempt))
    {
        ("application/sdp", Cow::Borrowed(offer.as_deref().unwrap_or_default()))
    } else if let Some((content_type, body)) = &located {
        (content_type.as_str(), Cow::Borrowed(body.as_slice()))
    } else {
        body::body_with_sdp(&invite, offer.as_deref())
    };
    send_with_callers_headers(
        core,
        context,
        &invite,
        attempt,
        &InviteContent { max_forwards, content_type, body: &body },
    )
}

/// Sends the INVITE for a new leg of an answered call.
fn send_for_new_leg(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    by: &NewLegRequester,
    attempt: &mut CallAttempt,
    body: &[u8],
) -> Result<(), AttemptFailure> {
    let name = &*by.name;
    let max_forwards = by.origin.as_ref().map_or(context.settings.max_forwards, |it| it.forwards as u8);
    let mut caller = Cow::Borrowed(&by.caller);
    // The policy has dropped the name with the number, which only colleagues get.
    if transferred_number(&caller, attempt).is_some() {
        caller.to_mut().identity.names = trunk::caller::DisplayNamePolicy::All;
    }
    let details = CopiedInviteDetails {
        from: name,
        asserted: if by.caller.requests_privacy { "" } else { name },
        ..CopiedInviteDetails::default()
    };
    let from = numbers::notation_of_party(context, &by.caller.source);
    let to = notation_of(context, attempt);
    let content = InviteContent { max_forwards, content_type: "application/sdp", body };
    send_invite(core, context, &caller, &details, attempt, &content, |builder, host| {
        let referred_by = by.referred_by.as_deref().and_then(NameAddr::parse);
        if let Some(referred_by) =
            referred_by.and_then(|by| rewrite_with_own_host(&by, &UserAddressRewrite { host, from, to }))
        {
            builder.add(Name::ReferredBy, referred_by);
        }
    })
}

/// Sends an attempt's INVITE with the headers of the caller's `invite`.
pub(crate) fn send_with_callers_headers(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    invite: &Message,
    attempt: &mut CallAttempt,
    content: &InviteContent<'_>,
) -> Result<(), AttemptFailure> {
    let Some(caller) = core.caller.take() else { return Err(AttemptFailure::Transport) };
    let name = lookups::display_name(&caller);
    let mut details = CopiedInviteDetails::from_invite(invite);
    if let Some(name) = &name {
        details.from = name;
        details.asserted = name;
    }
    if !gate::passes_parameters(context, &caller, &details.parameters) {
        details.parameters.clear();
    }
    portability::add_parameters(&caller, &attempt.plan, &mut details.parameters);
    let callee = attempt.callee();
    // A signature contains the caller ID, so omit it if that is withheld from this callee.
    let signatures =
        redirect::stored_signatures(core, &attempt.plan.called, is_trusted(&callee) || !caller.requests_privacy);
    shaken::add_verstat(context, &caller, invite, attempt, &mut details);
    details.is_signed = !signatures.is_empty() || caller.stir.as_ref().is_some_and(|stir| !stir.origid.is_empty());
    let omitted = emergency::omitted_headers(&caller, attempt);
    let decided = caller.lookup_decision().map_or(&[][..], |decision| &decision.headers);
    let sent = send_invite(core, context, &caller, &details, attempt, content, |builder, host| {
        let hiding = TopologyHiding::for_initial_invite(context, &caller, invite, host, &callee);
        hiding.without_headers(omitted).with_decided_headers(decided).copy_headers(builder, invite);
        signatures.iter().for_each(|identity| builder.add(Name::Identity, identity));
    });
    core.caller = Some(caller);
    sent
}

/// The parts of an outgoing INVITE that do not describe caller or callee: its Max-Forwards and body.
pub(crate) struct InviteContent<'a> {
    /// The Max-Forwards value.
    pub(crate) max_forwards: u8,
    pub(crate) content_type: &'a str,
    pub(crate) body: &'a [u8],
}

/// Sends an attempt's INVITE on behalf of `caller`. `fill` adds the forwarded headers, and is given our host for their
/// addresses.
///
/// The INVITE is composed from numbers and identity, and then passes through stages that each read the result of the
/// one before. A stage that the trunk does not use must not parse it.
pub(crate) fn send_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    details: &CopiedInviteDetails<'_>,
    attempt: &mut CallAttempt,
    content: &InviteContent<'_>,
    fill: impl FnOnce(&mut MessageBuilder, &str),
) -> Result<(), AttemptFailure> {
    let caller = &*emergency::caller_as_presented(core, caller, attempt);
    let hop = attempt.hops.front().cloned().ok_or(AttemptFailure::Transport)?;
    let flow = flow_to(context, attempt.plan.target.as_origin().trunk(), &hop).ok_or(AttemptFailure::Transport)?;
    let number = core.allocate_transaction_number();
    // The called number's parameters do not apply if the call is routed to another number.
    let is_same = matches!(attempt.plan.target, AttemptTarget::Trunk(_)) && *attempt.plan.called == *caller.called;
    let known = if is_same && attempt.portability_parameters.is_empty() {
        &*details.parameters
    } else {
        &*attempt.portability_parameters
    };
    let to = RequestAddressContext::new(context, caller, attempt, &flow);
    let (called, parameters) = portability::request_uri_number(context, attempt, known, to.notation.porting);
    let uri = request_uri(&hop, &called, &parameters, &to.notation);
    let mut builder =
        hop.begin_request(Method::Invite, &uri, core.build_via(context, &flow, number), content.max_forwards);
    write_from(&mut builder, &to, details.from, &details.from_verstat);
    write_to(&mut builder, attempt, &to.host, &hop);
    builder.add_pieces(Name::CallId, &[&attempt.call_id]);
    builder.add_cseq(attempt.invite_cseq, Method::Invite.token());
    write_identity(&mut builder, &to, details);
    forwarding::write_forwarding_headers(&mut builder, core, context, caller, attempt, &to.host);
    builder
        .add(Name::Contact, core.build_contact(context, &flow, is_sips(&uri), attempt.plan.target.as_origin().trunk()));
    write_capabilities(&mut builder, context, caller, attempt, reliability::is_offered(core, caller, attempt));
    fill(&mut builder, &to.host);
    let plain = (content.content_type, content.body);
    let location = emergency::attach_location(context, core.caller.as_deref().unwrap_or(caller), attempt, plain);
    location.iter().for_each(|location| location.add_headers(&mut builder));
    let (content_type, body) = location.as_ref().map_or(plain, |with| (&with.content_type, &with.body));
    CommonState::add_product_header(context, &mut builder, Name::UserAgent);
    for (name, value) in &attempt.credentials {
        builder.add(*name, value);
    }
    let bytes = builder.finish_with(content_type, body);
    let bytes = trunk_rules::sent_invite(core, caller, attempt, bytes)?;
    let bytes = sip_i::sent_invite(core, context, caller, attempt, bytes)?;
    let bytes = shaken::sign_invite(core, context, caller, details, attempt, bytes)?;
    start_invite_transaction(core, context, attempt, (hop, flow), number, bytes);
    Ok(())
}

/// Starts the transaction of an attempt's final INVITE, whose branch ends in `number`.
fn start_invite_transaction(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
    (hop, flow): (NextHop, Flow),
    number: u32,
    bytes: Bytes,
) {
    let mut client =
        ClientTransaction::new(context, number, Method::Invite, attempt.new_leg_side(), flow, bytes.clone());
    let trunk = if hop.flow.is_none() { attempt.plan.target.as_origin().trunk() } else { None };
    client.transports = RequestTransportHistory::new(context, trunk, &flow, &bytes, attempt.stays_on_udp);
    client.purpose = RequestPurpose::Setup;
    client.attempt = attempt.number;
    client.is_sip_i = attempt.has_isup && sip_i::isup_mode(attempt.plan.target.trunk()) == schema::Isup::Generate;
    client.summary = client.summary.proving(!attempt.credentials.is_empty());
    attempt.client = number;
    core.add_trace_note(TraceNote::Calling { attempt: attempt.number, gateway: hop.gateway });
    core.start_client_transaction(client, bytes);
}

/// Whose addresses a request has, and how its recipient wants them written.
pub(crate) struct RequestAddressContext<'a> {
    caller: &'a Caller,
    attempt: &'a CallAttempt,
    pub(crate) host: Cow<'a, str>,
    pub(crate) notation: PeerNumberNotation,
}

impl<'a> RequestAddressContext<'a> {
    pub(crate) fn new(
        context: &NodeContextWithTime<'a>,
        caller: &'a Caller,
        attempt: &'a CallAttempt,
        flow: &Flow,
    ) -> Self {
        let host = own_host_name(context, flow, attempt.plan.target.as_origin().trunk());
        Self { caller, attempt, host, notation: notation_of(context, attempt) }
    }
}

/// The flow to a hop: that of its registration, or a new one from a listener that can reach it.
pub(crate) fn flow_to(context: &NodeContextWithTime<'_>, trunk: Option<&Trunk>, hop: &NextHop) -> Option<Flow> {
    let local = || Some(context.locals.filter_for_trunk(trunk).pick_listener(hop.transport, hop.remote)?.bound);
    hop.flow.or_else(|| Some(Flow::new(hop.transport, local()?, hop.remote)))
}

/// Builds the Request-URI for a hop. `parameters` are appended to the called number.
pub(crate) fn request_uri(hop: &NextHop, called: &str, parameters: &str, notation: &PeerNumberNotation) -> String {
    match &hop.uri {
        Some(uri) if notation.request_uri == RequestUri::Number => with_number(uri, called),
        Some(uri) => uri.to_string(),
        None if called.starts_with("urn:") => called.to_owned(),
        None => {
            ["sip:", &*escape_user_part(called), parameters, "@", &*hop.host, user_phone_parameter(called)].concat()
        }
    }
}

/// Replaces a registered contact's user part with the called number, for PBXs that route by the Request-URI.
fn with_number(contact: &str, called: &str) -> String {
    let Some((scheme, rest)) = contact.split_once(':') else { return contact.to_owned() };
    let host = rest.split_once('@').map_or(rest, |(_, host)| host);
    [scheme, ":", &*escape_user_part(called), "@", host].concat()
}

/// Writes the From header. For a carrier that does not read the caller ID there, the header holds our account name, as
/// in our REGISTER.
pub(crate) fn write_from(builder: &mut MessageBuilder, to: &RequestAddressContext<'_>, display: &str, verstat: &str) {
    let RequestAddressContext { caller, attempt, host, notation } = to;
    let tag = &attempt.tag;
    let account = attempt.egress_settings().and_then(Egress::account_name);
    if let Some(username) = account
        && !notation.reads(Identity::From)
    {
        return builder.add_pieces(Name::From, &["<sip:", &escape_user_part(username), "@", host, ">;tag=", tag]);
    }
    match caller_id_for_from(caller, attempt) {
        Some(number) => {
            let name = name_of(caller, display, notation);
            let number = written_caller(attempt, number, notation);
            let user = escape_user_part(&number);
            let mark = user_phone_parameter(&number);
            builder.add_pieces(Name::From, &[&name, "<sip:", &user, verstat, "@", host, mark, ">;tag=", tag]);
        }
        // 3GPP TS 23.003 §13.7. A callee that rejects anonymous calls still takes these.
        None if caller.is_caller_id_unavailable() => {
            builder.add_pieces(Name::From, &["\"Unavailable\" <sip:unavailable@unknown.invalid>;tag=", tag]);
        }
        None => builder.add_pieces(Name::From, &["\"Anonymous\" <sip:anonymous@anonymous.invalid>;tag=", tag]),
    }
}

/// The display name and the user part that [`write_from`] shows to a SIP user; `None` if the caller is anonymous.
pub(crate) fn shown_sender(
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    attempt: &CallAttempt,
    display: &str,
) -> Option<(String, String)> {
    let notation = notation_of(context, attempt);
    let number = written_caller(attempt, caller_id_for_from(caller, attempt)?, &notation);
    Some((name_of(caller, display, &notation).into_owned(), escape_user_part(&number).to_string()))
}

/// Writes To. A registered contact is addressed by its number at our host, not by its current address.
pub(crate) fn write_to(builder: &mut MessageBuilder, attempt: &CallAttempt, host: &str, hop: &NextHop) {
    let called = &attempt.called_out;
    if called.starts_with("urn:") {
        return builder.add_pieces(Name::To, &["<", called, ">"]);
    }
    let at = if hop.uri.is_some() { host } else { host_of(&hop.host) };
    builder.add_pieces(Name::To, &["<sip:", &escape_user_part(called), "@", at, user_phone_parameter(called), ">"]);
}

/// The caller's display name, if its policy allows it and the callee accepts names.
fn name_of<'a>(caller: &Caller, display: &'a str, notation: &PeerNumberNotation) -> Cow<'a, str> {
    let text = NameAddr { display, uri: "", params: Params::default() }.display_text();
    if caller.identity.shows(&text) && !notation.is_nameless { format_display_name(display) } else { Cow::Borrowed("") }
}

/// The outside number of a transferred party, if the attempt goes to a colleague of the transferor.
fn transferred_number<'a>(caller: &'a Caller, attempt: &CallAttempt) -> Option<&'a str> {
    caller
        .identity
        .extension
        .as_deref()
        .filter(|it| it.starts_with('+') && caller_id_for_from(caller, attempt) == Some(*it))
}

/// Writes the asserted identity headers. Withheld numbers go only to peers that honour Privacy (RFC 3325 §5).
pub(crate) fn write_identity(
    builder: &mut MessageBuilder,
    to: &RequestAddressContext<'_>,
    details: &CopiedInviteDetails<'_>,
) {
    let RequestAddressContext { caller, attempt, host, notation } = to;
    let trusted = is_trusted(&attempt.callee());
    let transferred = transferred_number(caller, attempt);
    if let Some(number) = transferred.or(caller.identity.asserted.as_deref())
        && (trusted || !caller.requests_privacy)
    {
        let name = name_of(caller, details.asserted, notation);
        let written = written_caller(attempt, number, notation);
        let mark = user_phone_parameter(&written);
        let address = details.asserted_address(&name, &written, host);
        assert_identity(builder, notation, &address, "calling", caller.requests_privacy);
        if details.has_tel && !mark.is_empty() && notation.reads(Identity::Asserted) {
            builder.add_pieces(Name::PAssertedIdentity, &["<tel:", number, &details.category, &details.verstat, ">"]);
        }
    }
    if caller.identity.privacy && trusted {
        builder.add(Name::Privacy, "id");
    }
}

fn write_capabilities(
    builder: &mut MessageBuilder,
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    attempt: &CallAttempt,
    offers_prack: bool,
) {
    let callee = attempt.plan.target.trunk();
    builder.add_pieces(Name::Allow, &[capabilities::allow_header(callee)]);
    // Preconditions depend on reliable responses from end to end (RFC 3312 §11).
    let is_per_leg = attempt.is_parallel || peer::is_prack_per_leg(caller, callee);
    let passes =
        |option: &&&str| !is_per_leg || ![reliability::OPTION_100REL, peer::OPTION_PRECONDITION].contains(option);
    let mut supported = String::from(capabilities::SUPPORTED_HEADER_VALUE);
    let own: &[&str] = match callee.and_then(|trunk| trunk.preconditions) {
        _ if !offers_prack => &[],
        Some(Preconditions::Local) => &[reliability::OPTION_100REL, peer::OPTION_PRECONDITION],
        Some(Preconditions::Off) | None => &[reliability::OPTION_100REL],
    };
    for option in caller.supported_option_tags.iter().filter(passes).chain(own) {
        supported.push_str(", ");
        supported.push_str(option);
    }
    builder.add(Name::Supported, supported);
    for required in caller.required_option_tags.iter().filter(passes) {
        builder.add(Name::Require, required);
    }
    if attempt.asks_session || attempt.has_raised_session_interval {
        let (expires, min) = attempt.session.offer();
        builder.add(Name::SessionExpires, expires.seconds);
        builder.add(Name::MinSe, min.max(context.settings.min_se));
    }
}
