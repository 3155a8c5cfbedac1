//! The switch: actors around the pure state machines, and all network access.
//!
//! It never duplicates the decisions of the pure SIP, routing and call crates, and never keeps per-call state in the
//! tables. [`node::Node`] is the entry point.

pub mod calls;
mod clients;
pub mod cluster;
mod components;
mod contexts;
mod counters;
pub mod credit;
mod data_dir;
mod destinations;
mod dispatch;
mod effects;
pub mod emergency_calls;
pub mod error;
pub mod feed;
mod forward_invite;
pub mod fraud_feed;
mod hops;
mod lookups;
mod media;
pub mod node;
mod overload;
mod pools;
mod posting;
mod random;
pub mod registrations;
mod replication;
mod repositories;
mod shutdown;
mod sip_sender;
mod siprec;
mod streams;
mod subscriptions;
mod takeover;
mod texts;
pub mod timers;
pub mod trunks;
mod uplink;

pub use calls::recording::RecordingPauseOutcome;
pub use components::Components;
pub use error::Error;
pub use node::message_receiver::NodeQueryHandler;
pub use node::{Environment, MemoryStorage, Node, NodeOptions};
pub use protection::destinations::OutboundAddressPolicy;
pub use repositories::StirOptions;
pub use supervise;
pub use trace;
pub use transport;
