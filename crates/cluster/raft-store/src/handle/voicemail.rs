//! The handle's operations on the index of voicemail.

use super::Handle;
use crate::leader_op::LeaderOp;
use crate::{Error, client};
use mailboxes::{Change, Index, Mailbox, Operation};
use parking_lot::RwLockReadGuard;

impl Handle {
    /// Read-locks this node's copy of the mailboxes. Hold it briefly and never across an await.
    pub fn voicemail(&self) -> RwLockReadGuard<'_, Index> {
        self.shared.core.replica.voicemail.read()
    }

    /// A copy of a user's mailbox, if it has one.
    #[must_use]
    pub fn mailbox(&self, user: &str) -> Option<Mailbox> {
        self.voicemail().mailboxes.get(user).cloned()
    }

    /// The numbers of a user's new and heard messages; `None` if it has no mailbox.
    #[must_use]
    pub fn voicemail_counts(&self, user: &str) -> Option<(u32, u32)> {
        self.voicemail().mailboxes.get(user).map(Mailbox::counts)
    }

    /// Changes the mailbox that revision `since` created, from any node. On return, [`Handle::voicemail`] reflects it.
    ///
    /// # Errors
    /// [`Error::NoQuorum`], [`Error::Write`]: the change may still be applied, and can be repeated.
    pub async fn change_mailbox(&self, user: &str, since: u64, operation: Operation) -> Result<(), Error> {
        let change = Change { user: user.to_owned(), since, operation };
        client::ask(&self.shared, LeaderOp::Voicemail(Box::new(change)), None).await.map(drop)
    }
}
