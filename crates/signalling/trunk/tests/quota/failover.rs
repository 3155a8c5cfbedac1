//! Between distant sites, a failover refuses no call that is within the limits, and the limits hold.

use crate::random_faults::seeds;
use crate::world::{MILLI, SECOND, SeededRng, World};
use schema::WithoutLeader;
use std::time::Duration;
use trunk::quota::{CapacityRefusal, Limits, MAX_QUOTA_WAIT};

/// Three or five distant nodes, with calls of a second.
fn distant_nodes(seed: u64, limits: Limits) -> World {
    let mut rng = SeededRng(seed ^ 0xfa11);
    let nodes = if rng.percent(50) { 3 } else { 5 };
    let policy = if rng.percent(50) { WithoutLeader::Spend } else { WithoutLeader::Refuse };
    let mut world = World::new(seed, nodes, limits, policy);
    world.is_wan = true;
    world.lag = 150 * MILLI;
    world.duration = SECOND..SECOND + MILLI;
    world.after(Duration::from_secs(1));
    world
}

/// Offers evenly spaced calls to random nodes other than `spared`.
fn offer_calls(world: &mut World, spared: u64, interval: u64, length: u64) {
    let nodes = world.nodes.len() as u64;
    for _ in 0..length / interval {
        let node = (spared + world.rng.within(1..nodes)) % nodes;
        world.offer(node);
        world.run(world.now + interval);
    }
}

/// A CPS limit, with enough channels for it.
fn random_limits(seed: u64) -> Limits {
    let cps = [2, 5, 20][usize::try_from(seed % 3).unwrap()];
    Limits { channels: Some(cps * 8), cps: Some(cps) }
}

/// The interval between calls at 70 % of the limit.
fn busy_interval(world: &World) -> u64 {
    SECOND * 10 / (7 * u64::from(world.limits.cps.unwrap()))
}

fn assert_all_started(world: &mut World) {
    world.after(MAX_QUOTA_WAIT);
    assert_eq!(world.denied, []);
    world.check_rate();
}

#[test]
fn loss_of_the_leader_refuses_no_call() {
    seeds(|seed| {
        let mut world = distant_nodes(seed, random_limits(seed));
        let victim = world.leading();
        let interval = busy_interval(&world);
        offer_calls(&mut world, victim, interval, 2 * SECOND);
        world.kill(victim);
        let until_fenced = world.rng.within(SECOND..3_500 * MILLI);
        offer_calls(&mut world, victim, interval, until_fenced);
        world.fence(victim);
        offer_calls(&mut world, victim, interval, 15 * SECOND);
        assert_all_started(&mut world);
    });
}

#[test]
fn hand_over_to_another_leader_refuses_no_call() {
    seeds(|seed| {
        let mut world = distant_nodes(seed, random_limits(seed));
        let drained = world.leading();
        let interval = busy_interval(&world);
        offer_calls(&mut world, drained, interval, 2 * SECOND);
        world.elect();
        offer_calls(&mut world, drained, interval, 5 * SECOND);
        assert_all_started(&mut world);
    });
}

#[test]
fn loss_of_a_node_that_holds_every_channel_refuses_no_call() {
    seeds(|seed| {
        let mut world = distant_nodes(seed, Limits { channels: Some(10), cps: Some(10) });
        let victim = (world.leading() + 1) % world.nodes.len() as u64;
        for _ in 0..10 {
            world.offer(victim);
        }
        world.after(Duration::from_secs(1));
        world.kill(victim);
        offer_calls(&mut world, victim, SECOND, 4 * SECOND);
        world.fence(victim);
        assert_all_started(&mut world);
    });
}

#[test]
fn calls_that_waited_for_a_lease_start_at_the_pace_of_the_limit() {
    let mut world = distant_nodes(1, Limits { channels: None, cps: Some(5) });
    let now = world.now;
    let leading = world.leading();
    let node = world.node(leading);
    let clock = node.clock(now);
    node.leader.as_mut().unwrap().resume_after_pause(clock);
    for call in 0..15 {
        world.offer(call % 3);
    }
    assert_all_started(&mut world);
    assert_eq!(world.starts.len(), 15);
    for call in 0..15 {
        world.offer(call % 3);
    }
    world.after(Duration::from_secs(1));
    assert_eq!(world.denied.first(), Some(&CapacityRefusal::Rate), "a later burst is the caller's doing");
}

#[test]
fn traffic_over_the_limit_is_soon_refused_at_once_again() {
    for calls_per_second in [11, 40] {
        let mut world = distant_nodes(1, Limits { channels: None, cps: Some(10) });
        offer_calls(&mut world, 0, SECOND / calls_per_second, 2 * SECOND);
        world.elect();
        let length = if calls_per_second == 11 { 33 * SECOND } else { 6 * SECOND };
        offer_calls(&mut world, 0, SECOND / calls_per_second, length);
        world.after(Duration::from_millis(700));
        let waiting: usize = world.nodes.iter().map(|node| node.member.waiting()).sum();
        assert_eq!(waiting, 0, "at {calls_per_second} calls per second");
        world.check_rate();
    }
}
