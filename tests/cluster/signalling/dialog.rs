//! A request within a call finds the call from any site.

use std::time::Duration;

use sip_agent::{Connection, DialogId, DialogState};
use tests::agent::{endpoint, silent_sdp};
use tests::cluster::{ALPHA, CARRIER_PORT, PBX};
use tests::datagram::{DatagramSocket, request};
use tests::process::{report, wait_until};
use tests::{Agent, Cluster, Lab, timing};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// A node that is back has its calls within so long.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// Enough calls for the shards of some to move, and those of others to stay.
const MOVED_CALLS: usize = 8;
/// A draining node chooses by the Call-ID where a call goes. Of this many, each of two nodes almost always gets one.
const FORWARDED_CALLS: usize = 8;
/// Requests of each kind that are measured, and of which the median counts.
const MEASURED_REQUESTS: usize = 201;
/// Of BYE, each of which takes a call of its own.
const MEASURED_BYES: usize = 51;
/// The allowed extra latency of forwarding through another node.
const MAX_ADDED_LATENCY: Duration = Duration::from_millis(2);

/// A call through `node` that is up; its Call-ID.
#[track_caller]
fn call(cluster: &Cluster<'_>, pbx: &Agent, carrier: &Agent, node: &str) -> String {
    let through = cluster.member(node).sip();
    let call = pbx.dial(&through, "4420123456", WAIT_TIMEOUT);
    let call = call.unwrap_or_else(|code| panic!("the call was refused with {code}\n{}", cluster.logs()));
    assert!(carrier.talks(1, WAIT_TIMEOUT), "the carrier has the call");
    call
}

#[test]
fn requests_within_a_call_find_it_from_any_site() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let (pbx, carrier) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    a_bye_at_the_wrong_site_ends_both_legs(&cluster, &pbx, &carrier);
    two_calls_of_two_nodes_are_joined(&cluster, &pbx, &carrier);
}

fn a_bye_at_the_wrong_site_ends_both_legs(cluster: &Cluster<'_>, pbx: &Agent, carrier: &Agent) {
    for (by, at) in [("fra-1", "lon-1"), ("ams-1", "fra-1"), ("lon-1", "ams-1")] {
        let call = call(cluster, pbx, carrier, by);
        let (code, _) = pbx.ask(&call, "BYE", &cluster.member(at).sip()).expect("the BYE is answered");
        assert_eq!(code, 200, "a BYE of a call at {by} came to {at}\n{}", cluster.logs());
        assert!(carrier.talks(0, WAIT_TIMEOUT), "the carrier was not told: the call was at {by}, the BYE came to {at}");
        let carried = cluster.member(at).metric("tandem_sip_carried_total", "");
        assert!(carried >= 1.0, "{at} answered the BYE by itself");
        let record =
            || cluster.member(by).cdrs().into_iter().filter(|cdr| cdr.ingress_call_id == call && cdr.last).count();
        wait_until("the record of the call, at the node that had it", Duration::from_secs(15), || record() == 1);
        let strangers = cluster.members().iter().filter(|member| member.name() != by);
        let others: usize =
            strangers.map(|member| member.cdrs().iter().filter(|cdr| cdr.ingress_call_id == call).count()).sum();
        assert_eq!(others, 0, "one record and no more");
    }
}

fn two_calls_of_two_nodes_are_joined(cluster: &Cluster<'_>, pbx: &Agent, carrier: &Agent) {
    for (first, second) in [("fra-1", "lon-1"), ("ams-1", "ams-1")] {
        let nodes = [first, second].map(|node| cluster.member(node).sip());
        let calls = [0, 1].map(|at| pbx.dial(&nodes[at], "4420123456", WAIT_TIMEOUT).expect("the call is answered"));
        assert!(carrier.talks(2, WAIT_TIMEOUT), "the carrier has both");
        assert_eq!(pbx.join(&calls[0], &calls[1], &nodes[0]), Some(202), "{}", cluster.logs());
        assert!(pbx.talks(0, WAIT_TIMEOUT), "the PBX is free\n{}", cluster.logs());
        assert!(carrier.talks(2, WAIT_TIMEOUT), "and has joined the two");
        carrier.hang_up_one();
        assert!(carrier.talks(0, WAIT_TIMEOUT), "who hangs up ends the call of the other one\n{}", cluster.logs());
    }
}

#[test]
fn a_call_survives_a_crash_right_after_its_100_trying() {
    const ONE_WAY_DELAY: Duration = Duration::from_millis(40);
    let lab = Lab::shared();
    let mut cluster = Cluster::serving_apart(&lab, ONE_WAY_DELAY);
    let (pbx, _carrier) = (DatagramSocket::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let node = cluster.other_than(&cluster.leader().expect("a leader"));
    let (name, sip) = (node.name().to_owned(), node.sip());
    let sent = std::time::Instant::now();
    pbx.send(&sip, request("INVITE", &sip, pbx.address(), "early").replace("441234", "4420123456").as_bytes());
    pbx.receive_start("SIP/2.0 100", WAIT_TIMEOUT).expect("100 Trying");
    let waited = sent.elapsed();
    cluster.kill(&name);
    assert!(waited >= ONE_WAY_DELAY, "no other site can have known the call after {waited:?}");
    assert!(pbx.receive_start("SIP/2.0 200", WAIT_TIMEOUT).is_some(), "{}", cluster.logs());
}

#[test]
fn a_forwarded_invite_starts_anew_unless_its_call_was_taken_over() {
    const ONE_WAY_DELAY: Duration = Duration::from_millis(40);
    let lab = Lab::shared();
    let mut cluster = Cluster::serving_apart(&lab, ONE_WAY_DELAY);
    let (pbx, carrier) = (DatagramSocket::bind(&lab, PBX, 5060), DatagramSocket::bind(&lab, ALPHA, CARRIER_PORT));
    let (status, output) = cluster.member("fra-1").cli(&["cluster", "drain", "fra-1"]);
    assert_eq!(status, Some(0), "{output}");
    let sip = cluster.member("fra-1").sip();
    let invite = |call: &str| {
        pbx.send(&sip, request("INVITE", &sip, pbx.address(), call).replace("441234", "4420123456").as_bytes());
    };
    let complete = |call: &str| {
        wait_until("a final response", WAIT_TIMEOUT, || {
            invite(call);
            let mut responses = std::iter::from_fn(|| pbx.receive_start("SIP/2.0 ", Duration::from_millis(200)));
            responses.any(|it| it.contains(&format!("z9hG4bK{call}")) && !it.starts_with("SIP/2.0 1"))
        });
    };

    let sent = std::time::Instant::now();
    invite("stored");
    pbx.receive_start("SIP/2.0 100", WAIT_TIMEOUT).expect("100 Trying");
    assert!(sent.elapsed() >= 3 * ONE_WAY_DELAY, "the 100 did not wait for a standby");
    let dialled = carrier.receive_start("INVITE", WAIT_TIMEOUT).expect("the carrier is called");
    let taker = ["lon-1", "ams-1"].into_iter().find(|node| dialled.contains(&cluster.member(node).sip()));
    let (taker, (_, headers)) = (taker.expect("its Via names a node"), dialled.split_once('\n').expect("a request"));
    carrier.send(&cluster.member(taker).sip(), format!("SIP/2.0 180 Ringing\r\n{headers}").as_bytes());
    wait_replicated(&cluster, 1);
    drop(carrier);
    let _carrier = Agent::bind(&lab, ALPHA, CARRIER_PORT);

    // Those of these calls that go to the paused node are lost without a checkpoint.
    let passed = |cluster: &Cluster<'_>| cluster.member("fra-1").metric("tandem_calls_passed_total", "");
    let unstored = Vec::from_iter((0..FORWARDED_CALLS).map(|index| format!("unstored-{index}")));
    cluster.pause(taker);
    for call in &unstored {
        invite(call);
    }
    wait_until("they are forwarded", WAIT_TIMEOUT, || passed(&cluster) > FORWARDED_CALLS as f64);
    cluster.kill(taker);
    for call in &unstored {
        complete(call);
    }

    let before = passed(&cluster);
    invite("stored");
    complete("last");
    assert!(passed(&cluster) <= before + 1.0, "a call that was taken over started again\n{}", cluster.logs());
}

#[test]
fn a_forwarded_invite_from_a_connection_is_repeated_if_its_node_fails() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let mut pbx = endpoint(&lab, PBX, 5060, "pbx");
    let carrier = Agent::bind(&lab, ALPHA, CARRIER_PORT);
    let (status, output) = cluster.member("fra-1").cli(&["cluster", "drain", "fra-1"]);
    assert_eq!(status, Some(0), "{output}");
    let connection = Connection::tcp(lab.host(PBX), cluster.member("fra-1").sip().parse().expect("an address"));
    let flow = pbx.sockets.add(connection.expect("it connects"));
    let sdp = silent_sdp(&pbx);
    let passed = |cluster: &Cluster<'_>| cluster.member("fra-1").metric("tandem_calls_passed_total", "");
    let dial = |pbx: &mut sip_agent::Endpoint| {
        [(); FORWARDED_CALLS].map(|()| pbx.call("+442071230000", "4420123456", flow, &sdp))
    };
    let are_confirmed = |pbx: &mut sip_agent::Endpoint, calls: &[DialogId]| {
        pbx.poll(&mut ()).is_ok() && calls.iter().all(|call| pbx[*call].state == DialogState::Confirmed)
    };

    let answered = dial(&mut pbx);
    wait_until("the first calls are answered", WAIT_TIMEOUT, || are_confirmed(&mut pbx, &answered));
    cluster.pause("lon-1");
    let waiting = dial(&mut pbx);
    wait_until("they are forwarded", WAIT_TIMEOUT, || passed(&cluster) >= 2.0 * FORWARDED_CALLS as f64);
    cluster.kill("lon-1");
    wait_until("the waiting calls are answered", WAIT_TIMEOUT, || are_confirmed(&mut pbx, &waiting));
    assert_eq!(carrier.count_received_calls(), 2 * FORWARDED_CALLS, "a call started again\n{}", cluster.logs());
}

/// Waits until so many calls have a standby.
#[track_caller]
fn wait_replicated(cluster: &Cluster<'_>, calls: usize) {
    let kept = || cluster.members().iter().map(|node| node.metric("tandem_checkpoints_kept", "")).sum::<f64>();
    wait_until("each call has a standby", WAIT_TIMEOUT, || kept() >= calls as f64);
}

#[test]
fn a_request_that_comes_before_its_call_is_back_is_not_refused() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, carrier) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let call = call(&cluster, &pbx, &carrier, "lon-1");
    let node = cluster.member("lon-1").sip();
    wait_replicated(&cluster, 1);
    // It returns before it is declared dead, so it keeps its shards and gets its calls back.
    cluster.kill("lon-1");
    cluster.restart("lon-1");
    let mut asked = 0;
    wait_until("a request within the call is answered", RECOVERY_TIMEOUT, || {
        asked += 1;
        let code = pbx.ask(&call, "INFO", &node).map(|(code, _)| code);
        assert!(matches!(code, None | Some(200)), "request {asked} was refused with {code:?}\n{}", cluster.logs());
        code.is_some()
    });
    let early = cluster.member("lon-1").metric("tandem_sip_rejected_total", "reason=\"not_back_yet\"");
    assert!(asked == 1 || early >= 1.0, "request {asked} was answered, and none before was held back");
    assert!(carrier.talks(1, WAIT_TIMEOUT), "the carrier still has the call");
    assert!(pbx.hang_up_all(WAIT_TIMEOUT) && carrier.talks(0, WAIT_TIMEOUT), "it ends on both sides");
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_call_that_was_taken_over_is_found_when_its_shard_has_moved_on() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, carrier) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let first = cluster.member("lon-1").sip();
    let dial = |_| pbx.dial(&first, "4420123456", WAIT_TIMEOUT).expect("the call is answered");
    let calls: Vec<String> = (0..MOVED_CALLS).map(dial).collect();
    wait_replicated(&cluster, MOVED_CALLS);
    cluster.kill("lon-1");
    let taken = |cluster: &Cluster<'_>| {
        let kept = |member: &str| cluster.member(member).metric("tandem_takeover_calls_total", "result=\"kept\"");
        kept("fra-1") + kept("ams-1")
    };
    wait_until("all its calls are with the others", RECOVERY_TIMEOUT, || taken(&cluster) >= MOVED_CALLS as f64);
    cluster.restart("lon-1");
    let share = || cluster.member("fra-1").sees("lon-1").map_or(0, |row| row["shards_owned"].as_u64().unwrap_or(0));
    wait_until("lon-1 has its share again", RECOVERY_TIMEOUT, || share() > 300);
    for at in ["fra-1", "lon-1", "ams-1"] {
        let node = cluster.member(at).sip();
        for call in &calls {
            // There is no response just after a shard has moved; after that its call must be found.
            let answered = || pbx.ask(call, "INFO", &node).map(|(code, _)| assert_eq!(code, 200, "at {at}")).is_some();
            wait_until("a request within the call is answered", RECOVERY_TIMEOUT, answered);
        }
    }
    assert!(pbx.hang_up_all(WAIT_TIMEOUT) && carrier.talks(0, WAIT_TIMEOUT), "they end on both sides");
}

/// The middle one of many round trips of a request within a call.
#[track_caller]
fn median(pbx: &Agent, call: &str, method: &str, node: &str) -> Duration {
    let ask = |_| {
        let (code, took) = pbx.ask(call, method, node).unwrap_or_else(|| panic!("{method} at {node} is not answered"));
        assert_eq!(code, 200, "{method} at {node}");
        took
    };
    let mut took: Vec<Duration> = (0..MEASURED_REQUESTS).map(ask).collect();
    took.sort_unstable();
    took[MEASURED_REQUESTS / 2]
}

/// The middle one of many BYEs that come to `node`, each of a call at fra-1.
#[track_caller]
fn endings(cluster: &Cluster<'_>, pbx: &Agent, node: &str) -> Duration {
    let (own, node) = (cluster.member("fra-1").sip(), cluster.member(node).sip());
    let end = |_| {
        let call = pbx.dial(&own, "4420123456", WAIT_TIMEOUT).unwrap_or_else(|code| panic!("refused with {code}"));
        let (code, took) = pbx.ask(&call, "BYE", &node).expect("the BYE is answered");
        assert_eq!(code, 200);
        took
    };
    let mut took: Vec<Duration> = (0..MEASURED_BYES).map(end).collect();
    took.sort_unstable();
    took[MEASURED_BYES / 2]
}

#[track_caller]
fn assert_little([right, wrong]: [Duration; 2], method: &str, count: usize) {
    report(&format!("{method} within a call, median of {count}: {right:?} at its node, {wrong:?} through another"));
    timing::within(method, wrong, right + MAX_ADDED_LATENCY);
}

#[test]
#[ignore = "a measurement"]
fn figure_another_node_in_between_adds_at_most_two_milliseconds() {
    let lab = Lab::alone();
    let cluster = Cluster::serving(&lab);
    let (pbx, carrier) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let byes = ["fra-1", "lon-1"].map(|node| endings(&cluster, &pbx, node));
    assert_little(byes, "BYE", MEASURED_BYES);
    let call = call(&cluster, &pbx, &carrier, "fra-1");
    for method in ["OPTIONS", "INFO", "INVITE"] {
        let medians = ["fra-1", "lon-1"].map(|node| median(&pbx, &call, method, &cluster.member(node).sip()));
        assert_little(medians, method, MEASURED_REQUESTS);
    }
    let carried = cluster.member("lon-1").metric("tandem_sip_carried_total", "");
    assert!(carried >= (3 * MEASURED_REQUESTS + MEASURED_BYES) as f64, "the requests went through lon-1: {carried}");
    assert!(pbx.hang_up_all(WAIT_TIMEOUT) && carrier.talks(0, WAIT_TIMEOUT));
}
