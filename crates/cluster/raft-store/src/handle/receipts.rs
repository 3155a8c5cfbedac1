//! The handle's operations on the receipts of API requests.

use super::Handle;
use crate::compatibility::all_keep_receipts;
use crate::leader_op::LeaderOp;
use crate::{Error, client};
use access::receipts::{Receipt, ReceiptChange};

impl Handle {
    /// This node's copy of the receipt with this [`Receipt::key`].
    #[must_use]
    pub fn receipt(&self, key: &str) -> Option<Receipt> {
        self.shared.core.replica.receipts.read().find(key).cloned()
    }

    /// Changes the receipts, from any node. On return, the change is committed, and [`Handle::receipt`] reflects it
    /// unless this node is seconds behind the leader.
    ///
    /// # Errors
    /// [`Error::Older`] while a member runs a release without receipts: nothing has changed. [`Error::NoQuorum`],
    /// [`Error::Write`]: the change may still be applied.
    pub async fn change_receipts(&self, change: ReceiptChange) -> Result<(), Error> {
        all_keep_receipts(&self.cluster())?;
        client::ask(&self.shared, LeaderOp::Receipts(Box::new(change)), None).await.map(drop)
    }
}
