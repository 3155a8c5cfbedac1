//! A whole node on the loopback: real sockets, real disk, and peers that speak SIP by hand.

mod attended;
mod auth_throttle;
mod bench;
mod blf;
mod carriers;
mod failing_call;
mod failover;
mod gauges;
mod lingering;
mod logged;
mod merged_requests;
mod names;
mod phones;
mod pools;
mod presence;
mod revisions;
mod secure;
