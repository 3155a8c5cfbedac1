//! Parcels between two nodes whose link is cut travel through the third.

use crate::faults::three_voters;
use crate::lab::{Lab, Node, message};
use bytes::Bytes;
use mesh::{Error, MessageKind};
use placement::NodeId;
use proto::GrpcMethod;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

fn set_link(lab: &Lab, one: &Node, other: &Node, is_open: bool) {
    lab.wire.set_open(&one.address, &other.address, is_open);
    lab.wire.set_open(&other.address, &one.address, is_open);
}

async fn routes(from: &Node, to: &Node, via: Option<&Node>) {
    let (to, via) = (to.handle.me(), via.map(|node| node.handle.me()));
    let is_routed = |peer: &mesh::Peer| peer.id == to && peer.via == via && peer.is_up() && peer.linked;
    from.sees("the route", |node| node.handle.peers().iter().any(is_routed)).await;
}

fn received(node: &Node) -> Vec<(NodeId, Bytes)> {
    node.inbox.received.lock().expect("whole").iter().map(|(from, message)| (*from, message.body.clone())).collect()
}

#[tokio::test(start_paused = true)]
async fn each_link_can_be_bypassed_in_both_directions() {
    for [one, other, third] in [[0, 1, 2], [1, 2, 0], [2, 0, 1]] {
        let lab = Lab::default();
        let nodes = lab.cluster(&["fra", "lon", "ams"]).await;
        three_voters(&nodes).await;
        let (one, other, third) = (&nodes[one], &nodes[other], &nodes[third]);
        set_link(&lab, one, other, false);
        let cut = tokio::time::Instant::now();
        routes(one, other, Some(third)).await;
        assert!(cut.elapsed() < Duration::from_secs(1), "{:?}", cut.elapsed());
        // Long enough for the connections to time out, and for the leader to move.
        tokio::time::sleep(Duration::from_secs(20)).await;
        for (from, to) in [(one, other), (other, one)] {
            routes(from, to, Some(third)).await;
            let id = to.handle.me();
            from.handle.cast(id, message(MessageKind::Sip, "BYE")).expect("it is sent");
            assert_eq!(
                from.handle.ask(id, message(MessageKind::Trunk, "abc"), REQUEST_TIMEOUT).await.expect("an answer"),
                "cba"
            );
            let refused = from.handle.ask(id, message(MessageKind::Query, ""), REQUEST_TIMEOUT).await;
            assert!(matches!(refused, Err(Error::Refused(node)) if node == id), "{refused:?}");
            assert_eq!(received(to), [(from.handle.me(), "BYE".into())], "it names the sender, not the forwarder");
            assert!(from.handle.has_rpcs(id));
            for method in [GrpcMethod::HangUp, GrpcMethod::StoreRecording] {
                assert_eq!(
                    from.handle.call(id, method, "abc".into(), REQUEST_TIMEOUT).await.expect("a reply"),
                    Ok("cba".into())
                );
                assert_eq!(
                    from.handle.call(id, method, "".into(), REQUEST_TIMEOUT).await.expect("a reply"),
                    Err("empty".into())
                );
            }
            from.handle.call(id, GrpcMethod::ReadRecording, "abc".into(), REQUEST_TIMEOUT).await.expect_err("no reply");
            assert_eq!([to, third].map(|node| node.inbox.stalled.lock().expect("whole").len()), [1, 0]);
            assert!(from.leased() && from.handle.incarnation() == 1);
        }
        assert!(received(third).is_empty());
        set_link(&lab, one, other, true);
        routes(one, other, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_backlog_of_a_stalled_link_is_not_delivered_after_newer_messages() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon", "ams"]).await;
    let [third, from, to] = &nodes[..] else { unreachable!() };
    let (sender, id) = (from.handle.me(), to.handle.me());
    set_link(&lab, from, to, false);
    from.handle.cast(id, message(MessageKind::Sip, "old")).expect("it is queued");
    routes(from, to, Some(third)).await;
    from.handle.cast(id, message(MessageKind::Sip, "new")).expect("it is sent");
    to.sees("the forwarded parcel", |node| !received(node).is_empty()).await;
    set_link(&lab, from, to, true);
    routes(from, to, None).await;
    from.handle.ask(id, message(MessageKind::Trunk, "abc"), REQUEST_TIMEOUT).await.expect("the direct link works");
    assert_eq!(received(to), [(sender, "new".into())]);
}

#[tokio::test(start_paused = true)]
async fn a_link_that_is_blocked_in_one_direction_is_bypassed_in_both() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon", "ams"]).await;
    let [third, from, to] = &nodes[..] else { unreachable!() };
    lab.wire.set_open(&from.address, &to.address, false);
    routes(from, to, Some(third)).await;
    assert!(from.handle.ask(to.handle.me(), message(MessageKind::Trunk, "abc"), REQUEST_TIMEOUT).await.is_ok());
    // The other end still gets heartbeats, and learns of the failure from them.
    routes(to, from, Some(third)).await;
    assert!(to.handle.ask(from.handle.me(), message(MessageKind::Trunk, "abc"), REQUEST_TIMEOUT).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_dies_behind_a_detour_is_seen_to_be_gone() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon", "ams"]).await;
    let [third, from, to] = &nodes[..] else { unreachable!() };
    set_link(&lab, from, to, false);
    routes(from, to, Some(third)).await;
    to.socket.close();
    let died = tokio::time::Instant::now();
    from.sees("that it is gone", |node| !node.handle.is_up(to.handle.me())).await;
    assert!(died.elapsed() < Duration::from_millis(1200), "{:?}", died.elapsed());
}
