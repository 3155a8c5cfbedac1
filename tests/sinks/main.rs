//! CDR sinks and stores against servers that the tests start. `make test-long SUITE=sinks` runs the ignored tests.

mod call_cost;
mod carrier;
mod conformance;
mod delivery;
mod figures;
mod kafka_quota;
mod outage;
// Only a debug build can inject panics.
#[cfg(debug_assertions)]
mod panics;
mod postgres;
mod receiver;
mod replay;
mod rows;
mod servers;
mod soak;
