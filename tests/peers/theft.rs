//! Toll fraud with a stolen account: an attacker calls premium numbers at a customer's cost, 24 at a time, and redials
//! whenever a call ends.

use std::time::Duration;

use tests::cdr::millionths;
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_CALLS: usize = 24;
const PREMIUM: &str = "8821300000";

/// A customer whose calls to those numbers cost one unit per second; `held` is its limit.
fn tables(lab: &Lab, held: &str) -> Tables {
    let customer = format!(
        "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nsell_deck = \"retail\"\n{held}\n\
         [[deck]]\nname = \"retail\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"882\"\nrate = \"60.00\""
    );
    // Calls within the account are free.
    let carrier = format!(
        "[[account]]\nname = \"carrier\"\ncurrency = \"EUR\"\n\
         [[trunk]]\nname = \"alpha\"\naccount = \"carrier\"\n[trunk.egress]\ngateways = [{{ address = \"{}:{PORT}\" }}]",
        lab.host(GATEWAY)
    );
    Tables::default().with(&customer).with(&carrier).ingress("pbx", lab.host(CALLER), "").plan("retail", &["alpha"])
}

/// The total cost in its CDRs, in millionths, once they are all written.
fn cost(node: &Node<'_>, calls: usize) -> i64 {
    let rows = node.wait_cdrs(calls);
    rows.iter().filter(|row| !row.sell_amount.is_empty()).map(|row| millionths(&row.sell_amount)).sum()
}

#[test]
fn a_stolen_account_costs_at_most_its_daily_limit() {
    const DAILY_LIMIT_MICROS: i64 = 40_000_000;
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab, "daily_spend_limit = \"40.00\""));
    let (thief, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let (sip, mut calls, mut refused) = (node.sip(), 0, 0);
    wait_until("nothing is left for him", Duration::from_secs(60), || {
        let missing = if refused == 0 { thief.talking()..CONCURRENT_CALLS } else { 0..0 };
        let more = missing.map(|_| thief.call(&sip, PREMIUM)).collect();
        let offered = thief.settle(more, WAIT_TIMEOUT);
        calls += offered.answered.len() + offered.refused.values().sum::<usize>();
        refused += offered.refused.get(&402).copied().unwrap_or(0);
        refused > 0 && thief.talking() == 0
    });
    let cost = cost(&node, calls);
    assert!(
        (DAILY_LIMIT_MICROS / 2..=DAILY_LIMIT_MICROS).contains(&cost),
        "{cost} millionths of {DAILY_LIMIT_MICROS} by {calls} calls"
    );
}

/// Checks the metrics behind the unusual-spending alert, and the commands in its runbook.
#[test]
fn without_a_limit_the_theft_is_seen_while_its_first_calls_are_up_and_ends_as_the_runbook_specifies() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab, ""));
    let (thief, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let (sip, account) = (node.sip(), "account=\"acme\"");
    let calls = thief.settle((0..CONCURRENT_CALLS).map(|_| thief.call(&sip, PREMIUM)).collect(), WAIT_TIMEOUT).answered;
    assert_eq!(calls.len(), CONCURRENT_CALLS);
    node.wait_metric("tandem_account_unbilled", account, |cost| cost >= 2.0 * CONCURRENT_CALLS as f64);
    assert_eq!(node.metric("tandem_account_charged_total", account), 0.0, "no record says it yet");

    node.apply(&tables(&lab, "daily_spend_limit = \"0\""));
    assert_eq!(thief.dial(&sip, PREMIUM, WAIT_TIMEOUT), Err(402), "no new one is taken");
    let (status, output) = node.cli(&["calls", "hangup", "--trunk", "pbx"]);
    assert_eq!(status, Some(0), "{output}");
    assert!(thief.talks(0, WAIT_TIMEOUT), "those that are up end");
    let cost = cost(&node, CONCURRENT_CALLS + 1);
    node.wait_metric("tandem_account_charged_total", account, |charged| (charged * 1e6).round() as i64 == cost);
    assert!(!node.has_metric("tandem_account_unbilled", account), "nothing is left to be billed");
}
