//! Topologies and fault plans as data: a cluster's nodes, and which faults occur when. The demo, the tests and the
//! simulator all read the files in `cluster/` through this crate.
//!
//! It only parses text; it opens no file and starts nothing. It interprets only the names and addresses in a node.toml,
//! and passes the rest through unchanged for the binary.

pub mod bundled;
mod error;
mod fault;
mod node;
mod rewrite;
mod topology;

pub use error::Error;
pub use fault::{Action, FaultStep, Link, Plan, Target};
pub use node::Node;
pub use topology::{Tables, Topology};
