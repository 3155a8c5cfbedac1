//! What a call plays to its parties, and when.

use call::effect::{MediaEngineRequest, MediaSide, Playback};
use ledger::credit::Money;
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
sell_deck = "sell"
billing = "prepaid"
balance = "1"
announcements = { OCCASIONS }

[[trunk]]
name = "ingress"
account = "acme"
ingress = { from = ["192.0.2.1"], plan = "retail", caller_policy = "pass" }

[[trunk]]
name = "egress"
egress = { gateways = ["192.0.2.2:5060"] }

[[plan]]
name = "retail"
route = [{ prefix = "44", trunks = ["egress"] }]

[[deck]]
name = "sell"
currency = "EUR"
rate = [{ prefix = "4", rate = "0.6000" }]

[[number]]
number = "+442071230000"
to = "announcement:ringback-us"

[[number]]
number = "+442071230002"
to = "trunk:egress"
on_busy = "announcement:ringback-us"
"#;

const MOBILE: &str = "447700900123";
/// Credit for 100 seconds.
const CREDIT: i64 = 1_000_000;

fn calling(number: &str, occasions: &str, credit: i64, callee: AgentScript) -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![callee]);
    world.node.view = view(&TABLES.replace("OCCASIONS", occasions));
    world.node.policy.credit = Some(Money(credit));
    world.call(number);
    world.run_for(SECOND * 2);
    world
}

/// What the engine was last asked to play to a party.
fn played(world: &World, side: MediaSide) -> Option<&Playback> {
    world.node.engine.iter().rev().find_map(|request| match request {
        MediaEngineRequest::Play { to, playback } if *to == side => Some(playback.as_ref()),
        MediaEngineRequest::Play { .. } | MediaEngineRequest::Configure(_) | MediaEngineRequest::Info { .. } => None,
    })?
}

fn hears(world: &World, side: MediaSide, name: &str) -> bool {
    played(world, side).is_some_and(|playback| Some(&playback.sound) == prompts::built_in(name).as_ref())
}

fn settle(world: &mut World) {
    world.run_for(SECOND * 200);
    world.assert_settled();
}

#[test]
fn announcement_answers_and_hangs_up_when_it_is_over() {
    for number in ["442071230000", "442071230002"] {
        let mut world = calling(number, "", CREDIT, AgentScript::refuses(486));
        assert!(world.agents[0].is_talking() && hears(&world, MediaSide::A, "ringback-us"), "{}", world.trace());
        settle(&mut world);
        let row = world.node.rows.iter().find(|row| row.duration_ms > 0).expect("an answered call");
        assert_eq!((&*row.reason, row.duration_ms / 1000), ("announcement ended", 6));
    }
}

#[test]
fn announcement_continues_after_a_takeover() {
    let mut world = calling("442071230000", "", CREDIT, AgentScript::default());
    world.node.engine.clear();
    world.fail_over(SECOND);
    world.run_for(SECOND * 2);
    let offset = played(&world, MediaSide::A).map(|playback| playback.offset);
    assert!(offset.is_some_and(|offset| offset > SECOND / 2 && offset < SECOND * 3), "{offset:?} {}", world.trace());
    settle(&mut world);
    let row = world.node.rows.pop().expect("a row");
    assert_eq!((&*row.reason, row.takeovers), ("announcement ended", 1));
}

#[test]
fn rejection_is_announced_as_free_early_media() {
    let occasions = "no_credit = 'no-credit', unknown_number = 'unknown-number'";
    for (number, credit, name, code) in [
        (MOBILE, 1, "no-credit", 402),
        ("4930123456", CREDIT, "unknown-number", 404),
        (MOBILE, CREDIT, "unknown-number", 404),
    ] {
        let mut world = calling(number, occasions, credit, AgentScript::refuses(404));
        assert!(hears(&world, MediaSide::A, name), "{number}: {}", world.trace());
        assert!(world.agents[0].seen.provisionals.contains(&183) && world.agents[0].seen.finals.is_empty());
        settle(&mut world);
        assert_eq!(world.agents[0].seen.finals, [code]);
        assert_eq!(world.node.rows.iter().map(|row| (row.sip_code, row.duration_ms)).collect::<Vec<_>>(), [(code, 0)]);
    }
}

#[test]
fn caller_can_cancel_during_the_announcement() {
    let caller = AgentScript { cancel: Some(SECOND), ..AgentScript::default() };
    let mut world = World::new(5, NetworkFaults::default(), caller, vec![AgentScript::default()]);
    world.node.view = view(&TABLES.replace("OCCASIONS", "unknown_number = 'unknown-number'"));
    world.call("4930123456");
    settle(&mut world);
    assert_eq!((world.agents[0].seen.finals.as_slice(), world.node.rows.len()), ([487].as_slice(), 1));
}

#[test]
fn ringback_plays_until_the_answer() {
    let mut callee = AgentScript::default();
    callee.answers[0].after = SECOND * 3;
    let mut world = calling(MOBILE, "ringback = 'ringback-uk'", CREDIT, callee);
    assert!(hears(&world, MediaSide::A, "ringback-uk"), "{}", world.trace());
    world.run_for(SECOND * 2);
    assert!(world.agents.iter().all(Agent::is_talking) && played(&world, MediaSide::A).is_none(), "{}", world.trace());
    settle(&mut world);
}

#[test]
fn held_party_hears_music_also_after_a_takeover() {
    for hold in ["sendonly", "inactive"] {
        let mut world = calling(MOBILE, "hold = 'hold-music'", CREDIT, AgentScript::default());
        let reinvite = |world: &mut World, direction| {
            world.act(0, |agent, now| {
                let body = agent.describe(direction);
                agent.request(now, "INVITE", "application/sdp", &body);
            });
            world.run_for(SECOND);
        };
        reinvite(&mut world, hold);
        assert!(hears(&world, MediaSide::B, "hold-music"), "{hold}: {}", world.trace());
        world.node.engine.clear();
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
        assert!(hears(&world, MediaSide::B, "hold-music"), "{hold}: {}", world.trace());
        reinvite(&mut world, "sendrecv");
        assert!(played(&world, MediaSide::B).is_none(), "{hold}: {}", world.trace());
        settle(&mut world);
    }
}

#[test]
fn small_reservation_that_still_grows_is_no_reason_to_warn() {
    let mut world = calling(MOBILE, "low_balance = 'low-balance'", CREDIT / 5, AgentScript::default());
    world.run_for(SECOND * 5);
    assert!(world.agents.iter().all(Agent::is_talking) && played(&world, MediaSide::A).is_none());
}

#[test]
fn payer_is_warned_once_before_the_credit_ends() {
    let mut world = calling(MOBILE, "low_balance = 'low-balance'", CREDIT, AgentScript::default());
    world.run_for(SECOND * 40);
    assert!(played(&world, MediaSide::A).is_none());
    world.run_for(SECOND * 52);
    assert!(hears(&world, MediaSide::A, "low-balance"), "{}", world.trace());
    settle(&mut world);
    let is_play = |request: &&MediaEngineRequest| matches!(request, MediaEngineRequest::Play { playback: Some(_), .. });
    assert_eq!(world.node.engine.iter().filter(is_play).count(), 1);
}

#[test]
fn silent_listener_stays_while_it_answers_probes_and_pays_until_the_last() {
    let menu = "[[menu]]\nname = 'm'\nprompt = 'hold-music'\ntimeout_seconds = 30\n\
                options = [{ digits = '1', to = 'trunk:egress' }]\n[[number]]\nnumber = '+442071230003'\nto = 'menu:m'";
    let departures: [fn(&mut Agent); 2] = [Agent::forget, |agent| agent.script.unresponsive = true];
    for depart in departures {
        let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        world.node.view = view(&(TABLES.replace("OCCASIONS", "") + menu));
        world.call("442071230003");
        world.run_for(SECOND * 15);
        world.node.input(world.now, &mut world.net, 0, call::Input::MediaSilent { quiet: SECOND * 10 });
        world.run_for(SECOND * 10);
        assert!(world.agents[0].is_talking(), "{}", world.trace());
        depart(&mut world.agents[0]);
        world.node.input(world.now, &mut world.net, 0, call::Input::MediaSilent { quiet: SECOND * 20 });
        world.run_for(SECOND * 100);
        let row = world.node.rows.last().expect("a row");
        assert_eq!((&*row.reason, (row.duration_ms + 500) / 1000), ("no media", 15), "{}", world.trace());
    }
}
