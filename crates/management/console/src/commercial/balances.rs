//! Who is near a spending or channel limit, and what we owe to vendors.

use super::account::{LimitUsage, NEAR_LIMIT_SHARE, credit_usage, currency, percent, share_of};
use super::{amount, customer_url};
use crate::list::{Cell, Column, List};
use crate::operations::trunk_states;
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, Reply};
use api::Scope;
use maud::{Markup, html};
use std::collections::HashMap;

/// A customer with the limits that it is closest to.
struct CustomerLimits<'a> {
    account: &'a api::Account,
    credit: Option<LimitUsage>,
    channels: Option<LimitUsage>,
}

fn share(usage: Option<&LimitUsage>) -> f64 {
    usage.map_or(0.0, |usage| usage.share)
}

/// The fullest channel limit of each account: its own, or that of one of its trunks.
fn channel_usage(trunks: &[api::Trunk]) -> HashMap<&str, LimitUsage> {
    let mut fullest = HashMap::<&str, LimitUsage>::new();
    for trunk in trunks {
        let Some((account, limit)) = trunk.account.as_deref().zip(trunk.channels_limit) else { continue };
        let share = f64::from(trunk.channels_used) / f64::from(limit.max(1));
        if fullest.get(account).is_none_or(|known| known.share < share) {
            fullest.insert(account, LimitUsage { share, text: format!("{} of {limit}", trunk.channels_used) });
        }
    }
    fullest
}

pub(super) async fn page(cx: Cx) -> Reply {
    let (view, (trunks, missing)) = (cx.view(), trunk_states(&cx).await?);
    let accounts =
        control::permissions::visibility::accounts(view.tables(), &cx.tables().ledger(), cx.principal(), |_| true);
    let mut channels = channel_usage(&trunks);
    let mut customers = Vec::new();
    for account in &accounts {
        let row = view.account(&account.name);
        if row.is_none_or(|row| control::changes::setup::is_customer(view.tables(), row)) {
            let credit = credit_usage(account, row.and_then(|row| row.warn_below));
            customers.push(CustomerLimits { account, credit, channels: channels.remove(&*account.name) });
        }
    }
    let urgency = |one: &CustomerLimits<'_>| share(one.credit.as_ref()).max(share(one.channels.as_ref()));
    customers.sort_by(|a, b| urgency(b).total_cmp(&urgency(a)));
    let body = html! {
        (ui::missing(&missing))
        @if let Err(why) = cx.tables().keeps_ledger() { (ui::notice(StatusColour::Warn, why.to_string())) }
        (ui::live_every("limits", 5, html! {
            (stats(&customers))
            (ui::card("Customers, closest to a limit first", customer_list(&cx, &customers)?))
        }))
        (ui::card("Vendors", vendor_list(&cx, &accounts)?))
    };
    cx.page("Balances", body)
}

fn stats(customers: &[CustomerLimits<'_>]) -> Markup {
    let stat = |label: &str, note: &str, tone: StatusColour, counts: fn(&CustomerLimits<'_>) -> bool| {
        let count = customers.iter().filter(|one| counts(one)).count();
        ui::stat(label, count.to_string(), note, if count == 0 { StatusColour::Neutral } else { tone })
    };
    ui::stats(html! {
        (stat("Out of credit", "Their calls are refused", StatusColour::Bad, |one| share(one.credit.as_ref()) >= 1.0))
        (stat("Low on credit", "80 % used, or two days left", StatusColour::Warn, |one| {
            !one.account.unfunded && (NEAR_LIMIT_SHARE..1.0).contains(&share(one.credit.as_ref()))
        }))
        (stat("Short of channels", "80 % or more in use", StatusColour::Warn, |one| share(one.channels.as_ref()) >= NEAR_LIMIT_SHARE))
        (stat("No spending limit", "Nothing stops their calls", StatusColour::Neutral, |one| {
            one.credit.is_none() || one.account.unfunded && one.account.daily_spend_limit.is_none()
        }))
    })
}

fn usage_cell(usage: Option<&LimitUsage>) -> Cell {
    let Some(usage) = usage else { return Cell::none() };
    Cell::markup(&usage.text, ui::meter(usage.share, usage.tone(), &usage.text)).sort_key(usage.share)
}

fn payment_cell(cx: &Cx, account: &str, query: &str) -> Cell {
    let url = format!("{}/payment{query}", customer_url(account));
    let label = format!("Post payment for {account}");
    Cell::markup("", html! { @if cx.may(Scope::Accounts) { a href=(url) aria-label=(label) { "Post payment" } } })
}

fn customer_list(cx: &Cx, customers: &[CustomerLimits<'_>]) -> Result<Markup, EarlyReturn> {
    let columns = [
        Column::text("Customer"),
        Column::text("Billing").wide_only(),
        Column::number("Balance"),
        Column::number("Spent today").wide_only(),
        Column::text("Credit"),
        Column::text("Channels"),
        Column::actions(),
    ];
    let rows = customers.iter().map(|CustomerLimits { account, credit, channels }| {
        vec![
            Cell::text(&account.name).link(customer_url(&account.name)),
            Cell::text(&account.billing),
            amount::cell(&account.balance, currency(account)),
            amount::cell(&account.spent_today, currency(account)),
            usage_cell(credit.as_ref()),
            usage_cell(channels.as_ref()),
            payment_cell(cx, &account.name, ""),
        ]
    });
    List::new("customers", columns).empty("No customers yet", "Add one on the Customers page.").render(cx, rows)
}

fn vendor_list(cx: &Cx, accounts: &[api::Account]) -> Result<Markup, EarlyReturn> {
    let columns = [
        Column::text("Vendor"),
        Column::number("Our balance"),
        Column::number("Cost today").wide_only(),
        Column::text("Credit"),
        Column::actions(),
    ];
    let rows = accounts.iter().filter_map(|account| {
        let vendor = account.vendor.as_ref()?;
        let usage = vendor.credit_limit.as_deref().map(|limit| {
            if vendor.exhausted {
                return LimitUsage { share: 1.0, text: "At the limit: routes skip it".to_owned() };
            }
            let share = share_of(-amount::float(&vendor.balance), amount::float(limit));
            LimitUsage { share, text: format!("{} % of {}", percent(share), amount::text(limit, currency(account))) }
        });
        Some(vec![
            Cell::text(&account.name).link(customer_url(&account.name)),
            amount::cell(&vendor.balance, currency(account)),
            amount::cell(&vendor.cost_today, currency(account)),
            usage_cell(usage.as_ref()),
            payment_cell(cx, &account.name, "?vendor=true"),
        ])
    });
    let hint =
        "An account gets one with the first call to its trunk that has a buy deck. A negative balance is what we owe.";
    List::new("vendors", columns).empty("No vendor balances yet", hint).render(cx, rows)
}
