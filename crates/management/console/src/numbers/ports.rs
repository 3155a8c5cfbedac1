//! Port orders. Staff open and advance them, and customers follow their own.

use super::bulk::{entries, numbers_field};
use crate::change::Change;
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply, row_url, segment, url};
use api::{Problem, Scope};
use maud::{Markup, html};
use primitives::clock::Wall;
use schema::resource::Audience;
use schema::{E164, Kind, PortDirection, PortOrder, PortStatus, Row, RowKey, Tables};
use serde_json::{Value, json};
use std::sync::Arc;

fn is_staff(cx: &Cx) -> bool {
    cx.principal().account.is_none()
}

fn may_change(cx: &Cx) -> bool {
    is_staff(cx) && cx.may(Scope::Tables)
}

fn order_url(cx: &Cx, name: &str) -> String {
    format!("{}/ports/{}", if is_staff(cx) { "" } else { "/portal" }, segment(name))
}

const fn direction(order: &PortOrder) -> &'static str {
    match order.direction {
        PortDirection::In => "Port-in",
        PortDirection::Out => "Port-out",
    }
}

/// Why the scheduled cut-over was not made.
fn failure<'t>(tables: &'t Tables, order: &PortOrder) -> Option<&'t str> {
    tables.schedules().get(&order.schedule_name()).filter(|_| order.status == PortStatus::Confirmed)?.error.as_deref()
}

fn status(tables: &Tables, order: &PortOrder) -> (StatusColour, &'static str) {
    match order.status {
        PortStatus::Requested => (StatusColour::Warn, "Requested"),
        PortStatus::Confirmed if failure(tables, order).is_some() => (StatusColour::Bad, "Overdue"),
        PortStatus::Confirmed => (StatusColour::Info, "Confirmed"),
        PortStatus::Rejected => (StatusColour::Bad, "Rejected"),
        PortStatus::Completed => (StatusColour::Good, "Completed"),
        PortStatus::Cancelled => (StatusColour::Neutral, "Cancelled"),
    }
}

pub(super) async fn list(cx: Cx) -> Reply {
    let (view, account) = (cx.view(), cx.principal().account.as_deref().or(cx.value("account")));
    let own = view.tables().ports().values().filter(|order| account.is_none_or(|name| *order.account == *name));
    let mut orders: Vec<&Arc<PortOrder>> = own.collect();
    orders.sort_by_key(|order| (!order.is_open(), order.confirmed_at.or(order.requested_at)));
    let cells = |order: &Arc<PortOrder>| {
        let (tone, status) = status(view.tables(), order);
        let first = order.numbers.first().map(E164::to_string).unwrap_or_default();
        let more = order.numbers.len().saturating_sub(1);
        let cells = [
            Cell::text(&order.name).link(order_url(&cx, &order.name)),
            Cell::text(direction(order)),
            Cell::badge(tone, status),
            Cell::text(if more == 0 { first } else { format!("{first} and {more} more") }),
            order.confirmed_at.map_or_else(Cell::none, Cell::time),
        ];
        cells.into_iter().chain(is_staff(&cx).then(|| Cell::text(&order.account))).collect::<Vec<_>>()
    };
    let wide = ["Numbers", "Cut-over"].into_iter().chain(is_staff(&cx).then_some("Customer"));
    let columns = ["Order", "Direction", "Status"].map(Column::text);
    let columns = columns.into_iter().chain(wide.map(|title| Column::text(title).wide_only()));
    let (title, hint) = match is_staff(&cx) {
        true => ("Port orders", "An order moves a customer's numbers from or to another carrier at an agreed time."),
        false => ("Number porting", "To bring your numbers from another carrier, ask your provider."),
    };
    let list = List::new("ports", columns).empty("No port orders", hint).render(&cx, orders.into_iter().map(cells))?;
    let new = |direction: &str| url("/new/port", &[("direction", direction), ("account", account.unwrap_or_default())]);
    let buttons = html! {
        @if may_change(&cx) { (ui::link_button(new("out"), "Port out")) (ui::primary_link(new("in"), "Port in")) }
    };
    cx.page_with(title, buttons, html! { div.card { (list) } })
}

pub(super) async fn form(cx: Cx) -> Reply {
    let is_out = cx.value("direction") == Some("out");
    let fields = html! {
        (Field::customer(&cx, "Customer").required())
        (numbers_field(&cx))
        @if !is_out { (Field::destination(&cx, "to", "Calls go to", cx.value("account")).required()) }
        (Field::text(&cx, "other_carrier", if is_out { "Gaining carrier" } else { "Losing carrier" }))
        (Field::datetime(&cx, "requested_at", "Requested time").hint("Nothing moves until you confirm a time."))
        (Field::text(&cx, "external_id", "Reference").hint("Yours or the carrier's. The customer does not see it."))
    };
    cx.page(if is_out { "Port numbers out" } else { "Port numbers in" }, super::preview_form(&cx, fields))
}

fn numbers(cx: &Cx) -> Result<Vec<E164>, Problem> {
    schema::phone::read_list(&entries(cx), PortOrder::MAX_NUMBERS)
        .map_err(|what| Problem::new(422, what).field("numbers"))
}

/// The first name such as `acme-1` that no order has.
fn next_name(cx: &Cx, account: &str) -> String {
    let view = cx.view();
    let mut names = (1..=PortOrder::MAX_ROWS + 1).map(|serial| format!("{account:.50}-{serial}"));
    names.find(|name| !view.tables().ports().contains_key(name.as_str())).unwrap_or_default()
}

pub(super) async fn create(cx: Cx) -> Reply {
    let account = cx.required("account")?;
    let name = next_name(&cx, account);
    let row = json!({
        "name": name,
        "direction": cx.value("direction").unwrap_or("in"),
        "account": account,
        "numbers": numbers(&cx)?,
        "to": cx.destination("to")?,
        "other_carrier": cx.value("other_carrier"),
        "requested_at": cx.time("requested_at")?.map(api::show_time),
        "external_id": cx.value("external_id"),
    });
    Change::new(format!("Open port order {name}")).create(Kind::Port, None, row).commit(&cx).await?;
    cx.redirect(order_url(&cx, &name), "The order is open. Confirm it once the carriers have agreed on a time.")
}

fn requested(cx: &Cx) -> Result<Arc<PortOrder>, Problem> {
    let (view, name) = (cx.view(), cx.param("name"));
    let order = view.tables().ports().get(name).filter(|order| cx.principal().sees(Some(&*order.account)));
    order.cloned().ok_or_else(|| Problem::new(404, format!("there is no port order {name}")))
}

pub(super) async fn show(cx: Cx) -> Reply {
    let (order, view) = (requested(&cx)?, cx.view());
    let (tone, status) = status(view.tables(), &order);
    let text = |text: &schema::Name| html! { (&**text) };
    let time = |at: Wall| ui::time(&cx, at);
    let customer = html! { a href=(url("/numbers", &[("account", &*order.account)])) { (&*order.account) } };
    let ranges = schema::phone::show_list(&order.numbers);
    let facts = [
        ("Status", Some(ui::badge(tone, status))),
        ("Reason", order.reason.as_ref().map(text)),
        ("Customer", is_staff(&cx).then_some(customer)),
        ("Other carrier", order.other_carrier.as_ref().map(text)),
        ("Requested time", order.requested_at.map(time)),
        ("Cut-over", order.confirmed_at.map(time)),
        ("Reference", order.external_id.as_ref().filter(|_| is_staff(&cx)).map(text)),
        ("Numbers", Some(html! { @for entry in &ranges { div { (entry.replace("..", " to ")) } } })),
    ];
    let facts: Vec<(&str, Markup)> = facts.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
    let body = html! {
        @if let Some(error) = failure(view.tables(), &order).filter(|_| is_staff(&cx)) {
            (ui::notice(StatusColour::Bad, format!("The cut-over was not made: {error}.")))
        }
        div.card { (ui::facts(&facts)) }
        @if may_change(&cx) && order.is_open() { (steps(&cx, &order)) }
    };
    let step = |word: &str, label: &str, tone: StatusColour| ui::action(&cx, cx.url_with(&[("do", word)]), label, tone);
    let buttons = html! {
        @if may_change(&cx) {
            (ui::link_button(row_url(&RowKey::Port(order.name.clone())), "Edit"))
            @if order.status == PortStatus::Rejected { (step("resubmit", "Resubmit", StatusColour::Neutral)) }
            @if order.status == PortStatus::Completed { (step("reopen", "Reopen", StatusColour::Neutral)) }
            @if order.is_open() {
                (step("complete", "Cut over now", StatusColour::Neutral))
                (step("cancel", "Cancel order", StatusColour::Bad))
            }
        }
    };
    cx.page_with(format!("{} {}", direction(&order), order.name), buttons, body)
}

fn steps(cx: &Cx, order: &PortOrder) -> Markup {
    let card = |title: &str, word: &str, field: Field<'_>| {
        ui::card(title, ui::form(cx, cx.url_with(&[("do", word)]), ui::capitalised(word), field.required()))
    };
    let at = order.confirmed_at.or(order.requested_at).map(|at| ui::input_time(cx, at)).unwrap_or_default();
    let title = if order.status == PortStatus::Confirmed { "Move the cut-over" } else { "Schedule the cut-over" };
    let zone = format!("In your time zone, {}.", cx.zone().iana_name().unwrap_or("UTC"));
    ui::columns(html! {
        (card(title, "confirm", Field::datetime(cx, "confirmed_at", "Agreed time").value(at).hint(zone)))
        (card("Record a rejection", "reject", Field::text(cx, "reason", "Reason").hint("The customer sees it.")))
        @if order.numbers.len() > 1 { (card("Move numbers to a new, unconfirmed order", "split", numbers_field(cx))) }
    })
}

pub(super) async fn advance(cx: Cx) -> Reply {
    let (order, word) = (requested(&cx)?, cx.required("do")?);
    let mut change = Change::new(format!("{} port order {}", ui::capitalised(word), order.name));
    let patch = match word {
        "confirm" => {
            let past = || {
                Problem::parameter("confirmed_at", "the time is not in the future")
                    .hint("enter a later one, or use “Cut over now”")
            };
            let at = cx.time("confirmed_at")?.filter(|at| *at > api::now()).ok_or_else(past)?;
            json!({ "status": "confirmed", "confirmed_at": api::show_time(at), "reason": null })
        }
        "reject" => json!({ "status": "rejected", "confirmed_at": null, "reason": cx.required("reason")? }),
        "resubmit" | "reopen" => json!({ "status": "requested", "confirmed_at": null, "reason": null }),
        "complete" => json!({ "status": "completed", "reason": null }),
        "cancel" => json!({ "status": "cancelled" }),
        "split" => {
            let (patch, new) = split(&cx, &order)?;
            change = change.create(Kind::Port, None, new);
            patch
        }
        _ => return Err(Problem::new(404, "there is no such action").into()),
    };
    let revision = change.patch(RowKey::Port(order.name.clone()), patch, None).commit(&cx).await?;
    cx.redirect(order_url(&cx, &order.name), &format!("Applied as revision {revision}."))
}

/// The patch that takes the posted numbers from an order, and the new order that has them.
fn split(cx: &Cx, order: &Arc<PortOrder>) -> Result<(Value, Value), Problem> {
    let moved = numbers(cx)?;
    if let Some(number) = moved.iter().find(|number| !order.numbers.contains(number)) {
        return Err(Problem::new(422, format!("{number} is not in this order")).field("numbers"));
    }
    let kept: Vec<&E164> = order.numbers.iter().filter(|number| !moved.contains(number)).collect();
    let old = cx.view().tables().to_json(&Row::Port(Arc::clone(order)), &Audience::Provider);
    let mut new = json!({ "name": next_name(cx, &order.account), "numbers": moved });
    for key in PortOrder::KEYS_COPIED_ON_SPLIT {
        new[key] = old[key].clone();
    }
    Ok((json!({ "numbers": kept }), new))
}
