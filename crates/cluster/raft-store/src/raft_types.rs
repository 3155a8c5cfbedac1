//! The Raft type configuration: entry payloads, responses, log IDs and membership. The state machine builds on these
//! types; Raft itself runs in [`crate::raft`]. No other module uses openraft.

mod runtime;

pub(crate) use runtime::{HEARTBEAT_INTERVAL, seed};

use crate::command::Command;
use crate::outcome::RequestResult;

openraft::declare_raft_types!(
    /// The openraft type configuration.
    pub(crate) Types:
        D = Command,
        R = RequestResult,
        AsyncRuntime = runtime::SeededTokioRuntime,
);

/// The log ID of an entry.
pub(crate) type EntryId = openraft::alias::LogIdOf<Types>;
/// Voters and learners, with the entry that set them.
pub(crate) type Members = openraft::alias::StoredMembershipOf<Types>;
pub(crate) type Vote = openraft::alias::VoteOf<Types>;
pub(crate) type Entry = openraft::alias::EntryOf<Types>;
