//! Tells the CDR log which calls this node has, and asks the other nodes the same.

use crate::calls::Calls;
use crate::cluster::WireFormat as _;
use crate::replication::wire::{NodeIncarnation, ReplicationMessage, TakeoverClaimsReply};
use ::call::CallId;
use bytes::Bytes;
use cdr_log::{ClusterAccess, Peer, PeerResponseFuture, TakeoverClaims};
use mesh::MessageKind;
use placement::{Member, NodeId};
use primitives::clock::Instant;
use rustc_hash::FxHashSet;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for asking another node whether it has taken over calls with pending CDRs.
const PENDING_CDR_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts merging the rows of the calls that this node has lost.
pub(super) fn follow(here: &Arc<Calls>, now: Instant) {
    let (records, is_leased) = (&here.effects.records, here.cluster.holds_lease(now));
    // With a lease, a deferred row waits only for one round trip.
    let undecided = records.waiting_len()
        + here.takeover.postponed.len()
        + if is_leased { 0 } else { records.deferred_len() + here.holding_cdrs() };
    metrics::gauge!("tandem_cdr_undecided").set(f64::from(u32::try_from(undecided).unwrap_or(u32::MAX)));
    records.set_cut_off(!is_leased);
    records.merge_observations(Arc::clone(here) as _);
}

/// Whether this node may have a row of one of `calls` that is not final. Only nodes before protocol 21 ask that.
pub(super) fn may_have_rows(here: &Calls, calls: &[CallId]) -> bool {
    let (records, replicated) = (&here.effects.records, here.cluster.replicated());
    !here.cluster.holds_lease(supervise::now().mono)
        || !records.knows_its_past(others(here, &replicated).map(|member| member.id))
        || calls.iter().any(|call| records.is_deferred(*call) || records.waiting_takeovers(*call).is_some())
}

impl ClusterAccess for Calls {
    fn me(&self) -> NodeId {
        self.cluster.me()
    }

    fn incarnation(&self) -> u64 {
        self.cluster.incarnation()
    }

    fn replicated(&self) -> Arc<placement::Cluster> {
        self.cluster.replicated()
    }

    fn is_settled(&self) -> bool {
        self.cluster.is_settled()
    }

    fn peers(&self) -> Vec<Peer> {
        let all = self.cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        let up = all.into_iter().filter(|peer| peer.is_up() && peer.linked);
        up.map(|peer| Peer { id: peer.id, protocol: peer.protocol }).collect()
    }

    fn encoding(&self, node: NodeId) -> proto::BodyEncoding {
        self.cluster.encoding(node)
    }

    fn ask(&self, node: NodeId, question: Bytes, timeout: Duration) -> PeerResponseFuture<'_> {
        Box::pin(self.cluster.ask_encoded(node, MessageKind::Records, question, timeout))
    }

    fn takeover_claims(&self, calls: &[CallId]) -> TakeoverClaims {
        let TakeoverClaimsReply { taken, mut undecided, .. } =
            self.takeover.known(self, NodeIncarnation::of(&self.cluster), calls);
        undecided.extend(calls.iter().copied().filter(|call| self.effects.records.has_just_passed_on(*call)));
        TakeoverClaims { taken, undecided, merge: None }
    }

    fn has_call(&self, call: CallId) -> bool {
        // In the order in which a call passes through them.
        self.replication.kept.has(call)
            || self.takeover.may_have(self, call)
            || self.directory.find(call).is_some_and(|it| !it.slot().has_left() && !it.slot().has_ended())
    }
}

/// The nodes that may have taken over this node's calls. Empty on a standalone node.
pub(super) fn others<'r>(
    here: &Calls,
    replicated: &'r placement::Cluster,
) -> impl Iterator<Item = &'r Member> + use<'r> {
    let (me, has_others) = (here.cluster.me(), here.cluster.mesh().is_some());
    replicated.members().values().filter(move |member| has_others && member.id != me && !member.witness)
}

/// Asks all other nodes about these calls, and returns those that some node has taken over and those that one may still
/// take over. Returns `None` if any node fails to reply.
pub(super) async fn ask_all(here: &Arc<Calls>, calls: &[CallId]) -> Option<(FxHashSet<CallId>, FxHashSet<CallId>)> {
    let (mut taken, mut undecided) = ask_each(here, calls).await?;
    // A call may have moved from a node that was asked later to one that was asked before.
    let unknown: Vec<_> =
        calls.iter().copied().filter(|call| !taken.contains(call) && !undecided.contains(call)).collect();
    if !unknown.is_empty() {
        let again = ask_each(here, &unknown).await?;
        taken.extend(again.0);
        undecided.extend(again.1);
    }
    Some((taken, undecided))
}

async fn ask_each(here: &Arc<Calls>, calls: &[CallId]) -> Option<(FxHashSet<CallId>, FxHashSet<CallId>)> {
    let mut answers = (FxHashSet::default(), FxHashSet::default());
    let replicated = here.cluster.replicated();
    for member in others(here, &replicated) {
        let message =
            ReplicationMessage::Ask { incarnation: NodeIncarnation::of(&here.cluster), calls: calls.to_vec() };
        let known = here.cluster.ask(member.id, MessageKind::Checkpoint, message, PENDING_CDR_QUERY_TIMEOUT).await?;
        let known = TakeoverClaimsReply::decode(&known)?;
        answers.0.extend(known.taken);
        answers.1.extend(known.undecided);
    }
    Some(answers)
}
