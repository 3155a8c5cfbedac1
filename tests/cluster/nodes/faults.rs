//! The fault plans of `cluster/faults` that need real disks or links. The simulation plays all plans.

use std::time::{Duration, Instant};

use local_cluster::{FaultPlan, FaultTarget, NetworkLink};
use tests::cluster::{BETA, CARRIER_PORT};
use tests::process::{sleep_until, wait_until};
use tests::{Agent, Cluster, Lab, Tool};

fn plan(name: &str) -> FaultPlan {
    local_cluster::bundled::fault(name).expect("valid").unwrap_or_else(|| panic!("no plan {name}"))
}

/// Runs a plan; afterwards the cluster stands and takes changes.
#[track_caller]
fn survives(name: &str) {
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    let account = |name: &str| format!("[[account]]\nname = \"{name}\"\ncurrency = \"EUR\"\n");
    cluster.apply("fra-1", &account("before"));
    cluster.run(&plan(name));
    let revision = cluster.apply("ams-1", &account("after"));
    cluster.wait_revision(revision, Duration::from_secs(2));
    for member in cluster.members() {
        let text = member.cli(&["export"]).1;
        assert!(text.contains("before") && text.contains("after"), "{} after {name}: {text}", member.name());
    }
}

#[test]
#[ignore = "half a minute"]
fn most_nodes_are_killed_and_come_back() {
    survives("kill-quorum");
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn all_are_killed_and_come_back() {
    survives("restart-all");
}

#[test]
#[ignore = "forty seconds"]
fn one_site_after_the_other_is_restarted() {
    survives("rolling-restart");
}

/// Trunks of one channel each, so many that every node leads the limits of some.
pub(crate) const ONE_CHANNEL_TRUNKS: usize = 24;
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A PBX without a limit, so that a call waits for its narrow trunk alone.
pub(crate) const UNLIMITED_PBX: u8 = 140;

/// The number that is called over a narrow trunk.
pub(crate) fn number(trunk: usize) -> String {
    format!("491{trunk:02}3012345")
}

/// Narrow trunks to the carrier of ten channels, and a PBX whose plan leads to them, with this `cps`.
pub(crate) fn narrow(cluster: &Cluster<'_>, lab: &Lab, cps: u32) {
    let (carrier, wide) = (lab.host(BETA), lab.host(UNLIMITED_PBX));
    let trunk = |index| {
        format!(
            "[[trunk]]\nname = \"narrow-{index}\"\naccount = \"beta\"\nchannels = 1\n[trunk.egress]\ngateways = \
             [ {{ address = \"{carrier}:{CARRIER_PORT}\", transport = \"udp\", priority = 1, weight = 100 }} ]\n"
        )
    };
    let route = |index| format!("[[plan.route]]\nprefix = \"491{index:02}\"\ntrunks = [\"narrow-{index}\"]\n");
    let trunks: String = (0..ONE_CHANNEL_TRUNKS).map(trunk).collect();
    let routes: String = (0..ONE_CHANNEL_TRUNKS).map(route).collect();
    let pbx = format!(
        "[[trunk]]\nname = \"wide\"\naccount = \"acme\"\ncps = {cps}\n[trunk.ingress]\nfrom = [\"{wide}/32\"]\nplan = \"narrow\"\n\
         caller_policy = \"pass\"\n[[plan]]\nname = \"narrow\"\norder = \"priority\"\n"
    );
    let revision = cluster.apply("fra-1", &format!("{trunks}{pbx}{routes}"));
    cluster.wait_revision(revision, Duration::from_secs(2));
}

#[test]
fn node_stalled_for_ten_seconds_grants_no_quota_on_resuming_and_rejoins() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    narrow(&cluster, &lab, 0);
    let (pbx, carrier) = (Agent::bind(&lab, UNLIMITED_PBX, 5060), Agent::bind(&lab, BETA, CARRIER_PORT));
    let witness = cluster.other_than("lon-1");
    let owned = |name: &str| witness.sees(name).and_then(|node| node["shards_owned"].as_u64());
    let (sleeper, began) = (cluster.member("lon-1").sip(), Instant::now());
    cluster.pause("lon-1");
    wait_until("its shards are with the others", Duration::from_secs(10), || owned("lon-1") == Some(0));
    let state = witness.sees("lon-1").expect("it is a member still")["state"].clone();
    assert!(state == "fenced" || state == "down", "{state}");
    // The paused node's quota stays counted for three more seconds.
    sleep_until(Instant::now() + Duration::from_secs(5));
    // Every channel is taken at another node, and wanted by a call that waits in the socket of the one that sleeps.
    let offer = |node: &str| (0..ONE_CHANNEL_TRUNKS).map(|trunk| pbx.call(node, &number(trunk))).collect();
    let taken = pbx.settle(offer(&witness.sip()), WAIT_TIMEOUT);
    assert_eq!(taken.answered.len(), ONE_CHANNEL_TRUNKS, "{taken:?}\n{}", cluster.logs());
    let queued = offer(&sleeper);
    sleep_until(began + Duration::from_secs(10));
    cluster.resume("lon-1");
    let offered = pbx.settle(queued, Duration::from_secs(8));
    assert!(offered.answered.is_empty(), "calls over channels that others have: {offered:?}\n{}", cluster.logs());
    assert_eq!(carrier.talking(), ONE_CHANNEL_TRUNKS, "no call came from the one that slept, and none was ended");
    cluster.wait_formed();
    assert!(pbx.hang_up_all(WAIT_TIMEOUT) && carrier.talks(0, WAIT_TIMEOUT), "the calls end on both sides");
    // It does its part again: channels at it, and limits that it leads.
    let again = pbx.settle(offer(&sleeper), WAIT_TIMEOUT);
    assert_eq!(again.answered.len(), ONE_CHANNEL_TRUNKS, "{again:?}\n{}", cluster.logs());
}

#[test]
fn link_cut_between_two_sites_that_reach_the_third_fences_no_node() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    // The leader may be at one end of the cut, and can only hand over to a voter.
    wait_until("the third site votes", Duration::from_secs(20), || {
        cluster.member("fra-1").sees("ams-1").is_some_and(|node| node["role"] != "learner")
    });
    let epochs =
        |cluster: &Cluster<'_>| cluster.member("ams-1").sees("lon-1").expect("a member")["shards_owned"].clone();
    let before = epochs(&cluster);
    let [one, other] = ["fra", "lon"].map(|site| FaultTarget::Site(site.to_owned()));
    let link = NetworkLink { one, other };
    cluster.set_cut(&link, true);
    // Longer than any lease and any detection: what would happen has happened.
    let fenced = tests::process::holds_within(Duration::from_secs(5), || {
        let sees = |name: &str| cluster.member("ams-1").sees(name).is_some_and(|node| node["state"] != "up");
        sees("fra-1") || sees("lon-1")
    });
    assert!(!fenced, "a node was called dead though a third one hears it");
    assert_eq!(epochs(&cluster), before, "no shard has changed its owner");
    cluster.set_cut(&link, false);
    cluster.wait_formed();
}

#[test]
fn a_site_that_reaches_no_other_is_fenced_and_comes_back() {
    if tests::has(Tool::Nft) {
        survives("isolate-one-site");
    }
}
