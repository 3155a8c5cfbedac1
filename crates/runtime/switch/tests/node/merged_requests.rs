//! One INVITE that a proxy sends by two ways (RFC 3261 §8.2.2.2).

use crate::failing_call::{invite, response, tables};
use crate::fixture::{Peer, TestNode, until};
use bytes::Bytes;
use sip::{Message, MessageBuilder, Method, Name};
use std::net::SocketAddr;

/// The same request in another branch, perhaps for another number.
fn again(invite: &Bytes, number: &str) -> Bytes {
    let text = String::from_utf8(invite.to_vec()).expect("text");
    text.replace("branch=z9hG4bK", "branch=z9hG4bKother").replace("+447700900001", number).into()
}

async fn acknowledge(caller: &Peer, refused: &Message, to: SocketAddr) {
    let ack = MessageBuilder::request(Method::Ack, "sip:x@test")
        .copy(refused, &[Name::Via, Name::From, Name::To, Name::CallId])
        .header(Name::CSeq, format_args!("{} ACK", refused.cseq().map_or(1, |cseq| cseq.number)))
        .header(Name::MaxForwards, 70);
    caller.send(&ack.finish(), to).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invite_that_arrives_by_two_paths_is_one_call() {
    let caller = Peer::bind(65).await;
    let callee = Peer::bind(66).await;
    let bench = TestNode::start(65, 41_600, Vec::new(), &tables(&caller, callee.address)).await;
    let directory = &bench.node.components().calls.directory;
    let first = invite(&caller, bench.address);
    caller.send(&first, bench.address).await;
    let (offered, from) = callee.request(Method::Invite).await;
    caller.send(&again(&first, "+447700900001"), bench.address).await;
    let merged = response(&caller, 482).await;
    assert!(merged.to_tag().is_some(), "its ACK finds the call");
    acknowledge(&caller, &merged, bench.address).await;
    assert_eq!(directory.len(), 1);
    // A proxy that rings two numbers of ours for one of its own.
    caller.send(&again(&first, "+447700900002"), bench.address).await;
    let (other, there) = callee.request(Method::Invite).await;
    assert!(other.uri().contains("+447700900002"));
    for (request, from) in [(offered, from), (other, there)] {
        callee.answer(&request, from, 486, &[]).await;
        let refused = response(&caller, 486).await;
        acknowledge(&caller, &refused, bench.address).await;
    }
    // A rejected caller may retry the same request at another of our addresses.
    until("the call has ended", || directory.list_up_to(9).is_empty()).await;
    let third = again(&again(&first, "+447700900001"), "+447700900001");
    caller.send(&third, bench.address).await;
    let (offered, from) = callee.request(Method::Invite).await;
    callee.answer(&offered, from, 486, &[]).await;
    acknowledge(&caller, &response(&caller, 486).await, bench.address).await;
    bench.stop().await;
}
