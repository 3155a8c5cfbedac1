//! Starts tokio tasks from boxed work.
//!
//! tokio compiles its task machinery up to four times for each type of future. Boxing makes that once per
//! result type, for one more allocation per task.

use std::pin::Pin;
use tokio::task::JoinHandle;

/// As [`tokio::spawn`]. The task is not supervised, so it must end by itself; a loop is a [`crate::ServiceSpec`].
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(Box::pin(work) as Pin<Box<dyn Future<Output = T> + Send>>)
}
