//! The cursors of sinks and of the event log, and how long a row stays replicated for them.
//!
//! A finished row leaves the replica once the CSV export, its mirror, the ledger, every sink and the event log have it.
//! While the replica holds rows that are already exported, it also holds the export's cursor, so that a node that
//! inherits them does not export them again.

use super::OutboxState;
use crate::error::Error;
use crate::log::{cursor_key, number_of};
use crate::op::{KeyValueBatch, KeyValueOp, row_key};

/// The name under which the embedded CDR store is fed. No configured sink may have it.
pub const EMBEDDED_STORE_SINK_NAME: &str = "store";
/// The prefix of the sinks' reader names.
const SINK_READER_PREFIX: &str = "sink:";
/// The reader name of the event log.
const EVENTS_READER_NAME: &str = "events";
/// The key of the CSV export's cursor in a replica. It sorts between the open and the finished rows.
pub(crate) const REPLICA_EXPORT_CURSOR_KEY: &[u8] = b"r";

/// The name under which a sink stores its cursor in the log.
pub(crate) fn reader_name(sink: &str) -> String {
    format!("{SINK_READER_PREFIX}{sink}")
}

impl OutboxState {
    /// The name and cursor of each sink.
    fn sink_cursors(&self) -> impl Iterator<Item = (&str, u64)> {
        let prefix = cursor_key(SINK_READER_PREFIX);
        self.log.table_entries_from(&prefix).map_while(move |(key, value)| {
            Some((std::str::from_utf8(key.strip_prefix(&prefix[..])?).ok()?, number_of(value)))
        })
    }

    /// The first row that the history lacks; `None` if it is switched off.
    pub(crate) fn history_cursor(&self) -> Option<u64> {
        self.log.get(&cursor_key(&reader_name(EMBEDDED_STORE_SINK_NAME))).map(number_of)
    }

    /// Returns a sink's cursor. A new sink starts at the first row that is not in a CSV file yet.
    pub(crate) fn open_sink(&mut self, sink: &str) -> Result<u64, Error> {
        let stored = self.sink_cursors().find(|(name, _)| *name == sink).map(|(_, cursor)| cursor);
        let cursor = stored.unwrap_or_else(|| self.first_unexported_row());
        self.store_reader_cursor(&reader_name(sink), cursor, KeyValueBatch::default())?;
        Ok(cursor)
    }

    /// Stores that a sink has the rows below `next`.
    pub(crate) fn store_sink_cursor(&mut self, sink: &str, next: u64) -> Result<(), Error> {
        let before = self.first_row_needed_in_replica(self.first_unexported_row());
        self.store_reader_cursor(&reader_name(sink), next, KeyValueBatch::default())?;
        self.trim_replica_if_start_advanced(before)
    }

    /// Deletes the cursors of the sinks that `is_removed` selects.
    pub(crate) fn remove_sinks(&mut self, is_removed: impl Fn(&str) -> bool) -> Result<(), Error> {
        let before = self.first_row_needed_in_replica(self.first_unexported_row());
        let mut batch = KeyValueBatch::default();
        for (sink, cursor) in self.sink_cursors().filter(|(sink, _)| is_removed(sink)) {
            let undelivered = self.log.next_row_number().saturating_sub(cursor);
            tracing::warn!(sink, undelivered, "cdr: a sink is no longer configured; deleting its cursor");
            batch.delete(cursor_key(&reader_name(sink)));
        }
        self.write_batch(batch)?;
        self.trim_replica_if_start_advanced(before)
    }

    /// The first row whose events are not replicated yet; `None` while no events are recorded.
    pub(crate) fn event_cursor(&self) -> Option<u64> {
        self.log.get(&cursor_key(EVENTS_READER_NAME)).map(number_of)
    }

    /// Stores or deletes the [`OutboxState::event_cursor`].
    pub(crate) fn set_event_cursor(&mut self, cursor: Option<u64>) -> Result<(), Error> {
        let before = self.first_row_needed_in_replica(self.first_unexported_row());
        let mut batch = KeyValueBatch::default();
        if let Some(next) = cursor {
            self.store_reader_cursor(EVENTS_READER_NAME, next, batch)?;
        } else {
            batch.delete(cursor_key(EVENTS_READER_NAME));
            self.write_batch(batch)?;
        }
        self.trim_replica_if_start_advanced(before)
    }

    /// The first finished row that belongs in the replica when the CSV export's cursor is at `exported`.
    pub(crate) fn first_row_needed_in_replica(&self, exported: u64) -> u64 {
        let others = [self.event_cursor(), self.ledger_cursor(), self.log.first_unmirrored_row()].into_iter().flatten();
        let slowest = self.sink_cursors().map(|(_, cursor)| cursor).chain(others).fold(exported, u64::min);
        slowest.max(exported.saturating_sub(self.sink_backlog_limit))
    }

    /// The change that tells the replica which of its rows are exported, if any are.
    pub(crate) fn export_cursor_op_for_replica(&self, exported: u64) -> Option<KeyValueOp> {
        let holds_exported = self.first_row_needed_in_replica(exported) < exported;
        holds_exported.then(|| KeyValueOp::Put(REPLICA_EXPORT_CURSOR_KEY.to_vec(), exported.to_be_bytes().to_vec()))
    }

    /// The changes that update the replica when the CSV export's cursor moves to `exported`.
    pub(crate) fn replica_changes_for_export(&self, exported: u64) -> KeyValueBatch {
        let first = self.first_row_needed_in_replica(exported);
        let mut batch = KeyValueBatch::default();
        batch.delete_range(row_key(0), row_key(first));
        self.forget_unmirrored_files_below(first, &mut batch);
        batch.0.extend(self.export_cursor_op_for_replica(exported));
        batch
    }

    /// Removes rows from the replica if it no longer has to start at row `before`.
    pub(super) fn trim_replica_if_start_advanced(&mut self, before: u64) -> Result<(), Error> {
        let exported = self.first_unexported_row();
        if self.first_row_needed_in_replica(exported) > before {
            self.write_batch(self.replica_changes_for_export(exported))
        } else {
            Ok(())
        }
    }

    /// The number of rows that a sink or the ledger still needs, and that are not in a replica.
    pub(crate) fn unreplicated_backlog(&self) -> u64 {
        let Some(slowest) = self.sink_cursors().map(|(_, cursor)| cursor).chain(self.ledger_cursor()).min() else {
            return 0;
        };
        if !self.backlog.is_replica_following() {
            return self.log.next_row_number().saturating_sub(slowest);
        }
        self.count_rows_beyond_replica(slowest)
    }

    /// The number of rows from `cursor` on that exist only on this node's disk, because they exceed the limit of the
    /// replica. Zero on a node without peers.
    pub(crate) fn count_rows_beyond_replica(&self, cursor: u64) -> u64 {
        if self.backlog.expects_replica() {
            self.first_row_needed_in_replica(self.first_unexported_row()).saturating_sub(cursor)
        } else {
            0
        }
    }
}
