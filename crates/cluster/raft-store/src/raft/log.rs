//! Raft's log and vote storage. The newest entries are also cached in memory, because unflushed entries must be
//! readable, and replication and the state machine read recent ones.

use super::codec::{read_entry, write_entry};
use super::writer::{self, LogWriteJob, WriteCompletion};
use super::{Entry, EntryId, Types, Vote};
use crate::TableStoreError;
use crate::store::{self, ColumnFamilyId, KeyValueBatch, KeyValueEngine};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

const VOTE_KEY: &[u8] = b"vote";
const LAST_PURGED_ENTRY_KEY: &[u8] = b"purged";
const CATCH_UP_TARGET_ENTRY_KEY: &[u8] = b"awaited";

/// Bytes of entries kept in memory, besides those that are not written yet.
const LOG_CACHE_BYTES: usize = 32 << 20;
/// The same in entries. Only a lagging node needs older ones, and a small entry takes several times its size in memory.
const LOG_CACHE_ENTRIES: usize = 256;
/// Maximum bytes per replication batch of several entries.
const MAX_REPLICATION_BATCH_BYTES: usize = 192 << 10;

/// The Raft log. Clones share state.
#[derive(Clone)]
pub(super) struct Log {
    engine: Arc<KeyValueEngine>,
    tail: Arc<Mutex<CachedLogTail>>,
    /// The writer thread's queue; `None` for in-memory storage, which never blocks.
    jobs: Option<mpsc::Sender<LogWriteJob>>,
}

#[derive(Default)]
struct CachedLogTail {
    vote: Option<Vote>,
    purged: Option<EntryId>,
    last: Option<EntryId>,
    /// The committed entry that this node's log must reach before it counts as complete; see [`Log::await_entries`].
    awaited: Option<EntryId>,
    /// The newest entries with their sizes.
    entries: BTreeMap<u64, (Entry, usize)>,
    bytes: usize,
    /// Bytes appended since the last compaction.
    grown: usize,
    /// For each pending disk write, the index of its first log entry and when it started.
    unwritten: VecDeque<(u64, Instant)>,
}

/// The log's writer thread, joined on drop. A thread still writing at process exit would hit RocksDB during its
/// teardown.
pub(super) struct LogWriterThread(Option<(mpsc::Sender<LogWriteJob>, JoinHandle<()>)>);

impl Log {
    /// Loads the log state and starts the writer thread.
    pub(super) fn open(engine: Arc<KeyValueEngine>) -> Result<(Self, LogWriterThread), TableStoreError> {
        let purged: Option<EntryId> = store::read(&engine, ColumnFamilyId::Meta, LAST_PURGED_ENTRY_KEY)?;
        let last = match engine.last(ColumnFamilyId::Log)? {
            Some((_, value)) => Some(read_entry(&value).map_err(|what| broken(&engine, &what))?.log_id),
            None => purged,
        };
        let vote = store::read(&engine, ColumnFamilyId::Meta, VOTE_KEY)?;
        let awaited = store::read(&engine, ColumnFamilyId::Meta, CATCH_UP_TARGET_ENTRY_KEY)?;
        let tail = Arc::new(Mutex::new(CachedLogTail { vote, purged, last, awaited, ..CachedLogTail::default() }));
        if !engine.blocks() {
            return Ok((Self { engine, tail, jobs: None }, LogWriterThread(None)));
        }
        let thread = writer::start(Arc::downgrade(&engine));
        let (jobs, thread) = thread.map_err(|source| TableStoreError::file(engine.dir(), source))?;
        Ok((Self { engine, tail, jobs: Some(jobs.clone()) }, LogWriterThread(Some((jobs, thread)))))
    }

    /// Whether writes go through the writer thread.
    pub(super) const fn blocks(&self) -> bool {
        self.jobs.is_some()
    }

    /// Whether a disk write has failed.
    pub(super) fn is_failed(&self) -> bool {
        self.engine.is_failed()
    }

    /// The last log ID and the latest vote.
    pub(super) fn end(&self) -> (Option<EntryId>, Option<Vote>) {
        let tail = self.tail.lock();
        (tail.last, tail.vote)
    }

    /// Whether the log entries recorded as expected by [`Self::await_entries`] are still missing. Applied entries count
    /// as present, since a snapshot is applied just before the log is reset.
    pub(super) fn is_behind(&self, applied: Option<EntryId>) -> bool {
        let tail = self.tail.lock();
        tail.last.max(applied) < tail.awaited
    }

    /// Records on disk that this node's Raft log is incomplete until it reaches the entry `committed`, so that the node
    /// still knows this after a restart. Does nothing if that is already recorded for a log that ends at `last`. The
    /// record never needs clearing, because the log eventually passes that entry.
    pub(super) async fn await_entries(&self, last: Option<EntryId>, committed: EntryId) -> io::Result<()> {
        if last < self.tail.lock().awaited {
            return Ok(());
        }
        let mut batch = KeyValueBatch::default();
        batch.put(
            ColumnFamilyId::Meta,
            CATCH_UP_TARGET_ENTRY_KEY,
            store::encode(&committed).map_err(io::Error::other)?,
        );
        self.write(batch, true).await?;
        self.tail.lock().awaited = Some(committed);
        Ok(())
    }

    /// The first entry whose write has been pending for `long`.
    pub(super) fn stuck_at(&self, long: Duration) -> Option<u64> {
        let tail = self.tail.lock();
        tail.unwritten.front().filter(|(_, since)| since.elapsed() >= long).map(|(first, _)| *first)
    }

    /// Stalls all writes until the returned sender is dropped.
    #[cfg(test)]
    pub(super) fn hang(&self) -> std::sync::mpsc::Sender<()> {
        let (release, hangs) = std::sync::mpsc::channel::<()>();
        let hang = move || {
            // Nothing is ever sent.
            let _ = hangs.recv();
        };
        let done = WriteCompletion::Flushed(IOFlushed::noop(), Box::new(hang));
        let jobs = self.jobs.as_ref().expect("a disk has a thread");
        assert!(
            jobs.try_send(LogWriteJob { batch: KeyValueBatch::default(), sync: false, done }).is_ok(),
            "there is room"
        );
        release
    }

    /// Bytes appended since the last compaction.
    pub(super) fn grown(&self) -> usize {
        self.tail.lock().grown
    }

    /// Writes a batch in submission order and waits for completion.
    async fn write(&self, batch: KeyValueBatch, sync: bool) -> io::Result<()> {
        let Some(jobs) = &self.jobs else { return self.engine.write(batch, sync).map_err(io::Error::other) };
        let (notify, written) = oneshot::channel();
        jobs.send(LogWriteJob { batch, sync, done: WriteCompletion::Notify(notify) }).await.map_err(|_| stopped())?;
        written.await.map_err(|_| stopped())?
    }

    /// Reads entries that are no longer cached, up to `bytes` but at least one.
    async fn read_stored(&self, start: u64, end: u64, bytes: usize) -> io::Result<Vec<Entry>> {
        if start >= end {
            return Ok(Vec::new());
        }
        let engine = Arc::clone(&self.engine);
        let read = move || {
            let (mut entries, mut size) = (Vec::new(), 0);
            engine.scan(ColumnFamilyId::Log, &start.to_be_bytes(), |key, value| {
                size += value.len();
                if key >= end.to_be_bytes().as_slice() || (size > bytes && !entries.is_empty()) {
                    return Ok(false);
                }
                entries.push(read_entry(value).map_err(|what| broken(&engine, &what))?);
                Ok(true)
            })?;
            Ok::<_, TableStoreError>(entries)
        };
        if !self.engine.blocks() {
            return read().map_err(io::Error::other);
        }
        tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?.map_err(io::Error::other)
    }

    async fn read(&self, start: u64, end: u64, bytes: usize) -> io::Result<Vec<Entry>> {
        let (first, cached) = {
            let tail = self.tail.lock();
            let first = tail.entries.keys().next().map_or(end, |first| *first).max(start).min(end);
            (first, tail.entries.range(first..end).map(|(_, entry)| entry.clone()).collect::<Vec<_>>())
        };
        let mut entries = self.read_stored(start, first, bytes).await?;
        if entries.len() as u64 == first - start {
            let mut size = 0;
            entries.extend(cached.into_iter().map_while(|(entry, length)| {
                size += length;
                (size <= bytes || size == length).then_some(entry)
            }));
        }
        Ok(entries)
    }
}

impl LogWriterThread {
    /// Stops the log's writer thread after all queued writes. Blocks.
    pub(super) fn stop(mut self) {
        let Some((jobs, thread)) = self.0.take() else { return };
        // The thread may have ended already.
        let _ = jobs.blocking_send(LogWriteJob::stop());
        join(thread);
    }
}

/// Stops and joins the writer thread on drop, because a node that aborts or fails to start has no orderly shutdown.
/// Pending writes take only milliseconds.
impl Drop for LogWriterThread {
    fn drop(&mut self) {
        if let Some((jobs, thread)) = self.0.take()
            && (jobs.try_send(LogWriteJob::stop()).is_ok() || jobs.is_closed())
        {
            join(thread);
        }
    }
}

fn join(thread: JoinHandle<()>) {
    if thread.join().is_err() {
        tracing::error!("tables: the Raft log thread panicked");
    }
}

impl CachedLogTail {
    fn push(&mut self, entry: Entry, size: usize) {
        self.last = Some(entry.log_id);
        self.bytes += size;
        self.grown += size;
        if let Some((_, old)) = self.entries.insert(entry.log_id.index, (entry, size)) {
            self.bytes -= old;
        }
    }

    /// Evicts old log entries from the in-memory cache if they are already on disk.
    fn trim(&mut self) {
        let unwritten = self.unwritten.iter().map(|(first, _)| *first).min().unwrap_or(u64::MAX);
        while (self.bytes > LOG_CACHE_BYTES || self.entries.len() > LOG_CACHE_ENTRIES)
            && let Some(first) = self.entries.first_entry()
            && *first.key() < unwritten
        {
            self.bytes -= first.remove().1;
        }
    }

    fn keep(&mut self, range: impl RangeBounds<u64>) {
        self.entries.retain(|index, _| range.contains(index));
        self.bytes = self.entries.values().map(|(_, size)| size).sum();
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => *start + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start, end.max(start), usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end, MAX_REPLICATION_BATCH_BYTES).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.tail.lock().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let tail = self.tail.lock();
        Ok(LogState { last_purged_log_id: tail.purged, last_log_id: tail.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let mut batch = KeyValueBatch::default();
        batch.put(ColumnFamilyId::Meta, VOTE_KEY, store::encode(vote).map_err(io::Error::other)?);
        self.write(batch, true).await?;
        self.tail.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut batch = KeyValueBatch::default();
        {
            let mut tail = self.tail.lock();
            let mut first = None;
            for entry in entries {
                let bytes = write_entry(&entry).map_err(io::Error::other)?;
                first = first.or(Some(entry.log_id.index));
                tail.push(entry, bytes.len());
                batch.put(ColumnFamilyId::Log, key(tail.last.map_or(0, |id| id.index)), bytes.into());
            }
            if self.jobs.is_some() {
                tail.unwritten.push_back((first.unwrap_or(u64::MAX), Instant::now()));
            }
            tail.trim();
        }
        let Some(jobs) = &self.jobs else {
            callback.io_completed(self.engine.write(batch, true).map_err(io::Error::other));
            return Ok(());
        };
        let tail = Arc::clone(&self.tail);
        let noted = Box::new(move || {
            tail.lock().unwritten.pop_front();
        });
        let job = LogWriteJob { batch, sync: true, done: WriteCompletion::Flushed(callback, noted) };
        jobs.send(job).await.map_err(|_| stopped())
    }

    async fn truncate_after(&mut self, last_log_id: Option<EntryId>) -> Result<(), io::Error> {
        let next = last_log_id.map_or(0, |id| id.index + 1);
        {
            let mut tail = self.tail.lock();
            tail.keep(..next);
            tail.last = last_log_id.or(tail.purged);
        }
        let mut batch = KeyValueBatch::default();
        batch.delete_range(ColumnFamilyId::Log, key(next), key(u64::MAX));
        self.write(batch, true).await
    }

    async fn purge(&mut self, log_id: EntryId) -> Result<(), io::Error> {
        let mut batch = KeyValueBatch::default();
        batch.delete_range(ColumnFamilyId::Log, key(0), key(log_id.index + 1));
        put_purged(&mut batch, log_id).map_err(io::Error::other)?;
        {
            let mut tail = self.tail.lock();
            tail.keep(log_id.index + 1..);
            tail.grown = tail.bytes;
            tail.purged = Some(log_id);
            tail.last = tail.last.max(Some(log_id));
        }
        // Not synced: this follows the applied state in the same write-ahead log, so it cannot survive without that
        // state.
        self.write(batch, false).await
    }
}

/// Initialises a log that starts after `id`, with the matching vote.
pub(super) fn founding(batch: &mut KeyValueBatch, id: EntryId, vote: &Vote) -> Result<(), TableStoreError> {
    put_purged(batch, id)?;
    batch.put(ColumnFamilyId::Meta, VOTE_KEY, store::encode(vote)?);
    // Entries of the previous cluster are no longer expected.
    batch.delete(ColumnFamilyId::Meta, CATCH_UP_TARGET_ENTRY_KEY);
    Ok(())
}

/// Deletes the log but keeps the vote.
pub(crate) fn forgetting(batch: &mut KeyValueBatch) {
    batch.delete_all(ColumnFamilyId::Log);
    batch.delete(ColumnFamilyId::Meta, LAST_PURGED_ENTRY_KEY);
}

fn put_purged(batch: &mut KeyValueBatch, id: EntryId) -> Result<(), TableStoreError> {
    batch.put(ColumnFamilyId::Meta, LAST_PURGED_ENTRY_KEY, store::encode(&id)?);
    Ok(())
}

fn key(index: u64) -> [u8; 8] {
    index.to_be_bytes()
}

fn broken(engine: &KeyValueEngine, what: &str) -> TableStoreError {
    engine.broken(format!("unreadable Raft log entry: {what}"))
}

fn stopped() -> io::Error {
    io::Error::other("the log is closed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Storage;

    #[test]
    fn only_the_newest_and_the_unwritten_entries_stay_in_memory() {
        let (mut tail, leader) = (CachedLogTail::default(), Vote::new(1, 1).leader_id);
        let entry = |index| Entry { log_id: EntryId::new(leader, index), payload: openraft::EntryPayload::Blank };
        (1..=1_000).for_each(|index| tail.push(entry(index), 10));
        tail.unwritten.push_back((101, Instant::now()));
        tail.trim();
        assert_eq!((tail.entries.len(), tail.bytes), (900, 9_000));
        tail.unwritten.clear();
        tail.trim();
        assert_eq!((tail.entries.len(), tail.entries.keys().last()), (LOG_CACHE_ENTRIES, Some(&1_000)));
    }

    #[test]
    fn the_thread_ends_with_its_owner_though_the_log_is_still_used() {
        for is_stopped in [true, false] {
            let folder = tempfile::tempdir().expect("a folder");
            let engine = Arc::new(KeyValueEngine::open(&Storage::Disk(folder.path().to_owned())).expect("opens"));
            let (log, writing) = Log::open(engine).expect("opens");
            let jobs = log.jobs.clone().expect("a disk has a thread");
            assert!(!jobs.is_closed());
            if is_stopped {
                writing.stop();
            } else {
                drop(writing);
            }
            assert!(jobs.is_closed(), "it reads no more, since it has ended");
        }
    }
}
