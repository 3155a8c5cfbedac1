//! Forwards new calls from a node that cannot take them because it is draining, stopping, starting or unable to store
//! CDRs. Another node handles the call through this node's socket, so maintenance loses no calls.
//!
//! The call gets its ID only on the node that takes it. Retransmissions of the INVITE and its CANCEL are therefore
//! routed by the INVITE's key, for as long as a call may ring.
//!
//! If that node fails before it responds, a retransmission starts the call again. A caller on a connection sends none
//! (RFC 3261 §17.1.1.2), so its INVITE is kept here until the first response.

use crate::calls::Calls;
use crate::calls::directory::InviteKey;
use crate::cluster::{Cluster, ForwardedSipMessage};
use crate::replication::wire::NodeIncarnation;
use bytes::Bytes;
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::Instant;
use rustc_hash::{FxHashMap, FxHashSet};
use sip::peek::UnparsedMessagePeek;
use sip::{Flow, Message, MessageBuilder, Name, status};
use siphasher::sip::SipHasher13;
use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The first inter-node protocol version that accepts forwarded new calls. Nodes with earlier versions respond 481.
const INVITE_FORWARDING_PROTOCOL: u32 = 4;
/// Maximum forwarded calls remembered: a few minutes' worth on a busy node.
const MAX_FORWARDED_CALLS: usize = 200_000;
/// How long a forwarded call is remembered; no call rings longer.
const FORWARDED_CALL_TTL: Duration = Duration::from_secs(300);
/// The most INVITEs from connections that wait for their first response.
const MAX_UNANSWERED_FORWARDED_INVITES: usize = 4_096;
/// How long a caller waits for that response: timer B (RFC 3261 §17.1.1.2).
const FORWARDED_INVITE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(32);
/// The interval for removing expired entries from the table of forwarded calls.
const FORWARDED_INVITE_SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// The longest wait for the takeover of a failed node's calls. Callers retransmit for 32 s (RFC 3261 §17.1.1.2).
const FORWARDED_INVITE_TAKEOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a held retransmission proves that its caller still waits.
const MAX_HELD_RETRANSMISSION_AGE: Duration = Duration::from_secs(2);

/// Forwards new calls to other nodes, and remembers which node took each INVITE so that its retransmissions and CANCEL
/// follow it.
#[derive(Default)]
pub(crate) struct InviteForwarder {
    forwarded: Mutex<ForwardedInvites>,
    /// The number of forwarded calls remembered, so that lookups can skip the lock when there are none.
    len: AtomicUsize,
    /// Handles a held retransmission as if it had just arrived.
    dispatch: OnceLock<Box<dyn Fn(ForwardedSipMessage) + Send + Sync>>,
}

/// An INVITE as it arrived, so that it can be forwarded again.
#[derive(Clone)]
struct UnansweredInvite {
    bytes: Bytes,
    flow: Flow,
}

#[derive(Default)]
struct ForwardedInvites {
    by_key: FxHashMap<InviteKey, ForwardedInvite>,
    /// Those that came over a connection of this node and have had no response.
    unanswered: FxHashMap<InviteKey, UnansweredInvite>,
    /// The failed nodes about whose INVITEs the others are being asked.
    recalling: FxHashSet<NodeIncarnation>,
    /// The last retransmission of each of those INVITEs, whose next one may be 16 s away.
    held: FxHashMap<InviteKey, HeldRetransmission>,
    /// When expired entries were last removed.
    swept: Option<Instant>,
}

struct HeldRetransmission {
    recipient: NodeIncarnation,
    arrived: Instant,
    message: ForwardedSipMessage,
}

#[derive(Clone, Copy)]
struct ForwardedInvite {
    recipient: NodeIncarnation,
    since: Instant,
    /// The taker has failed, and the others have been asked whether they took the call over.
    is_recalled: bool,
}

impl ForwardedInvites {
    fn remove_expired(&mut self, now: Instant) {
        if self.swept.is_none_or(|swept| now.since(swept) >= FORWARDED_INVITE_SWEEP_INTERVAL) {
            self.by_key.retain(|_, way| now.since(way.since) < FORWARDED_CALL_TTL);
            self.swept = Some(now);
        }
    }
}

impl InviteForwarder {
    /// Sets the receiver of held retransmissions. Only the first call has an effect.
    pub(crate) fn set_dispatcher(&self, dispatch: impl Fn(ForwardedSipMessage) + Send + Sync + 'static) {
        self.dispatch.get_or_init(|| Box::new(dispatch));
    }

    /// Forwards a new call to a node that is not listed in `tried`; `false` if no node can take it.
    pub(crate) fn forward_new_call(
        &self,
        cluster: &Cluster,
        key: InviteKey,
        bytes: &[u8],
        flow: Flow,
        tried: &[NodeId],
    ) -> bool {
        let Some(node) = choose_node(&candidate_nodes(cluster, tried), bytes) else { return false };
        self.forward_to_node(cluster, node, key, bytes, flow, tried)
    }

    /// Forwards a new call to the given node; `false` if it cannot be sent.
    pub(crate) fn forward_to_node(
        &self,
        cluster: &Cluster,
        node: NodeId,
        key: InviteKey,
        bytes: &[u8],
        flow: Flow,
        tried: &[NodeId],
    ) -> bool {
        let now = supervise::now().mono;
        let incarnation = cluster.replicated_state().member(node).map_or(0, |member| member.incarnation);
        let recipient = NodeIncarnation { node, incarnation };
        {
            let mut ways = self.forwarded.lock();
            ways.remove_expired(now);
            let is_kept = flow.edge == 0 && flow.transport.is_reliable();
            if ways.by_key.len() >= MAX_FORWARDED_CALLS
                || is_kept && ways.unanswered.len() >= MAX_UNANSWERED_FORWARDED_INVITES
            {
                metrics::counter!("tandem_queue_full_total", "queue" => "calls_elsewhere").increment(1);
                return false;
            }
            ways.by_key.insert(key, ForwardedInvite { recipient, since: now, is_recalled: false });
            if is_kept {
                ways.unanswered.insert(key, UnansweredInvite { bytes: Bytes::copy_from_slice(bytes), flow });
            }
            self.len.store(ways.by_key.len(), Ordering::Relaxed);
        }
        let is_passed = cluster.forward_sip_message(node, bytes, flow, tried);
        if is_passed {
            metrics::counter!("tandem_calls_passed_total").increment(1);
        } else {
            let mut ways = self.forwarded.lock();
            ways.by_key.remove(&key);
            ways.unanswered.remove(&key);
        }
        is_passed
    }

    /// Notes a message that another node sends through a socket of this one.
    pub(crate) fn note_relayed_response(&self, calls: &Calls, bytes: &[u8], flow: Flow) {
        if flow.transport.is_reliable()
            && self.len.load(Ordering::Relaxed) > 0
            && let Some(response) = UnparsedMessagePeek::of(bytes).filter(|peek| peek.code.is_some())
        {
            self.forwarded.lock().unanswered.remove(&calls.directory.invite_key(&response));
        }
    }

    /// Starts the calls again whose INVITEs came over a connection, and whose node failed without a response. Call it
    /// periodically.
    pub(crate) fn restart_calls_of_failed_nodes(&self, calls: &Arc<Calls>, now: Instant) {
        let replicated = calls.cluster.replicated_state();
        let mut lost = Vec::new();
        {
            let ForwardedInvites { by_key, unanswered, recalling, .. } = &mut *self.forwarded.lock();
            unanswered.retain(|key, invite| {
                let Some(way) = by_key.get(key).filter(|way| now.since(way.since) < FORWARDED_INVITE_RESPONSE_TIMEOUT)
                else {
                    return false;
                };
                if way.is_recalled {
                    lost.push((*key, invite.clone()));
                } else if way.recipient.is_over(&replicated) && recalling.insert(way.recipient) {
                    supervise::spawn(find_taken_over_invites(Arc::clone(calls), way.recipient));
                }
                !way.is_recalled
            });
        }
        for (key, UnansweredInvite { bytes, flow }) in lost {
            let is_taken =
                UnparsedMessagePeek::of(&bytes).is_some_and(|peek| calls.takeover.invites.is_invite_taken_over(&peek));
            if !is_taken && !self.forward_new_call(&calls.cluster, key, &bytes, flow, &[]) {
                respond_503(calls, bytes, flow);
            }
        }
    }

    /// Forwards a CANCEL to the node that the INVITE with this `key` was forwarded to.
    /// Returns `false` if that INVITE was not forwarded or the message cannot be sent.
    pub(crate) fn forward_cancel(&self, cluster: &Cluster, key: InviteKey, bytes: &[u8], flow: Flow) -> bool {
        let Some(way) = self.find_forwarded_invite(key) else { return false };
        self.forwarded.lock().held.remove(&key);
        cluster.forward_sip_message(way.recipient.node, bytes, flow, &[])
    }

    /// Like [`Self::forward_cancel`], for a retransmitted INVITE. If its node has failed, it is held until the call is
    /// known not to have been taken over. Only then is the result `false`, so that it starts the call again.
    pub(crate) fn forward_retransmitted_invite(
        &self,
        calls: &Arc<Calls>,
        key: InviteKey,
        peek: &UnparsedMessagePeek<'_>,
        bytes: &[u8],
        flow: Flow,
    ) -> bool {
        let Some(ForwardedInvite { recipient, is_recalled, .. }) = self.find_forwarded_invite(key) else {
            return false;
        };
        let carry = || calls.cluster.forward_sip_message(recipient.node, bytes, flow, &[]);
        if is_recalled {
            // A node that returns from a partition may still have the call.
            return calls.takeover.invites.drop_or_hold_invite(peek, bytes, flow)
                || calls.cluster.is_up(recipient.node) && carry();
        }
        if !recipient.is_over(&calls.cluster.replicated_state()) && carry() {
            return true;
        }
        let mut ways = self.forwarded.lock();
        if flow.edge == 0 && ways.held.len() < MAX_UNANSWERED_FORWARDED_INVITES {
            let message = ForwardedSipMessage { bytes: Bytes::copy_from_slice(bytes), flow, tried: Vec::new() };
            ways.held.insert(key, HeldRetransmission { recipient, arrived: supervise::now().mono, message });
        }
        if ways.recalling.insert(recipient) {
            supervise::spawn(find_taken_over_invites(Arc::clone(calls), recipient));
        }
        true
    }

    fn find_forwarded_invite(&self, key: InviteKey) -> Option<ForwardedInvite> {
        if self.len.load(Ordering::Relaxed) == 0 {
            return None;
        }
        let mut ways = self.forwarded.lock();
        ways.remove_expired(supervise::now().mono);
        self.len.store(ways.by_key.len(), Ordering::Relaxed);
        ways.by_key.get(&key).copied()
    }
}

/// Responds 503, so that the caller fails over to its next address (RFC 3261 §21.5.4).
fn respond_503(calls: &Calls, invite: Bytes, flow: Flow) {
    if let Ok(request) = Message::parse(invite) {
        let request = request.from_source(flow.remote);
        let tag = format!("s{:x}", crate::random::seed());
        let response = MessageBuilder::response(&request, status::SERVICE_UNAVAILABLE, None, &tag)
            .header(Name::RetryAfter, 5)
            .finish();
        calls.effects.sip_sender.send_response(response, &request, &flow);
    }
}

/// Finds out which of the INVITEs that were forwarded to a `failed` node have been taken over.
async fn find_taken_over_invites(calls: Arc<Calls>, failed: NodeIncarnation) {
    let began = supervise::now().mono;
    let ask =
        tokio::time::timeout(FORWARDED_INVITE_TAKEOVER_TIMEOUT, calls.takeover.collect_invites_taken_from(failed));
    supervise::catch_panic("takeover", ask).await;
    let mut ways = calls.invite_forwarder.forwarded.lock();
    ways.recalling.remove(&failed);
    ways.by_key
        .values_mut()
        .filter(|way| way.recipient == failed && way.since <= began)
        .for_each(|way| way.is_recalled = true);
    let held = Vec::from_iter(ways.held.extract_if(|_, held| held.recipient == failed));
    drop(ways);
    let Some(dispatch) = calls.invite_forwarder.dispatch.get() else { return };
    let now = supervise::now().mono;
    let recent = held.into_iter().filter(|(_, held)| now.since(held.arrived) < MAX_HELD_RETRANSMISSION_AGE);
    recent.for_each(|(_, held)| dispatch(held.message));
}

/// Chooses by the Call-ID, so that the answer to a digest challenge reaches the node that issued it. Another node would
/// reject the nonce if their clocks differ, and challenge again.
fn choose_node(takers: &[NodeId], invite: &[u8]) -> Option<NodeId> {
    let call_id = UnparsedMessagePeek::of(invite)?.call_id();
    takers.iter().copied().max_by_key(|node| {
        let mut hasher = SipHasher13::new();
        call_id.hash(&mut hasher);
        node.hash(&mut hasher);
        hasher.finish()
    })
}

/// The nodes that can take a call, preferring this site. The call's trunks are not known yet, so a node comes last if
/// it has no ports, or cannot reach a trunk that another one can.
fn candidate_nodes(cluster: &Cluster, tried: &[NodeId]) -> Vec<NodeId> {
    let replicated = cluster.replicated_state();
    let site = replicated.member(cluster.own_node_id()).map(|member| &*member.site);
    let mut takers = cluster.list_forwarding_peers();
    takers.retain(|peer| peer.protocol >= INVITE_FORWARDING_PROTOCOL && !tried.contains(&peer.id));
    let reports = cluster.reachability.reports();
    let all: Vec<NodeId> = takers.iter().map(|peer| peer.id).collect();
    let is_full = |node| cluster.reachability.report_matches(node, |report| report.is_full);
    let rank = |peer: &mesh::Peer| (is_full(peer.id), reports.is_shut_out(peer.id, &all), site != Some(&*peer.site));
    let best = takers.iter().map(&rank).min();
    takers.retain(|peer| Some(rank(peer)) == best);
    takers.into_iter().map(|peer| peer.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn invite(call: u32, cseq: u32) -> Vec<u8> {
        format!(
            "INVITE sip:b@192.0.2.2 SIP/2.0\r\nVia: SIP/2.0/UDP 192.0.2.1;branch=z9hG4bK{call}-{cseq}\r\n\
             From: <sip:a@h>;tag=1\r\nTo: <sip:b@h>\r\nCall-ID: call-{call}\r\nCSeq: {cseq} INVITE\r\n\r\n"
        )
        .into_bytes()
    }

    #[test]
    fn invites_of_one_call_go_to_one_node_and_calls_to_all() {
        let mut chosen = BTreeSet::new();
        for call in 0..40 {
            let first = choose_node(&[2, 3, 4], &invite(call, 1));
            assert_eq!(choose_node(&[4, 2, 3], &invite(call, 2)), first);
            chosen.extend(first);
        }
        assert_eq!(chosen, BTreeSet::from([2, 3, 4]));
    }
}
