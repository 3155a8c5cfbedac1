//! A whole node on the loopback: real sockets, real disk, and peers that speak SIP by hand.

mod attended;
mod auth_throttle;
mod blf;
mod call_spans;
mod carriers;
mod failing_call;
mod failover;
mod fixture;
mod gauges;
mod lingering;
mod merged_requests;
mod name_server;
mod phones;
mod pools;
mod presence;
mod revisions;
mod tls;
