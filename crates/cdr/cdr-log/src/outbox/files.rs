//! Exports finished rows to CSV files. This is the log's first reader.

use super::reader::ReaderCursor;
use super::{Outbox, OutboxState};
use crate::csv_file;
use crate::error::{Error, storage_error};
use crate::finished_row::{FinishedRow, OriginNode};
use crate::log::CSV_READER_NAME;
use crate::op::{KeyValueBatch, row_key};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum rows per file.
pub(crate) const MAX_CSV_FILE_ROWS: usize = 50_000;
const PENDING_CSV_FILE_KEY: &[u8] = b"f";
/// The number of rows exported between pauses; see [`ExportThrottle`].
const EXPORT_ROWS_PER_PAUSE: u32 = 128;
const EXPORT_PAUSE_FACTOR: u32 = 9;
const MAX_EXPORT_PAUSE: Duration = Duration::from_millis(10);

/// Export progress.
pub(crate) struct ExportProgress {
    reader: ReaderCursor,
    /// The timestamp in the newest file's name.
    newest: String,
}

impl Default for ExportProgress {
    fn default() -> Self {
        Self { reader: ReaderCursor::starting_at(0), newest: String::new() }
    }
}

impl ExportProgress {
    /// The timestamp for the next file name. It never goes backwards, even if the clock does, because a consumer
    /// reading files in order would miss a file with an earlier timestamp.
    fn next_file_timestamp(&mut self) -> &str {
        let now = csv_file::file_timestamp(&crate::csv_row::time_text(supervise::now().wall));
        if now > self.newest {
            self.newest = now;
        }
        &self.newest
    }
}

impl Outbox {
    /// Resumes after the last file. A file interrupted by a crash counts as complete if it was already renamed.
    pub(crate) fn resume_after_last_file(&self) -> Result<(), Error> {
        let mut files = self.export_progress.lock();
        files.newest = csv_file::remove_unfinished(&self.csv_directory()).map_err(storage_error)?;
        self.mark_completed_file_exported()?;
        files.reader = ReaderCursor::starting_at(self.lock_state().first_unexported_row());
        Ok(())
    }

    /// Marks the rows of the last CSV file as exported, if the file was completed (renamed) just before a failure
    /// prevented that.
    fn mark_completed_file_exported(&self) -> Result<(), Error> {
        let intent = self.lock_state().log.get(PENDING_CSV_FILE_KEY).map(<[u8]>::to_vec);
        let Some(intent) = intent else { return Ok(()) };
        let (first, last, name): (u64, u64, String) = postcard::from_bytes(&intent).map_err(storage_error)?;
        if self.csv_directory().join(&name).exists() {
            csv_file::sync_folder(&self.csv_directory()).map_err(storage_error)?;
            self.lock_state().mark_rows_exported(first..last + 1, Some(&name))?;
        }
        Ok(())
    }

    /// Exports every finished row that is replicated or whose wait has timed out, at the given pace. Returns the row
    /// count.
    pub(crate) fn export_finished_rows(&self, pace: ExportThrottle) -> Result<u64, Error> {
        self.export_visible_rows(true, pace)
    }

    /// Exports all finished rows, replicated or not.
    pub(crate) fn export_all(&self, pace: ExportThrottle) -> Result<u64, Error> {
        self.export_visible_rows(false, pace)
    }

    fn export_visible_rows(&self, waits: bool, mut pace: ExportThrottle) -> Result<u64, Error> {
        let mut files = self.export_progress.lock();
        if let Err(error) = self.write_undecided_calls_file() {
            tracing::warn!(%error, "cdr: failed to list the undecided CDRs in their file; the log still has them");
        }
        self.mark_completed_file_exported()?;
        files.reader.skip_to(self.lock_state().first_unexported_row());
        // Leave rows that arrive during the export to the next one, or this one would never end.
        let mut bound = self.sync_and_get_readable_row_limit(waits)?;
        let (confirmed, is_disowned) = {
            let state = self.lock_state();
            if waits {
                bound = state.limit_export_to_posted_rows(bound, supervise::now().mono);
            }
            // Read once, so a row confirmed during the export still counts as unreplicated.
            (state.backlog.first_unreplicated_row(), state.is_disowned)
        };
        if is_disowned {
            files.reader.skip_to(confirmed);
        }
        let mut written = 0;
        loop {
            let mut reader = files.reader.clone();
            let Some(batch) = self.read_rows_for_next_file(&mut reader, bound, &mut pace)? else { return Ok(written) };
            if written > 0 {
                // Free segments after each file of a long export; the disk may need the space.
                self.remove_obsolete_segments(&mut pace);
            }
            let first = batch.first;
            let last = batch.last;
            let rows = batch.rows.len() as u64;
            let name = if rows > 0 { Some(self.write_csv_file(&mut files, &batch, &mut pace)?) } else { None };
            if last >= confirmed {
                let lacking = (last + 1 - confirmed.max(first)).min(rows);
                metrics::counter!("tandem_cdr_unreplicated_total").increment(lacking);
            }
            self.lock_state().mark_rows_exported(first..reader.next_row_number(), name.as_deref())?;
            files.reader = reader;
            written += rows;
        }
    }

    /// Returns the file's name.
    fn write_csv_file(
        &self,
        files: &mut ExportProgress,
        batch: &CsvFileRows,
        pace: &mut ExportThrottle,
    ) -> Result<String, Error> {
        let name = csv_file::name(&self.options.node, files.next_file_timestamp(), batch.first);
        let mut intent = KeyValueBatch::default();
        intent.put(
            PENDING_CSV_FILE_KEY,
            postcard::to_allocvec(&(batch.first, batch.last, &name)).map_err(storage_error)?,
        );
        self.lock_state().write_batch(intent)?;
        self.sync_written_entries()?;
        std::fs::create_dir_all(self.csv_directory()).map_err(storage_error)?;
        let rows = batch.rows.iter().map(Arc::as_ref).inspect(|_| pace.count_row());
        let own = OriginNode { node: (*self.options.node).into(), site: (*self.options.site).into() };
        csv_file::write_file(&self.csv_directory().join(&name), &own, rows).map_err(storage_error)?;
        if let Some(id) = csv_file::id(&name) {
            // A standalone node has no receiver.
            let _ = self.new_files.send(id);
        }
        Ok(name)
    }

    /// Reads the next file's rows below `bound`; `None` if there are none. Unreadable rows are quarantined.
    fn read_rows_for_next_file(
        &self,
        reader: &mut ReaderCursor,
        bound: u64,
        pace: &mut ExportThrottle,
    ) -> Result<Option<CsvFileRows>, Error> {
        let mut rows = None::<CsvFileRows>;
        let mut strange = Vec::new();
        self.read_finished_rows(reader, bound, |row| {
            let number = row.number;
            let rows = rows.get_or_insert_with(|| CsvFileRows { first: number, last: number, rows: Vec::new() });
            if rows.rows.len() == MAX_CSV_FILE_ROWS {
                return false;
            }
            rows.last = number;
            pace.count_row();
            match row.decode() {
                Ok(found) if found.row.extension.is_exported => {}
                Ok(found) => rows.rows.push(Arc::clone(found)),
                Err(error) => strange.push((number, row.bytes.clone(), error.to_string())),
            }
            true
        })?;
        for (number, value, error) in strange {
            self.lock_state().set_aside_unreadable_value(&row_key(number), &value, &error)?;
        }
        Ok(rows)
    }
}

impl OutboxState {
    /// Marks rows as exported, into the named file if they needed one, and removes those that no sink needs from the
    /// replica.
    fn mark_rows_exported(&mut self, rows: Range<u64>, file: Option<&str>) -> Result<(), Error> {
        let next = rows.end;
        if let Some(name) = file {
            self.keep_rows_until_mirrored(name, rows)?;
        }
        let mut batch = self.replica_changes_for_export(next);
        batch.delete(PENDING_CSV_FILE_KEY);
        self.store_reader_cursor(CSV_READER_NAME, next, batch)
    }
}

/// The rows of one file and their range of numbers.
struct CsvFileRows {
    first: u64,
    last: u64,
    rows: Vec<Arc<FinishedRow>>,
}

/// Limits the export's CPU use. Thousands of rows at once would delay calls long enough to cause retransmissions.
pub(crate) struct ExportThrottle {
    is_throttled: bool,
    rows: u32,
    since: Instant,
}

impl ExportThrottle {
    /// An export pace without pauses, used when the node has no calls left that the export could delay.
    pub(crate) fn unthrottled() -> Self {
        Self { is_throttled: false, rows: 0, since: Instant::now() }
    }

    /// The normal pace: the export processes [`EXPORT_ROWS_PER_PAUSE`] rows, then sleeps [`EXPORT_PAUSE_FACTOR`] times
    /// as long. This uses a tenth of a core, which a node at 80% of peak load can spare.
    pub(crate) fn throttled() -> Self {
        Self { is_throttled: true, ..Self::unthrottled() }
    }

    pub(super) fn count_row(&mut self) {
        self.rows += 1;
        if self.rows.is_multiple_of(EXPORT_ROWS_PER_PAUSE) {
            self.sleep_for_work_done();
        }
    }

    /// Sleeps in proportion to the work done since the last pause.
    pub(crate) fn sleep_for_work_done(&mut self) {
        if self.is_throttled {
            std::thread::sleep((self.since.elapsed() * EXPORT_PAUSE_FACTOR).min(MAX_EXPORT_PAUSE));
            self.since = Instant::now();
        }
    }
}

#[cfg(test)]
impl Outbox {
    /// Simulates an export that crashes just after renaming its file.
    pub(crate) fn simulate_crash_after_file_rename(&self) -> Result<(), Error> {
        let mut pace = ExportThrottle::unthrottled();
        let mut files = self.export_progress.lock();
        self.writer.write_pending();
        let mut reader = files.reader.clone();
        let Some(batch) = self.read_rows_for_next_file(&mut reader, u64::MAX, &mut pace)? else { return Ok(()) };
        self.write_csv_file(&mut files, &batch, &mut pace).map(drop)
    }

    /// Appends a row that no version can read.
    pub(crate) fn append_unreadable_row(&self) -> Result<(), Error> {
        let mut state = self.lock_state();
        let mut batch = KeyValueBatch::default();
        batch.put(row_key(state.log.next_row_number()), [0xff; 3]);
        state.write_batch(batch)
    }
}
