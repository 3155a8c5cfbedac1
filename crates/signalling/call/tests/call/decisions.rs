//! Decisions by the provider's service: what it is told, what it can change, and what it cannot escape.

use crate::payers::charged;
use call::inquiry::{ExternalQuery, ExternalQueryReply};
use lookup::decision::Decision;
use lookup::{Answer, Outcome};
use sip::{Message, Name};
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const ALPHA: usize = 1;
const BRAVO: usize = 2;
const SHOP: usize = 3;
const DIALLED: &str = "+12025550122";
const DEARER: &str = "+13035550100";
const SHOP_DID: &str = "+13125550101";
const CALLER_ID: &str = "+13125550100";

/// The caller is at 192.0.2.1.
const TABLES: &str = r#"
account = [
  { name = "acme", currency = "USD", sell_deck = "sell" },
  { name = "shop", currency = "USD", sell_deck = "sell", plan = "us" },
]
trunk = [
  { name = "pbx", account = "acme", ingress = { from = ["192.0.2.1"], plan = "us", caller_policy = "pass" } },
  { name = "alpha", egress = { gateways = ["192.0.2.2:5060"], buy_deck = "sell" } },
  { name = "bravo", egress = { gateways = ["192.0.2.3:5060"] } },
  { name = "shop-pbx", account = "shop", egress = { gateways = ["192.0.2.4:5060"] } },
]
number = [
  { number = "+13125550101", account = "shop", to = "number:+12025550199", on_failure = "trunk:shop-pbx", channels = 1 },
]
[[screen]]
name = "e"
emergency = [{ number = "911", trunks = ["alpha"] }]
block_called = ["1900"]
block_caller = ["1888"]
[[plan]]
name = "us"
route = [{ prefix = "1", trunks = ["alpha"] }]
[[deck]]
name = "sell"
currency = "USD"
rate = [{ prefix = "1", rate = "0.01" }, { prefix = "1303", rate = "0.03" }, { prefix = "1976", closed = true }]
[[lookup]]
name = "rules"
url = "http://192.0.2.9/"
provides = ["decision"]
calls = "all"
headers = ["X-Team", "X-Absent"]
routes = ["alpha", "bravo", "shop-pbx"]
"#;

fn decided(decision: Decision) -> Option<Outcome> {
    Some(Outcome::Answered(Answer { decision: Some(Box::new(decision)), ..Answer::default() }))
}

fn to(destination: &str) -> Decision {
    let text = if destination.contains(':') { destination.to_owned() } else { format!("number:{destination}") };
    Decision { to: Some(text.parse().expect("valid")), ..Decision::default() }
}

fn over(trunk: &str, decision: Decision) -> Decision {
    Decision { trunks: vec![trunk.to_owned()], ..decision }
}

fn showing(caller: &str) -> Decision {
    Decision { caller: caller.parse().ok(), ..Decision::default() }
}

/// A switch with further tables, whose lookups get these outcomes; `None` for one that gets none.
fn world_with(more: &str, caller: &str, outcomes: Vec<Option<Outcome>>) -> World {
    let headers = vec![("X-Team", "sales".to_owned()), ("P-Asserted-Identity", format!("<sip:{caller}@a>"))];
    let script = AgentScript { headers, ..AgentScript::default() };
    let mut world = World::new(4, NetworkFaults::default(), script, vec![AgentScript::default(); 3]);
    world.node.view = view(&format!("{TABLES}{more}"));
    world.node.policy.replies = outcomes.into_iter().map(|outcome| outcome.map(ExternalQueryReply::Lookup)).collect();
    world
}

fn place(mut world: World, number: &str) -> World {
    world.call(number);
    world.run_for(5 * SECOND);
    world
}

fn call(number: &str, decision: Decision) -> World {
    place(world_with("", CALLER_ID, vec![decided(decision)]), number)
}

#[track_caller]
fn invite(world: &World, at: usize) -> &Message {
    world.agents[at].seen.invite.as_ref().unwrap_or_else(|| panic!("{}", world.trace()))
}

#[track_caller]
fn assert_called(world: &World, at: usize, number: &str) {
    let uri = invite(world, at).uri();
    assert!(uri.starts_with(&format!("sip:{number}")) && world.agents[at].is_talking(), "{uri}");
}

/// Ends the call, and returns the CDR column `lookups`.
#[track_caller]
fn recorded(mut world: World) -> String {
    if world.agents[0].is_talking() {
        world.act(0, Agent::hang_up);
    }
    world.run_for(120 * SECOND);
    world.assert_settled();
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    row.extension.findings.clone().unwrap_or_default().lookups
}

#[test]
fn service_is_told_the_call_and_an_empty_reply_changes_nothing() {
    for (number, direction, account) in [(DIALLED, "outbound", "acme"), (SHOP_DID, "inbound", "shop")] {
        let world = call(number, Decision::default());
        let [ExternalQuery::Lookup(request)] = &world.node.policy.inquiries[..] else { panic!("not one lookup") };
        let body = lookup::decision::request_body(request, request.description.as_deref().expect("described"));
        for part in [
            format!(r#""direction":"{direction}""#),
            format!(r#""account":"{account}""#),
            format!(r#""called":"{number}""#),
            format!(r#""caller":"{CALLER_ID}""#),
            r#""trunk":"pbx""#.to_owned(),
            r#""headers":{"x-team":"sales"}"#.to_owned(),
        ] {
            assert!(body.contains(&part), "{part} in {body}");
        }
        assert!(world.agents[ALPHA].is_talking());
        assert_eq!(recorded(world), "rules=answered");
    }
}

#[test]
fn rejection_has_the_decided_status_but_an_emergency_call_is_not_decided() {
    let busy = || Decision { reject: Some(486), ..Decision::default() };
    let world = call(DIALLED, busy());
    assert_eq!(world.agents[0].seen.finals, [486]);
    assert_eq!(recorded(world), "rules=answered:reject");
    let world = call("911", busy());
    assert!(world.node.policy.inquiries.is_empty() && world.agents[ALPHA].is_talking());
}

#[test]
fn new_number_is_paid_by_the_caller_or_by_the_owner_of_the_did() {
    for (number, expected) in [(DIALLED, "acme 0.03"), (SHOP_DID, "acme 0.01, shop 0.03")] {
        for (decision, carrier) in [(to(DEARER), ALPHA), (over("bravo", to(DEARER)), BRAVO)] {
            let world = call(number, decision);
            assert_called(&world, carrier, DEARER);
            assert_eq!(charged(&world), expected);
        }
    }
    // The DID that the call is sent to keeps its own forwarding.
    let world = call(DIALLED, to(SHOP_DID));
    assert_called(&world, ALPHA, "+12025550199");
    assert_eq!(charged(&world), "acme 0.01, shop 0.01");
}

#[test]
fn decision_escapes_no_screen_and_no_closed_rate() {
    for (number, decision) in [
        (DIALLED, to("+19005550100")),
        (DIALLED, to("+19765550100")),
        (SHOP_DID, to("+19005550100")),
        (SHOP_DID, to("+19765550100")),
        ("+19005550100", to(DIALLED)),
        (DIALLED, showing("+18885550100")),
    ] {
        let world = call(number, decision.clone());
        assert_eq!(world.agents[0].seen.finals, [403], "{number} {decision:?}");
    }
    let world = place(world_with("", "+18885550100", vec![decided(showing(CALLER_ID))]), DIALLED);
    assert_eq!(world.agents[0].seen.finals, [403]);
}

#[test]
fn new_number_gets_the_lookups_of_a_forwarded_call_and_keeps_its_trunks() {
    let dip = "[[lookup]]\nname = 'dip'\nurl = 'sip:192.0.2.9'\nprovides = ['lrn', 'block']\nprefixes = ['1303']\n";
    let with = |answer| vec![decided(over("bravo", to(DEARER))), Some(Outcome::Answered(answer))];
    let blocked = with(Answer { is_blocked: true, ..Answer::default() });
    assert_eq!(place(world_with(dip, CALLER_ID, blocked), DIALLED).agents[0].seen.finals, [603]);
    let ported = with(Answer { lrn: "+14045550000".parse().ok(), ..Answer::default() });
    let world = place(world_with(dip, CALLER_ID, ported), DIALLED);
    assert_called(&world, BRAVO, &format!("{DEARER};npdi;rn=+14045550000"));
}

#[test]
fn inbound_call_goes_only_to_destinations_of_the_dids_account() {
    for decision in [to("trunk:shop-pbx"), over("shop-pbx", Decision::default())] {
        let world = call(SHOP_DID, decision);
        assert_called(&world, SHOP, SHOP_DID);
        // It is also the DID's fallback, but nothing has failed.
        assert_eq!(invite(&world, SHOP).get(Name::Diversion), None);
    }
    for (number, decision) in [
        (SHOP_DID, to("trunk:bravo")),
        (SHOP_DID, to("plan:us")),
        (SHOP_DID, over("bravo", Decision::default())),
        (DIALLED, to("trunk:shop-pbx")),
        (DIALLED, over("pbx", Decision::default())),
        (DIALLED, over("bravo", to(SHOP_DID))),
    ] {
        let world = call(number, decision.clone());
        assert!(world.agents[ALPHA].is_talking(), "{decision:?}");
        assert_eq!(recorded(world), "rules=invalid", "{decision:?}");
    }
}

#[test]
fn second_decision_is_only_the_backup_of_the_first() {
    let second =
        "[[lookup]]\nname = 'second'\nurl = 'http://192.0.2.8/'\nprovides = 'decision'\non_failure = 'reject'\n";
    let with = |outcomes| place(world_with(second, CALLER_ID, outcomes), DIALLED);
    assert_eq!(recorded(with(vec![decided(Decision::default())])), "rules=answered");
    assert_eq!(recorded(with(vec![None, decided(to(DEARER))])), "rules=timeout second=answered:to");
    assert_eq!(with(vec![None, None]).agents[0].seen.finals, [503]);
}

#[test]
fn whole_decision_survives_a_takeover_and_a_pending_one_is_repeated() {
    let headers = vec![("X-Team".to_owned(), None), ("X-Tier".to_owned(), Some("gold".to_owned()))];
    let decision = Decision { caller: "+14155550100".parse().ok(), headers, ..over("bravo", to(DEARER)) };
    for (is_pending, after_ms) in [(true, 200), (false, 30), (false, 3_000)] {
        let mut outcomes = vec![decided(decision.clone())];
        if is_pending {
            outcomes.insert(0, None);
        }
        let mut world = world_with("", CALLER_ID, outcomes);
        world.call(DIALLED);
        world.run_for(Duration::from_millis(after_ms));
        world.fail_over(SECOND);
        world.run_for(5 * SECOND);
        assert_called(&world, BRAVO, DEARER);
        let sent = invite(&world, BRAVO);
        assert!(sent.get(Name::From).is_some_and(|from| from.contains("+14155550100")), "{after_ms}");
        assert_eq!([sent.get_other("X-Team"), sent.get_other("X-Tier")], [None, Some("gold")]);
        assert_eq!(charged(&world), "acme 0.03");
        assert_eq!(world.node.policy.inquiries.len(), 1 + usize::from(is_pending));
        assert_eq!(recorded(world), "rules=answered:to,caller,trunks,headers", "{after_ms}");
    }
}

#[test]
fn cdr_has_the_decided_did_and_caller_id() {
    let mut world = call(DIALLED, Decision { caller: "+14155550100".parse().ok(), ..to(SHOP_DID) });
    world.fail_over(SECOND);
    world.run_for(5 * SECOND);
    world.act(0, Agent::hang_up);
    world.run_for(120 * SECOND);
    let fields = &world.node.rows.iter().find(|row| row.is_final).expect("closed").extension;
    assert_eq!(schema::E164::of_word(fields.packed_did), SHOP_DID.parse().ok());
    assert_eq!([&fields.did_account, &fields.caller_shown], ["shop", "+14155550100"]);
}

#[test]
fn decided_destination_takes_a_channel_of_the_did() {
    let view = view(TABLES);
    let origin = routing::CallOrigin::Trunk(view.trunk("pbx").expect("declared"));
    let at = primitives::clock::Wall::default();
    let query = routing::Query { origin, called: SHOP_DID, caller: "", at, seed: 0, explain: false, quality: None };
    for destination in ["trunk:shop-pbx", "number:+13035550100"] {
        let destinations = &[destination.parse().expect("valid")];
        let hints = routing::ExternalCallHints { destinations, ..Default::default() };
        let plan = view.plan_with(routing::CallerId::default(), hints, &query).expect("routed");
        let pools = view.list_leg_pools(&plan.attempts[0], origin.account(), SHOP_DID, destinations);
        assert!(pools.iter().any(|pool| pool.contains(SHOP_DID)), "{destination}: {pools:?}");
    }
}
