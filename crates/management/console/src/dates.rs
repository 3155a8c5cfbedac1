//! The choice of the days that a report covers.

use crate::Cx;
use crate::ui::{self, Field, StatusColour};
use api::{Problem, Report, ReportQuery};
use jiff::ToSpan as _;
use jiff::civil::Date;
use maud::{Markup, html};

const REPORT_PERIOD_CHOICES: [(&str, &str); 5] = [
    ("month", "This month"),
    ("today", "Today"),
    ("week", "Last 7 days"),
    ("previous", "Last month"),
    ("other", "Other dates"),
];

/// The first and last day of the report.
pub(crate) fn range(cx: &Cx) -> Result<(Date, Date), Problem> {
    let today = cx.local(api::now()).date();
    let previous = today.first_of_month().saturating_sub(1.day());
    Ok(match cx.value("period") {
        Some("today") => (today, today),
        Some("week") => (today.saturating_sub(6.days()), today),
        Some("previous") => (previous.first_of_month(), previous),
        Some("other") => (cx.parsed("from")?.unwrap_or(today.first_of_month()), cx.parsed("through")?.unwrap_or(today)),
        _ => (today.first_of_month(), today),
    })
}

/// The query for these days in the viewer's time zone.
pub(crate) fn query(cx: &Cx, (first, last): (Date, Date)) -> ReportQuery {
    ReportQuery {
        since: Some(first.to_string()),
        until: Some(last.saturating_add(1.day()).to_string()),
        timezone: Some(cx.zone().iana_name().unwrap_or("UTC").to_owned()),
        ..ReportQuery::default()
    }
}

pub(crate) fn tabs(cx: &Cx) -> Markup {
    ui::tabs(cx, "period", &REPORT_PERIOD_CHOICES)
}

/// The form for other dates, if they are chosen. It passes on the parameters in `kept`.
pub(crate) fn form(cx: &Cx, (first, last): (Date, Date), kept: &[&str]) -> Markup {
    html! {
        @if cx.value("period") == Some("other") {
            (ui::filters(cx, "Show", html! {
                @for name in kept.iter().copied().chain(["period"]) {
                    @if let Some(value) = cx.value(name) { (ui::hidden(name, value)) }
                }
                (Field::date(cx, "from", "First day").value(first.to_string()))
                (Field::date(cx, "through", "Last day").value(last.to_string()))
            }))
        }
    }
}

/// A warning if the report may lack calls of its days.
pub(crate) fn incomplete(cx: &Cx, report: &Report) -> Markup {
    html! {
        @if let Some(time) = report.complete_until.as_deref().and_then(api::parse_time) {
            (ui::notice(StatusColour::Warn, html! { "Calls that ended after " (ui::time(cx, time)) " may be missing." }))
        }
    }
}
