//! Reliable provisional responses (RFC 3262) on one leg only, for calls in which they do not work end to end.
//!
//! Towards the callee we send the PRACK ourselves. Towards the caller we number and retransmit the responses, and
//! answer its PRACK ([`crate::dialog::local`]).

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::core::peer::{is_prack_per_leg, makes_offer, prack_of, wants_preconditions};
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest, sip_i, trunk_rules};
use crate::effect::MediaSide;
use bytes::Bytes;
use primitives::clock::Instant;
use schema::Prack;
use sip::header::RAck;
use sip::{Message, MessageBuilder, Method, Name};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The option tag.
pub(crate) const OPTION_100REL: &str = "100rel";
/// The most responses that wait for the PRACK of an earlier one. Further ones are dropped.
const MAX_QUEUED_100REL_RESPONSES: usize = 8;

/// Whether the callee is offered 100rel on our own initiative. Without an offer in the INVITE, our PRACK would have to
/// carry an SDP answer that only the caller can give.
pub(crate) fn is_offered(core: &CommonState, caller: &Caller, attempt: &CallAttempt) -> bool {
    let callee = attempt.plan.target.trunk();
    // Towards the members of a ring-all group and the target of a transfer, we acknowledge in place of the caller.
    let is_absorbed =
        core.setup.invite.is_none() || (attempt.is_parallel && caller.supported_option_tags.contains(&OPTION_100REL));
    let stands_in = is_absorbed && !is_prack_per_leg(caller, callee);
    (stands_in || prack_of(callee) == Prack::Local) && (has_offer(core) || makes_offer(caller, callee))
}

/// Whether the party that a new leg will meet has made an offer. In a transfer it always has.
pub(crate) fn has_offer(core: &CommonState) -> bool {
    core.setup.invite.as_ref().is_none_or(|invite| invite.has_sdp())
}

/// Whether the caller wants reliable responses from us, when the legs are separate.
pub(crate) fn is_wanted_by_caller(caller: &Caller) -> bool {
    let is_local = prack_of(caller.source.trunk()) == Prack::Local || wants_preconditions(caller);
    caller.required_option_tags.contains(&OPTION_100REL)
        || (is_local && caller.supported_option_tags.contains(&OPTION_100REL))
}

#[derive(Clone, Copy, Debug)]
struct Retransmission {
    at: Instant,
    /// The time since the previous transmission.
    interval: Duration,
}

/// Our own reliable provisional responses to the caller.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReliableResponses {
    /// Our tag in each dialog, with its last RSeq.
    numbers: BTreeMap<Box<str>, u32>,
    /// Responses without a PRACK. Only the first has been sent (RFC 3262 §3).
    waiting: VecDeque<QueuedReliableResponse>,
    /// The next retransmission of the first response.
    resend: Option<Retransmission>,
    /// Our tag in the last dialog in which a response has carried an offer.
    pub(crate) offered_in: Option<Box<str>>,
    /// Until when the callee's 2xx waits for the caller to meet its preconditions.
    pub(crate) reserves_until: Option<Instant>,
}

impl ReliableResponses {
    /// When [`on_timer`] is due.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.resend.map(|resend| resend.at).into_iter().chain(self.reserves_until).min()
    }
}

#[derive(Clone, Debug)]
struct QueuedReliableResponse {
    tag: Box<str>,
    rseq: u32,
    code: u16,
    bytes: Bytes,
    has_sdp: bool,
}

/// Sends the PRACK for the callee's reliable response. Returns `false` for a retransmission or a response out of
/// order, which must be ignored (RFC 3262 §4).
pub(crate) fn send_prack(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    (path, side): (usize, MediaSide),
    response: &Message,
) -> bool {
    let rseq = response.get(Name::RSeq).and_then(|rseq| rseq.parse::<u32>().ok());
    let (Some(rseq), Some(cseq)) = (rseq, response.cseq()) else { return true };
    let last = &mut core.leg_pairs[path].rseq;
    if *last != 0 && last.checked_add(1) != Some(rseq) {
        return false;
    }
    *last = rseq;
    let request = OutgoingDialogRequest {
        path,
        ..OutgoingDialogRequest::new(context, "PRACK", RequestPurpose::FireAndForget, b"")
    };
    core.send_dialog_request(context, side, request, |builder| {
        builder.add(Name::RAck, format_args!("{rseq} {} INVITE", cseq.number))
    });
    true
}

/// Sends the caller a provisional response with our `tag`, which `finish` completes. One that `is_reliable` waits until
/// the earlier ones are acknowledged.
pub(crate) fn send_provisional_response(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    (code, phrase): (u16, &[u8]),
    (tag, is_reliable): (&str, bool),
    finish: impl FnOnce(MessageBuilder) -> Bytes,
) {
    let Some((server, mut reply)) = core.begin_response_to_caller(context, (code, phrase), tag) else { return };
    if !is_reliable {
        return core.send_response(context, server, code, finish(reply));
    }
    let own = core.setup.reliability.get_or_insert_default();
    if own.waiting.len() >= MAX_QUEUED_100REL_RESPONSES {
        return;
    }
    let rseq = *own.numbers.entry(tag.into()).and_modify(|last| *last += 1).or_insert(core.last_number.max(1));
    let is_first = own.waiting.is_empty();
    reply.add_number(Name::RSeq, rseq);
    reply.add(Name::Require, OPTION_100REL);
    let (code, bytes) = trunk_rules::sent_response(core, server, code, finish(reply));
    let bytes = sip_i::sent_response(core, server, code, bytes);
    let has_sdp = Message::parse(bytes.clone()).is_ok_and(|response| response.has_sdp());
    core.setup.reliability.get_or_insert_default().waiting.push_back(QueuedReliableResponse {
        tag: tag.into(),
        rseq,
        code,
        bytes,
        has_sdp,
    });
    if is_first {
        transmit_first_response(core, context, context.settings.timers.t1());
    }
}

fn transmit_first_response(core: &mut CommonState, context: &NodeContextWithTime<'_>, interval: Duration) {
    let (Some(own), Some(caller)) = (&mut core.setup.reliability, &core.caller) else { return };
    own.resend = own.waiting.front().map(|_| Retransmission { at: context.now.mono + interval, interval });
    if let Some(QueuedReliableResponse { code, bytes, .. }) = own.waiting.front().cloned() {
        core.send_response_without_rules(context, caller.server, code, bytes);
    }
}

/// Notes a request that may be the caller's PRACK.
pub(crate) fn on_request(core: &mut CommonState, context: &NodeContextWithTime<'_>, request: &Message) {
    let Some(own) = core.setup.reliability.as_mut() else { return };
    if request.method() != Method::Prack {
        return;
    }
    let rseq = request.get(Name::RAck).and_then(RAck::parse).map(|rack| rack.rseq);
    if own.waiting.pop_front_if(|first| Some((first.rseq, &*first.tag)) == rseq.zip(request.to_tag())).is_some() {
        transmit_first_response(core, context, context.settings.timers.t1());
    }
}

/// Retransmits with doubling intervals. After about 16 T1 the response is given up, and the call continues: RFC 3262
/// §3 suggests rejecting it after 64 T1, but an answer that waits for the PRACK would be lost by then.
pub(crate) fn on_timer(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    let Some(own) = &mut core.setup.reliability else { return };
    own.reserves_until.take_if(|until| *until <= context.now.mono);
    let Some(Retransmission { interval, .. }) = own.resend.filter(|resend| resend.at <= context.now.mono) else {
        return;
    };
    if interval >= 8 * context.settings.timers.t1() {
        own.waiting.clear();
    }
    transmit_first_response(core, context, 2 * interval);
}

/// Whether a response with SDP has no PRACK yet.
pub(crate) fn awaits_prack_of_sdp(core: &CommonState) -> bool {
    core.setup.reliability.as_deref().is_some_and(|own| own.waiting.iter().any(|waiting| waiting.has_sdp))
}

/// Whether the 2xx must wait for the PRACK of a response with SDP (RFC 3262 §3), or for the caller's preconditions.
pub(crate) fn delays_answer(core: &CommonState) -> bool {
    awaits_prack_of_sdp(core) || core.setup.reliability.as_deref().is_some_and(|own| own.reserves_until.is_some())
}
