//! The messages that a call receives, by sender.

use crate::effects::AdmissionResult;
use ::call::{Input, LiveCallSummary};
use bytes::Bytes;
use proto::CallControlReply;
use ractor::RpcReplyPort;
use sip::Flow;
use tokio::sync::oneshot;

/// A message to a call.
pub enum CallMessage {
    /// A SIP message from a party, not yet parsed.
    Sip {
        /// The SIP message as received.
        bytes: Bytes,
        /// The flow on which the SIP message arrived.
        flow: Flow,
    },
    /// From this node: the call's timer fired.
    Timer,
    /// From this node: an asynchronous effect result, a media event or an operator command.
    Input(Box<Input>),
    /// From the relay: how long each side has sent nothing.
    Quiet([Option<std::time::Duration>; 2]),
    /// From this node: a request for the call's summary.
    Show(RpcReplyPort<LiveCallSummary>),
    /// From this node: a request to place the call, or to add an action.
    Api(Box<CallApiRequest>),
    /// From a trunk's or account's limits: the result of waiting for a channel.
    Channel(Box<AdmissionResult>),
    /// From the standby node: it has stored the call's checkpoint, so the effects that were held back may proceed.
    Kept,
    /// From takeover: news about the call's ownership.
    Ownership(OwnershipMessage),
    /// From a test: panic, to exercise the supervisor. No network input can trigger this.
    Fail,
}

/// An input for a call, whose sender needs to know whether it was accepted.
pub struct CallApiRequest {
    pub(super) input: Input,
    /// It is dropped, with nothing done, if another node may have the call.
    pub(super) reply: oneshot::Sender<CallControlReply>,
}

pub(super) fn reply_of(call: &::call::Call, refusal: Option<&str>) -> CallControlReply {
    let actions = call.api_actions().to_vec();
    let refusal = refusal.map(str::to_owned);
    CallControlReply { call: call.id().to_string(), actions, refusal, is_replicated: false }
}

/// An input for a call's [`ownership::State`].
pub enum OwnershipMessage {
    /// An input that needs no reply.
    Input(ownership::Input),
    /// What the other members have reported about the call.
    Location {
        /// The input.
        input: ownership::Input,
        /// This node's incarnation when it asked them. After another fence, it must ask again.
        incarnation: u64,
    },
    /// An input of a drain.
    Drain {
        /// The input.
        input: ownership::Input,
        /// Gets the call's checkpoint if it is to be handed over, after which the call sends nothing.
        reply: RpcReplyPort<Option<Bytes>>,
    },
}

/// A message to a call's actor.
pub enum CallActorMessage {
    /// A message for the call. Boxed, because every idle actor has room for several of its messages.
    Call(Box<CallMessage>),
    /// The call panicked with this message while running outside its actor, so the actor must fail.
    Failed(String),
}
