//! Events that the links and the server send to the control loop.

use crate::proto::{ControlReply, control_reply, control_request};
use crate::queue::StreamQueueSender;
use placement::NodeId;

/// An event for the control loop.
#[derive(Debug)]
pub(crate) enum ControlLoopEvent {
    /// A request from another node, on a stream that it opened.
    Asked { node: NodeId, incarnation: u64, frame: control_request::Frame, replies: StreamQueueSender<ControlReply> },
    /// A reply from another node, on a stream that this node opened.
    Answered { node: NodeId, incarnation: u64, frame: control_reply::Frame },
    /// Another node does not recognise this node as a member.
    Disowned,
    /// If this node is the Raft leader, one of these nodes should take its place.
    Resign(Vec<NodeId>),
}
