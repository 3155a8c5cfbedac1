//! Sends requests to the leader, retrying across elections and lost replies. A request is never executed twice.

use crate::TableStoreError;
use crate::blocking::blocking;
use crate::command::RequestId;
use crate::envelope::{self, EncodedRequest, LeaderRequestFrame};
use crate::leader_op::LeaderOp;
use crate::outcome::{ReplyFromLeader, RequestOutcome, RequestResult};
use crate::raft::{read_message, write_message};
use crate::shared::SharedState;
use crate::transport::extend_timeout;
use crate::{IdempotencyKey, MessageClass, RpcKind, leader};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use placement::NodeId;
use proto::BodyEncoding;
use std::sync::Arc;
use std::time::Duration;
use supervise::ConcurrencyPermit;
use tokio::time::Instant;

/// How long a request is retried while there is no sign of a Raft leader.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The same once a part of an import is staged, so that it survives an outage. It must be shorter than the time after
/// which the leader discards a stalled import.
const IMPORT_INTERRUPTION_TIMEOUT: Duration = Duration::from_secs(90);
/// Maximum wait for a leader that reports the request as pending.
const PENDING_LEADER_REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout of one attempt to send a request to the leader. The leader replies sooner, if only with "pending".
const LEADER_REQUEST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the leader waits for a large request to be parsed before it replies "pending".
const LARGE_REQUEST_PARSE_WAIT: Duration = Duration::from_secs(2);
/// Delay between retries.
const LEADER_REQUEST_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A request that is being sent to the Raft leader, with its retry state.
struct PendingLeaderRequest {
    id: RequestId,
    ask: Arc<LeaderOp>,
    /// The request's slot in this node's queue of proposed changes, held until the request is handed to the leader.
    place: Option<ConcurrencyPermit>,
    /// The request's wire form, once encoded.
    encoded: Option<(BodyEncoding, EncodedRequest)>,
    /// Whether the leader has received the request.
    pending: bool,
}

/// Sends a request to the Raft leader and retries until it is answered. Then waits until this node's tables include the
/// resulting change.
pub(crate) fn ask(
    shared: &SharedState,
    ask: LeaderOp,
    place: Option<ConcurrencyPermit>,
) -> BoxFuture<'_, RequestResult> {
    ask_as(shared, None, ask, place)
}

/// Like [`ask`], under a client's idempotency key if there is one.
pub(crate) fn ask_as(
    shared: &SharedState,
    key: Option<IdempotencyKey>,
    ask: LeaderOp,
    place: Option<ConcurrencyPermit>,
) -> BoxFuture<'_, RequestResult> {
    Box::pin(async move {
        let id = key.map_or_else(|| shared.next_id(), |key| key.0);
        ask.check()?;
        shared.check_conflicts(&ask)?;
        let began = Instant::now();
        let patience = if ask.continues_import() { IMPORT_INTERRUPTION_TIMEOUT } else { NO_LEADER_TIMEOUT };
        let mut deadline = began + patience;
        let mut question = PendingLeaderRequest { id, ask: Arc::new(ask), place, encoded: None, pending: false };
        loop {
            let answer = try_once(shared, &mut question).await;
            question.pending = matches!(answer, Err(TableStoreError::Pending));
            let error = match answer {
                Ok(reply) => {
                    if !see(shared, reply.index).await && matches!(*question.ask, LeaderOp::ReadIndex) {
                        // The caller would go on to read stale data.
                        let what = "the leader responds, but its commits do not reach this node";
                        return Err(TableStoreError::NoQuorum(what.into()));
                    }
                    return Ok(reply.outcome);
                }
                Err(error @ TableStoreError::Pending) => {
                    deadline = (Instant::now() + patience).min(began + PENDING_LEADER_REQUEST_TIMEOUT);
                    error
                }
                // Retry: another node may be the leader, or this one may soon be.
                Err(error @ TableStoreError::NoQuorum(_)) => error,
                Err(error) => return Err(error),
            };
            if Instant::now() >= deadline {
                return Err(error);
            }
            let mut leadership = shared.core.leadership.subscribe();
            // Retry as soon as the leader changes, or after the pause.
            let _ = tokio::time::timeout(LEADER_REQUEST_RETRY_DELAY, leadership.changed()).await;
        }
    })
}

/// Sends the request to the current leader.
async fn try_once(
    shared: &SharedState,
    question: &mut PendingLeaderRequest,
) -> Result<ReplyFromLeader, TableStoreError> {
    shared.revive().await?;
    let running = shared.running()?;
    let leader = shared.core.leadership.borrow().leader.clone();
    match leader {
        None => Err(TableStoreError::NoQuorum("no leader is known".into())),
        Some((leader, _)) if leader == running.me => {
            let (ask, place) = (Arc::clone(&question.ask), question.place.take());
            leader::serve(shared, question.id, ask, place).await
        }
        Some((leader, address)) => tokio::select! {
            biased;
            answer = forward(shared, leader, &address, question) => answer,
            // A leader that was cut off never answers, and its timeout is several times as long as an election.
            () = wait_for_successor(shared, leader) => {
                Err(TableStoreError::NoQuorum(format!("node {leader} is no longer the leader")))
            }
        },
    }
}

/// Completes once this node knows of a leader other than `former`.
async fn wait_for_successor(shared: &SharedState, former: NodeId) {
    let mut leadership = shared.core.leadership.subscribe();
    // The sender belongs to `shared`, so it outlives the wait.
    let _ = leadership.wait_for(|status| status.leader.as_ref().is_some_and(|(leader, _)| *leader != former)).await;
}

async fn forward(
    shared: &SharedState,
    leader: NodeId,
    address: &str,
    question: &mut PendingLeaderRequest,
) -> Result<ReplyFromLeader, TableStoreError> {
    // A retry may go to a leader of another release.
    let encoding = RpcKind::Forward.encoding(shared.core.transport.protocol(leader));
    let request = match question.encoded.take().filter(|(used, _)| *used == encoding) {
        Some((_, request)) => request,
        None => write(shared, question.id, &question.ask, encoding).await?,
    };
    let has_chunk = matches!(*question.ask, LeaderOp::Stage { .. });
    match &question.encoded.insert((encoding, request)).1 {
        _ if question.pending => {
            let again = write_message(&LeaderRequestFrame::Again { id: question.id }, encoding)?;
            call(shared, leader, address, again, false).await
        }
        EncodedRequest::Whole(body) => call(shared, leader, address, body.clone(), has_chunk).await,
        EncodedRequest::Parts(parts) => {
            let mut answer = Err(TableStoreError::NoQuorum("nothing was sent".into()));
            for part in parts {
                answer = call(shared, leader, address, part.clone(), true).await;
                if answer.is_err() {
                    break;
                }
            }
            answer
        }
    }
}

/// Encodes a request for sending to the Raft leader. This is async because encoding a document of many megabytes must
/// not delay SIP messages.
async fn write(
    shared: &SharedState,
    id: RequestId,
    ask: &Arc<LeaderOp>,
    encoding: BodyEncoding,
) -> Result<EncodedRequest, TableStoreError> {
    if !ask.is_revision() {
        return EncodedRequest::write(id, ask, encoding);
    }
    let ask = Arc::clone(ask);
    blocking(&shared.core.replica, move || EncodedRequest::write(id, &ask, encoding)).await
}

async fn call(
    shared: &SharedState,
    leader: NodeId,
    address: &str,
    body: Bytes,
    has_chunk: bool,
) -> Result<ReplyFromLeader, TableStoreError> {
    let timeout = extend_timeout(LEADER_REQUEST_ATTEMPT_TIMEOUT, &body);
    let class = MessageClass::of(&body, has_chunk);
    let answer = shared.core.transport.call(leader, address, RpcKind::Forward, class, body, timeout);
    let away =
        |what| TableStoreError::NoQuorum(format!("node {leader}, the last known leader, does not answer: {what}"));
    let answer = tokio::time::timeout(timeout, answer).await.map_err(|_| away("in time".to_owned()))?;
    let bytes = answer.map_err(|unreachable| away(unreachable.0))?;
    let answer: Result<ReplyFromLeader, TableStoreError> = read_message(bytes).map_err(TableStoreError::Fault)?;
    match answer {
        // The leader's disk has failed, not ours, so another node will take over as leader.
        Err(TableStoreError::Write(what)) => Err(away(what)),
        answer => answer,
    }
}

/// Serves a request forwarded to this node as leader.
pub(crate) fn serve(
    shared: &Arc<SharedState>,
    from: NodeId,
    body: Bytes,
) -> BoxFuture<'_, Result<Bytes, TableStoreError>> {
    Box::pin(async move {
        let garbled = |what| TableStoreError::Message { from, what };
        let encoding = BodyEncoding::of(&body);
        let answer = match read_message(body).map_err(garbled)? {
            LeaderRequestFrame::Whole { id, ask } => leader::serve(shared, id, Arc::from(ask), None).await,
            LeaderRequestFrame::Again { id } => match leader::again(shared, id).await {
                Err(TableStoreError::NoQuorum(_)) if shared.parts.is_read(id) => Err(TableStoreError::Pending),
                answer => answer,
            },
            LeaderRequestFrame::Part { id, number, of, data } => match shared.parts.take(id, number, of, &data) {
                Ok(Some(whole)) => {
                    let reading = tokio::spawn(read_and_serve(Arc::clone(shared), id, whole));
                    match tokio::time::timeout(LARGE_REQUEST_PARSE_WAIT, reading).await {
                        Ok(served) => served.unwrap_or_else(|stopped| Err(TableStoreError::Fault(stopped.to_string()))),
                        // Processing continues, and the requester will poll again.
                        Err(_) => Err(TableStoreError::Pending),
                    }
                }
                Ok(None) => Ok(ReplyFromLeader { index: 0, outcome: RequestOutcome::Nothing }),
                Err(error) => Err(error),
            },
        };
        write_message(&answer.map_err(TableStoreError::for_wire), encoding)
    })
}

/// Parses a request that another node forwarded to this Raft leader, and executes it. Parsing a large document can take
/// longer than the sender waits for a reply.
async fn read_and_serve(
    shared: Arc<SharedState>,
    id: RequestId,
    whole: Bytes,
) -> Result<ReplyFromLeader, TableStoreError> {
    let _read = shared.parts.reading(id);
    let (id, ask) = blocking(&shared.core.replica, move || envelope::read(whole)).await?;
    leader::serve(&shared, id, Arc::new(ask), None).await
}

/// Waits until this node has applied a Raft log entry. Returns `false` on timeout; the change is committed regardless.
async fn see(shared: &SharedState, index: u64) -> bool {
    let mut applied = shared.core.replica.applied.subscribe();
    let seen = applied.wait_for(|applied| *applied >= index);
    let in_time = tokio::time::timeout(NO_LEADER_TIMEOUT, seen).await.is_ok();
    if !in_time {
        tracing::warn!(index, "tables: a change is committed but not yet applied on this node");
    }
    in_time
}
