//! CDR sinks and stores against servers that the tests start. `make sinks` runs the ignored tests.

mod carrier;
mod conformance;
mod delivery;
mod figures;
mod outage;
mod receiver;
mod rows;
mod servers;
