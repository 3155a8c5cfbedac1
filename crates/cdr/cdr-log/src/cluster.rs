//! The cluster interface that CDR storage needs. `switch` implements it, so this crate does not depend on the mesh or
//! on live calls.

use bytes::Bytes;
use call_record::CallId;
use placement::NodeId;
use serde::{Deserialize, Serialize};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// Access to cluster membership, other nodes and call state.
pub trait ClusterAccess: Send + Sync + 'static {
    /// This node's ID.
    fn own_node_id(&self) -> NodeId;

    /// This node's incarnation, which identifies its current period of membership; 0 until known.
    fn incarnation(&self) -> u64;

    /// The replicated members and shards.
    fn replicated_state(&self) -> Arc<placement::Cluster>;

    /// Whether this node has finished joining the cluster.
    fn has_finished_starting(&self) -> bool;

    /// The other nodes that are currently reachable.
    fn reachable_peers(&self) -> Vec<Peer>;

    /// The encoding of queries for a node: the legacy one only if the node is known to need it.
    fn body_encoding_for(&self, node: NodeId) -> proto::BodyEncoding;

    /// Sends a query to another node, which responds through
    /// [`Handle::receive_message`](crate::Handle::receive_message).
    fn ask_node(&self, node: NodeId, question: Bytes, timeout: Duration) -> PeerResponseFuture<'_>;

    /// Which of these calls this node has taken over or may still take over.
    fn takeover_claims(&self, calls: &[CallId]) -> TakeoverClaims;
    /// Whether this node carries the call, or has a checkpoint from which it may be taken over.
    fn has_call(&self, call: CallId) -> bool;
}

/// Another reachable node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Peer {
    /// The node ID.
    pub id: NodeId,
    /// The protocol version that both nodes support.
    pub protocol: u32,
}

/// Another node's response; `None` on timeout.
pub type PeerResponseFuture<'a> = Pin<Box<dyn Future<Output = Option<Bytes>> + Send + 'a>>;

/// Which calls of a given set a node has taken over or may still take over.
#[derive(PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct TakeoverClaims {
    /// Calls that the node has taken over; it will close their CDRs.
    pub taken: Vec<CallId>,
    /// Calls whose state the node holds, but whose takeover is undecided.
    pub undecided: Vec<CallId>,
    /// This crate fills it in. `None` from a node before protocol 21.
    #[serde(skip)]
    pub merge: Option<ObservationMergeState>,
}

/// See [`proto::MergeState`].
#[derive(PartialEq, Debug, Default)]
pub struct ObservationMergeState {
    pub(crate) busy: Vec<CallId>,
    pub(crate) published: Vec<CallId>,
    pub(crate) ranks: Vec<u64>,
    pub(crate) written: u64,
    pub(crate) stored: Option<u64>,
}

proto::convert!(ObservationMergeState, MergeState);
