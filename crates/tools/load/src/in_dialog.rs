//! In-dialog requests at either side: ACK, BYE, CANCEL, re-INVITE and others.

use std::net::SocketAddr;

use crate::call::{Call, CallContext, CallState, Retransmission, Role, T2};
use crate::callee;
use crate::caller::micros;
use crate::compose::EchoedHeaders;
use crate::counters::CallOutcome;
use crate::options::HangupSide;
use crate::wire::{SipMessage, parameter};

/// How early a BYE may arrive before the planned end of the call, in microseconds. Allows for clocks and queues.
const EARLY_BYE_TOLERANCE_US: u64 = 100_000;

/// Handles a request that belongs to `call`.
pub(crate) fn on_request(
    call: &mut Call,
    cx: &mut CallContext<'_>,
    method: &str,
    message: &SipMessage<'_>,
    source: SocketAddr,
) {
    // The dialog of an additional answer shares the Call-ID, and must not affect the one that we kept.
    if call.dismissed.iter().any(|tag| parameter(message.from, "tag") == Some(&**tag)) {
        if method != "ACK" {
            respond(cx, message, source, 481);
        }
        return;
    }
    // If we respond late, the new owner also retransmits its requests through the socket of the previous one.
    let is_retransmission =
        call.heard_branch.as_deref() == Some(message.branch()) || method == "INVITE" && is_repeated(call, message);
    // A node that takes over uses higher CSeq numbers than all before, even if the call returns to an earlier node.
    // That node is the owner again whether or not we accept its re-INVITE.
    if method == "INVITE" && message.cseq > call.heard_cseq {
        call.left.retain(|left| *left != source.ip());
    }
    if method != "ACK" && call.left.contains(&source.ip()) && !is_retransmission {
        cx.tally.stale += 1;
        cx.tally.log(cx.options, message.call_id, |log| log.problems.push(format!("{method} from a former owner")));
    } else if message.cseq > call.heard_cseq {
        call.heard_branch = Some(message.branch().into());
    }
    call.heard_cseq = call.heard_cseq.max(message.cseq);
    match method {
        "ACK" => {
            call.reinvite = None;
            // An offer in the 2xx is answered in the ACK (RFC 3261 §13.2.1).
            call.hear(cx, message.body);
            callee::on_ack(call, cx);
        }
        "BYE" => on_bye(call, cx, message, source),
        "CANCEL" => on_cancel(call, cx, message, source),
        "INVITE" => on_reinvite(call, cx, message, source),
        "UPDATE" => on_update(call, cx, message, source),
        // RFC 3261 §12.2.2: an ended dialog is unknown.
        "OPTIONS" if call.state == CallState::Ended => respond(cx, message, source, 481),
        "INFO" | "MESSAGE" | "OPTIONS" | "NOTIFY" | "PRACK" => respond(cx, message, source, 200),
        _ => respond(cx, message, source, 405),
    }
}

/// Responds statelessly, with a fixed tag.
pub(crate) fn respond(cx: &mut CallContext<'_>, message: &SipMessage<'_>, source: SocketAddr, code: u16) {
    let echo = EchoedHeaders::of(message, "load", source);
    cx.out.push(source, |out| echo.write(out, code, None, ""));
}

fn on_bye(call: &mut Call, cx: &mut CallContext<'_>, message: &SipMessage<'_>, source: SocketAddr) {
    respond(cx, message, source, 200);
    match call.state {
        CallState::Ended => cx.tally.seen_again += 1,
        // Both sides sent BYE, and each still gets its response.
        CallState::Leaving => {}
        CallState::Established | CallState::Accepting => {
            let ours = match call.role {
                Role::Caller => cx.options.hangup == HangupSide::Caller,
                Role::Callee => cx.options.hangup == HangupSide::Callee,
            };
            let early = !cx.tally.stopping && cx.now + EARLY_BYE_TOLERANCE_US < call.started + micros(cx.options.hold);
            let end = if ours || early {
                CallOutcome::Failed("ended too early by BYE".into())
            } else {
                CallOutcome::Completed
            };
            call.end(cx, end);
        }
        CallState::Calling
        | CallState::Proceeding
        | CallState::Cancelling
        | CallState::Ringing
        | CallState::Refusing(_) => {
            call.end(cx, CallOutcome::Failed("BYE before the answer".into()));
        }
    }
}

fn on_cancel(call: &mut Call, cx: &mut CallContext<'_>, message: &SipMessage<'_>, source: SocketAddr) {
    respond(cx, message, source, 200);
    if call.state == CallState::Ringing {
        callee::refuse(call, cx, 487);
    }
}

/// Whether a request has the branch of the last INVITE that we accepted.
fn is_repeated(call: &Call, message: &SipMessage<'_>) -> bool {
    call.echo.as_ref().is_some_and(|echo| *echo.branch == *message.branch())
}

fn on_reinvite(call: &mut Call, cx: &mut CallContext<'_>, message: &SipMessage<'_>, source: SocketAddr) {
    let repeated = is_repeated(call, message);
    if repeated && call.reinvite.is_some() {
        cx.tally.seen_again += 1;
        return call.answer_reinvite(cx);
    }
    if repeated {
        return callee::on_repeated_invite(call, cx);
    }
    if call.state == CallState::Leaving {
        // After sending BYE the call is over for us, even if the BYE was lost (RFC 3261 §15.1.1).
        respond(cx, message, source, 481);
        return call.end(cx, CallOutcome::Completed);
    }
    if call.state != CallState::Established {
        return respond(cx, message, source, if call.state == CallState::Ended { 481 } else { 491 });
    }
    call.follow(cx, source);
    call.dialog.refresh(message);
    call.echo = Some(EchoedHeaders::of(message, "load", source));
    call.hear(cx, message.body);
    call.reinvite = Some(Retransmission::new(cx, T2));
    call.answer_reinvite(cx);
}

fn on_update(call: &mut Call, cx: &mut CallContext<'_>, message: &SipMessage<'_>, source: SocketAddr) {
    call.owner_before_update.get_or_insert(call.dialog.next_hop.ip());
    call.dialog.refresh(message);
    let echo = EchoedHeaders::of(message, "load", source);
    let mut body = String::new();
    if !message.body.is_empty() {
        call.hear(cx, message.body);
        body = call.description(cx);
    }
    let own = cx.own;
    cx.out.push(source, |out| echo.write(out, 200, Some(own), &body));
}
