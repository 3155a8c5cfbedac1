//! Parties that only one node can reach: their calls survive a drain, a restart and the loss of that node.

use call::EdgeNodeDependence;
use call::effect::TakeoverReinviteResponse;
use sip::Transport;
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const CALLER: usize = 0;
const CALLEE: usize = 1;
/// The node that the call begins on, and another one.
const FIRST_NODE: u64 = 4;
const OTHER_NODE: u64 = 9;

const USER_ROW: &str = "[[user]]\nname = \"dana\"\naccount = \"acme\"\npassword = \"x\"\n\
                    [[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"user:dana\"\n";

/// An answered call to a phone that has registered over a transport, or to a carrier.
pub(crate) fn talking(phone: Option<Transport>) -> World {
    let mut world = World::new(11, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    if phone.is_some() {
        world.node.view = view(&format!("{PARTNER_TABLES}\n{USER_ROW}"));
        world.node.policy.contacts = vec![world.agents[CALLEE].address];
        world.node.policy.over = phone;
    }
    world.call("442071230000");
    world.run_for(SECOND * 10);
    assert!(world.agents.iter().all(Agent::is_talking), "{}", world.trace());
    world
}

/// From now on only this node reaches a party.
fn reach_only_through(world: &mut World, party: usize, node: u64) {
    world.node.policy.nat = Some((world.agents[party].address, node));
}

/// The phone registers at a node.
fn register_at(world: &mut World, node: u64) {
    reach_only_through(world, CALLEE, node);
    world.node.policy.returned = Some(world.agents[CALLEE].address);
}

fn leave_first(world: &mut World, party: usize, is_running: bool) {
    reach_only_through(world, party, FIRST_NODE);
    world.node.policy.previous = Some((FIRST_NODE, is_running));
    world.node.policy.is_edge_down = !is_running;
    world.fail_over(SECOND);
}

fn followed(world: &World) -> usize {
    world.node.moved.iter().filter(|(_, sent)| *sent == TakeoverReinviteResponse::Answered).count()
}

#[track_caller]
fn bye_reaches(mut world: World, party: usize) {
    world.act(1 - party, Agent::hang_up);
    world.run_for(SECOND / 4);
    assert!(world.agents[party].seen.ended, "{}", world.trace());
    world.run_for(SECOND * 150);
    world.assert_settled();
}

#[test]
fn a_drained_node_stays_the_edge_of_its_phones() {
    for transport in [Transport::Udp, Transport::Tcp, Transport::Tls] {
        let mut world = talking(Some(transport));
        leave_first(&mut world, CALLEE, true);
        assert_eq!(world.node.calls[0].dependence_on_node(FIRST_NODE), Some(EdgeNodeDependence::InProgress));
        world.run_for(SECOND / 4);
        assert_eq!(followed(&world), 2, "{transport:?}\n{}", world.trace());
        assert_eq!(world.node.calls[0].dependence_on_node(FIRST_NODE), Some(EdgeNodeDependence::Established));
        assert_eq!(world.node.calls[0].dependence_on_node(OTHER_NODE), None);
        bye_reaches(world, CALLEE);
    }
}

#[test]
fn a_call_over_a_connection_needs_its_edge_until_the_answer_is_acknowledged() {
    let mut world = World::new(11, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(&format!("{PARTNER_TABLES}\n{USER_ROW}"));
    world.node.policy.contacts = vec![world.agents[CALLEE].address];
    world.node.policy.over = Some(Transport::Tcp);
    world.node.policy.edge = FIRST_NODE;
    reach_only_through(&mut world, CALLEE, FIRST_NODE);
    world.call("442071230000");
    world.run_for(SECOND / 5);
    // The caller misses the 200 until it is retransmitted.
    reach_only_through(&mut world, CALLER, OTHER_NODE);
    world.run_for(SECOND);
    assert!(world.node.calls[0].is_answered(), "{}", world.trace());
    assert_eq!(world.node.calls[0].dependence_on_node(FIRST_NODE), Some(EdgeNodeDependence::InProgress));
    reach_only_through(&mut world, CALLEE, FIRST_NODE);
    world.run_for(SECOND * 5);
    assert_eq!(world.node.calls[0].dependence_on_node(FIRST_NODE), Some(EdgeNodeDependence::Established));
}

/// The direct copy of the 200 has the same Contact here, as with a shared address, so the ACK could be for either.
#[test]
fn a_late_ack_for_a_shared_contact_leaves_the_caller_at_its_edge() {
    let mut world = World::new(11, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    reach_only_through(&mut world, CALLER, FIRST_NODE);
    world.call("442071230000");
    world.run_for(SECOND / 5);
    reach_only_through(&mut world, CALLER, OTHER_NODE);
    world.run_for(SECOND * 3);
    assert!(world.node.calls[0].is_answered() && !world.agents[CALLER].is_talking(), "{}", world.trace());
    reach_only_through(&mut world, CALLER, FIRST_NODE);
    world.run_for(SECOND * 5);
    assert_eq!(
        world.node.calls[0].dependence_on_node(FIRST_NODE),
        Some(EdgeNodeDependence::Established),
        "{}",
        world.trace()
    );
    bye_reaches(world, CALLER);
}

#[test]
fn a_request_that_is_lost_on_its_way_to_the_edge_of_a_connection_is_repeated() {
    for transport in [Transport::Tcp, Transport::Tls] {
        let mut world = talking(Some(transport));
        reach_only_through(&mut world, CALLEE, OTHER_NODE);
        world.node.policy.previous = Some((FIRST_NODE, true));
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
        assert_eq!(followed(&world), 1, "{transport:?}\n{}", world.trace());
        reach_only_through(&mut world, CALLEE, FIRST_NODE);
        world.run_for(SECOND * 3);
        assert_eq!(followed(&world), 2, "{transport:?}\n{}", world.trace());
        bye_reaches(world, CALLEE);
    }
}

#[test]
fn trunks_that_any_node_reaches_do_not_depend_on_a_drained_node() {
    let mut world = talking(None);
    world.node.policy.previous = Some((FIRST_NODE, true));
    world.fail_over(SECOND);
    world.run_for(SECOND);
    assert_eq!((followed(&world), world.node.through), (2, 0), "{}", world.trace());
    assert_eq!(world.node.calls[0].dependence_on_node(FIRST_NODE), None);
}

#[test]
fn a_trunk_whose_firewall_admits_one_node_is_reached_through_that_node() {
    for party in [CALLER, CALLEE] {
        let mut world = talking(None);
        leave_first(&mut world, party, true);
        world.run_for(SECOND * 3 / 4);
        assert_eq!(followed(&world), 2, "{}", world.trace());
        assert_eq!(world.node.calls[0].dependence_on_node(FIRST_NODE), Some(EdgeNodeDependence::Established));
        bye_reaches(world, party);
    }
}

#[test]
fn a_phone_gets_its_call_back_when_it_registers_at_any_node() {
    for (transport, node) in [(Transport::Udp, OTHER_NODE), (Transport::Udp, 0), (Transport::Tls, OTHER_NODE)] {
        let mut world = talking(Some(transport));
        leave_first(&mut world, CALLEE, false);
        world.run_for(SECOND * 65);
        assert_eq!(followed(&world), 1, "{}", world.trace());
        world.node.policy.is_edge_down = false;
        register_at(&mut world, node);
        // The test node answers a search only when it begins.
        world.run_for(SECOND * 11);
        assert_eq!(followed(&world), 2, "{transport:?} at {node}\n{}", world.trace());
        bye_reaches(world, CALLEE);
    }
}

#[test]
fn a_nat_mapping_is_used_again_when_a_crashed_node_is_back() {
    let mut world = talking(Some(Transport::Udp));
    leave_first(&mut world, CALLEE, false);
    world.run_for(SECOND * 20);
    world.node.policy.is_edge_down = false;
    world.run_for(SECOND * 3);
    assert_eq!(followed(&world), 2, "{}", world.trace());
    bye_reaches(world, CALLEE);
}

#[test]
fn a_bye_waits_for_a_party_that_registers_a_minute_after_the_restart_of_its_edge() {
    for transport in [Transport::Udp, Transport::Tcp, Transport::Tls] {
        let mut world = talking(Some(transport));
        leave_first(&mut world, CALLEE, true);
        world.run_for(SECOND * 40);
        reach_only_through(&mut world, CALLEE, OTHER_NODE);
        world.act(CALLER, Agent::hang_up);
        world.run_for(SECOND * 62);
        assert!(world.agents[CALLEE].is_talking(), "{}", world.trace());
        let row = world.node.rows.iter().find(|row| row.is_final).expect("the CDR does not wait");
        assert_eq!(&*row.reason, "bye");
        register_at(&mut world, OTHER_NODE);
        world.run_for(SECOND * 11);
        assert!(world.agents[CALLEE].seen.ended, "{transport:?}\n{}", world.trace());
        world.run_for(SECOND * 150);
        world.assert_settled();
    }
}

#[test]
fn the_wait_for_a_phone_is_not_billed_when_the_other_party_gives_up() {
    let mut world = talking(Some(Transport::Udp));
    let lost = world.now.wall;
    leave_first(&mut world, CALLEE, false);
    world.run_for(SECOND * 50);
    world.act(CALLER, Agent::hang_up);
    world.run_for(SECOND * 5);
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert!(row.ended <= lost, "{row:?}");
}

#[test]
fn any_connection_from_a_trunks_address_is_used_only_if_that_address_is_verified() {
    const FROM: &str = "from = [\"192.0.2.1/32\"]";
    for transport in [Transport::Tcp, Transport::Tls] {
        for (unverified, is_used) in [("[]", true), ("['192.0.2.1/32']", false)] {
            let mut world =
                World::new(11, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
            world.node.view = view(&PARTNER_TABLES.replace(FROM, &format!("{FROM}\nunverified = {unverified}")));
            world.node.policy.arrives_over = Some(transport);
            reach_only_through(&mut world, CALLER, FIRST_NODE);
            world.call("442071230000");
            world.run_for(SECOND * 2);
            assert!(world.agents.iter().all(Agent::is_talking), "{}", world.trace());
            world.caller().script.unresponsive = true;
            world.act(CALLEE, Agent::hang_up);
            world.run_for(SECOND * 10);
            assert_eq!(world.node.to_any_connection > 0, is_used, "{transport:?} {unverified}");
        }
    }
}
