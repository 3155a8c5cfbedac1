//! In-dialog requests of an answered call, and how the call ends.

use call::Input;
use call::effect::{MediaSide, RelayStreamUpdate};
use call::record::EndedBy;
use sip::{MessageBuilder, Method, Name};
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const MINUTE: Duration = Duration::from_secs(60);

fn talking() -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.call("442071230000");
    world.run_for(Duration::from_secs(2));
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    world
}

fn last(world: &World, side: MediaSide) -> RelayStreamUpdate {
    world.node.media_updates.iter().rfind(|update| update.side == side).cloned().expect("steered")
}

fn reinvite(world: &mut World, agent: usize, direction: &str) {
    world.act(agent, |agent, now| {
        let body = agent.describe(direction);
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(Duration::from_secs(1));
}

#[test]
fn hold_stops_relaying_and_resume_restarts_it() {
    let mut world = talking();
    for (agent, side) in [(0, MediaSide::A), (1, MediaSide::B)] {
        reinvite(&mut world, agent, "sendonly");
        let holder = last(&world, side);
        let held = last(&world, side.other());
        assert!(holder.sends && !holder.receives, "{}", world.trace());
        assert!(!held.sends && held.receives);
        reinvite(&mut world, agent, "inactive");
        assert!(!last(&world, side).sends && !last(&world, side).receives);
        reinvite(&mut world, agent, "sendrecv");
        assert!(last(&world, side).sends && last(&world, side).receives);
    }
    world.act(0, testkit::Agent::hang_up);
    world.run_for(MINUTE);
    world.assert_settled();
}

#[test]
fn requests_pass_from_leg_to_leg_with_their_answers() {
    let mut world = talking();
    for (agent, method, token) in [
        (0, "INFO", Method::Info),
        (1, "INFO", Method::Info),
        (0, "MESSAGE", Method::Message),
        (1, "FOO", Method::Other),
    ] {
        world.act(agent, |agent, now| agent.request(now, method, "application/dtmf-relay", b"Signal=1"));
        world.run_for(Duration::from_secs(1));
        let other = &world.agents[1 - agent].seen;
        assert_eq!(other.requests.last(), Some(&token), "{}", world.trace());
        assert_eq!(&other.last.as_ref().expect("a message").body()[..], b"Signal=1");
        assert_eq!(world.agents[agent].seen.replies.last(), Some(&(token, 200)));
    }
    world.act(1, |agent, now| {
        let body = agent.describe("sendonly");
        agent.request(now, "UPDATE", "application/sdp", &body);
    });
    world.run_for(Duration::from_secs(1));
    assert!(!last(&world, MediaSide::A).sends, "{}", world.trace());
    world.act(1, testkit::Agent::hang_up);
    world.run_for(MINUTE);
    world.assert_settled();
}

#[test]
fn a_reinvite_without_offer_is_answered_in_the_ack() {
    let mut world = talking();
    for agent in [0, 1] {
        world.act(agent, |agent, now| agent.request(now, "INVITE", "", b""));
        world.run_for(Duration::from_secs(1));
        let asked = &world.agents[agent].seen;
        let other = &world.agents[1 - agent].seen;
        let offer = asked.answer.as_ref().map(|answer| answer.body()).expect("an offer in the 200");
        assert!(String::from_utf8_lossy(&offer).contains("c=IN IP4 192.0.2.100"), "{}", world.trace());
        assert!(
            other.last.as_ref().is_some_and(|last| last.method() == Method::Ack && last.has_sdp()),
            "{}",
            world.trace()
        );
    }
    world.act(0, testkit::Agent::hang_up);
    world.run_for(MINUTE);
    world.assert_settled();
}

#[test]
fn refer_is_passed_refused_or_followed_by_policy() {
    for (policy, expected) in [("pass", 200), ("refuse", 603), ("follow", 202)] {
        let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        let toml = PARTNER_TABLES.replace("channels = 10", &format!("channels = 10\nrefer = \"{policy}\""));
        world.node.view = view(&toml);
        world.call("442071230000");
        world.run_for(Duration::from_secs(2));
        world.act(0, |agent, now| {
            let fill = |builder: &mut MessageBuilder| builder.add(Name::ReferTo, "<sip:+447700900000@example.com>");
            agent.request_in(now, 0, "REFER", "", b"", fill);
        });
        world.run_for(Duration::from_secs(1));
        assert_eq!(world.agents[0].seen.replies, [(Method::Refer, expected)], "{}", world.trace());
    }
}

#[test]
fn operator_hangup_and_media_timeout_end_both_legs() {
    let silent = || Input::MediaSilent { quiet: MINUTE };
    for (input, reason) in [(Input::Hangup { reason: "operator" }, "operator"), (silent(), "no media")] {
        let mut world = talking();
        // One that is noticed just after the answer was there while it rang.
        let now = world.now;
        world.node.input(now, &mut world.net, 0, silent());
        world.run_for(Duration::from_secs(10));
        assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
        let now = world.now;
        world.node.input(now, &mut world.net, 0, input);
        world.run_for(MINUTE);
        world.assert_settled();
        for agent in &world.agents {
            assert_eq!(agent.seen.requests.last(), Some(&Method::Bye), "{}", world.trace());
        }
        assert_eq!((world.node.rows[0].ended_by, &*world.node.rows[0].reason), (EndedBy::Switch, reason));
    }
}

#[test]
fn a_call_ended_by_the_media_timeout_lasts_until_its_last_packet() {
    let row_after = |quiet| {
        let mut world = talking();
        world.run_for(Duration::from_secs(77));
        let now = world.now;
        world.node.input(now, &mut world.net, 0, Input::MediaSilent { quiet });
        world.run_for(MINUTE);
        world.assert_settled();
        world.node.rows.remove(0)
    };
    let whole = row_after(Duration::ZERO);
    let cut = row_after(MINUTE);
    assert!(whole.duration_ms >= 77_000);
    assert_eq!((cut.duration_ms, cut.ended.0), (whole.duration_ms - 60_000, whole.ended.0 - 60_000));
    let never = row_after(MINUTE * 5);
    assert_eq!((never.duration_ms, Some(never.ended)), (0, never.answered), "no packet since the answer");
}

#[test]
fn the_duration_limit_of_a_trunk_ends_the_call() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(&PARTNER_TABLES.replace("channels = 10", "channels = 10\nmax_call_seconds = 30"));
    world.call("442071230000");
    world.run_for(MINUTE * 2);
    world.assert_settled();
    let row = &world.node.rows[0];
    assert_eq!((&*row.reason, row.ended_by, row.duration_ms), ("duration limit", EndedBy::Switch, 30_000));
}

#[test]
fn a_caller_that_never_acknowledges_is_ended() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.call("442071230000");
    world.run_for(Duration::from_millis(250));
    world.agents[0].script.unresponsive = true;
    world.run_for(MINUTE * 3);
    world.assert_settled();
    assert_eq!(world.agents[1].seen.requests, [Method::Invite, Method::Bye], "{}", world.trace());
    assert_eq!(&*world.node.rows[0].reason, "no ack");
}

#[test]
fn session_timers_refresh_each_leg_and_find_a_dead_one() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(&PARTNER_TABLES.replace("account = \"acme\"", "account = \"acme\"\nsession_expires = 90"));
    world.call("442071230000");
    world.run_for(MINUTE * 10);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    let refreshes = world.agents[0].seen.requests.len();
    assert!(refreshes >= 10, "{refreshes} {}", world.trace());
    world.agents[0].script.unresponsive = true;
    world.run_for(MINUTE * 4);
    world.assert_settled();
    assert_eq!(world.agents[1].seen.requests.last(), Some(&Method::Bye), "{}", world.trace());
}

#[test]
fn a_flood_of_requests_is_bounded_and_the_call_can_still_be_ended() {
    let mut world = talking();
    world.act(0, |agent, now| (0..2_200).for_each(|_| agent.request(now, "INFO", "text/plain", b"x")));
    world.run_for(Duration::from_millis(100));
    let replies = |world: &World, method| world.agents[0].seen.replies.iter().filter(|reply| reply.0 == method).count();
    assert!((2_030..=2_048).contains(&replies(&world, Method::Info)), "{}", replies(&world, Method::Info));
    world.act(0, |agent, now| agent.hang_up(now));
    world.run_for(Duration::from_millis(100));
    assert_eq!(replies(&world, Method::Bye), 1);
}
