//! `tandem fraud`: lists fraud incidents, and takes or undoes their actions.

use super::Client;
use super::lists::{PageArguments, list};
use crate::output::print_line;
use api::{Incident, IncidentAction};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::process::ExitCode;

const FRAUD_ACTIONS: [&str; 3] = ["block", "block_international", "hangup"];

#[derive(Args)]
pub(crate) struct FraudArguments {
    #[command(subcommand)]
    command: Option<FraudCommand>,
    /// Also list closed incidents.
    #[arg(long)]
    closed: bool,
    #[command(flatten)]
    page: PageArguments,
}

#[derive(Subcommand)]
enum FraudCommand {
    /// Show an incident with its reason, destinations and actions.
    Show {
        /// The incident's ID.
        id: u64,
    },
    /// Block an incident's destinations and end the calls to them, or take other actions.
    Stop {
        /// The incident's ID.
        id: u64,
        /// The action to take; may be repeated.
        #[arg(long, value_parser = FRAUD_ACTIONS, default_values = ["block", "hangup"], value_name = "ACTION")]
        action: Vec<String>,
    },
    /// Undo all actions of an incident and close it, or undo one action.
    Undo {
        /// The incident's ID.
        id: u64,
        /// Undo only this action, and leave the incident open.
        #[arg(long, value_parser = FRAUD_ACTIONS, value_name = "ACTION")]
        action: Option<String>,
    },
}

/// Lists the incidents, or shows or changes one.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &FraudArguments) -> anyhow::Result<ExitCode> {
    let post = |id: &u64, verb: &str, action: &str| {
        client.send("POST", &format!("incidents/{id}/{verb}"), &json!({ "action": action }))
    };
    let incident = match &arguments.command {
        None => {
            let columns =
                [("ID", "id"), ("ACCOUNT", "account"), ("OPENED", "opened"), ("RULE", "rule"), ("ACTIVE", "active")];
            let path = format!("{}&closed={}", arguments.page.path("incidents"), arguments.closed);
            return list(client, &path, &columns, "no fraud incident", add_active);
        }
        Some(FraudCommand::Show { id }) => client.get(&format!("incidents/{id}"))?,
        Some(FraudCommand::Stop { id, action }) => {
            action.iter().try_fold(Value::Null, |_, one| post(id, "actions", one))?
        }
        Some(FraudCommand::Undo { id, action }) => post(id, "undo", action.as_deref().unwrap_or("alert"))?,
    };
    match client.json {
        true => print_line(&incident.to_string()),
        false => describe(&serde_json::from_value(incident)?).iter().for_each(|line| print_line(line)),
    }
    Ok(ExitCode::SUCCESS)
}

fn add_active(incident: api::Incident) -> Value {
    let active: Vec<_> = incident.actions.into_iter().filter(|it| it.undone.is_none()).map(|it| it.action).collect();
    json!({ "active": if active.is_empty() { "closed".to_owned() } else { active.join(",") } })
}

fn describe(incident: &Incident) -> Vec<String> {
    let Incident { id, account, state, rule, reason, destinations, .. } = incident;
    let by = |token: &Option<String>| match token.as_deref() {
        None => String::new(),
        Some("") => " by an operator".to_owned(),
        Some(token) => format!(" by {token}"),
    };
    let action = |IncidentAction { action, taken, taken_by, undone, undone_by }: &IncidentAction| {
        let undone = undone.as_ref().map(|at| format!(", undone {at}{}", by(undone_by))).unwrap_or_default();
        format!("{action}: taken {taken}{}{undone}", by(taken_by))
    };
    let mut lines = vec![format!("incident {id} of account {account} is {state}"), format!("{rule}: {reason}")];
    lines.extend((!destinations.is_empty()).then(|| format!("destinations: {}", destinations.join(" "))));
    lines.extend(incident.actions.iter().map(action));
    lines
}
