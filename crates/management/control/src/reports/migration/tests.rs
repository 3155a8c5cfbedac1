//! Each mistake in the tables is one finding that names its place.

use super::*;
use importer::Calls;
use schema::{ApplyScope, Document, Tables};
use std::fmt::Write as _;

const TABLES: &str = "
deck = [
  { name = 'sell', currency = 'USD', rate = [{ prefix = '233', rate = '0.6' }, { prefix = '44', rate = '0.06' }] },
  { name = 'gold', currency = 'USD', rate = [{ prefix = '233', rate = '0.51' }, { prefix = '44', rate = '0.051' }] },
  { name = 'buy', currency = 'USD', rate = [{ prefix = '233', rate = '0.3', connect_fee = '0.01' }, { prefix = '44', rate = '0.03' }] },
]
plan = [{ name = 'az', route = [{ prefix = '233', trunks = ['a1', 'b1'] }, { prefix = '44', trunks = ['a1'] }] }]
account = [
  { name = 'acme', currency = 'USD', sell_deck = 'sell', plan = 'az' },
  { name = 'bolt', external_id = '12', currency = 'USD', plan = 'az', sell_deck = 'sell' },
  { name = 'alpha', currency = 'USD' },
]
trunk = [
  { name = 'acme1', account = 'acme', ingress = { from = '192.0.2.1', plan = 'az' } },
  { name = 'bolt1', account = 'bolt', ingress = { from = '192.0.2.2', plan = 'az', tech_prefix = '77#' } },
  { name = 'a1', account = 'alpha', egress = { gateways = ['192.0.2.3'], buy_deck = 'buy' } },
  { name = 'b1', egress = { gateways = ['192.0.2.4'], buy_deck = 'buy' } },
]";

fn findings(right: &str, wrong: &str) -> (u64, Vec<String>) {
    let mut file = "Time start,Customer,Dst prefix in,Duration,Customer price,Vendor,Vendor price\n".to_owned();
    for (customer, tech_prefix) in [("ACME", "+"), ("Bolt Ltd #12", "77#")] {
        for seconds in [7, 47, 131] {
            for (number, per_second, fee) in [("233241234567", 10_000, 10_000), ("442071230000", 1_000, 0)] {
                let [price, cost] = [per_second * seconds, per_second * seconds / 2 + fee].map(Amount);
                writeln!(file, "2026-12-01T10:00:00Z,{customer},{tech_prefix}{number},{seconds},{price},alpha,{cost}")
                    .unwrap();
            }
        }
    }
    let mut reader = Calls::of_switch("old.csv".as_ref());
    reader.feed(file.as_bytes());
    let (mut tables, text) = (Tables::default(), TABLES.replace(right, wrong));
    let change =
        tables.plan_change(&Document::parse(&[("t.toml".into(), text)]).unwrap(), ApplyScope::Declare).unwrap();
    tables.apply(&change).unwrap();
    let result = check(&View::build(&tables, 1), &reader.finish().unwrap(), None);
    let line = |it: &MigrationFinding| {
        format!("{}/{}/{}/{}/{}", it.finding, it.cause, it.table, it.parties.join(" "), it.prefixes.join(" "))
    };
    (result.matched, result.findings.iter().map(line).collect())
}

#[test]
fn correct_tables_match_every_call() {
    assert_eq!(findings("", ""), (12, Vec::new()));
}

#[test]
fn each_mistake_is_one_finding() {
    for (right, wrong, matched, finding) in [
        ("'0.6'", "'0.66'", 6, "price/rate/sell/acme bolt/233"),
        ("'0.06'", "'0.06', initial = 60, next = 60", 6, "price/increments/sell/acme bolt/44"),
        ("'sell' },", "'gold' },", 6, "price/rate/gold/bolt/233 44"),
        (", { prefix = '44', rate = '0.06' }", "", 6, "price/no_rate/sell/acme bolt/44"),
        (", connect_fee = '0.01'", "", 6, "cost/connect_fee/buy/alpha/233"),
        ("'12'", "'21'", 6, "customer/unknown//Bolt Ltd #12/"),
        ("name = 'acme',", "name = 'acme', external_id = '12',", 6, "customer/ambiguous//Bolt Ltd #12/"),
        ("'alpha'", "'alfa'", 0, "vendor/unknown//alpha/"),
        ("['a1']", "['b1']", 6, "route/not_offered/az/alpha/44"),
        ("['a1', 'b1']", "['b1', 'a1']", 12, "order/not_first/az/alpha/233"),
        ("'44', trunks", "'45', trunks", 6, "refused/no route to the called number//acme bolt/44"),
    ] {
        assert_eq!(findings(right, wrong), (matched, vec![finding.to_owned()]));
    }
}
