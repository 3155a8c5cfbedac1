//! Failures of the nodes' environment: two sites at once, a disk, and the log consumer.

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use tests::node::{executable, finals};
use tests::process::{sleep_until, wait_until};
use tests::{Cluster, Lab, Tool, Volume};

use crate::billing::accounts::priced;
use crate::procedures::runbooks::{CDR_BACKLOG_METRICS, answered, written};
use crate::signalling::calls::{wide, wide_of};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// For a takeover, and for the copies that follow it.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Calls of each of the two sites that carry any.
const CALLS: usize = 6;
/// The connect fee and the rate per minute in `priced`.
const PRICE: (f64, f64) = (0.0107, 0.6173);

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn calls_survive_a_site_loss_during_a_drain_and_are_reported_as_unreplicated() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    priced(&cluster);
    let (status, output) = cluster.member("fra-1").cli(&["cluster", "drain", "lon-1"]);
    assert_eq!(status, Some(0), "{output}");
    let nodes = ["fra-1", "ams-1"].map(|name| cluster.member(name).sip());
    let offered = nodes.iter().flat_map(|node| (0..CALLS).map(|_| pbx.call(node, "4420123456"))).collect();
    let (calls, answered) = (pbx.settle(offered, WAIT_TIMEOUT).answered, Instant::now());
    let all = 2.0 * CALLS as f64;
    assert_eq!(calls.len(), 2 * CALLS, "{}", cluster.logs());
    wait_until("each call has a copy", SETTLE_TIMEOUT, || {
        cluster.members().iter().map(|member| member.metric("tandem_checkpoints_kept", "")).sum::<f64>() == all
    });

    cluster.kill("ams-1");
    let (fra, lon) = (cluster.member("fra-1"), cluster.member("lon-1"));
    for call in &calls {
        wait_until("a call goes on", SETTLE_TIMEOUT, || {
            pbx.ask(call, "INFO", &nodes[0]).is_some_and(|(code, _)| code == 200)
        });
    }
    wait_until("nobody takes them for protected", SETTLE_TIMEOUT, || fra.metric("tandem_calls_unprotected", "") == all);
    let cost = all * (PRICE.0 + PRICE.1 * answered.elapsed().as_secs_f64() / 60.0);
    let unbilled = fra.metric("tandem_account_unbilled", "account=\"acme\"");
    assert!(unbilled > 0.75 * cost, "those that came from elsewhere cost money as well: {unbilled} of {cost}");

    let (status, output) = fra.cli(&["cluster", "undrain", "lon-1"]);
    assert_eq!(status, Some(0), "{output}");
    wait_until("each has a copy again", SETTLE_TIMEOUT, || {
        fra.metric("tandem_calls_unprotected", "") == 0.0 && lon.metric("tandem_checkpoints_kept", "") >= all
    });
    assert!(pbx.hang_up_all(WAIT_TIMEOUT), "{}", cluster.logs());
}

/// The node whose disk is full, and the megabytes of that disk: what a node and its tables need, three times.
const FULL_DISK_NODE: (&str, u32) = ("fra-1", 256);
/// Calls are given away when nothing could be stored for ten seconds.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn a_node_whose_disk_is_full_has_the_others_take_its_calls_until_there_is_room() {
    if !tests::has(Tool::Mount) {
        return;
    }
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    let volume = Volume::mount(Path::new(&cluster.member(FULL_DISK_NODE.0).node().data_dir), FULL_DISK_NODE.1);
    cluster.serve();
    let (cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let (full, sip) = (cluster.member(FULL_DISK_NODE.0), cluster.member(FULL_DISK_NODE.0).sip());
    let ends = |call: &String| pbx.ask(call, "BYE", &sip).is_some_and(|(code, _)| code == 200);
    let mut calls = answered(&cluster, &pbx, FULL_DISK_NODE.0);

    volume.fill();
    wait_until("it takes no call itself", WAIT_TIMEOUT, || !full.is_ready());
    let up = calls.split_off(calls.len() / 2);
    assert!(calls.iter().all(ends), "{}", cluster.logs());
    for _ in 0..CALLS {
        let call = pbx.dial(&sip, "4420123456", WAIT_TIMEOUT);
        let call = call.unwrap_or_else(|code| panic!("a new call was refused with {code}\n{}", cluster.logs()));
        assert!(ends(&call), "{}", cluster.logs());
        calls.push(call);
    }
    let carried = || {
        let others = cluster.members().iter().filter(|member| member.name() != FULL_DISK_NODE.0);
        others.map(|member| member.metric("tandem_calls_active", "direction=\"ingress\"")).sum::<f64>()
    };
    wait_until("the others have the calls that are up", HANDOVER_TIMEOUT, || carried() == up.len() as f64);
    for call in &up {
        wait_until("a call goes on", SETTLE_TIMEOUT, || {
            pbx.ask(call, "INFO", &sip).is_some_and(|(code, _)| code == 200)
        });
    }

    volume.clear();
    cluster.wait_formed();
    wait_until("it takes calls itself", WAIT_TIMEOUT, || full.is_ready());
    let last = pbx.dial(&sip, "4420123456", WAIT_TIMEOUT).expect("answered");
    assert!(pbx.hang_up_all(WAIT_TIMEOUT), "{}", cluster.logs());
    calls.extend(up);
    calls.push(last.clone());
    let rows = written(&cluster.members().iter().collect::<Vec<_>>(), &calls, &CDR_BACKLOG_METRICS);
    let finals = finals(&rows);
    assert_eq!(finals.len(), calls.len(), "{rows:#?}");
    assert!(finals.values().all(|row| row.is_answered() && row.ended_by == "caller"), "{finals:#?}");
    assert_eq!(finals[last.as_str()].node, FULL_DISK_NODE.0, "it carries calls again");
}

/// The node whose log goes into a pipe that is never read.
const BLOCKED_LOG_NODE: &str = "lon-1";
/// It has room for some thousand lines before it loses any.
const LOG_LOSS_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_node_with_an_unread_log_carries_calls_and_counts_the_lost_lines() {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    let pipe = lab.path("unread");
    let made = Command::new("mkfifo").arg(&pipe).status().expect("mkfifo starts");
    assert!(made.success(), "there is no pipe: {made}");
    // Open both ends, so that the writer need not wait for a reader.
    let _reader = File::options().read(true).write(true).open(&pipe).expect("it was made");
    let script = format!("#!/bin/sh\nexec '{}' \"$@\" 2>'{}'\n", executable().display(), pipe.display());
    let program = lab.write("tandem-unread", &script);
    std::fs::set_permissions(&program, Permissions::from_mode(0o755)).expect("it is ours");
    cluster.install(BLOCKED_LOG_NODE, Some(&program));
    cluster.set_variable(BLOCKED_LOG_NODE, "TANDEM_LOG", "trace,h2=trace");
    cluster.serve();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);

    let node = cluster.member(BLOCKED_LOG_NODE);
    wait_until("lines are lost", LOG_LOSS_TIMEOUT, || node.metric("tandem_queue_full_total", "queue=\"log\"") > 0.0);
    let sip = node.sip();
    let call = pbx.dial(&sip, "4420123456", WAIT_TIMEOUT).unwrap_or_else(|code| panic!("{code}\n{}", cluster.logs()));
    assert_eq!(pbx.ask(&call, "BYE", &sip).map(|(code, _)| code), Some(200));
    let health = format!("curl -s {}/healthz", node.node().url());
    assert_eq!(cluster.type_at(BLOCKED_LOG_NODE, &health, &[]), "alive\n");
}

/// The node that a majority is away from, and how long its calls have been over when it is restarted.
const ISOLATED_NODE: &str = "ams-1";
const RESTART_DELAY: Duration = Duration::from_secs(5);

#[test]
fn calls_that_end_without_a_majority_are_billed_to_their_end_though_their_node_is_restarted() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let offered = Instant::now();
    let calls = answered(&cluster, &pbx, ISOLATED_NODE);
    let up = Instant::now();
    cluster.kill_together(&["fra-1", "lon-1"]);
    wait_until("it is left alone", WAIT_TIMEOUT, || {
        cluster.member(ISOLATED_NODE).status().is_some_and(|status| status["quorum"] == false)
    });
    let ending = Instant::now();
    assert!(pbx.hang_up_all(WAIT_TIMEOUT), "{}", cluster.logs());
    let over = Instant::now();
    sleep_until(over + RESTART_DELAY);
    let early = cluster.member(ISOLATED_NODE).cdrs();
    assert!(early.iter().all(|row| !row.last), "another node may have taken them, for all it knows: {early:#?}");

    cluster.stop(ISOLATED_NODE);
    cluster.start_all();
    cluster.wait_formed();
    let rows = written(&cluster.members().iter().collect::<Vec<_>>(), &calls, &CDR_BACKLOG_METRICS);
    let finals = finals(&rows);
    assert_eq!(finals.len(), calls.len(), "{rows:#?}");
    for row in finals.values() {
        let billed = Duration::from_millis(row.duration_ms.expect("it was answered"));
        assert!(billed >= ending - up && billed <= over - offered, "{billed:?} of {:?}: {row:#?}", over - offered);
        assert_eq!(row.ended_by, "caller", "{row:#?}");
    }
}

#[test]
fn drain_outlasts_an_interruption_unless_it_is_revoked_meanwhile() {
    let lab = Lab::shared();
    let cluster = tests::Cluster::serving(&lab);
    let fra = cluster.member("fra-1");
    let wait_state = |state: &str| {
        wait_until(state, SETTLE_TIMEOUT, || {
            let status = serde_json::from_str(&fra.cli(&["cluster", "status", "--json"]).1).unwrap_or_default();
            tests::cluster::row(&status, "ams-1").is_some_and(|node| node["state"] == state)
        });
    };
    assert_eq!(fra.cli(&["cluster", "drain", "ams-1"]).0, Some(0));
    for (is_revoked, expected) in [(false, "draining"), (true, "up")] {
        cluster.pause("ams-1");
        wait_state("fenced");
        if is_revoked {
            assert_eq!(fra.cli(&["cluster", "undrain", "ams-1"]).0, Some(0));
        }
        cluster.resume("ams-1");
        wait_state(expected);
    }
}
