//! Inter-node messages ("parcels") between actors. The mesh transports them without inspecting them.

pub use crate::proto::MessageKind;
use crate::proto::{Answer, ParcelReply, parcel_reply};
use crate::queue::StreamQueueSender;
use ::proto::GrpcMethod;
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

impl MessageKind {
    /// The number on the wire.
    #[must_use]
    pub const fn code(self) -> u32 {
        self as u32
    }

    /// Decodes the wire number; `None` if this release does not know it.
    #[must_use]
    pub fn from_code(code: u32) -> Option<Self> {
        Self::try_from(code.cast_signed()).ok().filter(|kind| *kind != Self::Unspecified)
    }
}

/// Receives inter-node messages on this node.
pub trait NodeMessageHandler: Send + Sync + 'static {
    /// Handles a message from another node. It must not block, because it runs on the task that reads that node's link.
    /// If `reply` is given, the sender expects an answer.
    fn receive(&self, from: NodeId, message: NodeMessage, reply: Option<ReplySender>);

    /// Handles the encoded request of a gRPC method. It must not block, because it may run on the mesh's own thread.
    fn call(&self, method: GrpcMethod, request: Bytes, reply: RpcReplySender);
}

/// The encoded reply of a gRPC method, or why the node has rejected the request, phrased to follow the node's name.
pub type RpcResult = Result<Bytes, String>;

/// The reply channel of a gRPC method. Dropping it rejects the request.
pub type RpcReplySender = oneshot::Sender<RpcResult>;

/// The reply channel of a request. Dropping it rejects the request, so the requester does not wait in vain.
#[derive(Debug)]
pub struct ReplySender {
    id: u64,
    queue: Option<StreamQueueSender<ParcelReply>>,
}

impl ReplySender {
    pub(crate) const fn new(id: u64, queue: StreamQueueSender<ParcelReply>) -> Self {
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

impl Drop for ReplySender {
    fn drop(&mut self) {
        self.answer(true, Bytes::new());
    }
}
