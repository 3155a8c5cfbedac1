//! The list of customers.

use super::account::{self, currency};
use super::{amount, customer_url, page_url};
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply};
use api::Scope;
use maud::html;
use schema::Account;
use schema::tables::IndexTerm;
use std::collections::BTreeSet;

/// Everything that keeps an account from normal service.
fn state(row: &Account, balance: &api::Account, has_incident: bool) -> Cell {
    let spent = account::credit_usage(balance, None).filter(|usage| usage.share >= 1.0);
    let states = [
        row.suspended.then_some("Suspended"),
        has_incident.then_some("Fraud incident"),
        row.divert.as_ref().map(|_| "Diverted"),
        spent.as_ref().map(|usage| usage.text.as_str()),
    ];
    match states.into_iter().flatten().collect::<Vec<_>>().join(", ").as_str() {
        "" => Cell::badge(StatusColour::Good, "Active"),
        "Diverted" => Cell::badge(StatusColour::Warn, "Diverted"),
        all => Cell::badge(StatusColour::Bad, all),
    }
}

pub(super) async fn list(cx: Cx) -> Reply {
    let view = cx.view();
    let tables = view.tables();
    let balances = control::permissions::visibility::accounts(tables, &cx.tables().ledger(), cx.principal(), |_| true);
    let open = api::IncidentFilter { limit: Some(api::MAX_LISTING_ROWS), ..api::IncidentFilter::default() };
    let suspected: BTreeSet<String> = control::billing::incidents::list(cx.tables(), &open)
        .incidents
        .into_iter()
        .map(|incident| incident.account)
        .collect();
    let rows = balances.iter().filter_map(|balance| {
        let row = view.account(&balance.name).filter(|row| control::changes::setup::is_customer(tables, row))?;
        let deck = row.sell_deck.as_deref();
        Some(vec![
            Cell::text(&balance.name).link(customer_url(&row.name)),
            row.invoice.as_ref().map_or_else(Cell::none, |invoice| Cell::text(&*invoice.name)),
            state(row, balance, suspected.contains(&balance.name)),
            deck.map_or_else(Cell::none, |deck| Cell::text(deck).link(page_url(&cx, "rates", deck))),
            Cell::count(tables.trunks().count(IndexTerm::Account(&row.name)) as u64),
            Cell::count(view.users_of_account(&row.name).len() as u64),
            Cell::text(if balance.unfunded { account::UNFUNDED_WARNING } else { &balance.billing }),
            amount::cell(&balance.spent_today, currency(balance)),
            amount::cell(&balance.balance, currency(balance)),
        ])
    });
    let columns = [
        Column::text("Customer"),
        Column::text("Company").wide_only(),
        Column::text("State"),
        Column::text("Prices").wide_only(),
        Column::number("Trunks").wide_only(),
        Column::number("SIP users").wide_only(),
        Column::text("Billing").wide_only(),
        Column::number("Spent today").wide_only(),
        Column::number("Balance"),
    ];
    let hint = "Add one with its trunk, number and limit. You then get the settings to send to it.";
    let list = List::new("customers", columns).empty("No customers yet", hint).render(&cx, rows)?;
    let actions = html! { @if cx.may(Scope::Tables) { (ui::primary_link("/new/customer", "Add customer")) } };
    cx.page_with("Customers", actions, list)
}
