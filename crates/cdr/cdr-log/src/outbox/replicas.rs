//! The replicas that this node holds of other nodes' CDRs.
//!
//! The key `k` + node holds a replica's identity, position and origin. The key `k` + node + key holds a row under its
//! key in that node's outbox. Batches are applied strictly in order, so a replica always matches that outbox at some
//! moment. This module decides neither whether a node is gone nor what then happens to its rows.

use super::owner::is_former;
use super::{Outbox, OutboxState};
use crate::error::{Error, storage_error};
use crate::finished_row::OriginNode;
use crate::log::Log;
use crate::op::{KeyValueBatch, KeyValueOp, ROW_KEY_RANGE_END, ROW_KEY_RANGE_START, copied_key, copy_key};
use crate::wire::{ReplicaVersion, ReplicationBatch};
use call_record::CallId;
use placement::{Cluster as Replicated, NodeId};
use primitives::clock::Wall;
use rustc_hash::FxHashSet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum replicated rows for all nodes together; each takes about 400 bytes of memory. Beyond it, no replica is kept
/// for nodes with more than an equal share of the rows, which are the nodes that fail to export.
pub(crate) const MAX_REPLICA_ROWS: u64 = 1_000_000;
/// Rows deleted per batch.
#[cfg(not(test))]
const REPLICA_DELETE_BATCH_ROWS: usize = 2_048;
#[cfg(test)]
const REPLICA_DELETE_BATCH_ROWS: usize = 64;

/// The index of the replicas held by this node.
#[derive(Default)]
pub(crate) struct ReplicaIndex {
    by_node: BTreeMap<NodeId, ReplicaInfo>,
    /// For each removed node, the calls in its replica that it had taken over from other nodes. Filled when the replica
    /// is scanned.
    undecided: BTreeMap<NodeId, FxHashSet<CallId>>,
}

/// The metadata of one replica.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaInfo {
    pub(crate) version: ReplicaVersion,
    /// The source node's last heartbeat, in milliseconds.
    pub(crate) alive: u64,
    /// The number of CDR rows that the source node had at its last heartbeat.
    pub(crate) rows: u64,
    pub(crate) origin: OriginNode,
    /// Whether the node that wrote these CDRs was removed, and this node has moved them into its own log. Only the
    /// replica's position is then kept, to answer other nodes' queries.
    pub(crate) is_taken: bool,
}

impl ReplicaInfo {
    /// When the source node's process was last known to be alive.
    pub(crate) const fn last_alive(&self) -> Wall {
        Wall(self.alive)
    }
}

impl ReplicaIndex {
    /// Loads the replicas stored by earlier processes.
    pub(crate) fn load_from_log(log: &Log) -> Result<Self, Error> {
        let mut by_node = BTreeMap::new();
        let mut next = 0;
        // Seek from mark to mark, skipping the rows between.
        while let Some((node, rest, value)) = log
            .table_entries_from(&copy_key(next))
            .next()
            .and_then(|(key, value)| parse(key).map(|(node, rest)| (node, rest, value)))
        {
            if rest.is_empty() {
                by_node.insert(node, postcard::from_bytes(value).map_err(storage_error)?);
            }
            let Some(after) = node.checked_add(1) else { break };
            next = after;
        }
        Ok(Self { by_node, ..Self::default() })
    }

    /// The metadata of the replica that this node holds of `node`'s CDRs.
    pub(crate) fn replica_info(&self, node: NodeId) -> Option<&ReplicaInfo> {
        self.by_node.get(&node)
    }

    /// The nodes whose CDRs are replicated on this node.
    pub(crate) fn replicated_nodes(&self) -> Vec<NodeId> {
        self.by_node.keys().copied().collect()
    }

    /// Removed nodes whose rows this one has taken over.
    pub(crate) fn nodes_with_adopted_cdrs(&self) -> Vec<NodeId> {
        self.by_node.iter().filter(|(_, copy)| copy.is_taken).map(|(node, _)| *node).collect()
    }

    /// Moves a replica to a new node ID.
    pub(crate) fn rename_replica(&mut self, node: NodeId, to: NodeId) {
        if let Some(copy) = self.by_node.remove(&node) {
            self.by_node.insert(to, copy);
        }
    }

    /// Replicas of nodes that were removed or lost with their cluster, and whose rows are not yet taken over.
    pub(crate) fn replicas_to_take_over(&self, replicated: &Replicated) -> Vec<(NodeId, ReplicaInfo)> {
        self.replicas_of_removed_nodes(replicated).map(|(node, copy)| (*node, copy.clone())).collect()
    }

    fn replicas_of_removed_nodes(&self, replicated: &Replicated) -> impl Iterator<Item = (&NodeId, &ReplicaInfo)> {
        let is_gone = |node: NodeId| is_former(node) || replicated.was_removed(node);
        self.by_node.iter().filter(move |(node, copy)| !copy.is_taken && is_gone(**node))
    }

    /// The number of rows held for other nodes.
    pub(crate) fn total_row_count(&self) -> u64 {
        self.by_node.values().filter(|copy| !copy.is_taken).map(|copy| copy.rows).sum()
    }

    /// Whether a removed node's replica may still hold rows of this call, because that node had taken it over.
    pub(crate) fn may_removed_node_replica_hold_call(&self, replicated: &Replicated, call: CallId) -> bool {
        // A replica that has not been scanned may contain any call.
        self.replicas_of_removed_nodes(replicated)
            .any(|(node, _)| self.undecided.get(node).is_none_or(|calls| calls.contains(&call)))
    }

    /// Whether a removed node's replica has been scanned.
    pub(crate) fn was_scanned(&self, node: NodeId) -> bool {
        self.undecided.contains_key(&node)
    }

    /// Stores the result of scanning a removed node's replica.
    pub(crate) fn store_replica_scan_result(&mut self, node: NodeId, calls: FxHashSet<CallId>) {
        self.undecided.insert(node, calls);
    }

    /// Whether a replication batch can be accepted: it changes only CDR rows, and there is room for all of its node's
    /// rows.
    fn accepts_batch(&self, node: NodeId, part: &ReplicationBatch) -> bool {
        let is_of_rows = part.changes.iter().all(KeyValueOp::changes_only_replicated_rows);
        let has_room = self.has_space_for(node, part.rows);
        if !is_of_rows {
            metrics::counter!("tandem_parcels_refused_total").increment(1);
        } else if !has_room {
            metrics::counter!("tandem_queue_full_total", "queue" => "records_kept").increment(1);
        }
        is_of_rows && has_room
    }

    /// Whether there is room for `rows` rows of a node in addition to the other replicas.
    fn has_space_for(&self, node: NodeId, rows: u64) -> bool {
        let others = self.by_node.iter().filter(|(other, copy)| **other != node && !copy.is_taken);
        let (nodes, all) = others.fold((1, rows), |(nodes, all), (_, copy)| (nodes + 1, all.saturating_add(copy.rows)));
        all <= MAX_REPLICA_ROWS || rows <= MAX_REPLICA_ROWS / nodes
    }
}

impl Outbox {
    /// Applies a batch of `node`'s CDR changes to the replica held here, and syncs it. The batch must be the next in
    /// sequence or start a newer replica. Returns the replica's current position, which also acknowledges a batch that
    /// was received before.
    pub(crate) fn apply_replication_batch(
        &self,
        node: NodeId,
        origin: OriginNode,
        part: ReplicationBatch,
    ) -> Result<Option<ReplicaVersion>, Error> {
        let is_alive_alone = part.changes.is_empty() && part.mark.number != 1;
        let known = self.lock_state().replicas.replica_info(node).map(|copy| copy.version);
        if part.mark.directly_follows(known) {
            if !self.lock_state().replicas.accepts_batch(node, &part) {
                return Ok(None);
            }
            for change in &part.changes {
                if let (Some(known), KeyValueOp::DeleteRange(from, to)) = (known, change) {
                    self.delete_replica_rows_in_steps(node, known, from, to)?;
                }
            }
        }
        let (mark, is_new) = self.lock_state().apply_replication_batch(node, origin, part)?;
        // Sync duplicates too: the batch may have been resent because the earlier sync failed.
        if !(is_alive_alone && is_new) {
            self.sync_written_entries()?;
        }
        Ok(mark)
    }

    /// Deletes most rows of `node`'s replica between the keys `from` and `to` in small steps, before the caller deletes
    /// the whole range. One large deletion would hold the log's lock long enough to block all calls. Stops if the
    /// replica's position is no longer `known`.
    fn delete_replica_rows_in_steps(
        &self,
        node: NodeId,
        known: ReplicaVersion,
        from: &[u8],
        to: &[u8],
    ) -> Result<(), Error> {
        loop {
            let mut state = self.lock_state();
            if state.replicas.replica_info(node).is_none_or(|copy| copy.version != known) {
                return Ok(());
            }
            let behind = state
                .iter_replica_rows(node, from)
                .take_while(|(key, _)| *key < to)
                .nth(REPLICA_DELETE_BATCH_ROWS)
                .map(|(key, _)| key.to_vec());
            let Some(behind) = behind else { return Ok(()) };
            let mut batch = KeyValueBatch::default();
            batch.delete_range(copied_key(node, from), copied_key(node, &behind));
            state.write_batch(batch)?;
        }
    }

    /// Drops a replica no newer than `mark`, because its node now replicates elsewhere. Returns the position of any
    /// replica that remains.
    pub(crate) fn drop_replica(&self, node: NodeId, mark: ReplicaVersion) -> Result<Option<ReplicaVersion>, Error> {
        let is_old = |copy: &&ReplicaInfo| !copy.is_taken && copy.version.start_order() <= mark.start_order();
        let old = self.lock_state().replicas.replica_info(node).filter(is_old).map(|copy| copy.version);
        if let Some(old) = old {
            self.delete_replica_rows_in_steps(node, old, ROW_KEY_RANGE_START, ROW_KEY_RANGE_END)?;
        }
        let mut state = self.lock_state();
        state.drop_replica(node, mark)?;
        Ok(state.replicas.replica_info(node).map(|copy| copy.version))
    }

    /// Records that a removed node's rows were adopted. Only the replica's position is kept.
    pub(crate) fn mark_replica_taken_over(&self, node: NodeId, copy: ReplicaInfo) -> Result<(), Error> {
        self.lock_state().mark_replica_taken_over(node, copy)?;
        self.sync_written_entries()
    }
}

impl OutboxState {
    /// Applies a replication batch from `node`. Returns the replica's current position and whether the batch was new.
    fn apply_replication_batch(
        &mut self,
        node: NodeId,
        origin: OriginNode,
        part: ReplicationBatch,
    ) -> Result<(Option<ReplicaVersion>, bool), Error> {
        let known = self.replicas.replica_info(node).map(|copy| copy.version);
        if !part.mark.directly_follows(known) {
            return Ok((known, false));
        }
        let copy = ReplicaInfo { version: part.mark, alive: part.alive, rows: part.rows, origin, is_taken: false };
        let has_rows = !part.changes.is_empty();
        let mut batch = KeyValueBatch::default();
        batch.0.extend(part.changes.into_iter().map(|op| op.with_key_prefix(&copy_key(node))));
        batch.put(copy_key(node), postcard::to_allocvec(&copy).map_err(storage_error)?);
        if has_rows {
            self.write_batch_without_waking(batch)?;
        } else {
            self.write_batch(batch)?;
        }
        self.replicas.by_node.insert(node, copy);
        Ok((Some(part.mark), true))
    }

    fn drop_replica(&mut self, node: NodeId, mark: ReplicaVersion) -> Result<(), Error> {
        if self
            .replicas
            .replica_info(node)
            .is_some_and(|copy| !copy.is_taken && copy.version.start_order() <= mark.start_order())
        {
            let mut batch = KeyValueBatch::default();
            batch.delete_range(copy_key(node), copy_key(node + 1));
            self.write_batch(batch)?;
            self.replicas.by_node.remove(&node);
            self.replicas.undecided.remove(&node);
        }
        Ok(())
    }

    fn mark_replica_taken_over(&mut self, node: NodeId, copy: ReplicaInfo) -> Result<(), Error> {
        let copy = ReplicaInfo { is_taken: true, rows: 0, ..copy };
        let mut batch = KeyValueBatch::default();
        batch.delete_range(copied_key(node, ROW_KEY_RANGE_START), copy_key(node + 1));
        batch.put(copy_key(node), postcard::to_allocvec(&copy).map_err(storage_error)?);
        self.write_batch(batch)?;
        self.replicas.by_node.insert(node, copy);
        self.replicas.undecided.remove(&node);
        Ok(())
    }

    /// Iterates over a replica's rows from `from`, under their original keys.
    pub(crate) fn iter_replica_rows(&self, node: NodeId, from: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
        let there = self.log.table_entries_from(&copied_key(node, from)).map_while(move |(key, value)| {
            let (of, there) = parse(key)?;
            (of == node).then_some((there, value))
        });
        // The first entry may be the replica's mark.
        there.filter(|(there, _)| !there.is_empty())
    }
}

/// Splits a replica key into the node and the row's original key.
fn parse(key: &[u8]) -> Option<(NodeId, &[u8])> {
    let (node, rest) = key.strip_prefix(b"k")?.split_first_chunk::<8>()?;
    Some((NodeId::from_be_bytes(*node), rest))
}
