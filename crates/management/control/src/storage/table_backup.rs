//! The backup file of the tables and the ledger, for downloads and as a part of complete backups.

use api::{Problem, show_time};
use cdr_store::NumberErasure;
use primitives::clock::Wall;
use raft_store::Handle;
use raft_store::backup::LedgerBackup;
use routing::View;
use std::sync::Arc;

/// The state that a backup file will contain.
pub struct TableBackup {
    tables: Handle,
    view: Arc<View>,
    ledger: LedgerBackup,
    pub(crate) made: Wall,
}

impl TableBackup {
    /// Captures the current state.
    ///
    /// # Errors
    /// The ledger cannot be read.
    pub async fn take(tables: Handle) -> Result<Self, Problem> {
        let (view, mut ledger) = (tables.view(), tables.statement().await?);
        // Without `logs`, a restore would take this for an old release's backup, and skip its unposted calls.
        if ledger.logs.is_empty() {
            let cluster = tables.cluster();
            ledger.logs = cluster.members().keys().map(|node| cdr_log::outbox_id(&cluster.id, *node)).collect();
        }
        // The time is read last, so that the balances contain no call that ends after it.
        Ok(Self { tables, view, ledger, made: supervise::now().wall })
    }

    /// Passes the file to `take` in chunks, until that returns `false`. It blocks.
    pub fn write(self, erasures: &[NumberErasure], take: impl FnMut(Vec<u8>) -> bool) {
        let (cluster, made) = (self.tables.cluster(), show_time(self.made));
        let erasures = erasures.iter().map(|erasure| serde_json::json!(erasure)).collect();
        raft_store::backup::write(&self.view, (&cluster.id, &made), self.ledger, erasures, self.tables.keys(), take);
    }
}
