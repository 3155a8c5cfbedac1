//! Restart strategies, which ractor leaves to its users. This crate does not depend on the actors it supervises.
//!
//! A [`Supervisor`] starts its children in order, and restarts any that exits unexpectedly according to its
//! [`RestartStrategy`]. After more than [`MAX_RESTARTS`] restarts within [`RESTART_WINDOW`], the supervisor itself
//! fails and escalates to its own supervisor. The root supervisor ends the process, which systemd restarts.
//!
//! A [`ServiceSpec`] is a loop beside the call path. It is restarted with backoff and never escalates. A node's
//! [`Tree`] holds its services and its root supervisor.
//!
//! A [`AbortOnDropTask`] is a background loop owned by an actor, and [`tasked`] creates an actor that only runs one. An
//! [`ActorHandle`] is a handle to an actor that may be restarted.

mod actor_handle;
mod backlog;
mod now;
mod service;
mod slots;
mod spawn;
mod status;
mod task;
mod threads;
mod tree;
mod workers;

pub use actor_handle::ActorHandle;
pub use backlog::PanicSafeBatch;
pub use now::{BATCH_TICK, now, see_clocks_through, until_tick};
pub use service::{InterruptibleSleeper, ServiceSpec, ServiceStateGuard, ShutdownSignal};
pub use slots::{AccountConcurrencyLimiter, ConcurrencyPermit};
pub use spawn::spawn;
pub use status::{ActorRunState, StatusRequest, SupervisedActorStatus};
pub use task::{AbortOnDropTask, TaskFuture, tasked};
pub use threads::{SimulatedThreads, blocking, on_own_thread, on_thread_start, simulate_threads, wait_for};
pub use tree::{ServiceGroup, Tree};
pub use workers::{catch_panic, worker_failed};

use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, ActorStatus, SupervisionEvent};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum restarts within [`RESTART_WINDOW`].
pub const MAX_RESTARTS: usize = 3;
/// The time over which restarts are counted.
pub const RESTART_WINDOW: Duration = Duration::from_secs(60);
/// How long a child may take to stop before it is killed.
const CHILD_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// An actor's series of `tandem_actor_restarts_total`.
fn restarts(actor: &str) -> metrics::Counter {
    metrics::counter!("tandem_actor_restarts_total", "actor" => actor.to_owned())
}

/// What is restarted when a child fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestartStrategy {
    /// Only that child: its siblings do not depend on it.
    OneForOne,
    /// That child and all that were started after it: they depend on it.
    RestForOne,
}

type StartFuture = Pin<Box<dyn Future<Output = Result<ActorCell, ActorProcessingErr>> + Send>>;

/// The specification for starting and restarting one child.
pub struct ChildSpec {
    name: &'static str,
    start: Box<dyn Fn(ActorCell) -> StartFuture + Send + Sync>,
    restarts: u64,
    workers: &'static [&'static str],
    queued: Option<Arc<dyn Fn() -> u64 + Send + Sync>>,
}

impl ChildSpec {
    /// Creates the specification. `start` receives the supervisor's cell and returns the linked child.
    pub fn new<F, R, E>(name: &'static str, start: F) -> Self
    where
        F: Fn(ActorCell) -> R + Send + Sync + 'static,
        R: Future<Output = Result<ActorCell, E>> + Send + 'static,
        E: Into<ActorProcessingErr>,
    {
        let start = move |supervisor| -> StartFuture {
            let starting = start(supervisor);
            Box::pin(async move { starting.await.map_err(Into::into) })
        };
        Self { name, start: Box::new(start), restarts: 0, workers: &[], queued: None }
    }

    /// Declares the kinds of workers whose [failures](worker_failed) count in this child's
    /// [`SupervisedActorStatus::restarts`].
    #[must_use]
    pub fn with_workers(self, workers: &'static [&'static str]) -> Self {
        Self { workers, ..self }
    }

    /// Reports the messages that wait for the child or its workers in [`SupervisedActorStatus::queued`]. ractor does
    /// not count them. `length` runs only when the tree is inspected, and must not wait for I/O.
    #[must_use]
    pub fn with_queue(self, length: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self { queued: Some(Arc::new(length)), ..self }
    }

    fn status(&self, cell: ActorCell, timeout: Duration) -> impl Future<Output = SupervisedActorStatus> + Send + use<> {
        let restarts = self.restarts + self.workers.iter().copied().map(workers::failures).sum::<u64>();
        let (name, queued) = (self.name, self.queued.clone());
        async move {
            SupervisedActorStatus {
                restarts,
                queued: queued.map(|length| length()),
                ..SupervisedActorStatus::of(name, &cell, timeout).await
            }
        }
    }
}

/// An actor that starts its children and restarts them when they fail.
pub struct Supervisor;

/// A supervisor's start arguments.
pub struct SupervisorSpec {
    /// The name used in logs and in `actor_restarts_total{actor}`.
    pub name: &'static str,
    /// The restart strategy.
    pub strategy: RestartStrategy,
    /// The children, in dependency order.
    pub children: Vec<ChildSpec>,
}

/// A supervisor's state.
pub struct SupervisorState {
    plan: SupervisorSpec,
    running: Vec<Option<ActorCell>>,
    restarts: VecDeque<Instant>,
}

impl Actor for Supervisor {
    type Msg = StatusRequest;
    type State = SupervisorState;
    type Arguments = SupervisorSpec;

    async fn pre_start(
        &self,
        myself: ActorRef<StatusRequest>,
        plan: SupervisorSpec,
    ) -> Result<SupervisorState, ActorProcessingErr> {
        for child in &plan.children {
            // Export 0 from the start, because Prometheus does not see the first increase of a new series.
            child.workers.iter().chain([&child.name]).for_each(|name| restarts(name).increment(0));
        }
        let mut state = SupervisorState { running: Vec::new(), restarts: VecDeque::new(), plan };
        state.running.resize(state.plan.children.len(), None);
        for index in 0..state.plan.children.len() {
            if let Err(error) = state.start(index, &myself).await {
                state.stop_from(0).await;
                return Err(error);
            }
        }
        Ok(state)
    }

    async fn handle(
        &self,
        _: ActorRef<StatusRequest>,
        inspect: StatusRequest,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        let mut status = SupervisedActorStatus::new(state.plan.name, ActorRunState::Running);
        let children = state.plan.children.iter().zip(&state.running);
        let children: Vec<_> = children
            .filter_map(|(child, cell)| Some(spawn(child.status(cell.clone()?, inspect.child_timeout()))))
            .collect();
        // In a task, so that waiting for a child never delays a restart.
        spawn(async move {
            for child in children {
                if let Ok(child) = child.await {
                    status.add_child(child);
                }
            }
            inspect.reply(status);
        });
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<StatusRequest>,
        event: SupervisionEvent,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        let (who, why) = match event {
            SupervisionEvent::ActorFailed(who, why) => (who.get_id(), why.to_string()),
            SupervisionEvent::ActorTerminated(who, _, why) => (who.get_id(), why.unwrap_or_default()),
            SupervisionEvent::ActorStarted(_) | SupervisionEvent::ProcessGroupChanged(_) => return Ok(()),
        };
        // A child that this supervisor stopped itself is no longer in `running`.
        let Some(index) = state.index_of(who) else { return Ok(()) };
        let name = state.plan.children[index].name;
        tracing::error!(actor = name, supervisor = state.plan.name, reason = %why, "supervisor: an actor exited unexpectedly; restarting it");
        restarts(name).increment(1);
        state.plan.children[index].restarts += 1;
        state.running[index] = None;
        if state.too_many_restarts() {
            return Err(format!("{}: {name} keeps failing", state.plan.name).into());
        }
        state.restart(index, &myself).await
    }

    async fn post_stop(
        &self,
        _: ActorRef<StatusRequest>,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        state.stop_from(0).await;
        Ok(())
    }
}

impl SupervisorState {
    async fn start(&mut self, index: usize, myself: &ActorRef<StatusRequest>) -> Result<(), ActorProcessingErr> {
        let child = &self.plan.children[index];
        let cell = (child.start)(myself.get_cell()).await?;
        self.running[index] = Some(cell);
        Ok(())
    }

    fn index_of(&self, who: ActorId) -> Option<usize> {
        self.running.iter().position(|cell| cell.as_ref().is_some_and(|cell| cell.get_id() == who))
    }

    fn too_many_restarts(&mut self) -> bool {
        let now = Instant::now();
        self.restarts.push_back(now);
        while self.restarts.front().is_some_and(|at| now.duration_since(*at) > RESTART_WINDOW) {
            self.restarts.pop_front();
        }
        self.restarts.len() > MAX_RESTARTS
    }

    async fn restart(&mut self, index: usize, myself: &ActorRef<StatusRequest>) -> Result<(), ActorProcessingErr> {
        let last = match self.plan.strategy {
            RestartStrategy::OneForOne => index,
            RestartStrategy::RestForOne => {
                self.stop_from(index + 1).await;
                self.plan.children.len() - 1
            }
        };
        for index in index..=last {
            self.start(index, myself).await?;
        }
        Ok(())
    }

    /// Stops children in the reverse of their starting order.
    async fn stop_from(&mut self, first: usize) {
        for cell in self.running[first..].iter_mut().rev().filter_map(Option::take) {
            if matches!(cell.get_status(), ActorStatus::Stopped) {
                continue;
            }
            if cell.stop_and_wait(Some("supervisor".to_owned()), Some(CHILD_STOP_TIMEOUT)).await.is_err() {
                cell.kill();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::sync::mpsc;

    /// A test actor that reports its starts and fails on request.
    struct Worker(&'static str, mpsc::Sender<(&'static str, ActorRef<Fail>)>);
    struct Fail;

    impl Actor for Worker {
        type Msg = Fail;
        type State = ();
        type Arguments = ();

        async fn pre_start(&self, myself: ActorRef<Fail>, (): ()) -> Result<(), ActorProcessingErr> {
            self.1.try_send((self.0, myself)).map_err(|e| e.to_string().into())
        }

        async fn handle(&self, _: ActorRef<Fail>, _: Fail, (): &mut ()) -> Result<(), ActorProcessingErr> {
            Err("told to".into())
        }
    }

    async fn tree(
        strategy: RestartStrategy,
    ) -> (ActorRef<StatusRequest>, mpsc::Receiver<(&'static str, ActorRef<Fail>)>, Arc<AtomicUsize>) {
        let (starts, started) = mpsc::channel(64);
        let count = Arc::new(AtomicUsize::new(0));
        let child = |name: &'static str| {
            let (starts, count) = (starts.clone(), Arc::clone(&count));
            ChildSpec::new(name, move |supervisor| {
                let (starts, count) = (starts.clone(), Arc::clone(&count));
                async move {
                    count.fetch_add(1, Ordering::Relaxed);
                    let (actor, _) = Actor::spawn_linked(None, Worker(name, starts), (), supervisor).await?;
                    Ok::<_, ractor::SpawnErr>(actor.get_cell())
                }
            })
        };
        let plan = SupervisorSpec { name: "test", strategy, children: vec![child("a"), child("b"), child("c")] };
        let (supervisor, _) = Actor::spawn(None, Supervisor, plan).await.expect("starts");
        (supervisor, started, count)
    }

    async fn next(started: &mut mpsc::Receiver<(&'static str, ActorRef<Fail>)>) -> (&'static str, ActorRef<Fail>) {
        tokio::time::timeout(Duration::from_secs(5), started.recv()).await.expect("in time").expect("open")
    }

    #[tokio::test]
    async fn rest_for_one_restarts_what_depends_on_the_failed() {
        let (supervisor, mut started, _) = tree(RestartStrategy::RestForOne).await;
        let mut cells = Vec::new();
        for expected in ["a", "b", "c"] {
            let (name, cell) = next(&mut started).await;
            assert_eq!(name, expected);
            cells.push(cell);
        }
        cells[1].cast(Fail).expect("alive");
        assert_eq!(next(&mut started).await.0, "b");
        assert_eq!(next(&mut started).await.0, "c");
        assert_eq!(cells[0].get_status(), ActorStatus::Running);
        let status = SupervisedActorStatus::of("test", &supervisor.get_cell(), status::STATUS_TIMEOUT).await;
        let restarts: Vec<_> = status.children.iter().map(|child| (child.name.as_str(), child.restarts)).collect();
        assert_eq!(restarts, [("a", 0), ("b", 1), ("c", 0)]);
        supervisor.stop_and_wait(None, None).await.expect("stops");
    }

    #[tokio::test]
    async fn one_for_one_restarts_only_the_failed_and_gives_up_at_the_intensity() {
        let (supervisor, mut started, count) = tree(RestartStrategy::OneForOne).await;
        next(&mut started).await;
        let (_, mut b) = next(&mut started).await;
        next(&mut started).await;
        for _ in 0..MAX_RESTARTS {
            b.cast(Fail).expect("alive");
            let (name, again) = next(&mut started).await;
            assert_eq!(name, "b");
            b = again;
        }
        b.cast(Fail).expect("alive");
        supervisor.wait(Some(Duration::from_secs(5))).await.expect("the supervisor fails in its turn");
        assert_eq!(count.load(Ordering::Relaxed), 3 + MAX_RESTARTS);
    }
}
