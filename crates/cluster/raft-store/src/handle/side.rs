//! What [`side_state`] needs from Raft and the store.

use super::Handle;
use crate::blocking::blocking;
use crate::leader_op::LeaderOp;
use crate::shared::SharedState;
use crate::{TableStoreError, client};
use futures_util::future::BoxFuture;
use side_state::{AccessBackup, AnySideCommand, RecordsReader, SideHandle, SideOutcome, SideReplicator, SideState};
use std::sync::Arc;

/// The associated data of the encryption.
const ACCESS_BACKUP_ENCRYPTION_AAD: &[u8] = b"access";

/// The state next to the tables is read and changed through the same handle.
impl std::ops::Deref for Handle {
    type Target = SideHandle;

    fn deref(&self) -> &SideHandle {
        &self.side
    }
}

impl SideReplicator for SharedState {
    fn state(&self) -> &SideState {
        &self.core.replica.side
    }

    fn view(&self) -> Arc<routing::View> {
        self.core.replica.publisher.view()
    }

    fn cluster(&self) -> Arc<placement::Cluster> {
        self.core.replica.publisher.cluster()
    }

    fn random_id(&self) -> u64 {
        self.draw()
    }

    fn commit(&self, command: AnySideCommand) -> BoxFuture<'_, Result<SideOutcome, TableStoreError>> {
        Box::pin(async { client::ask(self, LeaderOp::Side(command), None).await?.of_side_command() })
    }

    fn read(&self, reader: RecordsReader) -> BoxFuture<'_, Result<(), TableStoreError>> {
        let engine = Arc::clone(&self.core.replica.engine);
        Box::pin(blocking(&self.core.replica, move || reader(&*engine)))
    }
}

impl Handle {
    /// An [`AccessBackup`] as JSON, which is encrypted if the node has a key.
    #[must_use]
    pub fn write_access(&self) -> Vec<u8> {
        self.keys()
            .encrypt(ACCESS_BACKUP_ENCRYPTION_AAD, serde_json::to_vec(&self.access_backup()).expect("it has no maps"))
    }

    /// Reads the result of [`Handle::write_access`].
    ///
    /// # Errors
    /// This node lacks the key, or the format is unknown.
    pub fn read_access(&self, bytes: &[u8]) -> Result<AccessBackup, String> {
        let plain = self
            .keys()
            .decrypt(ACCESS_BACKUP_ENCRYPTION_AAD, bytes)
            .map_err(|error| format!("the backup's logins: {error}"))?;
        serde_json::from_slice(plain.as_deref().unwrap_or(bytes))
            .map_err(|_| "the backup's logins are unreadable".to_owned())
    }
}
