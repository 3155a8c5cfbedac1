//! The media relay: sessions that join the audio, video and fax of two call legs, and the worker threads that move the packets.
//!
//! [`session`] is pure: it decides where a packet goes, learns addresses and measures quality, and touches no socket
//! and no clock. The workers own the sockets and only obey it. The switch holds a [`Handle`]: it reserves ports, says
//! what the SDP of each side negotiated, and gets the statistics back when the call ends.
//!
//! A packet never passes an actor, a lock or an allocation; RTCP of a session that is tapped costs what its taker does.
//! What this crate never does: read SDP, transcode, or know what a call is.

pub mod anywhere;
mod command;
mod counters;
mod dues;
mod error;
mod event;
mod faces;
mod handle;
mod media;
mod options;
mod port_pool;
mod reason;
pub mod session;
mod shard;
mod slots;
mod socket;
mod start;
mod still;
mod strays;
mod sys;
mod worker;

pub use counters::Gauges;
pub use error::Error;
pub use event::{Event, Events, Rtcp, SideStats, Stats, Tap};
pub use faces::Network;
pub use handle::{Allocation, Handle, Ports};
pub use media::{Component, Payload, PayloadKind, Port, Protection, Protocol, Remote, SessionId, Side, Stage, Update};
pub use options::{Options, monotonic};
pub use reason::{Drops, Reason};
pub use shard::{ShardMessage, spawn_shard};
pub use start::Relay;
pub use still::StillSession;
