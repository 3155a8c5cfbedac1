//! The caller: INVITE client transaction, CANCEL, authentication, and the ACK of a 2xx.

#[cfg(test)]
mod tests;

use std::fmt::Write;
use std::net::SocketAddr;

use crate::call::{Call, CallContext, CallState, Retransmission, Role, T2};
use crate::counters::CallOutcome;
use crate::dialog::{Dialog, RequestParts};
use crate::options::{Codec, HangupSide, Scenario};
use crate::{digest, wire};

/// A call that rings for longer than this beyond the callee's ringing time is cancelled.
const RING_TIMEOUT_US: u64 = 60_000_000;

/// Starts call number `serial` of the run with ID `run`.
pub(crate) fn start(serial: u64, run: u64, cx: &mut CallContext<'_>) -> Call {
    let options = cx.options;
    let index = serial % options.called_numbers.count;
    let (caller, called) = (options.caller_numbers.number(serial), options.called_numbers.number(serial));
    let (own, (_, target)) = (cx.own, options.target_of(serial));
    let other = if options.codec == Codec::Pcma { Codec::Pcmu } else { Codec::Pcma };
    // RFC 3261 §25.1: an IPv6 host has brackets.
    let host = if own.is_ipv6() { format!("[{}]", own.ip()) } else { own.ip().to_string() };
    let mut call = Call {
        role: Role::Caller,
        serial,
        index: Some(index),
        scenario: options.mix.scenario(index),
        state: CallState::Calling,
        dialog: Dialog {
            call_id: format!("{serial:x}-{run:x}@{}", own.ip()).into(),
            local: format!("<sip:{caller}@{host}>;tag=c{serial:x}").into(),
            remote: format!("<sip:{called}@{target}>").into(),
            target: format!("sip:{called}@{target}").into(),
            routes: Vec::new(),
            next_hop: target,
            cseq: 1,
            branch: format!("z9hG4bK{run:x}c{serial:x}").into(),
        },
        invite_cseq: 1,
        heard_cseq: 0,
        heard_branch: None,
        started: cx.now,
        rang: false,
        rang_at: None,
        dismissed: Vec::new(),
        retry: Some(Retransmission::new(cx, u64::MAX)),
        due: None,
        timer: None,
        authorization: String::new(),
        echo: None,
        reinvite: None,
        leg: None,
        codecs: [options.codec, other],
        passed_over: 0,
        moved: false,
        answered: false,
        left: Vec::new(),
        owner_before_update: None,
    };
    call.due = options.failover.map(|timeout| cx.now + micros(timeout));
    cx.tally.log(options, &call.dialog.call_id, |log| log.is_caller = true);
    call.open_leg(cx);
    send_invite(&call, cx);
    call
}

pub(crate) fn send_invite(call: &Call, cx: &mut CallContext<'_>) {
    let body = call.description(cx);
    let mut extra = format!("Contact: <sip:load@{}>\r\n", cx.own);
    if !call.authorization.is_empty() {
        let _ = write!(extra, "{}\r\n", call.authorization);
    }
    call.send(cx, RequestParts { method: "INVITE", cseq: call.invite_cseq, suffix: "", extra: &extra, body: &body });
}

pub(crate) fn send_cancel(call: &Call, cx: &mut CallContext<'_>) {
    call.send(cx, RequestParts { method: "CANCEL", cseq: call.invite_cseq, suffix: "", extra: "", body: "" });
}

/// Performs the caller's next planned step before the call is answered.
pub(crate) fn on_due(call: &mut Call, cx: &mut CallContext<'_>) {
    if call.state == CallState::Proceeding {
        call.state = CallState::Cancelling;
        call.retry = Some(Retransmission::new(cx, T2));
        send_cancel(call, cx);
    } else if call.state == CallState::Calling {
        pass_over(call, cx);
    } else if call.state == CallState::Cancelling {
        call.end(cx, CallOutcome::Failed("no final response after CANCEL".into()));
    }
}

/// Fails over to the next ingress node, with a new branch (RFC 3263 §4.3).
fn pass_over(call: &mut Call, cx: &mut CallContext<'_>) {
    let options = cx.options;
    if usize::from(call.passed_over) >= options.more_targets.len() {
        return;
    }
    call.passed_over += 1;
    cx.tally.failed_over += u64::from(call.passed_over == 1);
    let (index, _) = options.target_of(call.serial);
    let next = options.ingress(index + usize::from(call.passed_over));
    let called = options.called_numbers.number(call.serial);
    call.dialog.next_hop = next;
    call.dialog.target = format!("sip:{called}@{next}").into();
    call.dialog.branch = format!("{}f{}", call.dialog.branch, call.passed_over).into();
    call.retry = Some(Retransmission::new(cx, u64::MAX));
    call.due = options.failover.map(|timeout| cx.now + micros(timeout));
    send_invite(call, cx);
}

/// Handles a response with our Call-ID.
pub(crate) fn on_response(
    call: &mut Call,
    cx: &mut CallContext<'_>,
    code: u16,
    message: &wire::SipMessage<'_>,
    source: SocketAddr,
) {
    // Another node has taken over the call being cancelled, so resend the CANCEL there.
    if call.state == CallState::Cancelling && (101..200).contains(&code) && source.ip() != call.dialog.next_hop.ip() {
        call.dialog.next_hop = source;
        call.retry = Some(Retransmission::new(cx, T2));
        send_cancel(call, cx);
    }

    match message.cseq_method {
        "INVITE" if message.cseq == call.invite_cseq => on_invite_response(call, cx, code, message),
        "INVITE" => {
            cx.tally.seen_again += 1;
            acknowledge_refusal(call, cx, message);
        }
        "CANCEL" if call.state == CallState::Cancelling && code >= 200 => {
            call.retry = None;
            call.due = Some(cx.now + RING_TIMEOUT_US);
        }
        _ => {}
    }
}

fn on_invite_response(call: &mut Call, cx: &mut CallContext<'_>, code: u16, message: &wire::SipMessage<'_>) {
    let open = matches!(call.state, CallState::Calling | CallState::Proceeding | CallState::Cancelling);
    match code {
        100..=199 if open => on_provisional(call, cx, code, base_of(message)),
        100..=199 => {}
        200..=299 if open => on_answer(call, cx, message),
        200..=299 if *call.dialog.remote == *message.to => {
            cx.tally.seen_again += 1;
            acknowledge(call, cx);
        }
        200..=299 => {
            let tag = message.to_tag().unwrap_or_default().into();
            if !call.dismissed.contains(&tag) {
                cx.tally.dismissed += 1;
                cx.tally.log(cx.options, message.call_id, |log| log.answers += 1);
                call.dismissed.push(tag);
            }
            dismiss(call, cx, message);
        }
        _ => {
            acknowledge_refusal(call, cx, message);
            if open && is_elsewhere(call, message) {
                // Another ingress node has the call.
            } else if open && code == 482 && call.passed_over > 0 {
                // A merged request (RFC 3261 §8.2.2.2): the node is already handling one of our earlier INVITEs.
                on_provisional(call, cx, 100, base_of(message));
            } else if open {
                on_refusal(call, cx, code, message);
            } else {
                cx.tally.seen_again += 1;
            }
        }
    }
}

/// Whether a failure response is from an ingress node that was skipped, or from one node while the call rings at
/// another.
fn is_elsewhere(call: &Call, message: &wire::SipMessage<'_>) -> bool {
    let base = base_of(message);
    base != &*call.dialog.branch || call.rang_at.as_deref().is_some_and(|rang| rang != base)
}

/// The branch without its CSeq, which identifies the failover attempt that a response belongs to.
fn base_of<'a>(message: &wire::SipMessage<'a>) -> &'a str {
    message.branch().rsplit_once('.').map_or("", |(base, _)| base)
}

fn on_provisional(call: &mut Call, cx: &mut CallContext<'_>, code: u16, placing: &str) {
    if call.state == CallState::Calling {
        call.state = CallState::Proceeding;
        call.retry = None;
        call.due = Some(cx.now + micros(cx.options.ring) + RING_TIMEOUT_US);
    }
    if code > 100 && !call.rang {
        call.rang = true;
        call.rang_at = Some(placing.into());
        cx.tally.ringing.record(cx.now - call.started);
        if call.scenario == Scenario::Cancelled && call.state == CallState::Proceeding {
            call.due = Some(cx.now + micros(cx.options.ring) / 2);
        }
    }
}

fn on_answer(call: &mut Call, cx: &mut CallContext<'_>, message: &wire::SipMessage<'_>) {
    call.answered = true;
    let placed = call.dialog.next_hop.ip();
    let crossed = call.state == CallState::Cancelling;
    call.dialog.remote = message.to.into();
    call.dialog.establish(message, true);
    // A late answer from a node that the call has failed over from is no takeover.
    let is_latest = *base_of(message) == *call.dialog.branch;
    cx.tally.rescued += u64::from(is_latest && call.dialog.next_hop.ip() != placed);
    call.state = CallState::Established;
    call.retry = None;
    call.due = match cx.options.hangup {
        HangupSide::Caller => Some(cx.now + micros(cx.options.hold)),
        // End the call eventually even if the callee never hangs up.
        HangupSide::Callee => Some(cx.now + micros(cx.options.hold) + RING_TIMEOUT_US),
    };
    cx.tally.answered += 1;
    cx.tally.log(cx.options, message.call_id, |log| log.answers += 1);
    cx.tally.target(cx.options, call.serial).answered += 1;
    cx.tally.setup.record(cx.now - call.started);
    acknowledge(call, cx);
    if call.scenario == Scenario::Answered && !crossed {
        call.hear(cx, message.body);
        call.speak(cx);
    } else {
        call.leave(cx);
    }
}

/// Handles an additional answer from a skipped ingress node or another fork: sends ACK, then BYE (RFC 3261 §13.2.2.4).
fn dismiss(call: &Call, cx: &mut CallContext<'_>, message: &wire::SipMessage<'_>) {
    let of = &call.dialog;
    let mut fork = Dialog {
        call_id: of.call_id.clone(),
        local: of.local.clone(),
        remote: message.to.into(),
        target: of.target.clone(),
        routes: Vec::new(),
        next_hop: of.next_hop,
        cseq: call.invite_cseq + 1,
        branch: format!("{}k", of.branch).into(),
    };
    fork.establish(message, true);
    let own = cx.own;
    for (method, cseq) in [("ACK", call.invite_cseq), ("BYE", fork.cseq)] {
        let line = RequestParts { method, cseq, suffix: "d", extra: "", body: "" };
        cx.out.push(fork.next_hop, |out| fork.write(out, own, line));
    }
}

fn acknowledge(call: &Call, cx: &mut CallContext<'_>) {
    call.send(cx, RequestParts { method: "ACK", cseq: call.invite_cseq, suffix: "a", extra: "", body: "" });
}

/// Sends the ACK of a failure response. It belongs to the INVITE's transaction, so it has the same branch, and takes To
/// from the response (RFC 3261 §17.1.1.3).
fn acknowledge_refusal(call: &mut Call, cx: &mut CallContext<'_>, message: &wire::SipMessage<'_>) {
    let line = RequestParts { method: "ACK", cseq: message.cseq, suffix: "", extra: "", body: "" };
    let remote = std::mem::replace(&mut call.dialog.remote, message.to.into());
    let own = base_of(message).into();
    let branch = std::mem::replace(&mut call.dialog.branch, own);
    call.send(cx, line);
    (call.dialog.remote, call.dialog.branch) = (remote, branch);
}

fn on_refusal(call: &mut Call, cx: &mut CallContext<'_>, code: u16, message: &wire::SipMessage<'_>) {
    if matches!(code, 401 | 407) && call.authorization.is_empty() && authorize(call, cx, code, message) {
        return;
    }
    if code == 503 && cx.options.retries_503 && usize::from(call.passed_over) < cx.options.more_targets.len() {
        call.state = CallState::Calling;
        return pass_over(call, cx);
    }
    let end = match (call.scenario, code) {
        (Scenario::Busy, 486) => CallOutcome::Busy,
        (Scenario::Cancelled, 487) => CallOutcome::Cancelled,
        (Scenario::NoAnswer, 480 | 408 | 487) => CallOutcome::NotAnswered,
        _ => CallOutcome::Failed(code.to_string()),
    };
    call.end(cx, end);
}

fn authorize(call: &mut Call, cx: &mut CallContext<'_>, code: u16, message: &wire::SipMessage<'_>) -> bool {
    let Some(credentials) = &cx.options.credentials else { return false };
    let Some(value) = digest::answer(&message.challenges, credentials, "INVITE", &call.dialog.target) else {
        return false;
    };
    let name = if code == 401 { "Authorization" } else { "Proxy-Authorization" };
    call.authorization = format!("{name}: {value}");
    call.dialog.cseq += 1;
    call.invite_cseq = call.dialog.cseq;
    call.state = CallState::Calling;
    call.retry = Some(Retransmission::new(cx, u64::MAX));
    call.due = None;
    send_invite(call, cx);
    true
}

pub(crate) fn micros(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX / 4)
}
