//! Random calls over a random network, whose switch dies now and then and is replaced by another one at another
//! address: whatever happens, every call has one end and one record, and everything that was taken is given back.

use sip::Method;
use std::time::Duration;
use testkit::{NetworkFaults, RandomCallSettings, SimulatedNetwork, World, play, seeds};

/// Seeds that have shown a fault once.
const REGRESSION_SEEDS: [u64; 6] = [12_369, 14_098, 15_187, 15_425, 24_500, 27_397];
/// Of so many seeds some are taken over: a single one is tried again.
const MIN_SEEDS_FOR_TAKEOVER: u64 = 100;

fn faults(seed: u64) -> NetworkFaults {
    let mut rng = SimulatedNetwork::new(seed ^ 0xF00D, NetworkFaults::default());
    NetworkFaults { loss: rng.random(300), duplication: rng.random(200), jitter_ms: rng.random(400) }
}

/// Plays seeds whose switch dies after what it does.
fn die(range: std::ops::Range<u64>) {
    let mut taken = 0;
    let mut answered = 0;
    for seed in range.clone() {
        let outage = Duration::from_millis(seed % 4 * 1_000);
        let world = play(
            seed,
            &RandomCallSettings { faults: faults(seed), deaths: 2, outage, ..RandomCallSettings::default() },
        );
        world.assert_settled_for(seed);
        taken += u64::from(world.node.rows.iter().any(|row| row.takeovers > 0));
        answered += u64::from(world.node.opened.iter().any(|row| row.takeovers > 0));
    }
    let all = range.end - range.start;
    assert!(
        all < MIN_SEEDS_FOR_TAKEOVER || (taken > all / 4 && answered > all / 8),
        "some calls were taken over: {taken}, answered ones: {answered}"
    );
}

/// Plays seeds whose switch dies in the midst of what it does.
fn tear(range: std::ops::Range<u64>) {
    for seed in range {
        let outage = Duration::from_millis(seed % 4 * 1_000);
        let how =
            RandomCallSettings { faults: faults(seed), deaths: 2, torn: true, outage, ..RandomCallSettings::default() };
        play(seed, &how).assert_balanced_for(seed);
        let world = play(seed, &RandomCallSettings { torn: true, deaths: 2, ..RandomCallSettings::default() });
        world.assert_balanced_for(seed);
        assert_survival(&world, seed);
    }
}

/// Nothing gets lost but what is sent to a dead switch.
fn spare(range: std::ops::Range<u64>) {
    let mut followed = 0;
    for seed in range.clone() {
        let world = play(seed, &RandomCallSettings { deaths: 2, ..RandomCallSettings::default() });
        world.assert_settled_for(seed);
        assert_survival(&world, seed);
        let moved =
            world.node.moved.iter().filter(|(_, moved)| *moved == call::effect::TakeoverReinviteResponse::Answered);
        followed += u64::from(moved.count() >= 2);
    }
    let all = range.end - range.start;
    assert!(all < MIN_SEEDS_FOR_TAKEOVER || followed > all / 8, "some calls followed: {followed}");
}

/// Asserts that with an immediate takeover and no packet loss, no answered call is lost and no party is left in a dead
/// call.
fn assert_survival(world: &World, seed: u64) {
    for agent in &world.agents {
        let is_joined = agent.seen.acks > agent.seen.acks_of_ended_calls || agent.seen.finals.contains(&200);
        assert!(
            !agent.is_talking() || !is_joined || agent.script.unresponsive,
            "seed {seed}: {} is left\n{}",
            agent.address,
            world.trace()
        );
    }
    // Each agent is one party, so an agent that is transferred to itself forgets one of its dialogs.
    if world.agents.iter().any(|agent| agent.seen.replies.contains(&(Method::Refer, 202))) {
        return;
    }
    // The failed switch had already reported no answer. A callee that still answers the next switch is soon released.
    let was_refused = world.agents[0].seen.finals.first().is_some_and(|code| *code >= 300);
    let sent_bye = world.undelivered.iter().any(|line| line.starts_with("BYE"));
    // A callee that omits the SDP that RFC 3261 §13.2.1 requires leaves no session for a re-INVITE to move.
    let has_no_session = world.agents[0].seen.sdp.is_none() && world.agents[1..].iter().any(|agent| !agent.script.sdp);
    for row in world.node.rows.iter().filter(|row| row.takeovers > 0 && row.answered.is_some()) {
        // An agent that supports session timers leaves the refreshing to others.
        let own = ["bye", "duration limit", "session expired"].contains(&&*row.reason);
        let lasted = row.answered.map_or(0, |answered| row.ended.0.saturating_sub(answered.0));
        let is_left = was_refused && ["no ack", "ended_while_down"].contains(&&*row.reason) && lasted < 10_000;
        let is_unmoved = has_no_session && *row.reason == *"no ack";
        assert!(own || sent_bye || is_left || is_unmoved, "seed {seed}: {}\n{}", row.reason, world.trace());
    }
}

#[test]
fn calls_survive_node_failures() {
    die(seeds(0..300));
}

#[test]
fn calls_survive_a_node_failure_between_effects() {
    tear(seeds(0..300));
}

#[test]
fn without_loss_no_party_is_left_behind() {
    spare(seeds(0..200));
}

#[test]
fn regressions_from_long_runs_stay_fixed() {
    for seed in REGRESSION_SEEDS {
        die(seed..seed + 1);
        tear(seed..seed + 1);
        spare(seed..seed + 1);
    }
}

#[test]
#[ignore = "a long run: thousands of seeds"]
fn thousands_of_calls_survive_node_failures() {
    die(seeds(10_000..30_000));
}

#[test]
#[ignore = "a long run: thousands of seeds"]
fn thousands_of_calls_survive_a_node_failure_between_effects() {
    tear(seeds(10_000..30_000));
}

#[test]
#[ignore = "a long run: thousands of seeds"]
fn without_loss_no_party_of_thousands_is_left_behind() {
    spare(seeds(10_000..30_000));
}
