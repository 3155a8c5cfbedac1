//! Whole clusters in one process: real tables, real gRPC, in-memory connections and virtual time; TLS and TCP where it
//! is about them.

mod detours;
mod entry;
mod faults;
mod lab;
mod messages;
mod moves;
mod placement;
mod tls;
mod voter_departure;
mod wire;
