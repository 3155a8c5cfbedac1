//! Recovers the CDR rows that this node wrote before it restarted, from its own disk, or from other nodes' replicas
//! where those are newer.

use super::orphans::{OrphanReason, OrphanedRow, note_taken};
use super::reader::ReaderCursor;
use super::replicas::ReplicaInfo;
use super::sinks::REPLICA_EXPORT_CURSOR_KEY;
use super::{OpenRowId, Outbox, OutboxState, close_orphan, name_of};
use crate::error::{Error, storage_error};
use crate::finished_row::FinishedRow;
use crate::log::number_of;
use crate::op::{KeyValueBatch, KeyValueOp, OUTDATED_REPLICAS_KEY, row_number};
use crate::wire::ReplicaRowPage;
use call_record::CdrRow;
use placement::NodeId;
use primitives::clock::Wall;
use rustc_hash::FxHashSet;

/// Bytes of rows per response.
const RECOVERY_PAGE_BYTES: usize = 256 << 10;

/// The progress of recovering the CDRs that this node wrote before it restarted.
#[derive(Default)]
pub(crate) struct RecoveryProgress {
    /// The time up to which this node's disk has all of its CDRs.
    pub(crate) until: Wall,
    pub(crate) asked: FxHashSet<NodeId>,
}

impl RecoveryProgress {
    pub(crate) fn new(last_beat: Wall) -> Self {
        Self { until: last_beat, asked: FxHashSet::default() }
    }

    pub(crate) fn has_asked_node_for_replica(&self, node: NodeId) -> bool {
        self.asked.contains(&node)
    }
}

impl Outbox {
    /// Whether `node` has been asked for its replica of the CDRs that this node wrote before it restarted.
    pub(crate) fn has_asked_node_for_replica(&self, node: NodeId) -> bool {
        self.lock_state().recovery.has_asked_node_for_replica(node)
    }

    /// Restores this node's CDRs from another node's replica, as they were at its last heartbeat (`alive`). A call that
    /// is open only on the local disk had ended by then. Returns the number of open rows and of finished rows that were
    /// missing locally.
    ///
    /// Finished rows below `booked` were already posted to the ledger by an earlier process.
    pub(crate) fn restore_from_replica(
        &self,
        alive: Wall,
        rows: Vec<KeyValueOp>,
        booked: u64,
    ) -> Result<(usize, usize), Error> {
        let here = self.list_finished_row_ids()?;
        self.lock_state().restore_from_replica(alive, rows, (&here, booked))
    }

    /// The local finished rows, including exported ones that are still in the log.
    fn list_finished_row_ids(&self) -> Result<FxHashSet<OpenRowId>, Error> {
        let mut names = FxHashSet::default();
        self.writer.write_pending();
        self.read_finished_rows(&mut ReaderCursor::starting_at(0), u64::MAX, |row| {
            names.extend(postcard::from_bytes::<CdrRow>(&row.bytes).ok().map(|row| name_of(&row)));
            true
        })?;
        Ok(names)
    }
}

impl OutboxState {
    /// Records that this disk is outdated. The replicas of nodes that are removed by now may have been taken over in
    /// the time that it lacks; no other can have been.
    pub(crate) fn note_disk_outdated(&mut self, was_removed: impl Fn(NodeId) -> bool) -> Result<(), Error> {
        let mut nodes = self.replicas.replicated_nodes();
        let mut batch = KeyValueBatch::default();
        nodes.retain(|node| was_removed(*node));
        batch.put(OUTDATED_REPLICAS_KEY, postcard::to_allocvec(&nodes).map_err(storage_error)?);
        self.write_batch(batch)
    }

    /// Whether `node`'s replica may have been taken over already; see [`Self::note_disk_outdated`].
    pub(crate) fn may_replica_be_taken_over_already(&self, node: NodeId) -> bool {
        let nodes =
            self.log.get(OUTDATED_REPLICAS_KEY).and_then(|value| postcard::from_bytes::<Vec<NodeId>>(value).ok());
        nodes.is_some_and(|nodes| nodes.contains(&node))
    }

    /// A page of `node`'s replica starting at `from`, if the replica is complete, is from that node's incarnation
    /// (membership period) `incarnation` or later, and has a heartbeat after `after`.
    pub(crate) fn replica_page_for_restore(
        &self,
        node: NodeId,
        incarnation: u64,
        after: u64,
        from: &[u8],
    ) -> Option<ReplicaRowPage> {
        let is_later = |copy: &&ReplicaInfo| copy.version.incarnation >= incarnation && copy.alive > after;
        let copy =
            self.replicas.replica_info(node).filter(|copy| copy.version.is_whole && !copy.is_taken).filter(is_later)?;
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut next = None;
        for (there, value) in self.iter_replica_rows(node, from) {
            if bytes >= RECOVERY_PAGE_BYTES {
                next = Some(there.to_vec());
                break;
            }
            bytes += there.len() + value.len();
            rows.push(KeyValueOp::Put(there.to_vec(), value.to_vec()));
        }
        Some(ReplicaRowPage { alive: copy.alive, rows, next })
    }

    fn restore_from_replica(
        &mut self,
        alive: Wall,
        rows: Vec<KeyValueOp>,
        (here, booked): (&FxHashSet<OpenRowId>, u64),
    ) -> Result<(usize, usize), Error> {
        // Number the restored rows after the posted ones.
        self.note_posted(booked)?;
        // What this process has posted since are other rows with the same numbers.
        let booked = self.posted_rows.found_at.unwrap_or(booked);
        let mut open = Vec::new();
        let mut finished = Vec::new();
        let mut exported = 0;
        for op in rows.into_iter().filter(|op| !op.changes_unmirrored_file()) {
            let KeyValueOp::Put(key, value) = op else { continue };
            if key == REPLICA_EXPORT_CURSOR_KEY {
                exported = number_of(&value);
                continue;
            }
            match FinishedRow::decode(&value) {
                Ok(found) if here.contains(&name_of(&found.row)) => {}
                Ok(found) if key.starts_with(b"o") => open.push(found),
                Ok(mut found) => {
                    found.row.extension.is_exported |= row_number(&key).is_some_and(|number| number < exported);
                    let is_booked = found.is_booked || row_number(&key).is_some_and(|number| number < booked);
                    finished.push(FinishedRow { is_booked, ..found });
                }
                Err(error) => self.set_aside_unreadable_value(&key, &value, &error)?,
            }
        }
        let keys = self.allocate_open_row_keys(open.len());
        let mut batch = KeyValueBatch::default();
        // Nothing else changes an earlier incarnation's rows; they wait for this recovery.
        let left = self.orphans.values().flatten().filter(|orphan| orphan.reason == OrphanReason::Left);
        left.for_each(|orphan| batch.delete(orphan.key));
        let calls = open.iter().map(|found| found.row.call).collect::<Vec<_>>();
        let now = supervise::now().wall;
        for (key, FinishedRow { mut row, origin, .. }) in keys.iter().zip(open) {
            close_orphan(&mut row, alive);
            if row.takeovers > 0 {
                note_taken(&mut batch, &row, now);
            }
            batch.put(key, FinishedRow::encode_unposted(&row, origin.as_ref())?);
        }
        self.append_foreign_rows(batch, &finished)?;
        self.orphans.retain(|_, rows| {
            rows.retain(|orphan| orphan.reason == OrphanReason::Abandoned);
            !rows.is_empty()
        });
        for (call, key) in calls.iter().zip(&keys) {
            self.orphans.entry(*call).or_default().push(OrphanedRow::new(*key, OrphanReason::Left));
        }
        self.recovery.until = alive;
        Ok((calls.len(), finished.len()))
    }
}
