//! Whole clusters in one process: real tables, real gRPC, in-memory connections and virtual time; TLS and TCP where it
//! is about them.

mod bootstrap;
mod detours;
mod faults;
mod lab;
mod messages;
mod moves;
mod network;
mod placement;
mod tls;
mod voter_departure;
