//! Trunk options for particular peers: PRACK on one leg, suppressed early media, the local address, and what Microsoft
//! Teams needs.

use sip::{Message, Method, Name, Transport};
use std::time::Duration;
use testkit::agent::ScriptedProvisionalResponse;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{Agent, AgentScript, NetworkFaults, World};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const CALLER: usize = 0;
pub(crate) const CALLEE: usize = 1;

/// A world with further keys on the trunks `ingress` and `egress`.
pub(crate) fn world(
    ingress: &str,
    egress: &str,
    faults: NetworkFaults,
    seed: u64,
    caller: AgentScript,
    callee: AgentScript,
) -> World {
    let with = |tables: &str, name: &str, keys: &str| {
        tables.replace(&format!("name = \"{name}\""), &format!("name = \"{name}\"\n{keys}"))
    };
    let mut world = World::new(seed, faults, caller, vec![callee, AgentScript::default()]);
    world.node.view = view(&with(&with(PARTNER_TABLES, "ingress", ingress), "egress", egress));
    world
}

pub(crate) fn calling(ingress: &str, egress: &str, caller: AgentScript, callee: AgentScript) -> World {
    dial(world(ingress, egress, NetworkFaults::default(), 1, caller, callee), SECOND * 2)
}

pub(crate) fn dial(mut world: World, time: Duration) -> World {
    world.call("442071230000");
    world.run_for(time);
    world
}

pub(crate) fn early(reliable: bool) -> AgentScript {
    AgentScript {
        rings: vec![ScriptedProvisionalResponse {
            sdp: true,
            reliable,
            ..ScriptedProvisionalResponse::plain(100, 183)
        }],
        ..AgentScript::default()
    }
}

pub(crate) fn with_100rel(header: &'static str) -> AgentScript {
    AgentScript { headers: vec![(header, "100rel".to_owned())], ..AgentScript::default() }
}

pub(crate) fn invite(world: &World) -> &Message {
    world.agents[CALLEE].seen.invite.as_ref().expect("called")
}

/// The last SDP that an agent has received.
pub(crate) fn last_sdp(world: &World, agent: usize) -> String {
    String::from_utf8_lossy(world.agents[agent].seen.sdp.as_deref().unwrap_or_default()).into_owned()
}

/// The number of PRACKs of the caller that got 200, and the number that the callee received.
fn pracks(world: &World) -> [usize; 2] {
    assert!(world.agents[..2].iter().all(Agent::is_talking), "{}", world.trace());
    let sent = world.agents[CALLER].seen.replies.iter().filter(|reply| **reply == (Method::Prack, 200)).count();
    [sent, world.agents[CALLEE].seen.requests.iter().filter(|method| **method == Method::Prack).count()]
}

#[test]
fn each_leg_has_prack_as_its_trunk_specifies() {
    let local = "prack = \"local\"";
    let off = "prack = \"off\"";
    for (ingress, egress, caller, is_offered, expected) in [
        ("", "", with_100rel("Supported"), true, [1, 1]),
        ("", local, AgentScript::default(), true, [0, 1]),
        (local, "", with_100rel("Supported"), false, [1, 0]),
        (local, "", AgentScript::default(), false, [0, 0]),
        (local, local, with_100rel("Supported"), true, [1, 1]),
        (off, "", with_100rel("Supported"), false, [0, 0]),
        ("", off, with_100rel("Require"), false, [1, 0]),
    ] {
        let world = calling(ingress, egress, caller, early(is_offered));
        assert_eq!(invite(&world).lists(Name::Supported, "100rel"), is_offered, "{ingress} {egress}");
        assert!(!invite(&world).has(Name::Require));
        assert_eq!(pracks(&world), expected, "{ingress} {egress}\n{}", world.trace());
        assert_eq!(world.agents[CALLER].seen.provisionals.iter().filter(|code| **code == 183).count(), 1);
    }
}

/// A call whose caller is deaf from just before the 183 until `time` after its INVITE. The callee answers after 300 ms.
fn unresponsive_until(time: Duration) -> World {
    let world = world("prack = \"local\"", "", NetworkFaults::default(), 1, with_100rel("Supported"), early(false));
    let mut world = dial(world, Duration::from_millis(80));
    world.caller().script.unresponsive = true;
    world.run_for(time);
    world
}

#[test]
fn the_answer_waits_for_the_prack_of_a_lost_response() {
    let mut world = unresponsive_until(SECOND);
    assert!(world.node.opened.is_empty(), "{}", world.trace());
    world.caller().script.unresponsive = false;
    world.run_for(SECOND);
    assert_eq!(pracks(&world), [1, 0], "{}", world.trace());
}

#[test]
fn the_answer_does_not_wait_for_ever() {
    assert_eq!(unresponsive_until(SECOND * 9).node.opened.len(), 1);
}

#[test]
fn calls_with_prack_per_leg_end_cleanly_on_a_bad_network() {
    let local = "prack = \"local\"";
    for seed in 0..200 {
        let cancel = (seed % 2 == 0).then(|| Duration::from_millis(seed * 5));
        let caller = AgentScript { cancel, hangup: Some(SECOND), ..with_100rel("Supported") };
        let faults = NetworkFaults { loss: 150, duplication: 100, jitter_ms: 200 };
        dial(world(local, local, faults, seed, caller, early(true)), SECOND * 400).assert_settled_for(seed);
    }
}

#[test]
fn suppressed_early_media_becomes_ringing() {
    let headers = vec![("P-Early-Media", "sendrecv".to_owned())];
    let callee = AgentScript { quiet_answer: true, headers, ..early(false) };
    let mut world = World::new(1, NetworkFaults::default(), with_100rel("Supported"), vec![callee]);
    world.node.view = view(&PARTNER_TABLES.replace("timeout_seconds = 4", "early_media = \"suppress\""));
    let mut world = dial(world, Duration::from_millis(250));
    let seen = &world.agents[CALLER].seen;
    assert!(seen.provisionals.ends_with(&[180]) && seen.sdp.is_none(), "{}", world.trace());
    assert!(seen.last.as_ref().is_some_and(|ringing| ringing.get_other("P-Early-Media").is_none()));
    assert!(!world.node.offers.is_empty() && world.node.offers.iter().all(|update| !update.receives));
    assert!(world.node.media_updates.is_empty());
    world.run_for(SECOND);
    assert!(world.caller().media_target().is_some(), "the answer has the early SDP\n{}", world.trace());
    assert!(world.node.media_updates.len() == 2 && world.node.media_updates.iter().all(|update| update.receives));
}

#[test]
fn a_node_without_the_local_address_uses_the_next_route() {
    for (address, called) in [("192.0.2.100", [true, false]), ("198.51.100.0/24", [false, true])] {
        let world =
            calling("", &format!("local_address = [\"{address}\"]"), AgentScript::default(), AgentScript::default());
        assert_eq!([1, 2].map(|agent| world.agents[agent].seen.invite.is_some()), called, "{address}");
    }
}

#[test]
fn a_trunk_that_refuses_refer_does_not_see_it_in_allow() {
    let world = calling("", "refer = \"refuse\"", AgentScript::default(), AgentScript::default());
    let answer = world.agents[CALLER].seen.answer.as_ref().expect("answered");
    assert_eq!([answer, invite(&world)].map(|message| message.lists(Name::Allow, "REFER")), [true, false]);
    assert!(invite(&world).lists(Name::Allow, "NOTIFY"));
}

#[test]
fn a_hold_is_inactive_for_a_trunk_that_needs_that() {
    let mut world = calling("", "hold = \"inactive\"", AgentScript::default(), AgentScript::default());
    for (direction, expected) in [("sendonly", "a=inactive"), ("sendrecv", "a=sendrecv")] {
        world.act(CALLER, |agent, now| {
            let offer = agent.describe(direction);
            agent.request(now, "INVITE", "application/sdp", &offer);
        });
        world.run_for(SECOND);
        let offer = world.callee().seen.sdp.clone().expect("an offer");
        assert!(String::from_utf8_lossy(&offer).contains(expected), "{offer:?}");
    }
    assert_eq!(world.caller().seen.finals, [200; 3]);
}

#[test]
fn a_trunk_without_late_offers_gets_no_invite_without_sdp() {
    let never = "late_offer = \"never\"";
    for callee in [AgentScript::default(), AgentScript { quiet_answer: true, ..early(false) }] {
        let world = calling("", never, AgentScript { sdp: false, formats: "0 101", ..AgentScript::default() }, callee);
        assert!(String::from_utf8_lossy(&invite(&world).body()).contains("RTP/AVP 8 0 101"), "{}", world.trace());
        let choice = world.agents[CALLEE].seen.within.last().expect("a re-INVITE").body();
        assert!(String::from_utf8_lossy(&choice).contains("RTP/AVP 0 101"), "{}", world.trace());
        assert!(world.agents[..2].iter().all(|agent| agent.is_talking() && agent.media_target().is_some()));
    }
    let mut world = calling("", never, AgentScript::default(), AgentScript::default());
    let before = world.callee().seen.requests.len();
    world.act(CALLER, |agent, now| agent.request(now, "INVITE", "", b""));
    world.run_for(SECOND);
    assert_eq!(
        (&world.agents[CALLER].seen.finals[..], world.agents[CALLEE].seen.requests.len()),
        (&[200; 2][..], before)
    );
}

#[test]
fn tenants_share_a_certificate_and_are_distinguished_by_host() {
    let tenant = |name: &str, label: &str| {
        format!(
            "[[trunk]]\nname = \"{name}\"\n{label}\ningress = {{ certificate = \"hub.example\", plan = \"retail\" }}\n"
        )
    };
    // The caller's Request-URI has the host 192.0.2.100, whose first label is 192.
    let named = tenant("a", "tenant = \"192\"");
    let other = tenant("b", "tenant = \"b\"");
    let base = tenant("c", "");
    for (trunks, expected) in [
        ([&*other, &*named, &*base].concat(), Some(("a", "@192.sbc.example:5060>"))),
        ([&*other, &*base].concat(), Some(("c", "@sbc.example:5060>"))),
        (other.clone(), None),
    ] {
        let mut world = World::new(1, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        world.node.view = view(&(PARTNER_TABLES.replace("192.0.2.1/32", "192.0.2.9") + &trunks));
        world.node.proven = Some([Box::from("hub.example")].into());
        let bound = world.node.address;
        let advertised = "sbc.example:5060".into();
        world.node.locals.sip = vec![call::LocalListener { transport: Transport::Udp, bound, advertised }];
        let world = dial(world, Duration::from_millis(450));
        let trunk = world.node.opened.first().map(|row| &*row.ingress_trunk);
        let contact = world.agents[CALLER].seen.answer.as_ref().and_then(|answer| answer.get(Name::Contact));
        let host = contact.and_then(|contact| Some(&contact[contact.find('@')?..]));
        assert_eq!(trunk.zip(host), expected, "{}", world.trace());
    }
}
