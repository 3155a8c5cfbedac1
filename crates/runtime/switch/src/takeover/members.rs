//! Queries and notices to the other nodes about calls.

use super::Takeover;
use crate::cluster::WireFormat;
use crate::replication::wire::{
    LOCATE_CALLS_PROTOCOL, LocateCallsReply, RefusedCheckpointsReply, ReplicationMessage, TakeoverClaimsReply,
    TimedReplicationMessage,
};
use ::call::CallId;
use mesh::MessageKind;
use ownership::location::{LocalCallStatus, Location};
use placement::{Liveness, Member, NodeId};
use primitives::clock::Instant;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The timeout for a takeover request or query to another node.
const TAKEOVER_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The most calls listed in one query to another node.
pub(super) const CALLS_PER_TAKEOVER_QUERY: usize = 1_024;
/// The most attempts to notify the other nodes that a party has hung up a call on this node.
const HANGUP_NOTICE_ATTEMPTS: usize = 15;

/// A call, and how often it had been taken over when this node had it.
pub(super) type CallAndTakeovers = (CallId, u32);

impl Takeover {
    /// The other nodes that carry calls. Empty on a standalone node.
    pub(super) fn other_members(&self) -> Vec<Member> {
        if self.cluster.mesh().is_none() {
            return Vec::new();
        }
        let me = self.cluster.own_node_id();
        let replicated = self.cluster.replicated_state();
        replicated.members().values().filter(|member| member.id != me && !member.witness).cloned().collect()
    }

    /// Sends a request to a node. `None` if no readable reply arrives in time.
    pub(super) async fn ask_node<R: WireFormat>(&self, node: NodeId, request: impl WireFormat) -> Option<R> {
        R::decode(&self.cluster.ask_node(node, MessageKind::Checkpoint, request, TAKEOVER_REQUEST_TIMEOUT).await?)
    }

    /// Offers checkpoints whose ages count from `now`. Returns the calls that the node has refused.
    pub(super) async fn send_offer(
        &self,
        node: NodeId,
        now: Instant,
        offer: ReplicationMessage,
    ) -> Option<Vec<CallId>> {
        let offer = TimedReplicationMessage::new(&self.cluster, now, offer);
        self.ask_node::<RefusedCheckpointsReply>(node, offer).await.map(|reply| reply.not)
    }

    /// Asks a node which of these calls it has taken over, or may still take over.
    pub(super) async fn ask_for_claims(&self, node: NodeId, calls: &[CallId]) -> Option<TakeoverClaimsReply> {
        self.ask_node(node, ReplicationMessage::Ask { incarnation: self.own_incarnation(), calls: calls.to_vec() })
            .await
    }

    /// Asks all other nodes that are in service at once. Those that do not reply are left out.
    pub(super) async fn ask_live_nodes_for_claims(self: &Arc<Self>, calls: &[CallId]) -> Vec<TakeoverClaimsReply> {
        let mut queries = JoinSet::new();
        for member in self.other_members() {
            if member.liveness != Liveness::Fenced && self.cluster.is_up(member.id) {
                let takeover = Arc::clone(self);
                let calls = calls.to_vec();
                queries.spawn(async move { takeover.ask_for_claims(member.id, &calls).await });
            }
        }
        queries.join_all().await.into_iter().flatten().collect()
    }

    /// Asks the members what became of these calls. A member that `is_excused` need not reply.
    pub(super) async fn locate_calls(
        &self,
        calls: &[CallAndTakeovers],
        is_excused: impl Fn(&Member) -> bool + Sync,
    ) -> Vec<Location> {
        let first = self.locate_calls_once(calls, &is_excused).await;
        if !first.iter().any(|location| location.needs_second_round()) {
            return first;
        }
        let second = self.locate_calls_once(calls, &is_excused).await;
        first.into_iter().zip(second).map(|(first, second)| first.confirmed_by(second)).collect()
    }

    /// Like [`Self::locate_calls`], for calls that this node no longer has. If a fenced member had one, its checkpoint
    /// is on another node, so the parties need not wait for that member.
    pub(super) async fn locate_dropped_calls(&self, calls: &[CallAndTakeovers]) -> Vec<Location> {
        self.locate_calls(calls, |member| member.liveness == Liveness::Fenced).await
    }

    async fn locate_calls_once(
        &self,
        calls: &[CallAndTakeovers],
        is_excused: impl Fn(&Member) -> bool,
    ) -> Vec<Location> {
        let own = |call: &CallAndTakeovers| vec![Some(self.local_call_status(self.own_incarnation(), *call))];
        let mut reports: Vec<_> = calls.iter().map(own).collect();
        for member in self.other_members() {
            let reply = self.ask_for_call_statuses(member.id, calls).await;
            if reply.is_none() && is_excused(&member) {
                continue;
            }
            for (index, reports) in reports.iter_mut().enumerate() {
                reports.push(reply.as_ref().map(|reply| reply[index]));
            }
        }
        reports.iter().map(|reports| Location::of(reports)).collect()
    }

    /// Asks one node for its report on each call, in order.
    async fn ask_for_call_statuses(&self, node: NodeId, calls: &[CallAndTakeovers]) -> Option<Vec<LocalCallStatus>> {
        let peer = self.cluster.mesh()?.peers().into_iter().find(|peer| peer.id == node && peer.linked)?;
        if peer.protocol >= LOCATE_CALLS_PROTOCOL {
            let query = ReplicationMessage::Locate { incarnation: self.own_incarnation(), calls: calls.to_vec() };
            let LocateCallsReply(reports) = self.ask_node(node, query).await?;
            return (reports.len() == calls.len()).then_some(reports);
        }
        let calls = Vec::from_iter(calls.iter().map(|(call, _)| *call));
        let claims = self.ask_for_claims(node, &calls).await?;
        let report = |call| {
            if claims.taken.contains(call) {
                LocalCallStatus::Taken
            } else if claims.undecided.contains(call) {
                LocalCallStatus::Checkpoint
            } else {
                LocalCallStatus::Nothing
            }
        };
        Some(calls.iter().map(report).collect())
    }

    /// Notifies all other nodes that a party has ended a call here, because one of them may have taken it over or may
    /// still do so. Retries for a while if any node is unreachable; after that the parties must end the call there
    /// themselves. With `has_left`, the call is no longer here, and a copy that this node has taken over again since is
    /// ended too.
    pub(crate) fn announce_hangup(self: &Arc<Self>, id: CallId, has_left: bool) {
        let takeover = Arc::clone(self);
        supervise::spawn(async move {
            let mut notified = BTreeSet::new();
            for _ in 0..HANGUP_NOTICE_ATTEMPTS {
                let mut is_done = !has_left || takeover.on_hangup_reported(id);
                for member in takeover.other_members() {
                    if notified.contains(&member.id) {
                        continue;
                    }
                    let notice = ReplicationMessage::Over { calls: vec![id] };
                    let reply = takeover.ask_node::<RefusedCheckpointsReply>(member.id, notice).await;
                    if reply.is_some_and(|reply| reply.not.is_empty()) {
                        notified.insert(member.id);
                    } else {
                        is_done = false;
                    }
                }
                if is_done {
                    return;
                }
                tokio::time::sleep(TAKEOVER_REQUEST_TIMEOUT).await;
            }
        });
    }
}
