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
    CopiedInviteDetails, UserAddressRewrite, assert_identity, at_host, escaped, host_of, name_before, phone_mark,
};
use crate::identity::numbers;
use crate::input::NextHop;
use crate::message::topology_hiding::{TopologyHiding, home, is_trusted};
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
pub(crate) fn prepare(core: &mut CommonState, env: &NodeContextWithTime<'_>, attempt: &mut CallAttempt) {
    let requester = attempt.requester.clone();
    let Some(caller) = requester.as_ref().map(|it| &it.caller).or(core.caller.as_deref()) else { return };
    write_numbers(env, &emergency::presented(core, caller, attempt), attempt);
    portability::add_looked_up(core, attempt);
    let asked = attempt.plan.target.trunk().map_or(env.settings.session_expires, |trunk| trunk.session_expires);
    attempt.asks_session = asked > 0;
    let seconds = if asked > 0 { asked } else { env.settings.session_expires.max(env.settings.min_se) };
    attempt.session = SessionTimerPolicy { seconds, min_seconds: env.settings.min_se };
    // Set the high bits so that the hexadecimal has a fixed length.
    let mut call_id = String::with_capacity(24);
    push_hex(&mut call_id, core.rng.next() | 1 << 63);
    push_hex(&mut call_id, core.rng.next() >> 32 | 1 << 31);
    attempt.call_id = call_id.into();
    attempt.tag = core.tag(attempt.side());
}

/// Formats an attempt's numbers in its target's notation.
pub(crate) fn write_numbers(env: &NodeContextWithTime<'_>, caller: &Caller, attempt: &mut CallAttempt) {
    let notation = notation_of(env, attempt);
    let prefix = match &attempt.plan.target {
        AttemptTarget::Trunk(trunk) => trunk.egress.as_ref().map_or("", |egress| &*egress.tech_prefix),
        AttemptTarget::Registered(_) | AttemptTarget::User(_) => "",
    };
    // Portability parameters from a redirection go only in the Request-URI (RFC 4694).
    let (called, ported) =
        attempt.plan.called.split_at(attempt.plan.called.find(';').unwrap_or(attempt.plan.called.len()));
    let called_out = translate::egress(called, prefix, &notation, caller.emergency || attempt.flags.is_emergency);
    let shown = shown_to(caller, attempt).or(caller.identity.asserted.as_deref()).unwrap_or("");
    let (called_out, called_rule) = trunk_rules::sent_number(attempt, NumberField::Called, called_out.into());
    let (caller_out, caller_rule) =
        trunk_rules::sent_number(attempt, NumberField::Caller, translate::caller(shown, &notation));
    attempt.renumbered = called_rule.into_iter().chain(caller_rule).collect();
    (attempt.called_out, attempt.ported, attempt.caller_out) = (called_out.into(), ported.into(), caller_out.into());
}

/// A caller ID as an attempt's target gets it.
fn written_caller<'n>(attempt: &CallAttempt, number: &'n str, notation: &PeerNumberNotation) -> Cow<'n, str> {
    trunk_rules::sent_number(attempt, NumberField::Caller, translate::caller(number, notation)).0
}

/// The number notation of an attempt's target.
fn notation_of(env: &NodeContextWithTime<'_>, attempt: &CallAttempt) -> PeerNumberNotation {
    env.view.notation(attempt.plan.target.as_origin())
}

/// The caller ID to write in From.
fn shown_to<'a>(caller: &'a Caller, attempt: &CallAttempt) -> Option<&'a str> {
    caller.identity.shown_to(caller.source.origin(), &attempt.plan)
}

/// Sends an attempt's INVITE to its first hop, unless that must be woken first.
pub(crate) fn invite(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
) -> Result<(), AttemptFailure> {
    let offer = offer::write(core, env, attempt)?;
    if push::wake(core, env, attempt).is_some() {
        return Ok(());
    }
    if let Some(requester) = attempt.requester.clone() {
        return originate(core, env, &requester, attempt, &offer.unwrap_or_default());
    }
    let invite = core.setup.invite.clone().ok_or(AttemptFailure::Transport)?;
    let forwards = invite.max_forwards().unwrap_or(env.settings.max_forwards).saturating_sub(1);
    let located = offer.as_deref().and_then(|offer| pidf::with_offer(&invite, offer));
    let (content_type, body) = if core.caller.as_ref().is_some_and(|caller| emergency::omits_location(caller, attempt))
    {
        ("application/sdp", Cow::Borrowed(offer.as_deref().unwrap_or_default()))
    } else if let Some((content_type, body)) = &located {
        (content_type.as_str(), Cow::Borrowed(body.as_slice()))
    } else {
        body::dress(&invite, offer.as_deref())
    };
    forward(core, env, &invite, attempt, &InviteContent { forwards, content_type, body: &body })
}

/// Sends the INVITE for a new leg of an answered call.
fn originate(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    by: &NewLegRequester,
    attempt: &mut CallAttempt,
    body: &[u8],
) -> Result<(), AttemptFailure> {
    let (name, forwards) = (&*by.name, by.origin.as_ref().map_or(env.settings.max_forwards, |it| it.forwards as u8));
    let mut caller = Cow::Borrowed(&by.caller);
    // The policy has dropped the name with the number, which only colleagues get.
    if transferred_number(&caller, attempt).is_some() {
        caller.to_mut().identity.names = trunk::caller::DisplayNamePolicy::All;
    }
    let details = CopiedInviteDetails {
        from: name,
        asserted: if by.caller.hidden { "" } else { name },
        ..CopiedInviteDetails::default()
    };
    let (from, to) = (numbers::notation(env, &by.caller.source), notation_of(env, attempt));
    let content = InviteContent { forwards, content_type: "application/sdp", body };
    send(core, env, &caller, &details, attempt, &content, |builder, host| {
        let referred_by = by.referred_by.as_deref().and_then(NameAddr::parse);
        if let Some(referred_by) = referred_by.and_then(|by| at_host(&by, &UserAddressRewrite { host, from, to })) {
            builder.add(Name::ReferredBy, referred_by);
        }
    })
}

/// Sends an attempt's INVITE with the headers of the caller's `invite`.
pub(crate) fn forward(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    invite: &Message,
    attempt: &mut CallAttempt,
    content: &InviteContent<'_>,
) -> Result<(), AttemptFailure> {
    let Some(caller) = core.caller.take() else { return Err(AttemptFailure::Transport) };
    let name = lookups::display_name(&caller);
    let mut details = CopiedInviteDetails::of(invite);
    if let Some(name) = &name {
        (details.from, details.asserted) = (name, name);
    }
    if !gate::passes_parameters(env, &caller, &details.parameters) {
        details.parameters.clear();
    }
    portability::add_parameters(&caller, &attempt.plan, &mut details.parameters);
    let callee = attempt.callee();
    // A signature contains the caller ID, so omit it if that is withheld from this callee.
    let signatures = redirect::signatures(core, &attempt.plan.called, is_trusted(&callee) || !caller.hidden);
    shaken::add_verstat(env, &caller, invite, attempt, &mut details);
    details.is_signed = !signatures.is_empty() || caller.stir.as_ref().is_some_and(|stir| !stir.origid.is_empty());
    let omitted = emergency::omitted_headers(&caller, attempt);
    let decided = caller.decision().map_or(&[][..], |decision| &decision.headers);
    let sent = send(core, env, &caller, &details, attempt, content, |builder, host| {
        let hiding = TopologyHiding::of_setup(env, &caller, invite, host, &callee);
        hiding.without(omitted).with_decided(decided).copy(builder, invite);
        signatures.iter().for_each(|identity| builder.add(Name::Identity, identity));
    });
    core.caller = Some(caller);
    sent
}

/// The parts of an outgoing INVITE that do not describe caller or callee: its Max-Forwards and body.
pub(crate) struct InviteContent<'a> {
    /// The Max-Forwards value.
    pub(crate) forwards: u8,
    pub(crate) content_type: &'a str,
    pub(crate) body: &'a [u8],
}

/// Sends an attempt's INVITE on behalf of `caller`. `fill` adds the forwarded headers, and is given our host for their
/// addresses.
///
/// The INVITE is composed from numbers and identity, and then passes through stages that each read the result of the
/// one before. A stage that the trunk does not use must not parse it.
pub(crate) fn send(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    caller: &Caller,
    details: &CopiedInviteDetails<'_>,
    attempt: &mut CallAttempt,
    content: &InviteContent<'_>,
    fill: impl FnOnce(&mut MessageBuilder, &str),
) -> Result<(), AttemptFailure> {
    let caller = &*emergency::presented(core, caller, attempt);
    let hop = attempt.hops.front().cloned().ok_or(AttemptFailure::Transport)?;
    let flow = flow_to(env, attempt.plan.target.as_origin().trunk(), &hop).ok_or(AttemptFailure::Transport)?;
    let number = core.number();
    // The called number's parameters do not apply if the call is routed to another number.
    let is_same = matches!(attempt.plan.target, AttemptTarget::Trunk(_)) && *attempt.plan.called == *caller.called;
    let known = if is_same && attempt.ported.is_empty() { &*details.parameters } else { &*attempt.ported };
    let to = RequestAddressContext::new(env, caller, attempt, &flow);
    let (called, parameters) = portability::addressed(env, attempt, known, to.notation.porting);
    let uri = request_uri(&hop, &called, &parameters, &to.notation);
    let mut builder = hop.request(Method::Invite, &uri, core.via(env, &flow, number), content.forwards);
    write_from(&mut builder, &to, details.from, &details.from_verstat);
    write_to(&mut builder, attempt, &to.host, &hop);
    builder.add_pieces(Name::CallId, &[&attempt.call_id]);
    builder.add_cseq(attempt.seq, Method::Invite.token());
    write_identity(&mut builder, &to, details);
    forwarding::write(&mut builder, core, env, caller, attempt, &to.host);
    builder.add(Name::Contact, core.contact_as(env, &flow, is_sips(&uri), attempt.plan.target.as_origin().trunk()));
    write_capabilities(&mut builder, env, caller, attempt, reliability::is_offered(core, caller, attempt));
    fill(&mut builder, &to.host);
    let plain = (content.content_type, content.body);
    let location = emergency::attach(env, core.caller.as_deref().unwrap_or(caller), attempt, plain);
    location.iter().for_each(|location| location.add_headers(&mut builder));
    let (content_type, body) = location.as_ref().map_or(plain, |with| (&with.content_type, &with.body));
    CommonState::sign(env, &mut builder, Name::UserAgent);
    for (name, value) in &attempt.credentials {
        builder.add(*name, value);
    }
    let bytes = builder.finish_with(content_type, body);
    let bytes = trunk_rules::sent_invite(core, caller, attempt, bytes)?;
    let bytes = sip_i::sent_invite(core, env, caller, attempt, bytes)?;
    let bytes = shaken::sign(core, env, caller, details, attempt, bytes)?;
    transmit(core, env, attempt, (hop, flow), number, bytes);
    Ok(())
}

/// Starts the transaction of an attempt's final INVITE, whose branch ends in `number`.
fn transmit(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
    (hop, flow): (NextHop, Flow),
    number: u32,
    bytes: Bytes,
) {
    let mut client = ClientTransaction::new(env, number, Method::Invite, attempt.side(), flow, bytes.clone());
    let trunk = attempt.plan.target.as_origin().trunk().filter(|_| hop.flow.is_none());
    client.transports = RequestTransportHistory::new(env, trunk, &flow, &bytes, attempt.stays_on_udp);
    client.purpose = RequestPurpose::Setup;
    client.attempt = attempt.number;
    client.is_sip_i = attempt.has_isup && sip_i::mode(attempt.plan.target.trunk()) == schema::Isup::Generate;
    client.outline = client.outline.proving(!attempt.credentials.is_empty());
    attempt.client = number;
    core.note(TraceNote::Calling { attempt: attempt.number, gateway: hop.gateway });
    core.begin(client, bytes);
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
        env: &NodeContextWithTime<'a>,
        caller: &'a Caller,
        attempt: &'a CallAttempt,
        flow: &Flow,
    ) -> Self {
        let host = home(env, flow, attempt.plan.target.as_origin().trunk());
        Self { caller, attempt, host, notation: notation_of(env, attempt) }
    }
}

/// The flow to a hop: that of its registration, or a new one from a listener that can reach it.
pub(crate) fn flow_to(env: &NodeContextWithTime<'_>, trunk: Option<&Trunk>, hop: &NextHop) -> Option<Flow> {
    let local = || Some(env.locals.for_trunk(trunk).pick(hop.transport, hop.remote)?.bound);
    hop.flow.or_else(|| Some(Flow::new(hop.transport, local()?, hop.remote)))
}

/// Builds the Request-URI for a hop. `parameters` are appended to the called number.
pub(crate) fn request_uri(hop: &NextHop, called: &str, parameters: &str, notation: &PeerNumberNotation) -> String {
    match &hop.uri {
        Some(uri) if notation.request_uri == RequestUri::Number => with_number(uri, called),
        Some(uri) => uri.to_string(),
        None if called.starts_with("urn:") => called.to_owned(),
        None => ["sip:", &*escaped(called), parameters, "@", &*hop.host, phone_mark(called)].concat(),
    }
}

/// Replaces a registered contact's user part with the called number, for PBXs that route by the Request-URI.
fn with_number(contact: &str, called: &str) -> String {
    let Some((scheme, rest)) = contact.split_once(':') else { return contact.to_owned() };
    let host = rest.split_once('@').map_or(rest, |(_, host)| host);
    [scheme, ":", &*escaped(called), "@", host].concat()
}

/// Writes the From header. For a carrier that does not read the caller ID there, the header holds our account name, as
/// in our REGISTER.
pub(crate) fn write_from(builder: &mut MessageBuilder, to: &RequestAddressContext<'_>, display: &str, verstat: &str) {
    let RequestAddressContext { caller, attempt, host, notation } = to;
    let tag = &attempt.tag;
    let account = attempt.egress().and_then(Egress::account_name);
    if let Some(username) = account.filter(|_| !notation.reads(Identity::From)) {
        return builder.add_pieces(Name::From, &["<sip:", &escaped(username), "@", host, ">;tag=", tag]);
    }
    match shown_to(caller, attempt) {
        Some(number) => {
            let name = name_of(caller, display, notation);
            let number = written_caller(attempt, number, notation);
            let (user, mark) = (escaped(&number), phone_mark(&number));
            builder.add_pieces(Name::From, &[&name, "<sip:", &user, verstat, "@", host, mark, ">;tag=", tag]);
        }
        // 3GPP TS 23.003 §13.7. A callee that rejects anonymous calls still takes these.
        None if caller.is_unavailable() => {
            builder.add_pieces(Name::From, &["\"Unavailable\" <sip:unavailable@unknown.invalid>;tag=", tag]);
        }
        None => builder.add_pieces(Name::From, &["\"Anonymous\" <sip:anonymous@anonymous.invalid>;tag=", tag]),
    }
}

/// The display name and the user part that [`write_from`] shows to a SIP user; `None` if the caller is anonymous.
pub(crate) fn shown_sender(
    env: &NodeContextWithTime<'_>,
    caller: &Caller,
    attempt: &CallAttempt,
    display: &str,
) -> Option<(String, String)> {
    let notation = notation_of(env, attempt);
    let number = written_caller(attempt, shown_to(caller, attempt)?, &notation);
    Some((name_of(caller, display, &notation).into_owned(), escaped(&number).to_string()))
}

/// Writes To. A registered contact is addressed by its number at our host, not by its current address.
pub(crate) fn write_to(builder: &mut MessageBuilder, attempt: &CallAttempt, host: &str, hop: &NextHop) {
    let called = &attempt.called_out;
    if called.starts_with("urn:") {
        return builder.add_pieces(Name::To, &["<", called, ">"]);
    }
    let at = if hop.uri.is_some() { host } else { host_of(&hop.host) };
    builder.add_pieces(Name::To, &["<sip:", &escaped(called), "@", at, phone_mark(called), ">"]);
}

/// The caller's display name, if its policy allows it and the callee accepts names.
fn name_of<'a>(caller: &Caller, display: &'a str, notation: &PeerNumberNotation) -> Cow<'a, str> {
    let text = NameAddr { display, uri: "", params: Params::default() }.display_text();
    if caller.identity.shows(&text) && !notation.is_nameless { name_before(display) } else { Cow::Borrowed("") }
}

/// The outside number of a transferred party, if the attempt goes to a colleague of the transferor.
fn transferred_number<'a>(caller: &'a Caller, attempt: &CallAttempt) -> Option<&'a str> {
    caller.identity.extension.as_deref().filter(|it| it.starts_with('+') && shown_to(caller, attempt) == Some(*it))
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
    if let Some(number) = transferred.or(caller.identity.asserted.as_deref()).filter(|_| trusted || !caller.hidden) {
        let name = name_of(caller, details.asserted, notation);
        let written = written_caller(attempt, number, notation);
        let mark = phone_mark(&written);
        let address = details.asserted_address(&name, &written, host);
        assert_identity(builder, notation, &address, "calling", caller.hidden);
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
    env: &NodeContextWithTime<'_>,
    caller: &Caller,
    attempt: &CallAttempt,
    offers_prack: bool,
) {
    let callee = attempt.plan.target.trunk();
    builder.add_pieces(Name::Allow, &[capabilities::allow(callee)]);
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
    for option in caller.options.iter().filter(passes).chain(own) {
        supported.push_str(", ");
        supported.push_str(option);
    }
    builder.add(Name::Supported, supported);
    for required in caller.required.iter().filter(passes) {
        builder.add(Name::Require, required);
    }
    if attempt.asks_session || attempt.raised {
        let (expires, min) = attempt.session.offer();
        builder.add(Name::SessionExpires, expires.seconds);
        builder.add(Name::MinSe, min.max(env.settings.min_se));
    }
}
