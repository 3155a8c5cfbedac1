//! The logins, API tokens, audit log and waiting texts: the part of a complete backup that only a lost cluster gets
//! back.

use crate::commands::money::all_can_recover;
use crate::{SideHandle, TableStoreError};
use access::logins::{self, AuditEntry, Login, LoginOperation, SignInPolicy};
use access::tokens::{self, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The credentials of a cluster, without sessions and revoked tokens, and its waiting texts.
#[derive(Serialize, Deserialize)]
pub struct AccessBackup {
    tokens: Vec<Token>,
    logins: Vec<Login>,
    audit: Vec<(u64, AuditEntry)>,
    #[serde(default)]
    policy: SignInPolicy,
    #[serde(default)]
    texts: Vec<messaging::Text>,
}

impl SideHandle {
    /// The current credentials and texts.
    #[must_use]
    pub fn access_backup(&self) -> AccessBackup {
        let tokens = self.tokens().after(None).filter(|token| token.revoked.is_none()).cloned().collect();
        let logins =
            self.logins().logins.values().map(|login| Login { sessions: Vec::new(), ..login.clone() }).collect();
        let policy = self.logins().policy.clone();
        let texts = self.messaging().all_texts().cloned().collect();
        AccessBackup { tokens, logins, policy, texts, audit: self.logins().audit.values().cloned().collect() }
    }

    /// Adds a backup's credentials and texts, and returns warnings about those that are left out. `by` is the audit
    /// entry for each login.
    ///
    /// # Errors
    /// As [`SideHandle::submit`]. It can then be repeated.
    pub async fn restore_access(&self, backup: AccessBackup, by: AuditEntry) -> Result<Vec<String>, TableStoreError> {
        all_can_recover(&self.0.cluster())?;
        let mut skipped = Vec::new();
        let warning = |name: String| format!("the {name} is not restored: its name is taken, or its account is gone");
        for token in backup.tokens {
            let name = format!("token {}", token.name);
            if self.submit(tokens::TokenChange::Create(token)).await? != tokens::TokenChangeOutcome::Done {
                skipped.push(warning(name));
            }
        }
        let known: BTreeSet<u64> = self.logins().audit.values().map(|(id, _)| *id).collect();
        for (id, entry) in backup.audit {
            if !known.contains(&id) {
                self.submit(logins::LoginChange { id, entry, login: None, policy: None }).await?;
            }
        }
        let mut policy = self.logins().policy.clone();
        if !policy.second_factor.is_superset(&backup.policy.second_factor) {
            policy.second_factor.extend(backup.policy.second_factor);
            let entry = AuditEntry { action: format!("{} login policy", by.action), ..by.clone() };
            self.submit(logins::LoginChange { id: self.0.random_id(), entry, login: None, policy: Some(policy) })
                .await?;
        }
        for login in backup.logins {
            let name = format!("login {}", login.name);
            let entry = AuditEntry { action: format!("{} {name}", by.action), ..by.clone() };
            let login = Some((login.name.clone(), LoginOperation::Restore(Box::new(login))));
            if self.submit(logins::LoginChange { id: self.0.random_id(), entry, login, policy: None }).await?
                != logins::LoginChangeOutcome::Done
            {
                skipped.push(warning(name));
            }
        }
        let mut left_out = 0;
        for text in backup.texts {
            let outcome = self.submit(messaging::Change::Store(Box::new(text))).await?;
            left_out += usize::from(outcome != messaging::ChangeOutcome::Done);
        }
        if left_out > 0 {
            skipped.push(format!("{left_out} texts are not restored: their recipients are gone, or have no room"));
        }
        Ok(skipped)
    }
}
