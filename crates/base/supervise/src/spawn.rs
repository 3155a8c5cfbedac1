//! Starts tokio tasks from boxed work.
//!
//! tokio compiles its task machinery up to four times for each type of future. Boxing makes that once per
//! result type, for one more allocation per task.

use std::pin::Pin;
use tokio::task::JoinHandle;

/// As [`tokio::spawn`]. The task is not supervised, so it must end by itself; a loop is a [`crate::Service`].
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(Box::pin(work) as Pin<Box<dyn Future<Output = T> + Send>>)
}

/// Runs `work` on a blocking thread. Its panic becomes the caller's, and so reaches the caller's supervisor.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(value) => value,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and cancels the caller too.
        Err(_) => std::future::pending().await,
    }
}
