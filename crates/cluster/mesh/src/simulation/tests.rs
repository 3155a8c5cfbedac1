use super::node::SimulatedNodeStatus;
use super::tcp::SimulatedTcp;
use super::world::SimulationWorld;
use crate::liveness::PeerState;
use placement::{ClusterChange, Liveness, NodeId, balance};

/// How many seeds each test of chaos runs; `MESH_SEEDS` asks for more, `MESH_SEED` for one.
fn seeds() -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    match (number("MESH_SEED"), number("MESH_SEEDS")) {
        (Some(seed), _) => seed..seed + 1,
        (None, Some(count)) => 0..count,
        (None, None) => 0..8,
    }
}

/// Nodes 1 to 5 are the voters.
const LARGE_CLUSTER: [&str; 9] = ["a", "b", "c", "a", "b", "c", "a", "b", "c"];

/// How many incarnations were fenced. The leader repeats a fence whose result was lost, which changes nothing.
fn fences(world: &SimulationWorld) -> usize {
    let fenced = world.made.iter().filter_map(|(_, change)| {
        let ClusterChange::Fence { node, incarnation, .. } = change else { return None };
        Some((node, incarnation))
    });
    fenced.collect::<std::collections::BTreeSet<_>>().len()
}

fn all_served(world: &SimulationWorld) -> bool {
    world.served() == 1024
}

fn calm(seed: u64, sites: &[&'static str]) -> SimulationWorld {
    let mut world = SimulationWorld::new(seed, sites, true);
    world.run(4000);
    assert!(all_served(&world), "only {} shards are served", world.served());
    world
}

#[test]
fn a_quiet_cluster_serves_every_shard_and_moves_nothing() {
    let mut world = calm(1, &["a", "b", "c"]);
    world.run(20_000);
    assert!(all_served(&world));
    assert_eq!(world.made.len(), 0, "{:?}", world.made);
    assert!(world.nodes.values().all(|node| node.liveness.live().len() == 2));
}

#[test]
fn shards_of_one_node_are_rebalanced_and_served_without_fencing() {
    let mut world = SimulationWorld::new(3, &["a", "b", "c", "a", "b"], false);
    world.run(4000);
    let spread = world.run_until(20_000, |world| balance(world.oracle.newest()).is_empty());
    assert!(spread.is_some(), "not balanced after 20 s");
    assert!(world.run_until(1500, all_served).is_some());
    assert_eq!(fences(&world), 0);
}

#[test]
fn a_killed_node_s_shards_are_taken_within_two_and_a_half_seconds() {
    for seed in 0..8 {
        for victim in 1..=3 {
            let mut world = calm(seed, &["a", "b", "c"]);
            let leads = world.oracle.leader == Some(victim);
            world.kill(victim);
            let taken = world.run_until(6000, all_served);
            // A new leader has to be elected, and waits until what the former one granted has run out.
            let most = if leads { 4500 } else { 2500 };
            assert!(taken.is_some_and(|ms| ms <= most), "seed {seed}: node {victim} (leads: {leads}) {taken:?}");
        }
    }
}

#[test]
fn a_large_cluster_suspects_a_killed_non_voter_everywhere_before_its_shards_move() {
    for seed in 0..8 {
        let mut world = calm(seed, &LARGE_CLUSTER);
        world.run(2000 + seed * 190);
        assert_eq!(
            world.nodes[&6]
                .liveness
                .figures(world.nodes[&6].mono(world.now))
                .filter(|(_, it)| it.opinion == PeerState::Up)
                .count(),
            5
        );
        world.kill(9);
        let is_suspected =
            |world: &SimulationWorld| (1..=8).all(|id| world.nodes[&id].liveness.state(9) != Some(PeerState::Up));
        let suspected = world.run_until(1400, is_suspected).expect("all nodes suspect it");
        assert!(world.run_until(2500 - suspected, all_served).is_some(), "seed {seed}");
        assert_eq!(fences(&world), 1);
    }
}

#[test]
fn a_node_that_stood_still_for_ten_seconds_comes_back_fenced_and_rejoins() {
    for seed in 0..8 {
        for victim in 1..=3 {
            let mut world = calm(seed, &["a", "b", "c"]);
            world.pause(victim);
            world.run(10_000);
            assert!(all_served(&world));
            let others = || world.nodes.values().filter(|node| node.id != victim);
            assert!(others().all(|node| node.liveness.state(victim) == Some(PeerState::Dead)));
            assert_eq!(world.oracle.newest().members()[&victim].liveness, Liveness::Fenced);
            world.resume(victim);
            assert!(!world.nodes[&victim].leased(world.now), "it wakes without a lease");
            let live = world.nodes[&victim].liveness.live();
            assert_eq!(live.len(), 2, "it calls nobody dead because it slept itself");
            world.run(5000);
            let member = &world.oracle.newest().members()[&victim];
            // A node that does not learn that its start was committed starts again.
            assert!(
                (2..=3).contains(&member.incarnation) && member.liveness == Liveness::Up,
                "seed {seed}: {member:?}"
            );
            assert!(world.nodes[&victim].leased(world.now));
            assert!(all_served(&world));
            assert_eq!(fences(&world), 1, "seed {seed}: nobody else was fenced");
        }
    }
}

#[test]
fn a_cut_between_two_sites_with_a_third_seeing_both_fences_no_node() {
    for seed in 0..6 {
        for (one, other) in [("a", "b"), ("a", "c"), ("b", "c")] {
            let mut world = calm(seed, &["a", "a", "b", "b", "c"]);
            let (left, right) = (world.in_site(one), world.in_site(other));
            world.link(&left, &right, false);
            world.run(20_000);
            assert_eq!(fences(&world), 0, "seed {seed}: {one} and {other}");
            world.link(&left, &right, true);
            assert!(world.run_until(3000, all_served).is_some());
        }
    }
}

#[test]
fn a_cut_between_the_leader_and_a_non_voter_s_site_fences_no_node() {
    for seed in 0..3 {
        let mut world = calm(seed, &LARGE_CLUSTER);
        let own = world.nodes[&world.oracle.leader.expect("a leader")].site;
        let (one, other) = (world.in_site(own), world.in_site(if own == "c" { "a" } else { "c" }));
        world.link(&one, &other, false);
        world.run(8000);
        assert!(fences(&world) == 0 && all_served(&world), "seed {seed}: {:?}", world.made);
    }
}

#[test]
fn a_site_that_is_cut_off_is_fenced_though_its_sip_still_answers() {
    for edges in [false, true] {
        let mut world = calm(5, &["a", "a", "b", "b", "c"]);
        let leader = world.oracle.leader.expect("a leader");
        let site = if world.nodes[&leader].site == "b" { "a" } else { "b" };
        world.edges = edges;
        let (inside, outside): (Vec<NodeId>, Vec<NodeId>) =
            world.ids().into_iter().partition(|id| world.nodes[id].site == site);
        world.link(&inside, &outside, false);
        world.run(15_000);
        assert_eq!(fences(&world), 2);
        assert!(all_served(&world), "its shards go on elsewhere");
        assert!(inside.iter().all(|id| !world.nodes[id].leased(world.now)), "the quorum is on the other side");
        world.link(&inside, &outside, true);
        world.run(5000);
        assert!(all_served(&world));
        assert!(inside.iter().all(|id| world.nodes[id].leased(world.now)));
    }
}

#[test]
fn a_draining_node_is_emptied_and_its_shards_are_handed_over_at_once() {
    let mut world = calm(7, &["a", "b", "c"]);
    world.change(ClusterChange::Drain { node: 2, draining: true });
    let mut least = 1024;
    for _ in 0..800 {
        world.run(10);
        least = least.min(world.served());
    }
    assert!(world.oracle.newest().shards().iter().all(|shard| shard.owner != Some(2)));
    assert!(all_served(&world));
    // One step at a time is between two owners, and none waits for a lease to run out.
    assert!(least >= 1024 - 64, "{least}");
}

#[test]
fn a_restarted_node_takes_up_its_shards_in_a_new_incarnation() {
    for seed in 0..6 {
        let mut world = calm(seed, &["a", "b", "c"]);
        world.kill(2);
        world.run(seed * 100);
        world.restart(2);
        assert!(world.run_until(5000, all_served).is_some(), "seed {seed}: {} served", world.served());
        world.run(2000);
        assert!(world.nodes[&2].leased(world.now));
        assert!(world.oracle.newest().members()[&2].incarnation >= 2);
    }
}

/// Three sites with a round trip of 20 ms, which have shortened their timeouts.
fn nearby_sites(seed: u64) -> SimulationWorld {
    let mut world = SimulationWorld::new(seed, &["a", "b", "c"], true);
    (world.tcp, world.edges) = (Some(SimulatedTcp::new(20)), true);
    world.run(15_000 + seed * 37 % 200);
    world
}

#[test]
fn a_nearby_site_is_fenced_in_about_half_a_second() {
    let fence_ms = |seed| {
        let mut world = nearby_sites(seed);
        world.kill(world.oracle.leader.expect("a leader") % 3 + 1);
        world.run_until(800, |world| fences(world) == 1).expect("it is fenced")
    };
    let mut times: Vec<u64> = (0..15).map(fence_ms).collect();
    times.sort_unstable();
    assert!(times[7] <= 550, "{times:?}");
}

#[test]
fn half_an_hour_of_three_percent_loss_fences_no_node() {
    // The second run has losses only now and then, so that they meet the shortest timeouts.
    for (seed, calm_ms) in seeds().step_by(8).flat_map(|seed| [(seed, 0), (seed, 12_000)]) {
        let mut world = nearby_sites(seed);
        for _ in 0..120 {
            world.loss_percent = 3;
            world.run(15_000 - calm_ms);
            world.loss_percent = 0;
            world.run(calm_ms);
        }
        assert_eq!(fences(&world), 0, "seed {seed}");
    }
}

/// Something goes wrong.
fn fault(world: &mut SimulationWorld) {
    let ids = world.ids();
    let (one, other) = (*world.rng.pick(&ids), *world.rng.pick(&ids));
    let (from, to) = (world.nodes[&one].site, world.nodes[&other].site);
    let status = world.nodes[&one].status;
    match (world.rng.between(0, 12), status) {
        (0 | 1, SimulatedNodeStatus::Running) => world.kill(one),
        (0..=3, SimulatedNodeStatus::Dead) => world.restart(one),
        (2..=4, SimulatedNodeStatus::Running) => world.pause(one),
        (0..=5, SimulatedNodeStatus::Paused) => world.resume(one),
        (6, _) => {
            let (left, right) = (world.in_site(from), world.in_site(to));
            world.link(&left, &right, false);
        }
        (7, _) => {
            let rest: Vec<NodeId> = ids.iter().copied().filter(|id| *id != one).collect();
            world.link(&[one], &rest, false);
        }
        (8, _) => drop(world.cut.insert((one, other)).then_some(())),
        (9, _) => world.cut.clear(),
        (10, _) => world.loss_percent = world.rng.between(0, 30),
        (11, _) => world.edges = !world.edges,
        _ => {
            let draining = world.rng.percent(40);
            world.change(ClusterChange::Drain { node: one, draining });
        }
    }
}

fn heal(world: &mut SimulationWorld) {
    (world.loss_percent, world.edges) = (0, false);
    world.cut.clear();
    for id in world.ids() {
        match world.nodes[&id].status {
            SimulatedNodeStatus::Paused => world.resume(id),
            SimulatedNodeStatus::Dead => world.restart(id),
            SimulatedNodeStatus::Running => {}
        }
    }
}

fn chaos(seed: u64, sites: &[&'static str]) {
    let balanced = !seed.is_multiple_of(4);
    let mut world = SimulationWorld::new(seed, sites, balanced);
    // Half of the runs start with short leases.
    world.run(if seed.is_multiple_of(2) { 3000 } else { 13_000 });
    for _ in 0..14 {
        let pause = world.rng.between(50, 2500);
        world.run(pause);
        fault(&mut world);
    }
    heal(&mut world);
    let served = world.run_until(5000, all_served);
    assert!(served.is_some(), "{} shards are served", world.served());
    world.run(3000);
    let newest = world.oracle.newest();
    assert!(newest.members().values().all(|member| member.liveness != Liveness::Fenced));
    assert!(world.nodes.values().all(|node| node.leased(world.now) && !node.expelled));
}

/// Runs every seed and names the one that fails.
fn every_seed(sites: &[&'static str]) {
    for seed in seeds() {
        if let Err(panic) = std::panic::catch_unwind(|| chaos(seed, sites)) {
            eprintln!("MESH_SEED={seed} {sites:?}");
            std::panic::resume_unwind(panic);
        }
    }
}

#[test]
fn chaos_in_three_sites() {
    every_seed(&["a", "b", "c"]);
}

#[test]
fn chaos_with_a_witness() {
    every_seed(&["a", "a", "b", "b", "w"]);
}

#[test]
fn chaos_in_a_large_cluster() {
    every_seed(&LARGE_CLUSTER);
}

#[test]
fn chaos_in_two_sites() {
    every_seed(&["a", "a", "b"]);
}

#[test]
fn chaos_in_one_site() {
    every_seed(&["a", "a", "a", "a"]);
}
