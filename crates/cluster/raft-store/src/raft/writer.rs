//! The log writer thread. Queued writes are grouped under one sync.

use super::Types;
use crate::priority::LowThreadPriorityGuard;
use crate::store::{KeyValueBatch, KeyValueEngine};
use openraft::storage::IOFlushed;
use std::io;
use std::sync::Weak;
use std::thread::JoinHandle;
use tokio::sync::{mpsc, oneshot};

/// The most Raft log writes queued for the writer thread. This is only a safeguard, since Raft limits its own writes in
/// flight.
const MAX_QUEUED_LOG_WRITES: usize = 1024;
/// Maximum bytes per grouped write.
const MAX_GROUP_COMMIT_BYTES: usize = 16 << 20;

/// Batches larger than this are written at low priority.
const LOW_PRIORITY_WRITE_THRESHOLD_BYTES: usize = 32 << 10;

/// A write and its completion callback.
pub(super) struct LogWriteJob {
    pub(super) batch: KeyValueBatch,
    pub(super) sync: bool,
    pub(super) done: WriteCompletion,
}

impl LogWriteJob {
    /// The job that stops the thread.
    pub(super) fn stop() -> Self {
        Self { batch: KeyValueBatch::default(), sync: false, done: WriteCompletion::Stop }
    }
}

/// How completion of a write is reported.
pub(super) enum WriteCompletion {
    /// Through Raft's flush callback, for log entries.
    Flushed(IOFlushed<Types>, Box<dyn FnOnce() + Send>),
    /// By notifying a waiting caller.
    Notify(oneshot::Sender<io::Result<()>>),
    /// Not a write: stops the thread.
    Stop,
}

/// Starts the thread, which ends on request or when all senders are dropped. It holds the engine only weakly: a
/// detached thread could otherwise close the database after `main` returns, which RocksDB does not survive.
pub(super) fn start(engine: Weak<KeyValueEngine>) -> io::Result<(mpsc::Sender<LogWriteJob>, JoinHandle<()>)> {
    let (sender, jobs) = mpsc::channel(MAX_QUEUED_LOG_WRITES);
    let thread = std::thread::Builder::new().name("tables-log".into()).spawn(move || run(&engine, jobs))?;
    Ok((sender, thread))
}

fn run(engine: &Weak<KeyValueEngine>, mut jobs: mpsc::Receiver<LogWriteJob>) {
    while let Some(first) = jobs.blocking_recv() {
        let (mut batch, mut sync, mut waiting) = (KeyValueBatch::default(), false, Vec::new());
        let mut next = Some(first);
        let mut stop = false;
        while let Some(job) = next {
            sync |= job.sync;
            stop |= matches!(job.done, WriteCompletion::Stop);
            batch.append(job.batch);
            waiting.push(job.done);
            next = if stop || batch.size() > MAX_GROUP_COMMIT_BYTES { None } else { jobs.try_recv().ok() };
        }
        // Only chunks of large changes reach this size.
        let _low = (batch.size() > LOW_PRIORITY_WRITE_THRESHOLD_BYTES).then(LowThreadPriorityGuard::begin);
        let written = match engine.upgrade() {
            Some(engine) => engine.write(batch, sync).map_err(|error| error.to_string()),
            None => Err("the store is closed".to_owned()),
        };
        waiting.into_iter().for_each(|done| notify(done, &written));
        if stop {
            return;
        }
    }
}

fn notify(done: WriteCompletion, written: &Result<(), String>) {
    let result = || written.clone().map_err(io::Error::other);
    match done {
        WriteCompletion::Flushed(callback, noted) => {
            noted();
            callback.io_completed(result());
        }
        WriteCompletion::Notify(who) => {
            // The requester may have stopped along with Raft.
            let _ = who.send(result());
        }
        WriteCompletion::Stop => {}
    }
}
