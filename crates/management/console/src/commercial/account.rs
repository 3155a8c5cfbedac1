//! An account's balance, limits, spend and ledger, as its own customer and the staff see them.

use super::amount;
use crate::chart::{Chart, SeriesColour};
use crate::list::{Cell, Column, List, MAX_LOADED_LIST_ROWS};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn};
use api::{Problem, ReportQuery};
use control::reports::ReportKind;
use jiff::ToSpan as _;
use ledger::credit::Day;
use maud::{Markup, html};

/// The share of a limit from which an account counts as near it.
pub(super) const NEAR_LIMIT_SHARE: f64 = 0.8;
/// A balance that lasts this many hours at today's spending rate counts as [`NEAR_LIMIT_SHARE`] its limit.
const LOW_BALANCE_HOURS_LEFT: f64 = 48.0;
/// The warning for a prepaid account that has had neither an opening balance nor a payment.
pub(super) const UNFUNDED_WARNING: &str = "No balance: unlimited credit";
/// The days of the spend chart.
const SPEND_CHART_DAYS: i64 = 30;

/// How much of one of its limits an account uses.
#[derive(Debug, PartialEq)]
pub(super) struct LimitUsage {
    /// From 1 on, calls are refused.
    pub(super) share: f64,
    pub(super) text: String,
}

impl LimitUsage {
    pub(super) fn tone(&self) -> StatusColour {
        match self.share {
            1.0.. => StatusColour::Bad,
            NEAR_LIMIT_SHARE.. => StatusColour::Warn,
            _ => StatusColour::Good,
        }
    }
}

/// The share of a limit that is used, from 0 to 1. A limit of 0 is reached at once.
pub(super) fn share_of(used: f64, limit: f64) -> f64 {
    match () {
        () if used >= limit => 1.0,
        () if used > 0.0 => used / limit,
        () => 0.0,
    }
}

/// Rounded down, so that 100 means that the limit is reached.
pub(super) fn percent(share: f64) -> f64 {
    (share * 100.0).floor()
}

/// The spending limit that an account is closest to; `None` if it has none.
pub(super) fn credit_usage(account: &api::Account, warn_below: Option<rust_decimal::Decimal>) -> Option<LimitUsage> {
    let (balance, mut usages) = (amount::float(&account.balance), Vec::new());
    let tax = account.tax_reserve.as_deref().unwrap_or("0");
    let undue_fees = account.undue_fees.as_deref().unwrap_or("0");
    let mut of_limit = |used: f64, limit: &Option<String>, name: &str| {
        let Some(limit) = limit.as_deref().map(amount::float) else { return };
        let share = share_of(used, limit);
        let text = if share >= 1.0 { format!("At its {name}") } else { format!("{} % of {name}", percent(share)) };
        usages.push(LimitUsage { share, text });
    };
    of_limit(amount::float(&account.spent_today), &account.daily_spend_limit, "daily limit");
    if account.billing != "prepaid" {
        of_limit(-balance - amount::float(undue_fees), &account.credit_limit, "credit limit");
    } else if account.unfunded {
        // No balance limits its calls, so none runs out either.
        usages.retain(|daily| daily.share >= 1.0);
        return usages
            .pop()
            .or_else(|| Some(LimitUsage { share: NEAR_LIMIT_SHARE, text: UNFUNDED_WARNING.to_owned() }));
    } else if balance > amount::float(tax) {
        usages.push(LimitUsage { share: 0.0, text: "In credit".to_owned() });
    } else {
        usages.push(LimitUsage { share: 1.0, text: "Out of credit".to_owned() });
    }
    if let Some(hours) = account.lasts_hours {
        let share = (1.0 - (1.0 - NEAR_LIMIT_SHARE) * crate::chart::float(hours) / LOW_BALANCE_HOURS_LEFT).min(0.99);
        let time = match hours {
            0 => "within an hour".to_owned(),
            1..=48 => format!("in {hours} h"),
            _ => format!("in {} days", hours / 24),
        };
        usages.push(LimitUsage { share, text: format!("Runs out {time}") });
    }
    let watched_balance = amount::decimal(&account.balance) - amount::decimal(tax) + amount::decimal(undue_fees);
    if warn_below.is_some_and(|threshold| watched_balance < threshold) {
        usages.push(LimitUsage { share: NEAR_LIMIT_SHARE, text: "Low balance".to_owned() });
    }
    usages.into_iter().max_by(|a, b| a.share.total_cmp(&b.share))
}

/// The balance of an account that the viewer may see.
pub(crate) fn find(cx: &Cx, name: &str) -> Result<api::Account, Problem> {
    let view = cx.view();
    let mut found =
        control::permissions::visibility::accounts(view.tables(), &cx.tables().ledger(), cx.principal(), |it| {
            it == name
        });
    found.pop().ok_or_else(|| Problem::new(404, format!("there is no account `{name}`")))
}

/// The balance of an account that the viewer may bill.
pub(crate) fn find_billed(cx: &Cx, name: &str) -> Result<api::Account, Problem> {
    control::resellers::require_seller_of(cx.view().tables(), cx.principal(), name)?;
    find(cx, name)
}

pub(crate) fn currency(account: &api::Account) -> &str {
    account.currency.as_deref().unwrap_or_default()
}

/// The tiles for the balance, today's spend, the fees and each bundle.
pub(crate) fn stats(cx: &Cx, account: &api::Account) -> Markup {
    let currency = currency(account);
    let usage = credit_usage(account, cx.view().account(&account.name).and_then(|row| row.warn_below));
    let limit = |name: &str, limit: &Option<String>| match limit {
        Some(limit) => format!("The {name} is {}", amount::text(limit, currency)),
        None => format!("No {name}"),
    };
    let terms = match &*account.billing {
        "prepaid" => "Prepaid".to_owned(),
        "removed" => "The account was deleted".to_owned(),
        _ => limit("credit limit", &account.credit_limit),
    };
    let daily = limit("daily limit", &account.daily_spend_limit);
    html! {
        (ui::stat("Balance", amount::markup(&account.balance, currency), terms, StatusColour::Neutral))
        @if let Some(limit) = account.credit_limit.as_deref().filter(|_| account.billing == "postpaid") {
            @let undue_fees = amount::decimal(account.undue_fees.as_deref().unwrap_or("0"));
            @let left = amount::decimal(limit).saturating_add(amount::decimal(&account.balance) + undue_fees).to_string();
            (ui::stat("Credit left", amount::markup(&left, currency), "Live calls are not counted yet", StatusColour::Neutral))
        }
        @if let Some(fees) = &account.undue_fees {
            (ui::stat("Fees not yet due", amount::markup(fees, currency), "In the balance, but they use no credit", StatusColour::Neutral))
        }
        @if let Some(fees) = &account.yearly_fees {
            (ui::stat("Yearly fees", amount::markup(fees, currency), "Charged in advance", StatusColour::Neutral))
        }
        @if let Some(tax) = &account.tax_reserve {
            (ui::stat("Reserved for tax", amount::markup(tax, currency), "Calls cannot spend it", StatusColour::Neutral))
        }
        (ui::stat("Spent today", amount::markup(&account.spent_today, currency), daily, StatusColour::Neutral))
        // The portal does not invite the customer to use that credit.
        @if account.unfunded && cx.principal().account.as_ref() != Some(&account.name) {
            (ui::stat("Warning", html! { span.words { (UNFUNDED_WARNING) } }, "Post a payment, or set the balance to 0", StatusColour::Warn))
        }
        @if let Some(usage) = usage.filter(|usage| usage.share >= NEAR_LIMIT_SHARE && usage.text != UNFUNDED_WARNING) {
            @let note = if usage.share >= 1.0 { "Chargeable calls are refused" } else { "Calls stop at the limit" };
            (ui::stat("Warning", html! { span.words { (usage.text) } }, note, usage.tone()))
        }
        @if let Some(fees) = &account.monthly_fees {
            (ui::stat("Monthly fees", amount::markup(fees, currency), "Charged in advance", StatusColour::Neutral))
        }
        @for bundle in &account.bundle_usage {
            @let note = format!("of {} minutes left this month", ui::count(bundle.minutes.into()));
            (ui::stat(format!("Bundle {}", bundle.name), ui::count(bundle.left_seconds / 60), note, StatusColour::Neutral))
        }
    }
}

/// A card with the call charges per day. It explains a failure of the CDR store, so that the balance stays visible.
pub(crate) async fn spend_chart(cx: &Cx, account: &api::Account) -> Markup {
    let view = cx.view();
    let zone = view.account(&account.name).and_then(|row| row.timezone.as_deref()).unwrap_or("UTC");
    let now = cx.local(api::now());
    let first = now.in_tz(zone).unwrap_or(now).date().saturating_sub((SPEND_CHART_DAYS - 1).days());
    let query = ReportQuery {
        by: Some("day".to_owned()),
        since: Some(first.to_string()),
        account: Some(account.name.clone()),
        ..ReportQuery::default()
    };
    let body = match control::reports::report(cx.control(), cx.tables(), cx.principal(), ReportKind::Spend, query).await
    {
        Err(problem) => ui::problem(&problem),
        Ok(report) if report.rows.is_empty() => ui::empty("No charged calls", "Charges appear here when calls end."),
        Ok(report) => {
            let days: Vec<_> = (0..SPEND_CHART_DAYS).map(|day| first.saturating_add(day.days())).collect();
            let spend = days.iter().map(|day| {
                let day = Some(day.to_string());
                let row = report.rows.iter().find(|row| row.day == day && row.currency == account.currency);
                row.and_then(|row| row.spend.as_deref()).map_or(0.0, amount::float)
            });
            Chart::new("Call charges per day", days.iter().map(|day| day.strftime("%-d %b").to_string()).collect())
                .series("Charges", SeriesColour::Series(0), spend)
                .unit(format!(" {}", currency(account)))
                .columns()
        }
    };
    ui::card("Call charges, last 30 days", body)
}

/// A card with the changes of the balance other than calls.
pub(crate) async fn ledger(cx: &Cx, account: &api::Account) -> Result<Markup, EarlyReturn> {
    // The store reads all of an account's entries for any limit. One too many shows the list that it is incomplete.
    let entries = cx.tables().entries(&account.name, Day(0)..Day(i32::MAX), None, MAX_LOADED_LIST_ROWS + 1).await?;
    let rows = entries.iter().map(|entry| {
        let entry = control::billing::ledger_entries::entry(entry, currency(account).parse().ok());
        let details: Vec<_> =
            [Some(entry.name), entry.reason].into_iter().flatten().filter(|it| !it.is_empty()).collect();
        vec![
            Cell::text(&entry.date),
            Cell::badge(
                if entry.kind == "payment" { StatusColour::Good } else { StatusColour::Neutral },
                entry.kind.replace('_', " "),
            ),
            Cell::text(details.join(": ")),
            amount::cell(&entry.amount, currency(account)),
        ]
    });
    let columns = [Column::text("Date"), Column::text("Kind"), Column::text("Reference"), Column::number("Amount")];
    let list = List::new("ledger", columns)
        .page_size(10)
        .empty("No payments or fees yet", "Everything that changes the balance, other than calls, appears here.");
    Ok(ui::card("Payments and fees", list.render(cx, rows)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_closest_limit_is_reported() {
        let usage = |billing: &str, balance: &str, limits: [Option<&str>; 2], lasts_hours| {
            let [credit_limit, daily_spend_limit] = limits.map(|limit| limit.map(str::to_owned));
            let (billing, balance, spent_today) = (billing.to_owned(), balance.to_owned(), "9".to_owned());
            let account = api::Account {
                billing,
                balance,
                spent_today,
                lasts_hours,
                credit_limit,
                daily_spend_limit,
                ..api::Account::default()
            };
            credit_usage(&account, None).map(|usage| (usage.text, usage.share >= NEAR_LIMIT_SHARE))
        };
        let is = |text: &str, is_near| Some((text.to_owned(), is_near));
        assert_eq!(usage("postpaid", "-500", [None, None], None), None);
        assert_eq!(usage("postpaid", "-50", [Some("100"), None], None), is("50 % of credit limit", false));
        assert_eq!(usage("postpaid", "-50", [Some("100"), Some("10")], None), is("90 % of daily limit", true));
        assert_eq!(usage("postpaid", "0", [Some("100"), None], None), is("0 % of credit limit", false));
        assert_eq!(usage("postpaid", "0", [Some("0"), None], None), is("At its credit limit", true));
        assert_eq!(usage("postpaid", "5", [Some("0"), None], None), is("0 % of credit limit", false));
        assert_eq!(usage("prepaid", "20", [None, None], Some(5)), is("Runs out in 5 h", true));
        assert_eq!(usage("prepaid", "900", [None, None], Some(2_400)), is("In credit", false));
        assert_eq!(usage("prepaid", "0", [None, None], Some(0)), is("Out of credit", true));
    }
}
