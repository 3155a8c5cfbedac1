//! Many rows at once: they travel in pieces beside the tables, and become one revision when all are there.

use crate::ask::Ask;
use crate::command::RequestId;
use crate::outcome::Outcome;
use crate::piece::{Pieces, Staged, UNDER_WAY, sent};
use crate::{Error, Handle, Revision, Signature, client};
use futures_util::StreamExt;
use model::{Row, RowKey};
use std::sync::Arc;

/// How an import meets the rows that are there.
#[derive(Clone, Debug, Default)]
pub struct Import {
    /// The decks and plans that become exactly what is imported; rows of others stay. Empty: the rows are put, and
    /// everything else stays.
    pub replace: Vec<RowKey>,
    /// Who and why.
    pub by: Signature,
    /// Refuse with [`Error::Moved`](crate::Error::Moved) unless the tables are at this revision when it is committed.
    pub expect: Option<Revision>,
}

/// How far an import is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// Rows that a quorum holds.
    pub staged: u64,
    /// Whether all are, and only the commit is left.
    pub committing: bool,
}

impl Handle {
    /// Puts many rows as one revision, from any node. They travel in pieces beside the tables; nobody sees any of them
    /// before all are there, and no reader waits. `progress` is told after every piece.
    ///
    /// # Errors
    /// As [`Handle::propose`]. [`Error::Busy`] too when as many imports are open as may be.
    pub async fn import(
        &self,
        batches: impl Iterator<Item = Vec<Row>> + Send + 'static,
        import: Import,
        mut progress: impl FnMut(Progress) + Send,
    ) -> Result<Revision, Error> {
        let id = self.shared.next_id();
        let staged = self.stage(id, batches, &mut progress).await;
        let committed = match staged {
            Ok((pieces, rows)) => {
                progress(Progress { staged: rows, committing: true });
                let Import { replace, by, expect } = import;
                let commit = Ask::Commit { import: id, pieces, replace, by, expect };
                let done = client::ask(&self.shared, commit, None).await;
                done.and_then(Outcome::applied).map(|applied| applied.revision)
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
        progress: &mut (impl FnMut(Progress) + Send),
    ) -> Result<(u32, u64), Error> {
        let pieces = Pieces::new(batches.flatten(), Vec::new(), &self.cluster());
        let asks = sent(pieces, self.shared.core.replica.engine.blocks()).map(|piece| async move {
            let Staged { number: piece, body, rows } = piece?;
            client::ask(&self.shared, Ask::Stage { import, piece, body }, None).await?;
            Ok::<_, Error>(rows)
        });
        let mut under_way = asks.buffer_unordered(UNDER_WAY);
        let (mut count, mut staged) = (0, 0);
        while let Some(rows) = under_way.next().await {
            count += 1;
            staged += rows?;
            progress(Progress { staged, committing: false });
        }
        Ok((count, staged))
    }

    /// In the background. Pieces that are still on their way may come later, and it may fail: it is looked after until nothing is left.
    fn discard(&self, import: RequestId) {
        let shared = Arc::clone(&self.shared);
        shared.abandon(import);
        tokio::spawn(async move {
            if let Err(error) = client::ask(&shared, Ask::Discard { import }, None).await {
                tracing::warn!(%error, "tables: failed to delete a staged import; retrying later");
            }
        });
    }
}
