//! The server over a real socket, with real tables and a control plane of one call.

#![allow(clippy::unwrap_used, reason = "a test may fail anywhere")]

mod access;
mod api_clients;
mod bad_clients;
mod cluster;
mod decks;
mod https;
mod idempotency;
mod imports;
mod live;
mod operations;
mod provisioning;
mod quotas;
mod reports;
mod resellers;
mod roles;
mod rows;
mod server;
mod stop;
mod tables;
mod tokens;
