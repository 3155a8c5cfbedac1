//! Lists and selects DIDs.

use super::{bulk, status_name};
use crate::list::{Cell, Column, List, batch};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply, row_url, segment, url};
use api::Scope;
use maud::{Markup, html};
use schema::tables::IndexTerm;
use schema::{E164, Number, NumberStatus, RowKey};

/// The ID of the form that the rows' checkboxes belong to.
const DID_SELECTION_FORM_ID: &str = "selection";

pub(super) async fn show(cx: Cx) -> Reply {
    let (view, search, may_change) = (cx.view(), bulk::search(&cx), cx.may(Scope::Tables));
    let (tables, filter) = (view.tables(), control::changes::numbers::filter(&search, cx.value("account")));
    let (from, most) = (cx.parsed::<E164>("after")?, batch(&cx, "numbers", 500));
    let mut rows: Vec<_> = filter.iter().flat_map(|filter| tables.find_numbers(filter, from)).take(most + 1).collect();
    let next = rows.get(most).map(|row| row.number.to_string());
    rows.truncate(most);
    let columns = [
        Column::text("Number"),
        Column::text("Status"),
        Column::text("Customer"),
        Column::text("Calls go to").wide_only(),
        Column::text("Label").wide_only(),
        Column::text("Until").wide_only(),
    ];
    let list = List::new("numbers", columns).more(next);
    let list = match tables.numbers().is_empty() {
        true => list.empty("No numbers yet", "Add or import the numbers that your carriers deliver, then assign them."),
        false => list.empty("No numbers match", "Change the search, or add numbers to the stock."),
    };
    let list = list.render(&cx, rows.iter().map(|row| cells(row, may_change)))?;
    let statuses = NumberStatus::WORDS.iter().filter_map(|word| NumberStatus::of_word(word)).map(|status| {
        let count = ui::count(tables.numbers().count(IndexTerm::Status(status)) as u64);
        (status.as_str(), format!("{} ({count})", status_name(status)))
    });
    let statuses = std::iter::once(("", "Any".to_owned())).chain(statuses);
    let customer = cx.value("for").unwrap_or_default();
    let fields = html! {
        (Field::text(&cx, "q", "Number or label").placeholder("+4420"))
        (Field::select(&cx, "status", "Status", statuses))
        (Field::customer(&cx, "Customer"))
        (ui::hidden("for", customer))
    };
    let body = html! {
        @if !tables.numbers().is_empty() { (ui::filters(&cx, "Search", fields)) }
        @if let Err(problem) = &filter { (ui::problem(problem)) }
        @if may_change && !rows.is_empty() { (actions(&cx)) }
        div.card { (list) }
    };
    let buttons = html! {
        @if may_change {
            (ui::link_button("/numbers/import", "Import"))
            (ui::link_button(url("/config/new/number", &[("account", customer)]), "Add one in service"))
            (ui::primary_link(url("/numbers/change", &[("do", "add"), ("for", customer)]), "Add to stock"))
        }
    };
    let title = if customer.is_empty() { "Numbers".to_owned() } else { format!("Numbers for {customer}") };
    cx.page_with(title, buttons, body)
}

fn actions(cx: &Cx) -> Markup {
    html! {
        form.row id=(DID_SELECTION_FORM_ID) action="/numbers/change" {
            @for name in ["q", "status", "account", "for"] {
                @if let Some(value) = cx.value(name) { (ui::hidden(name, value)) }
            }
            select name="all" aria-label="Numbers to change" {
                option value="" { "Ticked numbers" }
                option value="true" { "All that match" }
            }
            @for task in &bulk::DID_BULK_ACTIONS[1..] { button.small name="do" value=(task.word) { (task.button) } }
        }
    }
}

fn cells(row: &Number, may_change: bool) -> Vec<Cell> {
    let number = row.number.to_string();
    let first = html! {
        @if may_change {
            input type="checkbox" name="n" value=(number) form=(DID_SELECTION_FORM_ID) aria-label={ "Select " (number) };
            "\u{2002}"
        }
        a href=(row_url(&RowKey::Number(row.number))) { (number) @if row.open_length { "…" } }
    };
    let tone = match row.status {
        NumberStatus::Active => StatusColour::Good,
        NumberStatus::Reserved | NumberStatus::PortingIn => StatusColour::Info,
        NumberStatus::Quarantined => StatusColour::Warn,
        NumberStatus::Free | NumberStatus::PortedOut => StatusColour::Neutral,
    };
    let customer = |name: &str| Cell::text(name).link(format!("/customers/{}", segment(name)));
    vec![
        Cell::markup(&number, html! { span.mono { (first) } }),
        Cell::badge(tone, status_name(row.status)),
        row.account.as_deref().map_or_else(Cell::none, customer),
        if row.in_service() { Cell::text(ui::destination(&row.to.to_string())) } else { Cell::none() },
        row.label.as_ref().map_or_else(Cell::none, Cell::text),
        row.until.map_or_else(Cell::none, Cell::time),
    ]
}
