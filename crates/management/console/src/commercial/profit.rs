//! Revenue, cost and profit by customer, vendor and destination. Each row narrows the report, or lists its calls.

use super::amount;
use crate::chart::{self, Chart, RankingBar, SeriesColour};
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, Reply, dates, url};
use api::{Problem, Report, ReportQuery, ReportRow};
use control::reports::ReportKind;
use jiff::ToSpan as _;
use jiff::civil::Date;
use maud::{Markup, html};

/// The parameter and label of each dimension.
const PROFIT_REPORT_DIMENSIONS: [(&str, &str); 3] =
    [("account", "Customer"), ("vendor", "Vendor"), ("destination", "Destination")];
/// The rows of the ranking.
const PROFIT_RANKING_ROWS: usize = 8;
/// The longest range that the chart shows by day.
const MAX_DAILY_CHART_DAYS: usize = 92;

fn key<'r>(row: &'r ReportRow, dimension: &str) -> &'r str {
    let value = match dimension {
        "account" => &row.account,
        "vendor" => &row.vendor,
        _ => &row.destination,
    };
    value.as_deref().unwrap_or_default()
}

fn float(amount: Option<&String>) -> f64 {
    amount.map_or(0.0, |amount| amount::float(amount))
}

async fn report(cx: &Cx, range: (Date, Date), by: &str) -> Result<Report, Problem> {
    let filter = |name: &str| cx.value(name).map(str::to_owned);
    let query = ReportQuery {
        by: Some(by.to_owned()),
        account: filter("account"),
        vendor: filter("vendor"),
        destination: filter("destination"),
        ..dates::query(cx, range)
    };
    control::reports::report(cx.control(), cx.tables(), cx.principal(), ReportKind::Profit, query).await
}

pub(super) async fn page(cx: Cx) -> Reply {
    let range = dates::range(&cx)?;
    // Grouping by a dimension that is filtered would give one row.
    let mut open: Vec<_> = PROFIT_REPORT_DIMENSIONS.into_iter().filter(|(name, _)| cx.value(name).is_none()).collect();
    // The store has daily sums of a customer or vendor by destination, but reads CDRs for a customer by vendor.
    if open.len() < PROFIT_REPORT_DIMENSIONS.len() {
        open.sort_by_key(|(name, _)| *name != "destination");
    }
    if open.is_empty() {
        open.push(PROFIT_REPORT_DIMENSIONS[2]);
    }
    let by = open.iter().copied().find(|(name, _)| cx.value("by") == Some(name)).unwrap_or(open[0]);
    let unit = match range.0.series(1.day()).take_while(|day| *day <= range.1).take(MAX_DAILY_CHART_DAYS + 1).count() {
        0 | 1 => "hour",
        2..=MAX_DAILY_CHART_DAYS => "day",
        _ => "month",
    };
    let (mut groups, course) = tokio::try_join!(report(&cx, range, by.0), report(&cx, range, unit))?;
    groups.totals.sort_by(|a, b| float(b.revenue.as_ref()).total_cmp(&float(a.revenue.as_ref())));
    groups.rows.sort_by(|a, b| float(b.profit.as_ref()).total_cmp(&float(a.profit.as_ref())));
    let currencies: Vec<_> = groups.totals.iter().filter_map(|it| it.currency.as_deref()).map(|it| (it, it)).collect();
    let total =
        groups.totals.iter().find(|it| it.currency.as_deref() == cx.value("currency")).or(groups.totals.first());
    let can_narrow = open.len() > 1;
    let tabs = html! { @if can_narrow { (ui::tabs(&cx, "by", &open)) } };
    let body = html! {
        (controls(&cx, range, &currencies))
        (dates::incomplete(&cx, &groups))
        @if let Some(total) = total {
            @let rows: Vec<_> = groups.rows.iter().filter(|row| row.currency == total.currency).collect();
            (stats(total))
            (ui::columns(html! {
                (ui::card(format!("Cost and profit per {unit}"), course_chart(&course, total, range, unit)))
                (ranking(&cx, &rows, by, can_narrow))
            }))
            (ui::card_with(format!("By {}", by.1.to_lowercase()), tabs, list(&cx, &rows, by, can_narrow)?))
        } @else {
            (ui::empty(
                "No charged calls in this period",
                "A call has a profit if its customer has a sell deck and its trunk a buy deck.",
            ))
        }
    };
    cx.page("Profit", body)
}

fn controls(cx: &Cx, range: (Date, Date), currencies: &[(&str, &str)]) -> Markup {
    html! {
        div.controls {
            (dates::tabs(cx))
            @if currencies.len() > 1 { (ui::tabs(cx, "currency", currencies)) }
            @for (name, label) in PROFIT_REPORT_DIMENSIONS {
                @if let Some(value) = cx.value(name) {
                    a.chip href=(cx.url_with(&[(name, "")])) aria-label={ "Remove the filter " (label) " " (value) } {
                        (label) " " strong { (value) } " ×"
                    }
                }
            }
        }
        (dates::form(cx, range, &["by", "account", "vendor", "destination", "currency"]))
    }
}

fn stats(total: &ReportRow) -> Markup {
    let currency = total.currency.as_deref().unwrap_or_default();
    let money = |amount: &Option<String>| amount::markup(amount.as_deref().unwrap_or_default(), currency);
    let tone = if float(total.profit.as_ref()) < 0.0 { StatusColour::Bad } else { StatusColour::Good };
    let margin = total.margin.map(|margin| format!("A margin of {margin:.1} %")).unwrap_or_default();
    let minutes = ui::grouped(&format!("{:.0}", total.billed_minutes.unwrap_or_default()));
    let (cost_note, cost_tone) = match total.calls_without_cost {
        Some(calls) => (format!("Without {} calls that had no rate", ui::count(calls)), StatusColour::Warn),
        None => ("What vendors charge".to_owned(), StatusColour::Neutral),
    };
    ui::stats(html! {
        (ui::stat("Revenue", money(&total.revenue), "From calls and fees, less bundle credits", StatusColour::Neutral))
        (ui::stat("Cost", money(&total.cost), cost_note, cost_tone))
        (ui::stat("Profit", money(&total.profit), margin, tone))
        (ui::stat(
            "Charged calls",
            ui::count(total.charges.unwrap_or(0)),
            format!("{minutes} min billed"),
            StatusColour::Neutral,
        ))
    })
}

/// The cost and profit of each period, which add up to its revenue.
fn course_chart(course: &Report, total: &ReportRow, (first, last): (Date, Date), unit: &str) -> Markup {
    let dates = |step: jiff::Span, start: Date, key: &str, label: &str| -> Vec<(String, String)> {
        let dates = start.series(step).take_while(|date| *date <= last);
        dates.map(|date| (date.strftime(key).to_string(), date.strftime(label).to_string())).collect()
    };
    let periods = match unit {
        "hour" => (0..24).map(|hour| (format!("{first}T{hour:02}"), format!("{hour:02}:00"))).collect(),
        "day" => dates(1.day(), first, "%Y-%m-%d", "%-d %b"),
        _ => dates(1.month(), first.first_of_month(), "%Y-%m", "%b %Y"),
    };
    let sums = |figure: fn(&ReportRow) -> Option<&String>| -> Vec<f64> {
        let sum = |(start, _): &(String, String)| {
            let is_in = |row: &&ReportRow| {
                [&row.hour, &row.day, &row.month].into_iter().flatten().any(|it| it.starts_with(start))
            };
            course
                .rows
                .iter()
                .filter(|row| row.currency == total.currency)
                .filter(is_in)
                .map(|row| float(figure(row)))
                .sum()
        };
        periods.iter().map(sum).collect()
    };
    Chart::new(format!("Cost and profit per {unit}"), periods.iter().map(|(_, label)| label.clone()).collect())
        .series("Cost", SeriesColour::Muted, sums(|row| row.cost.as_ref()))
        .series("Profit", SeriesColour::Good, sums(|row| row.profit.as_ref()))
        .unit(format!(" {}", total.currency.as_deref().unwrap_or_default()))
        .columns()
}

/// The name of a row's group, and the URL of the report for only that group.
fn group(cx: &Cx, row: &ReportRow, dimension: &str, can_narrow: bool) -> (String, Option<String>) {
    match key(row, dimension) {
        "" => (if dimension == "destination" { "Unnamed" } else { "No account" }.to_owned(), None),
        name => {
            (name.to_owned(), can_narrow.then(|| cx.url_with(&[(dimension, name), ("by", ""), ("groups.page", "")])))
        }
    }
}

/// The best rows, and the worst of those that lose money. `rows` are sorted by descending profit.
fn ranking(cx: &Cx, rows: &[&ReportRow], (dimension, label): (&str, &str), can_narrow: bool) -> Markup {
    let losing =
        rows.iter().rev().take(PROFIT_RANKING_ROWS / 2).take_while(|row| float(row.profit.as_ref()) < 0.0).count();
    let (others, worst) = rows.split_at(rows.len() - losing);
    let bars = others.iter().take(PROFIT_RANKING_ROWS - losing).chain(worst).map(|row| {
        let ((label, href), value) = (group(cx, row, dimension, can_narrow), float(row.profit.as_ref()));
        let text = amount::text(row.profit.as_deref().unwrap_or_default(), row.currency.as_deref().unwrap_or_default());
        RankingBar {
            label,
            href,
            value,
            text,
            colour: if value < 0.0 { SeriesColour::Bad } else { SeriesColour::Good },
        }
    });
    let title = if losing > 0 { "Best and worst" } else { "Best" };
    ui::card(format!("{title} {}s", label.to_lowercase()), chart::bars(bars))
}

fn list(
    cx: &Cx,
    rows: &[&ReportRow],
    (dimension, label): (&str, &'static str),
    can_narrow: bool,
) -> Result<Markup, EarlyReturn> {
    let row = |row: &&ReportRow| {
        let ((name, narrowed), currency) =
            (group(cx, row, dimension, can_narrow), row.currency.as_deref().unwrap_or_default());
        let search: Vec<_> = row.search.iter().flatten().map(|(name, value)| (&**name, &**value)).collect();
        let profit = amount::optional_cell(row.profit.as_deref(), currency);
        vec![
            narrowed.into_iter().fold(Cell::text(&name), Cell::link),
            Cell::count(row.charges.unwrap_or(0)),
            Cell::number(format!("{:.1}", row.billed_minutes.unwrap_or_default())),
            amount::optional_cell(row.revenue.as_deref(), currency),
            amount::optional_cell(row.cost.as_deref(), currency),
            if float(row.profit.as_ref()) < 0.0 { profit.tone(StatusColour::Bad) } else { profit },
            Cell::percent(row.margin),
            Cell::markup("", html! { a href=(url("/calls", &search)) aria-label={ "Calls of " (name) } { "Calls" } }),
        ]
    };
    let columns = [
        Column::text(label),
        Column::number("Calls").wide_only(),
        Column::number("Minutes").wide_only(),
        Column::number("Revenue"),
        Column::number("Cost").wide_only(),
        Column::number("Profit"),
        Column::number("Margin"),
        Column::actions(),
    ];
    List::new("groups", columns).render(cx, rows.iter().map(row))
}
