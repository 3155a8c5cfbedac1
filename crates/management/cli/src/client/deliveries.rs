//! `tandem deliveries`: the webhooks' delivery log.

use super::lists::as_is;
use super::lists::{PageArguments, list};
use super::{Client, escape, text_table};
use clap::Args;
use std::process::ExitCode;

/// `tandem deliveries`
#[derive(Args)]
pub(crate) struct DeliveriesArguments {
    /// Only the requests to this webhook.
    webhook: Option<String>,
    /// Only the requests that failed.
    #[arg(long)]
    failed: bool,
    #[command(flatten)]
    page: PageArguments,
}

const WEBHOOK_DELIVERY_COLUMNS: [text_table::Column; 9] = [
    ("TIME", "at"),
    ("WEBHOOK", "webhook"),
    ("TYPE", "event_type"),
    ("EVENT", "event"),
    ("ATTEMPT", "attempt"),
    ("STATUS", "status"),
    ("MS", "duration_ms"),
    ("NODE", "node"),
    ("ERROR", "error"),
];

/// Runs the command.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &DeliveriesArguments) -> anyhow::Result<ExitCode> {
    let webhook = arguments.webhook.as_ref().map(|name| format!("&webhook={}", escape(name))).unwrap_or_default();
    let path = format!("{}&failed={}{webhook}", arguments.page.path("deliveries"), arguments.failed);
    list(client, &path, &WEBHOOK_DELIVERY_COLUMNS, "no matching webhook request since the nodes started", as_is)
}
