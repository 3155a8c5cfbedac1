//! Makes all members write a large revision's rows before the entry that commits it.
//!
//! Entries are applied in order, so fences and payments would otherwise wait for seconds behind that entry. This is
//! only a hint: a node that has missed it writes the rows when it applies the entry.

use crate::blocking::blocking;
use crate::command::RequestId;
use crate::replica::{Replica, StagedRevision};
use crate::shared::SharedState;
use crate::transport::LOG_STATUS_MIN_PROTOCOL;
use crate::{MessageClass, RpcKind, TableStoreError};
use bytes::Bytes;
use futures_util::future::join_all;
use placement::NodeId;
use proto::{FrameBody, PrepareCommitRequest, RaftAccepted};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// When the leader has prepared a revision, it gives the other members twice that time again, but at least this.
const MIN_MEMBER_PREPARATION_WAIT: Duration = Duration::from_secs(2);
/// The timeout of the request, which the leader normally abandons much sooner.
const PREPARATION_RPC_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a member waits for the last chunks to be applied.
const CHUNKS_APPLIED_TIMEOUT: Duration = Duration::from_secs(5);

/// Prepares the revision on this leader and on the members that have its chunks.
pub(crate) async fn prepare_everywhere(shared: &SharedState, revision: StagedRevision) {
    let replica = &shared.core.replica;
    let request = PrepareCommitRequest {
        import_process: revision.import.process,
        import_number: revision.import.number,
        pieces: revision.pieces,
        base: revision.base,
        applied: *replica.applied.borrow(),
    };
    let status = shared.core.leadership.borrow().clone();
    let cluster = replica.publisher.cluster();
    let mut replies = Vec::new();
    for (node, matched) in status.matched {
        let Some(member) = cluster.member(node) else { continue };
        let is_leader = status.leader.as_ref().is_some_and(|(leader, _)| *leader == node);
        if !is_leader && member.protocol >= LOG_STATUS_MIN_PROTOCOL && !shared.pacer.is_silent(node, matched) {
            replies.push(shared.core.transport.call(
                node,
                &member.mesh,
                RpcKind::PrepareCommit,
                MessageClass::Urgent,
                request.to_body(),
                PREPARATION_RPC_TIMEOUT,
            ));
        }
    }
    let mut members = tokio::spawn(join_all(replies));
    let began = Instant::now();
    prepare(replica, revision).await;
    let patience = MIN_MEMBER_PREPARATION_WAIT.max(2 * began.elapsed());
    if tokio::time::timeout(patience, &mut members).await.is_err() {
        members.abort();
    }
}

/// Serves the leader's request, and replies when the rows are written.
pub(crate) async fn serve(replica: &Arc<Replica>, from: NodeId, body: &[u8]) -> Result<Bytes, TableStoreError> {
    let Some(request) = PrepareCommitRequest::from_body(body) else {
        return Err(TableStoreError::Message { from, what: "it is not valid protobuf".into() });
    };
    let mut applied = replica.applied.subscribe();
    let has_chunks = applied.wait_for(|applied| *applied >= request.applied);
    if tokio::time::timeout(CHUNKS_APPLIED_TIMEOUT, has_chunks).await.is_err() {
        return Err(TableStoreError::Behind);
    }
    let import = RequestId { process: request.import_process, number: request.import_number };
    prepare(replica, StagedRevision { import, pieces: request.pieces, base: request.base }).await;
    Ok(RaftAccepted {}.to_body())
}

async fn prepare(replica: &Arc<Replica>, revision: StagedRevision) {
    let writer = Arc::clone(replica);
    if let Err(error) = blocking(replica, move || writer.prepare(revision)).await {
        tracing::warn!(%error, "tables: failed to write a large change ahead of its commit");
    }
}
