//! Replication backlog for this node's CDRs: every row change, in order, until the replica holder confirms it. This
//! determines which rows may be exported.
//!
//! This module neither knows the holder nor sends anything. A standalone node has no replica and no backlog.

use super::log;
use super::op::KeyValueOp;
use bytes::Bytes;
use primitives::clock::Instant;
use rustc_hash::FxHashSet;
use std::collections::VecDeque;
use std::time::Duration;

/// After this timeout a row is exported without a replica, because an isolated site must keep writing CDRs.
pub(crate) const REPLICATION_TIMEOUT: Duration = Duration::from_secs(2);
/// The most changes in the replication backlog. If this or the limit in bytes is exceeded, the replica is rebuilt.
const MAX_UNREPLICATED_CHANGES: usize = 200_000;
const MAX_UNREPLICATED_BYTES: usize = 64 << 20;

/// The CDR changes that the node holding this node's replica has not confirmed yet.
#[derive(Debug)]
pub(crate) struct ReplicationBacklog {
    stage: ReplicaStage,
    entries: VecDeque<ReplicationBacklogEntry>,
    bytes: usize,
    /// Since when there has been no complete replica.
    since: Option<Instant>,
    /// Whether other nodes exist, up or down, so that a replica is expected.
    has_others: bool,
}

/// The state of the replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReplicaStage {
    /// No node is available to hold the replica.
    NoNode,
    /// The replica must be rebuilt, because the backlog was dropped or a different node now holds it.
    Torn,
    /// The existing CDR rows are being sent to a new replica. The backlog holds the changes made since that transfer
    /// began.
    Copying,
    /// The replica is complete except for the changes in the backlog.
    Following,
}

#[derive(Clone, Copy, Debug)]
struct AddedRows {
    first_number: u64,
    count: u64,
}

/// A log entry that changes rows.
#[derive(Debug)]
struct ReplicationBacklogEntry {
    entry: Bytes,
    /// The finished CDR rows that the entry adds.
    rows: Option<AddedRows>,
    at: Instant,
}

impl ReplicationBacklogEntry {
    fn is_within_timeout(&self, now: Instant) -> bool {
        now.since(self.at) < REPLICATION_TIMEOUT
    }
}

impl ReplicationBacklog {
    /// The state at startup. The replica is always rebuilt, regardless of what an earlier process left.
    pub(crate) fn new(is_alone: bool) -> Self {
        let (stage, since) =
            if is_alone { (ReplicaStage::NoNode, None) } else { (ReplicaStage::Torn, Some(supervise::now().mono)) };
        Self { stage, entries: VecDeque::new(), bytes: 0, since, has_others: !is_alone }
    }

    /// Adds a log entry to the backlog if it changes rows.
    pub(crate) fn add_entry(&mut self, entry: &Bytes, changes: &[KeyValueOp]) {
        if matches!(self.stage, ReplicaStage::NoNode | ReplicaStage::Torn)
            || !changes.iter().any(KeyValueOp::changes_only_replicated_rows)
        {
            return;
        }
        let mut finished = changes.iter().filter_map(KeyValueOp::finished_row).map(|(number, _)| number);
        let rows = finished.next().map(|first_number| AddedRows { first_number, count: 1 + finished.count() as u64 });
        let now = supervise::now().mono;
        self.bytes += entry.len();
        self.entries.push_back(ReplicationBacklogEntry { entry: entry.clone(), rows, at: now });
        if self.entries.len() > MAX_UNREPLICATED_CHANGES || self.bytes > MAX_UNREPLICATED_BYTES {
            metrics::counter!("tandem_queue_full_total", "queue" => "records").increment(1);
            self.clear_and_enter_state(ReplicaStage::Torn);
            self.since.get_or_insert(now);
        }
    }

    fn clear_and_enter_state(&mut self, stage: ReplicaStage) {
        self.stage = stage;
        self.entries.clear();
        self.bytes = 0;
    }

    fn has_lacked_replica_for_long(&self, now: Instant) -> bool {
        self.since.is_none_or(|since| now.since(since) >= REPLICATION_TIMEOUT)
    }

    /// Starts rebuilding the replica from this point.
    pub(crate) fn begin_rebuild(&mut self) {
        self.clear_and_enter_state(ReplicaStage::Copying);
        self.since.get_or_insert(supervise::now().mono);
        self.has_others = true;
    }

    /// Marks the initial transfer as complete.
    pub(crate) fn mark_transfer_complete(&mut self) {
        if self.stage == ReplicaStage::Copying {
            self.stage = ReplicaStage::Following;
            self.since = None;
        }
    }

    /// Records that no node is available to hold the CDR replica.
    pub(crate) fn note_no_holder(&mut self, has_others: bool) {
        self.clear_and_enter_state(ReplicaStage::NoNode);
        self.has_others = has_others;
        self.since = has_others.then(|| self.since.unwrap_or_else(|| supervise::now().mono));
    }

    /// Whether other nodes exist, so that a replica is expected.
    pub(crate) const fn expects_replica(&self) -> bool {
        self.has_others
    }

    /// Whether the replica must be rebuilt.
    pub(crate) fn needs_rebuild(&self) -> bool {
        self.stage == ReplicaStage::Torn
    }

    /// Returns about `limit` bytes of the oldest changes, their entry count, and whether more remain.
    pub(crate) fn oldest_batch(&self, limit: usize) -> (Vec<KeyValueOp>, usize, bool) {
        let mut changes = Vec::new();
        let mut bytes = 0;
        let mut count = 0;
        for entry in self.entries.iter().take_while(|_| self.stage == ReplicaStage::Following) {
            if bytes >= limit {
                break;
            }
            changes.extend(
                log::changes_of_entry(&entry.entry).into_iter().filter(KeyValueOp::changes_only_replicated_rows),
            );
            bytes += entry.entry.len();
            count += 1;
        }
        (without_overwritten(changes), count, bytes >= limit && count < self.entries.len())
    }

    /// Drops the oldest `count` entries, which the replica has confirmed.
    pub(crate) fn drop_confirmed(&mut self, count: usize) {
        // The confirmation does not apply if the backlog was reset meanwhile.
        if self.stage == ReplicaStage::Following {
            self.bytes -= self.entries.drain(..count).map(|entry| entry.entry.len()).sum::<usize>();
        }
    }

    /// Whether there is a replica that lacks at most the latest changes.
    pub(crate) fn is_replica_following(&self) -> bool {
        self.stage == ReplicaStage::Following
    }

    /// Whether the replica is fully up to date.
    pub(crate) fn is_replica_up_to_date(&self) -> bool {
        self.stage == ReplicaStage::Following && self.entries.is_empty()
    }

    /// The first row that may not be exported yet, because it is still waiting for replication.
    pub(crate) fn first_row_awaiting_replication(&self, now: Instant) -> u64 {
        if self.stage != ReplicaStage::Following && !self.has_lacked_replica_for_long(now) {
            return 0;
        }
        let young = self.entries.iter().filter(|entry| entry.is_within_timeout(now)).find_map(|entry| entry.rows);
        young.map_or(u64::MAX, |rows| rows.first_number)
    }

    /// The first row not known to be replicated.
    pub(crate) fn first_unreplicated_row(&self) -> u64 {
        match self.stage {
            ReplicaStage::NoNode if !self.has_others => u64::MAX,
            ReplicaStage::NoNode | ReplicaStage::Torn | ReplicaStage::Copying => 0,
            ReplicaStage::Following => {
                self.entries.iter().find_map(|entry| entry.rows).map_or(u64::MAX, |rows| rows.first_number)
            }
        }
    }

    /// Returns how many of the `pending` (not yet exported) CDR rows have no replica, and how long replication has been
    /// behind.
    pub(crate) fn unreplicated_rows_and_lag(&self, pending: u64, now: Instant) -> (u64, Duration) {
        if self.stage != ReplicaStage::Following {
            let lacking = if self.has_others { pending } else { 0 };
            // Report the duration even when all rows are exported; a periodic scrape could otherwise always hit that
            // moment.
            return (lacking, self.since.map_or(Duration::ZERO, |since| now.since(since)));
        }
        let mut rows = self.entries.iter().filter_map(|entry| Some((entry.rows?.count, entry.at))).peekable();
        let oldest = rows.peek().map_or(Duration::ZERO, |(_, at)| now.since(*at));
        (rows.map(|(count, _)| count).sum(), oldest)
    }
}

/// Drops each value that a later change replaces or deletes. The holder applies a batch atomically.
fn without_overwritten(mut changes: Vec<KeyValueOp>) -> Vec<KeyValueOp> {
    let mut written_later = FxHashSet::default();
    changes.reverse();
    changes.retain(|change| match change {
        KeyValueOp::Put(key, _) => written_later.insert(key.clone()),
        KeyValueOp::Delete(key) => {
            written_later.insert(key.clone());
            true
        }
        KeyValueOp::DeleteRange(..) => true,
    });
    changes.reverse();
    changes
}

#[cfg(test)]
mod tests {
    use super::super::folder::{MemoryFolder, SegmentDir};
    use super::super::log::{Log, SEGMENT_HEADER, SegmentInfo};
    use super::super::op::{KeyValueBatch, row_key};
    use super::*;

    /// An in-memory log whose changes are added to a backlog.
    struct TestLog(Log);

    impl TestLog {
        fn new() -> Self {
            let folder = SegmentDir::Memory(MemoryFolder::default());
            let mut log = Log::open(&folder, std::sync::Arc::default()).expect("empty");
            let file = folder.create_segment(1, 0).expect("memory");
            file.append_bytes(SEGMENT_HEADER).expect("memory");
            log.activate_segment(1, file, SegmentInfo::default(), 0);
            Self(log)
        }

        fn put(&mut self, lag: &mut ReplicationBacklog, row: u64) {
            let mut batch = KeyValueBatch::default();
            batch.put(row_key(row), [0; 100]);
            self.0.append_batch(batch, |entry, changes| lag.add_entry(entry, changes)).expect("memory");
        }
    }

    fn later(ms: u64) -> Instant {
        supervise::now().mono + Duration::from_millis(ms)
    }

    #[test]
    fn a_row_waits_for_its_replica_until_the_timeout() {
        let mut lag = ReplicationBacklog::new(false);
        let mut log = TestLog::new();
        assert!(lag.needs_rebuild());
        log.put(&mut lag, 1);
        assert_eq!(
            (
                lag.first_row_awaiting_replication(later(0)),
                lag.first_row_awaiting_replication(later(2_100)),
                lag.first_unreplicated_row()
            ),
            (0, u64::MAX, 0)
        );
        lag.begin_rebuild();
        log.put(&mut lag, 2);
        assert_eq!(lag.oldest_batch(1_000).1, 0, "what is older than the copy comes first");
        lag.mark_transfer_complete();
        log.put(&mut lag, 3);
        assert_eq!((lag.first_row_awaiting_replication(later(0)), lag.first_unreplicated_row()), (2, 2));
        let (changes, count, is_cut) = lag.oldest_batch(1);
        assert_eq!((changes.len(), count, is_cut), (1, 1, true));
        lag.drop_confirmed(1);
        assert_eq!(
            (
                lag.first_row_awaiting_replication(later(0)),
                lag.first_row_awaiting_replication(later(2_100)),
                lag.first_unreplicated_row()
            ),
            (3, u64::MAX, 3)
        );
        assert_eq!(lag.unreplicated_rows_and_lag(9, later(0)).0, 1);
        assert_eq!(
            (lag.oldest_batch(1).1, lag.oldest_batch(1).2),
            (1, false),
            "whoever is given all of it may wait for more"
        );
        lag.drop_confirmed(lag.oldest_batch(1_000).1);
        assert_eq!(
            (
                lag.first_row_awaiting_replication(later(0)),
                lag.first_unreplicated_row(),
                lag.unreplicated_rows_and_lag(9, later(0)).0
            ),
            (u64::MAX, u64::MAX, 0)
        );
    }

    #[test]
    fn rows_without_a_replica_node_wait_briefly_and_count_as_unreplicated() {
        let mut lag = ReplicationBacklog::new(false);
        let mut log = TestLog::new();
        lag.note_no_holder(true);
        log.put(&mut lag, 1);
        assert_eq!(
            (
                lag.first_row_awaiting_replication(later(0)),
                lag.first_unreplicated_row(),
                lag.unreplicated_rows_and_lag(1, later(0)).0
            ),
            (0, 0, 1)
        );
        assert_eq!(lag.first_row_awaiting_replication(later(2_100)), u64::MAX);
        lag.note_no_holder(false);
        let alone = (
            lag.first_row_awaiting_replication(later(0)),
            lag.first_unreplicated_row(),
            lag.unreplicated_rows_and_lag(1, later(0)).0,
        );
        assert_eq!(alone, (u64::MAX, u64::MAX, 0), "a cluster of one lacks nothing");
    }

    #[test]
    fn backlog_overflow_invalidates_the_replica_and_a_late_ack_confirms_nothing() {
        let mut lag = ReplicationBacklog::new(false);
        let mut log = TestLog::new();
        lag.begin_rebuild();
        lag.mark_transfer_complete();
        log.put(&mut lag, 0);
        let (_, sent, _) = lag.oldest_batch(1_000);
        (1..=MAX_UNREPLICATED_CHANGES as u64).for_each(|row| log.put(&mut lag, row));
        assert!(lag.needs_rebuild());
        lag.drop_confirmed(sent);
        assert_eq!(lag.first_unreplicated_row(), 0);
        lag.begin_rebuild();
        lag.mark_transfer_complete();
        assert_eq!((lag.oldest_batch(1_000).1, lag.first_unreplicated_row()), (0, u64::MAX));
    }
}
