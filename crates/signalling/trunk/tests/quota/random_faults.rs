//! Random faults. At every step no more is held than the limit; once the faults stop, exactly the limit is admitted.

use crate::world::{Impairments, MILLI, SECOND, SeededRng, World};
use schema::WithoutLeader;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;
use trunk::quota::{CapacityRefusal, FAILED_NODE_QUOTA_HOLD_TIME, Limits, MAX_QUOTA_WAIT};

/// Runs a scenario for many seeds and reports the one that failed.
pub(crate) fn seeds(story: fn(u64)) {
    let given = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let range = given("QUOTA_SEED").map_or(0..given("QUOTA_SEEDS").unwrap_or(1000), |seed| seed..seed + 1);
    for seed in range {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| story(seed))) {
            println!("QUOTA_SEED={seed} fails");
            resume_unwind(panic);
        }
    }
}

fn limits(rng: &mut SeededRng) -> Limits {
    let channels = [1, 3, 10, 10, 40][usize::try_from(rng.within(0..5)).unwrap()];
    let cps = [2, 10, 50][usize::try_from(rng.within(0..3)).unwrap()];
    match rng.within(0..4) {
        0 | 1 => Limits { channels: Some(channels), cps: None },
        2 => Limits { channels: Some(channels), cps: Some(cps) },
        _ => Limits { channels: None, cps: Some(cps) },
    }
}

fn world(seed: u64) -> World {
    let mut rng = SeededRng(seed ^ 0x5eed);
    let (nodes, limits) = (rng.within(1..5), limits(&mut rng));
    let policy = if rng.percent(50) { WithoutLeader::Spend } else { WithoutLeader::Refuse };
    let mut world = World::new(seed, nodes, limits, policy);
    world.lag = [5 * MILLI, 300 * MILLI, 2 * SECOND][usize::try_from(rng.within(0..3)).unwrap()];
    world.impairments = Impairments { lost: rng.within(0..30), doubled: rng.within(0..30), late: rng.within(0..20) };
    world
}

/// One thing that may happen.
fn trouble(world: &mut World) {
    let nodes = world.nodes.len() as u64;
    let id = world.rng.within(0..nodes);
    match world.rng.within(0..24) {
        0 => world.kill(id),
        1 | 2 => world.restart(id),
        3 => world.fence(id),
        4 => world.elect(),
        5 => drop(world.cut.insert(id)),
        6 | 7 => drop(world.cut.remove(&id)),
        8 | 9 => world.cancel(id),
        _ => {
            for _ in 0..world.rng.within(1..8) {
                world.offer(id);
            }
        }
    }
}

fn bad_day(world: &mut World, length: u64) {
    let end = world.now + length;
    while world.now < end {
        trouble(world);
        let next = world.now + world.rng.within(0..150 * MILLI);
        world.run(next);
    }
}

/// All faults end, all nodes come back, all calls end.
fn calm_down(world: &mut World) {
    world.impairments = Impairments::default();
    world.lag = 5 * MILLI;
    world.cut.clear();
    for id in 0..world.nodes.len() as u64 {
        world.restart(id);
    }
    // Every waiting call has its result, and the longest call has ended.
    world.after(MAX_QUOTA_WAIT + Duration::from_secs(3));
    assert_eq!(world.used(), 0, "calls that never end");
}

/// Offers six times the limit across all nodes at once, and returns how many calls are admitted.
fn rush(world: &mut World) -> usize {
    world.duration = 100 * SECOND..101 * SECOND;
    let before = world.starts.len();
    let least = world.limits.channels.into_iter().chain(world.limits.cps).min().unwrap();
    world.denied.clear();
    for _ in 0..6 * least {
        let id = world.rng.within(0..world.nodes.len() as u64);
        world.offer(id);
    }
    let moment = world.now;
    world.after(Duration::from_millis(400));
    let admitted = world.starts.len() - before;
    let waited = world.starts.last().map_or(0, |last| last - moment);
    let gained = world.limits.cps.map_or(0, |cps| usize::try_from(waited * u64::from(cps) / SECOND).unwrap());
    assert_eq!(admitted + world.denied.len(), 6 * usize::try_from(least).unwrap(), "some still wait");
    // Tokens that the bucket gains while messages are in transit may be spent too.
    admitted - gained.min(admitted.saturating_sub(usize::try_from(least).unwrap()))
}

#[test]
fn limit_holds_under_random_faults_and_is_fully_available_afterwards() {
    seeds(|seed| {
        let mut world = world(seed);
        bad_day(&mut world, 6 * SECOND);
        calm_down(&mut world);
        // The quota of failed nodes stays counted for this long.
        world.after(FAILED_NODE_QUOTA_HOLD_TIME);
        let least = world.limits.channels.into_iter().chain(world.limits.cps).min().unwrap();
        assert_eq!(rush(&mut world), usize::try_from(least).unwrap());
        world.check_rate();
        world.after(Duration::from_secs(12));
        assert!(world.limits.channels.is_none() || world.agrees(), "the ledger is wrong at rest");
        if let Some(channels) = world.limits.channels.filter(|channels| *channels == least) {
            assert_eq!(world.used(), channels);
            world.offer(0);
            world.after(Duration::from_secs(1));
            assert_eq!((world.used(), world.denied.last()), (channels, Some(&CapacityRefusal::Channels)));
        }
    });
}

/// The node cannot tell whether the others continue without it or have failed.
#[test]
fn isolated_node_serves_its_share_and_quota_is_reconciled_on_rejoin() {
    seeds(|seed| {
        let mut world = world(seed);
        bad_day(&mut world, 2 * SECOND);
        let nodes = world.nodes.len() as u64;
        let id = world.rng.within(0..nodes);
        world.restart(id);
        let part = |limit: Option<u32>| limit.map(|limit| limit.div_ceil(u32::try_from(nodes).unwrap()));
        let (channels, starts) = (part(world.limits.channels), part(world.limits.cps));
        // The amount that isolated nodes may use beyond the limit.
        world.allowed = world.allowed.saturating_add(channels.unwrap_or(0));
        world.cut.insert(id);
        world.alone.insert(id);
        let (held, used) = (world.node(id).member.granted(), world.node(id).member.used());
        let may = channels.map_or(u32::MAX, |channels| channels.max(held) - used).min(starts.unwrap_or(u32::MAX));
        let (offered, before) = (2 * may.min(40), world.used());
        world.duration = 3 * SECOND..4 * SECOND;
        (0..offered).for_each(|_| world.offer(id));
        let spends = world.policy == WithoutLeader::Spend;
        assert_eq!(world.used() - before, if spends { may.min(offered) } else { 0 });
        bad_day(&mut world, 2 * SECOND);
        world.alone.clear();
        world.duration = 200 * MILLI..2 * SECOND;
        calm_down(&mut world);
        world.allowed = world.limits.channels.unwrap_or(u32::MAX);
        world.after(FAILED_NODE_QUOTA_HOLD_TIME);
        let least = world.limits.channels.into_iter().chain(world.limits.cps).min().unwrap();
        assert_eq!(rush(&mut world), usize::try_from(least).unwrap());
        world.after(Duration::from_secs(12));
        assert!(world.limits.channels.is_none() || world.agrees(), "the ledger is wrong at rest");
    });
}

#[test]
fn adopted_calls_and_new_limits_leave_nothing_wrong_behind() {
    seeds(|seed| {
        let mut world = world(seed);
        world.allowed = u32::MAX;
        for _ in 0..8 {
            bad_day(&mut world, 500 * MILLI);
            let id = world.rng.within(0..world.nodes.len() as u64);
            if world.node(id).up && world.rng.percent(60) {
                (0..world.rng.within(1..6)).for_each(|_| world.adopt(id));
            } else {
                let limits = limits(&mut world.rng);
                world.resize(limits);
            }
        }
        world.resize(Limits { channels: Some(10), cps: None });
        calm_down(&mut world);
        world.allowed = 10;
        assert_eq!(rush(&mut world), 10);
        world.after(Duration::from_secs(12));
        assert!(world.agrees(), "the ledger is wrong at rest");
    });
}
