//! Events as streams and webhooks get them, also when a node is lost.

pub(crate) mod clients;

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::Duration;

use clients::{Receiver, SECRET, Stream};
use serde_json::{Value, json};
use tests::process::{holds_within, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Cluster, Lab, Node, Page};

use crate::cdr::records::{remove, wait_copied};
use crate::signalling::calls::wide;

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Covers the takeover of a removed node's CDRs, and pings that time out.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);
const CALL_EVENTS: [&str; 4] = ["call.started", "call.answered", "call.ended", "cdr.written"];
const PHONE: u8 = 130;

/// The types of a call's events in order of first delivery, after de-duplication by ID.
fn types_of(events: &[Value], call: &str) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let own = events.iter().filter(|event| event["data"]["ingress_call_id"] == call);
    let first = own.filter(|event| seen.insert(event["id"].to_string()));
    first.map(|event| event["type"].as_str().expect("a type").to_owned()).collect()
}

/// The data of the first event of this type.
#[track_caller]
fn wait_event(stream: &Stream, kind: &str) -> Value {
    let find = || stream.events().into_iter().find(|event| event["type"] == kind);
    assert!(holds_within(LONG_TIMEOUT, || find().is_some()), "no {kind} in {:#?}", stream.events());
    find().expect("found")["data"].clone()
}

#[test]
fn stream_and_webhook_lose_nothing_when_their_node_is_lost_with_its_disk() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let receiver = Receiver::start(&lab);
    receiver.refuses.store(true, Ordering::Relaxed);
    cluster.wait_revision(cluster.apply("fra-1", &receiver.row()), WAIT_TIMEOUT);
    let mut failed = Value::Null;
    wait_until("a failed delivery", WAIT_TIMEOUT, || {
        failed = cluster.member("fra-1").json(&["deliveries", "portal", "--failed"])["deliveries"][0].clone();
        !failed.is_null()
    });
    assert_eq!((&failed["status"], &failed["event_type"]), (&json!(503), &json!("table.changed")), "{failed}");
    let lost = failed["node"].as_str().expect("a node").to_owned();
    let (victim, survivor) = (cluster.member(&lost), cluster.other_than(&lost));
    let (survivor_url, survivor_sip) = (survivor.node().url(), survivor.sip());
    let first = Stream::open(&victim.node().url(), "", &[]).expect("opens");

    let dial = |node: &str| pbx.dial(node, "4420123456", WAIT_TIMEOUT).expect("answered");
    let whole_call = |node: &str| {
        let call = dial(node);
        assert_eq!(pbx.ask(&call, "BYE", node).map(|(code, _)| code), Some(200));
        call
    };
    let mut calls: Vec<String> = (0..5).map(|_| whole_call(&victim.sip())).collect();
    wait_copied(victim, calls.len());
    cluster.wait_removable(&lost);
    // The node dies before it has stored or replicated the events of the last ones.
    let held: Vec<String> = (0..5).map(|_| dial(&victim.sip())).collect();
    cluster.kill(&lost);
    wait_until("the stream breaks", WAIT_TIMEOUT, || first.has_ended());
    remove(&cluster, &lost);
    calls.extend((0..5).map(|_| whole_call(&survivor_sip)));
    for call in &held {
        pbx.ask(call, "BYE", &survivor_sip);
    }
    calls.extend(held);

    let second = Stream::open(&survivor_url, "", &[("Last-Event-ID", &first.last_id())]).expect("resumes");
    receiver.refuses.store(false, Ordering::Relaxed);
    let streamed = || [first.events(), second.events()].concat();
    for (name, events) in [("stream", &streamed as &dyn Fn() -> Vec<Value>), ("webhook", &|| receiver.events())] {
        // A 200 waits only briefly for the standby. If that missed the last answer, it dials the callee again, and the
        // second attempt has a row of its own.
        let is_repeated_attempt = |event: &Value| event["data"]["reason"] == "repeated after takeover";
        let of_first_attempts = || Vec::from_iter(events().into_iter().filter(|event| !is_repeated_attempt(event)));
        let all = || calls.iter().map(|call| types_of(&of_first_attempts(), call)).collect::<Vec<_>>();
        let is_complete = holds_within(LONG_TIMEOUT, || all().iter().all(|types| *types == CALL_EVENTS));
        assert!(is_complete, "{name}: {:#?}\n{}", all(), cluster.logs());
        assert!(events().iter().all(|event| event["type"] != "gap"), "{name}");
    }
    assert!(receiver.events().iter().any(|event| event["id"] == failed["event"]), "the refused event is sent again");
}

#[test]
fn last_site_delivers_its_emergency_call_without_a_quorum() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let receiver = Receiver::start(&lab);
    let screen = "[[screen]]\nname = 'sos'\n[[screen.emergency]]\nnumber = '112'\ntrunks = ['alpha']\n";
    cluster.wait_revision(cluster.apply("fra-1", &(receiver.row() + screen)), WAIT_TIMEOUT);
    cluster.kill_together(&["fra-1", "lon-1"]);
    let last = cluster.member("ams-1");
    wait_until("the node is isolated", WAIT_TIMEOUT, || last.log().contains("this node is isolated"));
    let call = pbx.dial(&last.sip(), "112", WAIT_TIMEOUT).expect("answered");
    pbx.hang_up(&call, &last.sip());
    for kind in ["call.emergency", "cdr.written"] {
        wait_until(kind, WAIT_TIMEOUT, || receiver.events().iter().any(|event| event["type"] == kind));
    }
}

#[test]
fn each_type_is_delivered_and_the_manual_verifies_the_signature() {
    let lab = Lab::shared();
    let receiver = Receiver::start(&lab);
    let tables = |password: &str, warn_below: &str| {
        let spare = format!("{{ address = \"{}:{PORT}\", ping_seconds = 1 }}", lab.host(PHONE + 1));
        Tables::usual(&lab)
            .user("alice", password, "+442071230001")
            .with(&format!("[[trunk]]\nname = \"spare\"\n[trunk.egress]\ngateways = [{spare}]"))
            .with("[[account]]\nname = \"small\"\ncurrency = \"EUR\"\nbilling = \"prepaid\"\nbalance = \"5\"")
            .with(&format!("warn_below = \"{warn_below}\""))
            .with(&receiver.row())
    };
    let node = Node::start(&lab, &tables("secret", "1"));
    wait_until("the webhook gets its own creation", WAIT_TIMEOUT, || !receiver.events().is_empty());
    let stream = Stream::open(&node.url(), "", &[]).expect("opens");
    assert_eq!(Agent::bind(&lab, PHONE, PORT).register(&node.sip(), "alice", "secret"), 200);
    let added = wait_event(&stream, "registration.added");
    assert_eq!((&added["user"], &added["account"]), (&json!("alice"), &json!("acme")), "{added}");
    node.apply(&tables("another", "10"));
    assert_eq!(wait_event(&stream, "table.changed")["changed"], 2);
    assert_eq!(wait_event(&stream, "registration.lost")["contact"], added["contact"]);
    assert_eq!(wait_event(&stream, "balance.low")["balance"], "5.00");
    let has = |kind: &str| receiver.events().iter().any(|event| event["type"] == kind);
    wait_until("the trunk is down", LONG_TIMEOUT, || has("trunk.down"));
    let _gateway = Agent::bind(&lab, PHONE + 1, PORT);
    assert_eq!(wait_event(&stream, "trunk.up")["trunk"], "spare");
    wait_until("the webhook has all", WAIT_TIMEOUT, || {
        stream.events().iter().all(|event| receiver.events().contains(event))
    });
    assert!(!format!("{}{}", node.cli(&["export"]).1, node.log()).contains(&SECRET[6..]));

    let manual = Page::read("integrate/events.md");
    let curl = format!("{} --noproxy '*' --max-time 1", manual.commands("Read the stream")[0]);
    let output = Command::new("sh").args(["-c", &curl]).env("TANDEM_NODE", node.url()).output().expect("sh runs");
    assert!(output.stdout.starts_with(b"retry: 1000\nid: 0"), "{output:?}");
    let command = manual.commands("Retries and the delivery log").remove(0);
    let (status, listed) = node.cli(&command.split(' ').skip(1).collect::<Vec<_>>());
    assert!(status == Some(0) && listed.contains("no matching webhook request"), "{listed}");

    let page = include_str!("../../../docs/integrate/events.md");
    let check = page.split("```python\n").nth(1).and_then(|rest| rest.split("```").next()).expect("an example");
    let main = "import json, sys\nprint(is_genuine(sys.argv[1], json.loads(sys.argv[2]), sys.argv[3].encode()))";
    let (headers, body) = receiver.requests().remove(0);
    for (body, expected) in [(body.clone(), "True\n"), (body + " ", "False\n")] {
        let arguments = ["-c", &format!("{check}{main}"), SECRET, &json!(headers).to_string(), &body];
        let output = Command::new("python3").args(arguments).output().expect("python3 runs");
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
    }
}

#[test]
fn account_token_gets_only_its_own_leg_until_it_is_revoked() {
    let lab = Lab::shared();
    let carrier = format!(
        "[[trunk]]\nname = \"alpha\"\n[trunk.egress]\nbuy_deck = \"prices\"\ngateways = [{{ address = \"{}:{PORT}\" }}]",
        lab.host(GATEWAY)
    );
    let tables = Tables::default()
        .account("acme", "retail")
        .with("sell_deck = \"prices\"")
        .account("other", "retail")
        .ingress("pbx", lab.host(CALLER), "")
        .with(&carrier)
        .with("[[deck]]\nname = \"prices\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"44\"\nrate = \"0.5\"")
        .plan("retail", &["alpha"]);
    let node = Node::start(&lab, &tables);
    let open = |account: &str, query: &str| {
        let created = node.json(&["tokens", "create", account, "--role", "customer", "--account", account]);
        let bearer = format!("Bearer {}", created["token"].as_str().expect("a token"));
        let foreign = Stream::open(&node.url(), "?account=third", &[("Authorization", &bearer)]);
        assert_eq!(foreign.err().map(|(status, _)| status), Some(403));
        Stream::open(&node.url(), query, &[("Authorization", &bearer)]).expect("opens")
    };
    let (own, other) = (open("acme", ""), open("other", ""));
    let staff = Stream::open(&node.url(), "?account=acme&types=cdr.written", &[]).expect("opens");
    let (pbx, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let call = pbx.dial(&node.sip(), "4420123456", WAIT_TIMEOUT).expect("answered");
    assert_eq!(wait_event(&own, "call.answered")["called_in"], "4420123456");
    assert_eq!(pbx.ask(&call, "BYE", &node.sip()).map(|(code, _)| code), Some(200));
    assert_eq!(wait_event(&own, "cdr.written")["sell_rate"], wait_event(&staff, "cdr.written")["buy_rate"]);
    assert_eq!((types_of(&own.events(), &call), staff.events().len()), (CALL_EVENTS.map(String::from).to_vec(), 1));
    let seen = json!(own.events()).to_string();
    assert!(["alpha", "buy_", "profit", "egress"].iter().all(|word| !seen.contains(word)), "{seen}");
    assert_eq!(node.cli(&["tokens", "revoke", "acme"]).0, Some(0));
    wait_until("the revoked token's stream ends", WAIT_TIMEOUT, || own.has_ended());
    assert_eq!((other.events(), other.has_ended()), (vec![], false));
}

#[test]
fn streams_are_limited_refuse_bad_input_and_end_at_shutdown() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let refusal = |query: &str, headers: &[(&str, &str)]| Stream::open(&node.url(), query, headers).err().expect(query);
    for (refused, expected) in [
        (refusal("?types=call.ringing", &[]), "call.started"),
        (refusal("?after=7", &[]), "\"after\""),
        (refusal("", &[("Last-Event-ID", "evt_0123")]), "Last-Event-ID"),
    ] {
        assert!(refused.0 == 400 && refused.1.contains(expected), "{refused:?}");
    }
    let streams: Vec<Stream> = (0..48).map(|_| Stream::open(&node.url(), "", &[]).expect("opens")).collect();
    assert_eq!((refusal("", &[]).0, node.cli(&["trunks"]).0), (503, Some(0)));
    node.stop();
    wait_until("the streams end", WAIT_TIMEOUT, || streams.iter().all(Stream::has_ended));
}

#[test]
#[ignore = "waits for several reports of findings, which are 15 s apart"]
fn findings_are_closed_by_the_node_that_reported_before_they_opened() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let receiver = Receiver::start(&lab);
    cluster.wait_revision(cluster.apply("fra-1", &receiver.row()), WAIT_TIMEOUT);
    let find_event = |kind: &str, field: &str, value: &Value| {
        receiver.events().into_iter().find(|event| event["type"] == kind && event["data"][field] == *value)
    };

    // One of these nodes reports the findings before its pause, and again after it.
    for site in ["fra", "lon", "ams"] {
        let node = format!("{site}-1");
        let what = json!(format!("site {site} is down"));
        cluster.pause(&node);
        wait_until("the outage is reported", LONG_TIMEOUT, || find_event("finding.opened", "what", &what).is_some());
        let opened = find_event("finding.opened", "what", &what).expect("it was delivered");
        cluster.resume(&node);
        let id = &opened["data"]["id"];
        wait_until("its end is reported", LONG_TIMEOUT, || find_event("finding.closed", "id", id).is_some());
    }
}
