//! Starts and joins worker threads, either standalone or for a shard actor.

use crate::handle::Handle;
use crate::worker::Worker;
use crate::{Error, Options};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::JoinHandle;

/// How a worker thread ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkerExit {
    /// The thread was asked to stop.
    Stopped,
    /// The thread panicked or epoll failed; its sessions have been released.
    Failed,
}

/// A relay with its own unsupervised worker threads, for tests, benchmarks and small tools. The switch uses
/// [`Handle::prepare`] and [`crate::spawn_shard`].
pub struct StandaloneRelay {
    handle: Handle,
    threads: Vec<JoinHandle<()>>,
}

impl StandaloneRelay {
    /// Starts the workers.
    ///
    /// # Errors
    ///
    /// [`Error::Options`], or [`Error::Io`] if descriptors or threads cannot be created.
    pub fn start(options: Options) -> Result<Self, Error> {
        let mut relay = Self { handle: Handle::prepare(options)?, threads: Vec::new() };
        for index in 0..relay.handle.shards() {
            relay.threads.push(start_worker(&relay.handle, index, |_| {})?);
        }
        Ok(relay)
    }

    /// A handle for the rest of the program.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Releases every session and waits for the threads.
    pub fn stop(mut self) {
        self.join();
    }

    fn join(&mut self) {
        self.handle.shared.shards.iter().for_each(|shard| shard.queue.stop());
        for thread in self.threads.drain(..) {
            // A worker catches its own panics.
            let _ = thread.join();
        }
    }
}

impl Drop for StandaloneRelay {
    fn drop(&mut self) {
        self.join();
    }
}

/// Starts one worker thread, which calls `ended` once all its sessions are gone.
pub(crate) fn start_worker(
    handle: &Handle,
    index: usize,
    ended: impl FnOnce(WorkerExit) + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    handle.shared.shards[index].queue.resume();
    let mut worker = Worker::new(handle.clone(), index)?;
    let name = match index.checked_sub(handle.shared.options.workers) {
        Some(index) => format!("engine-{index}"),
        None => format!("relay-{index}"),
    };
    std::thread::Builder::new().name(name).spawn(move || ended(work(&mut worker)))
}

fn work(worker: &mut Worker) -> WorkerExit {
    let exit = match catch_unwind(AssertUnwindSafe(|| worker.run())) {
        Ok(Ok(())) => WorkerExit::Stopped,
        Ok(Err(error)) => {
            tracing::error!(%error, "a relay worker failed");
            WorkerExit::Failed
        }
        Err(_) => WorkerExit::Failed,
    };
    worker.abandon(exit == WorkerExit::Failed);
    exit
}
