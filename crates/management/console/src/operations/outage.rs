//! Takes a trunk out of service for a time, after showing the effect on the last hour's calls, and returns it.

use super::snapshots::{self, HOUR_MS};
use super::snippets::{clock, counted, trunk_url};
use super::trunks::named;
use crate::change::Change;
use crate::chart::{self, RankingBar, SeriesColour, float};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply};
use api::{Problem, show_time};
use cdr::{Cdr, Filter, Search};
use control::{RecentCallsForSimulation, cdr_search};
use maud::{Markup, html};
use primitives::clock::Wall;
use routing::View;
use schema::RowKey;
use serde_json::json;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most attempts that are routed again.
const MAX_OUTAGE_PREVIEW_ATTEMPTS: usize = 1_000;
/// The most customers that the preview names.
const MAX_OUTAGE_PREVIEW_CUSTOMERS: usize = 6;

pub(super) async fn form(cx: Cx) -> Reply {
    let trunk = named(&cx)?;
    let until = Field::datetime(&cx, "until", "Until")
        .value(ui::input_time(&cx, Wall(api::now().0 + 2 * HOUR_MS)))
        .hint("The trunk returns by itself at this time. Clear the field to keep it out until you return it.");
    let body = html! {
        p { "Routing skips the trunk for new calls. Live calls continue, and calls from the trunk are still accepted." }
        (ui::form(&cx, "", "Preview the effect", until))
    };
    cx.page(format!("Take {} out of service", trunk.name), ui::card("Duration", body))
}

pub(super) async fn disable(cx: Cx) -> Reply {
    let (name, until) = (named(&cx)?.name.clone(), cx.time("until")?);
    if until.is_some_and(|until| until <= api::now()) {
        return Err(Problem::parameter("until", "this time has passed").hint("choose a later one").into());
    }
    let patch = json!({ "disabled": until.is_none(), "disabled_until": until.map(show_time) });
    let period = until.map_or_else(|| "further notice".to_owned(), |until| clock(&cx, until));
    let change = Change::new(format!("Take {name} out of service until {period}"));
    let change = change.patch(RowKey::Trunk(name.clone()), patch, None);
    let effect = if cx.is_confirmed() {
        html! {}
    } else {
        ui::card("Effect on the last hour's calls", effect(&cx, &name, &change.view_after(&cx)?))
    };
    change.effect(effect).commit(&cx).await?;
    cx.redirect(trunk_url(&name), &format!("{name} is out of service until {period}."))
}

pub(super) async fn enable(cx: Cx) -> Reply {
    let name = named(&cx)?.name.clone();
    let patch = json!({ "disabled": false, "disabled_until": null });
    Change::new(format!("Return {name} to service"))
        .patch(RowKey::Trunk(name.clone()), patch, None)
        .commit(&cx)
        .await?;
    cx.redirect(trunk_url(&name), &format!("{name} is in service again."))
}

fn last_hour(cx: &Cx, trunk: &str) -> Result<cdr::Page, Problem> {
    let since = Some(Wall(api::now().0.saturating_sub(HOUR_MS)));
    let filter = Filter { since, egress_trunk: Some(trunk.to_owned()), ..Filter::default() };
    let store = snapshots::store(cx.control())?;
    cx.blocking(|| store.search(&Search { filter, limit: MAX_OUTAGE_PREVIEW_ATTEMPTS, ..Search::default() }))
        .map_err(cdr_search::problem)
}

/// A failure to read the CDRs is only shown, because a carrier may have to be taken out during any outage.
fn effect(cx: &Cx, trunk: &str, after: &View) -> Markup {
    let page = match last_hour(cx, trunk) {
        Ok(page) if page.rows.is_empty() => return html! { p { "No call went to " (trunk) " in the last hour." } },
        Ok(page) => page,
        Err(problem) => return ui::notice(StatusColour::Warn, format!("The effect is unknown: {}.", problem.error)),
    };
    let lines = RecentCallsForSimulation::of_attempts(cx.control(), &page.rows).lines(&cx.view(), after, api::now());
    let (refused, others): (Vec<_>, Vec<_>) = lines.iter().partition(|line| line.contains("would be refused"));
    let (losses, others): (Vec<_>, Vec<_>) = others.into_iter().partition(|line| line.contains("below cost"));
    let which = if page.next.is_some() { "The newest" } else { "All" };
    html! {
        p {
            (which) " " (counted(page.rows.len(), "attempt")) " to " (trunk)
            " were routed again without it. Calls of SIP users are left out."
        }
        @for line in &refused { (ui::notice(StatusColour::Bad, ui::simulated(line))) }
        ul.lines { @for line in &others { li { (ui::simulated(line)) } } }
        @if !losses.is_empty() {
            (ui::notice(StatusColour::Warn, html! { @for line in &losses { p { (ui::simulated(line)) } } }))
        }
        h3 { "Customers affected" }
        (customers(&page.rows))
    }
}

fn customers(rows: &[Cdr]) -> Markup {
    let mut counts = BTreeMap::<&str, u64>::new();
    for row in rows {
        let name = Some(row.customer()).filter(|name| !name.is_empty()).unwrap_or(super::summary::caller(row));
        *counts.entry(name).or_default() += 1;
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    chart::bars(counts.into_iter().take(MAX_OUTAGE_PREVIEW_CUSTOMERS).map(|(name, count)| RankingBar {
        label: name.to_owned(),
        href: None,
        value: float(count),
        text: counted(count, "call"),
        colour: SeriesColour::Series(0),
    }))
}
