//! The channels of an account, which its trunks share.

use crate::failing_call::{invite, response, tables};
use crate::fixture::{Peer, TestNode, until};
use sip::Method;

/// The usage of each limit, by name.
fn used(bench: &TestNode) -> Vec<(String, u32)> {
    let parts = bench.node.components();
    let standings = parts.trunks.list_statuses(&parts.tables.view());
    standings.iter().map(|one| (one.name.to_string(), one.used)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_takes_one_channel_of_its_account_and_the_next_is_refused() {
    let caller = Peer::bind(81).await;
    let other = Peer::bind(81).await;
    let callee = Peer::bind(82).await;
    let account = "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nbilling = \"postpaid\"\nchannels = 1\n";
    let trunks = tables(&caller, callee.address).replace("channels = 5", "channels = 5\naccount = \"acme\"");
    let bench = TestNode::start(81, 41_760, Vec::new(), &format!("{account}{trunks}")).await;
    let each = |calls: u32| ["account:acme", "in", "out"].map(|name| (name.to_owned(), calls));
    caller.send(&invite(&caller, bench.address), bench.address).await;
    let (offered, from) = callee.request(Method::Invite).await;
    assert_eq!(used(&bench), each(1), "both its trunks take part in one call");
    other.send(&invite(&other, bench.address), bench.address).await;
    response(&other, 503).await;
    until("the second call has left its trunk", || used(&bench) == each(1)).await;
    callee.answer(&offered, from, 486, &[]).await;
    response(&caller, 486).await;
    until("everything is given back", || used(&bench) == each(0)).await;
    let next = Peer::bind(81).await;
    next.send(&invite(&next, bench.address), bench.address).await;
    until("the next call has the channel", || used(&bench) == each(1)).await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_call_takes_a_channel_of_the_account_that_forwards_it() {
    let caller = Peer::bind(83).await;
    let other = Peer::bind(83).await;
    let callee = Peer::bind(84).await;
    let forwarder = "account = [{ name = 'acme', currency = 'EUR', channels = 1 }]\n\
                     number = [{ number = '+447700900001', account = 'acme', to = 'number:+447700900002' }]\n";
    let bench =
        TestNode::start(83, 41_780, Vec::new(), &format!("{forwarder}{}", tables(&caller, callee.address))).await;
    let each = |calls: u32| ["account:acme", "in", "out"].map(|name| (name.to_owned(), calls));
    caller.send(&invite(&caller, bench.address), bench.address).await;
    let (offered, from) = callee.request(Method::Invite).await;
    assert_eq!(used(&bench), each(1));
    other.send(&invite(&other, bench.address), bench.address).await;
    response(&other, 486).await;
    callee.answer(&offered, from, 486, &[]).await;
    response(&caller, 486).await;
    until("everything is given back", || used(&bench) == each(0)).await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_node_grants_channels_after_an_upgrade() {
    let caller = Peer::bind(185).await;
    let callee = Peer::bind(186).await;
    let bench = TestNode::start(185, 41_760, Vec::new(), &tables(&caller, callee.address)).await;
    let store = &bench.node.components().tables;
    // This is how the node records a new protocol version.
    let upgrade = placement::ClusterChange::Start(store.cluster().member(1).expect("itself").clone());
    store.change_cluster(upgrade).await.expect("committed");
    assert_eq!(bench.node.components().cluster.incarnation(), 2);
    until("the trunks have followed", || {
        bench.node.components().trunks.list_statuses(&store.view()).iter().all(|it| it.incarnation == 2)
    })
    .await;
    caller.send(&invite(&caller, bench.address), bench.address).await;
    callee.request(Method::Invite).await;
    bench.stop().await;
}
