//! The tables on a real RocksDB in their own directory: what is stored, what is rejected, and what readers see.

#![allow(clippy::unwrap_used, reason = "a test may fail anywhere")]

mod changes;
mod cluster;
mod crash;
mod damage;
mod encryption;
mod fixture;
mod fleet;
mod images;
mod imports;
mod linear;
mod members;
mod money;
mod overtaken;
mod rate;
mod readers;
mod refusals;
mod released;
mod rollback;
mod shares;
