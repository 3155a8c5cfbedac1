//! The messages that a call receives, by sender.

use crate::effects::Waited;
use ::call::{Input, Summary};
use bytes::Bytes;
use ractor::RpcReplyPort;
use sip::Flow;

/// One message.
pub enum CallMessage {
    /// From a party, not yet parsed.
    Sip {
        /// Its bytes.
        bytes: Bytes,
        /// The flow on which it arrived.
        flow: Flow,
    },
    /// From this node: the call's timer fired.
    Alarm,
    /// From this node: an asynchronous effect result, a media event or an operator command.
    Input(Box<Input>),
    /// From this node: a request for the call's summary.
    Show(RpcReplyPort<Summary>),
    /// From a trunk's or account's limits: the result of waiting for a channel.
    Channel(Box<Waited>),
    /// From the standby: it has stored the checkpoint that effects were waiting for.
    Kept,
    /// From the task that moves the call to another node.
    Move(Move),
    /// From a test: panic, to exercise the supervisor. No network input can trigger this.
    Fail,
}

/// A step in moving a call to another node.
pub enum Move {
    /// Return a checkpoint if the call can move right now, and then stay silent.
    Pack(RpcReplyPort<Option<Bytes>>),
    /// No other node took the call, so resume it.
    Stay,
    /// Another node has the call; only its media continues here, briefly.
    Left,
    /// This node was fenced, but no other node has taken the call over, so it resumes here.
    Resume {
        /// This node's incarnation when that was established.
        life: u64,
    },
    /// This node was fenced, and another node has taken the call over.
    GiveUp,
}

/// A message to a call's actor.
pub enum Mail {
    /// A message for the call.
    Call(CallMessage),
    /// The call panicked with this message while running outside its actor, so the actor must fail.
    Failed(String),
}
