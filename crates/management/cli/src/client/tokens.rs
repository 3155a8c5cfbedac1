//! `tandem tokens`: creates, lists and revokes the cluster's API tokens.

use super::lists::as_is;
use super::lists::{PageArguments, list};
use super::{Client, escape, text_table};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use api::Role;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{Args, Subcommand};
use serde_json::json;
use std::process::ExitCode;

/// `tandem tokens`
#[derive(Args)]
pub(crate) struct TokensArguments {
    #[command(subcommand)]
    action: Option<TokensCommand>,
    /// Also list revoked tokens.
    #[arg(long)]
    revoked: bool,
    #[command(flatten)]
    page: PageArguments,
}

#[derive(Subcommand)]
enum TokensCommand {
    /// Create a token and print its secret, which cannot be shown again.
    Create {
        /// The token's name in the audit trail.
        name: String,
        /// viewer, operator, commercial, admin or customer.
        #[arg(long, hide_possible_values = true, value_parser = role())]
        role: Role,
        /// Limit the token to the data of this account. Required for the role customer.
        #[arg(long, value_name = "NAME")]
        account: Option<String>,
        /// When the token stops working: 90d, 2030-01-31 or 2030-01-31T12:00:00Z.
        #[arg(long, value_name = "TIME")]
        expires: Option<String>,
    },
    /// Revoke a token on all nodes.
    Revoke {
        /// The token's name.
        name: String,
    },
}

pub(super) fn role() -> impl clap::builder::TypedValueParser<Value = Role> {
    PossibleValuesParser::new(Role::ALL.map(Role::as_str)).try_map(|name| Role::named(&name).ok_or("no such role"))
}

const COLUMNS: [text_table::Column; 7] = [
    ("TOKEN", "name"),
    ("ROLE", "role"),
    ("ACCOUNT", "account"),
    ("STATE", "state"),
    ("EXPIRES", "expires"),
    ("CREATED", "created"),
    ("BY", "created_by"),
];

/// Runs the command.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &TokensArguments) -> anyhow::Result<ExitCode> {
    match &arguments.action {
        None => {
            let path = format!("{}&revoked={}", arguments.page.path("tokens"), arguments.revoked);
            return list(client, &path, &COLUMNS, "no token; create one with `tandem tokens create`", as_is);
        }
        Some(TokensCommand::Create { name, role, account, expires }) => {
            let (name, account, expires) = (name.clone(), account.clone(), expires.clone());
            create(client, &api::NewToken { name, role: *role, account, expires })?;
        }
        Some(TokensCommand::Revoke { name }) => {
            client.delete(&format!("tokens/{}", escape(name)))?;
            print_line(&if client.json {
                json!({ "revoked": name }).to_string()
            } else {
                format!("{name} is revoked")
            });
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints only the secret on standard output, so that a script can capture it.
fn create(client: &Client, request: &api::NewToken) -> anyhow::Result<()> {
    let answer = client.send("POST", "tokens", &serde_json::to_value(request)?)?;
    if client.json {
        print_line(&answer.to_string());
        return Ok(());
    }
    let created: api::CreatedToken = serde_json::from_value(answer)
        .context("the node's response contains no token; check that the node runs the same release")?;
    print_line(&created.token);
    remark("store this token now; it cannot be shown again");
    created.warnings.iter().for_each(|warning| remark(warning));
    Ok(())
}

/// `tandem cluster token`. Prints only the token on standard output.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn for_joining(client: &Client, expires: &str) -> anyhow::Result<ExitCode> {
    let answer = client.send("POST", "cluster/join-tokens", &json!({ "expires": expires }))?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        let api::CreatedJoinToken { token, name, expires } = serde_json::from_value(answer)?;
        print_line(&token);
        remark(&format!(
            "run `tandem join TOKEN` on each new host before {expires}, then `tandem tokens revoke {name}`"
        ));
    }
    Ok(ExitCode::SUCCESS)
}
