//! The API tokens, stored next to the rows. They are in no revision, export or backup file, so none of these can
//! revive or reveal one.

use super::side_command::SideCommand;
use super::{Replica, ReplicaState};
use crate::Error;
use crate::history::RevisionInfo;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family};
use access::tokens::{ChangeStamp, TokenChange, Tokens};
use placement::Cluster;

/// The key prefix in [`Family::Cluster`], followed by a token's name.
const TOKEN_PREFIX: &[u8] = b"$t";

pub(super) fn load(engine: &Engine) -> Result<Tokens, Error> {
    let mut tokens = Tokens::default();
    engine.scan(Family::Cluster, TOKEN_PREFIX, |key, value| {
        if !key.starts_with(TOKEN_PREFIX) {
            return Ok(false);
        }
        tokens.insert(serde_json::from_slice(value).map_err(|error| engine.broken(format!("an API token: {error}")))?);
        Ok(true)
    })?;
    Ok(tokens)
}

impl SideCommand for TokenChange {
    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        crate::compatibility::all_keep_tokens(cluster)
    }

    fn apply_to(&self, replica: &Replica, state: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error> {
        let mut tokens = replica.tokens.write();
        let (outcome, changed) = tokens.apply(self, |account| state.tables.accounts().contains_key(account));
        write(&tokens, &changed, state, batch)?;
        Ok(Outcome::Tokens(outcome))
    }
}

impl Replica {
    /// Revokes the tokens of the accounts that a revision has just deleted.
    pub(super) fn revoke_orphans(
        &self,
        state: &mut ReplicaState,
        batch: &mut Batch,
        info: &RevisionInfo,
    ) -> Result<(), Error> {
        if info.deleted == 0 {
            return Ok(());
        }
        let (mut tokens, stamp) = (self.tokens.write(), ChangeStamp { at: info.at, by: info.token.clone() });
        let changed = tokens.revoke_orphans(&stamp, |account| state.tables.accounts().contains_key(account));
        write(&tokens, &changed, state, batch)
    }
}

fn write(tokens: &Tokens, changed: &[String], state: &mut ReplicaState, batch: &mut Batch) -> Result<(), Error> {
    for name in changed {
        let key = [TOKEN_PREFIX, name.as_bytes()].concat();
        let Some(token) = tokens.get(name) else {
            batch.delete(Family::Cluster, key);
            continue;
        };
        match &token.revoked {
            Some(revoked) => tracing::info!(name, by = revoked.by, "tokens: revoked an API token"),
            None => tracing::info!(name, role = token.role, by = token.created.by, "tokens: created an API token"),
        }
        batch.put(Family::Cluster, key, store::encode(token)?);
    }
    if changed.is_empty() { Ok(()) } else { state.advance_mark(batch) }
}
