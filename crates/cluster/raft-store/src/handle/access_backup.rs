//! The logins, API tokens and audit log as a part of a complete backup.

use super::Handle;
use crate::Error;
use crate::compatibility::all_can_recover;
use access::logins::{self, Entry, Login, Operation, Policy};
use access::tokens::{self, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The associated data of the encryption.
const CONTEXT: &[u8] = b"access";

/// The credentials of a cluster, without sessions and revoked tokens.
#[derive(Serialize, Deserialize)]
pub struct AccessBackup {
    tokens: Vec<Token>,
    logins: Vec<Login>,
    audit: Vec<(u64, Entry)>,
    #[serde(default)]
    policy: Policy,
}

impl Handle {
    /// An [`AccessBackup`] as JSON, which is encrypted if the node has a key.
    #[must_use]
    pub fn write_access(&self) -> Vec<u8> {
        let tokens = self.tokens().after(None).filter(|token| token.revoked.is_none()).cloned().collect();
        let logins =
            self.logins().logins.values().map(|login| Login { sessions: Vec::new(), ..login.clone() }).collect();
        let policy = self.logins().policy.clone();
        let backup = AccessBackup { tokens, logins, policy, audit: self.logins().audit.values().cloned().collect() };
        self.keys().encrypt(CONTEXT, serde_json::to_vec(&backup).expect("it has no maps"))
    }

    /// Reads the result of [`Handle::write_access`].
    ///
    /// # Errors
    /// This node lacks the key, or the format is unknown.
    pub fn read_access(&self, bytes: &[u8]) -> Result<AccessBackup, String> {
        let plain = self.keys().decrypt(CONTEXT, bytes).map_err(|error| format!("the backup's logins: {error}"))?;
        serde_json::from_slice(plain.as_deref().unwrap_or(bytes))
            .map_err(|_| "the backup's logins are unreadable".to_owned())
    }

    /// Adds a backup's credentials, and returns those whose name is taken or whose account is gone. `by` is the audit
    /// entry for each login.
    ///
    /// # Errors
    /// As [`Handle::change_logins`]. It can then be repeated.
    pub async fn restore_access(&self, backup: AccessBackup, by: Entry) -> Result<Vec<String>, Error> {
        all_can_recover(&self.cluster())?;
        let mut skipped = Vec::new();
        for token in backup.tokens {
            let name = format!("token {}", token.name);
            if self.change_tokens(tokens::Change::Create(token)).await? != tokens::Outcome::Done {
                skipped.push(name);
            }
        }
        let known: BTreeSet<u64> = self.logins().audit.values().map(|(id, _)| *id).collect();
        for (id, entry) in backup.audit {
            if !known.contains(&id) {
                self.change_logins(logins::Change { id, entry, login: None, policy: None }).await?;
            }
        }
        let mut policy = self.logins().policy.clone();
        if !policy.second_factor.is_superset(&backup.policy.second_factor) {
            policy.second_factor.extend(backup.policy.second_factor);
            let entry = Entry { action: format!("{} login policy", by.action), ..by.clone() };
            self.change_logins(logins::Change { id: self.shared.draw(), entry, login: None, policy: Some(policy) })
                .await?;
        }
        for login in backup.logins {
            let name = format!("login {}", login.name);
            let entry = Entry { action: format!("{} {name}", by.action), ..by.clone() };
            let login = Some((login.name.clone(), Operation::Restore(Box::new(login))));
            if self.change_logins(logins::Change { id: self.shared.draw(), entry, login, policy: None }).await?
                != logins::Outcome::Done
            {
                skipped.push(name);
            }
        }
        Ok(skipped)
    }
}
