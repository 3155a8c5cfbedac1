//! Preconditions (RFC 3312), end to end and on one leg.

use crate::trunk_options::{CALLEE, CALLER, SECOND, calling, dial, early, invite, last_sdp, world};
use sip::{Method, Name};
use testkit::{Agent, AgentScript, NetworkFaults, World};

const QOS_UNMET: &str = "a=curr:qos local none\r\na=des:qos mandatory local sendrecv\r\n";
const QOS_MET: &str = "a=curr:qos local sendrecv\r\na=des:qos mandatory local sendrecv\r\n";
const NO_PRACK: &str = "prack = 'off'";
const LOCAL_PRECONDITIONS: &str = "preconditions = 'local'";

/// A mobile phone that lists `precondition` in this header.
fn mobile(header: &'static str) -> AgentScript {
    let headers = vec![("Supported", "100rel".to_owned()), (header, "precondition".to_owned())];
    AgentScript { headers, more_sdp: QOS_UNMET, ..AgentScript::default() }
}

fn report_reservation(world: &mut World) {
    world.act(CALLER, |agent, now| {
        agent.script.more_sdp = QOS_MET;
        agent.script.media = None;
        let offer = agent.describe("sendrecv");
        agent.request(now, "UPDATE", "application/sdp", &offer);
    });
    world.run_for(SECOND / 2);
}

fn callee_has_seen_any(world: &World) -> bool {
    let requests = world.agents[CALLEE].seen.within.iter().chain([invite(world)]);
    requests.map(|it| String::from_utf8_lossy(it.bytes())).any(|it| it.contains("precondition") || it.contains(":qos"))
}

#[test]
fn preconditions_pass_end_to_end_by_default() {
    let world = calling("", "", mobile("Require"), early(true));
    assert!(invite(&world).lists(Name::Require, "precondition") && last_sdp(&world, CALLEE).contains(QOS_UNMET));
}

#[test]
fn caller_that_only_supports_preconditions_proceeds_without_them() {
    for egress in [NO_PRACK, "preconditions = 'off'"] {
        let world = calling("", egress, mobile("Supported"), AgentScript::default());
        assert!(world.agents[CALLER].is_talking() && !callee_has_seen_any(&world), "{}", world.trace());
        assert!(!last_sdp(&world, CALLER).contains(":qos"));
    }
}

#[test]
fn the_answer_waits_for_the_callers_reservation() {
    for (ingress, egress, header, callee) in
        [("", NO_PRACK, "Require", AgentScript::default()), (LOCAL_PRECONDITIONS, "", "Supported", early(false))]
    {
        let mut world = calling(ingress, egress, mobile(header), callee);
        assert!(last_sdp(&world, CALLER).contains("a=conf:qos remote sendrecv"), "{}", world.trace());
        assert!(world.node.opened.is_empty());
        report_reservation(&mut world);
        assert!(world.caller().seen.replies.contains(&(Method::Update, 200)), "{}", world.trace());
        assert!(world.agents[..2].iter().all(Agent::is_talking) && world.callee().seen.within.is_empty());
        assert!(last_sdp(&world, CALLER).contains("a=curr:qos remote sendrecv"));
        world.fail_over(SECOND / 10);
        world.run_for(SECOND * 2);
        assert!(!world.callee().seen.within.is_empty() && !callee_has_seen_any(&world));
        assert_eq!(world.node.wire.faults, [""; 0]);
    }
}

#[test]
fn a_stream_that_was_inactive_until_the_reservation_is_resumed() {
    let media = Some(&*format!("m=audio 4000 RTP/AVP 8\r\na=inactive\r\n{QOS_UNMET}").leak());
    let callee = AgentScript { negotiates: true, ..AgentScript::default() };
    let mut world = calling("", NO_PRACK, AgentScript { media, ..mobile("Require") }, callee);
    report_reservation(&mut world);
    assert!([CALLER, CALLEE].iter().all(|at| last_sdp(&world, *at).contains("a=sendrecv")), "{}", world.trace());
    assert!(world.node.media_updates.iter().rev().take(2).all(|it| it.sends && it.receives));
}

#[test]
fn the_answer_does_not_wait_for_ever() {
    let world =
        dial(world("", NO_PRACK, NetworkFaults::default(), 1, mobile("Require"), AgentScript::default()), SECOND * 5);
    assert!(world.agents[..2].iter().all(Agent::is_talking), "{}", world.trace());
}

#[test]
fn callee_is_offered_preconditions_for_a_caller_without_them() {
    let world =
        calling("", LOCAL_PRECONDITIONS, AgentScript::default(), AgentScript { more_sdp: QOS_UNMET, ..early(true) });
    assert!(["100rel", "precondition"].iter().all(|tag| invite(&world).lists(Name::Supported, tag)));
    assert!(last_sdp(&world, CALLEE).contains("a=curr:qos local sendrecv"));
    assert!(world.agents[CALLEE].seen.requests.contains(&Method::Prack));
    assert!(world.agents[CALLER].is_talking() && !last_sdp(&world, CALLER).contains(":qos"));
}
