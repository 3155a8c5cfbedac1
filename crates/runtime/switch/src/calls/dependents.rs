//! Counts other nodes' calls that signal through this node's sockets. A node queries this before it drains or stops.

use super::Calls;
use crate::cluster::WireFormat;
use ::call::EdgeNodeDependence;
use mesh::{MessageKind, ReplySender};
use placement::NodeId;
use proto::BodyEncoding;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The first inter-node protocol version with [`MessageKind::Dependents`].
const DEPENDENT_CALLS_PROTOCOL: u32 = 8;
/// The timeout for another node to report how many of its calls depend on this node. It must be shorter than the
/// one-second timeout of the API query that triggers the count.
const DEPENDENT_CALLS_QUERY_TIMEOUT: Duration = Duration::from_millis(600);

/// Counts of the calls on other nodes that signal through one node's sockets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SocketDependentCalls {
    /// The total number of calls that signal through the node's sockets.
    pub(crate) calls: u64,
    /// How many of the dependent calls a restart of the node would harm right now: see
    /// [`EdgeNodeDependence::InProgress`].
    pub(crate) in_progress: u64,
}

impl WireFormat for SocketDependentCalls {
    type Protobuf = proto::DependentCalls;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        proto::DependentCalls { calls: self.calls, in_progress: self.in_progress }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(Self { calls: message.calls, in_progress: message.in_progress })
    }
}

/// Asks for [`SocketDependentCalls`]. Older nodes send an empty body, and ignore the one that they receive.
#[derive(Serialize, Deserialize)]
struct SocketDependentCallsQuery;

impl WireFormat for SocketDependentCallsQuery {
    type Protobuf = proto::CountDependentCalls;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        proto::CountDependentCalls {}
    }

    fn from_protobuf(_: Self::Protobuf) -> Option<Self> {
        Some(Self)
    }
}

/// Asks every node that is up how many of its calls signal through this node's sockets. Returns the sum, and whether
/// all have responded.
pub(crate) async fn ask_all_nodes(calls: &Calls) -> (SocketDependentCalls, bool) {
    let peers = calls.cluster.mesh().map(mesh::Handle::peers);
    let replicated = calls.cluster.replicated_state();
    let has_calls = |peer: &&mesh::Peer| peer.is_up() && replicated.member(peer.id).is_some_and(|it| !it.witness);
    let mut sum = SocketDependentCalls::default();
    let mut is_complete = true;
    let mut asked = JoinSet::new();
    for peer in peers.iter().flatten().filter(has_calls) {
        let cluster = Arc::clone(&calls.cluster);
        let node = peer.id;
        if replicated.member(node).is_some_and(|member| member.protocol >= DEPENDENT_CALLS_PROTOCOL) {
            asked.spawn(async move {
                cluster
                    .ask_node(node, MessageKind::Dependents, SocketDependentCallsQuery, DEPENDENT_CALLS_QUERY_TIMEOUT)
                    .await
            });
        } else {
            is_complete = false;
        }
    }
    while let Some(answer) = asked.join_next().await {
        match answer.ok().flatten().and_then(|answer| SocketDependentCalls::decode(&answer)) {
            Some(theirs) => {
                sum.calls += theirs.calls;
                sum.in_progress += theirs.in_progress;
            }
            None => is_complete = false,
        }
    }
    (sum, is_complete)
}

/// Counts the calls of this node that depend on `node`, and replies.
pub(crate) fn answer_query(calls: &Arc<Calls>, node: NodeId, encoding: BodyEncoding, reply: ReplySender) {
    let calls = Arc::clone(calls);
    supervise::spawn(async move {
        // Calls queued for takeover may all have come from that node.
        let waiting = calls.takeover.queued_count() as u64;
        let mut sum = SocketDependentCalls { calls: waiting, in_progress: waiting };
        for part in 0..calls.directory.partition_count() {
            for (_, call) in calls
                .directory
                .list_partition(part)
                .into_iter()
                .filter(|(_, call)| !call.slot.has_moved_to_other_node())
            {
                let dependence = call.slot.lock_for_turn().dependence_on(node);
                sum.calls += u64::from(dependence.is_some());
                sum.in_progress += u64::from(dependence == Some(EdgeNodeDependence::InProgress));
            }
            tokio::task::yield_now().await;
        }
        reply.send(sum.encode(encoding));
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body::assert_compatible;

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        assert_compatible::<SocketDependentCalls>(&[&[1, 7, 3]]);
    }
}
