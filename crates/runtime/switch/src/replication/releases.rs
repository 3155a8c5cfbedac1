//! Tracks the checkpoints that standbys have been asked to delete, and defers a call's final CDR until they confirm.
//!
//! A standby that misses the end of a call takes it over when this node is fenced, and writes a final CDR too. No
//! timeout can rule that out, so this node finalises the CDR of a replicated call only in one of two ways:
//!
//! - Every node that was sent a checkpoint has confirmed its deletion, or has been fenced first. A node accepts a
//!   deletion only while the sender's incarnation is live, and hands checkpoints on only after it has ended, so nobody
//!   has taken the call over or ever can.
//! - This node's incarnation ends before that. The row then becomes an observation, which the CDR log merges.

use super::host::ReplicationHost;
use super::wire::NodeIncarnation;
use crate::counters::check_stored;
use ::call::CallId;
use ::call::record::CdrRow;
use parking_lot::{Mutex, MutexGuard};
use placement::{Liveness, NodeId};
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

/// Maximum number of calls with unconfirmed deletions: as many as a node carries.
const MAX_UNCONFIRMED_REPLICA_DELETIONS: usize = 200_000;

/// Identifies one request to delete a checkpoint. A node may become a call's standby again, and the confirmation of an
/// earlier request then says nothing about the checkpoints sent since.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct ReplicaDeletionTicket(u64);

/// The checkpoint deletions that this node has requested since it last joined the cluster, and that standbys have not
/// confirmed yet.
#[derive(Default)]
pub(crate) struct PendingReplicaDeletions(Mutex<ReplicaDeletionTable>);

#[derive(Default)]
struct ReplicaDeletionTable {
    incarnation: u64,
    last: ReplicaDeletionTicket,
    calls: FxHashMap<CallId, UnconfirmedReplicaDeletion>,
}

struct ReplicaHolder {
    node: NodeId,
    /// The ticket with which it confirms the deletion.
    ticket: ReplicaDeletionTicket,
}

#[derive(Default)]
struct UnconfirmedReplicaDeletion {
    /// The nodes that may still have a checkpoint of the call. Never empty.
    holders: SmallVec<[ReplicaHolder; 2]>,
    /// Whether the call's final CDR row is waiting for the `holders` to confirm deleting its checkpoint.
    has_row: bool,
    /// When the first of these deletions was requested.
    since: Instant,
}

impl ReplicaDeletionTable {
    /// Records that `node` must confirm deleting the call's checkpoint. Returns `None` if the table is full.
    fn expect_deletion(&mut self, call: CallId, node: NodeId, now: Instant) -> Option<ReplicaDeletionTicket> {
        if self.calls.len() >= MAX_UNCONFIRMED_REPLICA_DELETIONS && !self.calls.contains_key(&call) {
            return None;
        }
        self.last.0 += 1;
        let holders = &mut self
            .calls
            .entry(call)
            .or_insert_with(|| UnconfirmedReplicaDeletion { since: now, ..UnconfirmedReplicaDeletion::default() })
            .holders;
        holders.retain(|holder| holder.node != node);
        holders.push(ReplicaHolder { node, ticket: self.last });
        Some(self.last)
    }

    /// Records a confirmed checkpoint deletion. Returns whether the call's final CDR row was waiting only for this
    /// confirmation.
    fn confirm_deletion(&mut self, call: CallId, ticket: ReplicaDeletionTicket) -> bool {
        let Some(unconfirmed) = self.calls.get_mut(&call) else { return false };
        unconfirmed.holders.retain(|holder| holder.ticket != ticket);
        unconfirmed.holders.is_empty() && self.calls.remove(&call).is_some_and(|it| it.has_row)
    }

    /// Stops waiting for deletion confirmations from the nodes for which `is_gone` holds. Returns the calls whose final
    /// CDR rows no longer wait.
    fn stop_waiting_for_nodes(&mut self, is_gone: impl Fn(NodeId) -> bool) -> Vec<CallId> {
        let mut free = Vec::new();
        self.calls.retain(|call, unconfirmed| {
            unconfirmed.holders.retain(|holder| !is_gone(holder.node));
            if unconfirmed.holders.is_empty() && unconfirmed.has_row {
                free.push(*call);
            }
            !unconfirmed.holders.is_empty()
        });
        free
    }

    fn deletions_confirmed_until(&self, node: NodeId, now: Instant) -> Option<Instant> {
        let unconfirmed = self.calls.values().filter(|it| it.holders.iter().any(|holder| holder.node == node));
        (self.calls.len() < MAX_UNCONFIRMED_REPLICA_DELETIONS)
            .then(|| unconfirmed.map(|it| it.since).fold(now, Instant::min))
    }

    /// Clears the table because this node has rejoined the cluster as `incarnation`. Returns the calls whose final CDR
    /// rows were waiting.
    fn clear_after_rejoin(&mut self, incarnation: u64) -> impl Iterator<Item = CallId> + use<> {
        self.incarnation = incarnation;
        std::mem::take(&mut self.calls).into_iter().filter(|(_, it)| it.has_row).map(|(call, _)| call)
    }
}

impl PendingReplicaDeletions {
    /// Locks the table of unconfirmed deletions. If this node has rejoined the cluster with a new incarnation, the
    /// waiting CDR rows are abandoned first: a deletion sent from now on would not reach the checkpoints of the earlier
    /// incarnation.
    fn lock(&self, host: &impl ReplicationHost) -> MutexGuard<'_, ReplicaDeletionTable> {
        let mut table = self.0.lock();
        let incarnation = host.cluster().incarnation();
        if table.incarnation != incarnation {
            table.clear_after_rejoin(incarnation).for_each(|call| host.records().abandon_call(call));
        }
        table
    }

    /// Records that `node` is about to be asked to delete the call's checkpoint.
    pub(super) fn expect_deletion(
        &self,
        host: &impl ReplicationHost,
        call: CallId,
        node: NodeId,
        now: Instant,
    ) -> ReplicaDeletionTicket {
        self.lock(host).expect_deletion(call, node, now).unwrap_or_else(|| {
            metrics::counter!("tandem_queue_full_total", "queue" => "releases").increment(1);
            ReplicaDeletionTicket::default()
        })
    }

    /// The time before which `node` has confirmed every deletion. `None` if there are too many to track.
    pub(super) fn deletions_confirmed_until(
        &self,
        host: &impl ReplicationHost,
        node: NodeId,
        now: Instant,
    ) -> Option<Instant> {
        self.lock(host).deletions_confirmed_until(node, now)
    }

    /// The deletion that `node` has yet to confirm for this call, if any.
    pub(super) fn pending_deletion(
        &self,
        host: &impl ReplicationHost,
        call: CallId,
        node: NodeId,
    ) -> Option<ReplicaDeletionTicket> {
        let table = self.lock(host);
        table.calls.get(&call)?.holders.iter().find(|holder| holder.node == node).map(|holder| holder.ticket)
    }

    /// Records a confirmed checkpoint deletion, and finalises the call's CDR row if no other confirmation is
    /// outstanding.
    pub(super) fn confirm_deletion(&self, host: &impl ReplicationHost, call: CallId, ticket: ReplicaDeletionTicket) {
        let is_free = self.lock(host).confirm_deletion(call, ticket);
        if is_free {
            finalise_cdr(host, call);
        }
    }

    /// Stores the final CDR row of a call that was replicated in this node's `incarnation`, after its standbys were
    /// asked to delete its checkpoint. The row is finalised once they have confirmed.
    pub(crate) fn store_final_row(&self, host: &impl ReplicationHost, incarnation: u64, row: Box<CdrRow>) {
        let call = row.call;
        let mut table = self.lock(host);
        // Under the lock, so that neither a confirmation nor a new incarnation can miss the row.
        check_stored(host.records().defer_final_row(row));
        if table.incarnation != incarnation {
            host.records().abandon_call(call);
        } else if let Some(unconfirmed) = table.calls.get_mut(&call) {
            unconfirmed.has_row = true;
        } else {
            finalise_cdr(host, call);
        }
    }

    /// Stops waiting for deletion confirmations from standbys that were fenced (excluded from the cluster) or removed,
    /// unless this node was too. Such standbys discard their checkpoints, and no node accepts one from them until they
    /// have.
    pub(super) fn stop_waiting_for_fenced_standbys(&self, host: &impl ReplicationHost, peers: &[mesh::Peer]) {
        let mut table = self.lock(host);
        let replicated = host.cluster().replicated_state();
        // If this node was fenced too, the standby may have taken its calls over before that.
        if (NodeIncarnation { node: host.cluster().own_node_id(), incarnation: table.incarnation }).is_over(&replicated)
        {
            return;
        }
        let is_gone = |node: NodeId| {
            replicated.member(node).is_none_or(|member| {
                // The tables on this node may not show yet that the standby has rejoined.
                let has_rejoined = |peer: &mesh::Peer| peer.id == node && peer.incarnation > member.incarnation;
                member.liveness == Liveness::Fenced && !peers.iter().any(has_rejoined)
            })
        };
        let free = table.stop_waiting_for_nodes(is_gone);
        drop(table);
        free.into_iter().for_each(|call| finalise_cdr(host, call));
    }
}

fn finalise_cdr(host: &impl ReplicationHost, call: CallId) {
    check_stored(host.records().finalise_deferred_row(call));
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: CallId = CallId { shard: 1, epoch: 1, call: 1 };
    const ENDED_AT: Instant = Instant::from_micros(1_000);

    /// A table in which the row of `CALL` waits for these nodes.
    fn waiting_for<const N: usize>(nodes: [NodeId; N]) -> (ReplicaDeletionTable, [ReplicaDeletionTicket; N]) {
        let mut table = ReplicaDeletionTable::default();
        let tickets = nodes.map(|node| table.expect_deletion(CALL, node, ENDED_AT).expect("there is room"));
        table.calls.get_mut(&CALL).expect("it is there").has_row = true;
        (table, tickets)
    }

    #[test]
    fn watermark_stays_at_the_end_of_a_call_until_the_standby_confirms_it() {
        let (mut table, [ticket]) = waiting_for([2]);
        let now = Instant::from_micros(9_000);
        assert_eq!([2, 3].map(|node| table.deletions_confirmed_until(node, now)), [Some(ENDED_AT), Some(now)]);
        table.confirm_deletion(CALL, ticket);
        assert_eq!(table.deletions_confirmed_until(2, now), Some(now));
    }

    #[test]
    fn a_row_waits_for_every_node_that_had_a_checkpoint() {
        let (mut table, [former, current]) = waiting_for([2, 3]);
        assert!(!table.confirm_deletion(CALL, current), "the former standby may still have it");
        assert!(table.confirm_deletion(CALL, former) && table.calls.is_empty());
        assert!(!table.confirm_deletion(CALL, former), "a row is finalised once");
    }

    #[test]
    fn an_earlier_deletion_does_not_confirm_a_later_one() {
        let (mut table, [earlier, later]) = waiting_for([2, 2]);
        assert!(!table.confirm_deletion(CALL, earlier) && table.confirm_deletion(CALL, later));
    }

    #[test]
    fn a_fenced_standby_is_not_waited_for() {
        let (mut table, _) = waiting_for([2, 3]);
        assert_eq!(table.stop_waiting_for_nodes(|node| node == 2), []);
        assert_eq!(table.stop_waiting_for_nodes(|node| node == 3), [CALL]);
    }

    #[test]
    fn a_confirmation_does_not_count_in_the_next_incarnation() {
        let (mut table, [ticket]) = waiting_for([2]);
        assert_eq!(table.clear_after_rejoin(2).collect::<Vec<_>>(), [CALL]);
        assert!(!table.confirm_deletion(CALL, ticket));
    }
}
