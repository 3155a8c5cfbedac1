//! Calls do not mind what happens to the tables.

use std::time::{Duration, Instant};

use tests::cluster::{ALPHA, CARRIER_PORT};
use tests::process::wait_until;
use tests::{Agent, Cluster, Lab, timing};

/// A PBX without a limit: its calls ask no other node for anything.
const UNLIMITED_PBX: u8 = 140;
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The target for call setup on a machine that is also busy with an election.
const SETUP_TARGET: Duration = Duration::from_millis(500);
/// Longer than any lease, detection or election.
const OBSERVATION_TIME: Duration = Duration::from_secs(6);

/// A cluster with that PBX and the carrier without a limit.
pub(crate) fn wide(lab: &Lab) -> (Cluster<'_>, Agent, Agent) {
    wide_of(lab, Cluster::serving(lab))
}

/// The same of a cluster that serves.
pub(crate) fn wide_of<'lab>(lab: &'lab Lab, cluster: Cluster<'lab>) -> (Cluster<'lab>, Agent, Agent) {
    let pbx = format!(
        "[[trunk]]\nname = \"wide\"\naccount = \"acme\"\n[trunk.ingress]\nfrom = [\"{}/32\"]\nplan = \"retail\"\n\
         caller_policy = \"pass\"\n",
        lab.host(UNLIMITED_PBX)
    );
    let revision = cluster.apply("fra-1", &pbx);
    cluster.wait_revision(revision, Duration::from_secs(2));
    (cluster, Agent::bind(lab, UNLIMITED_PBX, 5060), Agent::bind(lab, ALPHA, CARRIER_PORT))
}

/// For a while every call at each running node is answered soon, and one that is up since before is still there.
#[track_caller]
fn are_not_affected(cluster: &Cluster<'_>, pbx: &Agent, standing: &str, node: &str) {
    let (began, mut calls, mut longest) = (Instant::now(), 0, Duration::ZERO);
    while began.elapsed() < OBSERVATION_TIME {
        for node in cluster.sip() {
            let asked = Instant::now();
            let call = pbx.dial(&node, "4420123456", WAIT_TIMEOUT);
            let took = asked.elapsed();
            let call = call.unwrap_or_else(|code| {
                panic!("a call at {node} was refused with {code} after {:?}\n{}", began.elapsed(), cluster.logs())
            });
            assert_eq!(pbx.ask(&call, "BYE", &node).map(|(code, _)| code), Some(200), "at {node}");
            (calls, longest) = (calls + 1, longest.max(took));
        }
        assert_eq!(pbx.ask(standing, "INFO", node).map(|(code, _)| code), Some(200), "the call is still up");
    }
    timing::within(&format!("the slowest setup of {calls} calls"), longest, SETUP_TARGET);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn calls_are_not_affected_by_the_death_of_the_leader() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let leader = cluster.leader().expect("somebody leads");
    let node = cluster.other_than(&leader).sip();
    let standing = pbx.dial(&node, "4420123456", WAIT_TIMEOUT).expect("answered");
    cluster.kill(&leader);
    are_not_affected(&cluster, &pbx, &standing, &node);
    assert_eq!(pbx.ask(&standing, "BYE", &node).map(|(code, _)| code), Some(200));
}

/// An idle call drops its serialised checkpoint, and has to make another for a new standby.
#[test]
fn a_call_whose_standby_changed_is_billed_for_its_duration_after_a_takeover() {
    const CALLS: usize = 6;
    const IDLE_TIME: Duration = Duration::from_secs(8);
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let (sip, began) = (cluster.member("fra-1").sip(), Instant::now());
    let calls = pbx.settle((0..CALLS).map(|_| pbx.call(&sip, "4420123456")).collect(), WAIT_TIMEOUT).answered;
    assert_eq!(calls.len(), CALLS, "{}", cluster.logs());
    let answered = Instant::now();
    // This talk time is what must not be counted twice.
    std::thread::sleep(IDLE_TIME);

    let kept = |cluster: &Cluster<'_>, name| cluster.member(name).metric("tandem_checkpoints_kept", "");
    let standby = if kept(&cluster, "lon-1") > 0.0 { "lon-1" } else { "ams-1" };
    let other = if standby == "lon-1" { "ams-1" } else { "lon-1" };
    cluster.kill(standby);
    wait_until("the third node is the standby of every call", TAKEOVER_TIMEOUT, || {
        kept(&cluster, other) == CALLS as f64
    });
    cluster.start(standby);
    cluster.wait_formed();
    cluster.kill("fra-1");

    let (sip, shortest) = (cluster.member(other).sip(), answered.elapsed());
    for call in &calls {
        wait_until("the call is taken over", TAKEOVER_TIMEOUT, || {
            pbx.ask(call, "INFO", &sip).is_some_and(|(code, _)| code == 200)
        });
        assert_eq!(pbx.ask(call, "BYE", &sip).map(|(code, _)| code), Some(200), "{}", cluster.logs());
    }
    let longest = began.elapsed();
    let cdrs = || [standby, other].into_iter().flat_map(|name| cluster.member(name).cdrs()).collect::<Vec<_>>();
    wait_until("every call has its CDR", TAKEOVER_TIMEOUT, || cdrs().len() == CALLS);
    for cdr in cdrs() {
        let billed = Duration::from_millis(cdr.duration_ms.expect("the call was answered"));
        assert!((shortest..=longest).contains(&billed), "{billed:?} is not between {shortest:?} and {longest:?}");
    }
}

/// Callers do not know which node is drained, and go on to send to it.
#[test]
fn new_calls_that_reach_a_drained_node_are_served() {
    let lab = Lab::shared();
    let (cluster, pbx, _carrier) = wide(&lab);
    let (drained, node) = (cluster.member("fra-1"), cluster.member("fra-1").sip());
    let (status, output) = cluster.member("lon-1").cli(&["cluster", "drain", "fra-1"]);
    assert_eq!(status, Some(0), "{output}");
    for number in 0..20 {
        let call = pbx.dial(&node, "4420123456", WAIT_TIMEOUT);
        let call = call.unwrap_or_else(|code| panic!("call {number} was refused with {code}\n{}", cluster.logs()));
        assert_eq!(pbx.ask(&call, "BYE", &node).map(|(code, _)| code), Some(200));
    }
    assert!(drained.metric("tandem_calls_passed_total", "") >= 20.0);
    let (status, output) = cluster.member("lon-1").cli(&["cluster", "undrain", "fra-1"]);
    assert_eq!(status, Some(0), "{output}");
}

/// Calls that are drained away, and how long they may take to come back: their former node carries their media for
/// three seconds first.
const DRAINED_CALLS: usize = 10;
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(15);

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn drained_calls_go_back_where_they_came_from_when_their_new_node_dies() {
    let lab = Lab::shared();
    let mut topology = local_cluster::bundled::three_sites().expect("valid");
    // The third node carries none, so there is only one way to go.
    let with_role = |node: local_cluster::Node| {
        let is_witness = node.name == "ams-1";
        node.with("node", "witness", is_witness.into()).expect("it is true or false")
    };
    topology.nodes = topology.nodes.into_iter().map(with_role).collect();
    let mut cluster = Cluster::new(&lab, topology);
    cluster.serve();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let sip = cluster.member("fra-1").sip();
    let calls = pbx.settle((0..DRAINED_CALLS).map(|_| pbx.call(&sip, "4420123456")).collect(), WAIT_TIMEOUT).answered;
    assert_eq!(calls.len(), DRAINED_CALLS, "{}", cluster.logs());

    let (fra, lon) = (cluster.member("fra-1"), cluster.member("lon-1"));
    let all = DRAINED_CALLS as f64;
    // It would wait until the last packet has gone the new way.
    lon.cli(&["cluster", "drain", "fra-1", "--patience-seconds", "0"]);
    wait_until("the calls are at the other node", WAIT_TIMEOUT, || {
        lon.metric("tandem_calls_active", "direction=\"ingress\"") == all
    });
    let (status, output) = lon.cli(&["cluster", "undrain", "fra-1"]);
    assert_eq!(status, Some(0), "{output}");
    wait_until("their former node has a copy of each", WAIT_TIMEOUT, || {
        fra.metric("tandem_checkpoints_kept", "") == all
    });
    cluster.kill("lon-1");
    for call in &calls {
        wait_until("a call goes on", TAKEOVER_TIMEOUT, || {
            pbx.ask(call, "INFO", &sip).is_some_and(|(code, _)| code == 200)
        });
        assert_eq!(pbx.ask(call, "BYE", &sip).map(|(code, _)| code), Some(200), "{}", cluster.logs());
    }
}

#[test]
fn calls_go_on_from_the_last_tables_without_a_quorum() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let node = cluster.member("ams-1").sip();
    let standing = pbx.dial(&node, "4420123456", WAIT_TIMEOUT).expect("answered");
    cluster.kill("fra-1");
    cluster.kill("lon-1");
    are_not_affected(&cluster, &pbx, &standing, &node);
    assert_eq!(cluster.member("ams-1").status().expect("it answers")["quorum"], false);
    assert_eq!(pbx.ask(&standing, "BYE", &node).map(|(code, _)| code), Some(200));
}
