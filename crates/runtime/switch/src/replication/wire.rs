//! Inter-node messages for call replication and takeover.

mod protobuf;

use crate::cluster::Cluster;
use ::call::CallId;
use bytes::Bytes;
use ownership::conversation::LinkedPostponedCall;
use ownership::location::LocalCallStatus;
use placement::{Cluster as Replicated, Liveness, NodeId};
use primitives::clock::Instant;
use proto::UpdateTimes;
use serde::{Deserialize, Deserializer, Serialize};
use std::time::Duration;

/// Identifies one incarnation of a node: one period of its membership, until it restarts or is fenced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct NodeIncarnation {
    /// The node.
    pub(crate) node: NodeId,
    /// The node's incarnation number, which changes whenever it rejoins the cluster.
    pub(crate) incarnation: u64,
}

impl NodeIncarnation {
    /// Identifies this node in its current incarnation (membership period).
    pub(crate) fn of_this_node(cluster: &Cluster) -> Self {
        Self { node: cluster.own_node_id(), incarnation: cluster.incarnation() }
    }

    /// Whether the incarnation has ended: its node was fenced, has rejoined or was removed.
    pub(crate) fn is_over(self, replicated: &Replicated) -> bool {
        replicated.member(self.node).is_none_or(|member| {
            member.incarnation > self.incarnation
                || member.incarnation == self.incarnation && member.liveness == Liveness::Fenced
        })
    }
}

/// A replication or takeover request. Each expects a reply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum ReplicationMessage {
    /// From the node that serves the calls to their standby. The reply is [`RefusedCheckpointsReply`].
    Keep {
        /// The node that owns the calls, with its incarnation (membership period).
        incarnation: NodeIncarnation,
        /// The updates to store.
        pieces: Vec<ReplicaUpdate>,
    },
    /// Asks a shard's owner to take over the calls of a failed node. The reply is [`RefusedCheckpointsReply`].
    Inherit {
        /// The node that owned the calls, with its incarnation (membership period).
        incarnation: NodeIncarnation,
        /// The last checkpoints of the calls to take over.
        pieces: Vec<ReplicaUpdate>,
    },
    /// From a draining node: asks the shard owner to take over these calls. The reply is [`RefusedCheckpointsReply`].
    Hand {
        /// The draining node, with its incarnation (membership period).
        incarnation: NodeIncarnation,
        /// The checkpoints of the calls to take over.
        pieces: Vec<ReplicaUpdate>,
    },
    /// From the calls' former node to all others: the parties have ended the calls there. The reply is
    /// [`RefusedCheckpointsReply`], listing the calls that cannot be ended yet.
    Over {
        /// The calls that the parties have ended.
        calls: Vec<CallId>,
    },
    /// Asks which of these calls the receiving node has taken over or may still take over. The reply is
    /// [`TakeoverClaimsReply`]. With an empty list, it asks for [`TakeoverClaimsReply::owes`].
    Ask {
        /// The sender, with its current incarnation (membership period). Checkpoints that it has sent in this
        /// incarnation are ignored in the reply.
        incarnation: NodeIncarnation,
        /// The calls that the sender asks about.
        calls: Vec<CallId>,
    },
    /// Asks a node that does not own the calls' shards to take them over, because it reaches more of their trunks than
    /// the owner does. Otherwise like [`ReplicationMessage::Inherit`] or [`ReplicationMessage::Hand`]. Since protocol
    /// 8.
    Substitute {
        /// The node that owns or owned the calls, with its incarnation (membership period).
        incarnation: NodeIncarnation,
        /// The checkpoints of the calls to take over.
        pieces: Vec<ReplicaUpdate>,
    },
    /// Asks what the receiving node knows about calls that the sender still has after being fenced (excluded from the
    /// cluster). The reply is [`LocateCallsReply`]. Sent only to nodes that support protocol [`LOCATE_CALLS_PROTOCOL`].
    Locate {
        /// The sender, with its current incarnation (membership period), as in [`ReplicationMessage::Ask`].
        incarnation: NodeIncarnation,
        /// The calls that the sender asks about, each with the number of times it had been taken over when the sender
        /// had it.
        calls: Vec<(CallId, u32)>,
    },
    /// From a node that has just started. The reply is [`TakenOverInvites`]. Since protocol
    /// [`POSTPONED_TAKEOVER_PROTOCOL`].
    FindInvites {
        /// The sender, with its new incarnation.
        incarnation: NodeIncarnation,
    },
}

/// The INVITEs of the calls that a node has recently taken over unanswered, or received through another node.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TakenOverInvites {
    pub(crate) hashes: Vec<u64>,
    /// The node has no checkpoints of the sender's earlier incarnations left to hand on.
    pub(crate) is_complete: bool,
}

/// A message with the times that let its recipient date the updates in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TimedReplicationMessage {
    pub(crate) message: ReplicationMessage,
    /// `None` from a node before protocol 16.
    #[serde(skip)]
    times: Option<UpdateTimes>,
}

impl TimedReplicationMessage {
    /// A message whose ages count from `now`.
    pub(crate) fn new(cluster: &Cluster, now: Instant, message: ReplicationMessage) -> Self {
        let times = UpdateTimes { incarnation: cluster.incarnation(), sent_us: now.as_micros(), watermark_us: 0 };
        Self { message, times: Some(times) }
    }

    /// Adds that the recipient has confirmed the end of every call that ended before `watermark`.
    pub(super) fn with_watermark(self, watermark: Option<Instant>) -> Self {
        let watermark_us = watermark.map_or(0, |at| at.as_micros());
        Self { times: self.times.map(|times| UpdateTimes { watermark_us, ..times }), ..self }
    }

    /// When node `from` sent the message, by this node's clock.
    pub(crate) fn sent_at(&self, cluster: &Cluster, from: NodeId) -> Instant {
        let transit_ms = cluster.mesh().zip(self.times).map_or(0, |(mesh, times)| {
            millis(mesh.transit_time(from, times.incarnation, Instant::from_micros(times.sent_us)))
        });
        instant_before(supervise::now().mono, transit_ms)
    }

    /// The watermark by this node's clock, given the result of [`Self::sent_at`].
    pub(crate) fn watermark(&self, sent: Instant) -> Option<Instant> {
        let times = self.times.filter(|times| times.watermark_us > 0)?;
        sent.as_micros().checked_sub(times.sent_us.saturating_sub(times.watermark_us)).map(Instant::from_micros)
    }
}

/// The first inter-node protocol version with [`ReplicationMessage::Locate`].
pub(crate) const LOCATE_CALLS_PROTOCOL: u32 = 8;

/// The reply to [`ReplicationMessage::Locate`]: the receiving node's state of each call, in the order asked.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LocateCallsReply(pub(crate) Vec<LocalCallStatus>);

/// An update for one call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReplicaUpdate {
    /// The call.
    pub(crate) call: CallId,
    /// The update.
    pub(crate) what: ReplicaUpdateKind,
}

/// The kinds of update that a [`ReplicaUpdate`] carries for a call's replica.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum ReplicaUpdateKind {
    /// A checkpoint.
    State {
        /// Sequence number. A later checkpoint replaces an earlier one.
        number: u32,
        /// Age of the checkpoint, in milliseconds.
        age_ms: u32,
        /// Milliseconds since the call's node was last known to serve it.
        silent_ms: u32,
        /// The output of [`::call::Call::checkpoint`].
        bytes: Bytes,
    },
    /// Keepalive: the call is unchanged.
    Alive,
    /// The call has ended or is replicated elsewhere.
    Forget,
    /// A checkpoint for the secondary replica, in the site of the call's node, in case the standby fails too.
    Second {
        /// The standby that holds the primary replica.
        first: NodeId,
        /// The checkpoint's sequence number, as in [`ReplicaUpdateKind::State`].
        number: u32,
        /// The checkpoint's age in milliseconds, as in [`ReplicaUpdateKind::State`].
        age_ms: u32,
        /// The serialised checkpoint, as in [`ReplicaUpdateKind::State`].
        bytes: Bytes,
    },
    /// The caller's ACK has arrived. The only change from checkpoint `number - 1` is that the 2xx is no longer pending.
    /// Sent only to nodes that support protocol [`ACK_UPDATE_PROTOCOL`].
    Acknowledged {
        /// The sequence number of the checkpoint that results from applying the ACK, as in
        /// [`ReplicaUpdateKind::State`].
        number: u32,
    },
    /// A compressed [`ReplicaUpdateKind::State`], for a standby that supports [`COMPRESSED_CHECKPOINT_PROTOCOL`].
    Compressed(CompressedCheckpoint),
}

/// See [`proto::CompressedCheckpoint`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CompressedCheckpoint {
    pub(super) number: u32,
    pub(super) age_ms: u32,
    pub(super) is_delta: bool,
    pub(super) length: u32,
    pub(super) checksum: u32,
    pub(super) block: Bytes,
}

/// The first inter-node protocol version with [`ReplicaUpdateKind::Compressed`].
pub(super) const COMPRESSED_CHECKPOINT_PROTOCOL: u32 = 27;

/// The first inter-node protocol version with [`ReplicaUpdateKind::Acknowledged`].
pub(crate) const ACK_UPDATE_PROTOCOL: u32 = 2;

/// The reply to [`ReplicationMessage::Keep`], [`ReplicationMessage::Inherit`] or [`ReplicationMessage::Hand`]. Lists
/// calls that were not stored or taken over because they are unknown, exceed a limit or do not belong to this node.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RefusedCheckpointsReply {
    /// The rejected calls.
    pub(crate) not: Vec<CallId>,
}

/// The reply to [`ReplicationMessage::Ask`].
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TakeoverClaimsReply {
    /// Calls that the node has taken over. It writes their final CDRs.
    pub(crate) taken: Vec<CallId>,
    /// Calls that the node stores and may still take over.
    pub(crate) undecided: Vec<CallId>,
    /// Some calls on the node hold credit reservations not yet reported to the ledger. Older versions neither send nor
    /// read this field. If the query lists calls, from protocol 14: the node may have a pending CDR row of one of them.
    #[serde(deserialize_with = "deserialize_or_false")]
    pub(crate) owes: bool,
    /// The undecided calls that the node will take over once it reaches their parties. Since
    /// [`POSTPONED_TAKEOVER_PROTOCOL`], like the rest.
    #[serde(skip)]
    pub(crate) postponed: Vec<CallId>,
    /// Calls that the node still has in memory, possibly from before it was fenced.
    #[serde(skip)]
    pub(crate) present: Vec<CallId>,
    /// For each call of the query: the duration in the node's undecided CDR, or 0.
    #[serde(skip)]
    pub(crate) durations_ms: Vec<u64>,
    /// Always empty. Nodes of protocols 20 and 21 judge a site by these samples, which are ignored here.
    #[serde(skip)]
    pub(crate) censuses: Vec<PartyFailoverSample>,
    /// The postponed calls that are linked to others.
    #[serde(skip)]
    pub(crate) linked: Vec<LinkedPostponedCall>,
}

/// A sample of the parties of a fenced node's postponed calls, as hashes.
#[derive(Debug, PartialEq)]
pub(crate) struct PartyFailoverSample {
    pub(crate) former: NodeIncarnation,
    pub(crate) missing: Vec<u64>,
    /// Those that have registered at another node during the search.
    pub(crate) failed_over: Vec<u64>,
}

/// The first inter-node protocol version with [`TakeoverClaimsReply::postponed`].
pub(crate) const POSTPONED_TAKEOVER_PROTOCOL: u32 = 20;

/// The first inter-node protocol version whose draining nodes keep a call until both parties have moved.
pub(crate) const GIVE_BACK_PROTOCOL: u32 = 22;

fn deserialize_or_false<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    Ok(bool::deserialize(from).unwrap_or(false))
}

/// Converts a duration to milliseconds for the wire format.
pub(crate) fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

/// The time `ms` milliseconds before `now`.
pub(crate) fn instant_before(now: Instant, ms: u32) -> Instant {
    Instant::from_micros(now.as_micros().saturating_sub(u64::from(ms) * 1_000))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::WireFormat as _;
    use proto::legacy::binary;

    #[test]
    fn messages_round_trip_and_garbage_is_rejected() {
        let call = CallId { shard: 1, epoch: 2, call: 3 };
        let state =
            ReplicaUpdateKind::State { number: 7, age_ms: 8, silent_ms: 9, bytes: Bytes::from_static(b"state") };
        let second = ReplicaUpdateKind::Second { first: 6, number: 7, age_ms: 8, bytes: Bytes::from_static(b"state") };
        let acknowledged = ReplicaUpdateKind::Acknowledged { number: 10 };
        let pieces = [state, ReplicaUpdateKind::Alive, ReplicaUpdateKind::Forget, second, acknowledged]
            .map(|what| ReplicaUpdate { call, what })
            .to_vec();
        let message = ReplicationMessage::Keep { incarnation: NodeIncarnation { node: 4, incarnation: 5 }, pieces };
        let encoded = message.clone().encode(proto::BodyEncoding::Protobuf);
        assert_eq!(ReplicationMessage::decode(&encoded), Some(message));
        assert_eq!(ReplicationMessage::decode(&encoded[..9]), None);
        assert_eq!(ReplicationMessage::decode(b""), None);
    }

    #[test]
    fn watermark_is_converted_to_the_recipients_clock_and_hidden_from_older_nodes() {
        let message =
            ReplicationMessage::Keep { incarnation: NodeIncarnation { node: 4, incarnation: 5 }, pieces: Vec::new() };
        let times = Some(UpdateTimes { incarnation: 5, sent_us: 900, watermark_us: 0 });
        let timed = TimedReplicationMessage { message: message.clone(), times };
        let at = Instant::from_micros;
        assert_eq!(timed.watermark(at(5_000)), None);
        for (encoding, watermark) in
            [(proto::BodyEncoding::Protobuf, Some(at(4_800))), (proto::BodyEncoding::Legacy, None)]
        {
            let encoded = timed.clone().with_watermark(Some(at(700))).encode(encoding);
            assert_eq!(TimedReplicationMessage::decode(&encoded).expect("readable").watermark(at(5_000)), watermark);
            assert_eq!(ReplicationMessage::decode(&encoded).as_ref(), Some(&message));
        }
    }

    #[test]
    fn older_nodes_report_calls_but_no_credit() {
        let calls = |call| vec![CallId { shard: 1, epoch: 2, call }];
        let known =
            TakeoverClaimsReply { taken: calls(3), undecided: calls(4), owes: true, ..TakeoverClaimsReply::default() };
        assert_eq!(binary::decode(&binary::encode(&known)), Some((calls(3), calls(4))), "they read what they know");
        let message = binary::encode(&(calls(3), calls(4)));
        assert_eq!(TakeoverClaimsReply::decode(&message), Some(TakeoverClaimsReply { owes: false, ..known }));
    }
}
