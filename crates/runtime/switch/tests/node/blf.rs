//! A phone that shows what a colleague's line does (RFC 4235).

use crate::fixture::{Peer, TestNode};
use crate::phones::{contact, register};
use bytes::Bytes;
use sip::digest::Challenge;
use sip::{Message, MessageBuilder, Method, Name};
use std::net::SocketAddr;

pub(crate) const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"

[[account]]
name = "other"
currency = "EUR"

[[user]]
name = "alice"
account = "acme"
password = "s3cret"
extension = "101"

[[user]]
name = "bob"
account = "acme"
password = "hunter2"

[[user]]
name = "eve"
account = "other"
password = "eve"

[[number]]
number = "+442071230000"
account = "acme"
to = "user:alice"

[[trunk]]
name = "carrier"
[trunk.ingress]
from = ["127.0.71.103/32"]
"#;

const SDP: &str =
    "v=0\r\no=- 1 1 IN IP4 127.0.71.103\r\ns=-\r\nc=IN IP4 127.0.71.103\r\nt=0 0\r\nm=audio 40000 RTP/AVP 8\r\n";

/// The response to a SUBSCRIBE for a SIP user, after answering its challenge.
pub(crate) async fn subscribe(peer: &Peer, bench: &TestNode, who: (&str, &str), line: &str, event: &str) -> Message {
    ask(peer, bench, who, line, event).await.0
}

/// The same, and the request that was answered so.
async fn ask(
    peer: &Peer,
    bench: &TestNode,
    (user, password): (&str, &str),
    line: &str,
    event: &str,
) -> (Message, Bytes) {
    let uri = format!("sip:{line}@{}", bench.address);
    let mut challenge: Option<Challenge> = None;
    loop {
        let mut request = peer.request_to(Method::Subscribe, &uri, user);
        request.add(Name::Contact, format!("<sip:{user}@{}>", peer.address));
        request.add(Name::Event, event);
        let answering = challenge.is_some();
        if let Some(challenge) = challenge.as_mut() {
            request.add(challenge.header(), challenge.authorize(user, password, "SUBSCRIBE", &uri, 7));
        }
        let request = request.finish();
        peer.send(&request, bench.address).await;
        let (response, _) = peer.expect().await;
        if response.code() != Some(401) || answering {
            return (response, request);
        }
        challenge = Some(Challenge::choose(&response).expect("a challenge"));
    }
}

/// Answers NOTIFYs until the BLF state is as expected.
pub(crate) async fn lamp(phone: &Peer, expected: &str) -> (Message, SocketAddr) {
    loop {
        let (reported, from) = phone.request(Method::Notify).await;
        phone.answer(&reported, from, 200, &[]).await;
        let body = String::from_utf8(reported.body().to_vec()).expect("text");
        if body.contains(expected) {
            return (reported, from);
        }
    }
}

/// The final status of an INVITE with Replaces, after answering its challenge.
async fn pick_up(
    peer: &Peer,
    bench: &TestNode,
    (user, password): (&str, &str),
    uri: &str,
    replaces: &str,
) -> Option<u16> {
    let invite = || {
        peer.request_to(Method::Invite, uri, user)
            .header(Name::Contact, format!("<sip:{user}@{}>", peer.address))
            .header(Name::Replaces, replaces)
    };
    peer.send(&invite().finish_with("application/sdp", SDP.as_bytes()), bench.address).await;
    let mut challenge = Challenge::choose(&peer.expect().await.0).expect("a challenge");
    let proven = invite().header(challenge.header(), challenge.authorize(user, password, "INVITE", uri, 7));
    peer.send(&proven.finish_with("application/sdp", SDP.as_bytes()), bench.address).await;
    loop {
        // The challenge is retransmitted, because it has no ACK.
        let code = peer.expect().await.0.code();
        if code != Some(401) {
            return code;
        }
    }
}

#[tokio::test]
async fn blf_follows_the_watched_user_until_the_call_is_picked_up() {
    let bench = TestNode::start(101, 41_800, Vec::new(), TABLES).await;
    let alice = Peer::bind(101).await;
    let bob = Peer::bind(102).await;
    let caller = Peer::bind(103).await;
    let expires = (Name::Expires, "300".to_owned());
    assert_eq!(register(&alice, &bench, "alice", "s3cret", &[contact(&alice, ""), expires]).await.code(), Some(200));

    let begun = subscribe(&bob, &bench, ("bob", "hunter2"), "101", "dialog;id=7").await;
    assert_eq!((begun.code(), begun.get(Name::Expires)), (Some(200), Some("300")));
    let (first, node) = lamp(&bob, "<state>terminated</state>").await;
    assert_eq!(first.get(Name::Event), Some("dialog;id=7"));
    assert!(first.get(Name::SubscriptionState).is_some_and(|state| state.starts_with("active;expires=")));

    let uri = format!("sip:+442071230000@{}", bench.address);
    let mut invite = caller.request_to(Method::Invite, &uri, "+4915155555");
    invite.add(Name::Contact, format!("<sip:{}>", caller.address));
    caller.send(&invite.finish_with("application/sdp", SDP.as_bytes()), bench.address).await;
    let (ringing, from) = alice.request(Method::Invite).await;
    alice.answer(&ringing, from, 180, &[]).await;
    let (early, _) = lamp(&bob, "direction=\"recipient\"><state>early</state>").await;
    let early = String::from_utf8_lossy(&early.body()).into_owned();
    let named = |name: &str| early.split_once(&format!("{name}=\"")).and_then(|it| it.1.split('"').next()).expect(name);
    let replaces = format!("{};to-tag={};from-tag={}", named("call-id"), named("remote-tag"), named("local-tag"));
    let phone = Peer::bind(102).await;
    assert_eq!(pick_up(&phone, &bench, ("eve", "eve"), named("target uri"), &replaces).await, Some(403));
    let phone = Peer::bind(102).await;
    assert_eq!(pick_up(&phone, &bench, ("bob", "hunter2"), named("target uri"), &replaces).await, Some(200));
    let (cancel, _) = alice.request(Method::Cancel).await;
    alice.answer(&cancel, from, 200, &[]).await;
    alice.answer(&ringing, from, 487, &[]).await;
    lamp(&bob, "<state>terminated</state>").await;

    // Nobody has watched Bob so far, but the first NOTIFY already shows his call.
    let watcher = Peer::bind(101).await;
    assert_eq!(subscribe(&watcher, &bench, ("alice", "s3cret"), "bob", "dialog").await.code(), Some(200));
    let (initial, _) = lamp(&watcher, "<state>").await;
    assert!(!String::from_utf8_lossy(&initial.body()).contains("terminated"));

    // The phone gets one final NOTIFY.
    let end = MessageBuilder::request(Method::Subscribe, first.contact().expect("where it is refreshed").uri)
        .header(Name::Via, format_args!("SIP/2.0/UDP {};branch=z9hG4bKend;rport", bob.address))
        .header(Name::MaxForwards, 70)
        .copy(&begun, &[Name::From, Name::To, Name::CallId])
        .header(Name::CSeq, "99 SUBSCRIBE")
        .header(Name::Contact, format_args!("<sip:bob@{}>", bob.address))
        .header(Name::Event, "dialog;id=7")
        .header(Name::Expires, 0);
    bob.send(&end.finish(), node).await;
    assert_eq!(bob.expect().await.0.code(), Some(200));
    let (last, _) = lamp(&bob, "<state>terminated</state>").await;
    assert_eq!(last.get(Name::SubscriptionState), Some("terminated;reason=timeout"));
    bench.stop().await;
}

/// As over UDP, when the answer was lost.
#[tokio::test]
async fn repeated_subscribe_creates_one_subscription() {
    let bench = TestNode::start(106, 41_880, Vec::new(), TABLES).await;
    let phone = Peer::bind(106).await;
    let (begun, request) = ask(&phone, &bench, ("bob", "hunter2"), "alice", "dialog").await;
    phone.send(&request, bench.address).await;
    let again = loop {
        let (message, from) = phone.expect().await;
        if !message.is_request() {
            break message;
        }
        phone.answer(&message, from, 200, &[]).await;
    };
    assert_eq!((begun.code(), again.code()), (Some(200), Some(200)));
    assert_eq!(again.to_tag(), begun.to_tag());
    bench.stop().await;
}

#[tokio::test]
async fn watching_another_company_or_an_unknown_user_is_refused() {
    let bench = TestNode::start(104, 41_820, Vec::new(), TABLES).await;
    let phone = Peer::bind(104).await;
    for (who, line, event, code) in [
        (("eve", "eve"), "alice", "dialog", 404),
        (("bob", "wrong"), "alice", "dialog", 403),
        (("bob", "hunter2"), "nobody", "dialog", 404),
        (("bob", "hunter2"), "alice", "reg", 489),
        (("eve", "eve"), "alice", "presence", 404),
        (("eve", "eve"), "+442071230000", "message-summary", 404),
    ] {
        let refused = subscribe(&phone, &bench, who, line, event).await;
        assert_eq!(refused.code(), Some(code), "{who:?} {line} {event}");
        assert_eq!(refused.get(Name::AllowEvents), (code == 489).then_some("dialog, message-summary, presence"));
    }
    bench.stop().await;
}

#[tokio::test]
async fn stopping_node_deactivates_its_subscriptions() {
    let bench = TestNode::start(105, 41_840, Vec::new(), TABLES).await;
    let phone = Peer::bind(105).await;
    let begun = subscribe(&phone, &bench, ("bob", "hunter2"), "+442071230000", "dialog").await;
    assert_eq!(begun.code(), Some(200));
    lamp(&phone, "<state>terminated</state>").await;
    bench.stop().await;
    let (last, _) = phone.request(Method::Notify).await;
    assert_eq!(last.get(Name::SubscriptionState), Some("terminated;reason=deactivated"));
}
