//! The handle's operations on the console's logins and audit log.

use super::Handle;
use crate::compatibility::all_keep_logins;
use crate::leader_op::LeaderOp;
use crate::{Error, client};
use access::logins::{LoginChange, LoginOutcome, LoginStore};
use parking_lot::RwLockReadGuard;

impl Handle {
    /// Read-locks this node's copy of the logins. Hold it briefly and never across an await.
    pub fn logins(&self) -> RwLockReadGuard<'_, LoginStore> {
        self.shared.core.replica.logins.read()
    }

    /// Changes a login or appends to the audit log, from any node. On return, the change is committed and
    /// [`Handle::logins`] reflects it.
    ///
    /// # Errors
    /// [`Error::Older`] while a member runs a release without this change: nothing has changed. [`Error::NoQuorum`],
    /// [`Error::Write`]: the change may still be applied.
    pub async fn change_logins(&self, change: LoginChange) -> Result<LoginOutcome, Error> {
        all_keep_logins(&self.cluster(), &change)?;
        client::ask(&self.shared, LeaderOp::Logins(Box::new(change)), None).await?.of_logins()
    }
}
