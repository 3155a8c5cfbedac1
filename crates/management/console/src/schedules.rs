//! The scheduled changes: their list, and moving or cancelling one. A schedule is created in the preview of a change.

use crate::change::{Change, new_values, scheduled_time, time_field};
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, MenuGroup, Page, Reply, icon, segment};
use api::{Problem, Scope};
use maud::html;
use schema::{Kind, RowAction, RowKey, Schedule, ScheduledChange};
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) fn pages() -> Vec<Page> {
    vec![
        Page::get("/schedules", list).scope(Scope::Records).menu(
            MenuGroup::Configuration,
            "Scheduled changes",
            icon::CLOCK_ICON,
        ),
        Page::get("/schedules/{name}", show).scope(Scope::Records),
        Page::post("/schedules/{name}", change),
    ]
}

/// A change in the labels of the forms, with its sign in a diff.
fn describe(change: &ScheduledChange) -> (char, String) {
    let (sign, verb) = match change.action {
        RowAction::Create => ('+', "Add"),
        RowAction::Patch => ('~', "Change"),
        RowAction::Delete => ('-', "Delete"),
    };
    let Some(kind) = Kind::of_plural(&change.table) else { return (sign, format!("{verb} {}", change.table)) };
    let row = change.row.as_deref().and_then(|row| serde_json::from_str::<Value>(row).ok());
    let mut text = format!("{verb} {kind}");
    text.extend(change.key.as_ref().map(|key| format!(" {key}")));
    text.extend(change.parent.as_ref().map(|parent| format!(" of {parent}")));
    text.extend(row.map(|row| format!(". {}", new_values(kind.section(), kind.as_str(), &row))));
    (sign, text)
}

async fn list(cx: Cx) -> Reply {
    let view = cx.view();
    let mut schedules: Vec<_> = view.tables().schedules().values().collect();
    schedules.sort_by_key(|row| row.at);
    let rows = schedules.into_iter().map(|row| {
        let mut what = row.changes.first().map(|first| ui::shortened(&describe(first).1, 120)).unwrap_or_default();
        what.extend((row.changes.len() > 1).then(|| format!(" (and {} more)", row.changes.len() - 1)));
        vec![
            Cell::time(row.at),
            Cell::text(what).link(format!("/schedules/{}", segment(&row.name))),
            Cell::text(&row.name),
            if row.error.is_some() {
                Cell::badge(StatusColour::Bad, "Failed")
            } else {
                Cell::badge(StatusColour::Info, "Pending")
            },
        ]
    });
    let columns =
        [Column::text("Due"), Column::text("Change"), Column::text("Name").wide_only(), Column::text("State")];
    let list =
        List::new("schedules", columns).empty("Nothing is scheduled", "A change leaves this list once it is made.");
    let body = html! {
        p.muted {
            "To schedule a change, edit the " a href="/customers" { "customer" } ", " a href="/numbers" { "number" }
            " or " a href="/config" { "other setting" } " as usual, and enter the time in the preview."
        }
        (list.render(&cx, rows)?)
    };
    cx.page("Scheduled changes", body)
}

fn requested(cx: &Cx) -> Result<(RowKey, Arc<Schedule>), Problem> {
    let row = cx.view().tables().schedules().get(cx.param("name")).cloned();
    let row =
        row.ok_or_else(|| Problem::new(404, "there is no such schedule").hint("the history shows if it has run"))?;
    Ok((RowKey::Schedule(row.name.clone()), row))
}

async fn show(cx: Cx) -> Reply {
    let (key, row) = requested(&cx)?;
    let lines: Vec<String> = row.changes.iter().map(describe).map(|(sign, text)| format!("{sign} {text}")).collect();
    let fields = html! { (ui::etag(&cx, &key)) (time_field(&cx, "at").value(ui::input_time(&cx, row.at)).required()) };
    let body = html! {
        @if let Some(error) = &row.error {
            (ui::notice(StatusColour::Bad, html! { "Nothing was changed. " (ui::sentence(error)) " Set a new time to try again." }))
        }
        (ui::card(html! { "Due " (ui::time(&cx, row.at)) }, ui::diff(&lines)))
        @if cx.may(Scope::Tables) { div.card { (ui::form(&cx, "", "Change the time", fields)) } }
    };
    let cancel = ui::action(&cx, cx.url_with(&[("delete", "true")]), "Cancel the change", StatusColour::Bad);
    cx.page_with(format!("Schedule {}", row.name), html! { @if cx.may(Scope::Tables) { (cancel) } }, body)
}

async fn change(cx: Cx) -> Reply {
    let (key, _) = requested(&cx)?;
    let Some(at) = scheduled_time(&cx, "at")? else {
        cx.required("delete")?;
        Change::new(format!("Cancel {key}")).delete(key, None).commit(&cx).await?;
        return cx.redirect("/schedules", "The change is cancelled.");
    };
    let patch = json!({ "at": api::show_time(at), "error": null });
    Change::new(format!("Move {key}")).patch(key, patch, cx.value("etag")).apply(&cx).await?;
    cx.redirect("/schedules", "The time is changed.")
}
