//! The handle's operations on the mail queue.

use super::Handle;
use crate::compatibility::all_keep_mail;
use crate::leader_op::LeaderOp;
use crate::{Error, client};
use mail_queue::{Change, Outcome, Queue};
use parking_lot::RwLockReadGuard;

impl Handle {
    /// Read-locks this node's copy of the mail queue. Hold it briefly and never across an await.
    pub fn mail(&self) -> RwLockReadGuard<'_, Queue> {
        self.shared.core.replica.mail.read()
    }

    /// Changes the mail queue, from any node. On return, the change is committed and [`Handle::mail`] reflects it.
    ///
    /// # Errors
    /// [`Error::Older`] while a member runs a release without mail: nothing has changed. [`Error::NoQuorum`],
    /// [`Error::Write`]: the change may still be applied.
    pub async fn change_mail(&self, change: Change) -> Result<Outcome, Error> {
        all_keep_mail(&self.cluster())?;
        client::ask(&self.shared, LeaderOp::Mail(Box::new(change)), None).await?.of_mail()
    }
}
