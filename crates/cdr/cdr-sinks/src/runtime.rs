//! Runs an asynchronous client on the calling thread, away from the runtime that carries calls.

use crate::batch::unavailable;
use cdr::Error;
use std::time::Duration;

/// A single-threaded runtime that, unlike tokio's own, may be dropped inside an asynchronous task.
pub(crate) struct CurrentThreadRuntime(Option<tokio::runtime::Runtime>);

impl CurrentThreadRuntime {
    pub(crate) fn new() -> Result<Self, Error> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(Self(Some(runtime.map_err(unavailable)?)))
    }

    /// Blocks until `work` ends, for at most `limit`.
    pub(crate) fn run<T>(&self, limit: Duration, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let runtime = self.0.as_ref().expect("it is taken only when dropped");
        let timed = runtime.block_on(async { tokio::time::timeout(limit, work).await });
        timed.map_err(|_| unavailable(format_args!("no response within {} s", limit.as_secs())))?
    }
}

impl Drop for CurrentThreadRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
