//! Disk handling for the log: group syncs, space preallocation and removal of obsolete segments.

use super::Outbox;
use super::files::ExportThrottle;
use crate::error::{Error, failed};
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
    pub(crate) async fn await_unsynced(&self, lead: Duration) {
        let due_ms = (self.beaten.load(Ordering::Relaxed) + 1) * 1_000;
        let pause = Duration::from_millis(due_ms.saturating_sub(self.steady().0)).saturating_sub(lead);
        let is_synced = || {
            let state = self.state();
            state.log.synced() >= state.log.next_entry()
        };
        let written = async {
            while is_synced() {
                self.written.sync.notified().await;
            }
        };
        let _ = tokio::time::timeout(pause, written).await;
    }

    /// The group sync. After a disk error, it retries once per second.
    pub(crate) fn tick(&self) -> Result<(), Error> {
        let is_behind = self.state().log.is_behind();
        let is_due = self.beaten.load(Ordering::Relaxed) != self.steady().0 / 1_000;
        if is_due || !is_behind { self.sync() } else { Ok(()) }
    }

    /// Syncs everything, and writes a heartbeat once per second. After a machine crash, calls are charged up to the
    /// last heartbeat.
    pub(crate) fn sync(&self) -> Result<(), Error> {
        let now = self.steady();
        let was_behind = self.state().log.is_behind();
        if self.beaten.swap(now.0 / 1_000, Ordering::Relaxed) != now.0 / 1_000 {
            self.look_for_room();
            self.state().beat(now)?;
        }
        self.force()?;
        if was_behind {
            self.look_for_room();
        }
        Ok(())
    }

    /// Syncs everything written so far. Syncs run one at a time, and each serves all waiting callers.
    ///
    /// A second concurrent sync would wait for the first while locking the file's last page, which the next change is
    /// written to.
    pub(crate) fn force(&self) -> Result<(), Error> {
        let wanted = self.state().log.next_entry();
        let _one_at_a_time = self.forcing.lock();
        self.writer.write_pending();
        let (file, next) = {
            let state = self.state();
            if state.log.synced() >= wanted && !state.log.is_behind() {
                return Ok(());
            }
            (state.log.active_file(), state.log.written())
        };
        match file {
            Some(file) => self.force_file(&file, next),
            None => self.begin(true),
        }
    }

    /// Syncs `file`, which contains the entries below `next`.
    fn force_file(&self, file: &SegmentFile, next: u64) -> Result<(), Error> {
        let forced = file.sync();
        let mut state = self.state();
        match forced {
            Ok(()) => state.log.note_synced(next),
            Err(error) => {
                state.log.refuse(&error);
                return Err(failed(error));
            }
        }
        Ok(())
    }

    /// Creates this process's first segment. With a nearly full disk the node still starts, but rejects calls.
    pub(crate) fn begin_first(&self) -> Result<(), Error> {
        let _one_at_a_time = self.forcing.lock();
        self.begin(true).or_else(|_| self.begin(false))
    }

    /// Creates a segment that starts with all unsynced entries. The caller must hold `forcing`.
    fn begin(&self, keeps_room: bool) -> Result<(), Error> {
        let (number, room) = {
            let mut state = self.state();
            let (number, soon) = state.log.next_segment();
            (number, state.wanted_room() + soon + EXTRA_PREALLOC_BYTES)
        };
        let room = if keeps_room { room } else { 0 };
        let file = self.disk().create(number, room).map_err(failed)?;
        let begun = self.fill(number, &file, room).and_then(|next| self.force_file(&file, next));
        if begun.is_err() {
            self.state().log.give_up(number);
            if self.disk().remove(number).is_ok() {
                self.state().log.forget(number);
            }
        }
        begun
    }

    /// Writes the unsynced entries and makes the segment active. Returns the number of the entry after them.
    fn fill(&self, number: u64, file: &SegmentFile, room: u64) -> Result<u64, Error> {
        let _no_other_write = self.writer.pause();
        let mut next = self.state().log.synced();
        let wanted = self.state().log.next_entry();
        let mut bytes = SEGMENT_HEADER.len();
        file.write(SEGMENT_HEADER).map_err(failed)?;
        while next < wanted {
            let (piece, behind) = self.state().log.recent(next, SEGMENT_COPY_CHUNK_BYTES);
            file.write(&piece).map_err(failed)?;
            bytes += piece.len();
            next = behind;
        }
        let mut state = self.state();
        state.log.begin(number, file.clone(), SegmentInfo::new(bytes as u64, room), next);
        state.start_writing();
        Ok(next)
    }

    /// Checks that there is space for the final CDRs of all established calls.
    pub(crate) fn look_for_room(&self) {
        let found = self.make_room();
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
    fn make_room(&self) -> Result<(), Error> {
        if self.disk().free().map_err(failed)? < MIN_FREE_BYTES {
            return Err(failed("the disk is full"));
        }
        let (file, last, wanted) = {
            let state = self.state();
            (state.log.active_file(), state.log.last_segment(), state.wanted_room())
        };
        let (Some(file), Some((number, segment))) = (file, last) else { return Ok(()) };
        if segment.room >= segment.bytes + wanted {
            return Ok(());
        }
        // Outside the lock, which every change needs. Concurrent writes use the same preallocated space.
        file.keep_room(segment.bytes, wanted + EXTRA_PREALLOC_BYTES).map_err(failed)?;
        self.state().log.has_room_to(number, segment.bytes + wanted + EXTRA_PREALLOC_BYTES);
        Ok(())
    }

    /// Removes obsolete segments. Failures are retried next time.
    pub(crate) fn settle(&self, pace: &mut ExportThrottle) {
        if let Err(error) = self.shorten(pace) {
            tracing::error!(%error, "cdr: failed to delete old segments of the CDR log; retrying");
        }
    }

    fn shorten(&self, pace: &mut ExportThrottle) -> Result<(), Error> {
        let is_long = self.state().log.is_long();
        // Continue even if rotation fails on a full disk, because the segments removed below may be what fills it.
        let begun = if is_long { self.begin_next() } else { Ok(()) };
        while self.has_room.load(Ordering::Relaxed) && self.state().log.carry()? {
            self.writer.write_pending();
            pace.rest();
        }
        self.force()?;
        let passed = self.state().log.passed_segments();
        for number in passed {
            self.disk().remove(number).map_err(failed)?;
            self.state().log.forget(number);
        }
        begun
    }

    /// Starts a new log segment and makes it the active one.
    fn begin_next(&self) -> Result<(), Error> {
        // This also bounds the history kept in the table.
        self.forget_taken(supervise::now().wall)?;
        let _one_at_a_time = self.forcing.lock();
        self.begin(true)
    }
}

#[cfg(test)]
impl Outbox {
    /// Makes all disk writes fail until the returned closure is called.
    pub(crate) fn break_disk(&self) -> impl Fn() + use<> {
        use crate::folder::SegmentDir;
        let SegmentDir::Disk(folder) = self.disk() else { panic!("it is in memory") };
        let full = std::fs::File::open("/dev/full").expect("there");
        self.writer.write_pending();
        self.state().log.write_to(SegmentFile::Disk(std::sync::Arc::new(full)));
        let (folder, away) = (folder.clone(), folder.with_extension("away"));
        std::fs::rename(&folder, &away).expect("renamed");
        move || std::fs::rename(&away, &folder).expect("renamed")
    }
}
