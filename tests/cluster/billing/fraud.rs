//! Fraud control across three nodes: a stolen account is stopped, stays blocked through failures, and is released.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::cluster::{ALPHA, CARRIER_PORT, Member};
use tests::node::finals;
use tests::process::wait_until;
use tests::{Agent, Cluster, Lab, Page, timing};

use crate::management::events::clients::Stream;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// How soon a stolen account must be stopped after it has crossed a limit.
const BLOCK_TARGET: Duration = Duration::from_secs(10);
/// The hosts of the stolen PBX, and of a carrier that delivers calls to its DID.
const THIEF: u8 = 141;
const INBOUND: u8 = 142;
const PREMIUM: &str = "8821300000";
const ORDINARY: &str = "4420123456";
/// The stolen account's DID, which forwards to [`PREMIUM`].
const FORWARDING_DID: &str = "442079990000";

/// A serving cluster with the account `stolen`, for which a premium call costs 1.00 per second.
fn serving<'l>(lab: &'l Lab, fraud: &str) -> (Cluster<'l>, Agent, Agent) {
    let cluster = Cluster::serving(lab);
    // The agents send no audio, so media bypasses the nodes.
    let tables = format!(
        "[[account]]\nname = 'stolen'\ncurrency = 'EUR'\nsell_deck = 'world'\nplan = 'world'\n\
         numbering = {{ country = 'GB', dials = ['e164'] }}\n{fraud}\n\
         [[deck]]\nname = 'world'\ncurrency = 'EUR'\n\
         rate = [{{ prefix = '44', rate = '0.01' }}, {{ prefix = '49', rate = '0.02' }}, \
         {{ prefix = '882', rate = '60.00', initial = 1, next = 1 }}]\n\
         [[trunk]]\nname = 'stolen'\naccount = 'stolen'\nmedia = 'bypass'\n\
         ingress = {{ from = ['{}'], plan = 'world', caller_policy = 'pass' }}\n\
         [[trunk]]\nname = 'inbound'\nmedia = 'bypass'\ningress = {{ from = ['{}'], caller_policy = 'pass' }}\n\
         [[trunk]]\nname = 'world'\nmedia = 'bypass'\negress = {{ gateways = ['{}:{CARRIER_PORT}'] }}\n\
         [[plan]]\nname = 'world'\nroute = [{{ prefix = '', trunks = ['world'] }}]\n\
         [[number]]\nnumber = '+{FORWARDING_DID}'\naccount = 'stolen'\nto = 'number:+{PREMIUM}'\n\
         [[screen]]\nname = 'emergency'\nemergency = [{{ number = '112', trunks = ['world'] }}]\n",
        lab.host(THIEF),
        lab.host(INBOUND),
        lab.host(ALPHA)
    );
    cluster.wait_revision(cluster.apply("fra-1", &tables), WAIT_TIMEOUT);
    (cluster, Agent::bind(lab, THIEF, 5060), Agent::bind(lab, ALPHA, CARRIER_PORT))
}

/// Places `calls` premium calls over all nodes in turn, and returns those that were answered.
fn dial_premium(cluster: &Cluster<'_>, thief: &Agent, calls: usize) -> Vec<String> {
    let nodes = cluster.sip();
    thief
        .settle(nodes.iter().cycle().take(calls).map(|node| thief.call(node, PREMIUM)).collect(), WAIT_TIMEOUT)
        .answered
}

fn incidents(node: &Member) -> Vec<Value> {
    node.json(&["fraud"])["incidents"].as_array().expect("a list").clone()
}

fn wait_refused_everywhere(cluster: &Cluster<'_>, thief: &Agent, number: &str) {
    for node in cluster.members().iter().filter(|node| node.is_started()) {
        wait_until("the block on every node", WAIT_TIMEOUT, || node.cli(&["route", "stolen", number]).0 == Some(1));
        assert_eq!(thief.dial(&node.sip(), number, WAIT_TIMEOUT), Err(403), "at {}", node.name());
    }
}

/// The stolen account keeps `calls` premium calls up, none of which has a CDR yet when the limit is crossed.
fn stolen_account(lab: &Lab, calls: usize, seconds: u64) -> (Cluster<'_>, Agent, Agent) {
    let limit = calls as u64 * seconds;
    // At this price the detector would end the calls before the limit, which is what is timed.
    let fraud = format!(
        "fraud = {{ actions = ['block', 'hangup'], tolerance = 100, ignore = ['new_account'], \
         limits = [{{ group = 'premium', spend = '{limit}' }}] }}"
    );
    let (cluster, thief, carrier) = serving(lab, &fraud);
    let stream = Stream::open(&cluster.members()[0].node().url(), "", &[]).expect("opens");
    thief.dial(&cluster.sip()[0], ORDINARY, WAIT_TIMEOUT).expect("answered");
    // No call is answered before this time, and each is charged for its first second at once.
    let earliest = Instant::now() + Duration::from_secs(seconds - 1);
    let answered: Vec<String> = (0..calls / 6).flat_map(|_| dial_premium(&cluster, &thief, 6)).collect();
    assert_eq!(answered.len(), calls);
    assert!(
        carrier.talks(1, Duration::from_secs(seconds) + WAIT_TIMEOUT),
        "only the ordinary call stays\n{}",
        cluster.logs()
    );
    let took = Instant::now().checked_duration_since(earliest).expect("the calls last until the limit is crossed");
    timing::within(&format!("ending {calls} premium calls after they crossed the limit"), took, BLOCK_TARGET);
    wait_refused_everywhere(&cluster, &thief, PREMIUM);
    let actions = || -> Vec<Value> {
        let events = stream.events().into_iter().filter(|event| event["type"] == "fraud.action");
        events.map(|event| event["data"]["action"].clone()).collect()
    };
    wait_until("an event per action", WAIT_TIMEOUT, || actions() == ["alert", "block", "hangup"]);
    wait_until("the CDRs to give the reason", WAIT_TIMEOUT, || {
        let rows: Vec<_> = cluster.members().iter().flat_map(Member::cdrs).collect();
        finals(&rows).values().filter(|row| row.reason == "ended by fraud control").count() == calls
    });
    (cluster, thief, carrier)
}

#[test]
fn stolen_account_is_stopped_and_stays_blocked_through_failures() {
    let lab = Lab::shared();
    let (mut cluster, thief, _carrier) = stolen_account(&lab, 6, 4);
    let node = &cluster.members()[1];
    let incident = incidents(node).remove(0);
    assert_eq!((&incident["rule"], &incident["group"]), (&json!("limit"), &json!("premium")), "{incident}");
    let route = node.cli(&["route", "stolen", PREMIUM]).1;
    assert!(route.contains("fraud incident 1") && route.contains("limit 24"), "{route}");
    assert_eq!(Agent::bind(&lab, INBOUND, 5060).dial(&node.sip(), FORWARDING_DID, WAIT_TIMEOUT), Err(403), "forwarded");

    let leader = cluster.leader().expect("a leader");
    assert!((cluster.member(&leader).metric("tandem_fraud_incidents", "action=\"block\"") - 1.0).abs() < 0.5);
    cluster.kill(&leader);
    wait_until("a new leader", WAIT_TIMEOUT, || cluster.leader().is_some_and(|new| new != leader));
    cluster.start_all();
    cluster.wait_formed();
    wait_refused_everywhere(&cluster, &thief, PREMIUM);

    cluster.type_at(&leader, "tandem fraud undo 1", &[]);
    assert!(thief.dial(&cluster.member(&leader).sip(), PREMIUM, WAIT_TIMEOUT).is_ok());
    assert_eq!(incidents(cluster.member(&leader)), [Value::Null; 0]);
}

#[test]
#[ignore = "the full trial; takes a minute"]
fn figure_stolen_account_with_300_calls() {
    stolen_account(&Lab::shared(), 300, 30);
}

#[test]
fn existing_account_only_alerts_until_an_operator_stops_it() {
    let lab = Lab::shared();
    let (mut cluster, thief, carrier) = serving(&lab, "");
    // Four calls per node: only their sum is above the threshold of a new account.
    assert_eq!(dial_premium(&cluster, &thief, 12).len(), 12);
    wait_until("an incident", BLOCK_TARGET, || !incidents(cluster.member("lon-1")).is_empty());
    let incident = incidents(cluster.member("lon-1")).remove(0);
    assert_eq!((&incident["rule"], &incident["destinations"]), (&json!("new_account"), &json!(["882"])), "{incident}");
    assert_eq!(dial_premium(&cluster, &thief, 3).len(), 3, "an alert blocks nothing");

    // The calls of a failed node must still be found after their takeover.
    let kept = || cluster.members().iter().map(|node| node.metric("tandem_checkpoints_kept", "")).sum::<f64>();
    wait_until("each call to have a replica", WAIT_TIMEOUT, || kept() >= 15.0);
    cluster.kill("ams-1");
    cluster.start_all();
    cluster.wait_formed();
    let page = Page::read("billing/fraud.md");
    for command in page.commands("Respond to an incident") {
        cluster.type_at("lon-1", &command, &[(" 7", " 1")]);
    }
    assert!(carrier.talks(0, WAIT_TIMEOUT), "{} calls are still up", carrier.talking());
    wait_refused_everywhere(&cluster, &thief, "4930123456");
    let node = cluster.member("lon-1").sip();
    assert!(thief.dial(&node, ORDINARY, WAIT_TIMEOUT).is_ok() && thief.dial(&node, "112", WAIT_TIMEOUT).is_ok());
    for command in page.commands("Undo") {
        cluster.type_at("lon-1", &command, &[(" 7", " 1")]);
    }
    assert!(thief.dial(&node, "4930123456", WAIT_TIMEOUT).is_ok());
    let (status, output) = cluster.member("lon-1").cli(&["fraud", "stop", "1"]);
    assert!(status != Some(0) && output.contains("is closed"), "{output}");
}
