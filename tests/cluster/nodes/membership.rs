//! Nodes that find each other, come and go.

use std::time::Duration;

use crate::nodes::foreign_nodes::stranger;
use crate::signalling::calls::wide;
use tests::datagram::{DatagramSocket, request};
use tests::process::wait_until;
use tests::{Cluster, Lab};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The phone's host number.
const PHONE: u8 = 130;
/// How soon a phone and a PBX retransmit an unanswered request.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(100);

fn all_nodes_report_one_leader_and_all_shards(cluster: &Cluster<'_>) {
    let leader = cluster.leader().expect("somebody leads");
    for member in cluster.members() {
        let status = member.status().expect("it answers");
        assert_eq!(status["leader"], leader.as_str(), "{status}");
        let nodes = status["nodes"].as_array().expect("a list");
        assert_eq!(nodes.iter().filter(|node| node["role"] == "leader").count(), 1, "{status}");
        let shards = |key: &str| nodes.iter().map(|node| node[key].as_u64().unwrap_or(0)).sum::<u64>();
        assert_eq!((shards("shards_owned"), shards("shards_backup")), (1024, 1024), "{status}");
        let lease = member.metric("tandem_lease_remaining_seconds", "");
        assert!(lease > 0.0 && lease <= 1.0, "{} has {lease} s of its lease left", member.name());
    }
    let (status, output) = cluster.members()[2].cli(&["cluster", "status"]);
    assert_eq!(status, Some(0), "{output}");
    assert_eq!(output.lines().count(), 5, "a headline, and a table of three: {output}");
    assert!(output.lines().all(|line| line.chars().count() <= 120), "{output}");
}

#[test]
fn a_node_that_cannot_join_yet_reports_what_it_waits_for_and_joins_when_it_can() {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    let founder = cluster.member("fra-1").node().mesh.to_string();
    cluster.start("lon-1");
    wait_until("it says whom it waits for", Duration::from_secs(10), || {
        let log = cluster.member("lon-1").log();
        log.contains("cannot join the cluster yet") && log.contains(&founder)
    });
    cluster.start_all();
    cluster.wait_formed();
    all_nodes_report_one_leader_and_all_shards(&cluster);
}

/// A client that gets a 503 stays away for a minute.
#[test]
fn a_starting_node_rejects_no_caller() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let phone = DatagramSocket::bind(&lab, PHONE, 5060);
    let sip = cluster.member("lon-1").sip();
    let register = request("REGISTER", &sip, phone.address(), "phone");
    cluster.kill("lon-1");
    wait_until("its shards are with the others", WAIT_TIMEOUT, || {
        cluster.member("fra-1").sees("lon-1").is_some_and(|node| node["shards_owned"] == 0)
    });
    cluster.start("lon-1");
    let (mut calls, mut answer) = (Vec::new(), None);
    wait_until("the phone is answered", WAIT_TIMEOUT, || {
        calls.push(pbx.call(&sip, "4420123456"));
        phone.send(&sip, register.as_bytes());
        answer = phone.receive_start("SIP/2.0 ", RETRANSMIT_INTERVAL);
        answer.is_some()
    });
    assert!(answer.is_some_and(|answer| answer.starts_with("SIP/2.0 401 ")), "it is asked for its password");
    let last = calls.split_off(calls.len() - 1);
    assert_eq!(pbx.settle(last, WAIT_TIMEOUT).answered.len(), 1, "{}", cluster.logs());
    // Requests that arrive before the socket exists are lost and retransmitted.
    let offered = pbx.settle(calls, Duration::ZERO);
    assert!(offered.refused.is_empty(), "{offered:?}\n{}", cluster.logs());
}

#[test]
fn a_fourth_node_joins_and_gets_its_share_and_is_removed_for_good() {
    let lab = Lab::shared();
    let cluster = Cluster::three_sites(&lab);
    let mut fourth = stranger(&lab, &cluster, "lon-1", "lon-2");
    fourth.start();
    fourth.wait_ready();
    let first = &cluster.members()[0];
    let share = |name: &str| first.sees(name).and_then(|node| node["shards_owned"].as_u64());
    wait_until("its share of the shards", Duration::from_secs(20), || {
        share("lon-2").is_some_and(|owned| owned.abs_diff(256) * 10 <= 256)
    });
    let (status, output) = first.cli(&["cluster", "remove", "lon-2"]);
    assert_eq!(status, Some(2), "it acts for its shards: {output}");
    cluster.wait_removable("lon-2");
    fourth.signal("STOP");
    wait_until("its shards are with the others", Duration::from_secs(10), || share("lon-2") == Some(0));
    let (status, output) = first.cli(&["cluster", "remove", "lon-2"]);
    assert_eq!(status, Some(0), "{output}");
    cluster.wait_formed();
    fourth.signal("CONT");
    let (status, printed) = fourth.wait_end();
    assert_eq!(status.code(), Some(2), "while it runs: {printed}");
    assert!(printed.contains("tandem: ") && printed.contains("removed"), "it says why: {printed}");
    // Nor does it come back under its old number.
    fourth.start();
    let (status, printed) = fourth.wait_end();
    assert_eq!(status.code(), Some(2), "{printed}");
    assert!(printed.contains("removed"), "it says why: {printed}");
    cluster.wait_formed();
}
