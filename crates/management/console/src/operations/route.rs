//! The route tester: where a call would go, why, and what it would earn.

use super::snippets::{UNKNOWN_VALUE_DASH, sip_status, trunk_link};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply};
use api::{Attempt, Candidate, Charge, Problem, Route, RouteQuery, show_time};
use control::routes::explain;
use maud::{Markup, html};

pub(super) async fn page(cx: Cx) -> Reply {
    let view = cx.view();
    let origins = view.trunks().filter(|trunk| trunk.ingress.is_some()).map(|trunk| trunk.name.to_string());
    let fields = html! {
        (Field::text(&cx, "trunk", "From trunk or SIP user").suggest(origins).required())
        (Field::text(&cx, "called", "Called number").placeholder("as dialled").required())
        (Field::text(&cx, "caller", "Caller ID").placeholder("optional"))
        (Field::datetime(&cx, "at", "At (empty for now)"))
    };
    let result = match cx.value("trunk").zip(cx.value("called")) {
        Some((trunk, called)) => match plan(&cx, trunk, called).await {
            Ok(route) => result(&cx, &route),
            Err(problem) => ui::problem(&problem),
        },
        None => ui::empty("Where would a call go?", "The test runs the same code as a real call, but places none."),
    };
    cx.page("Route tester", html! { (ui::filters(&cx, "Test the route", fields)) (result) })
}

async fn plan(cx: &Cx, trunk: &str, called: &str) -> Result<Route, Problem> {
    let (caller, at) = (cx.value("caller").map(str::to_owned), cx.time("at")?.map(show_time));
    let query = RouteQuery { trunk: trunk.to_owned(), called: called.to_owned(), caller, at, ..RouteQuery::default() };
    let view = cx.view();
    let route = explain::route(&view, cx.control(), &query).await?;
    let route = explain::with_credit(route, &view, &cx.tables().ledger());
    Ok(explain::with_health(route, &cx.control().own_trunks().await.unwrap_or_default()))
}

/// The trunk or SIP user of an attempt.
fn target(attempt: &Attempt) -> &str {
    attempt.target.split_once(':').map_or(&*attempt.target, |(_, name)| name)
}

fn candidate<'r>(route: &'r Route, attempt: &Attempt) -> Option<&'r Candidate> {
    let is_target = |what: &str| what.split_once(' ').is_some_and(|(_, name)| name == target(attempt));
    route.candidates.iter().find(|candidate| candidate.kept && is_target(&candidate.what))
}

/// The charge of the account that pays for the attempt, or that of its vendor.
fn charge(attempt: &Attempt, is_vendor: bool) -> Option<&Charge> {
    let roles: &[&str] = if is_vendor { &["vendor"] } else { &["caller", "forwarder"] };
    attempt.charges.iter().rfind(|charge| roles.contains(&&*charge.role))
}

fn profit_tone(profit: &str) -> StatusColour {
    if profit.starts_with('-') { StatusColour::Bad } else { StatusColour::Good }
}

fn result(cx: &Cx, route: &Route) -> Markup {
    let skipped: Vec<&Candidate> = route.candidates.iter().filter(|candidate| !candidate.kept).collect();
    let headline = match route.attempts.first() {
        Some(first) => first_choice(first),
        None => {
            let status = sip_status(route.sip_code.unwrap_or(0).into());
            let text = format!(
                "The call would be rejected with {status}: {}.",
                route.refused.as_deref().unwrap_or(UNKNOWN_VALUE_DASH)
            );
            html! { div.verdict { (ui::notice(StatusColour::Bad, text)) } }
        }
    };
    html! {
        (headline)
        (ui::columns(html! {
            @if !route.candidates.is_empty() || !route.attempts.is_empty() {
                (ui::card("Routes, in order", html! {
                    ol.decisions {
                        @for index in 0..route.attempts.len() { li { (tried(cx, route, index)) } }
                        @for Candidate { what, by, why, .. } in skipped {
                            li.skipped {
                                div { strong { (ui::capitalised(what)) } (ui::badge(StatusColour::Neutral, "Skipped")) }
                                p { (ui::capitalised(why)) } p { (ui::capitalised(by)) }
                            }
                        }
                    }
                }))
            }
            @if !route.steps.is_empty() {
                (ui::card("Numbers and credit", html! {
                    ul.lines {
                        @for step in &route.steps { li { (step) } }
                        @if let Some(lrn) = &route.lrn { li { "the number is ported to " (lrn) } }
                        @if route.emergency { li { "it is an emergency call" } }
                    }
                }))
            }
        }))
    }
}

fn first_choice(first: &Attempt) -> Markup {
    let rate = |label, is_vendor| match charge(first, is_vendor) {
        Some(it) => ui::stat(
            label,
            format!("{} {}", it.rate, it.currency),
            format!("per minute, billed {}/{}", it.initial, it.next),
            StatusColour::Neutral,
        ),
        None => ui::stat(label, UNKNOWN_VALUE_DASH, "no rate", StatusColour::Neutral),
    };
    let profit = first.profit.as_deref();
    let tone = profit.map_or(StatusColour::Neutral, profit_tone);
    let margin = first.margin.as_ref().map(|margin| format!(", margin {margin} %")).unwrap_or_default();
    let sent = format!("as {}", first.called_out.as_ref().unwrap_or(&first.called));
    ui::stats(html! {
        (ui::stat("Goes to", target(first), sent, StatusColour::Neutral))
        (rate("Customer pays", false))
        (rate("Carrier charges", true))
        (ui::stat("Profit", profit.unwrap_or(UNKNOWN_VALUE_DASH), format!("on three minutes{margin}"), tone))
    })
}

fn tried(cx: &Cx, route: &Route, index: usize) -> Markup {
    let (earlier, attempt) = (&route.attempts[..index], &route.attempts[index]);
    let charges = attempt.charges.iter().filter(|charge| !earlier.iter().any(|it| it.charges.contains(charge)));
    let candidate = candidate(route, attempt);
    html! {
        div {
            strong { (trunk_link(cx, target(attempt))) }
            @if let Some(profit) = &attempt.profit { (ui::badge(profit_tone(profit), format!("Profit {profit}"))) }
        }
        @if let Some(Candidate { by, why, .. }) = candidate { p { (ui::capitalised(by)) ": " (why) } }
        p {
            "Sent as " span.mono { (attempt.called_out.as_ref().unwrap_or(&attempt.called)) }
            @if let Some(caller) = &attempt.caller_out { " from " span.mono { (caller) } }
        }
        @for Charge { role, account, deck, prefix, rate, currency, connect_fee, reasons, .. } in charges {
            p {
                (account.as_deref().unwrap_or("The carrier"))
                (if role.ends_with("vendor") { " charges " } else { " pays " })
                (rate) " " (currency) " per minute"
                @if connect_fee != "0" { " and " (connect_fee) " per call" }
                " (deck " (deck) @if !prefix.is_empty() { ", prefix " (prefix) } ")"
                @for reason in reasons { "; " (reason) }
            }
        }
    }
}
