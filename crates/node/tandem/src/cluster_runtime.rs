//! The runtime for heartbeats, leases and Raft. It has its own threads, so that a backlog of calls cannot delay them
//! and get an overloaded node fenced.
//!
//! A node whose calls make no progress at all must still be fenced, so these threads stop while the main runtime hangs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, Runtime};

/// How long the main runtime may run no task before the node stops sending heartbeats.
pub(crate) const MAIN_RUNTIME_HANG_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the main runtime shows that it runs, within [`MAIN_RUNTIME_HANG_TIMEOUT`].
const RUNTIME_BEATS_PER_HANG_TIMEOUT: u32 = 30;

/// The running threads. Dropping this stops them without waiting.
pub(crate) struct ClusterRuntime {
    runtime: Option<Runtime>,
}

impl ClusterRuntime {
    /// Starts the threads. They stop while the runtime in which this is called has run no task for `hung`.
    ///
    /// # Errors
    /// Fails if a thread cannot be started.
    pub(crate) fn start(hung: Duration) -> std::io::Result<Self> {
        let (began, beat) = (Instant::now(), Arc::new(AtomicU64::new(0)));
        let now_ms = move || u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let beating = Arc::downgrade(&beat);
        supervise::spawn(async move {
            while beating.upgrade().map(|beat| beat.store(now_ms(), Ordering::Relaxed)).is_some() {
                tokio::time::sleep(supervise::until_tick(hung / RUNTIME_BEATS_PER_HANG_TIMEOUT)).await;
            }
        });
        let wait_while_hung = move || {
            while Duration::from_millis(now_ms().saturating_sub(beat.load(Ordering::Relaxed))) > hung {
                std::thread::sleep(Duration::from_millis(1));
            }
        };
        // At least two, so that decoding a large Raft entry does not hold up a heartbeat.
        let threads = std::thread::available_parallelism().map_or(2, |cores| (cores.get() / 4).clamp(2, 4));
        let mut builder = crate::allocator::runtime();
        builder.worker_threads(threads).thread_name("tandem-cluster").enable_all().on_thread_unpark(wait_while_hung);
        Ok(Self { runtime: Some(builder.build()?) })
    }

    pub(crate) fn handle(&self) -> Option<Handle> {
        self.runtime.as_ref().map(|runtime| runtime.handle().clone())
    }
}

impl Drop for ClusterRuntime {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    /// The test's runtime has one thread, so it hangs while the test blocks.
    #[tokio::test]
    async fn heartbeats_continue_while_the_main_runtime_is_busy_and_stop_while_it_hangs() {
        let hung = Duration::from_millis(600);
        let cluster = ClusterRuntime::start(hung).expect("threads");
        let (heartbeat, heartbeats) = mpsc::channel();
        cluster.handle().expect("it runs").spawn(async move {
            while heartbeat.send(()).is_ok() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        let sent = std::iter::from_fn(|| heartbeats.recv_timeout(hung).ok()).take(500).count();
        assert!((2..=70).contains(&sent), "{sent} heartbeats");
        let resumed = tokio::task::spawn_blocking(move || heartbeats.recv_timeout(10 * hung));
        assert_eq!(resumed.await.expect("no panic"), Ok(()));
    }
}
