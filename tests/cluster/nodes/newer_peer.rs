//! A node of a future release talks to a current one: unknown parts are ignored, or rejected and counted, and the rest
//! is processed.

use std::time::Duration;

use tests::cluster::Member;
use tests::process::wait_until;
use tests::{Cluster, Lab};
use tokio::sync::mpsc::{Sender, channel};
use tonic::Streaming;

use crate::nodes::raw_grpc::{
    CONTROL, ControlFrame, Heartbeat, Identity, MESSAGES, MeshRequest, MessageFrame, OneWayMessage, RAFT, RaftMessage,
    RaftReply, RawClient, ReplyFrame, anonymous, join,
};

/// A message kind, a Raft RPC and a protocol version that do not exist yet.
const UNKNOWN_KIND: u32 = 200;
const UNKNOWN_RPC: u32 = 77;
const FUTURE_PROTOCOL: u32 = placement::PROTOCOL_VERSION + 2;
/// How long an answer may take.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// One node, and how often it has refused for this reason.
fn refused(node: &Member, reason: &str) -> f64 {
    node.metric("tandem_mesh_refused_total", &format!("reason=\"{reason}\""))
}

#[track_caller]
fn wait_refused(node: &Member, reason: &str, times: f64) {
    wait_until(&format!("{times} refused as {reason}"), REPLY_TIMEOUT, || refused(node, reason) >= times);
}

async fn next<T>(stream: &mut Streaming<T>) -> T {
    let next = tokio::time::timeout(REPLY_TIMEOUT, stream.message()).await.expect("it comes soon");
    next.expect("the stream stands").expect("it has not ended")
}

#[tokio::test]
async fn known_parts_of_a_newer_peers_messages_are_processed() {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    cluster.restart("fra-1");
    let node = cluster.member("fra-1");
    let raw = RawClient::to(node).await.expect("it listens");
    wait_until("it leads", REPLY_TIMEOUT, || cluster.leader().as_deref() == Some("fra-1"));
    // It sends unknown identity fields, and supports newer protocols too.
    let newer = Identity { protocol: FUTURE_PROTOCOL, news: "more of me".to_owned(), ..anonymous() };
    assert_eq!(raw.hello(newer.clone()).await.expect("it is heard").name, "fra-1");
    let only = Identity { oldest_protocol: FUTURE_PROTOCOL, ..newer.clone() };
    let too_new = raw.hello(only).await.expect_err("nothing is spoken by both");
    assert!(too_new.message().contains("too new"), "{too_new}");
    let joined = join(&raw, "new-1", &format!("{}:7060", lab.host(241))).await.joined.expect("it is taken");
    let me = Identity {
        cluster: joined.cluster,
        node: joined.node,
        name: "new-1".to_owned(),
        incarnation: joined.incarnation,
        ..newer
    };
    let strange = RaftMessage { to: 0, from: Some(me.clone()), call: UNKNOWN_RPC, body: b"x".to_vec() };
    let astray = raw.ask::<_, RaftReply>(RAFT, RaftMessage { to: 9, call: 1, ..strange.clone() }).await;
    assert!(astray.expect_err("it is for another node").message().contains("no longer at this address"));
    let strange = raw.ask::<_, RaftReply>(RAFT, strange).await.expect_err("no such call");
    assert_eq!(strange.code(), tonic::Code::Unimplemented, "{strange}");
    wait_refused(node, "unknown_call", 1.0);
    control(node, &raw, &me).await;
    messages(node, &raw, &me).await;
}

/// A frame that is not known is counted and skipped; a field that is not known does not hide the others.
async fn control(node: &Member, raw: &RawClient, me: &Identity) {
    let before = refused(node, "unknown_frame");
    let (to, sent): (Sender<ControlFrame>, _) = channel(16);
    let beat = |sent_us| Heartbeat { sent_us, news: 7 };
    to.send(ControlFrame { opening: Some(me.clone()), ..ControlFrame::default() }).await.expect("room");
    to.send(ControlFrame { news: Some(beat(1)), ..ControlFrame::default() }).await.expect("room");
    to.send(ControlFrame { heartbeat: Some(beat(2)), ..ControlFrame::default() }).await.expect("room");
    let mut heard: Streaming<ControlFrame> = raw.stream(CONTROL, sent).await.expect("it is admitted");
    assert_eq!(next(&mut heard).await.opening.expect("the first").name, "fra-1");
    assert_eq!(next(&mut heard).await.heartbeat.map(|echo| echo.sent_us), Some(2), "the stream goes on after it");
    wait_refused(node, "unknown_frame", before + 1.0);
}

/// An unknown message kind is counted, and rejected if it expects a response. The next message is still processed.
async fn messages(node: &Member, raw: &RawClient, me: &Identity) {
    let before = refused(node, "unknown_frame");
    let (to, sent): (Sender<MessageFrame>, _) = channel(16);
    let body = || br#"{"v":1}"#.to_vec();
    to.send(MessageFrame { opening: Some(me.clone()), ..MessageFrame::default() }).await.expect("room");
    to.send(MessageFrame { news: Some(Heartbeat::default()), ..MessageFrame::default() }).await.expect("room");
    to.send(MessageFrame {
        one_way: Some(OneWayMessage { kind: UNKNOWN_KIND, body: body() }),
        ..MessageFrame::default()
    })
    .await
    .expect("room");
    for id in [1, 2] {
        to.send(MessageFrame {
            ask: Some(MeshRequest { id, kind: UNKNOWN_KIND, body: body() }),
            ..MessageFrame::default()
        })
        .await
        .expect("room");
    }
    let mut heard: Streaming<ReplyFrame> = raw.stream(MESSAGES, sent).await.expect("it is admitted");
    assert_eq!(next(&mut heard).await.opening.expect("the first").name, "fra-1");
    for id in [1, 2] {
        let answer = next(&mut heard).await.answer.expect("an answer");
        assert!(answer.id == id && answer.refused, "{answer:?}");
    }
    wait_refused(node, "unknown_kind", 3.0);
    wait_refused(node, "unknown_frame", before + 1.0);
}
