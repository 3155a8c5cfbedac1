//! Message sequences that a caller sees only when it or a node is slow.

use super::*;
use crate::counters::RunCounters;
use crate::net::DatagramSendBatch;
use crate::{Options, in_dialog};

fn host(number: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, number], 5060))
}

/// Runs a script on a call to node 1 that can fail over to node 2.
fn calling(script: impl FnOnce(&mut Call, &mut CallContext<'_>)) {
    let mut options = Options::new(host(9), None, host(1));
    options.more_targets = vec![host(2)];
    let (mut out, mut tally, mut audio) = (DatagramSendBatch::default(), RunCounters::default(), None);
    tally.open_callers = 1;
    let mut cx =
        CallContext { now: 0, own: host(9), options: &options, out: &mut out, tally: &mut tally, audio: &mut audio };
    script(&mut start(0, 0, &mut cx), &mut cx);
}

/// Node 1 responds to the latest INVITE.
fn respond(call: &mut Call, cx: &mut CallContext<'_>, code: u16, tag: &str) {
    let text = format!(
        "SIP/2.0 {code} X\r\nVia: SIP/2.0/UDP h;branch={}.1\r\nFrom: <sip:a@h>;tag=c0\r\nTo: <sip:b@h>;tag={tag}\r\n\
         Call-ID: c\r\nCSeq: 1 INVITE\r\n\r\n",
        call.dialog.branch
    );
    on_response(call, cx, code, &wire::read(text.as_bytes()).expect("a response"), host(1));
}

/// Node `owner` sends its re-INVITE through the socket of node `through`.
fn reinvite(call: &mut Call, cx: &mut CallContext<'_>, tag: &str, owner: u8, through: u8) {
    request(call, cx, ("INVITE", owner), tag, owner, through);
}

/// Like [`reinvite`], for any method and CSeq number.
fn request(call: &mut Call, cx: &mut CallContext<'_>, (method, cseq): (&str, u8), tag: &str, owner: u8, through: u8) {
    let text = format!(
        "{method} sip:a@h SIP/2.0\r\nVia: SIP/2.0/UDP h;branch=z9hG4bK{owner}.{cseq}\r\nFrom: <sip:b@h>;tag={tag}\r\n\
         To: <sip:a@h>;tag=c0\r\nCall-ID: c\r\nCSeq: {cseq} {method}\r\nContact: <sip:b@{}>\r\n\r\n",
        host(owner)
    );
    in_dialog::on_request(call, cx, method, &wire::read(text.as_bytes()).expect("a request"), host(through));
}

#[test]
fn retransmission_through_the_former_owner_is_not_stale_but_its_own_request_is() {
    calling(|call, cx| {
        respond(call, cx, 200, "kept");
        reinvite(call, cx, "kept", 2, 2);
        reinvite(call, cx, "kept", 2, 1);
        assert_eq!((cx.tally.moved, cx.tally.stale), (1, 0));
        reinvite(call, cx, "kept", 1, 1);
        assert_eq!(cx.tally.stale, 1);
    });
}

#[test]
fn takeover_after_an_update_from_the_new_owner_is_a_move() {
    calling(|call, cx| {
        respond(call, cx, 200, "kept");
        request(call, cx, ("UPDATE", 2), "kept", 2, 2);
        assert_eq!((cx.tally.moved, call.dialog.next_hop), (0, host(2)));
        request(call, cx, ("INVITE", 3), "kept", 2, 2);
        request(call, cx, ("OPTIONS", 4), "kept", 2, 2);
        assert_eq!((cx.tally.moved, cx.tally.stale), (1, 0));
        request(call, cx, ("OPTIONS", 2), "kept", 1, 1);
        assert_eq!(cx.tally.stale, 1);
    });
}

#[test]
fn copy_of_a_bye_through_the_former_owner_is_not_stale_but_its_own_bye_is() {
    calling(|call, cx| {
        respond(call, cx, 200, "kept");
        reinvite(call, cx, "kept", 2, 2);
        request(call, cx, ("BYE", 3), "kept", 2, 2);
        request(call, cx, ("BYE", 3), "kept", 2, 1);
        assert_eq!(cx.tally.stale, 0);
        for count in 1..=2 {
            request(call, cx, ("BYE", 4), "kept", 1, 1);
            assert_eq!(cx.tally.stale, count);
        }
    });
}

#[test]
fn a_former_owner_that_takes_over_an_ended_call_is_its_owner_again() {
    calling(|call, cx| {
        respond(call, cx, 200, "kept");
        reinvite(call, cx, "kept", 2, 2);
        assert_eq!(call.left[..], [host(1).ip()]);
        call.state = crate::call::CallState::Ended;
        reinvite(call, cx, "kept", 3, 1);
        assert!(call.left.is_empty(), "its BYE would count as stale");
    });
}

#[test]
fn a_482_fails_only_a_call_that_has_not_failed_over() {
    calling(|call, cx| {
        respond(call, cx, 482, "loop");
        assert_eq!(cx.tally.failed, 1);
    });
    calling(|call, cx| {
        pass_over(call, cx);
        respond(call, cx, 482, "merged");
        assert_eq!(call.state, CallState::Proceeding);
    });
}

#[test]
fn additional_answers_count_once_each_and_do_not_move_the_call() {
    calling(|call, cx| {
        for tag in ["kept", "second", "third", "second"] {
            respond(call, cx, 200, tag);
        }
        reinvite(call, cx, "second", 2, 2);
        assert_eq!((cx.tally.answered, cx.tally.dismissed, cx.tally.moved), (1, 2, 0));
    });
}

#[test]
fn ipv6_caller_has_brackets_in_from() {
    calling(|_, cx| {
        cx.own = "[2001:db8::9]:5060".parse().expect("an address");
        assert!(start(1, 0, cx).dialog.local.contains("@[2001:db8::9]>"));
    });
}
