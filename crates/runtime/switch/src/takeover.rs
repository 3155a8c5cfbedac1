//! Takeover: moves the calls of a failed or draining node to other nodes.
//!
//! A node that holds a call's checkpoint passes it to the owner of the call's shard, which takes the call over
//! ([`claim`]). So a call never runs on two nodes, wherever its replicas are. The call decides what to send to its
//! peers, and the mesh decides which nodes have failed.

mod audio_watch;
mod census;
mod claim;
mod conversations;
pub(crate) mod crashed;
mod drain;
mod interface;
mod invites;

mod ports;
mod postponed;
mod probes;
mod reclaim;
mod records;
mod secondary_replicas;
mod successors;

use crate::calls::Calls;
use crate::calls::call_ref::CallDirectoryEntry;
use crate::calls::slot::CallSlot;
use crate::cluster::WireFormat as _;
use crate::credit::settlement;
use crate::replication::store::ReplicaEntry;
use crate::replication::wire::{
    LocateCallsReply, NodeIncarnation, RefusedCheckpointsReply, ReplicaUpdate, ReplicationMessage, TakeoverClaimsReply,
    TimedReplicationMessage, before, millis,
};
use ::call::CallId;
use ::call::effect::TakeoverReinviteResponse;
use claim::TakeoversInProgress;
use drain::DrainPassLock;
use mesh::{MessageKind, ReplySender};

use parking_lot::Mutex;
use placement::NodeId;
use postponed::PostponedTakeovers;
use primitives::clock::Instant;
pub(crate) use probes::TakeoverProber;
use reclaim::FencedCallReclaimer;
pub(crate) use reclaim::StoredTeardown;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for a takeover request or query to another node.
const TAKEOVER_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The most attempts to notify the other nodes that a party has hung up a call on this node.
const HANGUP_NOTICE_ATTEMPTS: usize = 15;
/// How old the mesh's report on its peers may be.
const MAX_MESH_PEER_REPORT_AGE: Duration = Duration::from_millis(100);

/// This node's takeover and drain state.
#[derive(Default)]
pub(crate) struct Takeover {
    claims: TakeoversInProgress,
    audio: audio_watch::AudioWatch,
    health: probes::SilentNodeProbeResults,
    postponed: PostponedTakeovers,
    invites: invites::DuplicateInviteFilter,

    drain: DrainPassLock,
    reclaim: FencedCallReclaimer,
    /// When the last heartbeat of each peer arrived.
    heard: Mutex<BTreeMap<NodeId, Instant>>,
}

impl Takeover {
    /// Notifies all other nodes that a party has ended a call here, because one of them may have taken it over or may
    /// still do so. Retries for a while if any node is unreachable; after that the parties must end the call there
    /// themselves. With `has_left`, the call is no longer here, and a copy that this node has taken over again since is
    /// ended too.
    pub(crate) fn announce_hangup(&self, here: &Arc<Calls>, id: CallId, has_left: bool) {
        let here = Arc::clone(here);
        supervise::spawn(async move {
            let message = ReplicationMessage::Over { calls: vec![id] };
            let (me, mut reported) = (here.cluster.me(), BTreeSet::new());
            for _ in 0..HANGUP_NOTICE_ATTEMPTS {
                let not = if has_left { here.takeover.claims.end(&here, &[id]) } else { Vec::new() };
                let replicated = here.cluster.replicated();
                let others = replicated.members().values().filter(|member| member.id != me && !member.witness);
                let (mut all, others) = (not.is_empty(), others.map(|member| member.id).collect::<Vec<_>>());
                for node in others {
                    if !reported.contains(&node) {
                        let answer = here
                            .cluster
                            .ask(node, MessageKind::Checkpoint, message.clone(), TAKEOVER_REQUEST_TIMEOUT)
                            .await;
                        let kept = answer.as_deref().and_then(RefusedCheckpointsReply::decode);
                        if kept.is_some_and(|kept| kept.not.is_empty()) {
                            reported.insert(node);
                        } else {
                            all = false;
                        }
                    }
                }
                if all {
                    return;
                }
                tokio::time::sleep(TAKEOVER_REQUEST_TIMEOUT).await;
            }
        });
    }

    /// Number of a trunk's channels held by taken-over calls that the parties have not confirmed yet. Some of these
    /// calls may have ended when their node failed.
    pub(crate) fn unsure(&self, here: &Calls, trunk: &str) -> usize {
        let calls = here.directory.some(usize::MAX).into_iter().map(|(_, call)| call.slot);
        let unsure = calls.filter(|slot| slot.replica(|replica| replica.is_unsure()));
        unsure.map(|slot| slot.holds(trunk)).sum::<usize>() + self.claims.holds(trunk) + self.postponed.holds(trunk)
    }

    /// The number of other nodes' calls that are queued for takeover on this node.
    pub(crate) fn waiting(&self) -> usize {
        self.claims.len()
    }

    /// Records the outcome of moving one leg of a taken-over call.
    pub(crate) fn moved(
        &self,
        id: CallId,
        slot: &CallSlot,
        now: Instant,
        remote: SocketAddr,
        outcome: TakeoverReinviteResponse,
    ) {
        self.claims.on_response(now, id, remote, outcome);
        match outcome {
            TakeoverReinviteResponse::Answered => {
                if let Some(took) = slot.replica(|replica| replica.moved(now)) {
                    metrics::counter!("tandem_takeover_calls_total", "result" => "kept").increment(1);
                    metrics::histogram!("tandem_takeover_seconds").record(took.as_secs_f64());
                }
            }
            TakeoverReinviteResponse::Gone | TakeoverReinviteResponse::Silent => {
                if slot.replica(|replica| replica.gone()) {
                    let result = if outcome == TakeoverReinviteResponse::Gone { "ended" } else { "silent" };
                    metrics::counter!("tandem_takeover_calls_total", "result" => result).increment(1);
                }
            }
            TakeoverReinviteResponse::Busy => {}
        }
    }

    /// Handles a replication or takeover message from another node. Returns `false` if it cannot be decoded.
    pub(crate) fn receive(&self, here: &Arc<Calls>, from: NodeId, body: &[u8], reply: Option<ReplySender>) -> bool {
        let Some(timed) = TimedReplicationMessage::decode(body) else { return false };
        let sent = timed.sent(&here.cluster, from);
        let watermark = timed.watermark(sent);
        let encoding = proto::BodyEncoding::of(body);
        let is_over = |incarnation: NodeIncarnation| incarnation.is_over(&here.cluster.replicated());
        let answer = match timed.message {
            ReplicationMessage::Keep { incarnation, pieces } if incarnation.node == from && !is_over(incarnation) => {
                let not = here.replication.kept.take(sent, incarnation, pieces);
                if let Some(watermark) = watermark {
                    here.replication.kept.set_watermark(incarnation, watermark);
                }
                RefusedCheckpointsReply { not }.encode(encoding)
            }
            ReplicationMessage::Inherit { incarnation, pieces } if is_over(incarnation) => {
                self.inherit(here, incarnation, sent, pieces, false).encode(encoding)
            }
            ReplicationMessage::Hand { incarnation, pieces } if incarnation.node == from && !is_over(incarnation) => {
                self.inherit(here, incarnation, sent, pieces, false).encode(encoding)
            }
            ReplicationMessage::Substitute { incarnation, pieces }
                if (incarnation.node == from) != is_over(incarnation) =>
            {
                self.inherit(here, incarnation, sent, pieces, true).encode(encoding)
            }
            ReplicationMessage::Keep { pieces, .. }
            | ReplicationMessage::Inherit { pieces, .. }
            | ReplicationMessage::Hand { pieces, .. }
            | ReplicationMessage::Substitute { pieces, .. } => {
                RefusedCheckpointsReply { not: pieces.into_iter().map(|piece| piece.call).collect() }.encode(encoding)
            }
            ReplicationMessage::FindInvites { incarnation } => self.invites.reply(here, incarnation).encode(encoding),
            ReplicationMessage::Over { calls } => {
                RefusedCheckpointsReply { not: self.claims.end(here, &calls) }.encode(encoding)
            }
            ReplicationMessage::Ask { incarnation, calls } => {
                self.reply_to_ask(here, incarnation, &calls).encode(encoding)
            }
            ReplicationMessage::Locate { incarnation, calls } => {
                LocateCallsReply(calls.into_iter().map(|call| reclaim::holding(here, incarnation, call)).collect())
                    .encode(encoding)
            }
        };
        if let Some(reply) = reply {
            reply.send(answer);
        }
        true
    }

    fn reply_to_ask(&self, here: &Calls, asker: NodeIncarnation, calls: &[CallId]) -> TakeoverClaimsReply {
        if calls.is_empty() {
            return TakeoverClaimsReply {
                owes: settlement::owes(here),
                censuses: self.postponed.censuses(),
                ..TakeoverClaimsReply::default()
            };
        }
        let (mut known, replicated) = (self.known(here, asker, calls), here.cluster.replicated());
        known.undecided.extend(calls.iter().filter(|call| here.effects.records.is_undecided(&replicated, **call)));
        known.owes = records::may_have_rows(here, calls);
        let is_present = |call: &CallId| here.directory.find(*call).is_some_and(|it| !it.slot().has_left());
        known.present = calls.iter().copied().filter(is_present).collect();
        let duration_ms = |call: &CallId| here.effects.records.waiting_duration_ms(*call).unwrap_or(0);
        known.durations_ms = calls.iter().map(duration_ms).collect();
        known
    }

    fn inherit(
        &self,
        here: &Arc<Calls>,
        incarnation: NodeIncarnation,
        sent: Instant,
        pieces: Vec<ReplicaUpdate>,
        is_substitute: bool,
    ) -> RefusedCheckpointsReply {
        let entries = pieces.into_iter().filter_map(|piece| Some((piece.call, ReplicaEntry::read(piece.what, sent)?)));
        RefusedCheckpointsReply { not: self.claims.inherit(here, incarnation, entries.collect(), is_substitute) }
    }

    /// Whether a call may be about to be taken over, here or from here: it is queued for takeover, or its checkpoint is
    /// stored.
    pub(crate) fn may_have(&self, here: &Calls, call: CallId) -> bool {
        self.postponed.has(call) || self.claims.has(call) || here.replication.kept.has(call)
    }

    fn known(&self, here: &Calls, asker: NodeIncarnation, calls: &[CallId]) -> TakeoverClaimsReply {
        let mut known = TakeoverClaimsReply::default();
        let records = &here.effects.records;
        // An ended call lingers here for a while, even if its CDRs were left to another node.
        let has = |call| carried(here, call).is_some_and(|it| !it.slot().has_ended() || !records.has_passed_on(call));
        // A call with orphaned rows here has gone on elsewhere, so its replica is still needed.
        let has_finished = |call| records.has_taken(call) && records.has_published(call);
        let in_doubt =
            |call| here.directory.find(call).is_some_and(|it| it.slot().is_in_doubt(here.cluster.incarnation()));
        for call in calls.iter().copied() {
            if self.postponed.has(call) {
                known.postponed.push(call);
                known.linked.extend(self.postponed.linked(call));
                known.undecided.push(call);
            } else if self.claims.has(call) || has(call) || has_finished(call) {
                known.taken.push(call);
            } else if here.replication.kept.knows(call, asker) || in_doubt(call) {
                known.undecided.push(call);
            }
        }
        known
    }

    /// Starts any takeovers, drain work and CDR recovery that the cluster state requires. Runs periodically and when
    /// members, shards or liveness may have changed, and must run after [`crate::replication`] is updated.
    pub(crate) fn follow(&self, here: &Arc<Calls>) {
        let now = supervise::now().mono;
        if let Some(mesh) = here.cluster.mesh() {
            self.note_heartbeats(&mesh.peers(), &here.cluster.replicated(), now);
            // A fenced node may have missed the end of the calls whose checkpoints it holds.
            if NodeIncarnation::of(&here.cluster).is_over(&here.cluster.replicated()) {
                self.postponed.clear(here);
            } else {
                self.claims.follow(here);
                self.health.follow(here);
            }
            self.reclaim.follow(here, now);
            self.drain.follow(here);
            self.audio.follow(here, now);
            here.elsewhere.recover(here, now);
        }
        self.invites.expire(now);
        // A standalone node also abandons calls.
        records::follow(here, now);
        let waiting = u32::try_from(self.claims.len() + self.postponed.len()).unwrap_or(u32::MAX);
        metrics::gauge!("tandem_takeover_waiting").set(f64::from(waiting));
    }

    fn note_heartbeats(&self, peers: &[mesh::Peer], replicated: &placement::Cluster, now: Instant) {
        let mut heard = self.heard.lock();
        heard.retain(|node, _| peers.iter().any(|peer| peer.id == *node));
        for peer in peers.iter().filter(|peer| peer.is_heard()) {
            let of = NodeIncarnation { node: peer.id, incarnation: peer.incarnation };
            // A fenced node can send no keepalives, so its heartbeats do not show that a call is stale.
            if of.is_over(replicated) {
                continue;
            }
            let at = before(now, millis(peer.silent + MAX_MESH_PEER_REPORT_AGE));
            let last = heard.entry(peer.id).or_insert(at);
            *last = at.max(*last);
        }
    }

    /// When a node's last heartbeat arrived, at the earliest.
    fn last_heard(&self, node: NodeId) -> Instant {
        self.heard.lock().get(&node).copied().unwrap_or(Instant::ORIGIN)
    }
}

/// Finds a call that this node carries and has not handed over. Calls from before this node was fenced (excluded from
/// the cluster) are not returned, because their owner is still undecided ([`reclaim`]).
fn carried(here: &Calls, call: CallId) -> Option<CallDirectoryEntry> {
    let is_of_now = |slot: &CallSlot| !slot.is_of_former_incarnation(here.cluster.incarnation());
    here.directory.find(call).filter(|place| !place.slot().has_left() && is_of_now(place.slot()))
}
