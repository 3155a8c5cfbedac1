//! The leader's request handling, one batch of revisions at a time.

use crate::TableStoreError;
use crate::blocking::blocking;
use crate::chunk::{MAX_IMPORT_CHUNKS_IN_FLIGHT, RowChunker, StagedChunk, sent};
use crate::command::{ChangeEntry, Command, RequestId, RevisionEntry};
use crate::leader_op::LeaderOp;
use crate::limits::MAX_ENTRY_BYTES;
use crate::outcome::{ReplyFromLeader, RequestOutcome};
use crate::plan::{PlannedChange, PlannedRevision, ProposalBatchPlan, plan};
use crate::preparation;
use crate::raft::RaftInstance;
use crate::replica::StagedRevision;
use crate::shared::{ActorMessage, QueuedProposal, ReplySlot, Request, SharedState};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt};
use placement::ClusterChange;
use schema::{Change, VersionGate};
use side_state::SideCommand as _;
use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;
use supervise::ConcurrencyPermit;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a requester waits before it gets a "pending" reply.
const PENDING_REPLY_DELAY: Duration = Duration::from_secs(2);
/// Timeout for a quorum to confirm this node's leadership.
const LEADERSHIP_CONFIRM_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the result of a slow request is kept for a requester that was told to ask again.
const SLOW_RESULT_RETENTION: Duration = Duration::from_secs(10);
/// The most times that the leader re-evaluates a batch of proposed changes because the tables have changed meanwhile.
const MAX_PROPOSAL_BATCH_ATTEMPTS: usize = 8;

/// Executes a request on the Raft leader. Errors are converted to the variants that other nodes can decode.
pub(crate) fn serve(
    shared: &SharedState,
    id: RequestId,
    ask: Arc<LeaderOp>,
    place: Option<ConcurrencyPermit>,
) -> BoxFuture<'_, Result<ReplyFromLeader, TableStoreError>> {
    Box::pin(async move {
        let running = shared.running().map_err(TableStoreError::for_wire)?;
        shared.check_conflicts(&ask).map_err(TableStoreError::for_wire)?;
        let work = async {
            if ask.is_revision() {
                queued(shared, id, ask, place).await
            } else if matches!(*ask, LeaderOp::ReadIndex) {
                direct(shared, &running, id, &ask).await
            } else {
                direct_once(shared, &running, id, ask).await
            }
        };
        in_time(&running, work).await
    })
}

/// Handles a requester's repeated query for the result of a request that is already being executed.
pub(crate) async fn again(shared: &SharedState, id: RequestId) -> Result<ReplyFromLeader, TableStoreError> {
    let running = shared.running().map_err(TableStoreError::for_wire)?;
    let waiting = shared.waiting.lock().get(&id).cloned();
    let unknown = || TableStoreError::NoQuorum("the leader no longer has the pending request".into());
    in_time(&running, wait(waiting.ok_or_else(unknown)?)).await
}

/// Runs `work` and returns its result, or "pending" if it does not finish within the reply timeout.
async fn in_time(
    running: &RaftInstance,
    work: impl Future<Output = Result<ReplyFromLeader, TableStoreError>>,
) -> Result<ReplyFromLeader, TableStoreError> {
    match tokio::time::timeout(PENDING_REPLY_DELAY, work).await {
        Ok(answer) => answer.map_err(TableStoreError::for_wire),
        // Raft does not answer while the disk hangs.
        Err(_) if tokio::time::timeout(LEADERSHIP_CONFIRM_TIMEOUT, running.is_confirmed()).await.unwrap_or(false) => {
            Err(TableStoreError::Pending)
        }
        Err(_) => Err(TableStoreError::NoQuorum(format!("node {} is the leader but has no quorum", running.me))),
    }
}

async fn wait(mut answer: watch::Receiver<ReplySlot>) -> Result<ReplyFromLeader, TableStoreError> {
    let gone = |_| TableStoreError::Fault("an internal error dropped the change".into());
    let answered = answer.wait_for(Option::is_some).await.map_err(gone)?;
    answered.clone().unwrap_or(Err(TableStoreError::Pending))
}

/// Waits for the result of a change in the leader's queue of proposed changes. A retry of the same request waits for
/// the same result.
async fn queued(
    shared: &SharedState,
    id: RequestId,
    ask: Arc<LeaderOp>,
    place: Option<ConcurrencyPermit>,
) -> Result<ReplyFromLeader, TableStoreError> {
    let answer = {
        let mut waiting = shared.waiting.lock();
        match waiting.get(&id) {
            Some(answer) => answer.clone(),
            None => {
                let place = match place {
                    Some(place) => place,
                    None => shared.forwarded.try_acquire(ask.customer()).ok_or_else(|| shared.refuse())?,
                };
                let (to, answer) = watch::channel(None);
                let actor = shared.actor.load_full().ok_or(TableStoreError::Stopped)?;
                let queued = QueuedProposal { id, ask, to, place: Some(place) };
                actor.send_message(ActorMessage(Request::Submit(queued))).map_err(|_| TableStoreError::Stopped)?;
                waiting.insert(id, answer.clone());
                answer
            }
        }
    };
    wait(answer).await
}

/// Executes a request that needs no planning, in a task that outlives the requester's attempt. A retry waits for the
/// same result, so that a congested log does not get the request again.
async fn direct_once(
    shared: &SharedState,
    running: &Arc<RaftInstance>,
    id: RequestId,
    ask: Arc<LeaderOp>,
) -> Result<ReplyFromLeader, TableStoreError> {
    let shared = shared.myself.upgrade().ok_or(TableStoreError::Stopped)?;
    let (to, answer) = watch::channel(None);
    let earlier = match shared.waiting.lock().entry(id) {
        Entry::Occupied(earlier) => Some(earlier.get().clone()),
        Entry::Vacant(free) => {
            free.insert(answer.clone());
            None
        }
    };
    if let Some(earlier) = earlier {
        return wait(earlier).await;
    }
    let running = Arc::clone(running);
    let began = Instant::now();
    tokio::spawn(async move {
        let result = direct(&shared, &running, id, &ask).await;
        drop(running);
        if result.is_ok() && began.elapsed() >= PENDING_REPLY_DELAY {
            to.send_replace(Some(result));
            tokio::time::sleep(SLOW_RESULT_RETENTION).await;
            shared.waiting.lock().remove(&id);
        } else {
            shared.waiting.lock().remove(&id);
            to.send_replace(Some(result));
        }
    });
    wait(answer).await
}

async fn direct(
    shared: &SharedState,
    running: &RaftInstance,
    id: RequestId,
    ask: &LeaderOp,
) -> Result<ReplyFromLeader, TableStoreError> {
    let write =
        |command| async { running.write(command).await.map(|(index, outcome)| ReplyFromLeader { index, outcome }) };
    let done = |index| ReplyFromLeader { index, outcome: RequestOutcome::Nothing };
    let publisher = &shared.core.replica.publisher;
    match ask {
        LeaderOp::Side(command) => {
            command.check_members(&publisher.cluster())?;
            let base = publisher.guard().revision;
            write(Command::Change(ChangeEntry { base, revisions: Vec::new(), side: Some(command.clone()) })).await
        }
        LeaderOp::Cluster(change) => {
            admit(shared, change).await?;
            write(Command::Cluster { id, change: change.clone() }).await
        }
        LeaderOp::Stage { import, piece, body } => {
            stage(shared, running, *import, *piece, body.clone()).await.map(done)
        }
        LeaderOp::Discard { import } => write(Command::Discard { import: *import }).await,
        LeaderOp::ReadIndex => running.read_index().await.map(done),
        LeaderOp::AddLearner { node, address } => running.add_learner(*node, address.clone()).await.map(done),
        LeaderOp::SetVoters(voters) => running.set_voters(voters.clone()).await.map(done),
        LeaderOp::RemoveLearner(node) => running.remove_learner(*node).await.map(done),
        LeaderOp::Edit(_)
        | LeaderOp::Propose { .. }
        | LeaderOp::Apply { .. }
        | LeaderOp::Rollback { .. }
        | LeaderOp::Commit { .. } => {
            Err(TableStoreError::Fault("a revision must go through the proposal queue".into()))
        }
    }
}

/// Rejects a joining or restarting node if it runs an older release that would lose part of the tables.
async fn admit(shared: &SharedState, change: &ClusterChange) -> Result<(), TableStoreError> {
    let (ClusterChange::Join(node) | ClusterChange::Start(node)) = change else { return Ok(()) };
    shared.core.replica.side.check_joining(node)?;
    let withheld = VersionGate::from_node(&node.name, node.protocol);
    if withheld.is_empty() {
        return Ok(());
    }
    let view = shared.core.replica.publisher.view();
    // One error is enough as the reason.
    let first = |errors: Vec<schema::Error>| errors.first().map(ToString::to_string).unwrap_or_default();
    blocking(&shared.core.replica, move || {
        withheld.check_all(view.tables()).map_err(first).map_err(TableStoreError::Membership)
    })
    .await
}

/// Appends a chunk when the links have room for it, and returns its index once the members have stored it.
async fn stage(
    shared: &SharedState,
    running: &RaftInstance,
    import: RequestId,
    piece: u32,
    body: Bytes,
) -> Result<u64, TableStoreError> {
    // An entry too large to replicate would block all later commits.
    let length = u32::try_from(body.len()).ok().filter(|_| body.len() <= MAX_ENTRY_BYTES);
    let length =
        length.ok_or_else(|| TableStoreError::Fault(format!("a chunk of {} bytes is too long", body.len())))?;
    let permit = shared.pacer.window.admit(body.len()).await;
    let (index, _) = running.write(Command::Stage { import, piece, length, body }).await?;
    shared.pacer.wait_for_members(shared.core.leadership.subscribe(), index).await;
    permit.record_delivery();
    Ok(index)
}

/// Commits the revisions of a batch and replies to each request.
pub(crate) async fn run(shared: &SharedState, mut batch: VecDeque<QueuedProposal>) {
    let mut plans = 0;
    while !batch.is_empty() {
        match step(shared, &batch).await {
            Ok(answers) => {
                plans = if answers.is_empty() { plans + 1 } else { 0 };
                let answered: Vec<QueuedProposal> = batch.drain(..answers.len()).collect();
                answered.into_iter().zip(answers).for_each(|(queued, answer)| answer_one(shared, queued, answer));
                if plans < MAX_PROPOSAL_BATCH_ATTEMPTS {
                    continue;
                }
                let moved = TableStoreError::NoQuorum("concurrent changes kept invalidating this one".into());
                batch.drain(..).for_each(|queued| answer_one(shared, queued, Err(moved.clone())));
            }
            Err(error) => batch.drain(..).for_each(|queued| answer_one(shared, queued, Err(error.clone()))),
        }
    }
}

fn answer_one(shared: &SharedState, mut queued: QueuedProposal, answer: Result<ReplyFromLeader, TableStoreError>) {
    shared.waiting.lock().remove(&queued.id);
    // Free the permit before replying, so that an immediate next request can get it.
    queued.place = None;
    // The requester may be gone; the revision stands regardless.
    let _ = queued.to.send(Some(answer));
}

/// Commits the proposed changes at the front of the queue in one Raft log entry, and returns their results. No results
/// means that the tables changed meanwhile, and the caller must try again.
async fn step(
    shared: &SharedState,
    batch: &VecDeque<QueuedProposal>,
) -> Result<Vec<Result<ReplyFromLeader, TableStoreError>>, TableStoreError> {
    let running = shared.running()?;
    running.barrier().await?;
    let asks: Vec<_> = batch.iter().map(|queued| (queued.id, Arc::clone(&queued.ask))).collect();
    let replica = Arc::clone(&shared.core.replica);
    let ProposalBatchPlan { base, applied, mut planned } =
        blocking(&shared.core.replica, move || plan(&replica, &asks)).await?;
    let index = match commit(shared, &running, base, &mut planned).await {
        Ok(written) => written.unwrap_or(applied),
        Err(TableStoreError::Moved { .. }) => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let reply = |planned: PlannedChange| planned.answer().map(|outcome| ReplyFromLeader { index, outcome });
    Ok(planned.into_iter().map(reply).collect())
}

/// Writes the log entry that commits the planned revisions, staging their rows first if needed. Returns `None` if no
/// revision was planned.
async fn commit(
    shared: &SharedState,
    running: &RaftInstance,
    base: u64,
    planned: &mut [PlannedChange],
) -> Result<Option<u64>, TableStoreError> {
    let mut revisions = Vec::new();
    for planned in planned {
        let PlannedChange::Revision(revision) = planned else { continue };
        if revision.is_apart {
            // A staged revision is the only one in its plan.
            return commit_staged(shared, running, base, revision).await.map(Some);
        }
        let change = std::mem::take(&mut revision.rows);
        revisions.push(RevisionEntry { id: revision.id, info: revision.info.clone(), change });
    }
    if revisions.is_empty() {
        return Ok(None);
    }
    running.write(Command::Change(ChangeEntry { base, revisions, side: None })).await.map(|(index, _)| Some(index))
}

/// Commits a revision too large for one entry, staging its rows in chunks first.
async fn commit_staged(
    shared: &SharedState,
    running: &RaftInstance,
    base: u64,
    revision: &mut PlannedRevision,
) -> Result<u64, TableStoreError> {
    let (import, staged) = revision.staged.unwrap_or_else(|| (shared.next_id(), 0));
    let rows = std::mem::take(&mut revision.rows);
    let (id, info) = (revision.id, revision.info.clone());
    let written = async {
        let pieces = staged + stage_all(shared, running, (import, staged), rows).await?;
        preparation::prepare_everywhere(shared, StagedRevision { import, pieces, base }).await;
        running.write(Command::CommitStaged { id, import, pieces, base, info }).await
    };
    let written = written.await;
    if written.is_err() && revision.staged.is_none() {
        // Chunks staged by a client are committed on the next attempt or discarded by that client.
        shared.abandon(import);
        // A failed discard is retried later.
        let _ = running.write(Command::Discard { import }).await;
    }
    written.map(|(index, _)| index)
}

/// Replicates rows through Raft in chunks, without committing them to the tables. The chunks are stored under the ID
/// `import` and numbered from `first`. Returns the number of chunks.
async fn stage_all(
    shared: &SharedState,
    running: &RaftInstance,
    (import, first): (RequestId, u32),
    rows: Change,
) -> Result<u32, TableStoreError> {
    let replica = &shared.core.replica;
    let pieces = RowChunker::new(rows.put.into_iter(), rows.delete, &replica.publisher.cluster());
    sent(pieces, replica.engine.blocks())
        .map(|piece| async move {
            let StagedChunk { number, body, .. } = piece?;
            stage(shared, running, import, first + number, body).await
        })
        .buffer_unordered(MAX_IMPORT_CHUNKS_IN_FLIGHT)
        .try_fold(0, |count, _| async move { Ok(count + 1) })
        .await
}
