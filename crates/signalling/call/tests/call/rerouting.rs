//! Failover between carriers: late answers, callers that have hung up, and media from the previous carrier.

use call::effect::MediaSide;
use sip::{Method, Name};
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const CALLER: usize = 0;
const FIRST_CARRIER: usize = 1;
const NEXT_CARRIER: usize = 2;

fn calling(caller: AgentScript, carriers: Vec<AgentScript>) -> World {
    let mut world = World::new(11, NetworkFaults::default(), caller, carriers);
    world.call("442071230000");
    world
}

fn settled(mut world: World) -> World {
    world.run_for(SECOND * 120);
    world.assert_settled();
    world
}

fn answers(after: Duration) -> Vec<ScriptedFinalResponse> {
    vec![ScriptedFinalResponse { after, code: 200, fork: 0 }]
}

#[test]
fn answer_that_crosses_a_failover_is_released_and_not_forwarded() {
    // The first carrier sends 100, and answers while the CANCEL is in transit.
    let first =
        AgentScript { rings: Vec::new(), answers: answers(Duration::from_millis(19_999)), ..AgentScript::default() };
    let next = AgentScript { answers: answers(SECOND * 5), ..AgentScript::default() };
    let world = settled(calling(AgentScript::hanging_up(1_000), vec![first, next]));
    let caller = &world.agents[CALLER].seen;
    let first = &world.agents[FIRST_CARRIER].seen;
    let next = &world.agents[NEXT_CARRIER].seen;
    assert_eq!(caller.finals, [200], "{}", world.trace());
    assert!(first.acks == 1 && first.ended, "{}", world.trace());
    assert_eq!(next.requests, [Method::Invite, Method::Bye], "{}", world.trace());
}

#[test]
fn ringing_that_comes_too_late_does_not_reach_the_caller() {
    let slow = AgentScript { slow: Some(Duration::from_millis(4_300)), ..AgentScript::default() };
    let next = AgentScript { rings: Vec::new(), answers: answers(SECOND * 3), ..AgentScript::default() };
    let world = settled(calling(AgentScript::hanging_up(1_000), vec![slow, next]));
    assert_eq!(world.agents[CALLER].seen.provisionals, [100], "{}", world.trace());
    assert!(world.agents[FIRST_CARRIER].seen.ended, "{}", world.trace());
}

#[test]
fn no_failover_after_the_caller_cancels() {
    // While the first carrier is silent, while it has sent only 100, and while the second one rings.
    let trying = || AgentScript { rings: Vec::new(), answers: Vec::new(), ..AgentScript::default() };
    let ringing = || AgentScript { answers: Vec::new(), ..AgentScript::default() };
    for (first, after, called) in [
        (AgentScript::unresponsive(), SECOND * 2, false),
        (trying(), SECOND * 5, false),
        (AgentScript::refuses(503), SECOND * 3, true),
    ] {
        let caller = AgentScript { cancel: Some(after), ..AgentScript::default() };
        let world = settled(calling(caller, vec![first, ringing()]));
        assert_eq!(world.agents[CALLER].seen.finals, [487], "{}", world.trace());
        let wanted: &[Method] = if called { &[Method::Invite, Method::Cancel] } else { &[] };
        assert_eq!(world.agents[NEXT_CARRIER].seen.requests, wanted, "{}", world.trace());
        let rows: Vec<_> = world.node.rows.iter().map(|row| row.attempt).collect();
        assert_eq!(rows, if called { vec![1, 2] } else { vec![1] });
    }
}

#[test]
fn early_media_of_the_carrier_that_failed_gives_way_to_the_next_one() {
    for reliable in [false, true] {
        let early = ScriptedProvisionalResponse { sdp: true, reliable, ..ScriptedProvisionalResponse::plain(100, 183) };
        let first = AgentScript { rings: vec![early], port: 4100, ..AgentScript::refuses(503) };
        let next = AgentScript { port: 4200, ..AgentScript::default() };
        let mut caller = AgentScript::hanging_up(2_000);
        caller.headers = vec![("Supported", "100rel".into())];
        let mut world = calling(caller, vec![first, next]);
        world.agents[FIRST_CARRIER].script.answers[0].after = SECOND;
        world.run_for(SECOND * 3);
        assert!(world.agents[CALLER].is_talking(), "{}", world.trace());
        let update = world.node.media_updates.iter().rfind(|update| update.side == MediaSide::B).expect("steered");
        assert_eq!(update.remote, "192.0.2.3:4200".parse().ok(), "{}", world.trace());
        assert!(world.agents[CALLER].seen.answer.as_ref().is_some_and(sip::Message::has_sdp));
        settled(world);
    }
}

#[test]
fn the_next_carrier_gets_the_same_details_as_the_first() {
    let mut caller = AgentScript::hanging_up(1_000);
    caller.headers = vec![("P-Charge-Info", "<sip:+442071230001@192.0.2.1>".into())];
    let mut world =
        World::new(11, NetworkFaults::default(), caller, vec![AgentScript::refuses(503), AgentScript::default()]);
    world.call("sip:+442071230000;npdi;rn=+442070000000@192.0.2.100");
    let world = settled(world);
    let [first, next] = [FIRST_CARRIER, NEXT_CARRIER].map(|at| world.agents[at].seen.invite.clone().expect("called"));
    for invite in [&first, &next] {
        assert!(invite.uri().contains(";npdi;rn=+442070000000@"), "{}", invite.uri());
        assert!(invite.has_sdp() && invite.get_other("P-Charge-Info").is_some(), "{}", world.trace());
    }
    assert_eq!(first.max_forwards(), next.max_forwards());
    assert_ne!(first.call_id(), next.call_id(), "each has a dialog of its own");
}

#[test]
fn redirect_loop_stops_and_the_302_is_passed_to_the_caller() {
    let contact = ("Contact", "<sip:+33199999999@192.0.2.9>".to_owned());
    let circling = AgentScript { headers: vec![contact], ..AgentScript::refuses(302) };
    let mut world = World::new(11, NetworkFaults::default(), AgentScript::default(), vec![circling]);
    world.call("33123456789");
    let world = settled(world);
    assert_eq!(world.agents[FIRST_CARRIER].seen.requests, [Method::Invite; 2], "{}", world.trace());
    let answer = world.agents[CALLER].seen.answer.as_ref().expect("refused");
    assert_eq!(answer.code(), Some(302), "{}", world.trace());
    assert!(answer.get(Name::Contact).is_some_and(|contact| contact.contains("+33199999999")));
}

#[test]
fn a_callee_specific_failure_is_returned_when_the_next_carrier_fails() {
    for (second, code) in [
        (AgentScript::refuses(503), 480),
        (AgentScript::unresponsive(), 480),
        (AgentScript::refuses(404), 404),
        (AgentScript::refuses(480), 480),
    ] {
        let world = settled(calling(AgentScript::default(), vec![AgentScript::refuses(480), second]));
        let answer = world.agents[CALLER].seen.answer.as_ref().expect("refused");
        assert_eq!(answer.code(), Some(code), "{}", world.trace());
        assert_eq!(world.node.rows.len(), 2);
    }
}

#[test]
fn late_offer_comes_from_the_carrier_that_answers() {
    let caller = AgentScript { sdp: false, hangup: Some(SECOND), ..AgentScript::default() };
    let world = settled(calling(caller, vec![AgentScript::refuses(503), AgentScript::default()]));
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
    let answer = world.agents[NEXT_CARRIER].seen.sdp.clone().expect("an answer in the ACK");
    assert!(String::from_utf8_lossy(&answer).contains("c=IN IP4 192.0.2.100"), "{}", world.trace());
}

#[test]
fn retry_after_is_forwarded_for_the_callee_but_not_for_a_carrier() {
    for code in [500, 503] {
        let busy = || AgentScript { headers: vec![("Retry-After", "300".into())], ..AgentScript::refuses(code) };
        let world = settled(calling(AgentScript::default(), vec![busy(), busy()]));
        let answer = world.agents[CALLER].seen.answer.clone().expect("refused");
        assert_eq!((answer.code(), answer.get(Name::RetryAfter)), (Some(code), None), "{}", world.trace());
    }
    // Retry-After for a callee is passed on to the caller.
    let away = AgentScript { headers: vec![("Retry-After", "300".into())], ..AgentScript::refuses(486) };
    let world = settled(calling(AgentScript::default(), vec![away]));
    let answer = world.agents[CALLER].seen.answer.clone().expect("refused");
    assert_eq!(answer.get(Name::RetryAfter), Some("300"), "{}", world.trace());
}
