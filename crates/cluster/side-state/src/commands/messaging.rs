//! The messaging state, stored next to the rows.

use crate::transaction::record_key;
use crate::{SideCommand, SideHandle, SideTransaction, StoredRecords, TableStoreError, all_support};
use messaging::{Change, ChangeOutcome, PhoneUpdateNotice, Store, StoreRecordKey};
use parking_lot::RwLockReadGuard;
use placement::Cluster;
use tokio::sync::broadcast;

/// The key prefix of the messaging state. Texts are confidential.
pub(crate) const MESSAGING_PREFIX: &[u8] = b"$x";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<Store, TableStoreError> {
    let mut loaded = Store::default();
    records.read_all(MESSAGING_PREFIX)?.into_iter().for_each(|(_, record)| loaded.insert(record));
    Ok(loaded)
}

impl SideCommand for Change {
    type Outcome = ChangeOutcome;

    fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError> {
        all_support(cluster, messaging::MIN_PROTOCOL, "text messages cannot be stored")
    }

    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError> {
        tx.effects.wakes_readers = true;
        let applied = tx.state.messaging.write().apply(self, tx.tables, tx.state.ledger.read().books());
        let applied = match applied {
            Ok(applied) => applied,
            Err(refusal) => return Ok(refusal),
        };
        if let Some((amount, entry)) = applied.posting {
            tx.post_entry(amount, entry)?;
        }
        tx.write_messaging(applied.key.as_slice())?;
        applied.notice.into_iter().for_each(|notice| tx.announce(notice));
        Ok(ChangeOutcome::Done)
    }
}

impl SideTransaction<'_> {
    /// Has the phones of a user updated. Call it once the change can be read.
    pub(crate) fn announce(&self, notice: PhoneUpdateNotice) {
        // A node that is starting has no reader yet, and checks all users later.
        let _ = self.state.notices.send(notice);
    }

    /// Deletes the texts of users that the tables no longer have.
    pub(crate) fn prune_messaging(&mut self) -> Result<(), TableStoreError> {
        let keys = self.state.messaging.write().prune(self.tables);
        self.write_messaging(&keys)
    }

    fn write_messaging(&mut self, keys: &[StoreRecordKey]) -> Result<(), TableStoreError> {
        for key in keys {
            self.set(record_key(MESSAGING_PREFIX, key), self.state.messaging.read().record(key))?;
        }
        if keys.is_empty() { Ok(()) } else { self.advance_history_hash() }
    }
}

impl SideHandle {
    /// Read-locks this node's copy of the messaging state. Hold it briefly and never across an await.
    pub fn messaging(&self) -> RwLockReadGuard<'_, Store> {
        self.state().messaging.read()
    }

    /// Reports each user that gets a text or whose mailbox changes, as this node applies the change.
    #[must_use]
    pub fn notices(&self) -> broadcast::Receiver<PhoneUpdateNotice> {
        self.state().notices.subscribe()
    }
}
