//! Event logs on real disks, connected by function calls.

use crate::log::{ReadResult, Source};
use crate::{
    ClusterAccess, Cursor, EVENT_RETENTION, Event, Events, Filter, ReplicationReply, Request, StreamSubscription,
};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use primitives::clock::Wall;
use schema::EventType;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// The nodes that are up.
type Network = Arc<Mutex<BTreeMap<u64, Arc<Events>>>>;

struct Member(u64, Network);

impl ClusterAccess for Member {
    fn peers(&self) -> Vec<u64> {
        (0..3).filter(|node| *node != self.0).collect()
    }

    fn ask(&self, node: u64, request: Request) -> BoxFuture<'_, Option<ReplicationReply>> {
        let peer = self.1.lock().get(&node).cloned();
        Box::pin(async move { peer?.answer(request).await.ok() })
    }

    fn delivers(&self, _: &str) -> bool {
        false
    }
}

fn start(folder: &TempDir, network: &Network, node: u64) -> Arc<Events> {
    let member = Box::new(Member(node, Arc::clone(network)));
    let events = Events::open(crate::Storage::Disk(folder.path().join(node.to_string())), Arc::default(), member)
        .expect("opens");
    network.lock().insert(node, Arc::clone(&events));
    events
}

fn event(subject: &str) -> Event {
    Event::new(EventType::CallEnded, (subject, ""), String::new(), &json!(subject))
}

/// The `data` of the next messages, or `gap`.
async fn next(stream: &mut StreamSubscription) -> Vec<String> {
    let messages = tokio::time::timeout(Duration::from_secs(10), stream.next()).await.expect("in time");
    let data = |body: &str| serde_json::from_str::<Value>(body).expect("JSON")["data"].as_str().map(str::to_owned);
    messages.expect("open").into_iter().map(|(_, message)| data(&message.body).unwrap_or(message.kind)).collect()
}

#[tokio::test]
async fn stream_resumes_on_a_node_that_got_a_dead_nodes_events_from_a_third() {
    let (folder, network) = (TempDir::new().expect("made"), Network::default());
    let [first, second, third] = [0, 1, 2].map(|node| start(&folder, &network, node));
    let mut stream = first.subscribe(Filter::default(), None).await.expect("opens");
    first.publish(&[event("a")]).expect("stored");
    assert_eq!(next(&mut stream).await, ["a"]);
    first.publish(&[event("b")]).expect("stored");
    second.poll_all().await;
    network.lock().remove(&0);
    second.publish(&[event("b")]).expect("known already");
    let cursor: Cursor = stream.cursor().to_string().parse().expect("reads back");
    let mut resumed = third.subscribe(Filter::default(), Some(cursor)).await.expect("opens");
    assert_eq!(next(&mut resumed).await, ["b"]);
    third.stop().await;
    assert!(resumed.next().await.is_none());
}

#[tokio::test]
async fn nothing_is_stored_without_a_subscriber_and_recording_survives_a_restart() {
    let (folder, network) = (TempDir::new().expect("made"), Network::default());
    let events = start(&folder, &network, 0);
    events.configure(Vec::new()).expect("applied");
    events.publish(&[event("unwanted")]).expect("dropped");
    events.log.sweep(supervise::now().wall, 0).expect("swept");
    assert!(!folder.path().join("0").exists());
    let cursor = events.subscribe(Filter::default(), None).await.expect("opens").cursor().clone();
    events.publish(&[event("a")]).expect("stored");
    network.lock().clear();
    drop(events);
    let events = start(&folder, &network, 0);
    events.publish(&[event("a"), event("b")]).expect("stored");
    assert_eq!(next(&mut events.subscribe(Filter::default(), Some(cursor)).await.expect("opens")).await, ["a", "b"]);
}

#[tokio::test]
async fn reader_gets_a_gap_after_size_limit_interruption_and_expiry() {
    let (folder, network) = (TempDir::new().expect("made"), Network::default());
    let (events, now) = (start(&folder, &network, 0), supervise::now().wall);
    let mut stream = events.subscribe(Filter::default(), None).await.expect("opens");
    events.publish(&[event("a"), event("b"), event("c")]).expect("stored");
    events.log.sweep(now, events.log.bytes() - 1).expect("swept");
    assert_eq!([next(&mut stream).await, next(&mut stream).await].concat(), ["gap", "b", "c"]);

    events.log.interrupt(now).expect("marked");
    events.publish(&[event("d")]).expect("stored");
    let other = start(&folder, &network, 1);
    let mut moved = other.subscribe(Filter::default(), Some(stream.cursor().clone())).await.expect("opens");
    assert_eq!([next(&mut moved).await, next(&mut moved).await].concat(), ["gap", "d"]);

    other.log.sweep(Wall(now.0 + 2000 * EVENT_RETENTION.as_secs()), u64::MAX).expect("swept");
    assert_eq!(other.log.bytes(), 0);
    assert!(matches!(other.read(stream.cursor().clone(), 9).await, Ok(ReadResult::Gap(_))));
    assert!(matches!(other.read(moved.cursor().clone(), 9).await, Ok(ReadResult::Entries(none)) if none.is_empty()));
}

#[test]
fn account_gets_only_its_own_view() {
    let event = event("cost").visible_to("acme", &json!("price"));
    let body = |account: &str, is_operator, types| {
        Filter { types, account: Some(account.to_owned()), is_operator }
            .message(&event, |_, _, _| None)
            .map(|message| message.body)
    };
    assert!(body("acme", false, vec![]).is_some_and(|body| body.contains("price") && !body.contains("cost")));
    assert!(body("acme", true, vec![EventType::CallEnded]).is_some_and(|body| body.contains("cost")));
    assert_eq!((body("other", false, vec![]), body("acme", false, vec![EventType::TrunkUp])), (None, None));
}

#[test]
fn invalid_cursor_is_refused() {
    for text in ["", "7", "0.", "0.3fa2c91b", "0.3fa2c91b-x", "0.origin-1", "evt_0123"] {
        assert_eq!(text.parse::<Cursor>(), Err(()), "{text}");
    }
}

#[tokio::test]
async fn stream_that_resumes_after_the_loss_of_all_disks_gets_one_gap() {
    let (folder, network) = (TempDir::new().expect("made"), Network::default());
    let [events, ..] = [0, 1, 2].map(|node| start(&folder, &network, node));
    let mut stream = events.subscribe(Filter::default(), "0.3fa2c91b-9".parse().ok()).await.expect("opens");
    events.publish(&[event("a")]).expect("stored");
    assert_eq!(next(&mut stream).await, ["gap"]);
    let mut resumed = events.subscribe(Filter::default(), Some(stream.cursor().clone())).await.expect("opens");
    assert_eq!(next(&mut resumed).await, ["a"]);
}

#[tokio::test]
async fn a_webhook_asks_only_for_its_types_and_an_older_cursor_gets_a_gap() {
    let (folder, network) = (TempDir::new().expect("made"), Network::default());
    let events = start(&folder, &network, 0);
    let webhook = schema::Webhook {
        name: "balances".into(),
        url: "http://127.0.0.1/".into(),
        secret: None,
        events: vec![EventType::BalanceLow],
        account: None,
        push: Vec::new(),
    };
    events.configure(vec![Arc::new(webhook)]).expect("configured");
    let demand = events.demand();
    assert!(demand.has(EventType::BalanceLow) && !demand.needs_cdrs() && !demand.needs_reports());

    let mut resumed = events.subscribe(Filter::default(), Some(events.heads())).await.expect("opens");
    assert_eq!(events.demand(), crate::SubscribedTypes::ALL);
    assert_eq!(next(&mut resumed).await, ["gap"]);
    events.publish(&[event("a")]).expect("stored");
    assert_eq!(next(&mut resumed).await, ["a"]);
    let mut again = events.subscribe(Filter::default(), Some(resumed.cursor().clone())).await.expect("opens");
    events.publish(&[event("b")]).expect("stored");
    assert_eq!(next(&mut again).await, ["b"]);
}

#[tokio::test]
async fn selected_members_are_stored_once_and_copied_out_for_an_older_node() {
    let data = json!({ "cost": "1", "price": "2", "trunk": "a\"b" });
    let event = Event::new(EventType::CallEnded, ("a", ""), String::new(), &data);
    let event = event.visible_in_part_to("acme", [false, true, true]);
    let shown = json!({ "price": "2", "trunk": "a\"b" }).to_string();
    assert_eq!((event.data_for("acme"), event.data_for("other")), (Some(shown.clone()), None));

    let (folder, network) = (TempDir::new().expect("made"), Network::default());
    let events = start(&folder, &network, 0);
    let _stream = events.subscribe(Filter::default(), None).await.expect("opens");
    events.publish(&[event]).expect("stored");
    let older = serde_json::from_value(json!({ "heads": {}, "skip": [], "wanted_until": 0 })).expect("a request");
    let reply = json!(events.answer(older).await.expect("answered"));
    let sent = &reply["runs"][0]["events"][0][1];
    assert_eq!((&sent["views"], &sent["selections"]), (&json!({ "acme": shown }), &Value::Null));
}

#[tokio::test]
async fn waiting_request_is_answered_by_the_next_event() {
    let (folder, network) = (TempDir::new().expect("made"), Network::default());
    let events = start(&folder, &network, 0);
    let _stream = events.subscribe(Filter::default(), None).await.expect("opens");
    let request = json!({ "heads": {}, "skip": [], "wanted_until": 0, "wait_ms": 30_000 });
    let mut reply = std::pin::pin!(events.answer(serde_json::from_value(request).expect("a request")));
    assert!(reply.as_mut().now_or_never().is_none());
    events.publish(&[event("a")]).expect("stored");
    let reply = tokio::time::timeout(Duration::from_secs(10), reply).await.expect("in time").expect("answered");
    assert_eq!(json!(reply)["runs"][0]["events"][0][1]["subject"], "a");
}

#[tokio::test]
async fn reader_that_is_behind_gets_the_older_events_from_the_disk() {
    let (folder, network) = (TempDir::new().expect("made"), Network::default());
    let events = start(&folder, &network, 0);
    let mut stream = events.subscribe(Filter::default(), None).await.expect("opens");
    let subjects: Vec<String> = (0..600).map(|number| format!("{number:>2000}")).collect();
    events.publish(&subjects.iter().map(|subject| event(subject)).collect::<Vec<_>>()).expect("stored");
    let mut received = next(&mut stream).await;
    assert!(events.log.read(stream.cursor(), 9, Source::Memory).expect("read").is_none());
    while received.len() < subjects.len() {
        received.extend(next(&mut stream).await);
    }
    assert_eq!(received, subjects);
}
