//! Inter-node CDR messages and their handlers. Every message expects a response.

mod protobuf;

use super::op::KeyValueOp;
use super::{Handle, run_blocking};
use crate::cluster::ClusterAccess;
use crate::finished_row::OriginNode;
use bytes::Bytes;
use call_record::CallId;
use placement::NodeId;
use proto::BodyEncoding;
use proto::legacy::binary;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// An inter-node message about CDRs.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub(crate) enum InterNodeMessage {
    /// A replication batch for the replica holder. The response is the replica's position, an optional
    /// [`ReplicaVersion`].
    Part(ReplicationBatch),
    /// Asks the receiver to delete its replica of the sender's CDRs, because another node now holds one. The response
    /// is the position of any replica that remains.
    LetGo(ReplicaVersion),
    /// Asks for the position of the receiver's replica of a removed node's CDRs. The response is an optional
    /// [`ReplicaVersion`].
    ReplicaPosition {
        /// The removed node.
        node: NodeId,
    },
    /// Asks which of a removed node's calls the receiver has taken over or may still take over. The response is
    /// [`TakeoverClaims`](crate::Whereabouts).
    Where {
        /// The removed node's calls that the sender asks about.
        calls: Vec<CallId>,
    },
    /// Requests the receiver's replica of the sender's own CDRs, if it is newer than the sender's disk. The response is
    /// an optional [`ReplicaRowPage`]. Since protocol 4.
    Mine {
        /// The sender's last incarnation (membership period) that wrote to its disk.
        incarnation: u64,
        /// The wall time of the last write to the sender's disk, in milliseconds.
        after: u64,
        /// The key of the first row to return.
        #[serde(with = "serde_bytes")]
        from: Vec<u8>,
    },
    /// Like `ReplicaPosition`, for a node of a previous cluster. Since protocol 5.
    FormerReplicaPosition {
        /// The ID that denotes the node as a member of a previous cluster.
        node: NodeId,
    },
}

/// Identifies a replica of a node's CDRs, and the last batch that it contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaVersion {
    /// The source node's incarnation (membership period) when the replica was started.
    pub(crate) incarnation: u64,
    /// The replica's sequence number among those that the source node started in the same incarnation.
    pub(crate) term: u64,
    /// The batch number within the replica.
    pub(crate) number: u64,
    /// Whether the initial transfer is complete.
    pub(crate) is_whole: bool,
}

impl ReplicaVersion {
    /// A sort key that orders the replicas of one node by when they were started; later is higher.
    pub(crate) const fn start_order(self) -> (u64, u64) {
        (self.incarnation, self.term)
    }

    /// Ranks the replicas of a removed node; the latest complete one is highest.
    pub(crate) const fn takeover_rank(self) -> (bool, u64, u64) {
        (self.is_whole, self.incarnation, self.term)
    }

    /// Whether this batch directly follows `known`, or starts a newer replica.
    pub(crate) fn directly_follows(self, known: Option<Self>) -> bool {
        match known {
            Some(known) if known.start_order() == self.start_order() => self.number == known.number + 1,
            Some(known) => self.number == 1 && self.start_order() > known.start_order(),
            None => self.number == 1,
        }
    }

    /// Whether a replica at position `self` already contains the batch `part`.
    pub(crate) fn contains_batch(self, part: Self) -> bool {
        self.start_order() == part.start_order() && self.number >= part.number
    }
}

/// A replication batch.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicationBatch {
    pub(crate) mark: ReplicaVersion,
    /// The wall time at which the batch was sent, in milliseconds.
    pub(crate) alive: u64,
    /// The sender's total row count.
    pub(crate) rows: u64,
    /// The changes to the CDR rows, in log order.
    pub(crate) changes: Vec<KeyValueOp>,
}

/// A page of rows from a replica.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaRowPage {
    /// The source node's last heartbeat, in milliseconds.
    pub(crate) alive: u64,
    pub(crate) rows: Vec<KeyValueOp>,
    /// The first key of the next page.
    pub(crate) next: Option<Vec<u8>>,
}

/// A message or a response, in both encodings.
pub(crate) trait WireFormat: Serialize + DeserializeOwned {
    fn into_protobuf(self) -> Bytes;
    fn from_protobuf(body: &[u8]) -> Option<Self>;
}

fn encode(value: impl WireFormat, encoding: BodyEncoding) -> Bytes {
    match encoding {
        BodyEncoding::Legacy => binary::encode(&value),
        BodyEncoding::Protobuf => value.into_protobuf(),
    }
}

/// An encoded message in the encoding that its recipient reads now. A batch is repeated until it is answered, and the
/// recipient may be downgraded meanwhile.
pub(super) fn reencode_for(message: &Bytes, encoding: BodyEncoding) -> Bytes {
    if BodyEncoding::of(message) == encoding {
        return message.clone();
    }
    decode::<InterNodeMessage>(message).expect("this node has encoded it").encode(encoding)
}

/// Decodes a message; `None` if it is damaged or has another version.
pub(super) fn decode<T: WireFormat>(bytes: &[u8]) -> Option<T> {
    match BodyEncoding::of(bytes) {
        BodyEncoding::Legacy => binary::decode(bytes),
        BodyEncoding::Protobuf => T::from_protobuf(bytes),
    }
}

impl InterNodeMessage {
    pub(crate) fn encode(self, encoding: BodyEncoding) -> Bytes {
        encode(self, encoding)
    }
}

impl Handle {
    /// Handles a message from another node; returns `false` if it cannot be decoded. Each message is answered at most
    /// once, and is resent if unanswered.
    pub fn receive_message(
        &self,
        cluster: &dyn ClusterAccess,
        from: NodeId,
        bytes: &[u8],
        reply: impl FnOnce(Bytes) + Send + 'static,
    ) -> bool {
        let Some(message) = decode::<InterNodeMessage>(bytes) else { return false };
        let encoding = BodyEncoding::of(bytes);
        match message {
            InterNodeMessage::Part(part) => {
                self.receive_batch(cluster, from, part, move |mark| reply(encode(mark, encoding)))
            }
            InterNodeMessage::LetGo(mark) => {
                let outbox = Arc::clone(&self.outbox);
                supervise::spawn(async move {
                    match run_blocking(outbox, move |outbox| outbox.drop_replica(from, mark)).await {
                        Ok(Ok(mark)) => reply(encode(mark, encoding)),
                        Ok(Err(error)) => {
                            tracing::error!(%error, "cdr: failed to delete the replica of another node's CDRs")
                        }
                        // The task panicked, which is already logged, or the process is exiting.
                        Err(_) => {}
                    }
                });
            }
            InterNodeMessage::ReplicaPosition { node } | InterNodeMessage::FormerReplicaPosition { node } => {
                reply(encode(self.outbox.lock_state().replica_version_of(node), encoding));
            }
            InterNodeMessage::Mine { incarnation, after, from: key } => {
                let page = self.outbox.lock_state().replica_page_for_restore(from, incarnation, after, &key);
                reply(encode(page, encoding));
            }
            InterNodeMessage::Where { calls } => reply(encode(self.answer_merge_query(cluster, &calls), encoding)),
        }
        true
    }

    /// Stores a replication batch from another node on a blocking thread. The sender retries if there is no response.
    fn receive_batch(
        &self,
        cluster: &dyn ClusterAccess,
        from: NodeId,
        part: ReplicationBatch,
        reply: impl FnOnce(Option<ReplicaVersion>) + Send + 'static,
    ) {
        let replicated = cluster.replicated_state();
        // Ignore removed nodes, whose rows may have a new owner.
        let Some(member) = replicated.member(from) else { return };
        let origin = OriginNode { node: (*member.name).into(), site: (*member.site).into() };
        let name = origin.node.clone();
        let outbox = Arc::clone(&self.outbox);
        supervise::spawn(async move {
            match run_blocking(outbox, move |outbox| outbox.apply_replication_batch(from, origin, part)).await {
                Ok(Ok(mark)) => reply(mark),
                Ok(Err(error)) => {
                    tracing::error!(%error, node = &*name, "cdr: failed to store the replica of another node's CDRs")
                }
                // The task panicked, which is already logged, or the process is exiting.
                Err(_) => {}
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of other releases exchange these messages, so their encoding must not change.
    #[test]
    fn message_encoding_matches_the_released_format() {
        let mark = ReplicaVersion { incarnation: 1, term: 2, number: 3, is_whole: true };
        let part = ReplicationBatch { mark, alive: 4, rows: 5, changes: vec![KeyValueOp::Delete(vec![b'o'])] };
        assert_eq!(*InterNodeMessage::Part(part).encode(BodyEncoding::Legacy), [1, 0, 1, 2, 3, 1, 4, 5, 1, 1, 1, b'o']);
        assert_eq!(*InterNodeMessage::LetGo(mark).encode(BodyEncoding::Legacy), [1, 1, 1, 2, 3, 1]);
        assert_eq!(*InterNodeMessage::ReplicaPosition { node: 7 }.encode(BodyEncoding::Legacy), [1, 2, 7]);
        assert_eq!(
            *InterNodeMessage::Where { calls: vec![CallId { shard: 1, epoch: 2, call: 3 }] }
                .encode(BodyEncoding::Legacy),
            [1, 3, 1, 1, 2, 3]
        );
        assert_eq!(
            *InterNodeMessage::Mine { incarnation: 1, after: 2, from: vec![b'o'] }.encode(BodyEncoding::Legacy),
            [1, 4, 1, 2, 1, b'o']
        );
    }
}
