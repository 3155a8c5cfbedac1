//! `tandem schedule`: lists, adds and cancels changes that take effect at a set time.

use super::lists::{RowLimit, list};
use super::parse;
use super::{Client, escape, query_string, who};
use crate::output::print_line;
use anyhow::{Context as _, bail};
use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct ScheduleArguments {
    #[command(subcommand)]
    action: Option<ScheduleCommand>,
    /// Continue the listing that printed this cursor.
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    #[command(flatten)]
    most: RowLimit,
}

#[derive(Subcommand)]
enum ScheduleCommand {
    /// Schedule changes of rows as one revision.
    Add(AddScheduleArguments),
    /// Delete a pending or failed schedule.
    Cancel {
        /// The schedule.
        #[arg(value_name = "NAME")]
        name: String,
    },
}

#[derive(Args)]
#[command(group = ArgGroup::new("changes").args(["delete", "create", "patch"]).required(true).multiple(true))]
struct AddScheduleArguments {
    /// A name for the schedule.
    #[arg(value_name = "NAME")]
    name: String,
    /// The time in RFC 3339, or a duration from now such as 2h.
    #[arg(long, value_name = "TIME")]
    at: String,
    /// Delete a row, such as `ported/+442071230000`. Repeatable.
    #[arg(long, value_name = "PATH")]
    delete: Vec<String>,
    /// Add the JSON row that follows to a table, such as `numbers`. Repeatable.
    #[arg(long, num_args = 2, value_names = ["PATH", "JSON"])]
    create: Vec<String>,
    /// Change the JSON fields that follow in a row, such as `trunks/alpha`. Repeatable.
    #[arg(long, num_args = 2, value_names = ["PATH", "JSON"])]
    patch: Vec<String>,
    /// Allow the changes to remove limits and blocks, and to move rows between accounts.
    #[arg(long)]
    confirm: bool,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, value_name = "TEXT")]
    comment: Option<String>,
}

/// Lists the schedules, or adds or cancels one.
///
/// # Errors
/// The input is invalid, or the node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &ScheduleArguments) -> anyhow::Result<ExitCode> {
    let (answer, text) = match &arguments.action {
        None => {
            let columns = [("SCHEDULE", "name"), ("AT", "at"), ("STATE", "state"), ("CHANGES", "changes")];
            let limit = arguments.most.limit().to_string();
            let query = query_string([("limit", Some(&*limit)), ("after", arguments.after.as_deref())]);
            return list(client, &format!("schedules?{query}"), &columns, "nothing is scheduled", summarise);
        }
        Some(ScheduleCommand::Add(asked)) => {
            let query = query_string([("who", Some(&*who())), ("comment", asked.comment.as_deref())]);
            let row = client.send("POST", &format!("schedules?{query}"), &row_of(asked)?)?;
            let text = format!("{} is scheduled for {}", asked.name, parse::<ScheduleRow>(&row)?.at);
            (row, text)
        }
        Some(ScheduleCommand::Cancel { name }) => {
            client.delete(&format!("schedules/{}?who={}", escape(name), escape(&who())))?;
            (json!({ "cancelled": name }), format!("{name} is cancelled"))
        }
    };
    print_line(&if client.json { answer.to_string() } else { text });
    Ok(ExitCode::SUCCESS)
}

fn row_of(asked: &AddScheduleArguments) -> anyhow::Result<Value> {
    let at = api::parse_future(&asked.at, api::now()).with_context(|| {
        format!(
            "--at: `{}` is not a duration, or a time in the future with its zone; write it as 2h or 2027-01-31T07:00:00Z",
            asked.at
        )
    })?;
    let deleted = asked.delete.iter().map(|path| change("delete", path, None));
    let created = asked.create.chunks(2).map(|pair| change("create", &pair[0], pair.get(1)));
    let patched = asked.patch.chunks(2).map(|pair| change("patch", &pair[0], pair.get(1)));
    let changes = deleted.chain(created).chain(patched).collect::<anyhow::Result<Vec<_>>>()?;
    Ok(json!({ "name": asked.name, "at": api::show_time(at), "changes": changes, "confirm": asked.confirm }))
}

/// One change of the row or table at `path`, which is its URL below `/api/v1/`.
fn change(action: &str, path: &str, row: Option<&String>) -> anyhow::Result<Value> {
    // The opening hours in the key of a route may contain a slash.
    let (table, parent, key) = match (action, &path.splitn(4, '/').collect::<Vec<_>>()[..]) {
        ("create", &[table]) => (table, None, None),
        ("create", &[_, parent, table]) => (table, Some(parent), None),
        ("create", _) => bail!("--create: `{path}` is not a table; write it as numbers or plans/retail/routes"),
        (_, &[table, key]) => (table, None, Some(key)),
        (_, &[_, parent, table, key]) => (table, Some(parent), Some(key)),
        _ => bail!("--{action}: `{path}` is not a row; write it as numbers/+442071230000 or plans/retail/routes/44"),
    };
    Ok(json!({ "action": action, "table": table, "parent": parent, "key": key, "row": row }))
}

fn summarise(schedule: ScheduleRow) -> Value {
    let words = |it: ScheduledChangeRow| {
        Vec::from_iter([Some(it.action), Some(it.table), it.parent, it.key, it.row].into_iter().flatten()).join(" ")
    };
    let state = schedule.error.map_or("pending".to_owned(), |error| format!("failed: {error}"));
    json!({ "changes": Vec::from_iter(schedule.changes.into_iter().map(words)).join("; "), "state": state })
}

#[derive(serde::Deserialize)]
struct ScheduleRow {
    at: String,
    changes: Vec<ScheduledChangeRow>,
    error: Option<String>,
}

#[derive(serde::Deserialize)]
struct ScheduledChangeRow {
    action: String,
    table: String,
    parent: Option<String>,
    key: Option<String>,
    row: Option<String>,
}
