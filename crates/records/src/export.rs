//! Selects the CDR columns of an export for one customer or carrier, so that its amounts add up to that party's
//! charges.
//!
//! The node that answers the request applies this to the rows of all nodes. Nodes of an older release ignore the
//! `payer` and `carrier` filters, so those are checked here again.

use crate::csv_file::COLUMNS;
use crate::read::{Columns, Filter};

/// Columns that reveal nothing about the other party of a call.
const NEUTRAL: [&str; 10] =
    ["id", "call_id", "started", "ringing", "answered", "ended", "duration_ms", "sip_code", "q850", "ended_by"];
/// Further columns of a customer's export. It is an allowlist, so that a new column stays private until it is added.
const CUSTOMER: [&str; 13] = [
    "billed_seconds",
    "ingress_trunk",
    "ingress_account",
    "caller_in",
    "called_in",
    "called_out",
    "sell_rate",
    "sell_amount",
    "currency",
    "ingress_call_id",
    "destination",
    "sell_prefix",
    "payer",
];
/// Further columns of a carrier's export.
const CARRIER: [&str; 9] = [
    "egress_trunk",
    "caller_out",
    "called_out",
    "buy_rate",
    "buy_amount",
    "egress_call_id",
    "buy_billed_seconds",
    "buy_currency",
    "buy_prefix",
];
/// The ingress columns, which are hidden for a call that the customer forwarded. They describe a carrier or another
/// customer, and may include a withheld number.
const INGRESS: [&str; 4] = ["ingress_trunk", "ingress_account", "caller_in", "ingress_call_id"];
const SOLD: [&str; 6] = ["sell_rate", "sell_amount", "currency", "sell_prefix", "exchange_rate", "profit"];
const BOUGHT: [&str; 7] =
    ["buy_rate", "buy_amount", "buy_billed_seconds", "buy_currency", "buy_prefix", "exchange_rate", "profit"];

/// The columns of an export with this filter, in the order of the files.
#[must_use]
pub fn columns(filter: &Filter) -> Vec<&'static str> {
    COLUMNS.into_iter().filter(|column| has_column(filter, column)).collect()
}

fn has_column(filter: &Filter, column: &str) -> bool {
    NEUTRAL.contains(&column)
        || (filter.payer.is_none() || CUSTOMER.contains(&column))
            && (filter.carrier.is_none() || CARRIER.contains(&column))
}

/// The row as an export with this filter shows it; `None` if it belongs to another payer or carrier.
#[must_use]
pub fn row(filter: &Filter, mut row: Columns) -> Option<Columns> {
    let value = |column: &str| row.get(column).map_or("", String::as_str);
    let differs = |wanted: &Option<String>, column| wanted.as_deref().is_some_and(|wanted| wanted != value(column));
    if differs(&filter.payer, "payer") || differs(&filter.carrier, "egress_trunk") {
        return None;
    }
    let caller_pays = value("payer") == value("ingress_account");
    let mut hidden = Vec::new();
    if differs(&filter.account, "payer") {
        hidden.extend(SOLD);
    }
    // Include the buy cost only if the trunk's account is also the one that paid for the call.
    if differs(&filter.trunk, "egress_trunk") && (!caller_pays || value("sell_amount").is_empty()) {
        hidden.extend(BOUGHT);
    }
    if filter.payer.is_some() {
        if !caller_pays {
            hidden.extend(INGRESS);
        }
        // Without its `+`, the number may begin with the carrier's tech prefix.
        if !value("called_out").starts_with('+') {
            hidden.push("called_out");
        }
    }
    row.retain(|column, _| has_column(filter, column));
    row.iter_mut().filter(|(column, _)| hidden.contains(&column.as_str())).for_each(|(_, value)| value.clear());
    Some(row)
}
