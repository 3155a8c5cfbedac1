//! `tandem ports`: lists port orders, and records their progress.

use super::lists::{PageArguments, list};
use super::numbers::{RevisionArguments, future, given};
use super::parse;
use super::{Client, escape};
use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use schema::{E164, PortOrder};
use serde_json::{Value, json};
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct PortOrdersArguments {
    #[command(subcommand)]
    action: Option<PortOrdersCommand>,
    #[command(flatten)]
    page: PageArguments,
    #[command(flatten)]
    revision: RevisionArguments,
}

#[derive(Subcommand)]
enum PortOrdersCommand {
    /// Open an order for numbers that come from another carrier.
    In {
        #[command(flatten)]
        new: NewPortOrder,
        /// Where their calls go, such as trunk:acme-pbx.
        #[arg(long, value_name = "DESTINATION")]
        to: String,
    },
    /// Open an order for numbers that leave for another carrier.
    Out(NewPortOrder),
    /// Schedule the cut-over, or move it.
    Confirm {
        #[command(flatten)]
        order: PortOrderName,
        /// The agreed time in RFC 3339, or a duration from now such as 2h.
        #[arg(long, value_name = "TIME")]
        at: String,
    },
    /// Record a rejection, and call off the cut-over.
    Reject {
        #[command(flatten)]
        order: PortOrderName,
        /// The reason, which the customer sees.
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Mark an order as requested again.
    Resubmit(PortOrderName),
    /// Move some numbers to a new order, which is not confirmed yet.
    Split {
        #[command(flatten)]
        order: PortOrderName,
        /// Numbers, or ranges as FIRST..LAST.
        #[arg(value_name = "NUMBER", required = true)]
        numbers: Vec<String>,
        /// The name of the new order.
        #[arg(long, value_name = "NAME")]
        into: String,
    },
    /// Make the cut-over now.
    Complete(PortOrderName),
    /// Undo the cut-over of a missed or reversed port. The numbers get their settings back.
    Reopen {
        #[command(flatten)]
        order: PortOrderName,
        /// The new time of the cut-over in RFC 3339, or a duration from now such as 2d.
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
    },
    /// Give up an order. The DIDs of a port-in are deleted.
    Cancel(PortOrderName),
}

#[derive(Args)]
struct PortOrderName {
    /// The order's name.
    #[arg(value_name = "NAME")]
    name: String,
}

#[derive(Args)]
struct NewPortOrder {
    #[command(flatten)]
    order: PortOrderName,
    /// Numbers, or ranges as FIRST..LAST.
    #[arg(value_name = "NUMBER", required = true)]
    numbers: Vec<String>,
    /// The customer.
    #[arg(long, value_name = "NAME")]
    account: String,
    /// The other carrier.
    #[arg(long, value_name = "TEXT")]
    carrier: Option<String>,
    /// The date or time that the customer asks for.
    #[arg(long, value_name = "TIME")]
    requested: Option<String>,
}

/// Lists the orders, or opens or changes one.
///
/// # Errors
/// The input is invalid, or the node is unreachable or rejects the request.
pub(crate) fn run(
    client: &Client,
    PortOrdersArguments { action, page, revision }: PortOrdersArguments,
) -> anyhow::Result<ExitCode> {
    let submit = |changes: &[Value]| revision.submit(client, "changes", &json!({ "changes": changes }));
    let (order, fields) = match action {
        None => {
            let columns = [
                ("ORDER", "name"),
                ("DIRECTION", "direction"),
                ("ACCOUNT", "account"),
                ("NUMBERS", "numbers"),
                ("STATUS", "status"),
                ("REQUESTED", "requested_at"),
                ("CONFIRMED", "confirmed_at"),
                ("REASON", "reason"),
            ];
            return list(client, &page.path("ports"), &columns, "no port order", summarise);
        }
        Some(PortOrdersCommand::In { new, to }) => return submit(&[open(new, Some(to))?]),
        Some(PortOrdersCommand::Out(new)) => return submit(&[open(new, None)?]),
        Some(PortOrdersCommand::Split { order, numbers, into }) => {
            return submit(&split(client, &order, &read(&numbers)?, &into)?);
        }
        Some(PortOrdersCommand::Confirm { order, at } | PortOrdersCommand::Reopen { order, at: Some(at) }) => {
            (order, json!({ "status": "confirmed", "confirmed_at": future(Some(at))?, "reason": null }))
        }
        Some(PortOrdersCommand::Reject { order, reason }) => {
            (order, json!({ "status": "rejected", "confirmed_at": null, "reason": reason }))
        }
        Some(PortOrdersCommand::Resubmit(order) | PortOrdersCommand::Reopen { order, at: None }) => {
            (order, json!({ "status": "requested", "confirmed_at": null, "reason": null }))
        }
        Some(PortOrdersCommand::Complete(order)) => (order, json!({ "status": "completed", "reason": null })),
        Some(PortOrdersCommand::Cancel(order)) => (order, json!({ "status": "cancelled" })),
    };
    submit(&[order.patch(&fields)])
}

impl PortOrderName {
    fn patch(&self, fields: &Value) -> Value {
        json!({ "action": "patch", "table": "ports", "key": self.name, "row": fields })
    }
}

fn create(row: Value) -> Value {
    json!({ "action": "create", "table": "ports", "row": given(row) })
}

fn read(numbers: &[String]) -> anyhow::Result<Vec<E164>> {
    schema::phone::read_list(numbers, PortOrder::MAX_NUMBERS).map_err(anyhow::Error::msg)
}

fn open(new: NewPortOrder, to: Option<String>) -> anyhow::Result<Value> {
    let NewPortOrder { order, numbers, account, carrier, requested } = new;
    let row = json!({
        "name": order.name,
        "direction": if to.is_some() { "in" } else { "out" },
        "account": account,
        "numbers": read(&numbers)?,
        "to": to,
        "other_carrier": carrier,
        "requested_at": future(requested)?,
    });
    Ok(create(row))
}

fn split(client: &Client, order: &PortOrderName, moved: &[E164], into: &str) -> anyhow::Result<[Value; 2]> {
    let old = client.get(&format!("ports/{}", escape(&order.name)))?;
    let PortOrderRow { numbers: mut kept } = parse(&old)?;
    if let Some(number) = moved.iter().find(|number| !kept.contains(number)) {
        bail!("{number} is not in order {}", order.name);
    }
    kept.retain(|number| !moved.contains(number));
    ensure!(!kept.is_empty(), "order {} must keep at least one number", order.name);
    let mut new = json!({ "name": into, "numbers": moved });
    for key in PortOrder::KEYS_COPIED_ON_SPLIT {
        new[key] = old[key].clone();
    }
    Ok([order.patch(&json!({ "numbers": kept })), create(new)])
}

fn summarise(order: PortOrderRow) -> Value {
    match &order.numbers[..] {
        [first, rest @ ..] if !rest.is_empty() => json!({ "numbers": format!("{first} and {} more", rest.len()) }),
        all => json!({ "numbers": all.first() }),
    }
}

#[derive(serde::Deserialize)]
struct PortOrderRow {
    numbers: Vec<E164>,
}
