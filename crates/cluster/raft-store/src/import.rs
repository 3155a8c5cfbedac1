//! Bulk import: rows are staged in chunks and committed as one revision.

use crate::chunk::{MAX_IMPORT_CHUNKS_IN_FLIGHT, RowChunker, StagedChunk, sent};
use crate::command::RequestId;
use crate::leader_op::LeaderOp;
use crate::outcome::RequestOutcome;
use crate::pacing::DelayWindow;
use crate::{Authorship, Handle, Revision, TableStoreError, client};
use futures_util::StreamExt;
use schema::{Row, RowKey};
use std::sync::Arc;
use std::time::Duration;

/// How long chunks may queue on their way to the leader and there. It is well within the timeout of a request, so
/// that none is sent twice.
const UPLOAD_QUEUEING_ALLOWANCE: Duration = Duration::from_millis(500);

/// How an import treats existing rows.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    /// Decks and plans to replace entirely with the imported rows. All other existing rows are kept.
    pub replace: Vec<RowKey>,
    /// Single rows to delete before the imported ones are written.
    pub delete: Vec<RowKey>,
    /// Author and comment.
    pub by: Authorship,
    /// Fail with [`TableStoreError::Moved`](crate::TableStoreError::Moved) unless the tables are at this revision at
    /// commit time.
    pub expect: Option<Revision>,
    /// Tolerate changes of other rows since `expect`.
    pub rebase: Option<crate::ImportRebaseConditions>,
}

/// The progress of an import.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ImportProgress {
    /// The number of rows that a quorum has stored so far, ahead of the commit.
    pub staged: u64,
    /// Whether all rows are staged and only the commit remains.
    pub committing: bool,
}

impl Handle {
    /// Imports many rows as one revision, from any node. They are staged in chunks, stay invisible until the commit,
    /// and block no reader. `progress` is called after every chunk.
    ///
    /// # Errors
    /// As [`Handle::propose`]. Also [`TableStoreError::Busy`] if too many imports are open.
    pub async fn import(
        &self,
        batches: impl Iterator<Item = Vec<Row>> + Send + 'static,
        import: ImportOptions,
        mut progress: impl FnMut(ImportProgress) + Send,
    ) -> Result<Revision, TableStoreError> {
        let id = self.shared.next_id();
        let ImportOptions { replace, delete, by, expect, rebase } = import;
        let staged = self.stage(id, batches, delete, &mut progress).await;
        let committed = match staged {
            Ok((pieces, rows)) => {
                progress(ImportProgress { staged: rows, committing: true });
                let commit = LeaderOp::Commit { import: id, pieces, replace, by, expect, rebase };
                let done = client::ask(&self.shared, commit, None).await;
                done.and_then(RequestOutcome::applied).map(|applied| applied.revision)
            }
            Err(error) => Err(error),
        };
        if committed.is_err() {
            self.discard(id);
        }
        committed
    }

    async fn stage(
        &self,
        import: RequestId,
        batches: impl Iterator<Item = Vec<Row>> + Send + 'static,
        delete: Vec<RowKey>,
        progress: &mut (impl FnMut(ImportProgress) + Send),
    ) -> Result<(u32, u64), TableStoreError> {
        let pieces = RowChunker::new(batches.flatten(), delete, &self.cluster());
        let window = &DelayWindow::new(UPLOAD_QUEUEING_ALLOWANCE);
        let asks = sent(pieces, self.shared.core.replica.engine.blocks()).map(|piece| async move {
            let StagedChunk { number: piece, body, rows } = piece?;
            let bytes = body.len();
            let permit = window.admit(bytes).await;
            client::ask(&self.shared, LeaderOp::Stage { import, piece, body }, None).await?;
            permit.record_delivery();
            Ok::<_, TableStoreError>((rows, bytes))
        });
        let mut under_way = asks.buffer_unordered(MAX_IMPORT_CHUNKS_IN_FLIGHT);
        let (mut count, mut staged) = (0, 0);
        let mut bytes = 0;
        while let Some(chunk) = under_way.next().await {
            let (chunk_rows, chunk_bytes) = chunk?;
            count += 1;
            staged += chunk_rows;
            bytes += chunk_bytes;
            progress(ImportProgress { staged, committing: false });
        }
        tracing::info!(rows = staged, bytes, "tables: staged an import");
        Ok((count, staged))
    }

    /// Asks the cluster, in the background, to delete the uncommitted chunks of an abandoned import. The request is
    /// repeated until no chunk is left, because it may fail and delayed chunks may still arrive.
    fn discard(&self, import: RequestId) {
        let shared = Arc::clone(&self.shared);
        shared.abandon(import);
        tokio::spawn(async move {
            if let Err(error) = client::ask(&shared, LeaderOp::Discard { import }, None).await {
                tracing::warn!(%error, "tables: failed to delete the temporary data of an import; retrying later");
            }
        });
    }
}
