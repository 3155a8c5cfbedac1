//! Offers the replicas of nodes that were fenced, have restarted or were removed to their successors.
//!
//! A call's successor is normally the owner of its shard, which Raft moves only after the failed node's lease has
//! expired. For a [substitute](super::successors), this node ensures instead that only one node gets the call: it keeps
//! its choice until the chosen node has the call, is fenced, or has refused every offer.

use super::Takeover;
use super::claim::OfferOutcome;
use super::members::CALLS_PER_TAKEOVER_QUERY;
use super::successors::{Successor, SuccessorChooser};
use crate::replication::wire::NodeIncarnation;
use ::call::CallId;
use ownership::replica::{FailedNode, ReplicaVerdict, ShardOwnersSinceFailure};
use ownership::{Action, Input, Lease, State};
use parking_lot::Mutex;
use placement::{Liveness, NodeId};
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The target size of one message that offers checkpoints, in bytes.
const CHECKPOINT_OFFER_MESSAGE_BYTES: usize = 256 << 10;

/// The replicas that this node has of each failed node.
#[derive(Default)]
pub(super) struct ReplicaOffers(Mutex<BTreeMap<NodeIncarnation, FailedNodeReplicas>>);

#[derive(Default)]
struct FailedNodeReplicas {
    replicas: FxHashMap<CallId, Replica>,
    shard_owners: ShardOwnersSinceFailure,
    /// A task is sending offers to other nodes.
    is_offering: bool,
    /// A task is asking the former owners of the shards.
    is_asking: bool,
}

struct Replica {
    state: State,
    /// The successor of the last offer; `None` for the shard's owner.
    substitute: Option<NodeIncarnation>,
}

/// A replica that may be redundant, and the nodes that may have taken its call over.
struct DoubtfulReplica {
    call: CallId,
    /// The epoch of the call's shard.
    epoch: u32,
    nodes: Vec<NodeId>,
}

impl ReplicaOffers {
    fn with_node<R>(&self, failed: NodeIncarnation, work: impl FnOnce(&mut FailedNodeReplicas) -> R) -> R {
        work(self.0.lock().entry(failed).or_default())
    }
}

impl Takeover {
    /// Offers each replica of a failed node that is due.
    pub(super) fn offer_replicas(self: &Arc<Self>) {
        let replicated = self.cluster.replicated_state();
        let incarnations = self.replicas.stored_incarnations();
        self.offers.0.lock().retain(|failed, _| incarnations.contains(failed));
        for failed in incarnations.into_iter().filter(|incarnation| incarnation.is_over(&replicated)) {
            let (due, doubtful) = self.classify_replicas_for_offer(failed);
            self.offer_calls(failed, due);
            if doubtful.is_empty() || self.offers.with_node(failed, |node| std::mem::replace(&mut node.is_asking, true))
            {
                continue;
            }
            let takeover = Arc::clone(self);
            supervise::spawn(async move {
                let offer = async {
                    takeover.offer_calls(failed, takeover.drop_claimed_replicas_and_list_rest(failed, doubtful).await)
                };
                supervise::catch_panic("takeover", offer).await;
                takeover.offers.with_node(failed, |node| node.is_asking = false);
            });
        }
    }

    /// Returns the calls of a failed node that can be offered, and those that other nodes must be asked about first.
    fn classify_replicas_for_offer(&self, failed: NodeIncarnation) -> (Vec<CallId>, Vec<DoubtfulReplica>) {
        let now = supervise::now().mono;
        let replicated = self.cluster.replicated_state();
        let is_up = |node| self.cluster.is_up(node);
        let failed_node = self.describe_failed_node(failed);
        let mut due = Vec::new();
        let mut doubtful = Vec::new();
        let mut offers = self.offers.0.lock();
        let FailedNodeReplicas { replicas, shard_owners, .. } = offers.entry(failed).or_default();
        for (call, primary) in self.replicas.list_calls_of(failed) {
            let shard = replicated.shard(call.shard);
            let verdict = match primary {
                Some(primary) => {
                    shard_owners.verdict_on_secondary(now, failed_node, (call.shard, shard), primary, is_up)
                }
                None => failed_node
                    .verdict_on_primary(call.epoch, shard, |node| node != self.cluster.own_node_id() && is_up(node)),
            };
            let stored = if primary.is_some() { State::SecondStandby } else { State::Standby };
            let replica = replicas.entry(call).or_insert(Replica { state: stored, substitute: None });
            if verdict != ReplicaVerdict::Wait {
                replica.state.handle(Input::PrimaryLost, Lease::Held);
            }
            match verdict {
                ReplicaVerdict::Wait => {}
                ReplicaVerdict::Give => due.push(call),
                ReplicaVerdict::Ask(mut nodes) => {
                    if replica.state.handle(Input::ShardMovedOn, Lease::Held) == Some(Action::AskMembers) {
                        nodes.extend(
                            self.cluster
                                .reachability
                                .nodes_with_foreign_shard_calls()
                                .into_iter()
                                .filter(|host| is_up(*host)),
                        );
                        doubtful.push(DoubtfulReplica { call, epoch: shard.epoch, nodes });
                    }
                }
            }
        }
        (due, doubtful)
    }

    pub(super) fn describe_failed_node(&self, failed: NodeIncarnation) -> FailedNode {
        let incarnation = self.cluster.replicated_state().member(failed.node).map(|member| member.incarnation);
        FailedNode { id: failed.node, has_rejoined: incarnation > Some(failed.incarnation) }
    }

    fn apply_input_to_replica(&self, failed: NodeIncarnation, call: CallId, input: Input) {
        let action =
            self.offers.with_node(failed, |node| node.replicas.get_mut(&call)?.state.handle(input, Lease::Held));
        if action == Some(Action::DropReplica) {
            self.replicas.remove(failed, call);
            self.offers.with_node(failed, |node| node.replicas.remove(&call));
        }
    }

    /// Takes over those of a failed node's `calls` that fall to this node, and offers the others to their successors.
    fn offer_calls(self: &Arc<Self>, failed: NodeIncarnation, calls: Vec<CallId>) {
        if calls.is_empty() {
            return;
        }
        let chooser = SuccessorChooser::new(self);
        let may_send = !self.offers.with_node(failed, |node| std::mem::replace(&mut node.is_offering, true));
        let mut remote: BTreeMap<Successor, Vec<CallId>> = BTreeMap::new();
        let mut taken = 0_u64;
        for call in calls {
            let Some(successor) = self.begin_offer(&chooser, failed, call, may_send) else { continue };
            if successor.node != self.cluster.own_node_id() {
                remote.entry(successor).or_default().push(call);
                continue;
            }
            let outcome = match self.replicas.copy_entries(failed, &[call]).pop() {
                Some((_, entry)) => self.receive_offer(failed, call, &entry, successor.is_substitute),
                None => OfferOutcome::Ignored,
            };
            let reply = if outcome == OfferOutcome::Refused { Input::OfferRefused } else { Input::OfferAccepted };
            self.apply_input_to_replica(failed, call, reply);
            taken += u64::from(outcome == OfferOutcome::Taken);
        }
        if taken > 0 {
            let replicated = self.cluster.replicated_state();
            let name = replicated.member(failed.node).map_or("", |member| &*member.name);
            tracing::warn!(node = name, calls = taken, "takeover: taking over the calls of a failed node");
        }
        if may_send {
            let takeover = Arc::clone(self);
            supervise::spawn(async move {
                for (successor, calls) in remote {
                    supervise::catch_panic("takeover", takeover.send_offers(failed, successor, &calls)).await;
                }
                takeover.offers.with_node(failed, |node| node.is_offering = false);
            });
        }
    }

    /// Returns the successor of a call if it is offered now. Unless this node `may_send`, that can only be itself.
    fn begin_offer(
        &self,
        chooser: &SuccessorChooser<'_>,
        failed: NodeIncarnation,
        call: CallId,
        may_send: bool,
    ) -> Option<Successor> {
        let replicated = self.cluster.replicated_state();
        let is_live = |node: &NodeId| {
            self.cluster.is_up(*node) && replicated.member(*node).is_some_and(|it| it.liveness != Liveness::Fenced)
        };
        let owner = replicated.shard(call.shard).owner.filter(is_live);
        let mut offers = self.offers.0.lock();
        let replica = offers.get_mut(&failed)?.replicas.get_mut(&call)?;
        if replica.substitute.is_some_and(|substitute| substitute.is_over(&replicated)) {
            replica.state.handle(Input::SuccessorFenced, Lease::Held);
        }
        let transition = replica.state.next(Input::OwnerLost, Lease::Held)?;
        let successor = if transition.action == Some(Action::Offer) {
            let (_, entry) = self.replicas.copy_entries(failed, &[call]).pop()?;
            chooser.choose_successor(owner?, call, &entry.checkpoint_bytes())
        } else {
            let substitute = replica.substitute.map(|substitute| substitute.node);
            Successor { node: substitute.or(owner)?, is_substitute: substitute.is_some() }
        };
        if successor.node != self.cluster.own_node_id() && !(may_send && self.cluster.is_up(successor.node)) {
            return None;
        }
        let member = replicated.member(successor.node)?;
        replica.state = transition.state;
        replica.substitute =
            successor.is_substitute.then_some(NodeIncarnation { node: member.id, incarnation: member.incarnation });
        Some(successor)
    }

    /// Sends the offers for one successor. The calls that it does not accept stay here, and are offered again.
    async fn send_offers(&self, failed: NodeIncarnation, successor: Successor, calls: &[CallId]) {
        let mut unsent = calls.iter().copied().peekable();
        while unsent.peek().is_some() {
            let now = supervise::now().mono;
            let mut pieces = Vec::new();
            let mut bytes = 0;
            while bytes < CHECKPOINT_OFFER_MESSAGE_BYTES
                && let Some(call) = unsent.next()
            {
                if let Some((_, entry)) = self.replicas.copy_entries(failed, &[call]).pop() {
                    bytes += entry.size_bytes();
                    pieces.push(entry.to_update(call, now));
                }
            }
            let sent: Vec<CallId> = pieces.iter().map(|piece| piece.call).collect();
            let refused = self.send_offer(successor.node, now, successor.build_offer(failed, false, pieces)).await;
            for call in sent {
                self.apply_input_to_replica(failed, call, input_for_reply(refused.as_deref(), call));
            }
            if refused.is_none() {
                break;
            }
        }
        // The successor cannot have the calls that it was never sent.
        unsent.for_each(|call| self.apply_input_to_replica(failed, call, Input::OfferRefused));
    }

    /// Drops the replicas of calls that another node has taken over, and returns the calls that none has. A node that
    /// does not reply is asked again on the next scan.
    async fn drop_claimed_replicas_and_list_rest(
        &self,
        failed: NodeIncarnation,
        doubtful: Vec<DoubtfulReplica>,
    ) -> Vec<CallId> {
        let mut queries: BTreeMap<NodeId, Vec<CallId>> = BTreeMap::new();
        for DoubtfulReplica { call, nodes, .. } in &doubtful {
            nodes.iter().for_each(|node| queries.entry(*node).or_default().push(*call));
        }
        let mut withheld = FxHashSet::default();
        for (node, calls) in queries {
            for calls in calls.chunks(CALLS_PER_TAKEOVER_QUERY) {
                let Some(claims) = self.ask_for_claims(node, calls).await else {
                    withheld.extend(calls.iter().copied());
                    continue;
                };
                // A call that is present but in doubt is newer than this replica, and resumes once that is gone.
                for call in claims.taken.into_iter().chain(claims.postponed).chain(claims.present) {
                    self.apply_input_to_replica(failed, call, Input::TakenElsewhere);
                    withheld.insert(call);
                }
            }
        }
        // If the shard has moved meanwhile, yet another node may have taken the call over.
        let replicated = self.cluster.replicated_state();
        let is_last = |replica: &DoubtfulReplica| {
            !withheld.contains(&replica.call) && replicated.shard(replica.call.shard).epoch == replica.epoch
        };
        doubtful.into_iter().filter(is_last).map(|replica| replica.call).collect()
    }
}

/// The input for an offered call, given the calls that the successor has `refused` if it has replied.
pub(super) fn input_for_reply(refused: Option<&[CallId]>, call: CallId) -> Input {
    match refused {
        None => Input::OfferUnanswered,
        Some(refused) if refused.contains(&call) => Input::OfferRefused,
        Some(_) => Input::OfferAccepted,
    }
}
