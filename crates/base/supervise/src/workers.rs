//! Failures of workers: the unnamed actors and tasks that a named actor starts, such as calls or a takeover.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

/// The pause after a task's panic, so that repeating the task cannot occupy a core.
const PANIC_PAUSE: Duration = Duration::from_millis(100);

/// The failures by kind of worker. Like the metrics, they are global to the process.
static WORKER_FAILURES: Mutex<BTreeMap<&str, u64>> = Mutex::new(BTreeMap::new());

/// Counts a failure in `tandem_actor_restarts_total{actor=kind}`, and in the status of the actor that
/// [declares](crate::ChildSpec::with_workers) this kind or of the service with this name.
pub fn worker_failed(kind: &'static str) {
    crate::restarts(kind).increment(1);
    *WORKER_FAILURES.lock().unwrap_or_else(PoisonError::into_inner).entry(kind).or_default() += 1;
}

pub(crate) fn failures(kind: &str) -> u64 {
    WORKER_FAILURES.lock().unwrap_or_else(PoisonError::into_inner).get(kind).copied().unwrap_or_default()
}

/// Runs a worker's task. If it panics, this counts the failure, pauses and returns `None`; the caller then repeats the
/// task, lets its actor start the next one, or fails the request that it served.
pub async fn catch_panic<T>(kind: &'static str, task: impl Future<Output = T>) -> Option<T> {
    let mut task = Box::pin(task);
    let result = poll_fn(move |context| {
        let polled = catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context)));
        polled.map_or(Poll::Ready(None), |poll| poll.map(Some))
    })
    .await;
    if result.is_none() {
        tracing::error!(actor = kind, "supervisor: a task panicked; its actor keeps running");
        worker_failed(kind);
        tokio::time::sleep(PANIC_PAUSE).await;
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ChildSpec, RestartStrategy, SupervisedActorStatus, Supervisor, SupervisorSpec, tasked};
    use ractor::Actor;

    #[tokio::test(start_paused = true)]
    async fn the_status_of_an_actor_has_its_queue_and_the_panics_of_its_workers() {
        let child = ChildSpec::new("owner", |up| tasked(Box::pin(std::future::pending()), up));
        let children = vec![child.with_workers(&["errand"]).with_queue(|| 7)];
        let plan = SupervisorSpec { name: "top", strategy: RestartStrategy::OneForOne, children };
        let (top, _) = Actor::spawn(None, Supervisor, plan).await.unwrap();
        assert_eq!(catch_panic("errand", async { 1 }).await, Some(1));
        assert_eq!(catch_panic("errand", async { panic!("a bug") }).await, None::<()>);
        let owner =
            SupervisedActorStatus::of("top", &top.get_cell(), crate::status::STATUS_TIMEOUT).await.children.remove(0);
        assert_eq!((owner.restarts, owner.queued), (1, Some(7)));
    }
}
