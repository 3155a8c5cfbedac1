//! Reads and changes the state, from any node. The modules of `commands` add each subject's methods.

use crate::{AnySideCommand, ListedCommand, SideOutcome, SideState, StoredRecords, TableStoreError};
use futures_util::future::BoxFuture;
use std::sync::Arc;

/// A job that may block while it reads stored records.
pub type RecordsReader = Box<dyn FnOnce(&dyn StoredRecords) -> Result<(), TableStoreError> + Send>;

/// The replicated store that carries the state.
pub trait SideReplicator: std::fmt::Debug + Send + Sync {
    /// This node's copy of the state.
    fn state(&self) -> &SideState;
    /// The current tables.
    fn view(&self) -> Arc<routing::View>;
    /// The current members.
    fn cluster(&self) -> Arc<placement::Cluster>;
    /// A random number, which is seeded in a simulation.
    fn random_id(&self) -> u64;
    /// Has the leader commit a command; see [`SideHandle::submit`].
    fn commit(&self, command: AnySideCommand) -> BoxFuture<'_, Result<SideOutcome, TableStoreError>>;
    /// Runs a reader off the async threads.
    fn read(&self, reader: RecordsReader) -> BoxFuture<'_, Result<(), TableStoreError>>;
}

/// A handle to the state. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SideHandle(pub(crate) Arc<dyn SideReplicator>);

impl SideHandle {
    /// The handle to a store's state.
    #[must_use]
    pub fn new(store: Arc<dyn SideReplicator>) -> Self {
        Self(store)
    }

    /// Commits a command, from any node. On return, it is on the disks of a majority, and this node's state reflects it
    /// unless the node is seconds behind the leader.
    ///
    /// # Errors
    /// [`TableStoreError::Older`] while a member runs a release without this change: nothing has changed.
    /// [`TableStoreError::NoQuorum`], [`TableStoreError::Write`]: the change may still be applied.
    pub async fn submit<C: ListedCommand>(&self, command: C) -> Result<C::Outcome, TableStoreError> {
        command.check_members(&self.0.cluster())?;
        let outcome = self.0.commit(command.into_any()).await?;
        C::own_outcome(outcome).ok_or_else(|| TableStoreError::Fault("unexpected response from the leader".into()))
    }

    pub(crate) fn state(&self) -> &SideState {
        self.0.state()
    }

    pub(crate) async fn read<T: Send + 'static>(
        &self,
        reader: impl FnOnce(&dyn StoredRecords) -> Result<T, TableStoreError> + Send + 'static,
    ) -> Result<T, TableStoreError> {
        let (send, result) = tokio::sync::oneshot::channel();
        self.0.read(Box::new(|records| reader(records).map(|value| drop(send.send(value))))).await?;
        result.await.map_err(|_| TableStoreError::Stopped)
    }
}
