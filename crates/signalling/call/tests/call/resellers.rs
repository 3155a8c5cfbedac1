//! Calls of a reseller's customers: both levels pay, and the limits of both apply.

use ledger::credit::Money;
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const PBX: usize = 0;
const CARRIER: usize = 1;
const DID: &str = "+442071230000";
const PREPAID: &str = "billing = 'prepaid'\nbalance = '1'";

/// `RESELLER` and `CUSTOMER` stand for further keys of those accounts.
const TABLES: &str = "
plan = [{ name = 'all', route = [{ prefix = '', trunks = ['carrier'] }] }]
number = [
  { number = '+442071230000', account = 'bakery', to = 'trunk:pbx' },
  { number = '+442071230001', account = 'bakery', to = 'number:+447700900123' },
]
deck = [
  { name = 'cost', currency = 'EUR', rate = [{ prefix = '', rate = '0.06' }] },
  { name = 'wholesale', currency = 'EUR', rate = [{ prefix = '44', rate = '0.6' }, { prefix = '33', rate = '0.6' }] },
  { name = 'retail', account = 'north', currency = 'EUR', rate = [
    { prefix = '44', rate = '1.2' }, { prefix = '33', rate = '0' }, { prefix = '49', rate = '1.2' },
  ] },
]
[[account]]
name = 'north'
currency = 'EUR'
sell_deck = 'wholesale'
inbound_deck = 'wholesale'
RESELLER
[[account]]
name = 'bakery'
parent = 'north'
currency = 'EUR'
plan = 'all'
sell_deck = 'retail'
CUSTOMER
[[trunk]]
name = 'pbx'
account = 'bakery'
ingress = { from = '192.0.2.1', plan = 'all', caller_policy = 'pass' }
egress = { gateways = ['192.0.2.1:5060'] }
[[trunk]]
name = 'carrier'
ingress = { from = '192.0.2.2' }
egress = { gateways = ['192.0.2.2:5060'], buy_deck = 'cost' }
";

fn world(reseller: &str, customer: &str) -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(&TABLES.replace("RESELLER", reseller).replace("CUSTOMER", customer));
    world
}

fn dial(world: &mut World, caller: usize, number: &str) {
    world.act(caller, |agent, now| agent.call(now, number));
    world.run_for(SECOND * 2);
}

/// Ends the call, and returns the further charges of its CDR as `role account rate`.
fn hang_up(world: &mut World, caller: usize) -> Vec<String> {
    world.act(caller, Agent::hang_up);
    world.run_for(SECOND * 60);
    let deal = world.node.rows.last().and_then(|row| row.deal.as_ref()).expect("a rated row");
    let describe =
        |charge: &rating::Charge| format!("{} {} {}", charge.role.name(), charge.account, charge.tariff.rate);
    deal.other_charges.iter().map(describe).collect()
}

#[test]
fn reseller_pays_our_price_even_for_a_call_that_it_gives_away() {
    for number in ["+447700900123", "+33142685300"] {
        let mut world = world("", "");
        dial(&mut world, PBX, number);
        world.run_for(SECOND * 30);
        assert_eq!(hang_up(&mut world, PBX), ["reseller north 0.6"], "{number}");
        let bill = world.node.rows[0].bill();
        let cost = bill.buy_amount.expect("a cost");
        assert_eq!(bill.profit, Some(cost * rust_decimal::Decimal::from(9)), "the customer's price is no profit");
    }
}

#[test]
fn reseller_cannot_sell_a_destination_that_it_has_no_price_for() {
    let mut world = world("", "");
    dial(&mut world, PBX, "+4930123456");
    assert!(world.agents[CARRIER].seen.requests.is_empty(), "{}", world.trace());
    assert!(world.agents[PBX].seen.finals[0] >= 400);
}

#[test]
fn call_ends_when_either_level_runs_out_of_credit_also_after_a_takeover() {
    for (reseller, customer, seconds) in [(PREPAID, "", 100), ("", PREPAID, 50), (PREPAID, PREPAID, 50)] {
        for is_restored in [false, true] {
            let mut world = world(reseller, customer);
            world.node.policy.credit = Some(Money(1_000_000));
            world.node.restores = is_restored;
            dial(&mut world, PBX, "+447700900123");
            world.run_for(SECOND * 200);
            let row = world.node.rows.pop().expect("a row");
            assert_eq!((row.duration_ms, &*row.reason), (seconds * 1_000, "no credit left"), "{reseller}; {customer}");
        }
    }
}

#[test]
fn limits_of_the_reseller_refuse_every_call_but_an_emergency_call() {
    for keys in [PREPAID, "suspended = true", "countries = ['FR']"] {
        for (number, is_admitted) in [("+447700900123", false), ("112", true)] {
            let mut world = world(keys, "");
            world.node.policy.credit = Some(Money::ZERO);
            dial(&mut world, PBX, number);
            assert_eq!(world.agents[CARRIER].is_talking(), is_admitted, "{keys}: {}", world.trace());
            assert_eq!(world.agents[CARRIER].seen.requests.is_empty(), !is_admitted, "{keys}: {}", world.trace());
        }
    }
}

#[test]
fn reseller_pays_for_inbound_and_forwarded_minutes_that_its_customer_gets_free() {
    let mut inbound = world("", "");
    dial(&mut inbound, CARRIER, DID);
    assert_eq!(hang_up(&mut inbound, CARRIER), ["reseller_inbound north 0.6"]);

    let mut forwarded = world("", "");
    dial(&mut forwarded, PBX, "+442071230001");
    let charges = hang_up(&mut forwarded, PBX);
    assert!(charges.contains(&"reseller north 0.6".to_owned()), "{charges:?}");
}
