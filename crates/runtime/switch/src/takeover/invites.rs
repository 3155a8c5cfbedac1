//! Keeps a retransmitted INVITE from starting a second call beside one that was taken over or forwarded.
//!
//! A node may die after a call's first checkpoint and before its 100 Trying, so the caller still retransmits. A node
//! that starts therefore asks the others which INVITEs they have taken over, and holds new ones back until it knows.
//! So does a node that had forwarded INVITEs to the failed one. The replies include the INVITEs that a node was
//! forwarded, because their forwarder forgets them when it restarts.

use super::Takeover;
use crate::calls::directory::InviteKey;
use crate::cluster::ForwardedSipMessage;
use crate::replication::wire::{NodeIncarnation, POSTPONED_TAKEOVER_PROTOCOL, ReplicationMessage, TakenOverInvites};
use bytes::Bytes;
use parking_lot::Mutex;
use placement::Liveness;
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use sip::Flow;
use sip::peek::UnparsedMessagePeek;
use siphasher::sip::SipHasher13;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

/// How long a caller retransmits: timer B (RFC 3261 §17.1.1.2).
const INVITE_RETRANSMISSION_WINDOW: Duration = Duration::from_secs(32);
/// The longest that a starting node holds INVITEs back.
const STARTUP_INVITE_HOLD_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before the other nodes are asked again.
const TAKEN_INVITES_QUERY_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The most INVITEs that are held back. Further ones are dropped, and retransmitted.
const MAX_HELD_STARTUP_INVITES: usize = 4_096;

#[derive(Default)]
struct DuplicateInviteFilterState {
    /// When each INVITE was taken over, by hash. The limit on stored checkpoints bounds it.
    taken: FxHashMap<u64, Instant>,
    /// Set while the other nodes are being asked.
    held: Option<Vec<ForwardedSipMessage>>,
}

#[derive(Clone, Copy)]
struct ForwardedInviteArrival {
    at: Instant,
    key: InviteKey,
    hash: u64,
}

/// The INVITEs that must not start a call on this node.
#[derive(Default)]
pub(crate) struct DuplicateInviteFilter {
    state: Mutex<DuplicateInviteFilterState>,
    /// The recent INVITEs from other nodes' sockets, oldest first. Overload control bounds it.
    forwarded: Mutex<VecDeque<ForwardedInviteArrival>>,
    /// Spares new calls the lock while the state is empty.
    is_active: AtomicBool,
}

impl DuplicateInviteFilter {
    /// Records the INVITE of a call that this node takes over, or leaves to another.
    pub(crate) fn insert(&self, invite: &[u8]) {
        self.add_hashes(UnparsedMessagePeek::of(invite).map(|peek| hash_invite(&peek.whole())));
    }

    /// Records the INVITE of a new call if its caller would retransmit it to another node.
    pub(crate) fn note_forwarded(&self, key: InviteKey, peek: &UnparsedMessagePeek<'_>, flow: Flow) {
        if flow.edge != 0 && !flow.transport.is_reliable() {
            self.forwarded.lock().push_back(ForwardedInviteArrival {
                at: supervise::now().mono,
                key,
                hash: hash_invite(peek),
            });
        }
    }

    fn add_hashes(&self, hashes: impl IntoIterator<Item = u64>) {
        let mut state = self.state.lock();
        let now = supervise::now().mono;
        state.taken.extend(hashes.into_iter().map(|hash| (hash, now)));
        self.is_active.store(true, Ordering::Release);
    }

    pub(super) fn remove_expired(&self, now: Instant) {
        let mut state = self.state.lock();
        state.taken.retain(|_, since| now.since(*since) < INVITE_RETRANSMISSION_WINDOW);
        self.is_active.store(state.held.is_some() || !state.taken.is_empty(), Ordering::Release);
        let mut forwarded = self.forwarded.lock();
        let expired = forwarded.partition_point(|arrival| now.since(arrival.at) >= INVITE_RETRANSMISSION_WINDOW);
        forwarded.drain(..expired);
    }

    /// Whether a node is known to have taken over the call of an INVITE.
    pub(crate) fn is_invite_taken_over(&self, peek: &UnparsedMessagePeek<'_>) -> bool {
        self.state.lock().taken.contains_key(&hash_invite(peek))
    }

    /// Whether an INVITE that matches no local call has been dropped or held back.
    pub(crate) fn drop_or_hold_invite(&self, peek: &UnparsedMessagePeek<'_>, bytes: &[u8], flow: Flow) -> bool {
        if !self.is_active.load(Ordering::Acquire) || flow.transport.is_reliable() {
            return false;
        }
        let mut state = self.state.lock();
        let held = if flow.edge == 0 { state.held.as_mut() } else { None };
        match held {
            Some(held) if held.len() >= MAX_HELD_STARTUP_INVITES => crate::counters::count_rejection("not_back_yet"),
            Some(held) => {
                held.push(ForwardedSipMessage { bytes: Bytes::copy_from_slice(bytes), flow, tried: Vec::new() })
            }
            None => return state.taken.contains_key(&hash_invite(peek)),
        }
        true
    }
}

impl Takeover {
    pub(super) fn list_taken_invites(&self, asker: NodeIncarnation) -> TakenOverInvites {
        let is_complete = self.has_finished_offering_calls_before(asker);
        let mut hashes: Vec<u64> = self.invites.state.lock().taken.keys().copied().collect();
        // Without a call, as after a challenge, only a retransmission can replace a lost response.
        let forwarded = self.invites.forwarded.lock().clone().into_iter();
        hashes.extend(forwarded.filter(|arrival| self.calls.has_invite(arrival.key)).map(|arrival| arrival.hash));
        TakenOverInvites { hashes, is_complete }
    }

    /// Returns once `failed` is fenced or has restarted, and the INVITEs that were taken over from it are known here.
    pub(crate) async fn collect_invites_taken_from(self: &Arc<Self>, failed: NodeIncarnation) {
        let next = || {
            let replicated = self.cluster.replicated_state();
            let current = replicated.member(failed.node).map_or(0, |member| member.incarnation);
            let next = NodeIncarnation { incarnation: current.max(failed.incarnation + 1), ..failed };
            (failed.is_over(&replicated) && self.has_finished_offering_calls_before(next)).then_some(next)
        };
        self.collect_taken_invites(next).await;
    }

    /// Holds INVITEs back until the other nodes have replied, and then passes them to `dispatch`. Call it before the
    /// SIP sockets are read.
    pub(crate) fn hold_invites_until_peers_reply(
        self: &Arc<Self>,
        dispatch: impl Fn(ForwardedSipMessage) + Send + 'static,
    ) {
        // The others count as down until their first heartbeats, which can arrive after this node's lease.
        let has_cluster = self.cluster.has_other_call_nodes() || self.cluster.holds_lease(supervise::now().mono);
        if self.cluster.quota_member_count() == 1 || !has_cluster {
            return;
        }
        self.invites.state.lock().held.get_or_insert_default();
        self.invites.is_active.store(true, Ordering::Release);
        let takeover = Arc::clone(self);
        supervise::spawn(async move {
            let ask = takeover.collect_taken_invites(|| Some(takeover.own_incarnation()));
            supervise::catch_panic("takeover", tokio::time::timeout(STARTUP_INVITE_HOLD_TIMEOUT, ask)).await;
            let held = takeover.invites.state.lock().held.take();
            held.into_iter().flatten().for_each(dispatch);
        });
    }

    /// Whether this node has no calls left to offer from the incarnations before `next`.
    fn has_finished_offering_calls_before(&self, next: NodeIncarnation) -> bool {
        let mut earlier =
            self.replicas.stored_incarnations().into_iter().filter(|it| it.node == next.node && *it != next);
        !earlier.any(|it| self.replicas.must_offer_calls_of(it, |node| !self.cluster.is_up(node)))
    }

    /// Adds all INVITEs that were taken over from a node before its `next` incarnation. Waits while that is `None`.
    async fn collect_taken_invites(self: &Arc<Self>, next: impl Fn() -> Option<NodeIncarnation>) {
        loop {
            if let Some(next) = next()
                && self.ask_for_taken_invites(next).await
            {
                // A call may have moved to a node that had already replied.
                self.ask_for_taken_invites(next).await;
                return;
            }
            tokio::time::sleep(TAKEN_INVITES_QUERY_RETRY_INTERVAL).await;
        }
    }

    /// Adds the INVITEs that the other nodes have taken over, and returns whether those are all.
    async fn ask_for_taken_invites(self: &Arc<Self>, incarnation: NodeIncarnation) -> bool {
        let mut queries = JoinSet::new();
        for member in self.other_members() {
            if member.liveness != Liveness::Fenced && member.protocol >= POSTPONED_TAKEOVER_PROTOCOL {
                let takeover = Arc::clone(self);
                let query = ReplicationMessage::FindInvites { incarnation };
                queries.spawn(async move { takeover.ask_node::<TakenOverInvites>(member.id, query).await });
            }
        }
        let mut is_complete = true;
        while let Some(reply) = queries.join_next().await {
            let reply = reply.ok().flatten();
            is_complete &= reply.as_ref().is_some_and(|reply| reply.is_complete);
            self.invites.add_hashes(reply.into_iter().flat_map(|reply| reply.hashes));
        }
        is_complete
    }
}

fn hash_invite(invite: &UnparsedMessagePeek<'_>) -> u64 {
    SipHasher13::new().hash(&[invite.branch(), invite.call_id()].concat())
}
