//! A node's supervision tree.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The supervision tree of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Actors {
    /// The node's name.
    pub node: String,
    /// In starting order, each supervisor before its children.
    pub actors: Vec<Actor>,
}

/// An actor, or all sibling actors of one name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Actor {
    /// The name, as in the metric `tandem_actor_restarts_total`. Names may change between releases.
    pub name: String,
    /// The number of supervisors above it.
    pub depth: u32,
    /// What it is doing. A `finished` service has completed its work, or has none on this node.
    #[schemars(extend("enum" = ["running", "restarting", "finished", "unresponsive"]))]
    pub state: String,
    /// The number of siblings with this name.
    pub instances: u64,
    /// The number of unnamed actors that it supervises, such as calls, trunks or connections.
    pub workers: u64,
    /// How often it has failed since its supervisor started, plus the failures of its workers.
    pub restarts: u64,
    /// The number of messages, changes, CDRs or events that wait for it or its workers, if it reports one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queued: Option<u64>,
}
