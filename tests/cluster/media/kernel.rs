//! The kernel fast path stops when its node is fenced or paused, and outlives a killed node for a bounded time.
//!
//! The parties cannot reach the other nodes, so no takeover moves them and they keep sending to the failed node.

use std::time::{Duration, Instant};

use crate::media::media_services::{WAIT_TIMEOUT, hear_each_other, number_of, party, tables};
use fastpath::CRASH_FORWARDING_PERIOD;
use local_cluster::{FaultTarget, NetworkLink};
use tests::audio::G711::Pcma;
use tests::prerequisites::{self, Tool};
use tests::process::{report, wait_until};
use tests::{Cluster, Handset, Lab};

const OWNER: &str = "lon-1";
const OTHERS: [&str; 2] = ["fra-1", "ams-1"];
const KERNEL_PACKETS_METRIC: &str = "tandem_media_kernel_packets_total";
/// A lease of 1 s, and the 200 ms that other nodes wait after it.
const LEASE_AND_MARGIN: Duration = Duration::from_millis(1200);

/// Runs `test` on a call that the kernel forwards at [`OWNER`].
fn with_call(test: impl FnOnce(&mut Cluster<'_>, [&Handset; 2])) {
    if !prerequisites::has(Tool::Nft) || !prerequisites::has_fast_path() {
        return;
    }
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    let node = cluster.member(OWNER).node().clone().with("media", "kernel", "required".into());
    cluster.reinstall(OWNER, node.expect("a valid key"));
    cluster.start_all();
    cluster.wait_formed();
    let revision = cluster.apply(OWNER, tables(&lab, "", &[(10, ""), (20, "")]).text());
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    let (caller, callee) = (party(&lab, 10, Pcma), party(&lab, 20, Pcma));
    assert_eq!(caller.call(&cluster.member(OWNER).sip(), &number_of(20)), 200);
    hear_each_other([(&caller, 10), (&callee, 20)]);
    for (other, host) in OTHERS.into_iter().flat_map(|other| [(other, 10), (other, 20)]) {
        cluster.cut_from(other, lab.host(host));
    }
    wait_until("the kernel forwards the call", WAIT_TIMEOUT, || {
        cluster.member(OWNER).metric(KERNEL_PACKETS_METRIC, "") > 50.0
    });
    test(&mut cluster, [&caller, &callee]);
}

/// Waits until the owner has lost its shards.
fn wait_fenced(cluster: &Cluster<'_>) {
    wait_until("the owner is fenced", WAIT_TIMEOUT, || {
        OTHERS.iter().any(|other| cluster.member(other).sees(OWNER).is_some_and(|node| node["shards_owned"] == 0))
    });
}

/// Asserts that the parties heard nothing from the end of the owner's lease until a second after it is fenced.
#[track_caller]
fn assert_silence(cluster: &Cluster<'_>, parties: [&Handset; 2], failed: Instant) {
    wait_fenced(cluster);
    // A silence can only be observed by letting time pass.
    std::thread::sleep(Duration::from_secs(1));
    let last =
        parties.map(|party| party.packets().last().expect("it heard the call").at.saturating_duration_since(failed));
    report(&format!("the last packets arrived {last:.2?} after the failure"));
    assert!(last.iter().all(|last| *last < LEASE_AND_MARGIN), "{last:?}");
}

#[test]
fn the_audio_of_a_killed_node_continues_for_a_bounded_time() {
    with_call(|cluster, parties| {
        let before = parties.map(|party| party.packets().len() - 1);
        let killed = Instant::now();
        cluster.kill(OWNER);
        wait_fenced(cluster);
        let last = |party: &Handset| party.packets().last().expect("it heard the call").at;
        wait_until("the audio has ended", CRASH_FORWARDING_PERIOD + WAIT_TIMEOUT, || {
            killed.elapsed() > CRASH_FORWARDING_PERIOD
                && parties.iter().all(|party| last(party).elapsed() > LEASE_AND_MARGIN)
        });
        for (party, before) in parties.into_iter().zip(before) {
            let (lasted, packets) = (last(party).saturating_duration_since(killed), party.packets());
            let steps = packets[before..].windows(2).map(|pair| pair[1].sequence.wrapping_sub(pair[0].sequence));
            let lost = steps.max().unwrap_or(1) - 1;
            report(&format!("the audio lasted {lasted:.2?}; at most {lost} packets in a row were lost"));
            assert!(lasted.abs_diff(CRASH_FORWARDING_PERIOD) < Duration::from_secs(2), "{lasted:?}");
            assert!(lost < 50, "{lost} packets in a row were lost");
            testenv::timing::target(lost < 5, &format!("{lost} packets in a row were lost"));
        }
    });
}

#[test]
fn a_paused_node_forwards_nothing_after_its_lease_and_discards_its_backlog() {
    with_call(|cluster, parties| {
        cluster.pause(OWNER);
        assert_silence(cluster, parties, Instant::now());
        let before = parties.map(|party| party.packets().last().expect("it heard the call").sequence);
        let resumed = Instant::now();
        cluster.resume(OWNER);
        // No other node reaches the parties, so the owner keeps the call.
        wait_until("the audio returns", WAIT_TIMEOUT, || {
            parties.iter().all(|party| party.packets().last().is_some_and(|it| it.at > resumed + LEASE_AND_MARGIN))
        });
        for (party, before) in parties.into_iter().zip(before) {
            let is_queued = |sequence: u16| (1..=40).contains(&sequence.wrapping_sub(before));
            assert_eq!(party.packets().iter().filter(|packet| is_queued(packet.sequence)).count(), 0);
        }
    });
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_fenced_node_forwards_nothing_in_the_kernel() {
    with_call(|cluster, _| {
        let links = ["fra", "ams"]
            .map(|other| NetworkLink { one: FaultTarget::Site("lon".into()), other: FaultTarget::Site(other.into()) });
        let count = |cluster: &Cluster<'_>, name| cluster.member(OWNER).metric(name, "");
        links.iter().for_each(|link| cluster.set_cut(link, true));
        wait_fenced(cluster);
        // An isolated site keeps its calls, so the sockets go on. The counters are up to a second old.
        let relay_more = |cluster: &Cluster<'_>| {
            let enough = count(cluster, "tandem_rtp_packets_total") + 150.0;
            wait_until("the call goes on in userspace", WAIT_TIMEOUT, || {
                count(cluster, "tandem_rtp_packets_total") > enough
            });
        };
        relay_more(cluster);
        let in_kernel = count(cluster, KERNEL_PACKETS_METRIC);
        relay_more(cluster);
        assert!(count(cluster, KERNEL_PACKETS_METRIC) <= in_kernel, "the kernel forwards without a lease");
        links.iter().for_each(|link| cluster.set_cut(link, false));
        // No other node reaches the parties, so the owner keeps the call, and gets a new lease.
        wait_until("the kernel forwards again", WAIT_TIMEOUT, || {
            count(cluster, KERNEL_PACKETS_METRIC) > in_kernel + 50.0
        });
    });
}

#[test]
fn an_operator_lists_and_ends_the_undecided_call_of_a_paused_node() {
    with_call(|cluster, _| {
        cluster.pause(OWNER);
        let commands = tests::Page::read("operate/lose-a-site.md").commands("Undecided calls");
        let listed = || cluster.member(OTHERS[0]).cli(&Vec::from_iter(commands[0].split(' ').skip(1))).1;
        wait_until("the call is undecided", WAIT_TIMEOUT, || listed().contains("undecided"));
        let list = listed();
        let id = list
            .lines()
            .find(|line| line.contains("undecided"))
            .and_then(|line| line.split(' ').next())
            .expect("an ID");
        let (status, text) =
            cluster.member(OTHERS[0]).cli(&Vec::from_iter(commands[1].replace("ID", id).split(' ').skip(1)));
        assert_eq!(status, Some(0), "{list}{text}");
        wait_until("the call has ended", WAIT_TIMEOUT, || !listed().contains("undecided"));
    });
}
