//! A whole node on the loopback: real sockets, real disk, and peers that speak SIP by hand.

mod attended;
mod bench;
mod carriers;
mod failing_call;
mod failover;
mod gauges;
mod guesses;
mod lamps;
mod lingering;
mod logged;
mod names;
mod phones;
mod pools;
mod revisions;
mod secure;
mod two_ways;
