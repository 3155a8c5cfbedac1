//! The staff's page of one account: its state, service, limits and invoices.

mod cards;
mod forms;

use crate::commercial::account::{self, currency};
use crate::commercial::{amount, customer_url, invoices};
use crate::pbx::{self, RegisteredPhonesAndTrunks};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, Page, Reply, segment, service_state, url};
use api::{IncidentFilter, Scope};
use maud::{Markup, html};
use schema::{Account, Kind};

pub(crate) fn pages() -> Vec<Page> {
    vec![
        Page::get("/customers/{name}", show).scope(Scope::Records),
        Page::get("/customers/{name}/statement", statement).scope(Scope::Records),
        Page::get("/customers/{name}/limits", forms::limits).scope(Scope::Tables),
        Page::post("/customers/{name}/limits", forms::change_limits),
        Page::get("/customers/{name}/divert", forms::diversion).scope(Scope::Tables),
        Page::post("/customers/{name}/divert", forms::divert),
    ]
}

async fn show(cx: Cx) -> Reply {
    let (view, name) = (cx.view(), cx.param("name"));
    let balance = match account::find(&cx, name) {
        // Earlier releases had the form at this address.
        Err(_) if name == "new" => return cx.redirect("/new/customer", ""),
        found => found?,
    };
    let (row, here) = (view.account(name), customer_url(name));
    let is_customer = row.is_none_or(|row| control::changes::setup::is_customer(view.tables(), row));
    let actions = html! {
        (ui::link_button(url("/calls", &[("account", name)]), "Calls"))
        (ui::link_button(url("/profit", &[(if is_customer { "account" } else { "vendor" }, name)]), "Profit"))
        @if row.is_some() && is_customer {
            (ui::link_button(url("/reports", &[("account", name)]), "Reports"))
            (ui::link_button(format!("{here}/settings"), "Settings to send"))
            @if cx.may(Scope::Accounts) { (ui::link_button(format!("{here}/charge"), "Add charge")) }
        }
        @if cx.may(Scope::Accounts) {
            (ui::primary_link(format!("{here}/payment{}", if is_customer { "" } else { "?vendor=true" }), "Post payment"))
        }
    };
    let body = html! {
        @if let Some(row) = row { (service_state::notices(&cx, row)) }
        (incidents(&cx, name))
        (ui::stats(html! {
            @if is_customer { (account::stats(&cx, &balance)) }
            @if let Some(vendor) = &balance.vendor {
                @let note = format!("Today's calls cost {}", amount::text(&vendor.cost_today, currency(&balance)));
                @let tone = if vendor.exhausted { StatusColour::Bad } else { StatusColour::Neutral };
                (ui::stat("Our balance with this vendor", amount::markup(&vendor.balance, currency(&balance)), note, tone))
            }
        }))
        @if let Some(row) = row { (service(&cx, row, is_customer).await?) }
        @if is_customer {
            (ui::columns(html! { (account::spend_chart(&cx, &balance).await) (account::ledger(&cx, &balance).await?) }))
            @let so_far = ui::link_button(format!("{here}/statement"), "This month's statement");
            (ui::card_with("Invoices", so_far, invoices::of_account(&cx, Some(name)).await?))
        }
    };
    cx.page_with(name, actions, body)
}

async fn statement(cx: Cx) -> Reply {
    let name = cx.param("name");
    account::find(&cx, name)?;
    let body = html! { (invoices::statement(&cx, name).await) (invoices::vendor_statement(&cx, name).await) };
    cx.page_with(name, ui::link_button(customer_url(name), "Open the account"), body)
}

fn incidents(cx: &Cx, account: &str) -> Markup {
    let filter = IncidentFilter { account: Some(account.to_owned()), limit: Some(5), ..IncidentFilter::default() };
    html! {
        @for incident in &control::billing::incidents::list(cx.tables(), &filter).incidents {
            (ui::notice(StatusColour::Bad, html! {
                p {
                    strong { "A fraud incident is open." } " " (ui::sentence(&incident.reason)) " "
                    a href={ "/fraud/accounts/" (segment(account)) } { "Review it" }
                }
            }))
        }
    }
}

async fn service(cx: &Cx, account: &Account, is_customer: bool) -> Result<Markup, EarlyReturn> {
    let registered = RegisteredPhonesAndTrunks::of(cx, Some(&account.name)).await;
    Ok(html! {
        div.columns.wide {
            (cards::terms(cx, account, is_customer))
            (cards::limits(cx, account, is_customer))
            (cards::trunks(cx, &account.name, &registered).await?)
            @if is_customer {
                (cards::numbers(cx, account)?)
                @for kind in [Kind::User, Kind::Group, Kind::Menu, Kind::Queue, Kind::Room, Kind::Announcement] {
                    (pbx::card(cx, kind, &registered)?)
                }
            }
        }
    })
}
