//! Calls and changes of the tables: once a change is acknowledged, it decides the next call, and that one in every
//! respect.

use crate::failing_call::{invite, response};
use crate::fixture::{Peer, TestNode};
use sip::{Message, MessageBuilder, Method, Name};
use std::net::SocketAddr;
use std::time::Duration;

/// Calls of `caller` go to the trunks of `route`, in this order; each trunk is a name, a gateway and its channels.
fn tables(caller: &Peer, trunks: &[(&str, SocketAddr, u32)], route: &str) -> String {
    let inward = format!(
        "[[trunk]]\nname = \"in\"\n[trunk.ingress]\nfrom = [\"{}/32\"]\nplan = \"all\"\ncaller_policy = \"pass\"\n",
        caller.address.ip()
    );
    let outward = trunks.iter().map(|(name, gateway, channels)| {
        format!(
            "[[trunk]]\nname = \"{name}\"\nchannels = {channels}\n[trunk.egress]\n\
             gateways = [ {{ address = \"{gateway}\", ping_seconds = 0 }} ]\n"
        )
    });
    let plan = format!("[[plan]]\nname = \"all\"\n[[plan.route]]\nprefix = \"\"\ntrunks = [{route}]\n");
    std::iter::once(inward).chain(outward).chain([plan]).collect()
}

/// Rejects an offered call, and waits until the caller has the response.
async fn refuse(caller: &Peer, callee: &Peer, offered: &(Message, SocketAddr), node: SocketAddr) {
    callee.answer(&offered.0, offered.1, 486, &[]).await;
    acknowledge(caller, &response(caller, 486).await, node).await;
}

async fn acknowledge(caller: &Peer, refused: &Message, node: SocketAddr) {
    let ack = MessageBuilder::request(Method::Ack, "sip:x@test")
        .copy(refused, &[Name::Via, Name::From, Name::To, Name::CallId])
        .header(Name::CSeq, format_args!("{} ACK", refused.cseq().expect("a CSeq").number))
        .header(Name::MaxForwards, 70);
    caller.send(&ack.finish(), node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_call_after_a_change_goes_to_the_new_gateway() {
    let caller = Peer::bind(90).await;
    let one = Peer::bind(91).await;
    let other = Peer::bind(92).await;
    let bench = TestNode::start(90, 41_700, Vec::new(), &tables(&caller, &[("out", one.address, 5)], "\"out\"")).await;
    for round in 0..12 {
        let callee = if round % 2 == 0 { &other } else { &one };
        bench.apply(&tables(&caller, &[("out", callee.address, 5)], "\"out\"")).await;
        caller.send(&invite(&caller, bench.address), bench.address).await;
        let offered = callee.request(Method::Invite).await;
        refuse(&caller, callee, &offered, bench.address).await;
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_call_after_a_change_counts_by_the_new_limit() {
    let caller = Peer::bind(93).await;
    let callee = Peer::bind(94).await;
    let with = |channels| tables(&caller, &[("out", callee.address, channels)], "\"out\"");
    let bench = TestNode::start(93, 41_720, Vec::new(), &with(1)).await;
    caller.send(&invite(&caller, bench.address), bench.address).await;
    let first = callee.request(Method::Invite).await;
    for _ in 0..4 {
        bench.apply(&with(2)).await;
        caller.send(&invite(&caller, bench.address), bench.address).await;
        let second = callee.request(Method::Invite).await;
        refuse(&caller, &callee, &second, bench.address).await;
        bench.apply(&with(1)).await;
        caller.send(&invite(&caller, bench.address), bench.address).await;
        let full = response(&caller, 503).await;
        acknowledge(&caller, &full, bench.address).await;
    }
    refuse(&caller, &callee, &first, bench.address).await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_is_being_set_up_keeps_its_tables_but_tries_no_trunk_that_is_gone() {
    let caller = Peer::bind(95).await;
    let near = Peer::bind(96).await;
    let far = Peer::bind(97).await;
    let both = [("near", near.address, 5), ("far", far.address, 5)];
    let all = tables(&caller, &both, "\"near\", \"far\"");
    let bench = TestNode::start(95, 41_740, Vec::new(), &all).await;
    let offer = async || {
        caller.send(&invite(&caller, bench.address), bench.address).await;
        near.request(Method::Invite).await
    };
    // Its route is over for later calls, and its trunk is there still.
    let (offered, from) = offer().await;
    bench.declare(&tables(&caller, &both, "\"near\""), true).await;
    near.answer(&offered, from, 503, &[]).await;
    let second = far.request(Method::Invite).await;
    refuse(&caller, &far, &second, bench.address).await;
    // The trunk itself is taken out.
    bench.declare(&all, true).await;
    let (offered, from) = offer().await;
    bench.declare(&tables(&caller, &both[..1], "\"near\""), true).await;
    near.answer(&offered, from, 503, &[]).await;
    let refused = response(&caller, 503).await;
    acknowledge(&caller, &refused, bench.address).await;
    while let Some((message, _)) = far.next(Duration::from_millis(100)).await {
        assert_ne!(message.method(), Method::Invite, "it was taken out");
    }
    bench.stop().await;
}
