//! `tandem mail`: lists, sends, retries and cancels outgoing mail.

use super::Client;
use super::lists::{self, PageArguments};
use super::text_table::cell_of;
use super::text_table::{self, Column};
use crate::output::{print_line, remark};
use clap::{Args, Subcommand};
use serde_json::json;
use std::collections::BTreeSet;
use std::process::ExitCode;

const MAIL_COLUMNS: [Column; 6] = [
    ("ID", "id"),
    ("STATUS", "status"),
    ("TO", "to"),
    ("CONTENT", "content"),
    ("ATTEMPTS", "attempts"),
    ("LAST", "attempted"),
];

#[derive(Args)]
pub(crate) struct MailArguments {
    #[command(subcommand)]
    command: Option<MailCommand>,
    /// Only mail that has failed or is being retried.
    #[arg(long)]
    failed: bool,
    #[command(flatten)]
    page: PageArguments,
}

#[derive(Subcommand)]
enum MailCommand {
    /// Send a test message from the node, and wait for the server's answer.
    Test {
        /// The recipient.
        address: String,
    },
    /// Send an invoice or credit note, even if it was sent before.
    Invoice {
        /// Its number, such as INV-000042.
        number: String,
        /// Send it here instead of to the account's addresses.
        #[arg(long, value_name = "ADDRESS")]
        to: Option<String>,
    },
    /// Send a rate notice to each account whose prices change with a deck.
    Notice {
        /// The deck's name.
        deck: String,
        /// List the changes from this date or time instead of from today.
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// Only list the recipients.
        #[arg(long)]
        dry_run: bool,
    },
    /// Try a mail again now, or all that have failed.
    Retry {
        /// The mail's ID.
        id: Option<u64>,
    },
    /// Withdraw an unsent mail.
    Cancel {
        /// The mail's ID.
        id: u64,
    },
}

/// Lists or changes the mail queue.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, MailArguments { command, failed, page }: MailArguments) -> anyhow::Result<ExitCode> {
    // Otherwise `tandem mail --account acme notice retail` would write to every customer.
    anyhow::ensure!(command.is_none() || !page.has_account(), "--account only filters the listing; remove it");
    let post = |verb: &str, body| client.send("POST", &format!("mail/{verb}"), &body);
    let answer = match command {
        None => client.get(&format!("{}&failed={failed}", page.path("mail"))),
        Some(MailCommand::Test { address }) => post("test", json!(api::MailTest { to: address })),
        Some(MailCommand::Invoice { number, to }) => post("invoice", json!(api::MailInvoice { number, to })),
        Some(MailCommand::Notice { deck, since, dry_run }) => {
            post("notice", json!(api::MailNotice { deck, since, dry_run }))
        }
        Some(MailCommand::Retry { id }) => post("retry", json!(api::MailRetry { id })),
        Some(MailCommand::Cancel { id }) => post("cancel", json!(api::MailCancel { id })),
    }?;
    let Some(api::Mails { mail: mails, without_email, .. }) = client.unless_json(&answer)? else {
        return Ok(ExitCode::SUCCESS);
    };
    let mut seen = BTreeSet::new();
    text_table::print(&MAIL_COLUMNS, &mails, "no mail");
    // An error is too long for a column, and an outage gives every mail the same one.
    for mail in mails.iter().filter(|mail| mail.status != "cancelled") {
        if let Some(error) = mail.error.as_ref().filter(|error| seen.insert(*error)) {
            print_line(&format!("mail {}: {error}", mail.id));
        }
    }
    lists::below(&answer).iter().for_each(|line| print_line(line));
    for account in without_email {
        remark(&format!("{} gets no notice: the account has no `email`", cell_of(account)));
    }
    Ok(ExitCode::SUCCESS)
}
