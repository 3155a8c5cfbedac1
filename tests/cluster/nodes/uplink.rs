//! Sites that cannot reach their partners or each other, or lack CPU time or ports.

use std::time::{Duration, Instant};

use local_cluster::{FaultTarget, NetworkLink};
use tests::cluster::{ALPHA, CARRIER_PORT, Links, Member};
use tests::process::{holds_within, report, sleep_until, wait_until};
use tests::timing::eventually;
use tests::{Agent, Cluster, Lab, Tool};

use crate::nodes::faults::UNLIMITED_PBX;
use crate::procedures::runbooks::answered;
use crate::signalling::calls::{wide, wide_of};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a check, three checks, and room for a busy machine.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(30);

fn set_uplink(lab: &Lab, links: &mut Links, node: &Member, is_cut: bool) {
    for partner in [UNLIMITED_PBX, ALPHA] {
        links.set_cut([node.node().ip(), lab.host(partner)], is_cut);
    }
}

fn calls_at(node: &Member) -> usize {
    let calls = node.sees(node.name()).and_then(|row| row["calls"].as_u64());
    calls.map_or(0, |calls| usize::try_from(calls).expect("a small number"))
}

fn state_of(cluster: &Cluster<'_>, name: &str) -> (String, bool) {
    let row = cluster.other_than(name).sees(name).unwrap_or_default();
    (row["state"].as_str().unwrap_or_default().to_owned(), row["uplink_lost"] == true)
}

/// Each call answers a request that enters the cluster at `node`.
#[track_caller]
fn all_go_on(cluster: &Cluster<'_>, pbx: &Agent, calls: &[String], node: &Member) {
    for call in calls {
        let answers = || pbx.ask(call, "INFO", &node.sip()).is_some_and(|(code, _)| code == 200);
        assert!(eventually(WAIT_TIMEOUT, answers), "{call} at {}\n{}", node.name(), cluster.logs());
    }
}

#[test]
fn a_site_without_uplink_hands_its_calls_over_and_reports_why() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let (cluster, pbx, carrier) = wide(&lab);
    let (mut links, lost, other) = (Links::new(&lab), cluster.member("lon-1"), cluster.member("fra-1"));
    let calls = answered(&cluster, &pbx, "lon-1");
    set_uplink(&lab, &mut links, lost, true);
    let cut = Instant::now();
    assert!(eventually(DETECTION_TIMEOUT, || calls_at(lost) == 0), "{}", cluster.logs());
    report(&format!("the site was empty {:?} after it lost its uplink", cut.elapsed()));
    all_go_on(&cluster, &pbx, &calls, other);
    assert_eq!(state_of(&cluster, "lon-1"), ("draining".to_owned(), true));
    assert!(!lost.is_ready() && other.is_ready());
    assert!(lost.metric("tandem_uplink_lost", "") > 0.0 && other.metric("tandem_uplink_lost", "") < 1.0);
    let (_, status) = other.cli(&["cluster", "status"]);
    assert!(status.contains("lon-1 has lost its uplink") && status.contains("no uplink"), "{status}");
    assert!(pbx.hang_up_all(WAIT_TIMEOUT) && carrier.talks(0, WAIT_TIMEOUT));
}

#[test]
#[ignore = "a minute and a half"]
fn a_site_returns_with_its_uplink_unless_an_operator_has_drained_it() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let (cluster, pbx, _carrier) = wide(&lab);
    let (mut links, node) = (Links::new(&lab), cluster.member("ams-1"));
    for (is_drained, expected) in [(false, "up"), (true, "draining")] {
        answered(&cluster, &pbx, "ams-1");
        set_uplink(&lab, &mut links, node, true);
        wait_until("it has left", DETECTION_TIMEOUT, || state_of(&cluster, "ams-1") == ("draining".to_owned(), true));
        if is_drained {
            assert_eq!(cluster.member("fra-1").cli(&["cluster", "drain", "ams-1"]).0, Some(0));
        }
        set_uplink(&lab, &mut links, node, false);
        assert!(!holds_within(WAIT_TIMEOUT, || !state_of(&cluster, "ams-1").1), "it waits before it returns");
        wait_until("the uplink is back", DETECTION_TIMEOUT * 2, || !state_of(&cluster, "ams-1").1);
        let is_up = holds_within(WAIT_TIMEOUT, || node.is_ready());
        assert_eq!((is_up, &*state_of(&cluster, "ams-1").0), (!is_drained, expected));
        if is_up {
            cluster.wait_formed();
        }
    }
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn an_outage_of_all_partners_drains_no_site() {
    let lab = Lab::shared();
    let (cluster, pbx, carrier) = wide(&lab);
    let (node, calls) = (cluster.member("lon-1"), answered(&cluster, &pbx, "lon-1"));
    drop((pbx, carrier));
    let checks = |result: &str| node.metric("tandem_uplink_checks_total", &format!("result=\"{result}\""));
    wait_until("it has compared itself with the others", DETECTION_TIMEOUT, || checks("silent") >= 2.0);
    assert!(checks("silent_only_here") < 1.0);
    assert!(cluster.members().iter().all(Member::is_ready) && calls_at(node) == calls.len(), "{}", cluster.logs());
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn calls_avoid_the_site_that_their_carrier_does_not_admit() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let (mut cluster, pbx, carrier) = wide(&lab);
    let alpha = format!(
        "[[trunk]]\nname = \"alpha\"\naccount = \"alpha\"\n[trunk.egress]\n\
         gateways = [{{ address = \"{}:{CARRIER_PORT}\", ping_seconds = 1 }}]\n",
        lab.host(ALPHA)
    );
    cluster.wait_revision(cluster.apply("fra-1", &alpha), WAIT_TIMEOUT);
    let mut links = Links::new(&lab);
    let shut_out = cluster.member("ams-1");
    links.set_cut([shut_out.node().ip(), lab.host(ALPHA)], true);
    let mut calls = Vec::new();
    wait_until("new calls at that site are answered", DETECTION_TIMEOUT, || {
        let call = pbx.call_on_hold(&shut_out.sip(), "4420123456");
        calls.extend(pbx.settle(vec![call], WAIT_TIMEOUT).answered);
        calls.len() >= 12
    });
    assert!(shut_out.metric("tandem_calls_redirected_total", "stage=\"new\"") >= 12.0);
    // Calls that begin together have the same backup, so go on until some would fall to the wrong site.
    let (first, second) = (cluster.member("fra-1"), cluster.member("lon-1"));
    wait_until("it is the backup of some calls", WAIT_TIMEOUT, || {
        calls.extend(answered(&cluster, &pbx, "lon-1"));
        shut_out.metric("tandem_checkpoints_kept", "") > 12.0
    });

    assert_eq!(first.cli(&["cluster", "drain", "lon-1"]).0, Some(0));
    assert!(eventually(WAIT_TIMEOUT, || calls_at(first) == calls.len()), "{}", cluster.logs());
    assert!(first.metric("tandem_calls_redirected_total", "stage=\"takeover\"") > 0.0);
    calls.extend(answered(&cluster, &pbx, "lon-1"));
    assert_eq!(calls_at(first), calls.len(), "the drained node passes new calls to the right site too");
    all_go_on(&cluster, &pbx, &calls, shut_out);
    assert_eq!(first.cli(&["cluster", "undrain", second.name()]).0, Some(0));
    cluster.wait_formed();
    wait_until("the calls have a copy", WAIT_TIMEOUT, || first.metric("tandem_calls_unprotected", "") < 1.0);

    cluster.kill("fra-1");
    let (second, shut_out) = (cluster.member("lon-1"), cluster.member("ams-1"));
    assert!(eventually(WAIT_TIMEOUT, || calls_at(second) == calls.len()), "{}", cluster.logs());
    all_go_on(&cluster, &pbx, &calls, shut_out);
    assert!(shut_out.is_ready() && calls_at(shut_out) == 0, "it still hears the PBX, and stays in service");
    assert!(pbx.hang_up_all(WAIT_TIMEOUT) && carrier.talks(0, WAIT_TIMEOUT));
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn sites_with_a_cut_link_still_reach_each_others_phones() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let leader = cluster.leader().expect("somebody leads");
    let ends: Vec<String> =
        cluster.members().iter().map(|it| it.name().to_owned()).filter(|it| *it != leader).collect();
    let [one, other] = [0, 1].map(|end| FaultTarget::Site(cluster.member(&ends[end]).site().to_owned()));
    cluster.set_cut(&NetworkLink { one, other }, true);
    let ends = [0, 1].map(|end| cluster.member(&ends[end]));
    wait_until("both take the detour", WAIT_TIMEOUT, || {
        ends.iter().all(|end| end.metric("tandem_mesh_detour", "") > 0.0)
    });
    for (host, [at, from], user, number) in
        [(131, ends, "alice", "442071230001"), (132, [ends[1], ends[0]], "bob", "442071230002")]
    {
        let phone = Agent::bind(&lab, host, 5060);
        assert_eq!(phone.register(&at.sip(), user, &format!("{user}-secret")), 200, "{}", cluster.logs());
        let call =
            pbx.dial(&from.sip(), number, WAIT_TIMEOUT).unwrap_or_else(|code| panic!("{code}\n{}", cluster.logs()));
        assert_eq!(pbx.ask(&call, "BYE", &at.sip()).map(|(code, _)| code), Some(200), "it finds its call");
    }
    assert!(cluster.member(&leader).metric("tandem_mesh_forwarded_total", "") > 0.0);
    let (_, status) = ends[0].cli(&["cluster", "status"]);
    assert!(status.contains(&format!("to {} is down; traffic goes through {leader}", ends[1].name())), "{status}");
}

/// Lets these nodes run for only a tenth of half a second.
fn starve(nodes: &[&Member]) {
    for (signal, ms) in [("STOP", 450), ("CONT", 50)] {
        nodes.iter().for_each(|node| node.signal(signal));
        sleep_until(Instant::now() + Duration::from_millis(ms));
    }
}

#[test]
fn a_starved_leader_gives_up_its_leadership_and_its_calls() {
    let lab = Lab::shared();
    let (cluster, pbx, carrier) = wide(&lab);
    let name = cluster.leader().expect("a leader");
    let (starved, other, calls) = (cluster.member(&name), cluster.other_than(&name), answered(&cluster, &pbx, &name));
    let has_left = eventually(DETECTION_TIMEOUT * 2, || {
        (0..6).for_each(|_| starve(&[starved]));
        state_of(&cluster, &name).0 == "draining" && cluster.leader().is_some_and(|leader| leader != name)
    });
    assert!(has_left && eventually(WAIT_TIMEOUT, || calls_at(starved) == 0), "{}", cluster.logs());
    assert!(starved.metric("tandem_starved", "") > 0.0 && !starved.is_ready());
    all_go_on(&cluster, &pbx, &calls, other);
    assert!(pbx.hang_up_all(WAIT_TIMEOUT) && carrier.talks(0, WAIT_TIMEOUT));
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn all_nodes_stay_in_service_if_all_are_starved() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let nodes: Vec<&Member> = cluster.members().iter().collect();
    wait_until("all are starved", DETECTION_TIMEOUT * 2, || {
        (0..20).for_each(|_| starve(&nodes));
        nodes.iter().all(|node| node.metric("tandem_starved", "") > 0.0)
    });
    let drains = || nodes.iter().any(|node| state_of(&cluster, node.name()).0 == "draining");
    assert!(!holds_within(WAIT_TIMEOUT / 4, drains), "{}", cluster.logs());
}

/// A cluster in which these nodes have ports for only so many calls.
pub(crate) fn with_ports<'l>(lab: &'l Lab, capacities: &[(&str, u16)]) -> Cluster<'l> {
    let mut cluster = Cluster::new(lab, local_cluster::bundled::three_sites().expect("valid"));
    for &(name, calls) in capacities {
        let ports = vec![20_000, 20_000 + i64::from(calls) * 4 - 1];
        let node = cluster.member(name).node().clone().with("media", "ports", ports.into());
        cluster.reinstall(name, node.expect("a valid key"));
    }
    cluster.serve();
    cluster
}

#[test]
fn calls_of_a_failed_node_that_do_not_fit_on_one_node_go_to_another() {
    let lab = Lab::shared();
    let (mut cluster, pbx, carrier) = wide_of(&lab, with_ports(&lab, &[("fra-1", 1)]));
    let mut calls = Vec::new();
    // The calls of one burst may all have the same standby.
    wait_until("fra-1 is the standby of more calls than fit", WAIT_TIMEOUT, || {
        calls.extend(answered(&cluster, &pbx, "lon-1"));
        cluster.member("fra-1").metric("tandem_checkpoints_kept", "") > 1.0
    });
    cluster.kill("lon-1");
    let counts = || ["fra-1", "ams-1"].map(|name| calls_at(cluster.member(name)));
    assert!(eventually(WAIT_TIMEOUT, || counts() == [1, calls.len() - 1]), "{:?}\n{}", counts(), cluster.logs());
    all_go_on(&cluster, &pbx, &calls, cluster.member("ams-1"));
    assert_eq!(carrier.talking(), calls.len());
}

#[test]
fn a_drain_moves_only_the_calls_for_which_other_nodes_have_ports() {
    let (lab, capacities) = (Lab::shared(), [("fra-1", 1), ("ams-1", 6)]);
    let (cluster, pbx, carrier) = wide_of(&lab, with_ports(&lab, &capacities));
    let (calls, drained) = (answered(&cluster, &pbx, "lon-1"), cluster.member("lon-1"));
    assert_ne!(drained.cli(&["cluster", "drain", "lon-1", "--patience-seconds", "4"]).0, Some(0), "calls remain");
    let are_full = || capacities.iter().all(|(name, calls)| calls_at(cluster.member(name)) == usize::from(*calls));
    assert!(eventually(WAIT_TIMEOUT, || are_full() && calls_at(drained) == calls.len() - 7), "{}", cluster.logs());
    all_go_on(&cluster, &pbx, &calls, drained);
    assert_eq!(carrier.talking(), calls.len());
}
