//! The handle's operations on API tokens.

use super::Handle;
use crate::compatibility::all_keep_tokens;
use crate::leader_op::LeaderOp;
use crate::{Error, client};
use access::tokens::{TokenChange, TokenOutcome, Tokens};
use parking_lot::RwLockReadGuard;

impl Handle {
    /// Read-locks this node's copy of the tokens. Hold it briefly and never across an await.
    pub fn tokens(&self) -> RwLockReadGuard<'_, Tokens> {
        self.shared.core.replica.tokens.read()
    }

    /// Creates or revokes a token, from any node. On return, the change is committed and [`Handle::tokens`] reflects it.
    ///
    /// # Errors
    /// [`Error::Older`] while a member runs a release without tokens: nothing has changed. [`Error::NoQuorum`],
    /// [`Error::Write`]: the change may still be applied.
    pub async fn change_tokens(&self, change: TokenChange) -> Result<TokenOutcome, Error> {
        all_keep_tokens(&self.cluster())?;
        client::ask(&self.shared, LeaderOp::Tokens(Box::new(change)), None).await?.of_tokens()
    }
}
