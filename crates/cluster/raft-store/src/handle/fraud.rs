//! The handle's operations on fraud incidents and account histories.

use super::Handle;
use crate::compatibility::{all_keep_incidents, drop_unknown_threshold};
use crate::leader_op::LeaderOp;
use crate::{Error, client};
use fraud::{Change, ChangeOutcome, Store};
use parking_lot::RwLockReadGuard;

impl Handle {
    /// Read-locks this node's copy of the incidents and histories. Hold it briefly and never across an await.
    pub fn fraud(&self) -> RwLockReadGuard<'_, Store> {
        self.shared.core.replica.fraud.read()
    }

    /// Changes an incident or a history, from any node. On return, the change is committed, and [`Handle::fraud`] and
    /// the blocks of [`Handle::view`] reflect it.
    ///
    /// # Errors
    /// [`Error::Older`] while a member runs a release without fraud control: nothing has changed. [`Error::NoQuorum`],
    /// [`Error::Write`]: the outcome is unknown, and the change may be repeated.
    pub async fn change_fraud(&self, mut change: Change) -> Result<ChangeOutcome, Error> {
        all_keep_incidents(&self.cluster())?;
        drop_unknown_threshold(&self.cluster(), &mut change);
        client::ask(&self.shared, LeaderOp::Fraud(Box::new(change)), None).await?.of_fraud()
    }
}
