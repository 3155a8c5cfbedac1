//! An export by account, payer, trunk or carrier adds up to that party's charges.

use super::prices::priced;
use super::*;
use crate::export;
use crate::finished_row::FinishedRow;
use rating::{Charge, ChargeRole, LegRating, Tariff};
use std::sync::Arc;

/// A call between two trunks that are named like their accounts. It sells for 0.06, and costs 0.002 if a carrier takes
/// it.
fn leg(call: u64, from: &str, to: &str, payer: &str) -> CdrRow {
    let row = priced(call);
    let rating = row.deal.as_deref().expect("prices");
    let rating = LegRating {
        payer: payer.into(),
        bought: if to.starts_with("carrier") { rating.bought } else { None },
        ..rating.clone()
    };
    let [from, to] = [from, to].map(Arc::<str>::from);
    CdrRow {
        ingress_trunk: from.clone(),
        ingress_account: from,
        egress_trunk: to.clone(),
        egress_account: to,
        called_out: "7788447700900123".into(),
        deal: Some(Arc::new(rating)),
        ..row
    }
}

/// A call from hotel that shop and then `payer` forward. hotel pays 0.50 for it, and shop 0.20.
fn forwarded_twice(call: u64, payer: &str) -> CdrRow {
    let mut row = CdrRow { called_out: "+447700900123".into(), ..leg(call, "hotel", "carrier-a", payer) };
    let rating = Arc::make_mut(row.deal.as_mut().expect("prices"));
    let sold = rating.sold.expect("a price");
    let charge = |role, account: &str, number: &str, rate: &str| Charge {
        role,
        account: account.into(),
        number: number.into(),
        deck: "retail".into(),
        tariff: Tariff { rate: rate.parse().expect("a decimal"), ..sold },
    };
    rating.other_charges = [
        charge(ChargeRole::Caller, "hotel", "+441632960001", "0.5"),
        charge(ChargeRole::Forwarder, "shop", "+441632960002", "0.2"),
    ]
    .into();
    row
}

fn exported(filter: &read::Filter) -> Vec<read::RowByColumnName> {
    let dialled = leg(1, "shop", "carrier-a", "shop");
    let forwarded = leg(2, "carrier-a", "carrier-b", "shop");
    let received = leg(3, "hotel", "shop", "hotel");
    export_of(&[dialled, forwarded, received], filter)
}

fn export_of(rows: &[CdrRow], filter: &read::Filter) -> Vec<read::RowByColumnName> {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    for row in rows {
        outbox.put_closed_row(row).expect("kept");
    }
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let rows = read::read_newest_rows(&dir.path().join("cdr"), &read::Filter { limit: 10, ..filter.clone() })
        .expect("readable");
    rows.into_iter().filter_map(|row| export::export_row(filter, row)).collect()
}

fn column<'r>(rows: &'r [read::RowByColumnName], name: &str) -> Vec<&'r str> {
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
    let text = format!("{rows:?} {:?}", export::export_columns(&filter));
    for secret in ["carrier", "buy_", "profit", "exchange", "egress", "7788"] {
        assert!(!text.contains(secret), "{secret} in {text}");
    }
}

#[test]
fn a_payer_export_has_no_destination_name_from_the_buy_deck() {
    let mut unnamed = leg(2, "shop", "carrier-a", "shop");
    let rating = Arc::make_mut(unnamed.deal.as_mut().expect("prices"));
    rating.sold.as_mut().expect("a price").destination = schema::DestinationName::NONE;
    let rows = [leg(1, "shop", "carrier-a", "shop"), unnamed];
    let of_payer = export_of(&rows, &read::Filter { payer: Some("shop".into()), ..read::Filter::default() });
    assert_eq!(column(&of_payer, "destination"), ["UK, mobile", ""]);
    assert_eq!(column(&export_of(&rows, &read::Filter::default()), "destination"), ["UK, mobile"; 2]);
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
    assert_eq!(unfiltered.into_iter().filter_map(|row| export::export_row(&filter, row)).count(), 1);
}

#[test]
fn each_account_of_a_forwarded_call_exports_its_own_charges_only() {
    let rows = [forwarded_twice(1, "garage"), forwarded_twice(2, "hotel")];
    for (account, amounts) in
        [("hotel", &["0.500000", "0.560000"][..]), ("shop", &["0.200000"; 2]), ("garage", &["0.060000"])]
    {
        let name = Some(account.to_owned());
        let all = read::Filter::default();
        for filter in [read::Filter { payer: name.clone(), ..all.clone() }, read::Filter { account: name, ..all }] {
            let rows = export_of(&rows, &filter);
            assert_eq!(column(&rows, "sell_amount"), amounts, "{filter:?}");
            assert!(!format!("{rows:?}").contains("retail"), "{rows:?}");
        }
    }
    let of_caller = export_of(&rows[..1], &read::Filter { payer: Some("hotel".into()), ..read::Filter::default() });
    assert_eq!([column(&of_caller, "called_out"), column(&of_caller, "sell_rate")], [["+441632960001"], ["0.5"]]);
    assert!(["shop", "garage", "7700900123"].iter().all(|secret| !format!("{of_caller:?}").contains(secret)));
}

#[test]
fn other_charges_are_in_their_column_and_leave_the_released_ones_unchanged() {
    let row = &export_of(&[forwarded_twice(1, "garage")], &read::Filter::default())[0];
    assert_eq!([&row["payer"], &row["sell_amount"], &row["profit"]], ["garage", "0.060000", "0.058200"]);
    let expected = serde_json::json!({
        "role": "caller", "account": "hotel", "number": "+441632960001", "deck": "retail", "prefix": "44",
        "destination": "UK, mobile", "rate": "0.5", "billed_seconds": 60, "amount": "0.500000", "currency": "EUR",
        "increments": "60/60", "connect_fee": "0",
    });
    assert_eq!(serde_json::from_str::<serde_json::Value>(&row["other_charges"]).expect("JSON")[0], expected);
}

#[test]
fn other_charges_are_stored_behind_all_that_an_older_release_reads() {
    let row = forwarded_twice(1, "garage");
    let mut older = row.clone();
    Arc::make_mut(older.deal.as_mut().expect("prices")).other_charges = Box::default();
    let [bytes, known] = [&row, &older].map(|row| FinishedRow::encode_unposted(row, None).expect("encodes"));
    assert!(bytes.starts_with(&known));
    assert_eq!(FinishedRow::decode(&bytes).expect("decodes").row, row);
}

#[test]
fn customer_sees_only_its_own_side_of_a_call_that_is_not_charged_to_it() {
    let row = |is_final: &str| -> read::RowByColumnName {
        let columns = [
            ("final", is_final),
            ("ingress_account", "acme"),
            ("caller_in", "withheld"),
            ("identity", "signature"),
            ("called_in", "dialled"),
            ("egress_account", "callee"),
            ("egress_trunk", "trunk"),
            ("called_out", "+sent"),
            ("payer", "forwarder"),
            ("sell_amount", "1"),
            ("buy_amount", "2"),
        ];
        columns.into_iter().map(|(column, value)| (column.to_owned(), value.to_owned())).collect()
    };
    let seen = |account: &str, is_final: &str| {
        let values = export::customer_row(account, row(is_final))?.into_values().filter(|value| !value.is_empty());
        Some(values.collect::<Vec<_>>().join(" "))
    };
    assert_eq!(seen("acme", "true").as_deref(), Some("dialled withheld outbound acme"));
    assert_eq!(seen("callee", "false").as_deref(), Some("+sent inbound"));
    assert!(seen("forwarder", "true").is_some_and(|values| !values.contains("signature")));
    let [payer, carrier] = ["forwarder", "callee"].map(|account| Some(account.into()));
    for filter in [read::Filter { payer, ..Default::default() }, read::Filter { carrier, ..Default::default() }] {
        assert!(!export::export_columns(&filter).contains(&"identity"));
    }
    assert_eq!((seen("acme", "false"), seen("rival", "true")), (None, None));
}

#[test]
fn customer_learns_only_of_its_own_limits_and_transfers() {
    let seen = |field: &str, more: (&str, &str)| {
        let columns = [
            ("final", "true"),
            ("attempt", "2"),
            ("direction", "inbound"),
            ("ingress_account", "acme"),
            ("egress_account", "bolt"),
            ("did_account", "bolt"),
            more,
        ];
        let row: read::RowByColumnName =
            columns.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        ["acme", "bolt"]
            .map(|it| export::customer_row(it, row.clone()).expect("a party").remove(field).unwrap_or_default())
    };
    assert_eq!(seen("reason", ("reason", "no channel free")), ["no channel free", ""]);
    assert_eq!(seen("reason", ("reason", "account limit reached")), ["", "account limit reached"]);
    assert_eq!(seen("reason", ("reason", "no channel free on the carrier's trunk")), ["", ""]);
    assert_eq!(seen("direction", ("ingress_user", "")), ["transferred", "inbound"]);
    assert_eq!(seen("direction", ("ingress_user", "bob")), ["outbound", "inbound"]);
    assert_eq!(seen("direction", ("ingress_trunk", "pbx")), ["outbound", "inbound"]);
}

#[test]
fn several_charges_of_one_account_are_listed() {
    let filter = read::Filter { payer: Some("hotel".into()), ..read::Filter::default() };
    let rows = export_of(&[forwarded_twice(1, "garage"), forwarded_twice(2, "hotel")], &filter);
    assert_eq!(rows[0]["other_charges"], "");
    let charges: Vec<serde_json::Value> = serde_json::from_str(&rows[1]["other_charges"]).expect("JSON");
    assert_eq!(charges.iter().map(|charge| &charge["amount"]).collect::<Vec<_>>(), ["0.500000", "0.060000"]);
    assert!(charges.iter().all(|charge| charge["prefix"] != "" && charge["rate"] != ""), "{charges:?}");
}
