//! A customer's DIDs and their forwarding.

use super::own_row;
use crate::change::Change;
use crate::commercial::{form_card, page_url};
use crate::list::{Cell, Column, List, batch};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply, service_state};
use maud::html;
use schema::resource::MASKED_DESTINATION;
use schema::tables::IndexTerm;
use schema::{CustomerRight, Destination, E164, Kind, Number, Row};
use serde_json::{Map, json};
use std::sync::Arc;

/// The DIDs that a page loads.
const DIDS_PER_PAGE: usize = 2_000;

/// The fields with a destination, and their labels.
const DID_DESTINATION_FIELD_LABELS: [(&str, &str); 6] = [
    ("to", "Send calls to"),
    ("on_busy", "If busy"),
    ("on_no_answer", "If not answered"),
    ("on_unreachable", "If unreachable"),
    ("on_failure", "On any other failure"),
    ("texts_to", "Send texts to"),
];

/// A destination in words. `other` is what the tables show of one that is not the customer's.
fn describe(destination: &str) -> String {
    if destination == MASKED_DESTINATION { "Set by your provider".to_owned() } else { ui::destination(destination) }
}

pub(super) async fn list(cx: Cx) -> Reply {
    let (view, audience) = (cx.view(), cx.audience());
    let (tables, search, most) = (view.tables(), crate::numbers::search(&cx), batch(&cx, "numbers", DIDS_PER_PAGE));
    let (filter, from) = (control::changes::numbers::filter(&search, Some(cx.account()?)), cx.parsed::<E164>("after")?);
    let numbers: Vec<_> = filter.iter().flat_map(|filter| tables.find_numbers(filter, from)).take(most + 1).collect();
    let more = numbers.get(most).map(|row| row.number.to_string());
    let diversion = view.account(cx.account()?).and_then(|account| service_state::diversion(&cx, account));
    let may_change = cx.has(CustomerRight::Forwarding);
    let cells = |did: &Arc<Number>| {
        let row = tables.to_json(&Row::Number(Arc::clone(did)), &audience);
        let number = row["number"].as_str().unwrap_or_default();
        let (url, to) = (page_url(&cx, "numbers", number), |field: &str| row[field].as_str());
        let cell = |field: &str| to(field).or(to("on_failure")).map_or_else(Cell::none, |to| Cell::text(describe(to)));
        let change = html! { a href=(url) aria-label={ "Change forwarding of " (number) } { "Change" } };
        let target = match (to("to"), &diversion) {
            (None, _) => Cell::badge(StatusColour::Neutral, "not in service"),
            (Some(to), _) if !did.status.is_active() => {
                Cell::text(format!("{} after porting", describe(to))).tone(StatusColour::Warn)
            }
            (_, Some(diversion)) => Cell::text(format!("Diverted to {diversion}")).tone(StatusColour::Warn),
            (_, None) => cell("to"),
        };
        vec![
            Cell::mono(number),
            target,
            cell("on_busy"),
            cell("on_no_answer"),
            cell("on_unreachable"),
            Cell::text(to("label").unwrap_or_default()),
            if may_change && to("to").is_some() { Cell::markup("", change) } else { Cell::none() },
        ]
    };
    let columns = [
        Column::text("Number"),
        Column::text("Calls go to"),
        Column::text("If busy").wide_only(),
        Column::text("If not answered").wide_only(),
        Column::text("If unreachable").wide_only(),
        Column::text("Label").wide_only(),
        Column::actions(),
    ];
    let list = List::new("numbers", columns).more(more).empty("No numbers", "Ask your provider for one.");
    let body = html! {
        // The list's own filter covers one batch.
        @if tables.numbers().count(IndexTerm::Account(cx.account()?)) > DIDS_PER_PAGE {
            (ui::filters(&cx, "Search", html! { (Field::text(&cx, "q", "Number or label").placeholder("+4420")) }))
        }
        @if let Err(problem) = &filter { (ui::problem(problem)) }
        (list.render_items(&cx, numbers.into_iter().take(most), cells)?)
    };
    cx.page("Numbers", body)
}

pub(super) async fn form(cx: Cx) -> Reply {
    let (view, account) = (cx.view(), cx.account()?);
    let shown = own_row(&cx, Kind::Number, cx.param("number"))?;
    let own = own_destinations(view.tables(), account);
    let original = (shown.row["original_to"] == MASKED_DESTINATION).then(|| MASKED_DESTINATION.to_owned());
    let own_or_original: Vec<String> = own.iter().cloned().chain(original).collect();
    let ring_seconds = shown.row["ring_seconds"].as_u64().map(|seconds| seconds.to_string()).unwrap_or_default();
    let fields = html! {
        (ui::etag(&cx, &shown.key))
        @for (field, label) in DID_DESTINATION_FIELD_LABELS {
            @let current = shown.row[field].as_str().unwrap_or_default();
            @let choices = match field {
                "to" => choices(&own_or_original, current, None),
                _ if field == "on_failure" || shown.row["on_failure"].is_null() => {
                    choices(&own, current, Some("Do not forward"))
                }
                _ => choices(&own, current, Some("As on any other failure")),
            };
            div.pair {
                (Field::select(&cx, field, label, choices).value(current))
                (Field::text(&cx, &format!("{field}_number"), "Or to another number").placeholder("+447700900123"))
            }
        }
        div.pair {
            (Field::number(&cx, "ring_seconds", "Seconds to ring").value(ring_seconds)
                .hint("Before a call counts as not answered; 30 by default."))
            (Field::text(&cx, "label", "Label").value(shown.row["label"].as_str().unwrap_or_default()).placeholder("Sales"))
        }
    };
    let body = html! {
        p.muted { "A call that is forwarded to another number is charged like a call from you to that number." }
        (form_card(&cx, "Preview", fields))
    };
    cx.page(format!("Forwarding of {}", shown.key.id()), body)
}

fn own_destinations(tables: &schema::Tables, account: &str) -> Vec<String> {
    let trunks = tables.trunks().find(IndexTerm::Account(account)).filter(|trunk| trunk.takes_calls());
    let mut all: Vec<_> = trunks.map(|trunk| Destination::Trunk(trunk.name.clone())).collect();
    all.extend(tables.users().find(IndexTerm::Account(account)).map(|user| Destination::User(user.name.clone())));
    let with_mailbox = tables.users().find(IndexTerm::Account(account)).filter(|user| user.voicemail.is_some());
    all.extend(with_mailbox.map(|user| Destination::Voicemail(user.name.clone())));
    all.extend(tables.groups().keys().cloned().map(Destination::Group));
    all.extend(tables.menus().keys().cloned().map(Destination::Menu));
    all.extend(tables.queues().keys().cloned().map(Destination::Queue));
    all.extend(tables.rooms().keys().cloned().map(Destination::Room));
    all.extend(tables.announcements().keys().cloned().map(Destination::Announcement));
    all.retain(|to| tables.owner_of(to).is_some_and(|owner| **owner == *account) && !tables.pays_vendor(to, account));
    all.iter().map(ToString::to_string).collect()
}

/// `none` is the label of the empty choice, if there is one.
fn choices(own: &[String], current: &str, none: Option<&str>) -> Vec<(String, String)> {
    let mut choices = Vec::from_iter(none.map(|label| (String::new(), label.to_owned())));
    let other = Some(current).filter(|current| !current.is_empty() && !own.iter().any(|to| to == current));
    choices.extend(other.into_iter().chain(own.iter().map(String::as_str)).map(|to| (to.to_owned(), describe(to))));
    choices
}

pub(super) async fn forward(cx: Cx) -> Reply {
    let (shown, mut patch) = (own_row(&cx, Kind::Number, cx.param("number"))?, Map::new());
    for (field, _) in DID_DESTINATION_FIELD_LABELS {
        let wanted = match cx.phone_number(&format!("{field}_number"))? {
            None => cx.value(field).map(str::to_owned),
            Some(number) => Some(format!("number:{number}")),
        };
        if wanted.as_deref() != shown.row[field].as_str() {
            patch.insert(field.to_owned(), json!(wanted));
        }
    }
    patch.insert("ring_seconds".to_owned(), json!(cx.parsed::<u32>("ring_seconds")?));
    patch.insert("label".to_owned(), json!(cx.value("label")));
    let number = shown.key.id();
    Change::new(format!("Change forwarding of {number}"))
        .patch(shown.key, patch.into(), cx.value("etag"))
        .commit(&cx)
        .await?;
    cx.redirect("/portal/numbers", &format!("The forwarding of {number} is changed."))
}

pub(super) async fn diversion(cx: Cx) -> Reply {
    let shown = own_row(&cx, Kind::Account, cx.account()?)?;
    let current = shown.row["divert"].as_str().unwrap_or_default();
    let choices = choices(&own_destinations(cx.view().tables(), cx.account()?), current, Some("Do not divert"));
    let fields = html! {
        (ui::etag(&cx, &shown.key))
        div.pair {
            (Field::select(&cx, "divert", "Divert all calls to", choices).value(current))
            (Field::text(&cx, "divert_number", "Or to another number").placeholder("+447700900123"))
        }
    };
    let body = html! {
        p.muted {
            "For an outage of your office. Your numbers keep their own settings. "
            "A call that is diverted to another number is charged like a call from you to that number."
        }
        (form_card(&cx, "Preview", fields))
    };
    cx.page("Divert all numbers", body)
}

pub(super) async fn divert(cx: Cx) -> Reply {
    let to = match cx.phone_number("divert_number")? {
        Some(number) => Some(format!("number:{number}")),
        None => cx.value("divert").map(str::to_owned),
    };
    let (title, done) = match to {
        Some(_) => ("Divert all numbers", "The diversion is in effect."),
        None => ("End the diversion", "The diversion has ended."),
    };
    let key = own_row(&cx, Kind::Account, cx.account()?)?.key;
    Change::new(title).patch(key, json!({ "divert": to }), cx.value("etag")).commit(&cx).await?;
    cx.redirect(cx.path(), done)
}
