//! `tandem numbers`: lists DIDs, and takes many at once through their life cycle.

use super::lists::{self, PageArguments};
use super::{Client, confirm, query_string, text_table, who};
use crate::output::print_line;
use anyhow::{Context as _, ensure};
use api::{Changed, NumberAction, NumberChange, NumberMatch, NumberStock};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct NumbersArguments {
    #[command(subcommand)]
    action: Option<NumbersCommand>,
    #[command(flatten)]
    page: PageArguments,
    #[command(flatten)]
    search: NumberFilter,
    #[command(flatten)]
    revision: RevisionArguments,
}

#[derive(Args)]
struct NumberFilter {
    /// Only numbers with this status.
    #[arg(long, global = true, value_name = "STATUS", value_parser = schema::NumberStatus::WORDS.to_vec())]
    status: Option<String>,
    /// Only numbers that begin with these digits, such as +4420.
    #[arg(long, global = true, value_name = "DIGITS")]
    prefix: Option<String>,
    /// Only numbers with this label. For `add`, their label.
    #[arg(long, global = true, value_name = "TEXT")]
    label: Option<String>,
}

#[derive(Subcommand)]
enum NumbersCommand {
    /// Count the numbers by status.
    Stock,
    /// Put new numbers into stock.
    Add {
        /// Numbers, or ranges as FIRST..LAST.
        #[arg(value_name = "NUMBER", required = true)]
        numbers: Vec<String>,
    },
    /// Hold free numbers for an account.
    Reserve {
        /// The account that gets them.
        #[arg(long = "for", value_name = "ACCOUNT")]
        customer: String,
        /// The end, as a date or a duration such as 14d. By default in 30 days.
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
        #[command(flatten)]
        selection: NumberSelectionArguments,
    },
    /// Activate free or reserved numbers, which starts their fees.
    Assign {
        /// The account that gets them.
        #[arg(long = "for", value_name = "ACCOUNT")]
        customer: String,
        /// Where their calls go, such as trunk:acme-pbx.
        #[arg(long, value_name = "DESTINATION")]
        to: String,
        #[command(flatten)]
        selection: NumberSelectionArguments,
    },
    /// Take active numbers from their account, and quarantine them.
    Release {
        /// The end of the quarantine, as a date or a duration. By default in 90 days.
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
        #[command(flatten)]
        selection: NumberSelectionArguments,
    },
    /// Return reserved, quarantined or ported-out numbers to stock now.
    Free(NumberSelectionArguments),
    /// Change fields of many numbers.
    Edit {
        /// A key of [[number]] and its value, such as label=Sales. An empty value removes it. Repeatable.
        #[arg(long, value_name = "KEY=VALUE", required = true)]
        set: Vec<String>,
        #[command(flatten)]
        selection: NumberSelectionArguments,
    },
    /// Delete numbers that are neither in service nor reserved.
    Delete(NumberSelectionArguments),
}

#[derive(Args, Default)]
struct NumberSelectionArguments {
    /// Numbers, or ranges as FIRST..LAST. Without any, the options select up to 1000.
    #[arg(value_name = "NUMBER")]
    numbers: Vec<String>,
    /// Only numbers of this account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Take exactly this many, lowest first.
    #[arg(long, value_name = "N")]
    count: Option<usize>,
}

#[derive(Args)]
pub(super) struct RevisionArguments {
    /// Only show what would change.
    #[arg(long, global = true)]
    dry_run: bool,
    /// Do not ask before numbers leave service or quarantine.
    #[arg(short, long, global = true)]
    yes: bool,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, global = true, value_name = "TEXT")]
    comment: Option<String>,
}

impl RevisionArguments {
    /// Posts a change, once the user has confirmed what it takes away, and prints the changed rows.
    pub(super) fn submit(&self, client: &Client, resource: &str, body: &Value) -> anyhow::Result<ExitCode> {
        let query = query_string([("who", Some(&*who())), ("comment", self.comment.as_deref())]);
        let send =
            |dry_run: bool| client.send("POST", &format!("{resource}?confirm=true&dry_run={dry_run}&{query}"), body);
        if !self.dry_run && confirm::is_asked(client, self.yes) {
            let preview: Changed = serde_json::from_value(send(true)?)?;
            if !preview.losses.is_empty() {
                confirm::ask(&preview.losses)?;
            }
        }
        let answer = send(self.dry_run)?;
        if client.json {
            print_line(&answer.to_string());
            return Ok(ExitCode::SUCCESS);
        }
        let Changed { changes, revision, .. } = serde_json::from_value(answer)?;
        changes.iter().for_each(|line| print_line(line));
        let is_made = !self.dry_run && !changes.is_empty();
        print_line(&if is_made { format!("revision {revision}") } else { "nothing has changed".to_owned() });
        Ok(ExitCode::SUCCESS)
    }
}

/// Lists, counts or changes DIDs.
///
/// # Errors
/// The input is invalid, or the node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: NumbersArguments) -> anyhow::Result<ExitCode> {
    let NumbersArguments { action, page, mut search, revision } = arguments;
    let Some(action) = action else {
        let conditions = [("status", &search.status), ("prefix", &search.prefix), ("label", &search.label)];
        let query = query_string(conditions.map(|(name, value)| (name, value.as_deref())));
        return lists::numbers(client, format!("{}&{query}", page.path("numbers")).trim_end_matches('&'));
    };
    // Ignoring a condition would change more numbers than the user has selected.
    ensure!(!page.has_account(), "write --account after the subcommand");
    let (action, selection, row) = match action {
        NumbersCommand::Stock => return stock(client),
        NumbersCommand::Add { numbers } => {
            let label = search.label.take();
            (
                NumberAction::Add,
                NumberSelectionArguments { numbers, ..NumberSelectionArguments::default() },
                given(json!({ "label": label })),
            )
        }
        NumbersCommand::Reserve { customer, until, selection } => {
            (NumberAction::Reserve, selection, given(json!({ "account": customer, "until": future(until)? })))
        }
        NumbersCommand::Assign { customer, to, selection } => {
            (NumberAction::Assign, selection, json!({ "account": customer, "to": to }))
        }
        NumbersCommand::Release { until, selection } => {
            (NumberAction::Release, selection, given(json!({ "until": future(until)? })))
        }
        NumbersCommand::Free(selection) => (NumberAction::Free, selection, json!({})),
        NumbersCommand::Edit { set, selection } => (NumberAction::Edit, selection, patch(&set)?),
        NumbersCommand::Delete(selection) => (NumberAction::Delete, selection, json!({})),
    };
    let (NumberSelectionArguments { numbers, account, count }, NumberFilter { status, prefix, label }) =
        (selection, search);
    let matching =
        Some(NumberMatch { account, status, prefix, label, count }).filter(|it| *it != NumberMatch::default());
    let change = NumberChange { action, numbers, matching, row: serde_json::from_value(row)? };
    revision.submit(client, "number-changes", &json!(change))
}

fn stock(client: &Client) -> anyhow::Result<ExitCode> {
    let answer = client.get("number-stock")?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        let NumberStock { counts } = serde_json::from_value(answer)?;
        let rows: Vec<Value> =
            counts.iter().map(|(status, count)| json!({ "status": status, "count": count })).collect();
        text_table::print(&[("STATUS", "status"), ("NUMBERS", "count")], &rows, "");
    }
    Ok(ExitCode::SUCCESS)
}

/// An object without its `null` fields.
pub(super) fn given(mut row: Value) -> Value {
    if let Value::Object(fields) = &mut row {
        fields.retain(|_, value| !value.is_null());
    }
    row
}

/// A time or a duration from now, in RFC 3339.
pub(super) fn future(text: Option<String>) -> anyhow::Result<Option<String>> {
    let read = |text: String| {
        api::parse_future(&text, api::now()).map(api::show_time).with_context(|| {
            let hint = "write it as 14d or 2027-01-31T07:00:00Z";
            format!("`{text}` is not a duration, or a time in the future with its zone; {hint}")
        })
    };
    text.map(read).transpose()
}

/// The merge patch of `--set` options.
fn patch(settings: &[String]) -> anyhow::Result<Value> {
    let mut row = json!({});
    for setting in settings {
        let (path, text) = setting.split_once('=').with_context(|| format!("--set: `{setting}` is not KEY=VALUE"))?;
        let column = schema::Kind::Number.section().column(path);
        let column = column.with_context(|| format!("--set: a number has no key `{path}`"))?;
        let value = match text {
            "" => Value::Null,
            _ if matches!(column.value.kind, schema::column::JsonType::Text) => Value::from(text),
            _ if column.nested().is_some() => anyhow::bail!("--set: write each key of `{path}` as {path}.KEY=VALUE"),
            _ => serde_json::from_str(text).unwrap_or_else(|_| Value::from(text)),
        };
        *path.split('.').fold(&mut row, |table, key| &mut table[key]) = value;
    }
    Ok(row)
}
