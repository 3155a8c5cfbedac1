//! Calls of accounts that are held to their money.

use call::record::EndedBy;
use ledger::bundle_book::units;
use ledger::credit::Money;
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

/// A tenth of a unit a minute, billed by the minute or, in this price list, by the second.
const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
sell_deck = "sell"
BILLING

[[trunk]]
name = "ingress"
account = "acme"
[trunk.ingress]
from = ["192.0.2.1/32"]
plan = "retail"
caller_policy = "pass"

[[trunk]]
name = "egress"
[trunk.egress]
gateways = [ { address = "192.0.2.2:5060" } ]

[[plan]]
name = "retail"
[[plan.route]]
prefix = ""
trunks = ["egress"]

[[deck]]
name = "sell"
currency = "EUR"
rate = [{ prefix = "44", rate = "0.6000" }, { prefix = "49", rate = "0.6000", initial = 60, next = 60 }, { prefix = "33", rate = "0" }]
"#;

const PREPAID: &str = "billing = \"prepaid\"\nbalance = \"1\"";

fn calling(number: &str, billing: &str, credit: i64) -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(&TABLES.replace("BILLING", billing));
    world.node.policy.credit = Some(Money(credit));
    world.call(number);
    world.run_for(SECOND * 2);
    world
}

fn is_up(world: &World) -> bool {
    world.agents.iter().all(Agent::is_talking)
}

#[test]
fn without_credit_the_caller_gets_payment_required_and_no_attempt_is_made() {
    let mut world = calling("447700900123", PREPAID, 9_999);
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(world.agents[0].seen.finals, [402], "{}", world.trace());
    assert!(world.agents[1].seen.requests.is_empty());
    let row = world.node.rows.pop().expect("a row");
    assert_eq!((row.sip_code, row.q850, &*row.reason, row.ended_by), (402, 21, "no credit left", EndedBy::Switch));
    assert_eq!(&*row.egress_trunk, "", "it must not lower the carrier's ASR");
}

#[test]
fn call_ends_exactly_when_its_credit_runs_out() {
    for (number, credit, seconds) in [("447700900123", 1_000_000, 100), ("497700900123", 1_300_000, 120)] {
        let mut world = calling(number, PREPAID, credit);
        assert!(is_up(&world), "{}", world.trace());
        world.run_for(SECOND * (seconds - 3));
        assert!(is_up(&world), "{number}: too early");
        world.run_for(SECOND * 60);
        world.assert_settled();
        let row = world.node.rows.pop().expect("a row");
        assert_eq!((row.duration_ms, &*row.reason), (u64::from(seconds) * 1_000, "no credit left"), "{number}");
        assert!(Money::of_charge(row.bill().sell_amount.expect("a price")) <= Money(credit));
        assert_eq!(world.agents.iter().filter(|agent| agent.is_talking()).count(), 0, "both were told");
    }
}

#[test]
fn top_up_during_a_call_extends_it() {
    let mut world = calling("447700900123", PREPAID, 1_000_000);
    world.run_for(SECOND * 90);
    world.node.policy.credit = Some(Money(5_000_000));
    world.run_for(SECOND * 60);
    assert!(is_up(&world), "{}", world.trace());
    world.run_for(SECOND * 400);
    let row = world.node.rows.pop().expect("a row");
    assert_eq!(row.duration_ms, 500_000);
}

#[test]
fn unlimited_accounts_and_free_calls_reserve_no_credit() {
    for (number, billing) in [("447700900123", ""), ("337700900123", PREPAID)] {
        let mut world = calling(number, billing, 0);
        world.run_for(SECOND * 300);
        assert!(is_up(&world), "{number}: {}", world.trace());
        assert_eq!(world.node.reserved.len(), 0);
    }
}

#[test]
fn call_continues_on_the_remaining_credit_after_a_takeover() {
    let mut world = calling("447700900123", PREPAID, 3_000_000);
    world.run_for(SECOND * 100);
    world.fail_over(SECOND);
    world.run_for(SECOND * 100);
    assert!(is_up(&world), "{}", world.trace());
    world.run_for(SECOND * 200);
    let row = world.node.rows.pop().expect("a row");
    assert_eq!((row.takeovers, &*row.reason), (1, "no credit left"));
    assert!(row.duration_ms.abs_diff(300_000) < 1_500, "{}", row.duration_ms);
}

#[test]
fn takeover_before_the_ledger_responds_adopts_the_attempts_reservation() {
    let with_bundle = format!("{PREPAID}\nbundle = [{{ name = 'de', minutes = 9, prefixes = ['49'] }}]");
    for (billing, bundle_seconds, first_minute) in
        [(PREPAID, 0, Money(600_000)), (&with_bundle, 0, Money(600_000)), (&with_bundle, 540, units(60))]
    {
        let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        world.node.view = view(&TABLES.replace("BILLING", billing));
        world.node.policy.bundle_seconds = bundle_seconds;
        world.node.policy.is_ledger_slow = true;
        world.call("497700900123");
        world.run_for(SECOND * 2);
        world.fail_over(SECOND);
        let call = &world.node.calls[0];
        let adopted = call.credit_reservations().into_iter().filter(|(.., amount)| *amount != Money::ZERO);
        let adopted: Vec<_> =
            adopted.map(|(attempt, book, amount)| (amount, call.spent_credit(attempt, &book))).collect();
        assert_eq!(adopted, [(first_minute, first_minute)], "{billing}, {bundle_seconds} s");
    }
}

/// How many seconds a call lasts on this credit and bundle, with a takeover in between; 0 if it is rejected.
fn lasts(rate_keys: &str, credit: i64, bundle_seconds: u64) -> u64 {
    lasts_within(None, rate_keys, credit, bundle_seconds)
}

fn lasts_within(daily: Option<Money>, rate_keys: &str, credit: i64, bundle_seconds: u64) -> u64 {
    let limit = daily.map(|daily| format!("daily_spend_limit = '{daily}'")).unwrap_or_default();
    let billing = format!("{PREPAID}\n{limit}\nbundle = [{{ name = 'uk', minutes = 9, prefixes = ['44'] }}]");
    let tables = TABLES.replace("BILLING", &billing).replace("\"44\",", &format!("\"44\", {rate_keys}"));
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(&tables);
    world.node.policy.credit = Some(Money(credit));
    world.node.policy.bundle_seconds = bundle_seconds;
    world.node.policy.daily_credit = daily;
    world.call("447700900123");
    world.run_for(SECOND * 20);
    if is_up(&world) {
        world.fail_over(SECOND);
    }
    world.run_for(SECOND * 400);
    let row = world.node.rows.pop().expect("a row");
    assert_eq!(&*row.reason, "no credit left", "{}", world.trace());
    row.duration_ms / 1_000
}

#[test]
fn call_uses_its_bundle_without_money_and_then_the_money() {
    assert_eq!([lasts("", 0, 150), lasts("", 500_000, 150), lasts("", 500_000, 0), lasts("", 0, 0)], [150, 200, 50, 0]);
    assert_eq!(lasts("initial = 60, next = 60, connect_fee = '1',", 0, 150), 120);
}

#[test]
fn call_within_a_bundle_ends_at_the_daily_limit() {
    let lasts = |daily, credit| lasts_within(Some(Money(daily)), "", credit, 150);
    assert_eq!([lasts(1, 0), lasts(900_000, 0), lasts(9_000_000, 0)], [0, 90, 150]);
    assert_eq!([lasts(1_700_000, 500_000), lasts(9_000_000, 500_000)], [170, 200]);
}

#[test]
fn call_needs_credit_for_its_short_call_fee_and_for_the_end_of_its_grace_period() {
    let fee = "short_call_seconds = 6, short_call_fee = '0.5',";
    assert_eq!([lasts(fee, 500_000, 0), lasts(fee, 530_000, 0), lasts(fee, 900_000, 0)], [0, 3, 90]);
    assert_eq!([lasts("grace_seconds = 5,", 50_000, 0), lasts("grace_seconds = 5,", 60_000, 0)], [0, 6]);
}
