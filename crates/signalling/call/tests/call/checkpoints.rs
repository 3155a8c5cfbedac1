//! Which call states are checkpointed, and that each checkpoint precedes the message that depends on it.

use call::effect::CheckpointKind;
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::tables::transfers;
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

/// Whether each `what` has a `point` right before it, with nothing sent in between but what `between` names.
fn assert_before(world: &World, point: &str, what: &str, between: &[&str]) -> usize {
    let done = &world.node.done;
    let at: Vec<usize> = (0..done.len()).filter(|at| done[*at] == what).collect();
    for at in &at {
        let before = done[..*at].iter().rev().find(|one| !between.contains(&one.as_str()));
        assert_eq!(before.map(String::as_str), Some(point), "before {what} at {at}: {done:?}\n{}", world.trace());
    }
    at.len()
}

fn played(alice: AgentScript, callees: Vec<AgentScript>, seconds: u32) -> World {
    let mut world = World::new(9, NetworkFaults::default(), alice, callees);
    world.call("442071230000");
    world.run_for(SECOND * seconds);
    world
}

#[test]
fn every_invite_and_answer_is_checkpointed_before_it_is_sent() {
    let world = played(AgentScript::hanging_up(1_000), vec![AgentScript::refuses(503), AgentScript::default()], 60);
    assert_eq!(assert_before(&world, "Inviting", "INVITE", &[]), 2, "of each attempt");
    assert_eq!(assert_before(&world, "Provisional", "180 INVITE", &[]), 1);
    assert_eq!(assert_before(&world, "Provisional", "close", &[]), 1, "an attempt that gives way");
    assert_eq!(assert_before(&world, "Answered", "200 INVITE", &["ACK again"]), 1);
    let at = |what: &str| world.node.done.iter().rposition(|done| done == what);
    assert!(at("Answered") < at("ACK again"), "a callee that nobody can end has no ACK: {:?}", world.node.done);
    assert_eq!(assert_before(&world, "Ended", "final", &[]), 1);
    let points = [
        CheckpointKind::Inviting,
        CheckpointKind::Provisional,
        CheckpointKind::Inviting,
        CheckpointKind::Provisional,
        CheckpointKind::Answered,
        CheckpointKind::Acknowledged,
        CheckpointKind::Ended,
    ];
    assert_eq!(world.node.points, points);
    let opened = world.node.done.iter().position(|what| what == "open");
    assert!(opened < world.node.done.iter().position(|what| what == "200 INVITE"), "the row is open by then");
    assert_eq!(assert_before(&world, "end", "200 BYE", &[]), 1, "whoever has hung up is charged no longer");
}

#[test]
fn second_invite_of_an_attempt_is_checkpointed_like_the_first() {
    let register = "register = { registrar = \"192.0.2.2\", username = \"us\", password = \"pw\" }";
    let mut world = World::new(
        9,
        NetworkFaults::default(),
        AgentScript::default(),
        vec![AgentScript { asks: true, ..AgentScript::default() }],
    );
    world.node.view = testkit::tables::view(&testkit::tables::PARTNER_TABLES.replace("timeout_seconds = 4", register));
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert_eq!(assert_before(&world, "Inviting", "INVITE", &[]), 2, "{:?}", world.node.done);
}

#[test]
fn early_media_and_every_fork_are_checkpointed() {
    let rings = vec![
        ScriptedProvisionalResponse { sdp: true, ..ScriptedProvisionalResponse::plain(100, 183) },
        ScriptedProvisionalResponse { fork: 1, ..ScriptedProvisionalResponse::plain(200, 180) },
        ScriptedProvisionalResponse { fork: 1, ..ScriptedProvisionalResponse::plain(250, 180) },
    ];
    let answers = vec![ScriptedFinalResponse { after: Duration::from_millis(300), code: 200, fork: 1 }];
    let world =
        played(AgentScript::hanging_up(1_000), vec![AgentScript { rings, answers, ..AgentScript::default() }], 60);
    assert_eq!(assert_before(&world, "Provisional", "183 INVITE", &[]), 1);
    assert_eq!(assert_before(&world, "Provisional", "180 INVITE", &[]), 2);
}

#[test]
fn failed_calls_checkpoint_their_end_too() {
    let busy = played(AgentScript::default(), vec![AgentScript::refuses(486)], 60);
    let cancelled = AgentScript { cancel: Some(Duration::from_millis(200)), ..AgentScript::default() };
    let slow = AgentScript { answers: Vec::new(), ..AgentScript::default() };
    let cancelled = played(cancelled, vec![slow], 200);
    let mut denied = World::new(9, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    denied.call("12345");
    denied.run_for(SECOND * 60);
    for world in [busy, cancelled, denied] {
        world.assert_settled();
        assert_eq!(assert_before(&world, "Ended", "final", &[]), 1, "{:?}", world.node.done);
        assert_eq!(world.node.points.last(), Some(&CheckpointKind::Ended));
    }
}

#[test]
fn no_further_attempt_is_made_after_the_caller_has_left() {
    let cancelled = AgentScript { cancel: Some(Duration::from_millis(200)), ..AgentScript::default() };
    let world = played(cancelled, vec![AgentScript { answers: Vec::new(), ..AgentScript::default() }], 60);
    let at = |what: &str| world.node.done.iter().position(|done| done == what);
    assert!(at("final") < at("487 INVITE") && at("Ended") < at("final"), "{:?}", world.node.done);
}

#[test]
fn every_session_change_is_checkpointed() {
    let mut world = played(AgentScript::default(), vec![AgentScript::default()], 2);
    for (method, offers) in [("INVITE", true), ("UPDATE", true), ("UPDATE", false), ("INVITE", false)] {
        world.node.points.clear();
        world.act(0, |agent, now| {
            let body = if offers { agent.describe("sendonly") } else { Default::default() };
            agent.request(now, method, "application/sdp", &body);
        });
        world.run_for(SECOND);
        let points: &[CheckpointKind] = match (method, offers) {
            // A forwarded request is replicated before its 100, and a late answer comes in the ACK.
            ("INVITE", true) => &[CheckpointKind::Inviting, CheckpointKind::SessionChanged],
            ("INVITE", false) => {
                &[CheckpointKind::Inviting, CheckpointKind::SessionChanged, CheckpointKind::SessionChanged]
            }
            // The second hold changes nothing for the callee, and is answered at the relay.
            _ => &[CheckpointKind::SessionChanged],
        };
        assert_eq!(world.node.points, points, "{method} {offers}\n{}", world.trace());
    }
    world.node.points.clear();
    world.run_for(SECOND * 1_000);
    let refreshed = world.node.points.iter().filter(|point| **point == CheckpointKind::SessionChanged).count();
    assert!(refreshed >= 1, "our refresh: {:?}\n{}", world.node.points, world.trace());
}

#[test]
fn an_offer_that_is_refused_has_used_up_a_version() {
    let mut world =
        played(AgentScript::default(), vec![AgentScript { moves: vec![(488, &[])], ..AgentScript::default() }], 2);
    world.node.points.clear();
    world.act(0, |agent, now| {
        let body = agent.describe("sendonly");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
    assert_eq!(world.node.points, [CheckpointKind::Inviting, CheckpointKind::SessionChanged], "{}", world.trace());
}

#[test]
fn cseq_numbers_are_reserved_before_use() {
    let mut world = played(AgentScript::default(), vec![AgentScript::default()], 2);
    world.node.points.clear();
    world.node.done.clear();
    for _ in 0..40 {
        world.act(0, |agent, now| agent.request(now, "INFO", "text/plain", b"x"));
        world.run_for(SECOND);
    }
    assert_eq!(world.node.points.len(), 40 / 17 + usize::from(world.node.points.len() > 2), "{:?}", world.node.done);
    let at = world.node.done.iter().position(|what| what == "SessionChanged").expect("raised");
    assert_eq!(world.node.done[at + 1], "INFO again");
}

#[test]
fn transfer_is_checkpointed_like_a_call() {
    let mut world = World::new(
        9,
        NetworkFaults::default(),
        AgentScript::default(),
        vec![AgentScript::default(), AgentScript::default()],
    );
    world.node.view = transfers();
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world.act(1, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
    world.run_for(SECOND * 3);
    assert_eq!(assert_before(&world, "Inviting", "INVITE", &[]), 2, "{:?}", world.node.done);
    assert_eq!(assert_before(&world, "SessionChanged", "close", &[]), 1, "the row of the one who has left");
}
