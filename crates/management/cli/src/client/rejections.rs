//! `tandem rejections`: lists the sources that failed authentication.

use super::lists::{RowLimit, list};
use super::{Client, escape};
use clap::Args;
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct RejectionsArguments {
    /// Only sources that claim to be this account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Only sources that claim to be this trunk.
    #[arg(long, value_name = "NAME")]
    trunk: Option<String>,
    #[command(flatten)]
    most: RowLimit,
}

/// Lists the rejected sources, the most recent first.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &RejectionsArguments) -> anyhow::Result<ExitCode> {
    let columns = [
        ("ADDRESS", "address"),
        ("METHOD", "method"),
        ("REASON", "reason"),
        ("USER", "user"),
        ("TRUNK", "trunk"),
        ("ACCOUNT", "account"),
        ("CALLER", "caller"),
        ("COUNT", "count"),
        ("LAST", "last"),
    ];
    let mut path = format!("rejections?limit={}", arguments.most.limit());
    for (name, value) in [("account", &arguments.account), ("trunk", &arguments.trunk)] {
        path.extend(value.iter().map(|value| format!("&{name}={}", escape(value))));
    }
    list(
        client,
        &path,
        &columns,
        "no source failed authentication since the nodes started, or in the last 24 hours",
        |it: api::RejectedSource| serde_json::json!({ "address": it.address + if it.banned { " (banned)" } else { "" } }),
    )
}
