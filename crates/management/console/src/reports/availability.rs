//! Time in service, and the list of outages.

use super::{count, report};
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn};
use api::{ReportQuery, ReportRow};
use control::reports::ReportKind;
use maud::{Markup, html};

fn downtime_ms(row: &ReportRow) -> Option<u64> {
    row.downtime_seconds.map(|seconds| (seconds * 1_000.0).round() as u64)
}

pub(super) async fn of_all(cx: &Cx, query: ReportQuery, of_customers: bool) -> Result<Markup, EarlyReturn> {
    let (by, label) = if of_customers { ("account", "Customer") } else { ("trunk", "Trunk") };
    let times = report(cx, ReportKind::Availability, query.clone(), Some(by)).await?;
    let row = |row: &ReportRow| {
        let name = match row.account.as_deref() {
            Some(name) => Cell::text(name).link(cx.url_with(&[("account", name), ("report", "outages")])),
            None => Cell::text(row.trunk.as_deref().unwrap_or_default()),
        };
        vec![
            name,
            row.availability.map_or_else(Cell::none, |percent| Cell::number(format!("{percent:.3}")).unit("%")),
            downtime_ms(row).map_or_else(Cell::none, Cell::duration),
            count(row.outages),
            count(row.attempts),
        ]
    };
    let columns = [
        Column::text(label),
        Column::number("In service"),
        Column::number("Downtime"),
        Column::number("Outages").wide_only(),
        Column::number("Calls").wide_only(),
    ];
    let list = List::new("availability", columns)
        .sorted_by("In service")
        .empty("Nothing to measure yet", "Add a carrier and a customer first.")
        .render(cx, times.rows.iter().map(row))?;
    let mut all = report(cx, ReportKind::Outages, query, None).await?.rows;
    all.retain(|row| if of_customers { row.trunk.is_none() } else { row.trunk.is_some() || row.account.is_none() });
    Ok(html! { (ui::card("Availability", list)) (ui::card("Outages", outages(cx, "outages", &all)?)) })
}

pub(super) async fn of_customer(cx: &Cx, query: ReportQuery) -> Result<Markup, EarlyReturn> {
    let all = report(cx, ReportKind::Outages, query.clone(), None).await?.rows;
    let (of_trunks, of_service): (Vec<_>, Vec<_>) = all.into_iter().partition(|row| row.trunk.is_some());
    let total = report(cx, ReportKind::Availability, query, None).await?.totals.pop().unwrap_or_default();
    let Some((percent, down_ms)) = total.availability.zip(downtime_ms(&total)) else {
        return Ok(ui::empty("Not measured in this period", "Choose another period."));
    };
    let tone = if down_ms > 0 { StatusColour::Warn } else { StatusColour::Good };
    Ok(html! {
        (ui::stats(html! {
            (ui::stat("In service", format!("{percent:.3} %"), "Of the time that was measured", tone))
            (ui::stat("Downtime", ui::duration(down_ms), "Without outages of own equipment", StatusColour::Neutral))
        }))
        (ui::card("Outages of the service", outages(cx, "outages", &of_service)?))
        @if !of_trunks.is_empty() { (ui::card("Outages of own equipment", outages(cx, "equipment", &of_trunks)?)) }
    })
}

fn outages(cx: &Cx, id: &str, rows: &[ReportRow]) -> Result<Markup, EarlyReturn> {
    let row = |row: &ReportRow| {
        let time = |text: &Option<String>| text.as_deref().and_then(api::parse_time).map(Cell::time);
        let cause = match row.cause.as_deref().unwrap_or_default() {
            "switch_down" => "The switch was out of service",
            "gateways_down" => "No gateway responded",
            "not_registered" => "Registration failed",
            "disabled" => "Disabled by an operator",
            "no_carrier" => "No route for outgoing calls",
            "overloaded" => "The switch was overloaded",
            "not_measured" => "Not measured",
            "incoming_failed" => "Incoming calls failed",
            _ => "Calls failed",
        };
        let all = if row.cause.as_deref() == Some("overloaded") { "All phones" } else { "All calls" };
        vec![
            time(&row.started).unwrap_or_else(Cell::none),
            time(&row.ended).unwrap_or_else(|| Cell::badge(StatusColour::Bad, "Ongoing")),
            downtime_ms(row).map_or_else(Cell::none, Cell::duration),
            Cell::text(row.trunk.as_deref().or(row.account.as_deref()).unwrap_or(all)),
            Cell::text(cause),
        ]
    };
    let columns = [
        Column::text("Started"),
        Column::text("Ended").wide_only(),
        Column::number("Duration"),
        Column::text("Affected"),
        Column::text("Cause"),
    ];
    List::new(id, columns).empty("No outages in this period", "").render(cx, rows.iter().rev().map(row))
}
