//! State shared by the service, its handles and its tasks.

use crate::TableStoreError;
use crate::blocking::blocking;
use crate::command::RequestId;
use crate::envelope::RequestAssembler;
use crate::leader_op::LeaderOp;
use crate::new_log::NewLog;
use crate::outcome::ReplyFromLeader;
use crate::pacing::LogPacer;
use crate::raft::{RaftContext, RaftInstance};
use crate::replica::Replica;
use crate::{DataDirIdentity, LeadershipStatus, Options, Transport, raft_types};
use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use ractor::ActorRef;
use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use supervise::{AccountConcurrencyLimiter, ConcurrencyPermit};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

/// How long after an import is abandoned a chunk may still arrive.
const LATE_IMPORT_CHUNK_WINDOW: Duration = Duration::from_secs(60);
/// Queue capacity for proposals forwarded by other nodes.
const FORWARDED_PROPOSAL_QUEUE_CAPACITY: usize = 1024;
/// A node's separate queue capacity for customers' changes. It is small, because the provider's next change waits
/// for those that are queued.
pub(crate) const CUSTOMER_CHANGE_QUEUE_CAPACITY: usize = 16;
/// The part of [`CUSTOMER_CHANGE_QUEUE_CAPACITY`] that one account may use.
const MAX_QUEUED_CHANGES_PER_CUSTOMER: usize = 2;
/// The number of other nodes whose full queues of customers' changes the leader accepts at once.
const MAX_FORWARDED_CUSTOMER_QUEUES: usize = 8;

/// State shared by the service and its handles.
pub(crate) struct SharedState {
    pub(crate) core: RaftContext,
    pub(crate) running: ArcSwapOption<RaftInstance>,
    pub(crate) identity: Mutex<Option<DataDirIdentity>>,
    pub(crate) actor: ArcSwapOption<ActorRef<ActorMessage>>,
    /// The free slots in the queue of changes proposed on this node. `forwarded` has those for changes from other
    /// nodes.
    pub(crate) queue: AccountConcurrencyLimiter,
    pub(crate) forwarded: AccountConcurrencyLimiter,
    /// Pending requests by ID.
    pub(crate) waiting: Mutex<HashMap<RequestId, watch::Receiver<ReplySlot>>>,
    pub(crate) parts: RequestAssembler,
    pub(crate) pacer: LogPacer,
    /// For the tasks that outlive a request.
    pub(crate) myself: Weak<Self>,
    /// Abandoned imports, with the time they were abandoned.
    abandoned: Mutex<BTreeMap<RequestId, Instant>>,
    pub(crate) random: Mutex<StdRng>,
    pub(crate) options: Options,
    process: u64,
    asked: AtomicU64,
}

/// The result of a queued request, once available.
pub(crate) type ReplySlot = Option<Result<ReplyFromLeader, TableStoreError>>;

/// A proposed change that is waiting in the leader's queue.
#[derive(Debug)]
pub(crate) struct QueuedProposal {
    pub(crate) id: RequestId,
    pub(crate) ask: Arc<LeaderOp>,
    pub(crate) to: watch::Sender<ReplySlot>,
    /// The change's slot in the queue of proposed changes, released before the reply is sent.
    pub(crate) place: Option<ConcurrencyPermit>,
}

/// A message to the actor that runs Raft for the tables. Only a `Handle` can create one.
#[derive(Debug)]
pub struct ActorMessage(pub(crate) Request);

#[derive(Debug)]
pub(crate) enum Request {
    /// Add a proposed change to the queue.
    Submit(QueuedProposal),
    /// The current batch of proposed changes has been processed.
    Ended,
    /// Start Raft with the directory's current identity.
    Run(oneshot::Sender<Result<(), TableStoreError>>),
    /// Turn this node into a single-node cluster.
    Rescue(oneshot::Sender<Result<DataDirIdentity, TableStoreError>>),
    /// Replace all members' logs, to resolve diverged histories.
    ReplaceLog(Box<NewLog>, oneshot::Sender<Result<(), TableStoreError>>),
    /// Resynchronise the tables, for this reason.
    Renew(String),
    Tick,
}

impl std::fmt::Debug for SharedState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("options", &self.options).finish_non_exhaustive()
    }
}

impl SharedState {
    pub(crate) fn new(
        options: &Options,
        replica: Arc<Replica>,
        transport: Arc<dyn Transport>,
        identity: Option<DataDirIdentity>,
    ) -> Arc<Self> {
        let mut random = options.seed.map_or_else(StdRng::from_os_rng, StdRng::seed_from_u64);
        let process = random.next_u64();
        if options.seed.is_some() {
            raft_types::seed(random.next_u64());
        }
        Arc::new_cyclic(|myself| Self {
            pacer: LogPacer::new(),
            myself: Weak::clone(myself),
            identity: Mutex::new(identity),
            core: RaftContext { replica, transport, leadership: watch::channel(LeadershipStatus::default()).0 },
            running: ArcSwapOption::empty(),
            actor: ArcSwapOption::empty(),
            queue: AccountConcurrencyLimiter::new(
                options.queue.max(1),
                CUSTOMER_CHANGE_QUEUE_CAPACITY,
                MAX_QUEUED_CHANGES_PER_CUSTOMER,
            ),
            forwarded: AccountConcurrencyLimiter::new(
                FORWARDED_PROPOSAL_QUEUE_CAPACITY,
                MAX_FORWARDED_CUSTOMER_QUEUES * CUSTOMER_CHANGE_QUEUE_CAPACITY,
                MAX_FORWARDED_CUSTOMER_QUEUES * MAX_QUEUED_CHANGES_PER_CUSTOMER,
            ),
            waiting: Mutex::default(),
            parts: RequestAssembler::default(),
            abandoned: Mutex::default(),
            random: Mutex::new(random),
            options: options.clone(),
            process,
            asked: AtomicU64::new(0),
        })
    }

    pub(crate) fn next_id(&self) -> RequestId {
        RequestId { process: self.process, number: self.asked.fetch_add(1, Ordering::Relaxed) }
    }

    /// A unique random number.
    pub(crate) fn draw(&self) -> u64 {
        self.random.lock().next_u64()
    }

    pub(crate) fn running(&self) -> Result<Arc<RaftInstance>, TableStoreError> {
        self.running.load_full().ok_or(TableStoreError::Stopped)
    }

    /// Refuses a request that resolving diverged histories could discard. An excluded node refuses all, because its
    /// last known leader has another history.
    pub(crate) fn check_conflicts(&self, request: &LeaderOp) -> Result<(), TableStoreError> {
        let replica = &self.core.replica;
        if !request.is_operator_change() && !replica.conflicts.is_excluded() {
            return Ok(());
        }
        match replica.conflicts.explain_refusal(&replica.publisher.cluster()) {
            Some(reason) => Err(TableStoreError::Diverged(reason)),
            None => Ok(()),
        }
    }

    pub(crate) fn refuse(&self) -> TableStoreError {
        metrics::counter!("tandem_queue_full_total", "queue" => "tables").increment(1);
        TableStoreError::Busy
    }

    /// Marks an import as abandoned.
    pub(crate) fn abandon(&self, import: RequestId) {
        self.abandoned.lock().insert(import, Instant::now());
    }

    /// Returns those of the `open` (uncommitted) imports that this node has abandoned. Also forgets abandoned imports
    /// that have no stored chunks, once no delayed chunk can still arrive.
    pub(crate) fn abandoned(&self, open: &[RequestId]) -> Vec<RequestId> {
        let mut abandoned = self.abandoned.lock();
        abandoned.retain(|import, since| open.contains(import) || since.elapsed() < LATE_IMPORT_CHUNK_WINDOW);
        abandoned.keys().filter(|import| open.contains(import)).copied().collect()
    }

    /// Restarts Raft if it has stopped on its own, such as after a failed write.
    pub(crate) async fn revive(&self) -> Result<(), TableStoreError> {
        if self.running.load().as_ref().is_some_and(|running| running.failed().is_none()) {
            return Ok(());
        }
        if self.identity.lock().is_none() {
            return Err(TableStoreError::NotFounded);
        }
        self.run().await
    }

    /// Asks the actor to start Raft.
    pub(crate) async fn run(&self) -> Result<(), TableStoreError> {
        let (to, answer) = oneshot::channel();
        let actor = self.actor.load_full().ok_or(TableStoreError::Stopped)?;
        actor.send_message(ActorMessage(Request::Run(to))).map_err(|_| TableStoreError::Stopped)?;
        answer.await.map_err(|_| TableStoreError::Stopped)?
    }

    /// Starts Raft, or restarts it if it has failed.
    pub(crate) async fn start(&self) -> Result<(), TableStoreError> {
        let Some(me) = self.identity.lock().as_ref().map(|identity| identity.node) else { return Ok(()) };
        if let Some(running) = self.running.load_full() {
            let Some(failed) = running.failed() else { return Ok(()) };
            tracing::error!(error = failed, "tables: Raft stopped; restarting it");
            self.halt().await;
        }
        let replica = &self.core.replica;
        let again = Arc::clone(replica);
        // After a failed write, RocksDB rejects all writes until reopened.
        blocking(replica, move || {
            if again.engine.is_failed() {
                again.engine.reopen()?;
                again.reload()?;
            }
            Ok(())
        })
        .await?;
        self.running.store(Some(Arc::new(self.core.start(me).await?)));
        Ok(())
    }

    pub(crate) async fn halt(&self) {
        if let Some(running) = self.running.swap(None) {
            running.stop().await;
            self.core.leadership.send_modify(|leadership| (leadership.leader, leadership.me) = (None, false));
        }
    }
}
