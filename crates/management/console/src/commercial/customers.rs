//! The list of customers, and the page of one account.

use super::account::{self, currency};
use super::{amount, customer_url, invoices, page_url};
use crate::list::{Cell, Column, List};
use crate::ui::{self, Tone};
use crate::{Cx, Halt, Reply, row_url, url};
use api::Scope;
use maud::{Markup, html};
use routing::View;
use schema::tables::Term;
use schema::{Account, RowKey};
use std::collections::BTreeSet;

/// Whether an account is more than a vendor, or the seller on invoices.
pub(super) fn is_customer(view: &View, account: &Account) -> bool {
    let (tables, own) = (view.tables(), Term::Account(&account.name));
    account.is_limited()
        || account.sell_deck.is_some()
        || account.plan.is_some()
        || tables.trunks().find(own).any(|trunk| trunk.ingress.as_ref().is_some_and(|ingress| ingress.plan.is_some()))
        || tables.users().find(own).next().is_some()
        || tables.numbers().find(own).next().is_some()
}

pub(super) async fn list(cx: Cx) -> Reply {
    let view = cx.view();
    let tables = view.tables();
    let balances = control::visible::accounts(tables, &cx.tables().ledger(), cx.principal(), |_| true);
    let rows = balances.iter().filter_map(|balance| {
        let row = view.account(&balance.name).filter(|row| is_customer(&view, row))?;
        let deck = row.sell_deck.as_deref();
        Some(vec![
            Cell::text(&balance.name).link(customer_url(&row.name)),
            row.invoice.as_ref().map_or_else(Cell::none, |invoice| Cell::text(&*invoice.name)),
            deck.map_or_else(Cell::none, |deck| Cell::text(deck).link(page_url(&cx, "rates", deck))),
            Cell::count(tables.trunks().find(Term::Account(&row.name)).count() as u64),
            Cell::count(view.users_of_account(&row.name).len() as u64),
            Cell::text(if balance.unfunded { account::UNFUNDED } else { &balance.billing }),
            amount::cell(&balance.spent_today, currency(balance)),
            amount::cell(&balance.balance, currency(balance)),
        ])
    });
    let columns = [
        Column::text("Customer"),
        Column::text("Company").wide_only(),
        Column::text("Prices").wide_only(),
        Column::number("Trunks").wide_only(),
        Column::number("SIP users").wide_only(),
        Column::text("Billing").wide_only(),
        Column::number("Spent today"),
        Column::number("Balance"),
    ];
    let hint = "Add one with its trunk, number and limit. You then get the settings to send to it.";
    let list = List::new("customers", columns).empty("No customers yet", hint).render(&cx, rows)?;
    let actions = html! { @if cx.may(Scope::Tables) { (ui::primary_link("/customers/new", "Add customer")) } };
    cx.page_with("Customers", actions, list)
}

pub(super) async fn show(cx: Cx) -> Reply {
    let (view, balance) = (cx.view(), account::find(&cx, cx.param("name"))?);
    let (name, here) = (&*balance.name, customer_url(&balance.name));
    let row = view.account(name);
    let is_customer = row.is_none_or(|row| is_customer(&view, row));
    let actions = html! {
        (ui::link_button(url("/calls", &[("account", name)]), "Calls"))
        (ui::link_button(url("/profit", &[(if is_customer { "account" } else { "vendor" }, name)]), "Profit"))
        @if row.is_some() && is_customer {
            (ui::link_button(format!("{here}/settings"), "Settings to send"))
            @if cx.may(Scope::Tables) { (ui::link_button(format!("{here}/prices"), "Derive prices")) }
            @if cx.may(Scope::Accounts) { (ui::link_button(format!("{here}/charge"), "Add charge")) }
        }
        @if cx.may(Scope::Accounts) {
            (ui::primary_link(
                format!("{here}/payment{}", if is_customer { "" } else { "?vendor=true" }),
                "Post payment",
            ))
        }
    };
    let add_number = url("/config/new/number", &[("account", name)]);
    let add_number = html! { @if cx.may(Scope::Tables) { (ui::link_button(add_number, "Add number")) } };
    let body = html! {
        (ui::stats(html! {
            @if is_customer { (account::stats(&cx, &balance)) }
            @if let Some(vendor) = &balance.vendor {
                @let note = format!("Today's calls cost {}", amount::text(&vendor.cost_today, currency(&balance)));
                @let tone = if vendor.exhausted { Tone::Bad } else { Tone::Neutral };
                (ui::stat(
                    "Our balance with this vendor",
                    amount::markup(&vendor.balance, currency(&balance)),
                    note,
                    tone,
                ))
            }
        }))
        (ui::columns(html! {
            @if is_customer { (account::spend_chart(&cx, &balance).await) }
            @if let Some(row) = row { (terms(&cx, &view, row, is_customer)) }
        }))
        @if is_customer {
            (ui::columns(html! {
                (account::ledger(&cx, &balance).await?)
                (ui::card_with("Numbers", add_number, numbers(&cx, &view, name)?))
            }))
            (ui::card("Invoices", invoices::of_account(&cx, Some(name)).await?))
        }
    };
    cx.page_with(name, actions, body)
}

fn terms(cx: &Cx, view: &View, account: &Account, is_customer: bool) -> Markup {
    let none = || html! { span.muted { "None" } };
    let deck = |name: &str| html! { a href=(page_url(cx, "rates", name)) { (name) } };
    let plan = |name: &schema::Name| html! { a href=(row_url(&RowKey::Plan(name.clone()))) { (name) } };
    let limit = |limit: u32| html! { @if limit == 0 { span.muted { "Unlimited" } } @else { (limit) } };
    let trunks: Vec<_> = view.tables().trunks().find(Term::Account(&account.name)).collect();
    let bought: BTreeSet<&str> = trunks.iter().filter_map(|trunk| trunk.egress.as_ref()?.buy_deck.as_deref()).collect();
    let trunks = html! {
        @if trunks.is_empty() { (none()) }
        span.row.links { @for trunk in &trunks { a href=(page_url(cx, "trunks", &trunk.name)) { (trunk.name) } } }
    };
    let mut facts = vec![("Company", account.invoice.as_ref().map_or_else(none, |invoice| html! { (invoice.name) }))];
    if is_customer {
        facts.extend([
            ("Prices", account.sell_deck.as_deref().map_or_else(none, deck)),
            ("Routing plan", account.plan.as_ref().map_or_else(none, plan)),
            ("SIP users", html! { (view.users_of_account(&account.name).len()) }),
        ]);
    }
    if !bought.is_empty() {
        facts.push(("Buy decks", html! { span.row.links { @for name in &bought { (deck(name)) } } }));
    }
    facts.extend([
        ("Trunks", trunks),
        ("Channels", limit(account.channels)),
        ("Calls per second", limit(account.cps)),
        ("Time zone", html! { (account.timezone.as_deref().unwrap_or("UTC")) }),
    ]);
    let label = if cx.may(Scope::Tables) { "Edit" } else { "All settings" };
    ui::card_with("Terms", ui::link_button(row_url(&RowKey::Account(account.name.clone())), label), ui::facts(&facts))
}

fn numbers(cx: &Cx, view: &View, account: &str) -> Result<Markup, Halt> {
    let rows = view.tables().numbers().find(Term::Account(account)).map(|row| {
        vec![
            Cell::mono(row.number.to_string()).link(row_url(&RowKey::Number(row.number))),
            Cell::text(row.to.to_string()),
        ]
    });
    let list = List::new("numbers", [Column::text("Number"), Column::text("Destination")]).page_size(10);
    list.empty("No numbers", "This account has no DIDs.").render(cx, rows)
}
