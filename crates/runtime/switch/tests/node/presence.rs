//! Published presence, relayed MWI, and texts that are stored or charged.

use crate::blf::{TABLES, lamp, subscribe};
use crate::fixture::{Peer, TestNode, until};
use crate::phones::{contact, register};
use ledger::credit::{Day, Money};
use messaging::{MwiSummary, Presence, PresenceStatus};
use sip::digest::Challenge;
use sip::{Message, Method, Name};

const ALICE: (&str, &str) = ("alice", "s3cret");
const BOB: (&str, &str) = ("bob", "hunter2");
const PIDF: &str = Presence::CONTENT_TYPE;

/// Sends a request from 127.0.71.`host`, answers its challenge, and returns the final response.
async fn ask(
    (bench, host): (&TestNode, u8),
    (user, password): (&str, &str),
    (method, to): (Method, &str),
    headers: &[(&str, &str)],
    (content_type, body): (&str, &str),
) -> Message {
    let peer = Peer::bind(host).await;
    let uri = format!("sip:{to}@{}", bench.address);
    let send = async |challenge: Option<Challenge>| {
        let mut request = peer.request_to(method, &uri, user);
        headers.iter().for_each(|(name, value)| request.add_as(name, value));
        if let Some(mut challenge) = challenge {
            request.add(challenge.header(), challenge.authorize(user, password, method.token(), &uri, 7));
        }
        peer.send(&request.finish_with(content_type, body.as_bytes()), bench.address).await;
        peer.expect().await.0
    };
    let first = send(None).await;
    if first.code() == Some(401) { send(Challenge::choose(&first)).await } else { first }
}

async fn register_alice(bench: &TestNode, host: u8) -> Peer {
    let phone = Peer::bind(host).await;
    assert_eq!(register(&phone, bench, ALICE.0, ALICE.1, &[contact(&phone, "")]).await.code(), Some(200));
    phone
}

#[tokio::test]
async fn publication_overrides_the_registration_until_its_owner_removes_it() {
    let bench = TestNode::start(171, 43_700, Vec::new(), TABLES).await;
    let watcher = Peer::bind(171).await;
    assert_eq!(subscribe(&watcher, &bench, BOB, "101", "presence").await.code(), Some(200));
    lamp(&watcher, "<basic>closed</basic>").await;
    let _phone = register_alice(&bench, 171).await;
    lamp(&watcher, "<basic>open</basic>").await;

    let away = Presence { status: PresenceStatus::Away, note: "<lunch>".into() }.document("sip:alice@test");
    let at = (&bench, 171);
    let event = ("Event", "presence");
    let published = ask(at, ALICE, (Method::Publish, "alice"), &[event], (PIDF, &away)).await;
    lamp(&watcher, "<note>&lt;lunch&gt;</note>").await;
    let remove = [event, ("SIP-If-Match", published.get_other("SIP-ETag").unwrap()), ("Expires", "0")];
    for (who, to, headers, body, code) in [
        (BOB, "alice", &[event][..], (PIDF, &*away), 403),
        (BOB, "bob", &remove[..], ("", ""), 412),
        (ALICE, "alice", &[event][..], (PIDF, "<presence>"), 400),
        (ALICE, "alice", &[event][..], ("text/plain", "away"), 415),
        (ALICE, "alice", &[("Event", "dialog")][..], (PIDF, &*away), 489),
        (ALICE, "alice", &remove[..], ("", ""), 200),
    ] {
        assert_eq!(ask(at, who, (Method::Publish, to), headers, body).await.code(), Some(code));
    }
    lamp(&watcher, "<basic>open</basic></status></tuple>").await;

    bench.apply("[[user]]\nname = 'bob'\naccount = 'other'\npassword = 'hunter2'").await;
    while lamp(&watcher, "").await.0.get(Name::SubscriptionState) != Some("terminated;reason=noresource") {}
    bench.stop().await;
}

#[tokio::test]
async fn voicemail_server_sets_mwi_only_for_its_own_account() {
    let server = "[[trunk]]\nname = 'mail'\naccount = 'acme'\nmwi = true\ningress = { from = ['127.0.71.173'] }";
    let bench = TestNode::start(172, 43_720, Vec::new(), &[TABLES, server].concat()).await;
    let two = MwiSummary { new: 2, old: 1 }.to_string();
    for (host, to, body, code) in
        [(103, "alice", &*two, 403), (173, "eve", &*two, 404), (173, "101", "?", 400), (173, "101", &*two, 200)]
    {
        let event = [("Event", "message-summary")];
        let body = (MwiSummary::CONTENT_TYPE, body);
        assert_eq!(ask((&bench, host), ("mail", ""), (Method::Notify, to), &event, body).await.code(), Some(code));
    }
    let subscriber = Peer::bind(172).await;
    assert_eq!(subscribe(&subscriber, &bench, ALICE, "*97", "message-summary").await.code(), Some(200));
    assert!(lamp(&subscriber, &two).await.0.to_tag().is_some());
    assert!(lamp(&register_alice(&bench, 172).await, &two).await.0.to_tag().is_none());
    bench.stop().await;
}

#[tokio::test]
async fn stored_texts_arrive_in_order_and_stay_until_a_phone_accepts_them() {
    let bench = TestNode::start(174, 43_740, Vec::new(), TABLES).await;
    let typing = ("application/im-iscomposing+xml", "<isComposing/>");
    for (body, code) in [(("x/unknown", "one"), 202), (typing, 480), (("text/plain", "two"), 202)] {
        let response =
            ask((&bench, 174), BOB, (Method::Message, "101"), &[("Content-Encoding", "deflate")], body).await;
        assert_eq!(response.code(), Some(code));
    }
    let phone = register_alice(&bench, 174).await;
    let mut seen = Vec::new();
    while seen.len() < 2 {
        let (text, from) = phone.request(Method::Message).await;
        assert!(text.has(Name::Date) && text.get(Name::ContentEncoding) == Some("deflate"));
        phone.answer(&text, from, if text.body() == "one" { 415 } else { 200 }, &[]).await;
        seen.push(text.body());
        seen.dedup();
    }
    assert_eq!(seen, ["one", "two"]);
    let tables = bench.node.components().tables.clone();
    until("only the rejected text is left", || tables.messaging().texts("alice").map(|it| &it.body).eq([b"one"])).await;
    bench.stop().await;
}

#[tokio::test]
async fn ledger_has_the_texts_that_the_carrier_has_accepted() {
    let carrier = Peer::bind(176).await;
    let priced = TABLES.replacen("currency", "plan = 'out'\nmessage_price = '0.05'\ndaily_messages = 2\ncurrency", 1);
    let route = format!(
        "[[trunk]]\nname = 'sms'\nmessages = true\negress = {{ gateways = ['{}'], username = 'us', password = 'pw' }}\n\
         [[plan]]\nname = 'out'\nroute = [{{ prefix = '44', trunks = ['sms'] }}]",
        carrier.address
    );
    let bench = TestNode::start(175, 43_760, Vec::new(), &(priced + &route)).await;
    let send = async {
        for (text, code) in [("good", 202), ("bad", 404), ("good", 403)] {
            let response =
                ask((&bench, 175), ALICE, (Method::Message, "+447700900123"), &[], ("text/plain", text)).await;
            assert_eq!(response.code(), Some(code));
        }
    };
    let serve = async {
        loop {
            let (text, from) = carrier.request(Method::Message).await;
            let challenge = [(Name::WwwAuthenticate, "Digest realm=\"sms\", nonce=\"1\"".to_owned())];
            match text.has(Name::Authorization) {
                true => carrier.answer(&text, from, if text.body() == "good" { 202 } else { 404 }, &[]).await,
                false => carrier.answer(&text, from, 401, &challenge).await,
            }
        }
    };
    tokio::select! { () = send => {}, () = serve => {} }
    let tables = bench.node.components().tables.clone();
    let owed = Money(-50_000);
    until("one text is refunded", || tables.ledger().books().book("acme").unwrap().balance() == owed).await;
    // The refund's entry is written before any later change.
    bench.apply("[[account]]\nname = 'later'\ncurrency = 'EUR'").await;
    assert_eq!(ledger::total(&tables.entries("acme", Day(0)..Day(i32::MAX), None, 9).await.unwrap()), owed);
    bench.stop().await;
}
