//! Runs storage work off the async threads.

use crate::Error;
use crate::priority::LowPriority;
use crate::replica::Replica;

/// Runs a job at low priority on a blocking thread, or inline for in-memory storage. A panic becomes an error of that
/// job only.
pub(crate) async fn blocking<T: Send + 'static>(
    replica: &Replica,
    job: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let has_thread = replica.engine.blocks();
    blocking_urgent(replica, move || {
        let _low = has_thread.then(LowPriority::begin);
        job()
    })
    .await
}

/// [`blocking`] at normal priority.
pub(crate) async fn blocking_urgent<T: Send + 'static>(
    replica: &Replica,
    job: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    if !replica.engine.blocks() {
        return job();
    }
    // With the job's type erased, tokio's task code is compiled once rather than for every caller.
    let (send, result) = tokio::sync::oneshot::channel();
    let job: Box<dyn FnOnce() + Send> = Box::new(move || drop(send.send(job())));
    tokio::task::spawn_blocking(job).await.map_err(|stopped| Error::Fault(stopped.to_string()))?;
    result.await.map_err(|stopped| Error::Fault(stopped.to_string()))?
}
