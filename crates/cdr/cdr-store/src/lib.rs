//! The embedded CDR store: the searchable history of a whole cluster, kept on two of its nodes.
//!
//! `docs/internals/history.md` explains the design. All functions block, so callers run them off the call path.

mod block;
mod cluster;
mod cube;
mod database;
mod day;
mod engine;
mod error;
mod files;
mod node;
mod privacy;
mod rollup;
mod search;
mod summary;
mod term;
#[cfg(test)]
mod tests;
mod wire;

pub use cluster::{ClusterAccess, ClusterMember, RetentionCutoffs};
pub use files::CsvFiles;
pub use kv_store::MemoryStore;
pub use node::{History, NodeRowCounts, Options};
pub use privacy::{NumberErasure, RedactionRules};
