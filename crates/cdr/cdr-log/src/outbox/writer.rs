//! Writes the log's entries to its active segment on a thread of its own, because even a write to the page cache blocks
//! while the disk stalls, and calls append from the threads that handle SIP.
//!
//! A call waits for the write where a crash would otherwise change its bill or lose its CDR, but only while the disk is
//! fast. A stall therefore costs a thread at most [`MAX_WRITE_WAIT`], once.

use super::OutboxState;
use crate::folder::{MemoryFolder, SegmentDir};
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The longest that a call waits for its entry to be written.
pub(crate) const MAX_WRITE_WAIT: Duration = Duration::from_millis(10);
/// After a write that took longer, no call waits for the next one. A write to the page cache takes microseconds.
const SLOW_WRITE_THRESHOLD: Duration = Duration::from_millis(2);
/// If entries arrive during a write and no call waits for them, more are collected for this long, which saves a busy
/// node wake-ups.
const WRITE_GROUPING_DELAY: Duration = Duration::from_millis(1);

/// The writer's part of the outbox's state.
#[derive(Default)]
pub(super) struct WriterState {
    /// A simulated disk, which has no thread and is written at once unless it stalls.
    memory: Option<MemoryFolder>,
    wake: Arc<Condvar>,
    /// Whether the thread sleeps until it is woken.
    is_idle: bool,
    /// Whether a call has begun to wait since the last write began.
    is_awaited: bool,
    /// Whether the current write, or else the last one, is slow.
    is_slow: bool,
    is_stopped: bool,
}

impl WriterState {
    pub(super) fn new(disk: &SegmentDir) -> Self {
        match disk {
            SegmentDir::Memory(memory) => Self { memory: Some(memory.clone()), ..Self::default() },
            SegmentDir::Disk(_) => Self::default(),
        }
    }
}

impl OutboxState {
    /// Appends entries that may wait for the next write or group sync.
    pub(super) fn without_waking_writer<T>(&mut self, append: impl FnOnce(&mut Self) -> T) -> T {
        let was_idle = std::mem::take(&mut self.writer.is_idle);
        let result = append(self);
        self.writer.is_idle = was_idle;
        result
    }

    /// Has the pending entries written soon.
    pub(super) fn start_writing(&mut self) {
        let Some(memory) = &self.writer.memory else {
            if std::mem::take(&mut self.writer.is_idle) {
                self.writer.wake.notify_one();
            }
            return;
        };
        if memory.is_stalled() {
            return;
        }
        while let Some(write) = self.log.pending_write() {
            self.log.finish_write(&write, write.write_entries());
        }
    }
}

/// The only writer of the active segment.
pub(crate) struct SegmentWriter {
    state: Arc<Mutex<OutboxState>>,
    /// Held during a write, which keeps the entries in order. Never acquire it while holding `state`.
    writing: Mutex<()>,
    /// Notified after each write.
    has_written: Condvar,
}

impl SegmentWriter {
    /// Starts the thread, unless the disk is simulated.
    pub(super) fn start_thread(state: Arc<Mutex<OutboxState>>, disk: &SegmentDir) -> io::Result<Arc<Self>> {
        let writer = Arc::new(Self { state, writing: Mutex::default(), has_written: Condvar::new() });
        if disk.may_block() {
            let own = Arc::clone(&writer);
            std::thread::Builder::new().name("cdr-log".into()).spawn(move || own.run_until_stopped())?;
        }
        Ok(writer)
    }

    fn run_until_stopped(&self) {
        while self.wait_for_entries() {
            self.write_pending();
        }
    }

    /// Returns `false` if the thread is to end.
    fn wait_for_entries(&self) -> bool {
        let mut state = self.state.lock();
        let wake = Arc::clone(&state.writer.wake);
        if !state.writer.is_awaited && state.log.has_pending_write() {
            wake.wait_for(&mut state, WRITE_GROUPING_DELAY);
        }
        while !state.log.has_pending_write() && !state.writer.is_stopped {
            state.writer.is_idle = true;
            wake.wait(&mut state);
        }
        state.writer.is_idle = false;
        state.writer.is_awaited = false;
        !state.writer.is_stopped
    }

    /// Writes the entries appended so far, unless writes fail. Blocks while the disk stalls.
    pub(crate) fn write_pending(&self) {
        let _in_order = self.writing.lock();
        let mut state = self.state.lock();
        let wanted = state.log.next_entry_number();
        while state.log.first_unwritten_entry() < wanted
            && let Some(write) = state.log.pending_write()
        {
            let (result, took) = MutexGuard::unlocked(&mut state, || {
                let began = Instant::now();
                let result = write.write_entries();
                (result, began.elapsed())
            });
            state.log.finish_write(&write, result);
            state.writer.is_slow = took > SLOW_WRITE_THRESHOLD;
        }
        drop(state);
        self.has_written.notify_all();
    }

    /// Waits until the entries appended so far survive a process crash, unless the disk is slow or failing.
    pub(crate) fn wait_briefly_for_write(&self) {
        let mut state = self.state.lock();
        if state.writer.memory.is_some() || state.writer.is_slow || !state.log.has_pending_write() {
            return;
        }
        let wanted = state.log.next_entry_number();
        let deadline = Instant::now() + MAX_WRITE_WAIT;
        state.writer.is_awaited = true;
        state.writer.wake.notify_one();
        while state.log.first_unwritten_entry() < wanted && !state.log.has_no_writable_segment() {
            if self.has_written.wait_until(&mut state, deadline).timed_out() {
                state.writer.is_slow |= state.log.first_unwritten_entry() < wanted;
                return;
            }
        }
    }

    /// Whether calls have stopped waiting for writes.
    #[cfg(test)]
    pub(crate) fn is_disk_slow(&self) -> bool {
        self.state.lock().writer.is_slow
    }

    /// Prevents writes until the guard is dropped, so that the active segment can be replaced.
    pub(crate) fn pause_writes(&self) -> MutexGuard<'_, ()> {
        self.writing.lock()
    }

    /// Writes the last entries, and ends the thread. A simulated node's outbox is dropped when the node is killed.
    pub(super) fn stop_thread(&self) {
        let mut state = self.state.lock();
        if state.writer.memory.is_some() {
            return;
        }
        state.writer.is_stopped = true;
        state.writer.wake.notify_one();
        drop(state);
        self.write_pending();
    }
}
