//! Runs a cluster on one machine, for the demo, the tests and the benchmarks.
//!
//! A [`NodeLauncher`] controls the process of one node, and [`formation`] detects when the nodes are one cluster.
//!
//! [`Topology`] and [`FaultPlan`] parse the nodes and fault plans in `cluster/`, also for the simulator. They interpret
//! only the names and addresses in a node.toml, and pass the rest through unchanged.

mod api;
pub mod bundled;
mod error;
mod fault;
pub mod formation;
mod launcher;
mod node;
mod process;
mod rewrite;
mod topology;

pub use api::{ApiClient, http_get};
pub use error::Error;
pub use fault::{FaultPlan, FaultStep, FaultTarget, NetworkLink, PlannedFault};
pub use launcher::{HANG_TIMEOUT, NodeLauncher};
pub use node::Node;
pub use process::{Process, holds_within, tail};
pub use topology::{TablesFile, Topology};
