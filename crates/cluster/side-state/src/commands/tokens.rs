//! The API tokens, stored next to the rows. They are in no revision, export or backup file, so none of these can
//! revive or reveal one.

use crate::transaction::record_key;
use crate::{SideCommand, SideHandle, SideTransaction, StoredRecords, TableStoreError, all_support};
use access::tokens::{ChangeStamp, TokenChange, TokenChangeOutcome, Tokens};
use parking_lot::RwLockReadGuard;
use placement::{Cluster, Member};

/// The first protocol version that supports run-time API tokens.
const API_TOKENS_MIN_PROTOCOL: u32 = 9;
/// The key prefix, followed by a token's name.
const API_TOKEN_KEY_PREFIX: &[u8] = b"$t";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<Tokens, TableStoreError> {
    let mut tokens = Tokens::default();
    records.visit(API_TOKEN_KEY_PREFIX, API_TOKEN_KEY_PREFIX, |_, token| tokens.insert(token))?;
    Ok(tokens)
}

impl SideCommand for TokenChange {
    type Outcome = TokenChangeOutcome;

    fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError> {
        all_support(cluster, API_TOKENS_MIN_PROTOCOL, "API tokens cannot be changed")
    }

    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError> {
        let mut tokens = tx.state.tokens.write();
        let (outcome, changed) = tokens.apply(self, |account| tx.tables.accounts().contains_key(account));
        write(&tokens, &changed, tx)?;
        Ok(outcome)
    }
}

impl SideTransaction<'_> {
    /// Revokes the tokens of the accounts that a revision has just deleted.
    pub(crate) fn revoke_orphans(&mut self, stamp: &ChangeStamp) -> Result<(), TableStoreError> {
        let mut tokens = self.state.tokens.write();
        let changed = tokens.revoke_orphans(stamp, |account| self.tables.accounts().contains_key(account));
        write(&tokens, &changed, self)
    }
}

fn write(tokens: &Tokens, changed: &[String], tx: &mut SideTransaction<'_>) -> Result<(), TableStoreError> {
    for name in changed {
        tx.set(record_key(API_TOKEN_KEY_PREFIX, name), tokens.get(name))?;
        let Some(token) = tokens.get(name) else { continue };
        match &token.revoked {
            Some(revoked) => tracing::info!(name, by = revoked.by, "tokens: revoked an API token"),
            None => tracing::info!(name, role = token.role, by = token.created.by, "tokens: created an API token"),
        }
    }
    if changed.is_empty() { Ok(()) } else { tx.advance_history_hash() }
}

impl SideHandle {
    /// Read-locks this node's copy of the tokens. Hold it briefly and never across an await.
    pub fn tokens(&self) -> RwLockReadGuard<'_, Tokens> {
        self.state().tokens.read()
    }
}

/// Rejects a joining node whose release ignores API tokens, if any tokens exist, because no token could be revoked
/// while it is a member.
pub(crate) fn check_joining(tokens: &Tokens, node: &Member) -> Result<(), TableStoreError> {
    match tokens.after(None).find(|token| token.revoked.is_none()) {
        Some(token) if node.protocol < API_TOKENS_MIN_PROTOCOL => Err(TableStoreError::Membership(format!(
            "node {} runs a release without run-time API tokens, but the token `{}` exists; upgrade the node, or revoke \
             all tokens",
            node.name, token.name
        ))),
        Some(_) | None => Ok(()),
    }
}
