//! A call whose actor panics: both legs are cleared, everything is given back, and its record is closed.

use crate::fixture::{Peer, TestNode, until};
use bytes::Bytes;
use cdr_log::read::{Filter, RowByColumnName, read_newest_rows};
use ractor::ActorStatus;
use sip::{Message, MessageBuilder, Method, Name};
use std::net::SocketAddr;
use std::time::Duration;
use switch::calls::message::{CallMessage, OwnershipMessage};
use switch::transport::DispatchMode;

/// The caller at 127.0.71.`caller`, the gateway at `gateway`.
pub(crate) fn tables(caller: &Peer, gateway: SocketAddr) -> String {
    format!(
        r#"
[[trunk]]
name = "in"
channels = 5
[trunk.ingress]
from = ["{}/32"]
plan = "all"
caller_policy = "pass"
[[trunk]]
name = "out"
channels = 5
[trunk.egress]
gateways = [ {{ address = "{gateway}", transport = "udp", priority = 1, weight = 1, ping_seconds = 0 }} ]
[[plan]]
name = "all"
order = "priority"
[[plan.route]]
prefix = ""
trunks = ["out"]
"#,
        caller.address.ip()
    )
}

const SDP: &str =
    "v=0\r\no=- 1 1 IN IP4 127.0.71.1\r\ns=-\r\nc=IN IP4 127.0.71.1\r\nt=0 0\r\nm=audio 40000 RTP/AVP 8\r\n";

pub(crate) fn invite(caller: &Peer, node: SocketAddr) -> Bytes {
    caller
        .request_to(Method::Invite, &format!("sip:+447700900001@{node}"), "+442071230001")
        .header(Name::Contact, format_args!("<sip:caller@{}>", caller.address))
        .finish_with("application/sdp", SDP.as_bytes())
}

pub(crate) fn ok(request: &Message, contact: SocketAddr) -> Bytes {
    MessageBuilder::response(request, 200, None, "callee")
        .header(Name::Contact, format_args!("<sip:callee@{contact}>"))
        .finish_with("application/sdp", SDP.as_bytes())
}

/// Waits for a response of this code to our INVITE.
pub(crate) async fn response(peer: &Peer, code: u16) -> Message {
    loop {
        let (message, _) = peer.expect().await;
        if message.code() == Some(code) {
            return message;
        }
    }
}

async fn fail_the_call(bench: &TestNode) {
    let (_, call) = bench.node.components().calls.directory.list_up_to(1).pop().expect("a call");
    assert!(call.cast(CallMessage::Fail));
    until("the actor has failed", || matches!(call.actor.get_status(), ActorStatus::Stopped)).await;
}

/// The same when the call panics on the receiving thread instead of in its actor.
async fn fail_where_it_is_read(bench: &TestNode) {
    let parts = bench.node.components();
    let (id, call) = parts.calls.directory.list_up_to(1).pop().expect("a call");
    parts.calls.directory.find_call(id).expect("a place").deliver_message(
        &parts.calls,
        id,
        CallMessage::Fail,
        DispatchMode::Inline,
    );
    until("its actor has failed with it", || matches!(call.actor.get_status(), ActorStatus::Stopped)).await;
}

fn everything_is_given_back(bench: &TestNode) -> bool {
    let parts = bench.node.components();
    let standings = parts.trunks.list_statuses(&parts.tables.view());
    standings.iter().all(|standing| standing.used == 0) && parts.relay.gauges().sessions == 0
}

fn finals(bench: &TestNode) -> Vec<RowByColumnName> {
    let all =
        read_newest_rows(&bench.node.components().cdr.csv_directory(), &Filter { limit: 100, ..Filter::default() })
            .expect("records");
    all.into_iter().filter(|row| row.get("final").is_some_and(|value| value == "true")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answered_call_that_panics_is_cleared_and_recorded() {
    let caller = Peer::bind(41).await;
    let callee = Peer::bind(42).await;
    let bench = TestNode::start(41, 41_000, Vec::new(), &tables(&caller, callee.address)).await;
    talk(&bench, &caller, &callee).await;
    // It is not kept twice: what is needed is written down when its next turn begins.
    let (id, call) = bench.node.components().calls.directory.list_up_to(1).pop().expect("a call");
    until("nothing is kept but the call itself", || call.slot.is_snapshot_omitted_while_idle()).await;
    bench.node.components().calls.find_summary(id).await.expect("it is there");
    until("a turn that changed nothing leaves nothing", || call.slot.is_snapshot_omitted_while_idle()).await;

    fail_the_call(&bench).await;

    for peer in [&caller, &callee] {
        let (bye, from) = peer.request(Method::Bye).await;
        peer.answer(&bye, from, 200, &[]).await;
    }
    until("channels and ports are free", || everything_is_given_back(&bench)).await;
    until("the record is closed", || !finals(&bench).is_empty()).await;
    let rows = finals(&bench);
    assert_eq!(rows.len(), 1);
    let column = |name: &str| rows[0].get(name).map(String::as_str);
    assert_eq!((column("ended_by"), column("reason")), (Some("switch"), Some("internal_error")));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ringing_call_that_panics_is_refused_and_gives_everything_back() {
    let caller = Peer::bind(43).await;
    let callee = Peer::bind(44).await;
    let bench = TestNode::start(43, 41_100, Vec::new(), &tables(&caller, callee.address)).await;
    ring(&bench, &caller, &callee).await;
    fail_the_call(&bench).await;
    is_refused(&bench, &caller).await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_on_the_receiving_thread_ends_a_call_like_one_in_its_actor() {
    let caller = Peer::bind(47).await;
    let callee = Peer::bind(48).await;
    let bench = TestNode::start(47, 41_300, Vec::new(), &tables(&caller, callee.address)).await;
    ring(&bench, &caller, &callee).await;
    fail_where_it_is_read(&bench).await;
    is_refused(&bench, &caller).await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn panicked_call_that_another_node_has_is_dropped_silently() {
    let caller = Peer::bind(51).await;
    let callee = Peer::bind(52).await;
    let bench = TestNode::start(51, 41_420, Vec::new(), &tables(&caller, callee.address)).await;
    ring(&bench, &caller, &callee).await;
    let (_, call) = bench.node.components().calls.directory.list_up_to(1).pop().expect("a call");
    leave(&call);
    fail_the_call(&bench).await;
    until("was discarded", || bench.node.components().calls.directory.is_empty()).await;
    until("channels and ports are free", || everything_is_given_back(&bench)).await;
    // On a busy machine something of the call's begin may come twice.
    let ends = |message: &Message| {
        message.code().is_some_and(|code| code >= 200) || matches!(message.method(), Method::Cancel | Method::Bye)
    };
    for peer in [&caller, &callee] {
        while let Some((payload, _)) = peer.next(Duration::from_millis(300)).await {
            assert!(!ends(&payload), "{payload:?}");
        }
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_panics_after_its_handover_leaves_the_cdr_to_its_new_node() {
    let caller = Peer::bind(53).await;
    let callee = Peer::bind(54).await;
    let bench = TestNode::start(53, 41_440, Vec::new(), &tables(&caller, callee.address)).await;
    talk(&bench, &caller, &callee).await;
    let (_, call) = bench.node.components().calls.directory.list_up_to(1).pop().expect("a call");
    leave(&call);
    fail_the_call(&bench).await;
    until("it is discarded", || bench.node.components().calls.directory.is_empty()).await;
    assert_eq!((finals(&bench).len(), bench.node.components().cdr.count_calls_with_orphaned_rows()), (0, 0));
    bench.stop().await;
}

/// Puts a call into the state in which another node has it, and this one only relays its media.
fn leave(call: &switch::calls::call_ref::CallRef) {
    call.slot.set_ownership(ownership::State::HandedOver);
    assert!(call.cast(CallMessage::Ownership(OwnershipMessage::Input(ownership::Input::TakenElsewhere))));
}

/// A call that is answered and acknowledged.
async fn talk(bench: &TestNode, caller: &Peer, callee: &Peer) {
    caller.send(&invite(caller, bench.address), bench.address).await;
    let (offered, from) = callee.request(Method::Invite).await;
    callee.send(&ok(&offered, callee.address), from).await;
    let answered = response(caller, 200).await;
    let target = answered.contact().expect("a contact").uri.to_owned();
    let ack = MessageBuilder::request(Method::Ack, &target)
        .header(Name::Via, format_args!("SIP/2.0/UDP {};branch=z9hG4bKack", caller.address))
        .copy(&answered, &[Name::From, Name::To, Name::CallId])
        .header(Name::CSeq, format_args!("{} ACK", answered.cseq().expect("a CSeq").number))
        .finish();
    caller.send(&ack, bench.address).await;
    callee.request(Method::Ack).await;
}

async fn ring(bench: &TestNode, caller: &Peer, callee: &Peer) {
    caller.send(&invite(caller, bench.address), bench.address).await;
    let (offered, from) = callee.request(Method::Invite).await;
    callee.answer(&offered, from, 180, &[]).await;
    response(caller, 180).await;
}

async fn is_refused(bench: &TestNode, caller: &Peer) {
    let (refused, _) = {
        loop {
            let (message, from) = caller.expect().await;
            if message.code().is_some_and(|code| code >= 300) {
                break (message, from);
            }
        }
    };
    assert!(refused.code().is_some_and(|code| code >= 400), "{refused:?}");
    until("channels and ports are free", || everything_is_given_back(bench)).await;
}
