//! Destinations against vendors, with the buttons to pin or block a route, and the claim for false answers.

use crate::change::Change;
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply, segment};
use api::{FalseAnswerDestination, FalseAnswersQuery, Problem, RouteHealth, RouteHealthQuery, Scope};
use control::routes::route_health;
use maud::html;
use schema::{Prefix, RowKey};
use serde_json::json;

pub(super) async fn page(cx: Cx) -> Reply {
    let query = RouteHealthQuery { prefix: cx.value("prefix").map(str::to_owned) };
    let found = route_health::list(&cx.view(), &cx.control().quality(), &query)?;
    let list = List::new("routes", columns())
        .empty("No calls to show", "Calls are measured once a routing plan has health turned on.")
        .render(&cx, found.routes.iter().map(|route| cells(&cx, route)))?;
    let breakouts = List::new("breakouts", columns()).render(&cx, found.breakouts.iter().map(|it| cells(&cx, it)))?;
    let body = html! {
        (ui::filters(&cx, "Show", Field::text(&cx, "prefix", "Prefix").placeholder("233")))
        @if found.more { (ui::notice(StatusColour::Neutral, "Only the busiest destinations are shown. Enter a prefix for others.")) }
        @if !found.breakouts.is_empty() { (ui::card("Breakouts with a suspected or demoted trunk", breakouts)) }
        (ui::card("Recent calls by destination", list))
    };
    cx.page("Vendors", body)
}

fn columns() -> impl Iterator<Item = Column> {
    let figures = ["Price", "Recent attempts", "Share", "ASR", "ACD", "PDD"].map(Column::number);
    ["Destination", "Trunk"]
        .map(Column::text)
        .into_iter()
        .chain(figures)
        .chain([Column::text("State"), Column::actions()])
}

fn cells(cx: &Cx, route: &RouteHealth) -> Vec<Cell> {
    let (tone, actions): (_, &[&str]) = match &*route.state {
        "pinned" | "blocked" => (StatusColour::Warn, &["Release"]),
        "healthy" => (StatusColour::Good, &["Pin", "Block"]),
        "unused" | "compared" => (StatusColour::Neutral, &["Pin", "Block"]),
        _ => (StatusColour::Bad, &["Pin", "Block"]),
    };
    let state = html! {
        (ui::badge(tone, route.state.replace('_', " ")))
        @if matches!(&*route.state, "false_answers" | "blocked") {
            " " a href={ "/vendors/" (segment(&route.trunk)) "/false-answers?prefix=" (segment(&route.prefix)) } { "Calls for a claim" }
        }
        @if let Some(reason) = &route.reason { div { small { (ui::sentence(reason)) } } }
    };
    let buttons = html! {
        @for action in actions.iter().filter(|_| cx.may(Scope::Tables)) {
            form.action method="post" {
                (ui::hidden("_csrf", &cx.user.csrf)) (ui::hidden("do", *action))
                (ui::hidden("trunk", &route.trunk)) (ui::hidden("destination", &route.prefix))
                button.small { (action) }
            }
            " "
        }
    };
    let seconds = |value: Option<f32>| value.map_or_else(Cell::none, |value| Cell::number(value).unit("s"));
    vec![
        Cell::text(format!("{} {}", route.prefix, route.destination.as_ref().unwrap_or(&route.country))),
        Cell::text(&route.trunk).link(format!("/trunks/{}", segment(&route.trunk))),
        route
            .price
            .as_deref()
            .and_then(|it| it.split_once(' '))
            .map_or_else(Cell::none, |(rate, currency)| Cell::number(rate).unit(currency)),
        Cell::number(route.attempts),
        Cell::percent(Some(route.share.into())),
        Cell::percent(route.asr.map(f64::from)),
        seconds(route.acd_seconds),
        seconds(route.pdd_seconds),
        Cell::markup(&route.state, state),
        Cell::markup("", buttons),
    ]
}

pub(super) async fn steer(cx: Cx) -> Reply {
    let (view, name, action) = (cx.view(), cx.required("trunk")?, cx.required("do")?);
    let prefix =
        cx.parsed::<Prefix>("destination")?.ok_or_else(|| Problem::parameter("destination", "choose a destination"))?;
    let key = RowKey::Trunk(name.into());
    let terms = view.trunk(name).and_then(|trunk| trunk.steering()).cloned().unwrap_or_default();
    let [pinned, blocked] = [(terms.pinned_prefixes, "Pin"), (terms.blocked_prefixes, "Block")].map(|(list, adds)| {
        let others = list.into_iter().filter(|listed| !listed.begins(prefix));
        Vec::from_iter(others.chain((action == adds).then_some(prefix)).map(|it| it.to_string()))
    });
    let patch = json!({ "egress": { "pinned_prefixes": pinned, "blocked_prefixes": blocked } });
    let etag = view.tables().show(&key, &cx.audience()).map(|shown| shown.etag);
    Change::new(format!("{action} {name} for {prefix}")).patch(key, patch, etag.as_deref()).commit(&cx).await?;
    cx.redirect("/vendors", "The change applies to new calls.")
}

pub(super) async fn false_answers(cx: Cx) -> Reply {
    let [prefix, since, until] = ["prefix", "since", "until"].map(|name| cx.value(name).map(str::to_owned));
    let query = FalseAnswersQuery { trunk: cx.param("name").to_owned(), prefix, since, until };
    let claim = route_health::false_answers(cx.control(), &cx.view(), query).await?;
    let columns = ["Answered", "Call-ID", "Called", "Sign"]
        .map(Column::text)
        .into_iter()
        .chain(["Answer after (ms)", "Duration (ms)", "Cost"].map(Column::number));
    let rows = claim.calls.iter().map(|call| {
        vec![
            Cell::text(&call.answered),
            Cell::mono(&call.call_id),
            Cell::mono(&call.called),
            Cell::text(&call.sign),
            Cell::number(call.answer_ms),
            Cell::number(call.duration_ms),
            Cell::number(&call.cost),
        ]
    });
    let list = List::new("calls", columns)
        .empty("No false answers", "The trunk has no more short calls than the others, or there are none to compare.")
        .render(&cx, rows)?;
    let figures = ["First attempts", "Short calls", "More than on other trunks", "To claim", "Confidence"];
    let columns = [Column::text("Prefix")].into_iter().chain(figures.map(Column::number));
    let excesses = List::new("destinations", columns).render(&cx, claim.destinations.iter().map(excess_cells))?;
    let body = html! {
        (ui::filters(&cx, "Show", html! {
            (Field::text(&cx, "prefix", "Prefix"))
            (Field::date(&cx, "since", "From (UTC)"))
            (Field::date(&cx, "until", "Before (UTC)"))
        }))
        (ui::stats(html! {
            (ui::stat("Short calls", claim.calls.len(), format!("Of {} answered", claim.answered), StatusColour::Neutral))
            @for excess in &claim.destinations {
                @for (currency, cost) in &excess.excess_cost {
                    (ui::stat(format!("To claim for {}", excess.prefix), cost, currency, StatusColour::Neutral))
                }
            }
        }))
        @if !claim.destinations.is_empty() { (ui::card("Excess of short calls", excesses)) }
        (ui::card("Short calls to those destinations", list))
    };
    cx.page(format!("False answers of {}", cx.param("name")), body)
}

fn excess_cells(excess: &FalseAnswerDestination) -> Vec<Cell> {
    let costs: Vec<String> = excess.excess_cost.iter().map(|(currency, cost)| format!("{cost} {currency}")).collect();
    vec![
        Cell::mono(&excess.prefix),
        Cell::number(excess.attempts),
        Cell::number(excess.short_calls).unit(format!("under {} s", excess.short_seconds)),
        Cell::number(excess.excess_calls),
        Cell::text(costs.join(", ")),
        Cell::percent(Some(excess.confidence)),
    ]
}
