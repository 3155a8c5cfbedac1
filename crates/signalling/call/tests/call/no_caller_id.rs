//! What a caller without a caller ID presents to the emergency service, carriers and other customers.

use sip::Name;
use std::time::Duration;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};

const TABLES: &str = r#"
account = [{ name = "acme", currency = "USD", plan = "us" }, { name = "bolt", currency = "USD" }]
plan = [{ name = "us", route = [{ prefix = "", trunks = ["carrier"] }] }]
screen = [{ name = "e", emergency = [{ number = "911", trunks = ["carrier"] }] }]
group = [{ name = "all", account = "acme", members = ["user:bob"] }]
user = [{ BOB name = "bob", account = "acme", password = "p" }, { name = "ann", account = "acme", password = "p" }]
trunk = [
  { name = "carrier", egress.gateways = ["192.0.2.2:5060"] },
  { name = "theirs", account = "bolt", egress.gateways = ["192.0.2.3:5060"] },
  { name = "pbx", account = "acme", ingress.from = ["192.0.2.4"], egress.gateways = ["192.0.2.4:5060"] },
]
number = [DIDS { number = "+13035550200", account = "bolt", to = "trunk:theirs" }]
"#;
const BOB: usize = 0;
const CARRIER: usize = 1;
const OTHER_CUSTOMER: usize = 2;
const PBX: usize = 3;

/// The destination and the city of +13035550100 and the following DIDs.
type Dids = &'static [(&'static str, &'static str)];

fn location(city: &str) -> String {
    let key = format!("location = {{ country = 'GB', city = '{city}', street = 'S', house_number = '1' }},");
    if city.is_empty() { String::new() } else { key }
}

fn dial(who: usize, bobs_city: &str, dids: Dids, number: &str) -> World {
    let rows = dids.iter().enumerate().map(|(index, (to, city))| {
        format!("{{ {} number = '+1303555010{index}', account = 'acme', to = '{to}' }},", location(city))
    });
    let bob = AgentScript { user: "bob", password: Some(("bob", "p")), ..AgentScript::default() };
    let mut world = World::new(4, NetworkFaults::default(), bob, vec![AgentScript::default(); 3]);
    world.agents[PBX].script.user = "office";
    world.node.view =
        view(&TABLES.replace("BOB", &location(bobs_city)).replace("DIDS", &rows.collect::<Vec<_>>().join(" ")));
    world.act(who, |agent, now| agent.call(now, number));
    world.run_for(Duration::from_secs(3));
    world
}

#[track_caller]
fn assert_from(world: &World, callee: usize, user: &str) {
    let from = world.agents[callee].seen.invite.as_ref().and_then(|invite| invite.get(Name::From));
    assert!(from.is_some_and(|from| from.contains(&format!("{user}@"))), "{user}: {from:?} {}", world.trace());
}

#[test]
fn emergency_call_presents_the_nearest_did_that_is_not_at_another_address() {
    let cases: [(usize, &str, Dids, &str); 10] = [
        (BOB, "", &[("user:ann", ""), ("group:all", ""), ("user:bob", "")], "0102"),
        (BOB, "", &[("user:ann", ""), ("group:all", "")], "0101"),
        (BOB, "", &[("number:+12025550199", ""), ("user:ann", "")], "0101"),
        (BOB, "", &[("user:ann", "York"), ("user:ann", "York")], "0100"),
        (BOB, "", &[("user:ann", "York"), ("user:ann", "Bath")], "anonymous"),
        (BOB, "Bath", &[("user:bob", "York"), ("user:ann", "Bath")], "0101"),
        (BOB, "Bath", &[("user:ann", "York")], "anonymous"),
        (PBX, "", &[("trunk:pbx", "")], "0100"),
        (PBX, "", &[("trunk:pbx", "York"), ("trunk:pbx", "York")], "0100"),
        (PBX, "", &[("trunk:pbx", ""), ("trunk:pbx", "")], "office"),
    ];
    for (who, city, dids, shown) in cases {
        assert_from(&dial(who, city, dids, "911"), CARRIER, shown);
    }
}

#[test]
fn only_a_did_that_leads_to_the_caller_supplies_its_location() {
    let cases: [(Dids, bool); 2] = [(&[("user:bob", "York")], true), (&[("user:ann", "York")], false)];
    for (dids, is_located) in cases {
        let world = dial(BOB, "", dids, "911");
        let invite = world.agents[CARRIER].seen.invite.as_ref().expect("called");
        assert_eq!(String::from_utf8_lossy(invite.bytes()).contains("York"), is_located);
    }
}

#[test]
fn login_is_shown_only_within_the_account() {
    for (number, callee, shown) in [
        ("+12025550199", CARRIER, "anonymous"),
        ("+13035550200", OTHER_CUSTOMER, "anonymous"),
        ("+13035550100", PBX, "bob"),
    ] {
        let mut world = dial(BOB, "", &[("trunk:pbx", "")], number);
        assert_from(&world, callee, shown);
        world.act(BOB, testkit::Agent::hang_up);
        world.run_for(Duration::from_secs(40));
        assert_eq!(world.node.rows[0].extension.caller_shown, if callee == CARRIER { "" } else { shown });
    }
}

#[test]
fn numeric_login_serves_as_the_caller_id() {
    let phone = AgentScript { user: "7001", password: Some(("7001", "p")), ..AgentScript::default() };
    let mut world = World::new(4, NetworkFaults::default(), phone, vec![AgentScript::default()]);
    world.node.view = view(&TABLES.replace("BOB", "").replace("DIDS", "").replace("bob", "7001"));
    world.act(BOB, |agent, now| agent.call(now, "+12025550199"));
    world.run_for(Duration::from_secs(3));
    assert_from(&world, CARRIER, "7001");
}
