//! Discards uncommitted imports: those that this node has abandoned and, on the leader, those that have stalled.

use crate::blocking::blocking;
use crate::client;
use crate::command::{Command, RequestId};
use crate::leader_op::LeaderOp;
use crate::replica::Replica;
use crate::shared::SharedState;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How long an import may make no progress before the leader discards it.
const IMPORT_STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Each open import's chunk count, and when it last changed.
#[derive(Debug, Default)]
pub(crate) struct ImportSweeper {
    seen: BTreeMap<RequestId, (u32, Instant)>,
    discarding: Option<JoinHandle<()>>,
}

impl ImportSweeper {
    /// Discards abandoned imports and, on the leader, stalled ones.
    pub(crate) fn sweep(&mut self, shared: &Arc<SharedState>) {
        let open = shared.core.replica.summary().imports;
        self.discard_abandoned(shared, &open.iter().map(|(import, _)| *import).collect::<Vec<_>>());
        roll_back_abandoned(&shared.core.replica);
        let Ok(running) = shared.running() else { return };
        if !shared.core.leadership.borrow().me {
            self.seen.clear();
            return;
        }
        let now = Instant::now();
        self.seen.retain(|import, _| open.iter().any(|(there, _)| there == import));
        for (import, pieces) in open {
            let seen = self.seen.entry(import).or_insert((pieces, now));
            if seen.0 != pieces {
                *seen = (pieces, now);
            }
            if now.duration_since(seen.1) > IMPORT_STALL_TIMEOUT {
                seen.1 = now;
                tracing::warn!(pieces, "tables: an import stopped making progress; discarding it");
                let running = running.clone();
                tokio::spawn(async move {
                    if let Err(error) = running.write(Command::Discard { import }).await {
                        tracing::warn!(%error, "tables: failed to delete an abandoned import; retrying later");
                    }
                });
            }
        }
    }

    /// Retries discarding abandoned imports, because chunks may arrive after their import was abandoned, or there may
    /// have been no leader.
    fn discard_abandoned(&mut self, shared: &Arc<SharedState>, open: &[RequestId]) {
        let abandoned = shared.abandoned(open);
        if abandoned.is_empty() || self.discarding.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let shared = Arc::clone(shared);
        self.discarding = Some(tokio::spawn(async move {
            for import in abandoned {
                if let Err(error) = client::ask(&shared, LeaderOp::Discard { import }, None).await {
                    tracing::debug!(%error, "tables: failed to delete the temporary data of an import; retrying later");
                }
            }
        }));
    }
}

/// Rolls back, in the background, the rows that were written ahead for an import that has since been discarded.
fn roll_back_abandoned(replica: &Arc<Replica>) {
    if !replica.has_abandoned_preparation() {
        return;
    }
    let replica = Arc::clone(replica);
    tokio::spawn(async move {
        let writer = Arc::clone(&replica);
        if let Err(error) = blocking(&replica, move || writer.roll_back_abandoned()).await {
            tracing::error!(%error, "tables: failed to roll back the rows of an abandoned import");
        }
    });
}
