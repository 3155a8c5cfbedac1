//! SIP-I (ITU-T Q.1912.5): decides which peer gets ISUP, and keeps it consistent with the SIP headers.
//!
//! Received ISUP becomes headers before the trunk's rules run, and sent ISUP is derived from the headers that the rules
//! leave. The rest of the call therefore knows nothing of ISUP.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::core::leg::Leg;
use crate::core::trunk_rules::RewriteTooLargeError;
use crate::identity::asserted::{CopiedInviteDetails, asserted_identities, wants_privacy};
use crate::identity::source::TrunkOrUser;
use bytes::Bytes;
use isup::{MessageType, Parties, Redirection, SplitBody};
use schema::country::Country;
use schema::{Identity, Isup, PeerNumberNotation, Trunk};
use sip::addr::NameAddr;
use sip::param::Params;
use sip::uri::Uri;
use sip::{Message, Method, Name, status};
use std::sync::Arc;
use trunk::cause::q850_of_sip;
use trunk::{AttemptFailure, translate};

const NORMAL_CLEARING: u8 = 16;
/// [`IsupState::acm`] for an ACM in an unreliable response.
const UNRELIABLE_ACM: u16 = 1;

/// A call's use of ISUP.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IsupState {
    /// This node has received ISUP in the call, so its responses need to be examined.
    is_used: bool,
    /// The [`response_fingerprint`] of the response that took the ACM to the caller; 0 before that.
    pub(crate) acm: u16,
}

impl IsupState {
    /// The status of a call that is restored before its answer.
    pub(crate) fn from_checkpoint(invite: &Message, acm: u32) -> Self {
        Self { is_used: isup::is_present(invite), acm: acm as u16 }
    }
}

/// How ISUP is exchanged with a party. It holds withheld numbers, and would bypass the caller ID policy, so a party
/// outside the trust domain neither gets nor supplies any.
pub(crate) fn isup_mode(trunk: Option<&Arc<Trunk>>) -> Isup {
    trunk.filter(|trunk| trunk.is_trusted()).map_or(Isup::Strip, |trunk| trunk.isup)
}

/// Whether ISUP goes from one party to another. `pass` is the default, so it does not show that a peer understands
/// what a SIP-I trunk sends.
const fn passes_isup(from: Isup, to: Isup) -> bool {
    matches!((from, to), (Isup::Pass, Isup::Pass) | (Isup::Pass | Isup::Generate, Isup::Generate))
}

fn callers_trunk(core: &CommonState) -> Option<&Arc<Trunk>> {
    core.caller.as_ref()?.source.trunk()
}

/// The trunks of the party that sent a message within a dialog, and of the party opposite.
fn find_trunks_of_message<'c>(core: &'c CommonState, message: &Message) -> [Option<&'c Arc<Trunk>>; 2] {
    let pairs =
        core.leg_pairs.iter().flat_map(|path| [0_usize, 1].map(|at| (&path.legs[at], Some(&path.legs[1 - at]))));
    let mut pairs = pairs.chain(core.change.transferor.iter().map(|transferor| (&transferor.leg, None)));
    let Some((leg, other)) = pairs.find(|(leg, _)| leg.dialog.matches(message)) else { return [None; 2] };
    [core.trunk_of(leg), other.and_then(|other| core.trunk_of(other))]
}

/// Reads the ISUP in a caller's INVITE; `None` if there is none. Each attempt decides whether to send it on.
///
/// # Errors
/// Fails if the headers that state the ISUP make the INVITE too large.
pub(crate) fn received_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    invite: &Message,
) -> Result<Option<Message>, RewriteTooLargeError> {
    if !isup::is_present(invite) {
        return Ok(None);
    }
    core.isup.is_used = true;
    decode_isup_body(context, source.trunk(), isup_mode(source.trunk()) != Isup::Strip, invite).map(Some)
}

/// Reads the ISUP in any other message, and removes it unless the opposite party gets it. `attempt` is set for a
/// response to an attempt's INVITE.
///
/// # Errors
/// As for [`received_invite`]. The message must then be dropped.
pub(crate) fn read_received_isup(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    message: &mut Message,
    attempt: Option<u32>,
) -> Result<(), RewriteTooLargeError> {
    let is_initial = core.caller.is_none() && message.method() == Method::Invite;
    if is_initial || !isup::is_present(message) {
        return Ok(());
    }
    core.isup.is_used = true;
    let [from, to] = match attempt {
        Some(attempt) => {
            [core.resources.egress_target_of_attempt(attempt).and_then(|it| it.trunk()), callers_trunk(core)]
        }
        None if message.method() == Method::Cancel && message.to_tag().is_none() => [callers_trunk(core), None],
        None => find_trunks_of_message(core, message),
    };
    *message = decode_isup_body(context, from, passes_isup(isup_mode(from), isup_mode(to)), message)?;
    Ok(())
}

fn decode_isup_body(
    context: &NodeContextWithTime<'_>,
    from: Option<&Arc<Trunk>>,
    keeps: bool,
    message: &Message,
) -> Result<Message, RewriteTooLargeError> {
    let mut body = SplitBody::of(message);
    let decoded = body.decode();
    let added = match (&decoded, from.filter(|trunk| trunk.is_trusted())) {
        (Some(Ok(decoded)), Some(trunk)) => {
            let country = context.view.notation(TrunkOrUser::Trunk(Arc::clone(trunk)).to_routing_origin()).country;
            isup::headers(decoded, message, country.map(Country::code))
        }
        _ => Vec::new(),
    };
    if !keeps || decoded == Some(Err(isup::Error::Malformed)) {
        body.set(None);
    }
    let new = Message::parse(body.finish(&added)).map_err(|_| RewriteTooLargeError)?;
    let new = new.proven_by((!message.proven().is_empty()).then(|| message.proven().into()));
    Ok(match message.source() {
        Some(source) => new.from_source(source),
        None => new,
    })
}

/// Gives a body the ISUP that its recipient needs. `make` turns the passed message, if any, into the one to send.
fn set_isup_in_body(
    body: &mut SplitBody<'_>,
    mode: Isup,
    make: impl FnOnce(Option<isup::Message>) -> Option<isup::Message>,
) {
    match (mode, body.decode()) {
        (Isup::Strip, _) => body.set(None),
        (Isup::Pass, None | Some(Err(_))) => {}
        (Isup::Pass | Isup::Generate, passed) => body.set(make(passed.and_then(Result::ok))),
    }
}

/// Sets the ISUP of an attempt's finished INVITE.
///
/// # Errors
/// Fails the attempt if the INVITE is too large to be checked.
pub(crate) fn sent_invite(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    attempt: &mut CallAttempt,
    bytes: Bytes,
) -> Result<Bytes, AttemptFailure> {
    let to = if attempt.refuses_isup { Isup::Strip } else { isup_mode(attempt.plan.target.trunk()) };
    attempt.has_isup = false;
    if !core.isup.is_used && to != Isup::Generate {
        return Ok(bytes);
    }
    let invite =
        Message::parse(bytes).map_err(|_| AttemptFailure::Response { code: status::MESSAGE_TOO_LARGE, q850: None })?;
    let mut body = SplitBody::of(&invite);
    if !passes_isup(isup_mode(caller.source.trunk()), to) {
        body.set(None);
    } else if let Some(original) = core.setup.invite.as_ref().filter(|original| invite.has_sdp() && !original.has_sdp())
    {
        // Our own offer has replaced the caller's body.
        body.copy_from(original);
    }
    set_isup_in_body(&mut body, to, |passed| initial_address(context, caller, attempt, &invite, passed));
    attempt.has_isup = body.decode().is_some();
    let accept = (to == Isup::Generate && !invite.has(Name::Accept))
        .then(|| (Name::Accept, "application/sdp, application/ISUP, multipart/mixed".to_owned()));
    Ok(body.finish(accept.as_slice()))
}

/// The IAM with the numbers of a finished INVITE.
fn initial_address(
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    attempt: &CallAttempt,
    invite: &Message,
    passed: Option<isup::Message>,
) -> Option<isup::Message> {
    let notation = context.view.notation(attempt.plan.target.as_origin());
    let prefix = attempt.egress_settings().map_or("", |egress| &*egress.tech_prefix);
    let user = Uri::parse(invite.uri()).and_then(|uri| uri.number()).unwrap_or_default();
    let called = normalise_written_number(&user, prefix, &notation);
    let mut of_callers = notation;
    of_callers.called = notation.caller;
    let number =
        |address: NameAddr<'_>| Some(normalise_written_number(&address.parsed_uri()?.number()?, "", &of_callers));
    // From may hold our account name instead.
    let may_read_from = notation.reads(Identity::From) && !caller.requests_privacy;
    let presented = if may_read_from { invite.from().and_then(number) } else { None };
    let calling = asserted_identities(invite).first().copied().and_then(number).or_else(|| presented.clone());
    let calling = calling.unwrap_or_else(|| normalise_written_number(&attempt.caller_out, "", &of_callers));
    let redirection = |by: sip::history::Diversion| Redirection {
        number: NameAddr::parse(&by.address).and_then(number).unwrap_or_default(),
        cause: by.cause,
        is_private: by.is_private,
        counter: by.counter,
    };
    let redirections: Vec<_> = sip::history::diversions(invite).into_iter().map(redirection).collect();
    let category = CopiedInviteDetails::from_invite(invite).category;
    let offer = invite.sdp().and_then(|sdp| sip::sdp::SessionDescription::from_bytes(sdp).ok());
    let codec = offer.as_ref().and_then(|offer| offer.live_audio()?.1.payloads().next());
    let parties = Parties {
        country: notation.country.map(Country::code),
        called: &called,
        calling: &calling,
        presented: presented.as_deref().unwrap_or(""),
        is_withheld: caller.identity.privacy
            || (!calling.is_empty() && (caller.requests_privacy || wants_privacy(invite))),
        category: Params::new(&category).get("cpc").unwrap_or(""),
        redirections: &redirections,
        is_data_call: codec.is_some_and(|codec| codec.name.eq_ignore_ascii_case("CLEARMODE")),
    };
    // The Request-URI may have no number, such as a service URN or the result of a rule.
    let routed = attempt.plan.called.split(';').next().unwrap_or("");
    isup::initial_address(passed.clone(), &parties)
        .or_else(|| isup::initial_address(passed, &Parties { called: routed, ..parties }))
}

/// A number that we have written for a peer, with `+` again. One that a rule has put into another format stays as it
/// is. The tech prefix belongs to SIP alone.
fn normalise_written_number(text: &str, tech_prefix: &str, notation: &PeerNumberNotation) -> String {
    let number = translate::sent(text, tech_prefix, notation);
    let is_ours = !number.starts_with("+0") && translate::egress(&number, tech_prefix, notation, false) == text;
    if is_ours { number } else { text.strip_prefix(tech_prefix).unwrap_or(text).to_owned() }
}

/// Sets the ISUP of a finished request on `leg`.
pub(crate) fn sent_request(core: &CommonState, leg: &Leg, method: Method, content_type: &str, bytes: Bytes) -> Bytes {
    let may_have = isup::may_be_in(content_type);
    if !may_have && method != Method::Bye {
        return bytes;
    }
    let to = isup_mode(core.trunk_of(leg));
    if may_have || to == Isup::Generate { set_isup_for_recipient(to, bytes) } else { bytes }
}

/// Sets the ISUP of a finished request within a dialog, for a recipient with the mode `to`.
pub(crate) fn set_isup_for_recipient(to: Isup, bytes: Bytes) -> Bytes {
    let Ok(request) = Message::parse(bytes.clone()) else { return bytes };
    let mut body = SplitBody::of(&request);
    if request.method() == Method::Bye {
        set_isup_in_body(&mut body, to, |passed| {
            let cause = cause_of(&request).or_else(|| passed.as_ref()?.cause()).unwrap_or(NORMAL_CLEARING);
            Some(isup::release(passed, cause))
        });
    } else if to == Isup::Strip {
        body.set(None);
    }
    body.finish(&[])
}

/// A request of ours without its ISUP; `None` if it has none.
pub(crate) fn strip_isup(request: &Bytes) -> Option<Bytes> {
    let without = set_isup_for_recipient(Isup::Strip, request.clone());
    (without != *request).then_some(without)
}

/// Sets the ISUP of a finished response in transaction `server`.
pub(crate) fn sent_response(core: &mut CommonState, server: u32, code: u16, bytes: Bytes) -> Bytes {
    if !core.isup.is_used || code == status::TRYING {
        return bytes;
    }
    let Some(request) = core.transactions.server_by_id(server).and_then(|server| server.request.clone()) else {
        return bytes;
    };
    let Ok(response) = Message::parse(bytes.clone()) else { return bytes };
    let mut body = SplitBody::of(&response);
    let has_isup = isup::is_present(&request);
    if core.caller.as_ref().is_some_and(|caller| caller.server == server) {
        // Only a caller that has sent ISUP gets it in responses.
        let to = if has_isup { isup_mode(callers_trunk(core)) } else { Isup::Strip };
        set_isup_in_body(&mut body, to, |passed| build_backward_message(&mut core.isup, to, &response, passed));
        return body.finish(&[]);
    }
    let to = isup_mode(find_trunks_of_message(core, &request)[0]);
    if to == Isup::Strip {
        body.set(None);
    } else if request.method() == Method::Bye && code == status::OK {
        // We answer a BYE ourselves, so there is no RLC to pass.
        let is_due = to == Isup::Generate || matches!(SplitBody::of(&request).decode(), Some(Ok(_)));
        body.set(is_due.then(isup::Message::release_complete));
    }
    body.finish(&[])
}

/// The ISUP message for a response to the caller's INVITE.
fn build_backward_message(
    status: &mut IsupState,
    to: Isup,
    response: &Message,
    passed: Option<isup::Message>,
) -> Option<isup::Message> {
    let keeps_kind =
        to == Isup::Pass && passed.as_ref().is_some_and(|it| matches!(it.kind(), MessageType::Cpg | MessageType::Anm));
    match response.code()? {
        // These end an early dialog or ask for another INVITE, but do not release the call.
        status::EARLY_DIALOG_TERMINATED | status::UNAUTHORIZED | status::PROXY_AUTHENTICATION_REQUIRED | 420..=422 => {
            None
        }
        code @ ..199 => {
            let this = response_fingerprint(response);
            let is_acm = !keeps_kind && (status.acm == 0 || (status.acm == this && this != UNRELIABLE_ACM));
            if is_acm {
                status.acm = this;
            }
            Some(isup::progress(passed, code, response.has_sdp(), !is_acm))
        }
        200..300 => Some(isup::answer(passed, wants_privacy(response), keeps_kind || status.acm != 0)),
        300..=399 => passed,
        code => Some(isup::release(passed, cause_of(response).unwrap_or(q850_of_sip(code)))),
    }
}

/// Identifies a reliable provisional response. Each retransmission of the callee's is forwarded separately, and must
/// also have the ACM.
fn response_fingerprint(response: &Message) -> u16 {
    let Some(rseq) = response.get(Name::RSeq) else { return UNRELIABLE_ACM };
    let bytes = response.to_tag().unwrap_or("").bytes().chain(rseq.bytes());
    bytes.fold(0_u16, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into())) | 0x8000
}

fn cause_of(message: &Message) -> Option<u8> {
    message.q850().and_then(|cause| u8::try_from(cause).ok()).filter(|cause| (1..=127).contains(cause))
}
