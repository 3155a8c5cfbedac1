//! Runs storage work off the async threads.

use crate::TableStoreError;
use crate::priority::LowThreadPriorityGuard;
use crate::replica::Replica;

/// Runs a job at low priority on a blocking thread, or inline for in-memory storage. A panic becomes an error of that
/// job only.
pub(crate) async fn blocking<T: Send + 'static>(
    replica: &Replica,
    job: impl FnOnce() -> Result<T, TableStoreError> + Send + 'static,
) -> Result<T, TableStoreError> {
    let has_thread = replica.engine.blocks();
    blocking_urgent(replica, move || {
        let _low = has_thread.then(LowThreadPriorityGuard::begin);
        job()
    })
    .await
}

/// [`blocking`] at normal priority.
pub(crate) async fn blocking_urgent<T: Send + 'static>(
    replica: &Replica,
    job: impl FnOnce() -> Result<T, TableStoreError> + Send + 'static,
) -> Result<T, TableStoreError> {
    if !replica.engine.blocks() {
        return job();
    }
    // With the job's type erased, tokio's task code is compiled once rather than for every caller.
    let (send, result) = tokio::sync::oneshot::channel();
    let job: Box<dyn FnOnce() + Send> = Box::new(move || drop(send.send(job())));
    tokio::task::spawn_blocking(job).await.map_err(|stopped| TableStoreError::Fault(stopped.to_string()))?;
    result.await.map_err(|stopped| TableStoreError::Fault(stopped.to_string()))?
}
