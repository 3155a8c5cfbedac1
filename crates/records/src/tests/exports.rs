//! An export by account, payer, trunk or carrier adds up to that party's charges.

use super::prices::priced;
use super::*;
use crate::export;
use rating::Deal;
use std::sync::Arc;

/// A call between two trunks that are named like their accounts. It sells for 0.06, and costs 0.002 if a carrier takes it.
fn leg(call: u64, from: &str, to: &str, payer: &str) -> Row {
    let row = priced(call);
    let deal = row.deal.as_deref().expect("prices");
    let deal = Deal { payer: payer.into(), bought: deal.bought.filter(|_| to.starts_with("carrier")), ..deal.clone() };
    let [from, to] = [from, to].map(Arc::<str>::from);
    Row {
        ingress_trunk: from.clone(),
        ingress_account: from,
        egress_trunk: to.clone(),
        egress_account: to,
        called_out: "7788447700900123".into(),
        deal: Some(Arc::new(deal)),
        ..row
    }
}

fn exported(filter: &read::Filter) -> Vec<read::Columns> {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let dialled = leg(1, "shop", "carrier-a", "shop");
    let forwarded = leg(2, "carrier-a", "carrier-b", "shop");
    let received = leg(3, "hotel", "shop", "hotel");
    for row in [dialled, forwarded, received] {
        outbox.put_closed(&row).expect("kept");
    }
    outbox.export(Pace::hurried()).expect("exports");
    let rows = read::rows(&dir.path().join("cdr"), &read::Filter { limit: 10, ..filter.clone() }).expect("readable");
    rows.into_iter().filter_map(|row| export::row(filter, row)).collect()
}

fn column<'r>(rows: &'r [read::Columns], name: &str) -> Vec<&'r str> {
    rows.iter().map(|row| &*row[name]).collect()
}

#[test]
fn an_account_export_has_its_forwarded_calls_and_no_charges_of_other_accounts() {
    let rows = exported(&read::Filter { account: Some("shop".into()), ..read::Filter::default() });
    assert_eq!(column(&rows, "sell_amount"), ["0.060000", "0.060000", ""]);
}

#[test]
fn a_payer_export_reveals_no_costs_or_carriers() {
    let filter = read::Filter { payer: Some("shop".into()), ..read::Filter::default() };
    let rows = exported(&filter);
    assert_eq!(column(&rows, "sell_amount"), ["0.060000"; 2]);
    let text = format!("{rows:?} {:?}", export::columns(&filter));
    for secret in ["carrier", "buy_", "profit", "exchange", "egress", "7788"] {
        assert!(!text.contains(secret), "{secret} in {text}");
    }
}

#[test]
fn trunk_and_carrier_exports_hold_no_costs_of_other_carriers() {
    let rows = exported(&read::Filter { trunk: Some("carrier-a".into()), ..read::Filter::default() });
    assert_eq!(column(&rows, "buy_amount"), ["0.002000", ""]);
    let rows = exported(&read::Filter { carrier: Some("carrier-a".into()), ..read::Filter::default() });
    assert_eq!(column(&rows, "buy_amount"), ["0.002000"]);
    let text = format!("{rows:?}");
    assert!(["shop", "sell_", "profit"].iter().all(|secret| !text.contains(secret)), "{text}");
}

#[test]
fn rows_from_a_node_that_ignores_the_payer_filter_are_dropped() {
    let filter = read::Filter { payer: Some("hotel".into()), ..read::Filter::default() };
    let unfiltered = exported(&read::Filter::default());
    assert_eq!(unfiltered.into_iter().filter_map(|row| export::row(&filter, row)).count(), 1);
}
