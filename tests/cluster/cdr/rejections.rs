//! The figures about single customers, compared with the calls that were really sent to three nodes.

use load::{Credentials, NumberRange, Options, Progress};
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tests::cluster::{ALPHA, CARRIER_PORT, PBX, row};
use tests::datagram::DatagramSocket;
use tests::process::wait_until;
use tests::timing::eventually;
use tests::{Agent, Cluster, Lab};

const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// Host numbers: a PBX whose address is not in the tables, an office with phones, a dialler and its silent carrier.
const MOVED_PBX: u8 = 61;
const OFFICE: u8 = 62;
const DIALLER: u8 = 63;
const SILENT_CARRIER: u8 = 64;

/// Waits until the sum of a metric over all nodes is exactly `expected`.
#[track_caller]
fn expect(cluster: &Cluster<'_>, name: &str, labels: &str, expected: u32) {
    let sum = || cluster.members().iter().map(|node| node.metric(name, labels)).sum::<f64>();
    assert!(
        eventually(WAIT_TIMEOUT, || sum() == f64::from(expected)),
        "{name}{{{labels}}} is {}, not {expected}",
        sum()
    );
}

/// Places `calls` calls with audio from a host, and waits for their end.
fn place(lab: &Lab, cluster: &Cluster<'_>, host: u8, calls: u64, change: impl FnOnce(&mut Options)) -> load::Report {
    let target = cluster.sip()[0].parse().expect("an address");
    let mut options = Options::new(SocketAddr::new(lab.host(host), 5070), None, target);
    options.called_numbers = NumberRange { first: "+447700900000".into(), count: 10 };
    (options.calls, options.audio, options.hold) = (Some(calls), true, Duration::from_millis(100));
    change(&mut options);
    load::run(&options, &Arc::new(Progress::default())).expect("the calls can be placed")
}

#[test]
fn every_rejected_call_is_counted_and_its_source_is_listed() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let _carrier = Agent::bind(&lab, ALPHA, CARRIER_PORT);
    let [moved, office, pbx] = [MOVED_PBX, OFFICE, PBX].map(|host| Agent::bind(&lab, host, 5060));
    let login = |username: &str, password: &str| {
        let credentials = Credentials { username: username.into(), password: password.into() };
        move |options: &mut Options| options.credentials = Some(credentials)
    };
    assert_eq!(place(&lab, &cluster, OFFICE, 2, login("alice", "alice-secret")).answered, 2);
    assert_eq!(place(&lab, &cluster, OFFICE, 4, login("bob", "old")).answered, 0);
    assert_eq!(place(&lab, &cluster, OFFICE, 1, login("bob-secret", "bob")).answered, 0);
    for node in cluster.sip() {
        assert_eq!(moved.dial(&node, "+447700900000", WAIT_TIMEOUT), Err(401));
        assert_eq!(pbx.dial(&node, "+33123456789", WAIT_TIMEOUT), Err(404));
    }
    assert_eq!(office.register(&cluster.sip()[1], "bob", "old"), 403);
    assert_eq!(office.register(&cluster.sip()[1], "alice", "alice-secret"), 200);
    assert_eq!(pbx.dial(&cluster.sip()[0], "+442071230002", WAIT_TIMEOUT), Err(480));

    for (labels, calls) in [
        (r#"account="acme",trunk="",reason="unknown_source""#, 3),
        (r#"account="acme",trunk="",reason="wrong_password""#, 4),
        (r#"account="",trunk="",reason="unknown_user""#, 1),
        (r#"account="acme",trunk="acme-pbx",reason="no_route""#, 3),
        (r#"account="acme",trunk="acme-pbx",reason="not_registered""#, 1),
        ("", 12),
    ] {
        expect(&cluster, "tandem_calls_rejected_total", labels, calls);
    }
    for (result, calls) in [("answered", 2), ("unanswered", 1), ("failed", 3)] {
        expect(&cluster, "tandem_customer_calls_total", &format!("result=\"{result}\""), calls);
    }
    expect(&cluster, "tandem_account_registrations", r#"account="acme""#, 1);

    let node = &cluster.members()[2];
    let listed = node.json(&["rejections"]);
    let summary = |source: &Value| {
        let [address, method, reason, user] = ["address", "method", "reason", "user"].map(|key| source[key].as_str());
        [address, method, reason, user, Some(&source["count"].to_string())].map(Option::unwrap_or_default).join(" ")
    };
    let (moved, office) = (lab.host(MOVED_PBX), lab.host(OFFICE));
    let expected = [
        format!("{office} REGISTER wrong_password bob 1"),
        format!("{moved} INVITE unknown_source  3"),
        format!("{office} INVITE unknown_user  1"),
        format!("{office} INVITE wrong_password bob 4"),
    ];
    assert_eq!(listed["rejections"].as_array().expect("a list").iter().map(summary).collect::<Vec<_>>(), expected);
    let (_, table) = node.cli(&["rejections", "--account", "acme"]);
    assert!(table.contains("+442071230000") && !table.contains("unknown_user"), "{table}");
    wait_until("the history is available", WAIT_TIMEOUT, || {
        node.cli(&["cdr", "--erase", "+442071230000"]).0 == Some(0)
    });
    let (_, table) = node.cli(&["rejections", "--account", "acme"]);
    assert!(table.contains("unknown_source") && !table.contains("+442071230000"), "{table}");
}

#[test]
fn ringing_calls_use_channels_and_active_calls_have_a_running_cost() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let tables = format!(
        r#"account = [{{ name = "dialler", currency = "EUR", billing = "postpaid", channels = 4, sell_deck = "sell" }}]
        deck = [{{ name = "sell", currency = "EUR", rate = [{{ prefix = "44", rate = "6.00", initial = 60, next = 60 }}, {{ prefix = "33", rate = "1.00" }}] }}]
        plan = [{{ name = "out", route = [{{ prefix = "33", trunks = ["silent"] }}, {{ prefix = "44", trunks = ["alpha"] }}] }}]
        trunk = [
            {{ name = "dialler", account = "dialler", channels = 9, ingress = {{ from = ["{}"], plan = "out" }} }},
            {{ name = "silent", egress = {{ gateways = [{{ address = "{}:5060" }}], timeout_seconds = 30 }} }},
        ]"#,
        lab.host(DIALLER),
        lab.host(SILENT_CARRIER)
    );
    cluster.wait_revision(cluster.apply("fra-1", &tables), WAIT_TIMEOUT);
    let (_carrier, _silent) =
        (Agent::bind(&lab, ALPHA, CARRIER_PORT), DatagramSocket::bind(&lab, SILENT_CARRIER, 5060));
    let (dialler, nodes) = (Agent::bind(&lab, DIALLER, 5060), cluster.sip());
    for (calls, node) in (1..).zip(&nodes[..2]) {
        dialler.dial(node, "+447700900000", WAIT_TIMEOUT).expect("it is answered");
        dialler.call(node, "+33123456789");
        expect(&cluster, "tandem_channels_used", r#"trunk="dialler""#, 2 * calls);
    }
    assert_eq!(dialler.dial(&nodes[2], "+447700900000", WAIT_TIMEOUT), Err(503));

    expect(&cluster, "tandem_calls_active", r#"trunk="dialler""#, 2);
    expect(&cluster, "tandem_account_channels_used", r#"account="dialler""#, 4);
    expect(&cluster, "tandem_calls_rejected_total", r#"trunk="dialler",reason="channels""#, 1);
    let node = &cluster.members()[2];
    let accounts = node.json(&["accounts"]);
    let cost = |name| row(&accounts, name).and_then(|account| account["running_cost"].as_str()?.parse::<f64>().ok());
    assert_eq!((cost("dialler"), cost("acme")), (Some(12.0), Some(0.0)), "two first minutes: {accounts}");
    wait_until("the calls in setup show their age", WAIT_TIMEOUT, || {
        let calls = node.json(&["calls"]);
        calls["calls"]
            .as_array()
            .expect("a list")
            .iter()
            .filter(|call| call["setup_seconds"].as_u64() > Some(0))
            .count()
            == 2
    });
    let (_, top) = node.cli(&["top", "--once"]);
    let first = top.lines().skip_while(|line| !line.contains("TROUBLE")).nth(1).unwrap_or_default();
    assert!(first.contains("account:dialler") && first.ends_with("at limit"), "{top}");
}

#[test]
fn one_way_audio_is_detected_in_a_call_of_three_seconds() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let _mute = Agent::bind(&lab, ALPHA, CARRIER_PORT);
    assert_eq!(place(&lab, &cluster, PBX, 1, |_| {}).answered, 1, "too short to be judged");
    assert_eq!(place(&lab, &cluster, PBX, 2, |options| options.hold = Duration::from_secs(3)).answered, 2);
    expect(&cluster, "tandem_call_duration_seconds_count", r#"trunk="alpha""#, 3);
    expect(&cluster, "tandem_media_one_way_total", r#"trunk="alpha",direction="egress""#, 2);
    expect(&cluster, "tandem_media_one_way_total", "", 2);

    let node = &cluster.members()[0];
    let mut cdrs = Vec::new();
    wait_until("three CDRs", WAIT_TIMEOUT, || {
        cdrs = node
            .cli(&["cdr", "--json"])
            .1
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .collect();
        cdrs.len() == 3
    });
    let text = |cdr: &Value, column: &str| cdr[column].as_str().unwrap_or_default().to_owned();
    let bad: Vec<_> = cdrs.iter().filter(|cdr| text(cdr, "mos").parse() == Ok(1.0)).collect();
    assert_eq!(bad.len(), 2, "{cdrs:?}");
    let (_, ladder) = node.cli(&["calls", "show", &text(bad[0], "call_id")]);
    assert!(ladder.contains("no audio from the callee"), "{ladder}");
}
