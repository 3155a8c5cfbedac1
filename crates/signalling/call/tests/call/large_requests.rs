//! Requests that are too large for UDP (RFC 3261 §18.1.1).

use sip::{Message, Method, Transport};
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{Agent, AgentScript, NetworkFaults, World};

/// Less than T1.
const SHORT_WAIT: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);

fn large() -> AgentScript {
    AgentScript { headers: vec![("X-Padding", "x".repeat(1300))], ..AgentScript::default() }
}

fn world(caller: AgentScript, callee: AgentScript) -> World {
    let mut world = World::new(1, NetworkFaults::default(), caller, vec![callee]);
    let tcp = call::LocalListener { transport: Transport::Tcp, ..world.node.locals.sip[0].clone() };
    world.node.locals.sip.push(tcp);
    world
}

/// A world for another large call, whose node knows what that of `before` has learned.
fn after(before: &World, callee: AgentScript) -> World {
    let mut next = world(large(), callee);
    next.node.settings.tcp_support = before.node.settings.tcp_support.clone();
    next
}

fn via(request: &Message) -> &str {
    request.top_via().expect("a Via").transport
}

/// Places a call, and returns the transport of the INVITE that has reached the carrier after `time`.
fn dial(world: &mut World, time: Duration) -> Option<&str> {
    world.call("33142685300");
    world.run_for(time);
    world.callee().seen.invite.as_ref().map(via)
}

fn assert_answered(world: &mut World) {
    world.run_for(5 * SECOND);
    assert!(world.agents.iter().all(Agent::is_talking), "{}", world.trace());
    assert!(world.node.outcomes.iter().all(|(_, outcome)| *outcome == call::effect::GatewayOutcome::Alive));
}

#[test]
fn only_the_large_requests_of_a_dialog_use_tcp() {
    for (caller, first) in [(large(), "TCP"), (AgentScript::default(), "UDP")] {
        let mut world = world(caller, AgentScript::default());
        assert_eq!(dial(&mut world, SHORT_WAIT), Some(first));
        assert_answered(&mut world);
        world.caller().script = AgentScript::default();
        for (size, transport) in [(1300, "TCP"), (10, "UDP")] {
            world.act(0, |agent, now| agent.request(now, "INFO", "text/plain", &vec![b'x'; size]));
            world.run_for(SHORT_WAIT);
            assert_eq!(world.callee().seen.within.last().map(via), Some(transport));
        }
    }
}

#[test]
fn cancel_and_its_ack_follow_the_invite_to_tcp() {
    let mut world = world(
        AgentScript { cancel: Some(SECOND), ..large() },
        AgentScript { answers: Vec::new(), ..AgentScript::default() },
    );
    dial(&mut world, 2 * SECOND);
    let seen = &world.callee().seen;
    assert_eq!(seen.cancel.as_ref().map(via), Some("TCP"));
    assert_eq!(seen.last.as_ref().map(|last| (last.method(), via(last))), Some((Method::Ack, "TCP")));
}

#[test]
fn refused_connection_and_keep_udp_cause_no_delay() {
    let [mut refusing, mut keeping] = [(); 2].map(|()| world(large(), AgentScript::default()));
    refusing.node.policy.refuses_tcp = true;
    keeping.node.view = view(&PARTNER_TABLES.replace("name = \"egress\"", "name = 'egress'\nkeep_udp = true"));
    for mut world in [refusing, keeping] {
        assert_eq!(dial(&mut world, SHORT_WAIT), Some("UDP"));
        assert_answered(&mut world);
    }
}

#[test]
fn silently_blocked_transport_delays_only_one_call() {
    let node = world(large(), AgentScript::default());
    for (blocked, open) in [(Transport::Tcp, "UDP"), (Transport::Udp, "TCP")] {
        for at_once in [None, Some(open)] {
            let mut world = after(&node, AgentScript::default());
            world.node.policy.drops_large = Some(blocked);
            assert_eq!(dial(&mut world, SHORT_WAIT), at_once);
            assert_answered(&mut world);
        }
    }
}

#[test]
fn carrier_that_refuses_the_trunk_on_tcp_is_called_over_udp() {
    let mut first = world(large(), AgentScript::refuses(403));
    assert_eq!(dial(&mut first, Duration::from_millis(2)), Some("TCP"));
    first.callee().script = AgentScript::default();
    assert_answered(&mut first);
    assert_eq!(dial(&mut after(&first, AgentScript::default()), SHORT_WAIT), Some("UDP"));
}

#[test]
fn wrong_number_is_not_repeated_once_the_carrier_has_accepted_tcp() {
    let mut first = world(large(), AgentScript::default());
    dial(&mut first, 5 * SECOND);
    let mut second = after(&first, AgentScript::refuses(404));
    dial(&mut second, 5 * SECOND);
    assert_eq!(second.callee().seen.requests, [Method::Invite]);
    assert_eq!(second.caller().seen.finals, [404]);
}

/// Makes the carrier take the TCP and the UDP copy for two calls: a second agent gets everything that is sent over TCP.
fn with_two_calls(caller: AgentScript, callee: AgentScript) -> World {
    let slow = |millis| AgentScript { slow: Some(Duration::from_millis(millis)), ..callee.clone() };
    let mut world = world(caller, slow(700));
    let address = "192.0.2.3:5060".parse().expect("an address");
    world.agents.push(Agent::new(address, world.node.address, slow(800)));
    world.node.policy.tcp_server = Some(address);
    dial(&mut world, 10 * SECOND);
    world
}

#[test]
fn second_call_from_the_other_copy_is_cancelled_or_released() {
    for answer_crosses_cancel in [false, true] {
        let mut world = with_two_calls(large(), AgentScript { answer_crosses_cancel, ..AgentScript::default() });
        let talking: Vec<bool> = world.agents.iter().map(Agent::is_talking).collect();
        assert_eq!((talking, world.agents[1].seen.ended), (vec![true, false, true], true), "{}", world.trace());
        world.act(0, Agent::hang_up);
        world.run_for(60 * SECOND);
        assert_eq!(world.node.rows.len(), 1);
        world.assert_settled();
    }
}

#[test]
fn callers_cancel_ends_the_calls_of_both_copies() {
    let caller = AgentScript { cancel: Some(7 * SHORT_WAIT), ..large() };
    let mut world = with_two_calls(caller, AgentScript { answers: Vec::new(), ..AgentScript::default() });
    assert!(world.agents[1..].iter().all(|agent| agent.seen.ended), "{}", world.trace());
    world.run_for(60 * SECOND);
    world.assert_settled();
}

#[test]
fn takeover_cancels_a_ringing_invite_over_tcp_and_calls_again() {
    let mut world = world(large(), AgentScript { answers: Vec::new(), ..AgentScript::default() });
    dial(&mut world, SECOND);
    world.callee().script = AgentScript::default();
    world.fail_over(SECOND);
    assert_answered(&mut world);
    assert_eq!(world.callee().seen.cancel.as_ref().map(via), Some("TCP"));
}
