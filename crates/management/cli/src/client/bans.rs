//! `tandem bans`: lists banned addresses and users, or lifts a ban.

use super::lists::as_is;
use super::lists::{RowLimit, list};
use super::{Client, escape};
use crate::output::print_line;
use clap::{Args, Subcommand};
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct BansArguments {
    #[command(subcommand)]
    action: Option<BansCommand>,
    /// Continue the listing that printed this cursor.
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    #[command(flatten)]
    most: RowLimit,
}

#[derive(Subcommand)]
enum BansCommand {
    /// Lift a ban on all nodes.
    Lift {
        /// An IP address, or `user:` and a name.
        subject: String,
    },
}

/// Lists the bans, or lifts one.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &BansArguments) -> anyhow::Result<ExitCode> {
    let Some(BansCommand::Lift { subject }) = &arguments.action else {
        let columns = [("BANNED", "subject"), ("REASON", "reason"), ("EXPIRES", "expires")];
        let after = arguments.after.as_ref().map(|after| format!("&after={}", escape(after))).unwrap_or_default();
        let path = format!("bans?limit={}{after}", arguments.most.limit());
        return list(client, &path, &columns, "nothing is banned", as_is);
    };
    client.delete(&format!("bans/{}", escape(subject)))?;
    match client.json {
        true => print_line(&serde_json::json!({ "lifted": subject }).to_string()),
        false => print_line(&format!("{subject} is no longer banned")),
    }
    Ok(ExitCode::SUCCESS)
}
