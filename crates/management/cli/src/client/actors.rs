//! `tandem actors`: shows a node's supervision tree.

use super::lists::list;
use super::{Client, escape};
use std::process::ExitCode;

/// Lists the actors, each indented below its supervisor.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, node: Option<&str>) -> anyhow::Result<ExitCode> {
    let columns = [
        ("ACTOR", "name"),
        ("STATE", "state"),
        ("INSTANCES", "instances"),
        ("WORKERS", "workers"),
        ("RESTARTS", "restarts"),
        ("QUEUED", "queued"),
    ];
    let path = node.map_or_else(|| "actors".to_owned(), |node| format!("actors?node={}", escape(node)));
    list(
        client,
        &path,
        &columns,
        "no actors",
        |actor: api::Actor| serde_json::json!({ "name": "  ".repeat(actor.depth.min(16) as usize) + &actor.name }),
    )
}
