//! The search in past calls, and the list of live ones.

use super::snapshots::{self, MAX_LIVE_CALLS_PER_SNAPSHOT};
use super::snippets::{call_url, clock, counted, moment};
use super::summary;
use crate::list::{Cell, Column, List, batch};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply};
use api::{CdrSearch, Problem, show_time};
use cdr::{Cdr, Column as Of};
use control::cdr_search;
use maud::{Markup, html};

/// The CDRs that one page reads.
const CDRS_PER_PAGE: usize = 50;

/// The conditions that links from other pages may add, with their labels.
const EXTRA_CALL_SEARCH_FILTERS: [(&str, &str); 8] = [
    ("charged_to", "Paid by"),
    ("vendor", "Vendor"),
    ("ingress_trunk", "From trunk"),
    ("egress_trunk", "To trunk"),
    ("destination", "Destination"),
    ("user", "SIP user"),
    ("prefix", "Prefix"),
    ("sip_code", "SIP code"),
];

const CALL_OUTCOME_CHOICES: [(&str, &str); 4] =
    [("", "Any"), ("failed", "Not answered"), ("answered", "Answered"), ("attempts", "Every attempt")];

/// Whether a search text is Tandem's call ID or a SIP Call-ID, and not a number or a user name.
fn is_call_id(text: &str) -> bool {
    let is_ours = text.split('.').count() == 3 && text.split('.').all(|part| u64::from_str_radix(part, 16).is_ok());
    is_ours || text.contains('@') || (text.len() >= 16 && text.contains(char::is_alphabetic))
}

/// Removes the national prefix from a number such as `+44 (0)20 7946 0000`.
fn without_trunk_prefix(number: &str) -> String {
    // Other text may be a user name, in which dots and hyphens count.
    if number.contains("(0") { schema::phone::without_separators(number) } else { number.to_owned() }
}

fn query(cx: &Cx) -> Result<CdrSearch, Problem> {
    let text = |name: &str| cx.value(name).map(str::to_owned);
    let (mut number, mut call_id, mut prefix) = (None, None, text("prefix"));
    match text("number") {
        Some(id) if is_call_id(&id) => call_id = Some(id),
        Some(start) if start.ends_with('*') => prefix = Some(start.trim_end_matches('*').to_owned()),
        other => number = other.as_deref().map(without_trunk_prefix),
    }
    // A carrier sees every attempt; all other searches are for whole calls.
    let outcome = match cx.value("outcome") {
        Some("attempts") => None,
        None if cx.value("vendor").or(cx.value("egress_trunk")).or(cx.value("trunk")).is_some() => None,
        outcome => Some(outcome.unwrap_or("final").to_owned()),
    };
    Ok(CdrSearch {
        since: cx.time("since")?.map(show_time),
        until: cx.time("until")?.map(show_time),
        account: text("account"),
        trunk: text("trunk"),
        charged_to: text("charged_to"),
        vendor: text("vendor"),
        ingress_trunk: text("ingress_trunk"),
        egress_trunk: text("egress_trunk"),
        user: text("user"),
        destination: text("destination"),
        attestation: text("attestation"),
        sip_code: cx.parsed("sip_code")?,
        after: text("after"),
        number,
        prefix,
        call_id,
        outcome,
        ..CdrSearch::default()
    })
}

fn party_fields(cx: &Cx) -> Markup {
    let view = cx.view();
    let accounts = view.tables().accounts().values().map(|account| account.name.to_string());
    html! {
        (Field::text(cx, "account", "Account").suggest(accounts))
        (Field::text(cx, "trunk", "Trunk").suggest(view.trunks().map(|trunk| trunk.name.to_string())))
    }
}

fn search_form(cx: &Cx) -> Markup {
    let further =
        || EXTRA_CALL_SEARCH_FILTERS.into_iter().filter_map(|(name, label)| Some((name, label, cx.value(name)?)));
    let fields = html! {
        (Field::text(cx, "number", "Number or Call-ID").placeholder("946000 or +4420*"))
        (party_fields(cx))
        (Field::select(cx, "outcome", "Outcome", CALL_OUTCOME_CHOICES))
        (Field::datetime(cx, "since", "Since"))
        (Field::datetime(cx, "until", "Until"))
        @for (name, _, value) in further() { (ui::hidden(name, value)) }
    };
    html! {
        (ui::filters(cx, "Find calls", fields))
        @if further().next().is_some() {
            p.chips {
                @for (name, label, value) in further() {
                    a href=(cx.url_with(&[(name, ""), ("after", "")])) title="Remove this condition" {
                        (label) ": " strong { (value) } span aria-hidden="true" { " ×" }
                    }
                }
            }
        }
    }
}

pub(super) async fn search(cx: Cx) -> Reply {
    let found = query(&cx).and_then(|query| {
        let store = snapshots::store(cx.control())?;
        cx.blocking(|| cdr_search::page(&*store, &query, batch(&cx, "calls", CDRS_PER_PAGE), None))
    });
    let results = match found {
        Ok(page) => results(&cx, &page)?,
        Err(problem) => ui::problem(&problem),
    };
    let body = html! { (search_form(&cx)) (matching_live(&cx).await) (results) };
    cx.page_with("Calls", ui::link_button("/live", "Live calls"), body)
}

fn results(cx: &Cx, page: &api::CdrPage) -> Result<Markup, EarlyReturn> {
    let row = |row: Cdr| {
        let (tone, outcome) = summary::outcome(&row);
        let talked = row.integer(Of::DurationMs).filter(|_| row.is_answered());
        let known = |column| Some(row.get(column)).filter(|value| !value.is_empty());
        vec![
            Cell::time(row.ended()).link(call_url(row.get(Of::CallId))),
            Cell::mono(row.get(Of::CallerIn)),
            Cell::mono(known(Of::CalledE164).unwrap_or(row.get(Of::CalledIn))).link(call_url(row.get(Of::CallId))),
            Cell::text(summary::caller(&row)),
            Cell::text(summary::callee(&row)),
            Cell::badge(tone, outcome),
            talked.map_or_else(Cell::none, Cell::duration),
            known(Of::SellAmount).map_or_else(Cell::none, |amount| Cell::number(amount).unit(row.get(Of::Currency))),
        ]
    };
    let wide = |name| Column::text(name).wide_only();
    let [talk, price] = ["Duration", "Price"].map(|name| Column::number(name).wide_only());
    let columns = [
        Column::text("Ended"),
        wide("Caller"),
        Column::text("Called"),
        wide("From"),
        wide("To"),
        Column::text("Result"),
        talk,
        price,
    ];
    let list = List::new("calls", columns)
        .page_size(CDRS_PER_PAGE)
        .more(page.next.clone())
        .empty(
            "No calls found",
            "A number matches as a whole, or by its last six or more digits. End it with * to search by prefix.",
        )
        .render(cx, page.cdrs.iter().map(Cdr::from_map).map(row))?;
    Ok(html! {
        @if let Some(after) = &page.incomplete_after {
            (ui::notice(StatusColour::Warn, html! {
                "Calls that ended after " (clock(cx, moment(after)))
                " may be missing, because a node has not delivered its CDRs."
            }))
        }
        (list)
    })
}

/// The live calls from or to the number that is searched for. They have no CDR yet.
async fn matching_live(cx: &Cx) -> Markup {
    let Some(number) = cx.value("number").filter(|_| cx.value("after").or(cx.value("until")).is_none()) else {
        return html! {};
    };
    let Ok(live) = snapshots::calls(cx, cx.value("account"), cx.value("trunk")).await else { return html! {} };
    let filter = cdr::Filter { number: Some(without_trunk_prefix(number)), ..cdr::Filter::default() };
    let matches = |call: &&api::Call| call.id == number || filter.matches(&super::call::as_cdr(call));
    html! {
        @for call in live.calls.iter().filter(matches).take(5) {
            (ui::notice(StatusColour::Info, html! {
                a href=(call_url(&call.id)) { "Live now: " (call.caller) " to " (call.called) } ". "
                (summary::of_live(call))
            }))
        }
    }
}

pub(super) async fn live(cx: Cx) -> Reply {
    let live = snapshots::calls(&cx, cx.value("account"), cx.value("trunk")).await?;
    let row = |call: &api::Call| {
        let tone = if call.answered.is_some() { StatusColour::Good } else { StatusColour::Info };
        let seconds = call.setup_seconds.unwrap_or(call.seconds);
        vec![
            Cell::mono(&call.caller),
            Cell::mono(call.transferred_to.as_ref().unwrap_or(&call.called)).link(call_url(&call.id)),
            Cell::text(call.ingress_user.as_ref().unwrap_or(&call.ingress_trunk)),
            Cell::text(call.egress_user.as_ref().unwrap_or(&call.egress_trunk)),
            Cell::badge(tone, ui::capitalised(&call.state)),
            Cell::duration(seconds * 1_000),
            Cell::text(&call.codec),
            Cell::text(&call.node),
        ]
    };
    let wide = |name| Column::text(name).wide_only();
    let columns = [
        wide("Caller"),
        Column::text("Called"),
        wide("From"),
        wide("To"),
        Column::text("State"),
        Column::number("Duration"),
        wide("Codec"),
        wide("Node"),
    ];
    let list = List::new("live", columns)
        .sorted_by_descending("Duration")
        .empty("No live calls", "Calls appear here as soon as their INVITE arrives.")
        .live()
        .render(&cx, live.calls.iter().map(row))?;
    let notices = html! {
        (ui::missing(&live.missing))
        @if live.more {
            (ui::notice(StatusColour::Info, html! {
                "Only " (counted(MAX_LIVE_CALLS_PER_SNAPSHOT, "call")) " are listed. Choose an account or a trunk to see its calls."
            }))
        }
    };
    cx.page("Live calls", html! { (ui::filters(&cx, "Show", party_fields(&cx))) (ui::live("notices", notices)) (list) })
}

#[cfg(test)]
mod tests {
    use super::is_call_id;

    #[test]
    fn ids_are_distinguished_from_numbers_and_user_names() {
        assert!(["3f.1.2a9", "a84b4c76e66710@pc33.example", "f81d4fae-7dec-11d0-a765"].into_iter().all(is_call_id));
        assert!(!["+44 (20) 7946 0000", "01.23.45.67.89", "alice"].into_iter().any(is_call_id));
    }
}
