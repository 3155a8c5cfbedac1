//! The handle's operations on stored texts, relayed MWI and the charges for texts.

use super::Handle;
use crate::compatibility::all_keep_texts;
use crate::leader_op::LeaderOp;
use crate::{Error, client};
use messaging::{Change, Notice, Outcome, Store};
use parking_lot::RwLockReadGuard;
use tokio::sync::broadcast;

impl Handle {
    /// Read-locks this node's copy of the messaging state. Hold it briefly and never across an await.
    pub fn messaging(&self) -> RwLockReadGuard<'_, Store> {
        self.shared.core.replica.messaging.store.read()
    }

    /// Reports each user that gets a text or whose mailbox changes, as this node applies the change.
    #[must_use]
    pub fn notices(&self) -> broadcast::Receiver<Notice> {
        self.shared.core.replica.messaging.notices.subscribe()
    }

    /// Changes the messaging state, from any node. On return, the change is on the disks of a majority.
    ///
    /// # Errors
    /// [`Error::Older`] while a member runs a release without it: nothing has changed. [`Error::NoQuorum`],
    /// [`Error::Write`]: the change may still be applied.
    pub async fn change_messaging(&self, change: Change) -> Result<Outcome, Error> {
        all_keep_texts(&self.cluster())?;
        client::ask(&self.shared, LeaderOp::Messaging(Box::new(change)), None).await?.of_messaging()
    }
}
