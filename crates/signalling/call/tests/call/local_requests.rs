//! Requests within a dialog that are about one leg: a back-to-back user agent answers them itself, whatever the far end
//! can do.

use call::record::EndedBy;
use sip::{Method, Name};
use std::time::Duration;
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

fn talking(callee: AgentScript) -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![callee]);
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    world
}

fn allowing(methods: &str) -> AgentScript {
    AgentScript { headers: vec![("Allow", methods.to_owned())], ..AgentScript::default() }
}

/// Sends a request, and returns its response and what the other party received.
fn ask(world: &mut World, who: usize, method: &str, headers: &[(Name, &str)], offers: bool) -> (u16, Vec<Method>) {
    let before = world.agents[1 - who].seen.requests.len();
    world.act(who, |agent, now| {
        let body = if offers { agent.describe("sendonly") } else { Default::default() };
        agent.request_in(now, 0, method, "application/sdp", &body, |builder| {
            headers.iter().for_each(|(name, value)| builder.add(*name, value));
        });
    });
    world.run_for(SECOND);
    let code = world.agents[who].seen.replies.last().map_or(0, |(_, code)| *code);
    (code, world.agents[1 - who].seen.requests[before..].to_vec())
}

#[test]
fn session_refresh_and_audit_are_answered_locally() {
    let mut world = talking(allowing("INVITE, ACK, BYE"));
    for who in [0, 1] {
        let timer = [(Name::Supported, "timer"), (Name::SessionExpires, "1800;refresher=uac")];
        assert_eq!(ask(&mut world, who, "UPDATE", &timer, false), (200, vec![]), "{}", world.trace());
        let answer = world.agents[who].seen.last.as_ref().and_then(sip::Message::session_expires);
        assert_eq!(answer.map(|timer| timer.seconds), Some(1800));
        assert_eq!(ask(&mut world, who, "OPTIONS", &[], false), (200, vec![]), "{}", world.trace());
    }
}

#[test]
fn a_changed_name_passes_to_parties_that_support_it() {
    let name = [(Name::PAssertedIdentity, "\"Carol\" <sip:+442071230009@192.0.2.1>")];
    let mut world = talking(allowing("INVITE, ACK, BYE, UPDATE"));
    assert_eq!(ask(&mut world, 0, "UPDATE", &name, false), (200, vec![Method::Update]), "{}", world.trace());
    let mut world = talking(allowing("INVITE, ACK, BYE"));
    assert_eq!(ask(&mut world, 0, "UPDATE", &name, false), (200, vec![]), "{}", world.trace());
}

#[test]
fn update_becomes_a_reinvite_for_a_peer_without_update_support() {
    for (methods, heard) in [("INVITE, ACK, BYE", Method::Invite), ("INVITE, ACK, BYE, UPDATE", Method::Update)] {
        let mut world = talking(allowing(methods));
        assert_eq!(ask(&mut world, 0, "UPDATE", &[], true), (200, vec![heard]), "{}", world.trace());
        assert!(world.agents[0].seen.last.as_ref().is_some_and(sip::Message::has_sdp), "with the answer");
        // Nothing stays open.
        assert_eq!(ask(&mut world, 1, "UPDATE", &[], true).0, 200, "{}", world.trace());
        world.act(1, testkit::Agent::hang_up);
        world.run_for(SECOND * 60);
        world.assert_settled();
    }
}

#[test]
fn an_unknown_extension_is_refused_within_a_dialog_too() {
    let mut world = talking(allowing("INVITE, ACK, BYE, UPDATE"));
    for method in ["UPDATE", "INFO", "OPTIONS"] {
        let unknown = [(Name::Require, "nobody-knows-this, timer")];
        assert_eq!(ask(&mut world, 0, method, &unknown, false), (420, vec![]), "{}", world.trace());
        let answer = world.agents[0].seen.last.as_ref().expect("an answer");
        assert_eq!(answer.get(Name::Unsupported), Some("nobody-knows-this"));
    }
}

#[test]
fn refer_that_names_one_of_our_dialogs_is_not_forwarded() {
    let mut world = talking(AgentScript::default());
    let target = [(Name::ReferTo, "<sip:+442071230009@192.0.2.100?Replaces=a%3Bto-tag%3Db%3Bfrom-tag%3Dc>")];
    assert_eq!(ask(&mut world, 1, "REFER", &target, false), (603, vec![]), "{}", world.trace());
}

#[test]
fn reinvite_without_session_expires_does_not_end_the_session() {
    let headers = vec![("Supported", "timer".to_owned()), ("Session-Expires", "90;refresher=uac".to_owned())];
    let mut world = World::new(
        5,
        NetworkFaults::default(),
        AgentScript { headers, ..AgentScript::default() },
        vec![AgentScript::default()],
    );
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world.act(0, |agent, now| {
        let body = agent.describe("sendonly");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND * 300);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    world.act(0, testkit::Agent::hang_up);
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(world.node.rows[0].ended_by, EndedBy::Caller);
}
