//! The server over a real socket, with real tables and a control plane of one call.

#![allow(clippy::unwrap_used, reason = "a test may fail anywhere")]

mod access;
mod bad_clients;
mod cluster;
mod decks;
mod idempotency;
mod imports;
mod live;
mod operations;
mod programs;
mod provisioning;
mod reports;
mod roles;
mod rows;
mod secure;
mod server;
mod shares;
mod stop;
mod tables;
mod tokens;
