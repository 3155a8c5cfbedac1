//! The outbox, a node's store of CDRs that are not yet exported. It manages the lifecycle of their rows under one lock.
//!
//! An open row is written before the call's 200 is sent, and is replaced atomically by a finished row. The mapping from
//! calls to open row numbers exists only in memory.

mod disk;
pub(crate) mod files;
pub(crate) mod ledger_reader;
pub(crate) mod migration;
pub(crate) mod orphans;
pub(crate) mod owner;
pub(crate) mod reader;
mod recovery;
pub(crate) mod replicas;
pub(crate) mod sinks;
mod teardowns;
mod undecided;
mod unmirrored;
pub(crate) mod writer;

use super::Options;
use super::backlog::ReplicationBacklog;
use super::folder::SegmentDir;
use super::log::{CSV_READER_NAME, Log, changes_of_entry};
use super::op::{KeyValueBatch, open_key, open_number, row_key};
use crate::error::{Error, storage_error};
use crate::finished_row::{FinishedRow, encode_own_row};
use call_record::CallId;
use call_record::{CdrRow, EndedBy};
use files::ExportProgress;
use ledger_reader::PostedRows;
use orphans::{OrphanedRowsByCall, TakenOverCalls, note_taken};
use owner::OutboxOwnership;
use parking_lot::{Mutex, MutexGuard};
use primitives::clock::{Now, Wall};
use recovery::RecoveryProgress;
use replicas::ReplicaIndex;
use rustc_hash::{FxHashMap, FxHashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use writer::{SegmentWriter, WriterState};

/// The tolerated difference between the wall clock and [`Outbox::steady_wall_time`], in milliseconds. A crash adds it
/// to the billed time.
const MAX_WALL_CLOCK_DRIFT_MS: u64 = 20;
const HEARTBEAT_KEY: &[u8] = b"h";
/// The disk space reserved for each established call's final CDR. `BASE_DISK_RESERVE_BYTES` covers all other writes
/// while those calls end.
const DISK_RESERVE_PER_CALL_BYTES: u64 = 1 << 10;
const BASE_DISK_RESERVE_BYTES: u64 = 1 << 20;

/// A node's store of CDRs that are not yet exported.
pub(crate) struct Outbox {
    pub(crate) options: Options,
    disk: SegmentDir,
    state: Arc<Mutex<OutboxState>>,
    pub(crate) writer: Arc<SegmentWriter>,
    /// Serialises syncs and segment creation. Never acquire it while holding `state`.
    pub(super) sync_lock: Mutex<()>,
    /// The progress of the CSV export. This lock is held while files are written.
    pub(super) export_progress: Mutex<ExportProgress>,
    /// Announces the ID of each new CSV file.
    pub(super) new_files: tokio::sync::broadcast::Sender<String>,
    /// Whether there is space for every established call's final CDR and for CSV files.
    pub(super) has_room: AtomicBool,
    /// Whether some log entries exist only in memory because disk writes fail.
    is_failing: Arc<AtomicBool>,
    /// Whether the current sync, or else the last one, is overdue.
    pub(crate) is_stalled: AtomicBool,
    /// Whether this node is unable to merge its observations with the other nodes.
    pub(crate) is_cut_off: AtomicBool,
    opened: Now,
    /// When this process last wrote its heartbeat to the log, in seconds.
    pub(super) last_heartbeat_s: AtomicU64,
    pub(crate) write_signals: Arc<WriteSignals>,
}

/// Wakes the tasks that rest while nothing is written to the log.
#[derive(Default)]
pub(crate) struct WriteSignals {
    pub(crate) sync: Notify,
    pub(crate) replication: Notify,
}

/// How far another node has mirrored this node's CSV files.
struct MirroredFiles {
    series: String,
    newest_id: String,
}

/// The outbox's mutable state.
pub(crate) struct OutboxState {
    pub(crate) log: Log,
    /// The replication backlog.
    pub(crate) backlog: ReplicationBacklog,
    /// The open CDR rows of the calls that this process carries.
    open: OpenRowIndex,
    /// The final CDR rows that are not finalised until the call's standbys confirm the end of the call.
    pub(crate) deferred: FxHashMap<CallId, Box<CdrRow>>,
    /// The provisional CDR rows of calls that this process no longer handles, such as calls interrupted by a crash.
    pub(crate) orphans: OrphanedRowsByCall,
    /// The calls whose observations this node is merging right now.
    pub(crate) merging: FxHashSet<CallId>,
    /// Calls that this process has taken over and still has.
    pub(crate) taken_over_calls: TakenOverCalls,
    /// Replicas of other nodes' rows.
    pub(crate) replicas: ReplicaIndex,
    /// The node and cluster that own the outbox.
    pub(crate) ownership: OutboxOwnership,
    /// The progress of recovering the CDRs that this node wrote before it restarted.
    pub(crate) recovery: RecoveryProgress,
    /// Which finished rows are posted to the ledger.
    pub(crate) posted_rows: PostedRows,
    /// Whether this node was permanently removed from the cluster. The node that holds its replica then exports the
    /// replicated CDR rows.
    pub(crate) is_disowned: bool,
    /// The most exported rows that stay in the replica for sinks that are behind.
    pub(crate) sink_backlog_limit: u64,
    /// `None` if nothing mirrors this node's CSV files.
    mirrored: Option<MirroredFiles>,
    /// The teardowns that earlier processes have left.
    left_teardowns: Vec<Vec<u8>>,
    writer: WriterState,
    write_signals: Arc<WriteSignals>,
}

/// An index of the provisional CDR rows of active calls. It has one entry per call and per transfer, so its size is
/// bounded by the number of calls on the node.
#[derive(Default)]
struct OpenRowIndex {
    last: u64,
    rows: FxHashMap<OpenRowId, OpenRow>,
}

/// Identifies an open row: the call, and [`FINAL_ROW_SENTINEL`] for its last row or the attempt number for any other.
pub(crate) type OpenRowId = (CallId, u32);

/// The value that identifies a call's final row in a `OpenRowId`. It cannot clash with attempt numbers, which start at
/// 1.
const FINAL_ROW_SENTINEL: u32 = 0;
/// Maximum open legs of a call besides its last one; a call is not transferred more often than this.
const MAX_OPEN_LEGS_PER_CALL: u32 = 64;

/// The index entry of an open row.
#[derive(Clone, Copy)]
struct OpenRow {
    number: u64,
    attempt: u32,
    is_answered: bool,
}

impl OpenRowIndex {
    /// Returns the row's index entry, allocating one if needed.
    fn entry_for_row(&mut self, name: OpenRowId) -> &mut OpenRow {
        let last = &mut self.last;
        self.rows.entry(name).or_insert_with(|| {
            *last += 1;
            OpenRow { number: *last, attempt: 0, is_answered: false }
        })
    }
}

impl Outbox {
    pub(crate) fn open(options: Options) -> Result<Self, Error> {
        std::fs::create_dir_all(options.data_dir.join("cdr")).map_err(storage_error)?;
        let folder = options.data_dir.join("outbox");
        let disk = match &options.memory {
            Some(memory) => SegmentDir::Memory(memory.clone()),
            None => SegmentDir::open(folder.join("log")).map_err(storage_error)?,
        };
        let is_failing = Arc::new(AtomicBool::new(false));
        let log = Log::open(&disk, Arc::clone(&is_failing))?;
        let state = OutboxState::new(log, ReplicationBacklog::new(options.is_standalone), WriterState::new(&disk));
        let write_signals = Arc::clone(&state.write_signals);
        let state = Arc::new(Mutex::new(state));
        let outbox = Self {
            write_signals,
            writer: SegmentWriter::start_thread(Arc::clone(&state), &disk).map_err(storage_error)?,
            state,
            options,
            disk,
            sync_lock: Mutex::default(),
            export_progress: Mutex::default(),
            new_files: tokio::sync::broadcast::Sender::new(64),
            has_room: AtomicBool::new(true),
            is_failing,
            is_stalled: AtomicBool::new(false),
            is_cut_off: AtomicBool::new(false),
            opened: supervise::now(),
            last_heartbeat_s: AtomicU64::new(0),
        };
        outbox.begin_first_segment()?;
        if outbox.disk.may_block() {
            migration::migrate_legacy_outbox(&outbox, &folder)?;
        }
        outbox.lock_state().load_persisted_state()?;
        outbox.load_earlier_teardowns();
        outbox.resume_after_last_file()?;
        Ok(outbox)
    }

    /// Locks the state. Every call needs it, so never hold it during disk I/O. Never lock twice in one statement.
    pub(crate) fn lock_state(&self) -> MutexGuard<'_, OutboxState> {
        self.state.lock()
    }

    pub(crate) const fn segment_directory(&self) -> &SegmentDir {
        &self.disk
    }

    /// The time since this process opened the outbox.
    pub(crate) fn time_since_opening(&self) -> Duration {
        supervise::now().mono.since(self.opened.mono)
    }

    /// The wall time at startup plus the monotonic time since, which is unaffected by changes to the system clock. The
    /// duration of a call that was interrupted by a crash is computed from two such values.
    pub(crate) fn steady_wall_time(&self) -> Wall {
        Wall(self.opened.wall.0 + u64::try_from(self.time_since_opening().as_millis()).unwrap_or(0))
    }

    /// Whether the final CDRs of all established calls and of a new call can be stored.
    pub(crate) fn can_store_new_call(&self) -> bool {
        self.has_room.load(Ordering::Relaxed)
            && !self.is_failing.load(Ordering::Acquire)
            && !self.is_stalled.load(Ordering::Relaxed)
    }

    /// The directory of the CSV files.
    pub(crate) fn csv_directory(&self) -> PathBuf {
        self.options.data_dir.join("cdr")
    }

    /// The number that the next finished row will have.
    pub(crate) fn next_row_number(&self) -> u64 {
        self.lock_state().log.next_row_number()
    }

    /// The number of finished and deferred rows not yet exported.
    pub(crate) fn unexported_row_count(&self) -> u64 {
        let state = self.lock_state();
        state.log.unexported_row_count() + state.deferred.len() as u64
    }

    pub(crate) fn put_open_row(&self, row: &CdrRow) -> Result<(), Error> {
        self.put_open_row_with(KeyValueBatch::default(), row)
    }

    fn put_open_row_with(&self, mut batch: KeyValueBatch, row: &CdrRow) -> Result<(), Error> {
        let now = self.steady_wall_time();
        // The wall clock almost always agrees.
        let bytes = match now.0.abs_diff(row.ended.0) {
            0..MAX_WALL_CLOCK_DRIFT_MS => encode_own_row(row)?,
            _ if row.answered.is_none() => encode_own_row(row)?,
            _ => encode_own_row(&CdrRow { ended: now, ..row.clone() })?,
        };
        let mut state = self.lock_state();
        let place = state.open.entry_for_row(name_of(row));
        place.attempt = row.attempt;
        place.is_answered = row.answered.is_some();
        let key = open_key(place.number);
        batch.put(key, bytes);
        state.note_if_taken_over(&mut batch, row);
        state.write_batch(batch)
    }

    /// Stores a call's end time in its provisional CDR row without finalising the row, because another node may have
    /// taken over the call. Whichever node finalises the row uses this end time.
    pub(crate) fn store_provisional_end_time(&self, row: &CdrRow) -> Result<(), Error> {
        let mut state = self.lock_state();
        let Some(open) = state.open.rows.get(&name_of(row)).copied() else { return Ok(()) };
        let mut batch = KeyValueBatch::default();
        batch.put(open_key(open.number), encode_own_row(row)?);
        state.write_batch(batch)
    }

    /// Stores a finished row provisionally, because another node may write the same row; see
    /// [`crate::Handle::store_provisional_row`].
    pub(crate) fn store_provisional_row(&self, row: &CdrRow) -> Result<(), Error> {
        self.lock_state().store_provisional_row(row)
    }

    /// Stores a call's final row without finalising it yet; see [`crate::Handle::defer_final_row`].
    pub(crate) fn defer_final_row(&self, mut row: Box<CdrRow>) -> Result<(), Error> {
        let mut state = self.lock_state();
        row.extension.is_ended_under_lease = row.answered.is_some() && row.ended_by == EndedBy::Switch;
        let held = state.store_provisional_row(&row);
        state.deferred.insert(row.call, row);
        held
    }

    /// Closes a call's deferred final row; see [`crate::Handle::finalise_deferred_row`].
    pub(crate) fn finalise_deferred_row(&self, call: CallId) -> Result<(), Error> {
        let mut state = self.lock_state();
        let Some(row) = state.deferred.remove(&call) else { return Ok(()) };
        // The log has the row as an open one, which the next process would close in the same way.
        state.without_waking_writer(|state| state.close_row(&row))
    }

    pub(crate) fn put_closed_row(&self, row: &CdrRow) -> Result<(), Error> {
        self.lock_state().close_row(row)
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.writer.stop_thread();
    }
}

impl OpenRowIndex {
    /// After a failed attempt, builds the CDR row that becomes the call's final one if the process crashes now, because
    /// every call that has rows needs a final one. Returns `None` if the call already has a provisional row from being
    /// answered, or if `row` is itself final.
    fn build_fallback_final_row(&mut self, row: &CdrRow) -> Option<(u64, CdrRow)> {
        if row.is_final || row.answered.is_some() {
            return None;
        }
        let place = self.entry_for_row((row.call, FINAL_ROW_SENTINEL));
        if place.is_answered {
            return None;
        }
        place.attempt = place.attempt.max(row.attempt.saturating_add(1));
        let open = CdrRow {
            attempt: place.attempt,
            is_final: true,
            started: row.ended,
            ringing: None,
            answered: None,
            pdd_ms: None,
            egress_trunk: "".into(),
            egress_account: "".into(),
            egress_call_id: "".into(),
            ..row.clone()
        };
        Some((place.number, open))
    }
}

impl OutboxState {
    fn new(log: Log, backlog: ReplicationBacklog, writer: WriterState) -> Self {
        Self {
            log,
            backlog,
            open: OpenRowIndex::default(),
            deferred: FxHashMap::default(),
            orphans: OrphanedRowsByCall::default(),
            merging: FxHashSet::default(),
            taken_over_calls: TakenOverCalls::default(),
            replicas: ReplicaIndex::default(),
            ownership: OutboxOwnership::default(),
            recovery: RecoveryProgress::default(),
            posted_rows: PostedRows::default(),
            is_disowned: false,
            sink_backlog_limit: 0,
            mirrored: None,
            left_teardowns: Vec::new(),
            writer,
            write_signals: Arc::default(),
        }
    }

    /// Loads the state, other than open rows, left by earlier processes.
    fn load_persisted_state(&mut self) -> Result<(), Error> {
        self.replicas = ReplicaIndex::load_from_log(&self.log)?;
        self.ownership = OutboxOwnership::load_from_log(&self.log)?;
        self.recovery = RecoveryProgress::new(self.cdrs_complete_until()?);
        self.posted_rows = PostedRows::new(self.log.next_row_number());
        // Continue numbering after the open rows of earlier processes.
        self.open.last = self.log.last_key_before(b"p").and_then(open_number).unwrap_or(0);
        Ok(())
    }

    /// Applies changes atomically.
    pub(crate) fn write_batch(&mut self, batch: KeyValueBatch) -> Result<(), Error> {
        if batch.0.is_empty() {
            return Ok(());
        }
        self.write_signals.sync.notify_one();
        self.write_signals.replication.notify_one();
        self.write_batch_without_waking(batch)?;
        self.start_writing();
        Ok(())
    }

    /// As [`Self::write_batch`], for a caller that [syncs](Outbox::sync_written_entries) next, and so needs to wake no
    /// other task or thread.
    fn write_batch_without_waking(&mut self, batch: KeyValueBatch) -> Result<(), Error> {
        self.log.append_batch(batch, |entry, changes| self.backlog.add_entry(entry, changes))
    }

    /// Starts rebuilding the replica from the current rows and all later changes.
    pub(crate) fn begin_replica(&mut self) {
        self.backlog.begin_rebuild();
        // Rows that are not written yet cannot be read from the segments.
        for entry in self.log.unwritten_entries() {
            self.backlog.add_entry(entry, &changes_of_entry(entry));
        }
    }

    /// Stores a finished CDR row as an open one, so that it is not exported yet.
    fn store_provisional_row(&mut self, row: &CdrRow) -> Result<(), Error> {
        let mut batch = KeyValueBatch::default();
        let place = self.open.entry_for_row(name_of(row));
        place.attempt = row.attempt;
        place.is_answered = row.answered.is_some();
        batch.put(open_key(place.number), encode_own_row(row)?);
        if let Some((number, open)) = self.open.build_fallback_final_row(row) {
            batch.put(open_key(number), encode_own_row(&open)?);
        }
        self.note_if_taken_over(&mut batch, row);
        self.write_batch(batch)
    }

    /// Writes a finished CDR row, and deletes the provisional row that it replaces.
    fn close_row(&mut self, row: &CdrRow) -> Result<(), Error> {
        let mut batch = KeyValueBatch::default();
        let name = name_of(row);
        // A failed attempt has an open row only if it was held.
        let is_its = |open: &OpenRow| row.is_final || row.answered.is_some() || !open.is_answered;
        let open = self.open.rows.get(&name).copied().filter(is_its);
        if let Some(open) = open {
            batch.delete(open_key(open.number));
        }
        if let Some((number, open)) = self.open.build_fallback_final_row(row) {
            batch.put(open_key(number), encode_own_row(&open)?);
        }
        if row.is_final {
            self.delete_teardown(&mut batch, row.call);
            if self.orphans.contains_key(&row.call) {
                orphans::note_published(&mut batch, row.call);
            }
        }
        self.append_own_rows(batch, row)?;
        // Only after the write succeeds; on failure, the open row remains for the next process.
        if open.is_some() {
            self.open.rows.remove(&name);
        }
        Ok(())
    }

    /// If this process has taken over the call of `row`, adds a record of that to `batch`, which writes the row.
    fn note_if_taken_over(&mut self, batch: &mut KeyValueBatch, row: &CdrRow) {
        if row.takeovers > 0 {
            let now = supervise::now().wall;
            note_taken(batch, row, now);
            self.taken_over_calls.add_call(row.call, now);
        }
    }

    /// Whether this process has yet to close the call's final row.
    pub(crate) fn has_open_final_row(&self, call: CallId) -> bool {
        self.open.rows.contains_key(&(call, FINAL_ROW_SENTINEL))
    }

    /// Writes a finished row of this process's own call, together with `batch`.
    fn append_own_rows(&mut self, mut batch: KeyValueBatch, row: &CdrRow) -> Result<(), Error> {
        let number = self.log.next_row_number();
        batch.put(row_key(number), encode_own_row(row)?);
        // A call not answered on this node had no open row.
        self.note_if_taken_over(&mut batch, row);
        self.write_batch(batch)?;
        self.posted_rows.note_written_rows(number, 1, row.deal.is_some());
        Ok(())
    }

    /// Writes finished rows of calls from other processes, together with `batch`.
    pub(crate) fn append_foreign_rows(&mut self, mut batch: KeyValueBatch, rows: &[FinishedRow]) -> Result<(), Error> {
        let first = self.log.next_row_number();
        for (number, found) in (first..).zip(rows) {
            batch.put(row_key(number), found.encode()?);
            if found.row.takeovers > 0 {
                note_taken(&mut batch, &found.row, supervise::now().wall);
            }
        }
        self.write_batch(batch)?;
        self.posted_rows.note_foreign_rows(first, rows.len() as u64);
        Ok(())
    }

    /// The bytes of disk space that must stay reserved for the CDRs of established calls, even if the disk fills up.
    pub(crate) fn needed_free_bytes(&self) -> u64 {
        BASE_DISK_RESERVE_BYTES
            + self.open.rows.len() as u64 * DISK_RESERVE_PER_CALL_BYTES
            + self.log.table_bytes_to_copy()
    }

    /// The number of open and finished rows that belong in the replica.
    pub(crate) fn replicated_row_count(&self) -> u64 {
        let exported = self.first_unexported_row();
        (exported - self.first_row_needed_in_replica(exported))
            + self.log.unexported_row_count()
            + self.open.rows.len() as u64
    }

    /// Allocates keys for `count` open rows of calls that this process does not carry.
    pub(crate) fn allocate_open_row_keys(&mut self, count: usize) -> Vec<[u8; 9]> {
        let first = self.open.last + 1;
        self.open.last += count as u64;
        (first..=self.open.last).map(open_key).collect()
    }

    /// Removes a call's open rows from the index, so this process does not close them. Returns their keys.
    pub(crate) fn forget_open_rows(&mut self, call: CallId) -> Vec<[u8; 9]> {
        self.deferred.remove(&call);
        let rows =
            (FINAL_ROW_SENTINEL..=MAX_OPEN_LEGS_PER_CALL).filter_map(|attempt| self.open.rows.remove(&(call, attempt)));
        rows.map(|row| open_key(row.number)).collect()
    }

    /// Quarantines an unreadable value and logs the error.
    pub(crate) fn set_aside_unreadable_value(
        &mut self,
        key: &[u8],
        value: &[u8],
        why: &dyn std::fmt::Display,
    ) -> Result<(), Error> {
        tracing::error!(error = %why, "cdr: a stored CDR is unreadable; it is not exported, but stays in the CDR log for manual recovery");
        metrics::counter!("tandem_cdr_failed_total").increment(1);
        let mut batch = KeyValueBatch::default();
        batch.delete(key);
        batch.put([b"x", key].concat(), value);
        self.write_batch(batch)
    }

    /// Writes two times to the log: `wall` as a heartbeat that shows this process was alive, and the time up to which
    /// this disk has all of the node's CDRs. The second time can be later if the clock was set back since the previous
    /// process, because other nodes still hold that process's timestamps.
    pub(crate) fn write_heartbeat(&mut self, wall: Wall) -> Result<(), Error> {
        let known = if self.ownership.is_owner_known() { wall } else { wall.max(self.recovery.until) };
        let mut batch = KeyValueBatch::default();
        batch.put(HEARTBEAT_KEY, postcard::to_allocvec(&(wall.0, known.0)).map_err(storage_error)?);
        self.write_batch(batch)
    }

    /// The time up to which this disk has all CDRs, as written by [`Self::write_heartbeat`]. Earlier releases stored
    /// only the heartbeat, which is then used instead.
    fn cdrs_complete_until(&self) -> Result<Wall, Error> {
        let both = self.log.get(HEARTBEAT_KEY).and_then(|beat| postcard::from_bytes::<(u64, u64)>(beat).ok());
        both.map_or_else(|| self.last_heartbeat(), |(_, known)| Ok(Wall(known)))
    }

    /// The last time at which the previous process recorded that it was alive. It is used as the end time of the calls
    /// that its crash interrupted. If there is no such record, no further time is charged to those calls, because
    /// downtime must not be billed.
    pub(crate) fn last_heartbeat(&self) -> Result<Wall, Error> {
        self.log
            .get(HEARTBEAT_KEY)
            .map_or(Ok(Wall(0)), |beat| postcard::from_bytes(beat).map(Wall).map_err(storage_error))
    }

    /// The first finished row not yet exported.
    pub(crate) fn first_unexported_row(&self) -> u64 {
        self.log.reader_cursor(CSV_READER_NAME)
    }
}

/// The CDR reason for a call whose end was not observed because its process died.
const PROCESS_DIED_REASON: &str = "process_died";

/// Finalises the provisional CDR row of a call whose process died at about `last_alive`; returns `false` if the call
/// had already ended. The row stores its duration so far and when it was written, so the final duration never depends
/// on comparing two different clocks.
pub(crate) fn close_orphan(row: &mut CdrRow, last_alive: Wall) -> bool {
    match row.answered {
        _ if &*row.reason == PROCESS_DIED_REASON => return false,
        Some(_) if !row.reason.is_empty() => return false,
        // A held row already has its end time. One written by [`OpenRowIndex::build_fallback_final_row`] has neither an
        // egress leg nor a duration, and that of a ringing call has no status.
        None if !row.egress_call_id.is_empty() && row.sip_code != 0 || row.ended != row.started => return false,
        Some(answered) => {
            row.duration_ms += last_alive.0.saturating_sub(row.ended.0);
            row.ended = Wall(answered.0 + row.duration_ms);
        }
        None => {
            row.ended = last_alive.max(row.started);
            // Q.850 cause 41, temporary failure: the caller got no final response from us.
            row.duration_ms = 0;
            row.sip_code = 500;
            row.q850 = 41;
        }
    }
    row.ended_by = EndedBy::Switch;
    row.reason = PROCESS_DIED_REASON.into();
    true
}

pub(crate) fn name_of(row: &CdrRow) -> OpenRowId {
    (row.call, if row.is_final { FINAL_ROW_SENTINEL } else { row.attempt })
}
