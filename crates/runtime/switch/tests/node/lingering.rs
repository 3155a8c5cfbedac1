//! A call that is over: its actor goes at once, and what comes again is answered as before.

use crate::failing_call::{invite, ok, response, tables};
use crate::fixture::{Peer, TestNode, until, until_after};
use sip::{Message, MessageBuilder, Method, Name};
use switch::calls::message::CallMessage;
use switch::transport::DispatchMode;

/// The caller's requests after the answer.
fn within(caller: &Peer, answered: &Message, method: Method, number: u32) -> MessageBuilder {
    let target = answered.contact().expect("a contact").uri.to_owned();
    MessageBuilder::request(method, &target)
        .header(Name::Via, format_args!("SIP/2.0/UDP {};branch=z9hG4bK{number}{}", caller.address, method.token()))
        .header(Name::MaxForwards, 70)
        .copy(answered, &[Name::From, Name::To, Name::CallId])
        .header(Name::CSeq, format_args!("{number} {}", method.token()))
}

#[tokio::test(flavor = "multi_thread")]
async fn retransmission_after_the_end_is_answered_without_an_actor() {
    let caller = Peer::bind(45).await;
    let callee = Peer::bind(46).await;
    let bench = TestNode::start(45, 41_200, Vec::new(), &tables(&caller, callee.address)).await;
    let directory = &bench.node.components().calls.directory;
    let initial = invite(&caller, bench.address);
    caller.send(&initial, bench.address).await;
    let (offered, from) = callee.request(Method::Invite).await;
    let answer = ok(&offered, callee.address);
    callee.send(&answer, from).await;
    let answered = response(&caller, 200).await;
    let number = answered.cseq().expect("a CSeq").number;
    caller.send(&within(&caller, &answered, Method::Ack, number).finish(), bench.address).await;
    callee.request(Method::Ack).await;
    assert_eq!(directory.list_up_to(9).len(), 1, "a call that is up has its actor");

    let bye = within(&caller, &answered, Method::Bye, number + 1).finish();
    caller.send(&bye, bench.address).await;
    let (teardown, from) = callee.request(Method::Bye).await;
    callee.answer(&teardown, from, 200, &[]).await;
    let first = response(&caller, 200).await;
    until("the actor has gone", || directory.list_up_to(9).is_empty()).await;
    assert_eq!(directory.len(), 1, "the call still answers");

    // The caller's BYE again, the callee's 200 again, and something new.
    caller.send(&bye, bench.address).await;
    assert_eq!(response(&caller, 200).await.bytes(), first.bytes());
    callee.send(&answer, from).await;
    callee.request(Method::Ack).await;
    caller.send(&within(&caller, &answered, Method::Info, number + 2).finish(), bench.address).await;
    assert_eq!(response(&caller, 481).await.cseq().map(|cseq| cseq.number), Some(number + 2));
    // The first INVITE again begins no second call.
    caller.send(&initial, bench.address).await;
    until_after(std::time::Duration::from_secs(32), "timer J has fired", || directory.is_empty()).await;
    assert!(callee.next(std::time::Duration::ZERO).await.is_none(), "nothing new for the callee");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_panics_after_its_end_is_forgotten() {
    let caller = Peer::bind(49).await;
    let callee = Peer::bind(50).await;
    let bench = TestNode::start(49, 41_400, Vec::new(), &tables(&caller, callee.address)).await;
    let parts = bench.node.components();
    let directory = &parts.calls.directory;
    caller.send(&invite(&caller, bench.address), bench.address).await;
    let (offered, from) = callee.request(Method::Invite).await;
    let (id, _) = directory.list_up_to(1).pop().expect("a call");
    callee.answer(&offered, from, 486, &[]).await;
    let refused = response(&caller, 486).await;
    let ack = MessageBuilder::request(Method::Ack, "sip:x@test")
        .copy(&refused, &[Name::Via, Name::From, Name::To, Name::CallId]);
    caller.send(&ack.header(Name::CSeq, "1 ACK").header(Name::MaxForwards, 70).finish(), bench.address).await;
    until("the actor has gone", || directory.list_up_to(9).is_empty()).await;
    directory.find_call(id).expect("it lingers").deliver_message(
        &parts.calls,
        id,
        CallMessage::Fail,
        DispatchMode::Inline,
    );
    assert!(directory.find_call(id).is_none() && directory.is_empty());
    bench.stop().await;
}
