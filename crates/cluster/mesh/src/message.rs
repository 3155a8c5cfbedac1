//! Inter-node messages ("parcels") between actors. The mesh transports them without inspecting them.

use crate::proto::{Answer, ParcelReply, parcel_reply};
use crate::queue::Queue;
use ::proto::Method;
use bytes::Bytes;
use placement::NodeId;
use tokio::sync::oneshot;

/// The largest body of an inter-node message, in bytes.
pub const MAX_BODY_BYTES: usize = 1 << 20;

/// A message to an actor of another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeMessage {
    /// The type of the body.
    pub kind: MessageKind,
    /// The message body, at most [`MAX_BODY_BYTES`] bytes.
    pub body: Bytes,
}

/// The type of a message body. The numbers are part of the wire format and never change their meaning.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
#[repr(u8)]
pub enum MessageKind {
    /// A SIP message for a call or registration of the other node.
    Sip = 1,
    /// The reply to send for a forwarded SIP message.
    SipReply = 2,
    /// A message to the actor of a trunk.
    Trunk = 3,
    /// A message about a registration.
    Registration = 4,
    /// A query about recent calls.
    Call = 5,
    /// A query about the other node's calls or state, in the form that nodes before protocol 14 use.
    Query = 6,
    /// A snapshot of a call's state (a checkpoint), sent to the standby node that would take the call over.
    Checkpoint = 7,
    /// CDRs, for the node that holds their replica.
    Records = 8,
    /// The states of SIP users in the other node's calls, for BLF. Since protocol 7.
    Lines = 9,
    /// A count of the other node's calls that signal through this node's sockets. Since protocol 8.
    Dependents = 10,
    /// A report of the SIP peers that a node can reach. Since protocol 8.
    Reach = 20,
    /// Failed and successful authentications, and bans. Since protocol 9.
    Auth = 60,
    /// The DIDs that expect a callback from an emergency service. Since protocol 12.
    Callbacks = 210,
    /// Reports and audio between the calls of a bridge. Since protocol 16.
    Bridge = 220,
    /// Copies of subscriptions and of published presence. Since protocol 20.
    Subscriptions = 230,
    /// Reports, verdicts and audio of queues and conference rooms. Since protocol 20.
    Visit = 240,
}

impl MessageKind {
    /// The number on the wire.
    #[must_use]
    pub const fn code(self) -> u32 {
        self as u32
    }

    /// Decodes the wire number; `None` if this release does not know it.
    #[must_use]
    pub const fn from_code(code: u32) -> Option<Self> {
        Some(match code {
            1 => Self::Sip,
            2 => Self::SipReply,
            3 => Self::Trunk,
            4 => Self::Registration,
            5 => Self::Call,
            6 => Self::Query,
            7 => Self::Checkpoint,
            8 => Self::Records,
            9 => Self::Lines,
            10 => Self::Dependents,
            20 => Self::Reach,
            60 => Self::Auth,
            210 => Self::Callbacks,
            220 => Self::Bridge,
            230 => Self::Subscriptions,
            240 => Self::Visit,
            _ => return None,
        })
    }
}

/// Receives inter-node messages on this node.
pub trait Receiver: Send + Sync + 'static {
    /// Handles a message from another node. It must not block, because it runs on the task that reads that node's link.
    /// If `reply` is given, the sender expects an answer.
    fn receive(&self, from: NodeId, message: NodeMessage, reply: Option<Reply>);

    /// Handles the encoded request of a gRPC method. It must not block, because it may run on the mesh's own thread.
    fn call(&self, method: Method, request: Bytes, reply: RpcReply);
}

/// The encoded reply of a gRPC method, or why the node has rejected the request, phrased to follow the node's name.
pub type RpcResult = Result<Bytes, String>;

/// The reply channel of a gRPC method. Dropping it rejects the request.
pub type RpcReply = oneshot::Sender<RpcResult>;

/// The reply channel of a request. Dropping it rejects the request, so the requester does not wait in vain.
#[derive(Debug)]
pub struct Reply {
    id: u64,
    queue: Option<Queue<ParcelReply>>,
}

impl Reply {
    pub(crate) const fn new(id: u64, queue: Queue<ParcelReply>) -> Self {
        Self { id, queue: Some(queue) }
    }

    /// Sends the response. It is dropped and counted if the requester's queue is full or the requester is gone. A
    /// response larger than [`MAX_BODY_BYTES`] becomes a rejection.
    pub fn send(mut self, body: Bytes) {
        let refused = body.len() > MAX_BODY_BYTES;
        self.answer(refused, if refused { Bytes::new() } else { body });
    }

    fn answer(&mut self, refused: bool, body: Bytes) {
        let Some(queue) = self.queue.take() else { return };
        let size = body.len();
        let answer = Answer { id: self.id, refused, body };
        // The queue counts overflows, and the requester will time out.
        let _ = queue.push(ParcelReply { frame: Some(parcel_reply::Frame::Answer(answer)) }, size);
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.answer(true, Bytes::new());
    }
}
