//! What reaches a call, by who sends it.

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
        /// How it came.
        flow: Flow,
    },
    /// From this node: the call's alarm rings.
    Alarm,
    /// From this node: a late answer to an effect, media, an operator.
    Input(Box<Input>),
    /// From this node: somebody wants to see the call.
    Show(RpcReplyPort<Summary>),
    /// From the limits of a trunk or an account: the call has waited for a channel.
    Channel(Box<Waited>),
    /// From the backup: it has the state that effects were waiting for.
    Kept,
    /// From whoever moves the call to another node.
    Move(Move),
    /// From a test: panic, to prove what the supervisor does then. Nothing on the network leads here.
    Fail,
}

/// A step of a call's way to another node.
pub enum Move {
    /// It shall leave: its state, if it can just now; it is silent from then on.
    Pack(RpcReplyPort<Option<Bytes>>),
    /// Nobody else has taken it: it speaks again.
    Stay,
    /// Another node has it: only its media goes on, for a moment.
    Left,
    /// This node was fenced, and nobody has taken the call: it goes on here.
    Resume {
        /// The life of this node in which that was found out.
        life: u64,
    },
    /// This node was fenced, and another one has taken the call.
    GiveUp,
}

/// What the actor of a call is sent.
pub enum Mail {
    /// For the call.
    Call(CallMessage),
    /// A turn that was taken outside the actor has panicked, with these words: the actor fails with it.
    Failed(String),
}
