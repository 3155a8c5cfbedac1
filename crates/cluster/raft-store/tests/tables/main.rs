//! The tables on a real RocksDB in their own directory: what is stored, what is rejected, and what readers see.

#![allow(clippy::unwrap_used, reason = "a test may fail anywhere")]

mod changes;
mod cluster;
mod crash;
mod damage;
mod encryption;
mod fairness;
mod fixture;
mod fleet;
mod images;
mod imports;
mod linearizability;
mod lost_updates;
mod members;
mod money;
mod readers;
mod refusals;
mod released;
mod rollback;
mod slow_links;
mod throughput;
