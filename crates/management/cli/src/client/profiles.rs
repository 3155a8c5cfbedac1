//! `tandem profiles`: lists and prints trunk profiles, and shows the settings that result for a trunk.

use super::lists::as_is;
use super::lists::list;
use super::parse;
use super::{Client, escape, text_table};
use crate::output::print_line;
use anyhow::Context as _;
use clap::Args;
use serde_json::Value;
use std::process::ExitCode;

const PROFILE_CATALOGUE_PATH: &str = "catalogue/profiles";

#[derive(Args)]
pub(crate) struct TrunkProfilesArguments {
    /// The profile to print as TOML.
    name: Option<String>,
    /// Print the version that ships with the node's release, not the stored one.
    #[arg(long, requires = "name")]
    shipped: bool,
    /// Show the settings of this trunk, including those from its profile.
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    trunk: Option<String>,
}

/// Runs the command.
///
/// # Errors
/// The node is unreachable, or the profile or trunk does not exist.
pub(crate) fn run(client: &Client, arguments: &TrunkProfilesArguments) -> anyhow::Result<ExitCode> {
    let (answer, lines) = if let Some(trunk) = &arguments.trunk {
        let row = client.get(&format!("trunks/{}", escape(trunk)))?;
        let lines = settings("", &row);
        (row, lines)
    } else if let Some(name) = &arguments.name {
        let what = if arguments.shipped { "shipped profile" } else { "profile" };
        let catalogue: api::ProfileCatalogue = parse(&client.get(PROFILE_CATALOGUE_PATH)?)?;
        let entry = catalogue.profiles.iter().find(|entry| entry.name == *name);
        let toml = entry.and_then(|it| if arguments.shipped { it.shipped_toml.as_ref() } else { Some(&it.toml) });
        let toml = toml.with_context(|| format!("there is no {what} `{name}`; `tandem profiles` lists them"))?;
        (serde_json::json!(entry), toml.lines().map(str::to_owned).collect())
    } else {
        let columns = [("PROFILE", "name"), ("ORIGIN", "origin"), ("TRUNKS", "trunks"), ("PEER", "description")];
        return list(client, PROFILE_CATALOGUE_PATH, &columns, "there is no profile", as_is);
    };
    match client.json {
        true => print_line(&answer.to_string()),
        false => lines.iter().for_each(|line| print_line(&text_table::harmless(line))),
    }
    Ok(ExitCode::SUCCESS)
}

/// One line per key. `tables` is empty or ends with a dot.
fn settings(tables: &str, row: &Value) -> Vec<String> {
    let lines = |(key, value): (&String, &Value)| match value.is_object() {
        true => settings(&format!("{tables}{key}."), value),
        false => vec![format!("{tables}{key} = {value}")],
    };
    row.as_object().into_iter().flatten().flat_map(lines).collect()
}
