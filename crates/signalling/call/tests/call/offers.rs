//! Relay updates for offers that are not yet answered, and for parties whose SDP has no address.

use call::effect::{MediaSide, NegotiationStage, RelayStreamUpdate, UnresolvedMediaAddress};
use std::time::Duration;
use testkit::agent::ScriptedFinalResponse;
use testkit::tables::transfers;
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

fn call(caller: AgentScript, callees: Vec<AgentScript>) -> World {
    let mut world = World::new(9, NetworkFaults::default(), caller, callees);
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world
}

/// The caller offers within the call.
fn offer(world: &mut World, direction: &'static str) {
    world.node.offers.clear();
    world.act(0, |agent, now| {
        let body = agent.describe(direction);
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
}

fn end(mut world: World) {
    world.act(0, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
}

#[test]
fn caller_receives_media_as_soon_as_it_has_offered() {
    let world = call(AgentScript::default(), vec![AgentScript::refuses(503), AgentScript::default()]);
    let sent = |update: &RelayStreamUpdate| (update.side, update.stage, update.receives, update.sends, update.remote);
    let first = (MediaSide::A, NegotiationStage::Offered { to_new: true }, true, false, "192.0.2.1:4000".parse().ok());
    assert_eq!(world.node.offers.iter().map(sent).collect::<Vec<_>>(), [first; 2], "once for each carrier");
    end(world);
}

#[test]
fn sdp_over_a_limit_is_refused_with_a_warning_that_names_the_limit() {
    let media = "m=audio 4000 RTP/AVP 8\r\n".repeat(17).leak();
    let world = call(AgentScript { media: Some(media), ..AgentScript::default() }, vec![AgentScript::default()]);
    let answer = world.agents[0].seen.answer.clone().expect("refused");
    assert_eq!(answer.code(), Some(400));
    assert!(
        answer.get(sip::Name::Warning).is_some_and(|text| text.contains("more than 16 media")),
        "{}",
        world.trace()
    );
}

#[test]
fn party_that_resumes_a_hold_receives_media_at_once() {
    let mut world = call(AgentScript::default(), vec![AgentScript::default()]);
    offer(&mut world, "sendonly");
    assert!(world.node.offers.is_empty());
    offer(&mut world, "sendrecv");
    let stages: Vec<_> = world.node.offers.iter().map(|update| (update.stage, update.receives)).collect();
    assert_eq!(stages, [(NegotiationStage::Offered { to_new: false }, true)], "{}", world.trace());
    offer(&mut world, "sendrecv");
    assert!(world.node.offers.is_empty(), "nothing has changed");
    end(world);
}

#[test]
fn transferee_receives_the_ringback_of_the_target() {
    let carol = AgentScript {
        answers: vec![ScriptedFinalResponse { after: SECOND * 5, code: 200, fork: 0 }],
        ..AgentScript::default()
    };
    let mut world =
        World::new(9, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(), carol]);
    world.node.view = transfers();
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world.act(1, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
    world.run_for(SECOND);
    world.node.offers.clear();
    world.act(1, testkit::Agent::hang_up);
    world.run_for(SECOND);
    let sent: Vec<_> = world.node.offers.iter().map(|update| (update.side, update.stage, update.receives)).collect();
    assert_eq!(sent, [(MediaSide::A, NegotiationStage::Offered { to_new: true }, true)], "{}", world.trace());
    world.run_for(SECOND * 5);
    assert!(world.agents[0].is_talking() && world.agents[2].is_talking(), "{}", world.trace());
    end(world);
}

#[test]
fn relay_is_given_each_partys_signalling_address() {
    let world = call(AgentScript::default(), vec![AgentScript::default()]);
    for (side, agent) in [(MediaSide::A, 0), (MediaSide::B, 1)] {
        let update = world.node.media_updates.iter().rfind(|update| update.side == side).expect("steered");
        assert_eq!(update.host, Some(world.agents[agent].address.ip()));
    }
    end(world);
}

#[test]
fn host_name_in_sdp_is_resolved() {
    let named = |media| AgentScript { media: Some(media), ..AgentScript::default() };
    let caller = named("m=audio 4000 RTP/AVP 8\r\nc=IN IP4 media-0.pbx.example\r\n");
    let world = call(caller, vec![AgentScript::default()]);
    let update = world.node.media_updates.iter().rfind(|update| update.side == MediaSide::A).expect("steered");
    let host = Some("media-0.pbx.example".into());
    assert_eq!((&update.unknown, update.remote), (&Some(UnresolvedMediaAddress { host, port: 4000 }), None));
    assert!(update.sends && update.receives, "it takes part");
    end(world);
}
