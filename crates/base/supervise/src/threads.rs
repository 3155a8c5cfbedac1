//! Blocking work. A simulation replaces the threads, so that it decides the order of all work and the passing of time.

use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

/// A simulation's replacement for threads.
pub trait SimulatedThreads: Sync {
    /// Starts `work`, which may call [`SimulatedThreads::wait`].
    fn start(&self, work: Box<dyn FnOnce() + Send>);

    /// Suspends the calling work until `future` is complete.
    fn wait(&self, future: Pin<&mut dyn Future<Output = ()>>);
}

static SIMULATED_THREADS: OnceLock<&dyn SimulatedThreads> = OnceLock::new();

/// Runs the threads of all services on `threads`, and [`blocking`] work inline. Only the first call has an effect.
pub fn simulate_threads(threads: &'static dyn SimulatedThreads) {
    let _ = SIMULATED_THREADS.set(threads);
}

static THREAD_START_HOOK: OnceLock<fn()> = OnceLock::new();

/// Makes the thread of each service call `prepare` before its work. Only the first call has an effect.
pub fn on_thread_start(prepare: fn()) {
    let _ = THREAD_START_HOOK.set(prepare);
}

pub(crate) fn start(name: String, work: impl FnOnce() + Send + 'static) {
    if let Some(threads) = SIMULATED_THREADS.get() {
        return threads.start(Box::new(work));
    }
    let run = || {
        if let Some(prepare) = THREAD_START_HOOK.get() {
            prepare();
        }
        work();
    };
    std::thread::Builder::new().name(name).spawn(run).expect("failed to start a thread");
}

/// Runs `work` on a blocking thread. Its panic becomes the caller's, and so reaches the caller's supervisor.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    if SIMULATED_THREADS.get().is_some() {
        return work();
    }
    match tokio::task::spawn_blocking(work).await {
        Ok(value) => value,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and cancels the caller too.
        Err(_) => std::future::pending().await,
    }
}

/// Runs `work` on a thread of its own. Unlike with [`blocking`], it may [`wait_for`] other nodes in a simulation too.
/// Returns `None` if it panics.
pub async fn on_own_thread<T: Send + 'static>(name: &str, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (sender, result) = tokio::sync::oneshot::channel();
    start(name.to_owned(), move || drop(sender.send(work())));
    result.await.ok()
}

/// Blocks this thread until `future` is complete; `None` after `limit`. The future must need no runtime, like a channel
/// or a task's handle. Unlike tokio's `block_on`, this does not panic while the runtime shuts down.
pub fn wait_for<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    if let Some(threads) = SIMULATED_THREADS.get() {
        let mut result = None;
        threads.wait(pin!(async { result = tokio::time::timeout(limit, future).await.ok() }));
        return result;
    }
    // Within `block_on`, the task's budget would never be refilled.
    let mut future = pin!(tokio::task::coop::unconstrained(future));
    let (began, waker) = (Instant::now(), Waker::from(Arc::new(ThreadWaker(std::thread::current()))));
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(value);
        }
        std::thread::park_timeout(limit.checked_sub(began.elapsed())?);
    }
}

struct ThreadWaker(std::thread::Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
