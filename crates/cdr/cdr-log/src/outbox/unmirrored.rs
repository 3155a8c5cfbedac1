//! Protects a CSV file from the time when it is written until it has a [mirror](crate::mirror).
//!
//! Meanwhile the replica keeps the file's rows and its description. The node that inherits the replica writes the same
//! file again for the mirror, so the CDR feed has every row once, and its cursors stay valid.

use super::MirroredFiles;
use super::replicas::ReplicaInfo;
use super::sinks::REPLICA_EXPORT_CURSOR_KEY;
use super::{Outbox, OutboxState};
use crate::csv_file;
use crate::error::{Error, storage_error};
use crate::finished_row::FinishedRow;
use crate::mirror::CsvMirrors;
use crate::op::{KeyValueBatch, copied_key, file_key, file_number, row_key, row_number};
use placement::NodeId;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The rows that are read under the log's lock at a time.
const UNMIRRORED_READ_PAGE_ROWS: usize = 512;

/// The value of a [`file_key`].
#[derive(Serialize, Deserialize)]
struct UnmirroredFileInfo {
    series: String,
    id: String,
    /// The number after the file's last row.
    end: u64,
}

fn parse_file_info((key, value): (&[u8], &[u8])) -> Option<(u64, UnmirroredFileInfo)> {
    Some((file_number(key)?, postcard::from_bytes(value).ok()?))
}

impl OutboxState {
    /// Keeps the rows of a new file in the replica, unless it needs no mirror or has one already.
    pub(super) fn keep_rows_until_mirrored(&mut self, name: &str, rows: Range<u64>) -> Result<(), Error> {
        let mut batch = KeyValueBatch::default();
        let mirrored = if self.backlog.expects_replica() { self.mirrored.as_ref() } else { None };
        match mirrored.zip(csv_file::id(name)) {
            Some((MirroredFiles { series, newest_id }, id)) if id > *newest_id => {
                let file = UnmirroredFileInfo { series: series.clone(), id, end: rows.end };
                batch.put(file_key(rows.start), postcard::to_allocvec(&file).map_err(storage_error)?);
                // Together, or else the heir could both rebuild and export the rows.
                batch.put(REPLICA_EXPORT_CURSOR_KEY, rows.end.to_be_bytes());
            }
            Some(_) | None => self.forget_unmirrored_files_below(u64::MAX, &mut batch),
        }
        self.write_batch(batch)
    }

    /// Releases the rows of the files up to the one with the ID `newest`.
    pub(crate) fn note_csv_files_mirrored(&mut self, series: &str, newest: &str) -> Result<(), Error> {
        self.mirrored = Some(MirroredFiles { series: series.to_owned(), newest_id: newest.to_owned() });
        let waiting = self
            .log
            .table_entries_from(&file_key(0))
            .map_while(parse_file_info)
            .find(|(_, file)| file.id.as_str() > newest);
        let before = self.first_row_needed_in_replica(self.first_unexported_row());
        let mut batch = KeyValueBatch::default();
        self.forget_unmirrored_files_below(waiting.map_or(u64::MAX, |(first, _)| first), &mut batch);
        self.write_batch(batch)?;
        self.trim_replica_if_start_advanced(before)
    }

    /// Deletes the descriptions of the files that begin below a row.
    pub(super) fn forget_unmirrored_files_below(&self, below: u64, batch: &mut KeyValueBatch) {
        if self.log.first_unmirrored_row().is_some_and(|first| first < below) {
            batch.delete_range(file_key(0), file_key(below));
        }
    }
}

impl Outbox {
    /// Writes the unmirrored files of a removed node from its replica, into [`CsvMirrors::list_rebuilt_series`]. It
    /// must precede the takeover of the rows.
    pub(crate) fn rebuild_csv_files_from_replica(&self, node: NodeId, copy: &ReplicaInfo) -> Result<(), Error> {
        let files = Vec::from_iter(self.lock_state().iter_replica_rows(node, &file_key(0)).map_while(parse_file_info));
        let mirrors = CsvMirrors::new(&self.options.data_dir);
        for (first, file) in files {
            // With only a part of its rows, the file would have other offsets.
            let is_whole =
                copy.version.is_whole && self.lock_state().log.get(&copied_key(node, &row_key(first))).is_some();
            if is_whole {
                let path = mirrors.rebuilt_path(&file.series, &file.id).map_err(storage_error)?;
                csv_file::write_file(&path, &copy.origin, self.read_replica_rows_of_file(node, first..file.end).iter())
                    .map_err(storage_error)?;
            }
            let mut batch = KeyValueBatch::default();
            batch.delete(copied_key(node, &file_key(first)));
            self.lock_state().write_batch(batch)?;
        }
        Ok(())
    }

    /// The rows of a replica that its node has put into the file with this range.
    fn read_replica_rows_of_file(&self, node: NodeId, mut range: Range<u64>) -> Vec<FinishedRow> {
        let mut rows = Vec::new();
        loop {
            let within = |(key, value): (&[u8], &[u8])| {
                row_number(key).filter(|number| *number < range.end).map(|number| (number, value.to_vec()))
            };
            let page = Vec::from_iter(
                self.lock_state()
                    .iter_replica_rows(node, &row_key(range.start))
                    .map_while(within)
                    .take(UNMIRRORED_READ_PAGE_ROWS),
            );
            let Some((last, _)) = page.last() else { return rows };
            range.start = last + 1;
            let found = page.iter().filter_map(|(_, value)| FinishedRow::decode(value).ok());
            rows.extend(found.filter(|found| !found.row.extension.is_exported));
        }
    }
}
