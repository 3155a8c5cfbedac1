//! Sequential attempts: which failures cause failover, which reach the caller, and the resulting CDRs.

use call::effect::GatewayOutcome;
use call::input::ChannelRefusal;
use call::record::EndedBy;
use call::{Settings, UnknownSourcePolicy};
use sip::{Method, Name};
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const MINUTE: Duration = Duration::from_secs(60);

fn run(callees: Vec<AgentScript>, change: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(2, NetworkFaults::default(), AgentScript::hanging_up(1_000), callees);
    change(&mut world);
    world.call("442071230000");
    world.run_for(MINUTE);
    world.assert_settled();
    world
}

fn codes(world: &World) -> Vec<(u32, u16, bool)> {
    world.node.rows.iter().map(|row| (row.attempt, row.sip_code, row.is_final)).collect()
}

#[test]
fn a_failure_of_the_reroute_list_leads_to_the_next_trunk() {
    let world = run(vec![AgentScript::refuses(503), AgentScript::default()], |_| {});
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    assert_eq!(codes(&world), [(1, 503, false), (2, 200, true)]);
    assert_eq!(&*world.node.rows[1].called_out, "442071230000".replacen("44", "+44", 1));
    let outcomes: Vec<_> = world.node.outcomes.iter().map(|(trunk, outcome)| (&**trunk, *outcome)).collect();
    assert_eq!(outcomes, [("egress", GatewayOutcome::Unavailable(None)), ("second", GatewayOutcome::Alive)]);
}

#[test]
fn a_failure_outside_the_list_goes_to_the_caller() {
    let world = run(vec![AgentScript::refuses(404), AgentScript::default()], |_| {});
    assert_eq!(world.agents[0].seen.finals, [404], "{}", world.trace());
    assert_eq!(codes(&world), [(1, 404, true)]);
    let answer = world.agents[0].seen.answer.as_ref().expect("a final response");
    assert_eq!(answer.q850(), Some(1));
}

#[test]
fn silence_for_the_trunks_timeout_leads_to_the_next_trunk() {
    let world = run(vec![AgentScript::unresponsive(), AgentScript::default()], |_| {});
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    assert_eq!(codes(&world), [(1, 408, false), (2, 200, true)]);
    assert!(world.node.outcomes.contains(&("egress".to_owned(), GatewayOutcome::Timeout)));
}

#[test]
fn an_unreachable_gateway_leads_to_the_next_trunk_at_once() {
    let world = run(vec![AgentScript::unresponsive(), AgentScript::default()], |world| {
        world.node.policy.unreachable.push("192.0.2.2:5060".parse().unwrap());
    });
    assert_eq!(codes(&world), [(1, 503, false), (2, 200, true)], "{}", world.trace());
    assert!(world.node.rows[0].ended.0 - world.node.rows[0].started.0 < 50);
}

#[test]
fn a_full_trunk_leads_to_the_next_one() {
    let world =
        run(vec![AgentScript::default(), AgentScript::default()], |world| world.node.policy.full.push("egress"));
    assert_eq!(codes(&world), [(1, 503, false), (2, 200, true)], "{}", world.trace());
    assert_eq!(world.node.rows[0].q850, 34);
    assert!(world.agents[1].seen.requests.is_empty());
}

#[test]
fn caller_gets_the_last_failure_when_all_attempts_fail() {
    let world = run(vec![AgentScript::refuses(503), AgentScript::refuses(486)], |_| {});
    assert_eq!(world.agents[0].seen.finals, [486], "{}", world.trace());
    assert_eq!(codes(&world), [(1, 503, false), (2, 486, true)]);
}

#[test]
fn ring_timeout_is_recorded_as_ended_by_the_switch() {
    let ringing = AgentScript { answers: Vec::new(), ..AgentScript::default() };
    let world = run(vec![ringing, AgentScript::default()], |world| {
        world.node.settings = Settings { max_ring: Duration::from_secs(10), ..Settings::default() };
    });
    // The second trunk leads to the same person.
    assert_eq!(world.agents[0].seen.finals, [480], "{}", world.trace());
    assert_eq!(world.agents[1].seen.requests, [Method::Invite, Method::Cancel]);
    let row = &world.node.rows[0];
    assert_eq!((row.sip_code, row.ended_by, &*row.reason), (480, EndedBy::Switch, "no answer"));
}

#[test]
fn a_full_ingress_trunk_is_refused_without_an_attempt() {
    let world = run(vec![AgentScript::default()], |world| world.node.policy.admit = Some(ChannelRefusal::Channels));
    assert_eq!(world.agents[0].seen.finals, [503], "{}", world.trace());
    let answer = world.agents[0].seen.answer.as_ref().expect("a final response");
    assert_eq!((answer.q850(), answer.get(Name::RetryAfter)), (Some(34), None));
    assert_eq!(world.node.rows[0].ended_by, EndedBy::Switch);
    assert!(world.agents[1].seen.requests.is_empty());
}

#[test]
fn an_emergency_call_passes_a_full_ingress_trunk() {
    let screens = "\n[[screen]]\nname = \"sos\"\nemergency = [ { number = \"112\", trunks = [\"egress\"] } ]\n";
    for called in ["112", "urn:service:sos"] {
        let mut world =
            World::new(2, NetworkFaults::default(), AgentScript::hanging_up(1_000), vec![AgentScript::default()]);
        world.node.view = view(&format!("{PARTNER_TABLES}{screens}"));
        world.node.policy.admit = Some(ChannelRefusal::Channels);
        world.call(called);
        world.run_for(MINUTE);
        world.assert_settled();
        assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    }
}

#[test]
fn a_number_without_route_is_404() {
    let mut world = World::new(2, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.call("819012345678");
    world.run_for(MINUTE);
    world.assert_settled();
    assert_eq!(world.agents[0].seen.finals, [404], "{}", world.trace());
    assert_eq!(world.node.rows[0].q850, 3);
}

#[test]
fn without_a_media_port_the_call_is_refused() {
    let world = run(vec![AgentScript::default()], |world| world.node.policy.no_ports = true);
    assert_eq!(world.agents[0].seen.finals, [503], "{}", world.trace());
}

#[test]
fn unknown_sources_get_403_or_no_response_and_no_cdr() {
    for (unknown_source, finals) in [(UnknownSourcePolicy::Forbidden, vec![403]), (UnknownSourcePolicy::Silent, vec![])]
    {
        let mut world = World::new(2, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        world.node.settings = Settings { unknown_source, ..Settings::default() };
        world.act(1, |agent, now| agent.call(now, "442071230000"));
        world.run_for(MINUTE);
        assert_eq!(world.agents[1].seen.finals, finals, "{}", world.trace());
        assert_eq!((world.node.rows.len(), world.node.calls.len()), (0, 0));
    }
}

#[test]
fn a_redirection_is_followed_or_passed_by_policy() {
    let mut moved = AgentScript::refuses(302);
    moved.headers = vec![("Contact", "<sip:+447700900123@192.0.2.9>".into())];
    let world = run(vec![moved], |_| {});
    let codes = codes(&world);
    assert!(codes.iter().any(|(_, code, is_final)| *code == 302 && !is_final), "{codes:?} {}", world.trace());
    let invite = world.agents[1].seen.invite.as_ref().expect("an INVITE");
    assert!(invite.uri().contains("447700900123"), "{}", invite.uri());
}

#[test]
fn a_loop_ends_by_max_forwards() {
    let mut world = World::new(2, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.act(0, |agent, now| {
        agent.script.max_forwards = 0;
        agent.call(now, "442071230000");
    });
    world.run_for(MINUTE);
    world.assert_settled();
    assert_eq!(world.agents[0].seen.finals, [483], "{}", world.trace());
}

/// A carrier that answers every INVITE with the same 302.
fn redirecting(contacts: &str) -> AgentScript {
    AgentScript { headers: vec![("Contact", contacts.into())], ..AgentScript::refuses(302) }
}

#[test]
fn a_number_that_was_ported_is_called_by_its_routing_number_and_none_twice() {
    let contact = "<sip:+442071230000;rn=+442070000000;npdi@192.0.2.2>";
    let world = run(vec![redirecting(contact), AgentScript::refuses(486)], |_| {});
    let invite = world.agents[1].seen.invite.as_ref().expect("called");
    assert_eq!(invite.uri(), "sip:99442071230000;rn=+442070000000;npdi@192.0.2.2:5060", "{}", world.trace());
    assert!(invite.get(Name::To).is_some_and(|to| !to.contains("rn=")), "{:?}", invite.get(Name::To));
    assert_eq!(world.agents[1].seen.requests, [Method::Invite; 2], "{}", world.trace());
    // A carrier that goes round in circles cannot complete the call; the next one may.
    assert_eq!(world.agents[0].seen.finals, [486], "{}", world.trace());
    assert_eq!(&*world.node.rows[1].called_out, "99442071230000");
}

#[test]
fn contacts_are_called_by_their_preference() {
    let contacts = "<sip:+447700900001@h>;q=0.2, <sip:+447700900002@h>;q=0.9, <sip:+447700900003@h>";
    let world = run(vec![redirecting(contacts)], |_| {});
    let called: Vec<_> = world.node.rows.iter().map(|row| row.called_out.chars().last()).collect();
    // Then the next trunk, by the number that was dialled.
    assert_eq!(called, "03210".chars().map(Some).collect::<Vec<_>>(), "{}", world.trace());
}
