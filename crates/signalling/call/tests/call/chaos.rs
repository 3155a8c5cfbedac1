//! Random calls over a random network: whatever happens, the invariants hold.

use call::effect::CheckpointKind;
use call::record::EndedBy;
use sip::Method;
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, RandomCallSettings, SimulatedNetwork, World};

const REGISTER: &str = "register = { registrar = \"192.0.2.2\", username = \"us\", password = \"pw\" }";

fn play(seed: u64, faults: NetworkFaults, restores: bool) -> World {
    testkit::play(seed, &RandomCallSettings { faults, restores, ..RandomCallSettings::default() })
}

#[test]
fn every_call_ends_once_and_releases_all_resources() {
    let range = testkit::seeds(0..400);
    let all = range.end - range.start;
    let mut transferred = 0;
    for seed in range {
        let mut rng = SimulatedNetwork::new(seed ^ 0xF00D, NetworkFaults::default());
        let faults = NetworkFaults { loss: rng.random(300), duplication: rng.random(200), jitter_ms: rng.random(400) };
        let world = play(seed, faults, false);
        // None, where every INVITE got lost.
        assert!(world.node.made <= 1, "retransmissions make no second call, seed {seed}\n{}", world.trace());
        world.assert_settled_for(seed);
        assert_bye_counts(&world, seed);
        transferred += u64::from(world.agents.iter().any(|agent| agent.seen.notified.contains(&(200, true))));
    }
    assert!(all < 100 || transferred > all / 40, "some calls were transferred: {transferred}");
}

/// Asserts that the party whose BYE was answered first is recorded as having ended the call at that time, whatever else
/// was lost or is pending.
fn assert_bye_counts(world: &World, seed: u64) {
    // A transferor may leave the call without ending it.
    if world.agents.iter().any(|agent| agent.seen.replies.contains(&(Method::Refer, 202))) {
        return;
    }
    let Some(bye) = world.node.byes.iter().find(|bye| bye.is_first) else { return };
    let sender = world.agents.iter().position(|agent| agent.address == bye.from).expect("an agent");
    if !world.agents[sender].seen.replies.contains(&(Method::Bye, 200)) {
        return;
    }
    let by = if sender == 0 { EndedBy::Caller } else { EndedBy::Callee };
    let row = world.node.rows.iter().find(|row| row.is_final).expect("a final row");
    let apart = row.ended.0.abs_diff(bye.at.0);
    assert!(row.ended_by == by && apart <= 1_000, "seed {seed}: {row:?}\n{}", world.trace());
}

#[test]
fn restored_call_behaves_like_the_original() {
    let mut replaced = 0;
    for seed in 0..200 {
        let plain = play(seed, NetworkFaults::default(), false);
        let restored = play(seed, NetworkFaults::default(), true);
        replaced += restored.node.restored;
        assert_eq!(plain.net.trace, restored.net.trace, "seed {seed}");
        assert_eq!(plain.node.rows, restored.node.rows, "seed {seed}");
        assert_eq!(plain.node.media_updates, restored.node.media_updates, "seed {seed}");
        restored.assert_settled_for(seed);
        // Without packet loss, no party is left in a dead call.
        for agent in &restored.agents {
            let is_joined = agent.seen.acks > 0 || agent.seen.finals.contains(&200);
            assert!(
                !agent.is_talking() || !is_joined || agent.script.unresponsive,
                "seed {seed}: {}\n{}",
                agent.address,
                restored.trace()
            );
        }
    }
    assert!(replaced > 50, "some calls were replaced: {replaced}");
}

#[test]
fn a_call_restored_while_it_rings_can_be_cleared_on_both_legs() {
    for after in [1, 50, 150, 250] {
        let mut world = World::new(9, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        world.call("442071230000");
        world.run_for(Duration::from_millis(after));
        world.node.crash(world.now);
        let now = world.now;
        world.node.input(now, &mut world.net, 0, call::Input::Hangup { reason: "internal_error" });
        world.run_for(Duration::from_secs(120));
        world.assert_settled();
        assert_eq!(world.agents[0].seen.finals, [503], "{}", world.trace());
        assert!(world.agents[1].seen.ended, "{after} ms\n{}", world.trace());
        assert_eq!(&*world.node.rows[0].reason, "internal_error");
    }
}

#[test]
fn restored_call_cancels_the_second_invite_of_an_attempt() {
    let callee = AgentScript { asks: true, answers: Vec::new(), ..AgentScript::default() };
    let mut world = World::new(9, NetworkFaults::default(), AgentScript::default(), vec![callee]);
    world.node.view = view(&PARTNER_TABLES.replace("timeout_seconds = 4", REGISTER));
    world.call("442071230000");
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.agents[1].seen.requests, [Method::Invite, Method::Invite], "{}", world.trace());
    world.node.crash(world.now);
    let now = world.now;
    world.node.input(now, &mut world.net, 0, call::Input::Hangup { reason: "internal_error" });
    world.run_for(Duration::from_secs(120));
    world.assert_settled();
    assert!(world.agents[1].seen.ended, "{}", world.trace());
}

#[test]
fn checkpoints_are_written_when_their_content_changes() {
    let mut world =
        World::new(9, NetworkFaults::default(), AgentScript::hanging_up(1_000), vec![AgentScript::default()]);
    world.call("442071230000");
    world.run_for(Duration::from_secs(60));
    let points = [
        CheckpointKind::Inviting,
        CheckpointKind::Provisional,
        CheckpointKind::Answered,
        CheckpointKind::Acknowledged,
        CheckpointKind::Ended,
    ];
    assert_eq!(world.node.points, points, "{}", world.trace());
    let caller = AgentScript { sdp: false, ..AgentScript::hanging_up(1_000) };
    let mut world = World::new(9, NetworkFaults::default(), caller, vec![AgentScript::default()]);
    world.call("442071230000");
    world.run_for(Duration::from_secs(60));
    let points = [
        CheckpointKind::Inviting,
        CheckpointKind::Provisional,
        CheckpointKind::Answered,
        CheckpointKind::SessionChanged,
        CheckpointKind::Ended,
    ];
    assert_eq!(world.node.points, points, "a late offer's answer comes in the ACK");
}
