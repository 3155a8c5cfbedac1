//! The cards for an account's terms, limits, trunks and DIDs.

use crate::commercial::{amount, customer_url, page_url};
use crate::list::{Cell, Column, List};
use crate::pbx::RegisteredPhonesAndTrunks;
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, row_url, segment, test_call, url};
use api::Scope;
use maud::{Markup, html};
use rust_decimal::Decimal;
use schema::tables::IndexTerm;
use schema::{Account, Country, NumberStatus, RowKey, Trunk};
use std::collections::BTreeSet;

fn muted(text: &str) -> Markup {
    html! { span.muted { (text) } }
}

/// The form of a row, or its page for a user who may not edit it.
fn editor(key: &RowKey) -> String {
    url(&row_url(key), &[("edit", "true")])
}

pub(super) fn terms(cx: &Cx, account: &Account, is_customer: bool) -> Markup {
    let (view, name, here, none) = (cx.view(), &*account.name, customer_url(&account.name), || muted("None"));
    let deck = |name: &str| html! { a href=(page_url(cx, "rates", name)) { (name) } };
    let plan = |name: &schema::Name| html! { a href=(row_url(&RowKey::Plan(name.clone()))) { (name) } };
    let trunks = view.tables().trunks().find(IndexTerm::Account(name));
    let bought: BTreeSet<&str> = trunks.filter_map(|trunk| trunk.egress.as_ref()?.buy_deck.as_deref()).collect();
    let mut facts = vec![
        ("Company", account.invoice.as_ref().map_or_else(none, |invoice| html! { (invoice.name) })),
        ("Country", account.country().map_or_else(none, |country| html! { (country.name()) })),
        ("Time zone", html! { (account.timezone.as_deref().unwrap_or("UTC")) }),
    ];
    if is_customer {
        let access = html! {
            span.row.links {
                @if cx.may(Scope::Tables) { a href={ (here) "/self-service" } { "Rights" } }
                @if cx.may(Scope::Tokens) {
                    a href=(url("/logins", &[("role", "customer"), ("account", name)])) { "Logins" }
                    a href=(url("/tokens", &[("account", name)])) { "API keys" }
                }
                a href=(url("/network-test", &[("account", name)])) { "Network tests" }
            }
        };
        if let Some(product) = &account.product {
            facts.push((
                "Product",
                html! { a href=(row_url(&RowKey::Product(product.name.clone()))) { (product.name) } },
            ));
        }
        facts.extend([
            ("Prices", account.sell_deck.as_deref().map_or_else(none, deck)),
            ("Routing plan", account.plan.as_ref().map_or_else(none, plan)),
            ("Portal", access),
        ]);
    }
    if !bought.is_empty() {
        facts.push(("Buy decks", html! { span.row.links { @for name in &bought { (deck(name)) } } }));
    }
    let label = if cx.may(Scope::Tables) { "Edit" } else { "All settings" };
    let actions = html! {
        @if is_customer && cx.may(Scope::Tables) { (ui::link_button(format!("{here}/prices"), "Derive prices")) }
        (ui::link_button(editor(&RowKey::Account(account.name.clone())), label))
    };
    ui::card_with("Terms", actions, ui::facts(&facts))
}

pub(super) fn limits(cx: &Cx, account: &Account, is_customer: bool) -> Markup {
    let (unlimited, fraud) = (|| muted("Unlimited"), format!("/fraud/accounts/{}", segment(&account.name)));
    let count = |limit: u32| {
        if limit == 0 {
            unlimited()
        } else {
            html! { (limit) }
        }
    };
    let money = |limit: Decimal| amount::markup(&limit.to_string(), account.currency.as_str());
    let rate = |limit: Decimal| html! { (limit.to_string()) " " (account.currency.as_str()) };
    let countries = |all: &[Country]| match all.iter().map(|it| it.name()).collect::<Vec<_>>().join(", ").as_str() {
        "" => muted("All"),
        names => html! { (ui::shortened(names, 200)) },
    };
    let mut facts = vec![("Channels", count(account.channels)), ("Calls per second", count(account.cps))];
    let further_limits = [
        ("Burst channels", account.limits.burst_channels),
        ("Inbound channels", account.limits.inbound_channels),
        ("Outbound channels", account.limits.outbound_channels),
        ("Channels per line", account.limits.line_channels),
        ("Channels per number", account.limits.number_channels),
    ];
    facts.extend(further_limits.into_iter().filter(|(_, limit)| *limit > 0).map(|(name, limit)| (name, count(limit))));
    if is_customer {
        facts.extend(account.credit_limit.map(|limit| ("Credit", money(limit))));
        facts.extend([
            ("Daily spend", account.daily_spend_limit.map_or_else(unlimited, money)),
            ("Price per minute", account.max_rate.map_or_else(unlimited, rate)),
            ("Countries", countries(&account.countries)),
        ]);
        if !account.customer_countries.is_empty() {
            facts.push(("Customer's own list", countries(&account.customer_countries)));
        }
        facts.push(("Fraud control", html! { a href=(fraud) { "Spending and incidents" } }));
    }
    let (path, label, tone) = if account.suspended {
        ("resume", "Resume", StatusColour::Neutral)
    } else {
        ("suspend", "Suspend", StatusColour::Bad)
    };
    let actions = html! {
        @if cx.may(Scope::Tables) {
            (ui::action(cx, format!("{fraud}/{path}?from=customer"), label, tone))
            (ui::link_button(format!("{}/limits", customer_url(&account.name)), "Change limits"))
        }
    };
    ui::card_with("Limits", actions, ui::facts(&facts))
}

pub(super) async fn trunks(
    cx: &Cx,
    account: &str,
    registered: &RegisteredPhonesAndTrunks,
) -> Result<Markup, EarlyReturn> {
    let view = cx.view();
    let live = crate::operations::trunk_states(cx).await.map(|(trunks, _)| trunks).unwrap_or_default();
    let rows = view.tables().trunks().find(IndexTerm::Account(account)).map(|trunk| {
        let live = live.iter().find(|live| *live.name == *trunk.name);
        let links = html! {
            span.row {
                @if cx.may(Scope::Tables) && trunk.takes_calls() { a href=(test_call::link(&trunk.name)) { "Test call" } }
                @if cx.may(Scope::Tables) { a href=(editor(&RowKey::Trunk(trunk.name.clone()))) { "Edit" } }
            }
        };
        vec![
            Cell::text(&trunk.name).link(page_url(cx, "trunks", &trunk.name)),
            trunk_state(trunk, live, registered),
            live.map_or_else(Cell::none, |live| Cell::number(live.channels_used)),
            Cell::markup("", links),
        ]
    });
    let columns = [Column::text("Name"), Column::text("State"), Column::number("Calls").wide_only(), Column::actions()];
    let list = List::new("trunks", columns).page_size(10).empty("No trunks", "A trunk connects a PBX or a carrier.");
    let add = ui::link_button(url("/config/new/trunk", &[("account", account)]), "Add trunk");
    Ok(ui::card_with("Trunks", html! { @if cx.may(Scope::Tables) { (add) } }, list.render(cx, rows)?))
}

fn trunk_state(trunk: &Trunk, live: Option<&api::Trunk>, registered: &RegisteredPhonesAndTrunks) -> Cell {
    let down = live.iter().flat_map(|live| &live.gateways).filter(|gateway| gateway.state == "down").count();
    match live {
        _ if trunk.is_disabled(api::now()) => Cell::badge(StatusColour::Warn, "out of service"),
        _ if trunk.ingress.as_ref().is_some_and(|ingress| ingress.registers) => registered.cell(&trunk.name),
        None => Cell::badge(StatusColour::Neutral, "unknown"),
        Some(live) if live.registered == Some(false) => Cell::badge(StatusColour::Bad, "not registered"),
        Some(_) if down == 0 => Cell::badge(StatusColour::Good, "in service"),
        Some(live) if down < live.gateways.len() => Cell::badge(StatusColour::Warn, "partly down"),
        Some(_) => Cell::badge(StatusColour::Bad, "down"),
    }
}

pub(super) fn numbers(cx: &Cx, account: &Account) -> Result<Markup, EarlyReturn> {
    let (view, name) = (cx.view(), &*account.name);
    let rows = view.tables().numbers().find(IndexTerm::Account(name)).map(|row| {
        let to = ui::destination(&row.to.to_string());
        vec![
            Cell::mono(row.number).link(editor(&RowKey::Number(row.number))),
            row.label.as_ref().map_or_else(Cell::none, Cell::text),
            match account.divert {
                _ if row.status != NumberStatus::Active => {
                    Cell::badge(StatusColour::Info, crate::numbers::status_name(row.status))
                }
                Some(_) => Cell::text(format!("Diverted; usually {to}")).tone(StatusColour::Warn),
                None => Cell::text(to),
            },
        ]
    });
    let columns = [Column::text("Number"), Column::text("Label").wide_only(), Column::text("Calls go to")];
    let list = List::new("numbers", columns).searched_briefly().page_size(10);
    let list = list.empty("No numbers", "Add a new one, or assign one from stock.");
    let (own, count) = ([("account", name)], view.tables().numbers().count(IndexTerm::Account(name)));
    let divert = if account.divert.is_some() { "Change or end diversion" } else { "Divert all" };
    let actions = html! {
        @if cx.may(Scope::Tables) {
            (ui::link_button(format!("{}/divert", customer_url(name)), divert))
            (ui::link_button(url("/config/new/number", &own), "Add number"))
        }
    };
    let body = html! {
        (list.render(cx, rows)?)
        p.row.links {
            @if count > 0 { a href=(url("/numbers", &own)) { "All numbers (" (ui::count(count as u64)) ")" } }
            @if cx.may(Scope::Tables) {
                a href=(url("/numbers", &[("status", "free"), ("for", name)])) { "Assign from stock" }
            }
            a href=(url("/ports", &own)) { "Port orders" }
        }
    };
    Ok(ui::card_with("Numbers", actions, body))
}
