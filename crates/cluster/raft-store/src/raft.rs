//! Runs Raft for the tables. Only this module and [`crate::raft_types`] use openraft, whose API is unstable.

mod codec;
mod core;
mod inbox;
mod log;
mod machine;
mod messages;
mod network;
mod times;
mod writer;

pub(crate) use core::{Core, Running};
pub(crate) use log::forgetting;
#[cfg(test)]
pub(crate) use messages::assert_compatible;
pub(crate) use messages::{Message, NO_OUTCOME, read as read_message, write as write_message};
pub use times::NO_VOTE;

use crate::raft_types::{Entry, Id, Members, Types, Vote};

type Raft = openraft::Raft<Types, machine::Machine>;
