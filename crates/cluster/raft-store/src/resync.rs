//! Resynchronisation: a node with a faulty copy of the cluster's history discards it and fetches the leader's.
//!
//! The copy may be damaged, or lack acknowledged entries because the machine was restored to an earlier image. So the
//! node does not vote until it has caught up. Its identity and vote are kept. A node with another history keeps it; see
//! [`crate::conflicts`].

use crate::blocking::blocking;
use crate::leader_op::LeaderOp;
use crate::replica::{RESYNC_REASON_KEY, Replica};
use crate::saved_tables::save_tables;
use crate::shared::SharedState;
use crate::store::{self, ColumnFamilyId, HEAD_REVISION_KEY, HeadRevision, KeyValueBatch, KeyValueEngine};
use crate::{TableStoreError, client, raft};
use side_state::{LedgerBackup, SideHandle};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// If this node's tables diverge from the cluster's again within this time of being fetched from the leader, the node
/// does not fetch them again, because that evidently does not fix the cause.
const MIN_RESYNC_INTERVAL: Duration = Duration::from_secs(600);

/// The actor's resynchronisation state.
#[derive(Debug, Default)]
pub(crate) struct ResyncState {
    begun: Option<Instant>,
    ending: Option<JoinHandle<()>>,
}

/// Whether a resynchronisation is in progress, possibly started by an earlier process.
fn is_under_way(engine: &KeyValueEngine) -> Result<bool, TableStoreError> {
    Ok(engine.get(ColumnFamilyId::Meta, RESYNC_REASON_KEY)?.is_some())
}

impl ResyncState {
    /// Discards this node's diverged tables. They are first saved to a file next to their directory, since they may
    /// hold changes that no other node has.
    pub(crate) async fn begin(&mut self, shared: &Arc<SharedState>, why: &str) {
        let replica = &shared.core.replica;
        if let Ok(running) = shared.running() {
            running.compare_with_members().await;
        }
        if !replica.conflicts.members().is_empty() || replica.conflicts.is_yielding() {
            replica.set_whole(true);
            return;
        }
        if self.begun.is_some_and(|begun| begun.elapsed() < MIN_RESYNC_INTERVAL) {
            // The node stops requesting leases, so this is logged only once.
            tracing::error!(
                reason = why,
                "tables: this node's tables have diverged from the cluster's again; restart the node, or remove it with `tandem cluster remove`"
            );
            return;
        }
        self.begun = Some(Instant::now());
        tracing::error!(
            reason = why,
            "tables: this node's tables have diverged from the cluster's; reloading them from the leader"
        );
        shared.halt().await;
        // A damaged ledger must not prevent the repair.
        let ledger = SideHandle::new(Arc::<SharedState>::clone(shared)).statement().await.unwrap_or_default();
        let (thrown, why) = (Arc::clone(replica), why.to_owned());
        let done = blocking(replica, move || throw_away(&thrown, ledger, &why)).await;
        if let Err(error) = done.and(shared.start().await) {
            tracing::error!(%error, "tables: failed to reload this node's diverged tables from the Raft leader; empty this node's data_dir");
        }
    }

    /// Finishes the resynchronisation once the tables match the leader's.
    pub(crate) fn look(&mut self, shared: &Arc<SharedState>) {
        let replica = &shared.core.replica;
        let is_there = || replica.summary().applied.is_some() && is_under_way(&replica.engine).unwrap_or(false);
        if !replica.is_whole() && is_there() && self.ending.as_ref().is_none_or(JoinHandle::is_finished) {
            let shared = Arc::clone(shared);
            self.ending = Some(tokio::spawn(async move {
                match end(&shared).await {
                    Ok(revision) => {
                        tracing::info!(revision, "tables: this node's tables are consistent with the cluster again")
                    }
                    Err(error) => {
                        tracing::warn!(%error, "tables: this node is still reloading its diverged tables from the Raft leader")
                    }
                }
            }));
        }
    }
}

fn throw_away(replica: &Replica, ledger: LedgerBackup, why: &str) -> Result<(), TableStoreError> {
    if let Err(error) = save_tables(replica, ledger) {
        tracing::warn!(%error, "tables: failed to save this node's tables to a file before replacing them");
    }
    let mut batch = KeyValueBatch::default();
    let families = [
        ColumnFamilyId::Rows,
        ColumnFamilyId::History,
        ColumnFamilyId::Changes,
        ColumnFamilyId::Cluster,
        ColumnFamilyId::Staged,
    ];
    families.into_iter().for_each(|family| batch.delete_all(family));
    raft::forgetting(&mut batch);
    batch.put(ColumnFamilyId::Meta, HEAD_REVISION_KEY, store::encode(&HeadRevision::default())?);
    batch.put(ColumnFamilyId::Meta, RESYNC_REASON_KEY, why.into());
    replica.write_and_reload(batch)
}

/// Waits until this node has caught up with the leader, and returns the revision.
async fn end(shared: &SharedState) -> Result<u64, TableStoreError> {
    client::ask(shared, LeaderOp::ReadIndex, None).await?;
    let replica = Arc::clone(&shared.core.replica);
    let forget = move || {
        let mut batch = KeyValueBatch::default();
        batch.delete(ColumnFamilyId::Meta, RESYNC_REASON_KEY);
        replica.engine.write(batch, true)
    };
    blocking(&shared.core.replica, forget).await?;
    shared.core.replica.set_whole(true);
    Ok(shared.core.replica.publisher.guard().revision)
}
