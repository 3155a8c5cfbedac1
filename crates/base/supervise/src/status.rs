//! Snapshots of a running supervision tree.

use ractor::ActorCell;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a top-level actor may take to report. A supervisor does not while it restarts a child.
pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_millis(800);

/// What an actor is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ActorRunState {
    /// It is running.
    Running,
    /// It has failed, and waits for its restart.
    Restarting,
    /// It has completed its work, or has none on this node.
    Finished,
    /// It did not report in time.
    Unresponsive,
}

/// An actor of the tree, or all sibling actors of one name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SupervisedActorStatus {
    /// The name, as in `tandem_actor_restarts_total`.
    pub name: String,
    /// What it is doing.
    pub activity: ActorRunState,
    /// The number of siblings with this name.
    pub instances: u64,
    /// The number of unnamed actors that it supervises, such as calls.
    pub workers: u64,
    /// Its restarts since its supervisor started, and the failures of its workers.
    pub restarts: u64,
    /// The length of its mailbox or input queue, if it reports one.
    pub queued: Option<u64>,
    /// Its named children, in starting order.
    pub children: Vec<SupervisedActorStatus>,
}

impl SupervisedActorStatus {
    pub(crate) fn new(name: &str, activity: ActorRunState) -> Self {
        let name = name.to_owned();
        Self { name, activity, instances: 1, workers: 0, restarts: 0, queued: None, children: Vec::new() }
    }

    /// The status of a supervisor or of any other actor that is no service.
    pub(crate) async fn of(name: &str, cell: &ActorCell, timeout: Duration) -> Self {
        if cell.is_message_type_of::<StatusRequest>() != Some(true) {
            return Self { workers: cell.get_children().len() as u64, ..Self::new(name, ActorRunState::Running) };
        }
        let status = StatusRequest::ask(timeout, |inspect| drop(cell.send_message(inspect))).await;
        Self { name: name.to_owned(), ..status.unwrap_or_else(|| Self::new(name, ActorRunState::Unresponsive)) }
    }

    pub(crate) fn add_child(&mut self, child: Self) {
        match self.children.iter_mut().find(|known| known.name == child.name && known.activity == child.activity) {
            Some(known) => {
                known.instances += child.instances;
                known.workers += child.workers;
                known.restarts += child.restarts;
                known.queued = known.queued.zip(child.queued).map(|(known, more)| known + more);
                child.children.into_iter().for_each(|below| known.add_child(below));
            }
            None => self.children.push(child),
        }
    }
}

/// A request for an actor's [`SupervisedActorStatus`], and the only message of a [`crate::Supervisor`].
pub struct StatusRequest(oneshot::Sender<SupervisedActorStatus>, Duration);

impl StatusRequest {
    pub(crate) async fn ask(timeout: Duration, send: impl FnOnce(Self)) -> Option<SupervisedActorStatus> {
        let (reply, status) = oneshot::channel();
        send(Self(reply, timeout));
        tokio::time::timeout(timeout, status).await.ok()?.ok()
    }

    /// Shorter than the supervisor's own, so that a silent child does not hide its siblings.
    pub(crate) fn child_timeout(&self) -> Duration {
        self.1 / 2
    }

    pub(crate) fn reply(self, status: SupervisedActorStatus) {
        // The requester may have timed out.
        let _ = self.0.send(status);
    }
}
