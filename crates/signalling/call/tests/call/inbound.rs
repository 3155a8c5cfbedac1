//! Inbound charges, the sell decks of trunks and the terms of a deck, from the INVITE to the CDR.

use call::record::CdrRow;
use ledger::credit::Money;
use std::time::Duration;
use testkit::agent::ScriptedFinalResponse;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const SHOP: usize = 1;
const TOLL_FREE: &str = "+18005550100";
const OUTSIDE: &str = "+14155550123";

/// The caller is at 192.0.2.1, shop at .2 and a carrier at .3. `CALLER` stands for the keys of the caller's trunk.
const TABLES: &str = r#"
[[account]]
name = "alpha"
currency = "EUR"
[[account]]
name = "shop"
currency = "EUR"
sell_deck = "sell"
inbound_deck = "inbound"
credit_limit = "10"
plan = "world"
[[trunk]]
name = "caller"
CALLER
[[trunk]]
name = "shop"
account = "shop"
refer = "follow"
ingress = { from = ["192.0.2.2"], plan = "world" }
egress = { gateways = ["192.0.2.2:5060"] }
[[trunk]]
name = "out"
egress = { gateways = ["192.0.2.3:5060"], buy_deck = "buy" }
[[plan]]
name = "world"
route = [{ prefix = "", trunks = ["out"] }]
[[deck]]
name = "sell"
currency = "EUR"
rate = [{ prefix = "1", rate = "0.02", initial = 60, next = 60 }]
[[deck]]
name = "premium"
currency = "EUR"
decimals = 2
round_amount = "up"
rate = [{ prefix = "1", rate = "0.5", first_rate = "0.041", initial = 60, next = 60 }]
[[deck]]
name = "inbound"
currency = "EUR"
decimals = 3
round_amount = "down"
rate = [{ prefix = "1800", rate = "0.0309", connect_fee = "0.1", initial = 60, next = 60 }]
[[deck]]
name = "buy"
currency = "EUR"
rate = [{ prefix = "1", rate = "0.005", initial = 60, next = 60 }]
[[number]]
number = "+18005550100"
account = "shop"
to = "trunk:shop"
[[number]]
number = "+18005550101"
account = "shop"
to = "number:+14155550123"
[[number]]
number = "+13125550100"
account = "shop"
to = "trunk:shop"
"#;
const CARRIER: &str = "account = \"alpha\"\ningress = { from = [\"192.0.2.1\"], buy_deck = \"buy\" }";
const SHOP_TRUNK_KEYS: &str =
    "account = \"shop\"\ningress = { from = [\"192.0.2.1\"], plan = \"world\", sell_deck = \"premium\" }";

fn world(caller: &str) -> World {
    let mut world = World::new(4, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 2]);
    world.node.view = view(&TABLES.replace("CALLER", caller));
    world
}

/// A row's direction, called number and charges.
fn summary(row: &CdrRow) -> String {
    let destination = row.extension.destination.expect("a destination");
    let mut parts = vec![format!("{} {}", destination.direction().name(), destination.number().expect("E.164"))];
    if let Some(deal) = &row.deal {
        let others = deal.other_charges.iter().map(|charge| (charge.role.name(), &charge.account, charge.tariff));
        let sold = deal.sold.map(|sold| (deal.payer_role(&row.ingress_account).name(), &deal.payer, sold));
        parts.extend(others.chain(sold).map(|(role, account, tariff)| {
            format!("{role} {account} {}", tariff.charge(row.duration_ms).amount.normalize())
        }));
    }
    parts.join(", ")
}

/// Summarises a call of less than a minute that is taken over while it rings and after it is answered.
#[track_caller]
fn short_call(caller: &str, number: &str) -> String {
    let mut world = world(caller);
    for callee in &mut world.agents[1..] {
        callee.script.answers = vec![ScriptedFinalResponse { after: SECOND * 4, code: 200, fork: 0 }];
    }
    world.call(number);
    world.run_for(SECOND * 2);
    for _ in ["ringing", "answered"] {
        world.fail_over(SECOND);
        world.run_for(SECOND * 10);
    }
    world.act(0, Agent::hang_up);
    world.run_for(SECOND * 60);
    let row = world.node.rows.last().expect("a final CDR");
    assert_eq!((row.takeovers, row.sip_code), (2, 200), "{}", world.trace());
    summary(row)
}

#[test]
fn the_called_account_pays_and_the_ingress_carrier_is_owed() {
    assert_eq!(short_call(CARRIER, TOLL_FREE), "inbound +18005550100, ingress_vendor alpha 0.005, called shop 0.13");
    assert_eq!(short_call(CARRIER, "+13125550100"), "inbound +13125550100, ingress_vendor alpha 0.005");
    assert_eq!(
        short_call(CARRIER, "+18005550101"),
        "forwarded +14155550123, ingress_vendor alpha 0.005, called shop 0.13, forwarder shop 0.02"
    );
}

#[test]
fn a_trunk_pays_by_its_own_deck_and_nothing_for_a_did_of_its_account() {
    assert_eq!(short_call(SHOP_TRUNK_KEYS, OUTSIDE), "outbound +14155550123, caller shop 0.05");
    assert_eq!(short_call(SHOP_TRUNK_KEYS, TOLL_FREE), "internal +18005550100");
}

#[test]
fn an_inbound_call_needs_the_credit_of_the_called_account() {
    let mut world = world(CARRIER);
    world.node.policy.credit = Some(Money(161_000));
    world.call(TOLL_FREE);
    world.run_for(SECOND * 10);
    world.fail_over(SECOND);
    world.run_for(SECOND * 200);
    let row = world.node.rows.last().expect("a final CDR");
    assert_eq!((row.duration_ms, &*row.reason), (120_000, "no credit left"));

    let mut world = self::world(CARRIER);
    world.node.policy.credit = Some(Money::ZERO);
    world.call(TOLL_FREE);
    world.run_for(SECOND * 2);
    assert_eq!(world.agents[0].seen.finals, [402]);
}

#[test]
fn inbound_charges_continue_after_a_transfer_within_the_increment_that_is_paid() {
    let mut world = world(CARRIER);
    world.call(TOLL_FREE);
    world.run_for(SECOND * 5);
    world.act(SHOP, |agent, now| agent.refer(now, "<sip:+14155550123@pbx.example>"));
    world.run_for(SECOND * 10);
    world.act(0, Agent::hang_up);
    world.run_for(SECOND * 60);
    let expected = [
        "inbound +18005550100, ingress_vendor alpha 0.005, called shop 0.13",
        "outbound +14155550123, ingress_vendor alpha 0, called shop 0, caller shop 0.02",
    ];
    assert_eq!(world.node.rows.iter().map(summary).collect::<Vec<_>>(), expected, "{}", world.trace());
}
