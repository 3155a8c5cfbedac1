//! Limits work that may hang to one thread, however often it is requested.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Runs jobs one at a time, leaving the other blocking threads for the tables and CDRs.
#[derive(Debug)]
pub(crate) struct SerialExecutor(Arc<Semaphore>);

impl Default for SerialExecutor {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl SerialExecutor {
    /// Runs the job on a blocking thread after earlier jobs finish. Returns `None` if that takes longer than
    /// `timeout`; a job that has started keeps running.
    pub(super) async fn run_job<T: Send + 'static>(
        &self,
        timeout: Duration,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let free = Arc::clone(&self.0);
        let work = async {
            let place = free.acquire_owned().await.ok()?;
            let job = move || {
                // The thread holds the permit, not the waiting caller.
                let _place = place;
                job()
            };
            tokio::task::spawn_blocking(job).await.ok()
        };
        tokio::time::timeout(timeout, work).await.ok()?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::sync::mpsc;

    #[tokio::test]
    async fn a_job_that_hangs_holds_one_thread_and_no_caller_waits_for_ever() {
        let soon = Duration::from_millis(20);
        let late = Duration::from_secs(60);
        let one = SerialExecutor::default();
        let begun = Arc::new(AtomicU32::new(0));
        let (release, hangs) = mpsc::channel::<()>();
        assert_eq!(one.run_job(soon, move || hangs.recv().is_ok()).await, None);
        for _ in 0..5 {
            let begun = Arc::clone(&begun);
            assert_eq!(one.run_job(soon, move || begun.fetch_add(1, Ordering::SeqCst)).await, None);
        }
        release.send(()).expect("it still waits");
        let counted = Arc::clone(&begun);
        let others = one.run_job(late, move || counted.load(Ordering::SeqCst)).await;
        assert_eq!(others, Some(0), "whoever has gone before its turn takes no thread");
    }
}
