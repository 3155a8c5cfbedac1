//! Turns a previewed change into a schedule, if the user enters a time.

use crate::context::{Cx, Reply};
use crate::ui::Field;
use api::Problem;
use primitives::clock::Wall;
use raft_store::{Authorship, EditRequest};
use schema::resource::{Audience, EditAction, RowEdit, RowEdits};
use schema::{Kind, Schedule, ScheduledChange};
use serde_json::{Value, json};

/// The name of the time's field in a preview.
pub(super) const SCHEDULE_TIME_FIELD: &str = "_at";

/// The field for the time of a scheduled change.
pub(crate) fn time_field<'c>(cx: &'c Cx, name: &str) -> Field<'c> {
    Field::datetime(cx, name, &format!("Schedule for ({})", cx.zone().iana_name().unwrap_or("UTC")))
}

/// The value of [`time_field`], which must be in the future.
pub(crate) fn scheduled_time(cx: &Cx, name: &str) -> Result<Option<Wall>, Problem> {
    match cx.time(name)? {
        Some(at) if at <= api::now() => {
            Err(Problem::new(422, "the scheduled time has passed").field(name).hint("choose a later one"))
        }
        at => Ok(at),
    }
}

/// The `changes` of a schedule; `None` if it cannot hold these edits.
pub(super) fn changes(edits: &RowEdits) -> Option<Vec<Value>> {
    let change = |edit: &RowEdit| {
        let (action, kind, parent, key, row) = match &edit.action {
            EditAction::Create { kind, parent, row } => ("create", *kind, parent.as_ref(), None, Some(row)),
            EditAction::Patch(key, row) => ("patch", key.kind(), key.parent(), Some(key.id()), Some(row)),
            EditAction::Delete { key, cascade: false } => ("delete", key.kind(), key.parent(), Some(key.id()), None),
            EditAction::Delete { .. } | EditAction::Entries { .. } => return None,
        };
        if kind == Kind::Schedule || row.is_some_and(|row| row["audio"].is_string() || !ScheduledChange::may_hold(row))
        {
            return None;
        }
        let row = row.map(Value::to_string);
        let mut change = json!({ "action": action, "table": kind.plural(), "parent": parent, "key": key, "row": row });
        change.as_object_mut()?.retain(|_, value| !value.is_null());
        Some(change)
    };
    let is_possible = edits.audience == Audience::Provider && edits.edits.len() <= Schedule::MAX_CHANGES;
    if is_possible { edits.edits.iter().map(change).collect() } else { None }
}

/// Stores a schedule, and shows the list of them. `confirm` carries over what the user has accepted in the preview.
pub(super) async fn schedule(
    cx: &Cx,
    title: &str,
    changes: Vec<Value>,
    confirm: bool,
    at: Wall,
    by: Authorship,
) -> Reply {
    let words: Vec<&str> =
        title.split(|sign: char| !sign.is_ascii_alphanumeric()).filter(|it| !it.is_empty()).collect();
    // A repeated confirmation gets the same name, and so cannot add a second schedule.
    let name = format!("{:.50}-{:.6}", words.join("-").to_lowercase(), access::tokens::hash(cx.once().as_bytes()));
    let row = json!({ "name": name, "at": api::show_time(at), "changes": changes, "confirm": confirm });
    let edit = RowEdit { action: EditAction::Create { kind: Kind::Schedule, parent: None, row }, if_match: None };
    let request = EditRequest { edits: RowEdits { edits: vec![edit], ..RowEdits::default() }, dry_run: false, by };
    let revision = cx.tables().edit(request, None).await?.revision;
    cx.audit(format!("{title}, scheduled as {name}: revision {revision}"));
    cx.redirect("/schedules", &format!("The change is scheduled for {}.", cx.local(at).strftime("%-d %b %Y %H:%M %Z")))
}
