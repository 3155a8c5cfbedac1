//! Services: loops beside the call path that are restarted after a panic, with backoff and without limit.
//!
//! A service's failure never escalates, because no service is worth the calls that a restart of the node would end.

use crate::status::{ActorRunState, StatusRequest, SupervisedActorStatus};
use crate::task::AbortOnDropTask;
use crate::threads;
use primitives::backoff::Backoff;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};
use tokio::time::{Instant, sleep, timeout};

/// The delay before the first restart. It doubles with each further panic.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(100);
/// The longest delay before a restart.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(10);
/// A run that has lasted this long resets the delay.
const STABLE_RUN_TIME: Duration = Duration::from_secs(60);

/// A service's state. The next run gets it as a panic has left it.
pub type ServiceStateGuard<S> = OwnedMutexGuard<S>;

type ServiceFn = dyn Fn(ShutdownSignal) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send + Sync;

/// The declaration of a service, for [`crate::Tree::start`]. A service that returns has finished, and is not restarted.
#[must_use = "a service runs only once it is started in a tree"]
pub struct ServiceSpec {
    name: String,
    body: Arc<ServiceFn>,
    grace: Duration,
    queued: Option<Box<dyn Fn() -> u64 + Send + Sync>>,
}

impl ServiceSpec {
    /// A task that is cancelled at shutdown.
    pub fn new<S, R>(name: &str, state: S, run: fn(ServiceStateGuard<S>) -> R) -> Self
    where
        S: Send + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        Self::graceful(name, Duration::ZERO, state, move |state, shutdown| async move {
            tokio::select! {
                biased;
                () = shutdown.requested() => {}
                () = run(state) => {}
            }
        })
    }

    /// A task that ends by itself at shutdown, and is cancelled if that takes longer than `grace`.
    pub fn graceful<S, F, R>(name: &str, grace: Duration, state: S, run: F) -> Self
    where
        S: Send + 'static,
        F: FnOnce(ServiceStateGuard<S>, ShutdownSignal) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        let state = Arc::new(Mutex::new(state));
        let body: Arc<ServiceFn> = Arc::new(move |shutdown| {
            let (state, run) = (Arc::clone(&state), run.clone());
            Box::pin(async move {
                let state = state.lock_owned().await;
                run(state, shutdown).await;
            })
        });
        Self { name: name.to_owned(), body, grace, queued: None }
    }

    /// Blocking work on its own thread; the closure's captures are its state. Shutdown waits for at most `grace`.
    pub fn thread(name: &str, grace: Duration, run: impl FnMut(&InterruptibleSleeper) + Send + 'static) -> Self {
        Self::graceful(name, grace, ServiceThread { name: name.to_owned(), run: Box::new(run) }, run_thread)
    }

    /// A thread that calls `round` again after each pause that it returns. Shutdown does not wait for a round.
    pub fn repeating(name: &str, mut round: impl FnMut() -> Duration + Send + 'static) -> Self {
        Self::thread(name, Duration::ZERO, move |sleeper| while sleeper.sleep(round()) {})
    }

    /// Reports the length of the service's input queue in [`SupervisedActorStatus::queued`]. `length` must not block.
    pub fn with_queue(self, length: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self { queued: Some(Box::new(length)), ..self }
    }
}

/// Makes a run panic. The channel that carries it is closed to request a shutdown.
struct InjectedPanic;

/// The shutdown signal of a [graceful](ServiceSpec::graceful) service.
pub struct ShutdownSignal(oneshot::Receiver<InjectedPanic>);

impl ShutdownSignal {
    /// Completes when the service must end.
    ///
    /// # Panics
    /// After [`crate::Tree::inject_panics`].
    pub async fn requested(self) {
        assert!(self.0.await.is_err(), "injected panic");
    }
}

/// The interruptible sleep of a service's [thread](ServiceSpec::thread).
pub struct InterruptibleSleeper(RefCell<oneshot::Receiver<InjectedPanic>>);

impl InterruptibleSleeper {
    /// Sleeps for `pause` and returns `true`, or returns `false` as soon as the service must end.
    ///
    /// # Panics
    /// After [`crate::Tree::inject_panics`].
    #[must_use]
    pub fn sleep(&self, pause: Duration) -> bool {
        let mut signal = self.0.borrow_mut();
        if signal.is_terminated() {
            return false;
        }
        let received = threads::wait_for(pause, &mut *signal);
        assert!(!matches!(received, Some(Ok(InjectedPanic))), "injected panic");
        received.is_none()
    }
}

struct ServiceThread {
    name: String,
    run: Box<dyn FnMut(&InterruptibleSleeper) + Send>,
}

async fn run_thread(mut thread: ServiceStateGuard<ServiceThread>, shutdown: ShutdownSignal) {
    let (done, ended) = oneshot::channel();
    threads::start(thread.name.clone(), move || {
        (thread.run)(&InterruptibleSleeper(RefCell::new(shutdown.0)));
        let _ = done.send(());
    });
    if ended.await.is_err() {
        // Unlike `panic!`, this does not log the thread's panic a second time.
        std::panic::resume_unwind(Box::new(()));
    }
}

/// The actor that owns one service and restarts it.
pub(crate) struct ServiceActor;

pub(crate) enum ServiceActorMessage {
    Ended { has_panicked: bool },
    Restart,
    InjectPanic,
    Inspect(StatusRequest),
}

pub(crate) struct ServiceActorState {
    service: ServiceSpec,
    run: ServiceRun,
    activity: ActorRunState,
    backoff: Backoff,
    restarts: u64,
}

/// One run of a service's body.
struct ServiceRun {
    task: AbortOnDropTask,
    signal: Option<oneshot::Sender<InjectedPanic>>,
    /// Closed without a value if the body panics.
    returned: oneshot::Receiver<()>,
    began: Instant,
}

impl ServiceRun {
    fn start(service: &ServiceSpec, actor: ActorRef<ServiceActorMessage>) -> Self {
        let (signal, shutdown) = oneshot::channel();
        let body = (service.body)(ShutdownSignal(shutdown));
        let (done, returned) = oneshot::channel();
        let body = async move {
            body.await;
            let _ = done.send(());
            String::new()
        };
        // A task also ends when the runtime shuts down, which is no failure.
        let ended = move |_| drop(actor.cast(ServiceActorMessage::Ended { has_panicked: std::thread::panicking() }));
        Self { task: AbortOnDropTask::spawn(body, ended), signal: Some(signal), returned, began: Instant::now() }
    }
}

impl ServiceActorState {
    /// Counts a panic, and returns the delay before the next run.
    fn count_panic(&mut self) -> Duration {
        if self.run.began.elapsed() >= STABLE_RUN_TIME {
            self.backoff.reset();
        }
        let delay = self.backoff.next_delay();
        (self.activity, self.restarts) = (ActorRunState::Restarting, self.restarts + 1);
        let actor = self.service.name.as_str();
        tracing::error!(actor, ?delay, "supervisor: a service panicked; restarting it");
        crate::restarts(actor).increment(1);
        delay
    }

    fn restart(&mut self, myself: ActorRef<ServiceActorMessage>) {
        (self.run, self.activity) = (ServiceRun::start(&self.service, myself), ActorRunState::Running);
    }

    /// Requests the shutdown, and waits until a run has returned: one that panicked may have left work to deliver.
    async fn finish(&mut self, myself: ActorRef<ServiceActorMessage>) {
        self.backoff.reset();
        loop {
            if self.activity == ActorRunState::Restarting {
                self.restart(myself.clone());
            }
            self.run.signal = None;
            if (&mut self.run.returned).await.is_ok() {
                return;
            }
            sleep(self.count_panic()).await;
        }
    }

    fn status(&self) -> SupervisedActorStatus {
        let queued = self.service.queued.as_ref().map(|length| length());
        let restarts = self.restarts + crate::workers::failures(&self.service.name);
        SupervisedActorStatus { restarts, queued, ..SupervisedActorStatus::new(&self.service.name, self.activity) }
    }
}

impl Actor for ServiceActor {
    type Msg = ServiceActorMessage;
    type State = ServiceActorState;
    type Arguments = ServiceSpec;

    async fn pre_start(
        &self,
        myself: ActorRef<ServiceActorMessage>,
        service: ServiceSpec,
    ) -> Result<ServiceActorState, ActorProcessingErr> {
        crate::restarts(&service.name).increment(0);
        let run = ServiceRun::start(&service, myself);
        Ok(ServiceActorState {
            service,
            run,
            activity: ActorRunState::Running,
            backoff: Backoff::new(MIN_RESTART_DELAY, MAX_RESTART_DELAY),
            restarts: 0,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<ServiceActorMessage>,
        message: ServiceActorMessage,
        state: &mut ServiceActorState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            ServiceActorMessage::Ended { has_panicked: true } => {
                drop(myself.send_after(state.count_panic(), || ServiceActorMessage::Restart))
            }
            ServiceActorMessage::Ended { has_panicked: false } => state.activity = ActorRunState::Finished,
            ServiceActorMessage::Restart => state.restart(myself),
            ServiceActorMessage::InjectPanic => _ = state.run.signal.take().map(|signal| signal.send(InjectedPanic)),
            ServiceActorMessage::Inspect(inspect) => inspect.reply(state.status()),
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        myself: ActorRef<ServiceActorMessage>,
        state: &mut ServiceActorState,
    ) -> Result<(), ActorProcessingErr> {
        let grace = state.service.grace;
        if !grace.is_zero() {
            let _ = timeout(grace, state.finish(myself)).await;
        }
        state.run.signal = None;
        state.run.task.stop().await;
        Ok(())
    }
}
