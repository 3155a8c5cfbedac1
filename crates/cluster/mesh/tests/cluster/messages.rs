//! Messages of actors to actors of other nodes.

use crate::lab::{Lab, message};
use bytes::Bytes;
use mesh::{Error, MAX_BODY_BYTES, MessageKind, NodeMessage};
use proto::GrpcMethod;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

#[tokio::test(start_paused = true)]
async fn cast_and_ask_reach_the_other_node_and_this_one() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon"]).await;
    for to in [1, 2] {
        nodes[0].handle.cast(to, message(MessageKind::Sip, "BYE")).expect("goes out");
        let answer =
            nodes[0].handle.ask(to, message(MessageKind::Trunk, "abc"), REQUEST_TIMEOUT).await.expect("answers");
        assert_eq!(answer, Bytes::from_static(b"cba"));
        let refused = nodes[0].handle.ask(to, message(MessageKind::Query, ""), REQUEST_TIMEOUT).await;
        assert!(matches!(refused, Err(Error::Refused(node)) if node == to), "{refused:?}");
    }
    // Earlier messages were delivered before the response was sent.
    for node in &nodes {
        assert_eq!(*node.inbox.received.lock().expect("whole"), [(1, message(MessageKind::Sip, "BYE"))]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_query_times_out() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon"]).await;
    let asked = tokio::time::Instant::now();
    let answer = nodes[0].handle.ask(2, message(MessageKind::Checkpoint, "x"), REQUEST_TIMEOUT).await;
    assert!(matches!(answer, Err(Error::TimedOut(2))), "{answer:?}");
    assert_eq!(asked.elapsed().as_secs(), REQUEST_TIMEOUT.as_secs());
    // The late response has no requester and is ignored.
    nodes[1].inbox.kept.lock().expect("whole").remove(0).send(Bytes::from_static(b"late"));
    assert!(nodes[0].handle.ask(2, message(MessageKind::Trunk, "ok"), REQUEST_TIMEOUT).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn unsendable_message_is_rejected_at_once() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon"]).await;
    let large = NodeMessage { kind: MessageKind::Call, body: Bytes::from(vec![0; MAX_BODY_BYTES + 1]) };
    assert!(matches!(nodes[0].handle.cast(2, large), Err(Error::TooLarge { .. })));
    assert!(matches!(nodes[0].handle.cast(9, message(MessageKind::Sip, "x")), Err(Error::Unreachable(9))));
    let largest = NodeMessage { kind: MessageKind::Call, body: Bytes::from(vec![1; MAX_BODY_BYTES]) };
    let answer = nodes[0].handle.ask(2, largest.clone(), REQUEST_TIMEOUT).await.expect("the largest passes");
    assert_eq!(answer, largest.body);
}

/// A node that does not read costs the sender a bounded queue, and no other node anything: neither parcels nor leases.
#[tokio::test(start_paused = true)]
async fn a_stuck_node_does_not_affect_others() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon", "ams"]).await;
    nodes[2].socket.close();
    let body = Bytes::from(vec![0; 64 << 10]);
    let mut full = 0;
    for _ in 0..1000 {
        let sent = nodes[0].handle.cast(3, NodeMessage { kind: MessageKind::Checkpoint, body: body.clone() });
        full += usize::from(matches!(sent, Err(Error::Full(3))));
        let asked = tokio::time::Instant::now();
        nodes[0].handle.ask(2, message(MessageKind::Trunk, "abc"), REQUEST_TIMEOUT).await.expect("the other answers");
        assert!(asked.elapsed() < Duration::from_millis(50));
    }
    assert!(full > 500, "{full} of 1000 were refused; 16 MB may wait");
    for _ in 0..50 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert!(nodes[0].leased() && nodes[1].leased());
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_and_full_bulk_connection_does_not_delay_call_control() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon"]).await;
    let call = |method, timeout| nodes[0].handle.call(2, method, "abc".into(), timeout);
    assert_eq!(call(GrpcMethod::StoreRecording, REQUEST_TIMEOUT).await.expect("a reply"), Ok("cba".into()));
    nodes[0].socket.stall_newest();
    for _ in 0..200 {
        call(GrpcMethod::StoreRecording, Duration::from_millis(1)).await.expect_err("it is stalled");
    }
    assert!(matches!(call(GrpcMethod::StoreRecording, REQUEST_TIMEOUT).await, Err(Error::Full(2))));
    let at_once = Duration::from_millis(10);
    assert_eq!(call(GrpcMethod::HangUp, at_once).await.expect("a reply"), Ok("cba".into()));
    nodes[0].handle.ask(2, message(MessageKind::Trunk, "abc"), at_once).await.expect("an answer");
    // The keep-alive closes the connection.
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(call(GrpcMethod::StoreRecording, REQUEST_TIMEOUT).await.expect("a new connection"), Ok("cba".into()));
}
