//! Selects the CDR columns of an export for one customer or carrier, so that its amounts add up to that party's
//! charges.
//!
//! The node that answers the request applies this to the rows of all nodes. Nodes of an older release ignore the
//! `payer` and `carrier` filters, so those are checked here again.

use crate::csv_cell::csv_cell;
use crate::csv_file::COLUMNS;
use crate::other_charges::{self, OtherCharge};
use crate::read::{Filter, RowByColumnName};
use cdr::{Cdr, Column, ColumnAudience, ColumnTopic};
use rating::ChargeRole;
use rust_decimal::Decimal;

/// The columns of an export with this filter, in the order of the files.
#[must_use]
pub fn export_columns(filter: &Filter) -> Vec<&'static str> {
    COLUMNS.into_iter().filter(|column| has_column(filter, column)).collect()
}

/// A column of a later release is shown only to the provider.
fn audience_of(name: &str) -> ColumnAudience {
    Column::named(name).map_or(ColumnAudience::Provider, Column::audience)
}

fn has_column(filter: &Filter, name: &str) -> bool {
    let is_for_customer = filter.payer.is_some();
    let is_for_carrier = filter.carrier.is_some();
    match audience_of(name) {
        ColumnAudience::Provider => !is_for_customer && !is_for_carrier,
        ColumnAudience::Customer => !is_for_carrier,
        ColumnAudience::Carrier => !is_for_customer,
        ColumnAudience::CustomerAndCarrier | ColumnAudience::AnyParty => true,
    }
}

fn columns_about(topics: &[ColumnTopic]) -> impl Iterator<Item = &'static str> {
    Column::ALL.into_iter().filter(|column| topics.contains(&column.topic())).map(Column::name)
}

/// Moves an account's entries of `other_charges` into the sell columns, so that `sell_amount` is all that it paid for
/// the row, and drops the entries of other accounts. A customer does not learn where another account forwarded its
/// call.
fn show_charges_of(account: &str, row: &mut RowByColumnName, is_for_customer: bool) {
    let others = row.get_mut(other_charges::OTHER_CHARGES_COLUMN).map(std::mem::take).unwrap_or_default();
    let charges = other_charges::paid_by(&others, account);
    let Some(first) = charges.first() else { return };
    let is_payer = row.get("payer").is_some_and(|payer| payer == account);
    let sold = row.get("sell_amount").filter(|amount| is_payer && !amount.is_empty());
    let is_single = charges.len() == 1 && sold.is_none();
    let amounts = charges.iter().map(|charge| &charge.amount).chain(sold);
    let total = amounts.filter_map(|amount| amount.parse().ok()).fold(Decimal::ZERO, Decimal::saturating_add);
    // No one rate explains the sum of several charges, so they are listed.
    let all = charges.iter().cloned().chain(sold.map(|_| sold_charge(row)));
    let all: Vec<_> = all.map(|charge| OtherCharge { deck: String::new(), terms: None, ..charge }).collect();
    let listed = if is_single { String::new() } else { serde_json::to_string(&all).unwrap_or_default() };
    let of_single = |value: &str| if is_single { value.to_owned() } else { String::new() };
    let columns = [
        ("payer", account.to_owned()),
        (other_charges::OTHER_CHARGES_COLUMN, listed),
        ("sell_amount", total.to_string()),
        ("currency", first.currency.clone()),
        ("billed_seconds", first.billed_seconds.to_string()),
        ("destination", csv_cell(&first.destination).into_owned()),
        ("sell_destination", csv_cell(&first.destination).into_owned()),
        ("sell_rate", of_single(&first.rate)),
        ("sell_prefix", of_single(&first.prefix)),
        ("payer_role", first.role.clone()),
        ("sell_increments", of_single(&first.increments)),
        ("sell_connect_fee", of_single(&first.connect_fee)),
        ("sell_deck", String::new()),
        ("sell_terms", String::new()),
        ("exchange_rate", String::new()),
        ("profit", String::new()),
    ];
    let called = is_for_customer.then(|| ("called_out", csv_cell(&first.number).into_owned()));
    row.extend(columns.into_iter().chain(called).map(|(column, value)| (column.to_owned(), value)));
}

/// The charge in a row's sell columns.
fn sold_charge(row: &RowByColumnName) -> OtherCharge {
    let value = |column: &str| row.get(column).cloned().unwrap_or_default();
    OtherCharge {
        role: value("payer_role"),
        account: value("payer"),
        number: value("called_e164"),
        deck: String::new(),
        prefix: value("sell_prefix"),
        destination: value("sell_destination"),
        rate: value("sell_rate"),
        billed_seconds: value("billed_seconds").parse().unwrap_or_default(),
        amount: value("sell_amount"),
        currency: value("currency"),
        increments: value("sell_increments"),
        connect_fee: value("sell_connect_fee"),
        terms: None,
    }
}

/// The row as an export with this filter shows it; `None` if it belongs to another payer or carrier.
#[must_use]
pub fn export_row(filter: &Filter, mut row: RowByColumnName) -> Option<RowByColumnName> {
    if let Some(account) = filter.payer.as_ref().or(filter.account.as_ref()) {
        show_charges_of(account, &mut row, filter.payer.is_some());
    }
    let value = |column: &str| row.get(column).map_or("", String::as_str);
    let differs = |wanted: &Option<String>, column| wanted.as_deref().is_some_and(|wanted| wanted != value(column));
    if differs(&filter.payer, "payer") || differs(&filter.carrier, "egress_trunk") {
        return None;
    }
    let caller_pays = value("payer") == value("ingress_account");
    let mut hidden = Vec::new();
    if differs(&filter.account, "payer") {
        hidden.extend(columns_about(&[ColumnTopic::SellPrice, ColumnTopic::Margin]));
    }
    // Include the buy cost only if the trunk's account is also the one that paid for the call.
    if differs(&filter.trunk, "egress_trunk") && (!caller_pays || value("sell_amount").is_empty()) {
        hidden.extend(columns_about(&[ColumnTopic::BuyPrice, ColumnTopic::Margin]));
    }
    if filter.payer.is_some() {
        if !caller_pays {
            hidden.extend(columns_about(&[ColumnTopic::Ingress]));
        }
        // The name then comes from the carrier's deck. Rows of older releases lack the column that tells.
        if row.get("sell_destination").is_some_and(String::is_empty) {
            hidden.push("destination");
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

/// Reduces a CDR row to what `account` may see in its call history; `None` if the call does not involve that account.
/// If the account pays for the call, the row appears as in a customer's export. For any other call from or to the
/// account, the row shows only the account's own side and no amounts.
#[must_use]
pub fn customer_row(account: &str, columns: RowByColumnName) -> Option<RowByColumnName> {
    let whole = Cdr::from_map(&columns);
    let mut shown = own_side(account, columns, whole.incoming(account).is_some())?;
    let fields = call_log_fields(account, &whole).into_iter().chain(resold_call_fields(account, &whole));
    let known = fields.filter(|(_, value)| !value.is_empty());
    shown.extend(known.map(|(name, value)| (name.to_owned(), value)));
    Some(shown)
}

/// What a call log needs beyond the columns of an export, from the account's point of view. A caller must not learn
/// that the number it dialled is hosted here, or forwarded.
fn call_log_fields(account: &str, row: &Cdr) -> Vec<(&'static str, String)> {
    let own = |owner: Column, column: Column| if row.get(owner) == account { row.get(column) } else { "" };
    let forwarding = row.charges().into_iter().find(|it| it.account == account && it.role.name() == "forwarder");
    let did = row.incoming_did(account);
    // Only the leg of a phone's transfer comes from neither a trunk nor a user.
    let is_transfer = row.integer(Column::Attempt).is_some_and(|attempt| attempt > 1)
        && !row.get(Column::Direction).is_empty()
        && [Column::IngressTrunk, Column::IngressUser].iter().all(|column| row.get(*column).is_empty());
    // Other reasons may describe a carrier or another account.
    let own_limit = match row.get(Column::Reason) {
        "no channel free" => own(Column::IngressAccount, Column::Reason),
        "account limit reached" if row.get(Column::DidAccount) == account => own(Column::EgressAccount, Column::Reason),
        _ => "",
    };
    let direction = match [Column::IngressAccount, Column::EgressAccount].map(|side| row.get(side) == account) {
        [true, _] if is_transfer => "transferred",
        _ if forwarding.is_some() => "forwarded",
        [true, true] => "internal",
        [true, false] => "outbound",
        [false, _] => "inbound",
    };
    let missed = row.incoming(account).map(|call| call.is_missed.to_string()).unwrap_or_default();
    let target = forwarding.map(|charge| csv_cell(&charge.number).into_owned()).unwrap_or_default();
    let fields = [
        ("direction", direction),
        ("did", did.unwrap_or_default()),
        // The other columns have the caller's number even if it is withheld.
        ("caller_in", did.map_or("", |_| own(Column::DidAccount, Column::CallerShown))),
        ("missed", missed.as_str()),
        ("reason", own_limit),
        ("called_e164", target.as_str()),
        ("ingress_user", own(Column::IngressAccount, Column::IngressUser)),
        ("egress_user", own(Column::EgressAccount, Column::EgressUser)),
    ];
    let audio = [Column::SilentSide, Column::SilentMs, Column::AudioFault, Column::AudioDiagnosis];
    let audio = audio.map(|column| (column.name(), row.get(column)));
    fields.into_iter().chain(audio).map(|(name, value)| (name, value.to_owned())).collect()
}

/// What a reseller's call log shows of a call that it pays for: the direction, and the customer if the row leaves no
/// doubt about it.
fn resold_call_fields(reseller: &str, row: &Cdr) -> Vec<(&'static str, String)> {
    let charges: Vec<_> = row.charges().collect();
    let Some(resale) = charges.iter().find(|charge| charge.account == reseller && charge.role == ChargeRole::Reseller)
    else {
        return Vec::new();
    };
    let mut sales = charges.iter().filter(|charge| {
        matches!(charge.role, ChargeRole::Caller | ChargeRole::Forwarder) && charge.number == resale.number
    });
    let (Some(sale), None) = (sales.next(), sales.next()) else { return vec![("direction", "outbound".to_owned())] };
    let mut fields = vec![("customer", sale.account.clone())];
    if sale.role == ChargeRole::Caller && sale.account == row.get(Column::IngressAccount) {
        fields.push(("direction", "outbound".to_owned()));
        fields.push(("caller_in", row.get(Column::CallerIn).to_owned()));
    } else {
        fields.push(("direction", "forwarded".to_owned()));
    }
    fields
}

fn own_side(account: &str, mut columns: RowByColumnName, is_incoming: bool) -> Option<RowByColumnName> {
    let filter = Filter { payer: Some(account.to_owned()), ..Filter::default() };
    if let Some(charged) = export_row(&filter, columns.clone()) {
        return Some(charged);
    }
    let is = |column: &str, value: &str| columns.get(column).is_some_and(|found| found == value);
    // Earlier attempts would show how our carriers respond.
    let own: &[&str] = if is("ingress_account", account) && is("final", "true") {
        &["ingress_trunk", "ingress_account", "caller_in", "called_in", "ingress_call_id"]
    } else if is("egress_account", account) {
        &["called_out"]
    } else if is_incoming {
        &[]
    } else {
        return None;
    };
    columns.retain(|column, _| has_column(&filter, column));
    let is_shown = |column: &str| audience_of(column) == ColumnAudience::AnyParty || own.contains(&column);
    columns.iter_mut().filter(|(column, _)| !is_shown(column)).for_each(|(_, value)| value.clear());
    Some(columns)
}
