//! Runs Raft for the tables. Only this module and [`crate::raft_types`] use openraft, whose API is unstable.

mod codec;
mod comparison;
mod core;
mod inbox;
mod log;
mod machine;
mod messages;
mod network;
mod postings;
mod startup_check;
mod timeouts;
mod writer;

pub(crate) use core::{RaftContext, RaftInstance};
pub(crate) use log::forgetting;
#[cfg(test)]
pub(crate) use messages::assert_compatible;
pub(crate) use messages::{RpcMessage, UNKNOWN_OUTCOME_ERROR, read as read_message, write as write_message};
pub(crate) use postings::{LoggedPostings, read_postings};
pub use timeouts::NO_VOTE_AFTER_HEARTBEAT_PERIOD;

use crate::raft_types::{Entry, EntryId, Members, Types, Vote};

type Raft = openraft::Raft<Types, machine::StateMachine>;
