//! Disk handling for the log: group syncs, space preallocation and removal of obsolete segments.

use super::Outbox;
use super::files::ExportThrottle;
use crate::error::{Error, storage_error};
use crate::folder::SegmentFile;
use crate::log::{SEGMENT_HEADER, SegmentInfo};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// With less free space the disk counts as full, because CSV files could not be written.
const MIN_FREE_BYTES: u64 = 8 << 20;
/// Extra preallocation per segment, enough for a few seconds on a busy node.
const EXTRA_PREALLOC_BYTES: u64 = 4 << 20;
/// The size of the chunks in which unsynced entries are copied into a new segment.
const SEGMENT_COPY_CHUNK_BYTES: usize = 256 << 10;

impl Outbox {
    /// Waits until an entry is unsynced, or the heartbeat is due within `lead`.
    pub(crate) async fn wait_for_unsynced_entry(&self, lead: Duration) {
        let due_ms = (self.last_heartbeat_s.load(Ordering::Relaxed) + 1) * 1_000;
        let pause = Duration::from_millis(due_ms.saturating_sub(self.steady_wall_time().0)).saturating_sub(lead);
        let is_synced = || {
            let state = self.lock_state();
            state.log.first_unsynced_entry() >= state.log.next_entry_number()
        };
        let written = async {
            while is_synced() {
                self.write_signals.sync.notified().await;
            }
        };
        let _ = tokio::time::timeout(pause, written).await;
    }

    /// The group sync. After a disk error, it retries once per second.
    pub(crate) fn run_group_sync(&self) -> Result<(), Error> {
        let is_behind = self.lock_state().log.has_no_writable_segment();
        let is_due = self.last_heartbeat_s.load(Ordering::Relaxed) != self.steady_wall_time().0 / 1_000;
        if is_due || !is_behind { self.sync_with_heartbeat() } else { Ok(()) }
    }

    /// Syncs everything, and writes a heartbeat once per second. After a machine crash, calls are charged up to the
    /// last heartbeat.
    pub(crate) fn sync_with_heartbeat(&self) -> Result<(), Error> {
        let now = self.steady_wall_time();
        let was_behind = self.lock_state().log.has_no_writable_segment();
        if self.last_heartbeat_s.swap(now.0 / 1_000, Ordering::Relaxed) != now.0 / 1_000 {
            self.check_free_space();
            self.lock_state().write_heartbeat(now)?;
        }
        self.sync_written_entries()?;
        if was_behind {
            self.check_free_space();
        }
        Ok(())
    }

    /// Syncs everything written so far. Syncs run one at a time, and each serves all waiting callers.
    ///
    /// A second concurrent sync would wait for the first while locking the file's last page, which the next change is
    /// written to.
    pub(crate) fn sync_written_entries(&self) -> Result<(), Error> {
        let wanted = self.lock_state().log.next_entry_number();
        let _one_at_a_time = self.sync_lock.lock();
        self.writer.write_pending();
        let (file, next) = {
            let state = self.lock_state();
            if state.log.first_unsynced_entry() >= wanted && !state.log.has_no_writable_segment() {
                return Ok(());
            }
            (state.log.active_file(), state.log.first_unwritten_entry())
        };
        match file {
            Some(file) => self.sync_active_file(&file, next),
            None => self.begin_segment(true),
        }
    }

    /// Syncs `file`, which contains the entries below `next`.
    fn sync_active_file(&self, file: &SegmentFile, next: u64) -> Result<(), Error> {
        let forced = file.sync_data();
        let mut state = self.lock_state();
        match forced {
            Ok(()) => state.log.note_synced(next),
            Err(error) => {
                state.log.on_write_failure(&error);
                return Err(storage_error(error));
            }
        }
        Ok(())
    }

    /// Creates this process's first segment. With a nearly full disk the node still starts, but rejects calls.
    pub(crate) fn begin_first_segment(&self) -> Result<(), Error> {
        let _one_at_a_time = self.sync_lock.lock();
        self.begin_segment(true).or_else(|_| self.begin_segment(false))
    }

    /// Creates a segment that starts with all unsynced entries. The caller must hold `forcing`.
    fn begin_segment(&self, keeps_room: bool) -> Result<(), Error> {
        let (number, space_bytes) = {
            let mut state = self.lock_state();
            let (number, soon) = state.log.allocate_segment_number();
            (number, state.needed_free_bytes() + soon + EXTRA_PREALLOC_BYTES)
        };
        let space_bytes = if keeps_room { space_bytes } else { 0 };
        let file = self.segment_directory().create_segment(number, space_bytes).map_err(storage_error)?;
        let begun = self
            .fill_and_activate_segment(number, &file, space_bytes)
            .and_then(|next| self.sync_active_file(&file, next));
        if begun.is_err() {
            self.lock_state().log.abandon_segment(number);
            if self.segment_directory().remove(number).is_ok() {
                self.lock_state().log.forget_segment(number);
            }
        }
        begun
    }

    /// Writes the unsynced entries and makes the segment active. Returns the number of the entry after them.
    fn fill_and_activate_segment(&self, number: u64, file: &SegmentFile, space_bytes: u64) -> Result<u64, Error> {
        let _no_other_write = self.writer.pause_writes();
        let mut next = self.lock_state().log.first_unsynced_entry();
        let wanted = self.lock_state().log.next_entry_number();
        let mut bytes = SEGMENT_HEADER.len();
        file.append_bytes(SEGMENT_HEADER).map_err(storage_error)?;
        while next < wanted {
            let (piece, behind) = self.lock_state().log.read_unsynced_entries(next, SEGMENT_COPY_CHUNK_BYTES);
            file.append_bytes(&piece).map_err(storage_error)?;
            bytes += piece.len();
            next = behind;
        }
        let mut state = self.lock_state();
        state.log.activate_segment(number, file.clone(), SegmentInfo::new(bytes as u64, space_bytes), next);
        state.start_writing();
        Ok(next)
    }

    /// Checks that there is space for the final CDRs of all established calls.
    pub(crate) fn check_free_space(&self) {
        let found = self.reserve_disk_space();
        let had = self.has_room.swap(found.is_ok(), Ordering::Relaxed);
        match found {
            Err(error) if had => tracing::error!(
                %error,
                "cdr: the disk is almost full; rejecting new calls, so that the remaining space can hold the CDRs of active calls"
            ),
            Ok(()) if !had => tracing::info!("cdr: disk space is available again"),
            Ok(()) | Err(_) => {}
        }
    }

    /// Preallocates space for mandatory writes, and checks that there is free space for CSV files.
    fn reserve_disk_space(&self) -> Result<(), Error> {
        if self.segment_directory().free_bytes().map_err(storage_error)? < MIN_FREE_BYTES {
            return Err(storage_error("the disk is full"));
        }
        let (file, last, wanted) = {
            let state = self.lock_state();
            (state.log.active_file(), state.log.last_segment(), state.needed_free_bytes())
        };
        let (Some(file), Some((number, segment))) = (file, last) else { return Ok(()) };
        if segment.preallocated_bytes >= segment.bytes + wanted {
            return Ok(());
        }
        // Outside the lock, which every change needs. Concurrent writes use the same preallocated space.
        file.preallocate(segment.bytes, wanted + EXTRA_PREALLOC_BYTES).map_err(storage_error)?;
        self.lock_state().log.note_preallocated(number, segment.bytes + wanted + EXTRA_PREALLOC_BYTES);
        Ok(())
    }

    /// Removes obsolete segments. Failures are retried next time.
    pub(crate) fn remove_obsolete_segments(&self, pace: &mut ExportThrottle) {
        if let Err(error) = self.rotate_and_remove_segments(pace) {
            tracing::error!(%error, "cdr: failed to delete old segments of the CDR log; retrying");
        }
    }

    fn rotate_and_remove_segments(&self, pace: &mut ExportThrottle) -> Result<(), Error> {
        let is_long = self.lock_state().log.is_active_segment_full();
        // Continue even if rotation fails on a full disk, because the segments removed below may be what fills it.
        let begun = if is_long { self.begin_next_segment() } else { Ok(()) };
        while self.has_room.load(Ordering::Relaxed) && self.lock_state().log.copy_next_table_range()? {
            self.writer.write_pending();
            pace.sleep_for_work_done();
        }
        self.sync_written_entries()?;
        let passed = self.lock_state().log.list_obsolete_segments();
        for number in passed {
            self.segment_directory().remove(number).map_err(storage_error)?;
            self.lock_state().log.forget_segment(number);
        }
        begun
    }

    /// Starts a new log segment and makes it the active one.
    fn begin_next_segment(&self) -> Result<(), Error> {
        // This also bounds the history kept in the table.
        self.forget_expired_takeovers(supervise::now().wall)?;
        let _one_at_a_time = self.sync_lock.lock();
        self.begin_segment(true)
    }
}

#[cfg(test)]
impl Outbox {
    /// Makes all disk writes fail until the returned closure is called.
    pub(crate) fn break_disk(&self) -> impl Fn() + use<> {
        use crate::folder::SegmentDir;
        let SegmentDir::Disk(folder) = self.segment_directory() else { panic!("it is in memory") };
        let full = std::fs::File::open("/dev/full").expect("there");
        self.writer.write_pending();
        self.lock_state().log.redirect_writes_to(SegmentFile::Disk(std::sync::Arc::new(full)));
        let away = folder.with_extension("away");
        let folder = folder.clone();
        std::fs::rename(&folder, &away).expect("renamed");
        move || std::fs::rename(&away, &folder).expect("renamed")
    }
}
