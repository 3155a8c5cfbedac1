//! The callee: INVITE server transaction, ringing, the answer and its retransmissions.

use std::net::SocketAddr;

use crate::call::{Call, CallContext, CallState, Retransmission, Role, T2};
use crate::caller::micros;
use crate::compose::EchoedHeaders;
use crate::counters::CallOutcome;
use crate::dialog::Dialog;
use crate::options::{Codec, Scenario};
use crate::wire::{self, SipMessage};

/// The timeout after which a callee gives up if its caller does not cancel.
const AWAIT_CANCEL_TIMEOUT_US: u64 = 180_000_000;

/// Handles an initial INVITE.
pub(crate) fn start(
    serial: u64,
    run: u64,
    cx: &mut CallContext<'_>,
    invite: &SipMessage<'_>,
    source: SocketAddr,
) -> Call {
    let wire::StartLine::Request { uri, .. } = invite.start else {
        unreachable!("the engine hands over requests only")
    };
    let index = cx.options.called_numbers.index(wire::user(uri));
    let scenario = index.map_or(Scenario::Answered, |index| cx.options.mix.scenario(index));
    let tag = format!("s{run:x}{serial:x}");
    let local = if invite.to_tag().is_some() { invite.to.into() } else { format!("{};tag={tag}", invite.to).into() };
    let mut dialog = Dialog {
        call_id: invite.call_id.into(),
        local,
        remote: invite.from.into(),
        target: "".into(),
        routes: Vec::new(),
        next_hop: source,
        cseq: 0,
        branch: format!("z9hG4bK{run:x}s{serial:x}").into(),
    };
    dialog.establish(invite, false);
    let codec = crate::sdp::read(invite.body).map_or(Codec::Pcma, |far| far.codec);
    let mut call = Call {
        role: Role::Callee,
        serial,
        index,
        scenario,
        state: CallState::Ringing,
        dialog,
        invite_cseq: invite.cseq,
        heard_cseq: 0,
        heard_branch: None,
        started: cx.now,
        rang: false,
        rang_at: None,
        dismissed: Vec::new(),
        retry: None,
        due: None,
        timer: None,
        authorization: String::new(),
        echo: Some(EchoedHeaders::of(invite, &tag, source)),
        reinvite: None,
        leg: None,
        codecs: [codec, codec],
        passed_over: 0,
        moved: false,
        answered: false,
        left: Vec::new(),
        owner_before_update: None,
    };
    cx.tally.callee.offered += 1;
    cx.tally.open_callees += 1;
    ring(&mut call, cx, invite.body);
    call
}

fn ring(call: &mut Call, cx: &mut CallContext<'_>, offer: &str) {
    if call.scenario == Scenario::Busy {
        return refuse(call, cx, 486);
    }
    send_ringing(call, cx);
    let ring = micros(cx.options.ring);
    let wait = if call.scenario == Scenario::Cancelled { AWAIT_CANCEL_TIMEOUT_US } else { ring };
    call.due = Some(cx.now + wait);
    if call.scenario == Scenario::Answered {
        call.open_leg(cx);
        call.hear(cx, offer);
        if ring == 0 {
            call.due = None;
            accept(call, cx);
        }
    }
}

/// Performs the callee's next planned step before the call is established.
pub(crate) fn on_due(call: &mut Call, cx: &mut CallContext<'_>) {
    match (call.state, call.scenario) {
        (CallState::Ringing, Scenario::Answered) => accept(call, cx),
        (CallState::Ringing, Scenario::Busy | Scenario::Cancelled | Scenario::NoAnswer) => refuse(call, cx, 480),
        _ => {}
    }
}

fn accept(call: &mut Call, cx: &mut CallContext<'_>) {
    call.state = CallState::Accepting;
    call.retry = Some(Retransmission::new(cx, T2));
    call.speak(cx);
    send_accept(call, cx);
}

/// Rejects the INVITE.
pub(crate) fn refuse(call: &mut Call, cx: &mut CallContext<'_>, code: u16) {
    call.state = CallState::Refusing(code);
    call.retry = Some(Retransmission::new(cx, T2));
    call.due = None;
    send_refusal(call, cx, code);
}

pub(crate) fn send_accept(call: &Call, cx: &mut CallContext<'_>) {
    call.answer_reinvite(cx);
}

pub(crate) fn send_refusal(call: &Call, cx: &mut CallContext<'_>, code: u16) {
    respond(call, cx, code);
}

fn send_ringing(call: &Call, cx: &mut CallContext<'_>) {
    respond(call, cx, 180);
}

fn respond(call: &Call, cx: &mut CallContext<'_>, code: u16) {
    let Some(echo) = &call.echo else { return };
    let contact = (code < 300).then_some(cx.own);
    cx.out.push(echo.reply_to, |out| echo.write(out, code, contact, ""));
}

/// Answers a retransmitted INVITE with the last response (RFC 3261 §17.2.1).
pub(crate) fn on_repeated_invite(call: &Call, cx: &mut CallContext<'_>) {
    cx.tally.seen_again += 1;
    match call.state {
        CallState::Ringing => send_ringing(call, cx),
        CallState::Accepting => send_accept(call, cx),
        CallState::Refusing(code) => send_refusal(call, cx, code),
        CallState::Calling | CallState::Proceeding | CallState::Cancelling => {}
        CallState::Established | CallState::Leaving | CallState::Ended => {}
    }
}

/// Handles the first ACK.
pub(crate) fn on_ack(call: &mut Call, cx: &mut CallContext<'_>) {
    match call.state {
        CallState::Accepting => {
            call.state = CallState::Established;
            call.retry = None;
            cx.tally.callee.answered += 1;
            if cx.options.hangup == crate::HangupSide::Callee {
                call.due = Some(cx.now + micros(cx.options.hold));
            }
        }
        CallState::Refusing(code) => call.end(cx, refusal_end(call.scenario, code)),
        CallState::Calling | CallState::Proceeding | CallState::Cancelling | CallState::Ringing => {}
        CallState::Established | CallState::Leaving | CallState::Ended => {}
    }
}

fn refusal_end(scenario: Scenario, code: u16) -> CallOutcome {
    match (scenario, code) {
        (Scenario::Busy, 486) => CallOutcome::Busy,
        (Scenario::Cancelled, 487) => CallOutcome::Cancelled,
        (Scenario::NoAnswer, 480 | 487) => CallOutcome::NotAnswered,
        (_, 487) => CallOutcome::Failed("cancelled unexpectedly".into()),
        _ => CallOutcome::Failed(code.to_string()),
    }
}
