//! `tandem logins`: lists, creates, resets and deletes the logins of the console and the portal.

use super::lists::as_is;
use super::lists::{PageArguments, list};
use super::parse;
use super::tokens::role;
use super::{Client, escape, text_table};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use api::Role;
use clap::{Args, Subcommand};
use serde_json::json;
use std::process::ExitCode;

/// `tandem logins`
#[derive(Args)]
pub(crate) struct LoginsArguments {
    #[command(subcommand)]
    action: Option<LoginsCommand>,
    #[command(flatten)]
    page: PageArguments,
}

#[derive(Subcommand)]
enum LoginsCommand {
    /// Create a login and print a one-time link with which its user chooses a password.
    Create {
        /// The login's name, such as an email address.
        name: String,
        /// viewer, operator, commercial, admin or customer.
        #[arg(long, hide_possible_values = true, value_parser = role())]
        role: Role,
        /// The account that a login with the role customer sees.
        #[arg(long, value_name = "NAME")]
        account: Option<String>,
    },
    /// Remove a login's password, second factor and sessions, and print a new link.
    Reset {
        /// The login's name.
        name: String,
    },
    /// Delete a login and end its sessions.
    Delete {
        /// The login's name.
        name: String,
    },
    /// Show or set the roles that need a second factor.
    Policy {
        /// Require a second factor of exactly these roles, separated by commas.
        #[arg(long, value_name = "ROLES", value_delimiter = ',', hide_possible_values = true, value_parser = role())]
        second_factor: Vec<Role>,
        /// Let each user decide.
        #[arg(long, conflicts_with = "second_factor")]
        no_second_factor: bool,
    },
}

const LOGIN_COLUMNS: [text_table::Column; 7] = [
    ("LOGIN", "name"),
    ("ROLE", "role"),
    ("ACCOUNT", "account"),
    ("STATE", "state"),
    ("TOTP", "totp"),
    ("LAST LOGIN", "last_login"),
    ("SSO", "sso"),
];

/// Runs the command.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &LoginsArguments) -> anyhow::Result<ExitCode> {
    match &arguments.action {
        None => {
            let none = "no login; create one with `tandem logins create`";
            return list(client, &arguments.page.path("logins"), &LOGIN_COLUMNS, none, as_is);
        }
        Some(LoginsCommand::Create { name, role, account }) => {
            let request = api::NewLogin { name: name.clone(), role: *role, account: account.clone() };
            invite(client, "logins", &serde_json::to_value(request)?)?;
        }
        Some(LoginsCommand::Reset { name }) => invite(client, &format!("logins/{}/reset", escape(name)), &json!({}))?,
        Some(LoginsCommand::Policy { second_factor, no_second_factor }) => {
            let answer = match second_factor.is_empty() && !no_second_factor {
                true => client.get("login-policy")?,
                false => client.send("PUT", "login-policy", &json!({ "second_factor": second_factor }))?,
            };
            let roles: Vec<&str> =
                parse::<api::LoginPolicy>(&answer)?.second_factor.iter().map(|role| role.as_str()).collect();
            print_line(&match (client.json, roles.is_empty()) {
                (true, _) => answer.to_string(),
                (false, true) => "a second factor is optional".to_owned(),
                (false, false) => format!("a second factor is required of: {}", roles.join(", ")),
            });
        }
        Some(LoginsCommand::Delete { name }) => {
            client.delete(&format!("logins/{}", escape(name)))?;
            print_line(&if client.json {
                json!({ "deleted": name }).to_string()
            } else {
                format!("{name} is deleted")
            });
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints only the link on standard output, so that a script can capture it.
fn invite(client: &Client, path: &str, request: &serde_json::Value) -> anyhow::Result<()> {
    let answer = client.send("POST", path, request)?;
    if client.json {
        print_line(&answer.to_string());
        return Ok(());
    }
    let api::Invitation { name, path, url, expires } = serde_json::from_value(answer)
        .context("the node's response contains no link; check that the node runs the same release")?;
    print_line(&url.unwrap_or_else(|| format!("{}{path}", client.base)));
    remark(&format!("send this link to {name} only; it works once, until {expires}"));
    Ok(())
}
