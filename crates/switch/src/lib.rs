//! The switch: actors around the pure cores, and everything that touches the network.
//!
//! What it may never do: decide what SIP, routing or a call decides (those are pure crates below), or keep per-call state
//! in the tables. [`node::Node`] is the way in.

pub mod alarm;
mod booking;
pub mod calls;
mod chance;
mod clients;
pub mod cluster;
mod contexts;
mod counters;
pub mod credit;
mod data_dir;
mod dialog_events;
mod dispatch;
mod effects;
mod elsewhere;
mod ending;
pub mod error;
mod guesses;
mod hops;
mod media;
pub mod node;
mod outlet;
mod parts;
mod pools;
pub mod registrations;
mod replication;
mod takeover;
pub mod trunks;
mod uplink;

pub use error::Error;
pub use node::{Node, Options, Shelves, Surroundings};
pub use parts::Parts;
pub use records as cdr;
pub use supervise;
pub use trace;
pub use transport;
