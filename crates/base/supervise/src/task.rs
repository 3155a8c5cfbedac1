//! Background tasks of actors. The runtime does not report a task's panic, and ractor calls `post_stop` only on an
//! orderly stop, so a socket loop could otherwise die unnoticed or keep running alongside its successor.

use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SpawnErr};
use std::future::Future;
use std::pin::Pin;
use tokio::task::JoinHandle;

/// A task that is aborted when this handle is dropped, and that reports its own exit.
pub struct AbortOnDropTask(JoinHandle<()>);

impl AbortOnDropTask {
    /// Runs `task` and calls `ended` with the exit reason: the task's result, or that it panicked.
    pub fn spawn(
        task: impl Future<Output = String> + Send + 'static,
        ended: impl FnOnce(String) + Send + 'static,
    ) -> Self {
        Self(tokio::spawn(async move {
            // This guard is also dropped on a panic.
            let mut notifier = ExitNotifier { ended: Some(ended), why: "it panicked".to_owned() };
            notifier.why = task.await;
        }))
    }

    /// Aborts the task and waits for it to finish.
    pub async fn stop(&mut self) {
        self.0.abort();
        self.ended().await;
    }

    /// Waits for the task to finish, for any reason.
    pub async fn ended(&mut self) {
        // A join handle can only be awaited to completion once.
        if !self.0.is_finished() {
            let _ = (&mut self.0).await;
        }
    }
}

impl Drop for AbortOnDropTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct ExitNotifier<F: FnOnce(String)> {
    ended: Option<F>,
    why: String,
}

impl<F: FnOnce(String)> Drop for ExitNotifier<F> {
    fn drop(&mut self) {
        if let Some(ended) = self.ended.take() {
            ended(std::mem::take(&mut self.why));
        }
    }
}

/// A task for [`tasked`]. Any exit fails its actor.
pub type TaskFuture = Pin<Box<dyn Future<Output = String> + Send>>;

/// An actor around one long-running task: it lives as long as the task and takes no messages.
struct TaskActor;

/// Reports why the task ended.
struct TaskExit(String);

/// Runs the task under a supervisor until the actor is stopped.
///
/// # Errors
/// Fails if the actor does not start.
pub async fn tasked(task: TaskFuture, supervisor: ActorCell) -> Result<ActorCell, SpawnErr> {
    let (actor, _) = Actor::spawn_linked(None, TaskActor, task, supervisor).await?;
    Ok(actor.get_cell())
}

impl Actor for TaskActor {
    type Msg = TaskExit;
    type State = AbortOnDropTask;
    type Arguments = TaskFuture;

    async fn pre_start(
        &self,
        myself: ActorRef<TaskExit>,
        task: TaskFuture,
    ) -> Result<AbortOnDropTask, ActorProcessingErr> {
        // The actor may be stopping already.
        Ok(AbortOnDropTask::spawn(task, move |why| drop(myself.cast(TaskExit(why)))))
    }

    async fn handle(
        &self,
        _: ActorRef<TaskExit>,
        ended: TaskExit,
        _: &mut AbortOnDropTask,
    ) -> Result<(), ActorProcessingErr> {
        Err(ended.0.into())
    }

    async fn post_stop(&self, _: ActorRef<TaskExit>, task: &mut AbortOnDropTask) -> Result<(), ActorProcessingErr> {
        task.stop().await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::sync::{mpsc, oneshot};
    use tokio::time::timeout;

    const TEST_TIMEOUT: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn the_end_of_a_task_is_reported_however_it_comes() {
        let (notify, mut hears) = mpsc::channel(4);
        let spawn = |task: TaskFuture| {
            let notify = notify.clone();
            AbortOnDropTask::spawn(task, move |why| notify.try_send(why).expect("the test listens"))
        };
        let tasks = [
            spawn(Box::pin(async { "no socket".to_owned() })),
            spawn(Box::pin(async { panic!("a message that nobody foresaw") })),
        ];
        let mut message = [hears.recv().await, hears.recv().await].map(Option::unwrap_or_default);
        message.sort();
        assert_eq!(message, ["it panicked", "no socket"]);
        drop(tasks);
    }

    #[tokio::test]
    async fn a_task_ends_with_its_actor_also_where_that_is_killed() {
        let (held, ends) = oneshot::channel::<()>();
        let (begins, begun) = oneshot::channel();
        let work = async move {
            let _held = held;
            let _ = begins.send(());
            std::future::pending().await
        };
        let (actor, _) = Actor::spawn(None, TaskActor, Box::pin(work) as TaskFuture).await.expect("starts");
        begun.await.expect("it runs");
        actor.kill();
        assert!(timeout(TEST_TIMEOUT, ends).await.expect("it is gone").is_err());
    }

    #[tokio::test]
    async fn an_actor_fails_with_its_task() {
        let (actor, ended) =
            Actor::spawn(None, TaskActor, Box::pin(async { "done".to_owned() }) as TaskFuture).await.expect("starts");
        timeout(TEST_TIMEOUT, ended).await.expect("in time").expect("ends");
        assert_eq!(actor.get_status(), ractor::ActorStatus::Stopped);
    }
}
