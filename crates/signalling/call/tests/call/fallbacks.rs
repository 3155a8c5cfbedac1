//! The fallbacks of a DID whose customer is full, or whose PBX refuses its provider.

use crate::browsers::SECOND;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};

const CALLER: usize = 0;
const PBX: usize = 1;

/// A carrier, and a customer with these `account_keys` whose DID has these `did_keys` and leads to its PBX.
fn customer_world(account_keys: &str, did_keys: &str) -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 3]);
    let mut tables = format!(
        "[[account]]\nname = 'firm'\ncurrency = 'EUR'\n{account_keys}\n\
         [[trunk]]\nname = 'carrier'\ningress = {{ from = ['{}'] }}\n\
         [[number]]\nnumber = '+442071230000'\naccount = 'firm'\nto = 'trunk:pbx'\n{did_keys}\n",
        world.agents[CALLER].address.ip()
    );
    for (name, agent) in ["pbx", "if-busy", "if-failed"].iter().zip(&world.agents[PBX..]) {
        let gateway = agent.address;
        tables += &format!("[[trunk]]\nname = '{name}'\naccount = 'firm'\negress = {{ gateways = ['{gateway}'] }}\n");
    }
    world.node.view = view(&tables);
    world
}

/// Calls the DID, and returns the caller's final response and the trunk of the last attempt.
fn call_did(mut world: World) -> (u16, String) {
    world.call("+442071230000");
    world.run_for(SECOND * 10);
    if world.agents[CALLER].is_talking() {
        world.act(CALLER, testkit::Agent::hang_up);
    }
    world.run_for(SECOND * 120);
    world.assert_settled();
    let last_row = world.node.rows.last().expect("the call has a CDR");
    (world.agents[CALLER].seen.finals[0], last_row.egress_trunk.to_string())
}

#[test]
fn full_trunk_is_busy_and_overflows_to_any_fallback() {
    for (account_keys, did_keys, code, trunk) in [
        ("", "on_busy = 'trunk:if-busy'\non_failure = 'trunk:if-failed'", 200, "if-busy"),
        ("", "on_failure = 'trunk:if-failed'", 200, "if-failed"),
        ("", "on_unreachable = 'trunk:if-failed'", 200, "if-failed"),
        ("", "on_no_answer = 'trunk:if-failed'", 486, "pbx"),
        ("", "", 486, "pbx"),
        ("kind = 'carrier'", "", 503, "pbx"),
    ] {
        let mut world = customer_world(account_keys, did_keys);
        world.node.policy.full = vec!["pbx"];
        assert_eq!(call_did(world), (code, trunk.to_owned()), "{account_keys} {did_keys}");
    }
}

#[test]
fn pbx_that_refuses_its_provider_is_unreachable() {
    for (refusal, code, trunk) in
        [(401, 200, "if-failed"), (403, 200, "if-failed"), (488, 200, "if-failed"), (433, 433, "pbx")]
    {
        let mut world = customer_world("", "on_busy = 'trunk:if-busy'\non_unreachable = 'trunk:if-failed'");
        world.agents[PBX].script = AgentScript::refuses(refusal);
        assert_eq!(call_did(world), (code, trunk.to_owned()), "{refusal}");
    }
}
