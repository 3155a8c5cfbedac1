//! The actor in front of Raft: starts and stops it, recovers it after a failed write, and submits proposals batch by
//! batch. Blocking work runs on a blocking thread, so it never delays a call.

use crate::blocking::blocking;
use crate::command::RequestId;
use crate::replica::Replica;
use crate::resync::ResyncState;
use crate::shared::{ActorMessage, QueuedProposal, Request, SharedState};
use crate::stall_detector::CommitStallDetector;
use crate::sweep::ImportSweeper;
use crate::{identity, leader, new_log};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The interval for Raft maintenance and for freeing old in-memory views of the tables that no call uses any more.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node looks for members with another history.
const CONFLICT_SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// The most proposed changes that the leader evaluates in one batch.
const MAX_BATCH_PROPOSALS: usize = 512;

/// The service that stores and replicates the tables. It is opened once and spawned by a supervisor, which spawns it
/// again after a failure.
#[derive(Clone, Debug)]
pub struct Tables {
    shared: Arc<SharedState>,
}

/// The actor's state.
#[derive(Debug, Default)]
pub struct ActorState {
    queue: VecDeque<QueuedProposal>,
    busy: bool,
    sweep: ImportSweeper,
    stall_detector: CommitStallDetector,
    renewal: ResyncState,
    last_conflict_search: Option<Instant>,
}

impl Tables {
    pub(crate) const fn new(shared: Arc<SharedState>) -> Self {
        Self { shared }
    }
}

impl Actor for Tables {
    type Msg = ActorMessage;
    type State = ActorState;
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<ActorMessage>, (): ()) -> Result<ActorState, ActorProcessingErr> {
        let shared = &self.shared;
        // After a panic, the previous Raft instance is still running.
        shared.halt().await;
        shared.waiting.lock().clear();
        if shared.core.replica.engine.is_failed() {
            let replica = Arc::clone(&shared.core.replica);
            blocking(&shared.core.replica, move || replica.engine.reopen().and_then(|()| replica.reload())).await?;
        }
        if shared.identity.lock().is_none()
            && let Some(me) = &shared.options.alone
        {
            identity::found(shared, me).await?;
        }
        shared.start().await?;
        myself.send_interval(MAINTENANCE_INTERVAL, || ActorMessage(Request::Tick));
        shared.actor.store(Some(Arc::new(myself)));
        Ok(ActorState::default())
    }

    async fn post_stop(&self, _: ActorRef<ActorMessage>, _: &mut ActorState) -> Result<(), ActorProcessingErr> {
        let shared = &self.shared;
        shared.actor.store(None);
        if let Some(running) = shared.running.load_full() {
            running.hand_over().await;
        }
        shared.halt().await;
        let replica = Arc::clone(&shared.core.replica);
        blocking(&shared.core.replica, move || {
            replica.engine.close();
            Ok(())
        })
        .await?;
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<ActorMessage>,
        ActorMessage(request): ActorMessage,
        state: &mut ActorState,
    ) -> Result<(), ActorProcessingErr> {
        match request {
            Request::Submit(queued) => state.queue.push_back(queued),
            Request::Ended => state.busy = false,
            Request::Run(to) => {
                // The requester may be gone.
                let _ = to.send(self.shared.start().await);
            }
            Request::Rescue(to) => {
                self.shared.halt().await;
                let rescued = identity::rescue(&self.shared).await;
                let started = self.shared.start().await;
                // The requester may be gone.
                let _ = to.send(rescued.and_then(|identity| started.map(|()| identity)));
            }
            Request::ReplaceLog(log, reply) => {
                self.shared.halt().await;
                let replaced = new_log::start_new_log(&self.shared.core, *log, || self.shared.next_id()).await;
                let started = self.shared.start().await;
                // The requester may be gone.
                let _ = reply.send(replaced.and(started));
            }
            Request::Renew(why) => state.renewal.begin(&self.shared, &why).await,
            Request::Tick => self.tick(state).await,
        }
        if !state.busy && !state.queue.is_empty() {
            state.busy = true;
            let length = state.queue.len().min(MAX_BATCH_PROPOSALS);
            self.run_batch(myself, state.queue.drain(..length).collect());
        }
        Ok(())
    }
}

impl Tables {
    fn run_batch(&self, myself: ActorRef<ActorMessage>, batch: VecDeque<QueuedProposal>) {
        let shared = Arc::clone(&self.shared);
        tokio::spawn(async move {
            let freed = Arc::clone(&shared.core.replica);
            let ids: Vec<RequestId> = batch.iter().map(|queued| queued.id).collect();
            let worker = Arc::clone(&shared);
            let ended = tokio::spawn(async move { leader::run(&worker, batch).await }).await;
            if let Err(error) = ended {
                // Waiters see their channel close.
                tracing::error!(%error, "tables: an internal error aborted a batch of configuration changes");
                let mut waiting = shared.waiting.lock();
                ids.iter().for_each(|id| drop(waiting.remove(id)));
            }
            // The actor may have stopped meanwhile.
            let _ = myself.send_message(ActorMessage(Request::Ended));
            free(freed).await;
        });
    }

    async fn tick(&self, state: &mut ActorState) {
        let shared = &self.shared;
        let raft = shared.core.leadership.borrow().clone();
        state.stall_detector.watch(&raft);
        state.renewal.look(shared);
        if let Err(error) = shared.start().await {
            tracing::error!(%error, "tables: failed to join the Raft group");
        }
        if let Some(running) = shared.running.load_full() {
            let replica = &shared.core.replica;
            replica.conflicts.expire(&replica.publisher.cluster(), replica.summary().content.entry);
            running.look();
            if state.last_conflict_search.is_none_or(|last| last.elapsed() >= CONFLICT_SEARCH_INTERVAL) {
                state.last_conflict_search = Some(Instant::now());
                tokio::spawn(running.find_conflicts());
            }
            if let Err(error) = running.compact().await {
                tracing::warn!(%error, "tables: failed to compact the Raft log");
            }
        }
        free(Arc::clone(&shared.core.replica)).await;
        state.sweep.sweep(shared);
        if raft.me && identity::is_outdated(shared) {
            let shared = Arc::clone(shared);
            // Spawned, because the actor cannot serve requests while it is in this handler.
            tokio::spawn(async move {
                if let Err(error) = identity::renew(&shared).await {
                    tracing::debug!(%error, "tables: failed to record this node's upgrade; it is still listed with its older release");
                }
            });
        }
    }
}

/// Frees old in-memory views of the tables in the background, so that no call pays for that.
async fn free(replica: Arc<Replica>) {
    let freed = Arc::clone(&replica);
    let freeing = blocking(&replica, move || {
        freed.publisher.free_retired();
        Ok(())
    });
    if let Err(error) = freeing.await {
        tracing::error!(%error, "tables: failed to free old in-memory versions of the tables");
    }
}
