//! The settings of a customer's account: its channels, the countries that it can call, blocked callers and notifications.

use super::own_row;
use crate::change::Change;
use crate::commercial::form_card;
use crate::row_form::RowForm;
use crate::ui::{self, Field};
use crate::{Cx, Reply};
use api::Problem;
use ledger::Subscription;
use ledger::credit::Calendar;
use maud::html;
use schema::{Country, FeeUnit, Kind, RowKey};
use serde_json::json;
use std::fmt::Write as _;

pub(super) async fn countries(cx: Cx) -> Reply {
    let view = cx.view();
    let account = view.account(cx.account()?).ok_or_else(|| Problem::new(404, "there is no such account"))?;
    let (home, chosen) = (account.country(), &account.customer_countries);
    let is_offered = |it: &Country| account.countries.is_empty() || account.countries.contains(it) || Some(*it) == home;
    let mut offered: Vec<Country> = Country::all().filter(is_offered).collect();
    offered.sort_by_key(|country| country.name());
    let (first, others): (Vec<_>, Vec<_>) =
        offered.into_iter().partition(|it| chosen.contains(it) || Some(*it) == home);
    let boxes = |countries: &[Country]| {
        html! {
            div.fields {
                @for it in countries { (Field::checkbox(&cx, &it.to_string(), it.name()).value(chosen.contains(it))) }
            }
        }
    };
    let state = match (chosen.is_empty(), account.countries.is_empty()) {
        (true, true) => "You can call all countries.",
        (true, false) => "You can call all the countries below. Ask your provider for others.",
        (false, _) => "You can call only the ticked countries. Untick all to lift that restriction.",
    };
    let fields = html! {
        (ui::etag(&cx, &RowKey::Account(account.name.clone())))
        p { strong { (state) } }
        p.muted {
            "Tick the countries that you call, so that a thief with one of your passwords can call no others. "
            "Emergency calls" @if home.is_some() { " and calls within your own country" } " always work."
        }
        (boxes(&first))
        @if others.len() > 30 { (ui::more(&cx, "Choose more countries", boxes(&others))) } @else { (boxes(&others)) }
    };
    cx.page("Allowed countries", form_card(&cx, "Preview", fields))
}

pub(super) async fn change_countries(cx: Cx) -> Reply {
    let ticked: Vec<String> = Country::all().map(|it| it.to_string()).filter(|code| cx.value(code).is_some()).collect();
    let (key, patch) = (own_row(&cx, Kind::Account, cx.account()?)?.key, json!({ "customer_countries": ticked }));
    Change::new("Change the allowed countries").patch(key, patch, cx.value("etag")).commit(&cx).await?;
    cx.redirect(cx.path(), "The allowed countries are changed.")
}

pub(super) async fn channels(cx: Cx) -> Reply {
    let view = cx.view();
    let account = view.account(cx.account()?).ok_or_else(|| Problem::new(404, "there is no such account"))?;
    let (rights, today) = (account.rights(), Calendar::of(account.timezone.as_deref()).day(api::now()));
    let mut hint = format!("Concurrent calls, from {} to {}.", rights.min_channels.max(1), rights.max_channels);
    for fee in Subscription::of(view.tables(), account).lines.iter().filter(|fee| fee.per == FeeUnit::Channel) {
        let price = ledger::shown(fee.price_on(today), Some(account.currency));
        let _ = write!(hint, " Each costs {price} {} a {}, pro rata.", account.currency, fee.every);
    }
    let fields = html! {
        (ui::etag(&cx, &RowKey::Account(account.name.clone())))
        @if let Some(product) = &account.product { p { "Your product is " strong { (product.name) } "." } }
        (Field::number(&cx, "channels", "Channels").value(account.channels).required().hint(hint))
    };
    cx.page("Channels", form_card(&cx, "Preview", fields))
}

pub(super) async fn change_channels(cx: Cx) -> Reply {
    cx.required("channels")?;
    let (key, patch) = (RowKey::Account(cx.account()?.into()), json!({ "channels": cx.parsed::<u32>("channels")? }));
    Change::new("Change the channels").patch(key, patch, cx.value("etag")).commit(&cx).await?;
    cx.redirect(cx.path(), "The channels are changed.")
}

pub(super) async fn blocked_callers(cx: Cx) -> Reply {
    let view = cx.view();
    let account = view.account(cx.account()?).ok_or_else(|| Problem::new(404, "there is no such account"))?;
    let blocked: Vec<String> = account.blocked_callers.iter().map(|prefix| format!("+{prefix}")).collect();
    let hint = "One per line, with + and the country code. A beginning such as +4470 blocks all numbers that have it.";
    let fields = html! {
        (ui::etag(&cx, &RowKey::Account(account.name.clone())))
        (Field::area(&cx, "blocked_callers", "Reject calls from").value(blocked.join("\n")).hint(hint))
    };
    cx.page("Blocked callers", form_card(&cx, "Save", fields))
}

pub(super) async fn change_blocked_callers(cx: Cx) -> Reply {
    let mut prefixes = Vec::new();
    for line in cx.lines("blocked_callers") {
        let Some(digits) = line.strip_prefix('+') else {
            let problem = Problem::new(422, format!("`{line}` has no country code")).field("blocked_callers");
            return Err(problem.hint("write it like +441632960001").into());
        };
        prefixes.push(digits.replace("(0)", "").replace([' ', '-', '(', ')', '/'], ""));
    }
    let (key, patch) = (RowKey::Account(cx.account()?.into()), json!({ "blocked_callers": prefixes }));
    Change::new("Change the blocked callers").patch(key, patch, cx.value("etag")).apply(&cx).await?;
    cx.redirect(cx.path(), "The blocked callers are changed.")
}

fn notification_form(cx: &Cx) -> Result<RowForm, Problem> {
    Ok(RowForm::edit(cx, &RowKey::Account(cx.account()?.into()))?.only(&["email", "warn_below"]))
}

pub(super) async fn notifications(cx: Cx) -> Reply {
    cx.page("Notifications", form_card(&cx, "Save", notification_form(&cx)?.fields(&cx)))
}

pub(super) async fn change_notifications(cx: Cx) -> Reply {
    notification_form(&cx)?.change(&cx, "Change the notifications")?.apply(&cx).await?;
    cx.redirect(cx.path(), "The notifications are changed.")
}
