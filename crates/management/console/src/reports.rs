//! A customer's reports on incoming calls, channels and availability, for the staff and the portal alike. Without a
//! customer, the staff see the availability of all.

mod availability;

use crate::chart::{self, Chart, SeriesColour};
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, MenuGroup, Page, Reply, dates, icon};
use api::{Problem, Report, ReportQuery, ReportRow, Scope};
use control::reports::ReportKind;
use maud::{Markup, html};

const CUSTOMER_REPORTS: &[(&str, &str)] = &[
    ("numbers", "Calls by number"),
    ("phones", "Calls by phone"),
    ("channels", "Channels"),
    ("outages", "Availability"),
];
const PROVIDER_REPORTS: &[(&str, &str)] = &[("trunks", "Trunks"), ("customers", "Customers")];

pub(crate) fn pages() -> Vec<Page> {
    vec![Page::get("/reports", page).scope(Scope::Records).menu(MenuGroup::Business, "Reports", icon::CLOCK_ICON)]
}

pub(crate) async fn page(cx: Cx) -> Reply {
    let account = cx.principal().account_filter(cx.value("account").map(str::to_owned))?;
    let range = dates::range(&cx)?;
    let query = ReportQuery { account: account.clone(), ..dates::query(&cx, range) };
    let figures = match (&account, cx.value("report")) {
        (None, chosen) => availability::of_all(&cx, query, chosen == Some("customers")).await,
        (Some(_), Some("outages")) => availability::of_customer(&cx, query).await,
        (Some(_), Some("channels")) => channels(&cx, query, if range.0 == range.1 { "hour" } else { "day" }).await,
        (Some(_), chosen) => incoming(&cx, query, chosen == Some("phones")).await,
    };
    // The controls stay, so that a range with too many calls can be shortened.
    let figures = match figures {
        Err(EarlyReturn::Problem(problem)) if problem.status == 400 => ui::problem(&problem),
        other => other?,
    };
    let choices = if account.is_some() { CUSTOMER_REPORTS } else { PROVIDER_REPORTS };
    let body = html! {
        div.controls { (ui::tabs(&cx, "report", choices)) (dates::tabs(&cx)) }
        (dates::form(&cx, range, &["report", "account"]))
        (figures)
    };
    let named = account.filter(|_| cx.principal().account.is_none());
    cx.page(named.map_or_else(|| "Reports".to_owned(), |name| format!("Reports of {name}")), body)
}

async fn report(cx: &Cx, kind: ReportKind, query: ReportQuery, by: Option<&str>) -> Result<Report, Problem> {
    let query = ReportQuery { by: by.map(str::to_owned), ..query };
    control::reports::report(cx.control(), cx.tables(), cx.principal(), kind, query).await
}

fn count(value: Option<u64>) -> Cell {
    value.map_or_else(Cell::none, Cell::count)
}

/// A figure that should be zero.
fn losses(label: &str, value: Option<u64>, note: &str) -> Markup {
    ui::stat(
        label,
        ui::count(value.unwrap_or(0)),
        note,
        if value > Some(0) { StatusColour::Warn } else { StatusColour::Good },
    )
}

async fn incoming(cx: &Cx, query: ReportQuery, by_user: bool) -> Result<Markup, EarlyReturn> {
    let (by, label) = if by_user { ("user", "Phone") } else { ("did", "Number") };
    let report = report(cx, ReportKind::Incoming, query, Some(by)).await?;
    let total = report.totals.first().cloned().unwrap_or_default();
    let row = |row: &ReportRow| {
        let name = row.did.as_deref().or(row.user.as_deref()).filter(|name| !name.is_empty());
        vec![
            Cell::text(name.unwrap_or("Other destinations")),
            count(row.attempts),
            count(row.answered),
            count(row.missed),
            Cell::number(format!("{:.1}", row.minutes.unwrap_or_default())),
        ]
    };
    let columns = [
        Column::text(label),
        Column::number("Calls"),
        Column::number("Answered").wide_only(),
        Column::number("Missed"),
        Column::number("Minutes").wide_only(),
    ];
    let list = List::new("incoming", columns)
        .sorted_by_descending("Calls")
        .empty("No incoming calls in this period", "A call appears a few seconds after it ends.")
        .render(cx, report.rows.iter().map(row))?;
    let minutes = format!("{:.0} minutes of talk time", total.minutes.unwrap_or_default());
    Ok(html! {
        (dates::incomplete(cx, &report))
        (ui::stats(html! {
            (ui::stat("Incoming calls", ui::count(total.attempts.unwrap_or(0)), "From outside callers", StatusColour::Neutral))
            (ui::stat("Answered", ui::count(total.answered.unwrap_or(0)), minutes, StatusColour::Neutral))
            (losses("Missed", total.missed, "Unanswered, or ended in a menu or announcement"))
        }))
        (ui::card(format!("By {}", label.to_lowercase()), html! {
            @if by_user { p.muted { "A missed call counts for every phone that it was offered to." } }
            (list)
        }))
    })
}

/// The `HH:MM` of a report's local time.
fn time_of_day(time: Option<&str>) -> Option<&str> {
    time?.get(11..16)
}

async fn channels(cx: &Cx, query: ReportQuery, unit: &str) -> Result<Markup, EarlyReturn> {
    let view = cx.view();
    let limit = query.account.as_deref().and_then(|name| view.account(name)).map_or(0, |it| u64::from(it.channels));
    let report = report(cx, ReportKind::Channels, query, Some(unit)).await?;
    let Some(total) = report.totals.first().filter(|_| !report.rows.is_empty()) else {
        let empty = ui::empty("No calls in this period", "A call appears a few seconds after it ends.");
        return Ok(html! { (dates::incomplete(cx, &report)) (empty) });
    };
    let period = |row: &ReportRow| row.day.as_deref().or(time_of_day(row.hour.as_deref())).unwrap_or("").to_owned();
    let chart = Chart::new("Peak concurrent calls", report.rows.iter().map(period).collect())
        .series(
            "Concurrent calls",
            SeriesColour::Series(0),
            report.rows.iter().map(|row| row.peak_calls.map(chart::float)),
        )
        .columns();
    let row = |row: &ReportRow| {
        vec![
            Cell::text(period(row)),
            count(row.attempts),
            count(row.peak_calls),
            count(row.refused),
            time_of_day(row.busy_hour.as_deref()).map_or_else(Cell::none, Cell::text),
            Cell::number(format!("{:.2}", row.erlangs.unwrap_or_default())),
            count(row.channels_needed),
        ]
    };
    let columns = [
        Column::text(ui::capitalised(unit)),
        Column::number("Calls").wide_only(),
        Column::number("Peak"),
        Column::number("Refused"),
        Column::text("Busy hour").wide_only(),
        Column::number("Erlangs").wide_only(),
        Column::number("Needed"),
    ];
    let list = List::new("channels", columns).render(cx, report.rows.iter().map(row))?;
    let (needed, busy_hour) = (total.channels_needed.unwrap_or(0), total.busy_hour.as_deref());
    let tone = if limit > 0 && needed > limit { StatusColour::Warn } else { StatusColour::Neutral };
    let allowed =
        if limit > 0 { format!("The account's limit is {limit}") } else { "Incoming and outgoing".to_owned() };
    let day = busy_hour.and_then(|hour| hour.get(..10)).unwrap_or("");
    let load = format!("{:.2} erlangs on {day}", total.erlangs.unwrap_or_default());
    Ok(html! {
        (dates::incomplete(cx, &report))
        (ui::stats(html! {
            (ui::stat("Peak concurrent calls", ui::count(total.peak_calls.unwrap_or(0)), allowed, StatusColour::Neutral))
            (losses("Refused calls", total.refused, "No channel was free"))
            (ui::stat("Busy hour", time_of_day(busy_hour).unwrap_or(""), load, StatusColour::Neutral))
            (ui::stat("Channels needed", ui::count(needed), "To carry 99 % of that hour's calls (Erlang B)", tone))
        }))
        (ui::card(format!("Peak per {unit} with calls"), chart))
        (ui::card(format!("By {unit}"), list))
    })
}
