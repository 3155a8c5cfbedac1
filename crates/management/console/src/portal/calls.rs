//! A customer's live and past calls, and its own leg of their SIP traces.

use crate::chart::ladder;
use crate::commercial::{amount, page_url};
use crate::list::{Cell, Column, List, batch};
use crate::operations::recording;
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply};
use api::{CallFilter, Cdr, CdrPage, CdrSearch, Problem};
use control::permissions::visibility;
use maud::{Markup, html};
use schema::CustomerRight;

/// The calls that a page loads.
const CALLS_PER_PAGE: usize = 500;
/// The calls on the overview.
const PORTAL_OVERVIEW_CALL_ROWS: usize = 8;

pub(super) async fn live(cx: Cx) -> Reply {
    let filter = CallFilter {
        limit: Some(batch(&cx, "live", CALLS_PER_PAGE)),
        after: cx.value("after").map(str::to_owned),
        ..CallFilter::default()
    };
    let page = visibility::calls(cx.control(), &cx.view(), cx.principal(), filter).await?;
    let rows = page.calls.iter().map(|call| {
        let is_outbound = call.ingress_account.is_some();
        let (trunk, user) = if is_outbound {
            (&call.ingress_trunk, &call.ingress_user)
        } else {
            (&call.egress_trunk, &call.egress_user)
        };
        vec![
            time(call.started.as_deref().unwrap_or_default()).link(page_url(&cx, "calls", &call.id)),
            Cell::text(if is_outbound { "Outgoing" } else { "Incoming" }),
            Cell::mono(&call.caller),
            Cell::mono(&call.called),
            Cell::text(user.as_ref().unwrap_or(trunk)),
            Cell::badge(
                if call.answered.is_some() { StatusColour::Good } else { StatusColour::Info },
                ui::capitalised(&call.state),
            ),
            Cell::duration(call.seconds * 1_000),
        ]
    });
    let columns = [
        Column::text("Started"),
        Column::text("Direction").wide_only(),
        Column::text("From").wide_only(),
        Column::text("To"),
        Column::text("Trunk or phone").wide_only(),
        Column::text("State"),
        Column::number("Duration"),
    ];
    let list = List::new("live", columns)
        .sorted_by_descending("Started")
        .live()
        .more(page.next.clone())
        .empty("No calls at the moment", "This page updates by itself.");
    let body = html! {
        @if !page.missing.is_empty() {
            (ui::notice(StatusColour::Warn, "Some calls may be missing from this list at the moment."))
        }
        (list.render(&cx, rows)?)
    };
    cx.page("Live calls", body)
}

async fn search(cx: &Cx, search: CdrSearch, limit: usize) -> Result<CdrPage, Problem> {
    visibility::cdrs(cx.control(), &cx.view(), cx.principal(), search, limit).await
}

fn time(text: &str) -> Cell {
    api::parse_time(text).map_or_else(Cell::none, Cell::time)
}

/// The first of these columns that has a value.
fn column<'c>(cdr: &'c Cdr, names: &[&str]) -> &'c str {
    names.iter().filter_map(|name| cdr.get(*name)).find(|value| !value.is_empty()).map_or("", String::as_str)
}

/// How a call ended, in a subscriber's words.
fn result(is_answered: bool, sip_code: &str) -> (StatusColour, String) {
    let (tone, text) = match sip_code {
        _ if is_answered => (StatusColour::Good, "Answered"),
        "486" | "600" => (StatusColour::Neutral, "Busy"),
        "408" | "480" => (StatusColour::Neutral, "No answer"),
        "487" => (StatusColour::Neutral, "Cancelled"),
        "603" => (StatusColour::Neutral, "Declined"),
        "404" | "410" | "484" | "604" => (StatusColour::Warn, "Unknown number"),
        "402" => (StatusColour::Bad, "No credit"),
        "503" => (StatusColour::Bad, "No line available"),
        "403" => (StatusColour::Bad, "Not allowed"),
        _ => return (StatusColour::Bad, format!("Failed ({sip_code})")),
    };
    (tone, text.to_owned())
}

fn is_incoming(cdr: &Cdr) -> bool {
    !column(cdr, &["did"]).is_empty()
}

/// Whether one of the account's limits refused the call. A customer's CDR has no other `reason`.
fn is_over_limit(cdr: &Cdr) -> bool {
    matches!(column(cdr, &["reason"]), "no channel free" | "account limit reached")
}

/// The forwarding target or the phone that was called.
fn passed_to(cdr: &Cdr) -> &str {
    if is_over_limit(cdr) { "" } else { column(cdr, &["called_e164", "egress_user"]) }
}

fn outcome(cdr: &Cdr) -> (StatusColour, String) {
    match column(cdr, &["missed"]) {
        "true" if is_over_limit(cdr) => (StatusColour::Bad, "Missed: call limit".to_owned()),
        "true" => (StatusColour::Bad, "Missed".to_owned()),
        _ if is_over_limit(cdr) => (StatusColour::Bad, "All channels in use".to_owned()),
        // Such as the time in a menu, which is listed for its charge.
        "" if is_incoming(cdr) => (StatusColour::Neutral, "Part of a call".to_owned()),
        _ => result(!column(cdr, &["answered"]).is_empty(), column(cdr, &["sip_code"])),
    }
}

fn direction(cdr: &Cdr) -> &'static str {
    match column(cdr, &["direction"]) {
        "inbound" => "Incoming",
        "forwarded" => "Forwarded",
        "transferred" => "Transferred",
        "internal" => "Internal",
        _ => "Outgoing",
    }
}

fn caller(cdr: &Cdr) -> &str {
    match column(cdr, &["caller_in", "ingress_user"]) {
        "" => "Unknown",
        "anonymous" => "Withheld",
        number => number,
    }
}

fn called(cdr: &Cdr) -> &str {
    column(cdr, &["did", "called_in", "called_out"])
}

fn list(cx: &Cx, cdrs: &[Cdr], more: Option<String>, hint: &str) -> Result<Markup, EarlyReturn> {
    let rows = cdrs.iter().map(|cdr| {
        let (tone, result) = outcome(cdr);
        let charge = match column(cdr, &["sell_amount"]) {
            "" => Cell::none(),
            charge => amount::exact_cell(charge, column(cdr, &["currency"])),
        };
        let party = if is_incoming(cdr) { format!("From {}", caller(cdr)) } else { format!("To {}", called(cdr)) };
        vec![
            time(column(cdr, &["ended"])).link(page_url(cx, "calls", column(cdr, &["call_id"]))),
            Cell::mono(caller(cdr)),
            // A phone has room for one number, which must be the other party's.
            Cell::markup(called(cdr), html! { span.mono.wide-only { (called(cdr)) } span.narrow-only { (party) } }),
            Cell::text(column(cdr, &["destination"])),
            Cell::badge(tone, result),
            Cell::duration(column(cdr, &["duration_ms"]).parse().unwrap_or(0)),
            charge,
            Cell::text(direction(cdr)),
            Cell::text(passed_to(cdr)),
        ]
    });
    let columns = [
        Column::text("Ended"),
        Column::text("From").wide_only(),
        Column::text("To"),
        Column::text("Destination").wide_only(),
        Column::text("Result"),
        Column::number("Duration").wide_only(),
        Column::number("Charge").wide_only(),
        Column::text("Direction").wide_only(),
        Column::text("Passed to").wide_only(),
    ];
    List::new("calls", columns).more(more).empty("No calls", hint).render(cx, rows)
}

/// The last few calls. A failure of the CDR store is shown in their place.
pub(super) async fn latest(cx: &Cx) -> Result<Markup, EarlyReturn> {
    match search(cx, CdrSearch { call_log: Some("all".to_owned()), ..CdrSearch::default() }, PORTAL_OVERVIEW_CALL_ROWS)
        .await
    {
        Ok(page) => Ok(
            html! { div.searched { (list(cx, &page.cdrs, None, "Calls appear here a few seconds after they end.")?) } },
        ),
        Err(problem) => Ok(ui::problem(&problem)),
    }
}

pub(super) async fn history(cx: Cx) -> Reply {
    let kinds = [("", "All"), ("incoming", "Incoming"), ("missed", "Missed"), ("outgoing", "Outgoing")];
    let outcomes = [("", "All"), ("answered", "Answered"), ("failed", "Not answered")];
    let fields =
        html! { (Field::select(&cx, "show", "Calls", kinds)) (Field::select(&cx, "outcome", "Result", outcomes)) };
    let hint = "None matches. Calls appear here a few seconds after they end.";
    let kind = cx.value("show").filter(|kind| kinds.iter().any(|(offered, _)| offered == kind));
    cx.page("Call history", searched(&cx, kind.unwrap_or("all"), fields, hint).await?)
}

pub(super) async fn recorded(cx: Cx) -> Reply {
    let hint = "No recorded call matches. Your provider can turn recording on for your numbers and phones.";
    let calls = searched(&cx, "recorded", html! {}, hint).await?;
    cx.page("Recordings", html! { p.muted { "Open a call to listen to it or download it." } (calls) })
}

/// The search form with further `fields`, and the matching calls of one kind.
async fn searched(cx: &Cx, kind: &str, fields: Markup, hint: &str) -> Result<Markup, EarlyReturn> {
    let text = |name: &str| cx.value(name).map(str::to_owned);
    let asked = CdrSearch {
        number: text("number"),
        since: cx.time("since")?.map(api::show_time),
        until: cx.time("until")?.map(api::show_time),
        outcome: text("outcome"),
        after: text("after"),
        call_log: Some(kind.to_owned()),
        ..CdrSearch::default()
    };
    // The form must stay, because a search that takes too long is narrowed there.
    let found = match search(cx, asked, batch(cx, "calls", CALLS_PER_PAGE)).await {
        Err(problem) if problem.status != 400 || cx.value("export").is_some() => return Err(problem.into()),
        Err(problem) => ui::problem(&problem),
        Ok(page) => html! {
            @if page.incomplete_after.is_some() { (ui::notice(StatusColour::Warn, "The latest calls may still be missing.")) }
            (list(cx, &page.cdrs, page.next.clone(), hint)?)
        },
    };
    Ok(html! {
        (ui::filters(cx, "Search", html! {
            (Field::text(cx, "number", "Number").placeholder("Or its last six digits"))
            (Field::datetime(cx, "since", "From"))
            (Field::datetime(cx, "until", "Until"))
            (fields)
        }))
        (found)
    })
}

pub(super) async fn show(cx: Cx) -> Reply {
    let id = cx.param("id");
    // A trace expires long before its CDR, and a live call has CDRs only of its earlier parts.
    let call = visibility::call(cx.control(), &cx.view(), cx.principal(), id, true).await.ok();
    let asked = CdrSearch { call_id: Some(id.to_owned()), ..CdrSearch::default() };
    let rows = search(&cx, asked, CALLS_PER_PAGE).await.map(|page| page.cdrs).unwrap_or_default();
    let with = |name: &str| rows.iter().find(|cdr| !column(cdr, &[name]).is_empty());
    let answered = rows.iter().filter(|cdr| !column(cdr, &["answered"]).is_empty());
    let longest = answered.max_by_key(|cdr| column(cdr, &["duration_ms"]).parse::<u64>().ok());
    let is_live = call.as_ref().is_some_and(|call| call.ended.is_none());
    let (title, facts) = match (with("missed").or(longest).or(rows.first()).filter(|_| !is_live), &call) {
        (Some(cdr), _) if is_incoming(cdr) => (format!("Call from {}", caller(cdr)), cdr_facts(&cx, cdr)),
        (Some(cdr), _) => (format!("Call to {}", called(cdr)), cdr_facts(&cx, cdr)),
        (None, Some(call)) if call.called.is_empty() => ("Incoming call".to_owned(), call_facts(&cx, call)),
        (None, Some(call)) => (format!("Call to {}", call.called), call_facts(&cx, call)),
        (None, None) => return Err(Problem::new(404, "there is no such call").into()),
    };
    let traced = call.as_ref().filter(|call| !call.ladder.is_empty());
    let pcap = html! {
        @if traced.is_some() { (ui::link_button(format!("{}/pcap", page_url(&cx, "calls", id)), "Download pcap")) }
    };
    let trace = match traced {
        Some(call) => ladder::draw(
            call,
            control::permissions::self_service::provider_name(cx.view().tables(), cx.principal().account.as_deref()),
        ),
        None => ui::empty("No SIP trace", "Traces are kept for a limited time."),
    };
    // The phones of a ring group, and the parties before and after a transfer.
    let parts: Vec<Cdr> =
        rows.iter().filter(|cdr| !column(cdr, &["answered", "egress_user"]).is_empty()).cloned().collect();
    let parts = if parts.len() > 1 { Some(list(&cx, &parts, None, "")?) } else { None };
    let body = html! {
        (ui::card("Summary", facts))
        @if let Some(parts) = &parts { (ui::card("Parts of this call", html! { div.searched { (parts) } })) }
        @if with("answered").is_some() && cx.has(CustomerRight::Recordings) { (recording::card(&cx, id).await) }
        (ui::card_with("SIP messages of your equipment", pcap, trace))
    };
    let may_control = is_live && cx.has(CustomerRight::CallControl);
    cx.page_with(
        title,
        html! { @if may_control { (ui::primary_link(page_url(&cx, "live", id), "Control this call")) } },
        body,
    )
}

/// A definition list without the facts that are unknown.
fn known<const N: usize>(facts: [(&'static str, Markup); N]) -> Markup {
    ui::facts(&facts.into_iter().filter(|(_, value)| !value.0.is_empty()).collect::<Vec<_>>())
}

fn shown_time(cx: &Cx, text: &str) -> Markup {
    html! { @if let Some(at) = api::parse_time(text) { (ui::time(cx, at)) } }
}

fn cdr_facts(cx: &Cx, cdr: &Cdr) -> Markup {
    let text = |name: &str| html! { (column(cdr, &[name])) };
    let (tone, result) = outcome(cdr);
    let price = |name: &str, unit: &str| match column(cdr, &[name]) {
        "" => html! {},
        price => html! { (amount::decimal(price).normalize()) " " (column(cdr, &["currency"])) (unit) },
    };
    known([
        ("Result", ui::badge(tone, result)),
        ("Started", shown_time(cx, column(cdr, &["started"]))),
        ("Direction", html! { (direction(cdr)) }),
        ("From", html! { (caller(cdr)) }),
        ("To", html! { (called(cdr)) }),
        ("Forwarded to", text("called_e164")),
        ("Phone", html! { (column(cdr, &["egress_user", "ingress_user"])) }),
        ("Destination", text("destination")),
        ("Duration", html! { (ui::duration(column(cdr, &["duration_ms"]).parse().unwrap_or(0))) }),
        ("Ended by", text("ended_by")),
        ("Audio", text("audio_diagnosis")),
        ("Rate", price("sell_rate", " per minute")),
        (
            "Billed seconds",
            if column(cdr, &["sell_amount"]).is_empty() {
                html! {}
            } else {
                text("billed_seconds")
            },
        ),
        ("Billing increment", text("sell_increments")),
        ("Charge", price("sell_amount", "")),
        ("SIP Call-ID", text("ingress_call_id")),
    ])
}

pub(super) fn call_facts(cx: &Cx, call: &api::Call) -> Markup {
    let (tone, state) = match call.sip_code {
        Some(code) => result(call.answered.is_some(), &code.to_string()),
        None => (StatusColour::Info, ui::capitalised(&call.state)),
    };
    known([
        ("Result", ui::badge(tone, state)),
        ("Started", shown_time(cx, call.started.as_deref().unwrap_or_default())),
        ("From", html! { (call.caller) }),
        ("To", html! { (call.called) }),
        ("Duration", html! { (ui::duration(call.seconds * 1_000)) }),
        ("Codec", html! { (call.codec) }),
    ])
}

pub(super) async fn pcap(cx: Cx) -> Reply {
    let call = visibility::call(cx.control(), &cx.view(), cx.principal(), cx.param("id"), true).await;
    let call = call.map_err(|_| Problem::new(404, "there is no SIP trace of this call"))?;
    cx.download(&format!("{}.pcap", call.id), "application/vnd.tcpdump.pcap", api::pcap::write(&call.ladder).0)
}
