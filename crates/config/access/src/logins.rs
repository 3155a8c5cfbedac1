//! The console's logins, their sessions and the audit log: the state that every node replicates, and its changes.
//!
//! The node that receives a request verifies passwords and codes, and proposes the result as a [`LoginChange`]. A
//! change names the version of the credentials that were verified, so it fails if they have been replaced meanwhile.

#[cfg(test)]
mod tests;

use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The most logins of a cluster.
pub const MAX_LOGINS: usize = 20_000;
/// The most sessions of one login. A further one ends the oldest.
pub const MAX_SESSIONS_PER_LOGIN: usize = 20;
/// The most entries of the audit log. A further one drops the oldest.
pub const MAX_AUDIT_ENTRIES: usize = 20_000;
/// The least time between two recovery codes of a login, since anybody can ask for one.
const MIN_RECOVERY_CODE_INTERVAL_MS: u64 = 15 * 60_000;
/// How many recent entries of the audit log are searched to recognise a repeated change.
const AUDIT_DEDUP_WINDOW_ENTRIES: usize = 1000;

/// One user of the console or the portal.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Login {
    /// Its unique name.
    pub name: String,
    /// The name of its role, as for an API token.
    pub role: String,
    /// The only account that it may access, if it is a customer's.
    pub account: Option<String>,
    /// The [`LoginChange::id`] that last set the password, second factor or invitation.
    pub version: u64,
    /// The Argon2id hash in PHC string format; `None` until the invitation is accepted.
    pub password: Option<String>,
    /// The one-time code with which the user chooses a password.
    pub invitation: Option<ExpiringSecret>,
    /// The second factor.
    pub totp: Option<Totp>,
    /// Its sessions, oldest first. Expired ones are dropped at the next login.
    pub sessions: Vec<ExpiringSecret>,
    /// When its last session started.
    pub last_login: Option<Wall>,
    /// For single sign-on: the identity provider's issuer, a space, and its ID of the user. Such a login never has a
    /// password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The code that was mailed to a customer who has forgotten the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<ExpiringSecret>,
}

impl Login {
    /// Whether this code may become its [`Login::recovery`]. Staff get none, because anybody who may change the tables
    /// can redirect the cluster's mail.
    #[must_use]
    pub fn may_recover_with(&self, code: &ExpiringSecret) -> bool {
        let is_due = |last: &ExpiringSecret| last.expires.0.abs_diff(code.expires.0) >= MIN_RECOVERY_CODE_INTERVAL_MS;
        self.account.is_some() && self.password.is_some() && self.recovery.as_ref().is_none_or(is_due)
    }

    fn start_session(&mut self, session: ExpiringSecret, now: Wall) {
        self.sessions.retain(|session| now < session.expires);
        self.sessions.push(session);
        self.sessions.drain(..self.sessions.len().saturating_sub(MAX_SESSIONS_PER_LOGIN));
        self.last_login = Some(now);
    }
}

/// Omits the credentials.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("name", &self.name).field("role", &self.role).finish_non_exhaustive()
    }
}

/// A random secret that expires: a session, an invitation or a recovery code.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ExpiringSecret {
    /// The SHA-256 of the secret.
    pub hash: String,
    /// When it stops working.
    pub expires: Wall,
}

impl ExpiringSecret {
    /// Whether the secret with this hash is this ticket's, and has not expired.
    #[must_use]
    pub fn admits(&self, hash: &str, now: Wall) -> bool {
        self.hash == hash && now < self.expires
    }
}

/// The state of time-based one-time passwords (RFC 6238).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totp {
    /// The shared secret in base 32.
    pub secret: String,
    /// The time step of the last accepted code. No code is accepted twice (RFC 6238 §5.2).
    pub last_step: u64,
}

/// The rules for all logins.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SignInPolicy {
    /// The names of the roles that need a second factor.
    pub second_factor: BTreeSet<String>,
}

impl SignInPolicy {
    /// Whether this login needs a second factor. With single sign-on, the identity provider decides that.
    #[must_use]
    pub fn requires_second_factor(&self, login: &Login) -> bool {
        login.subject.is_none() && self.second_factor.contains(&login.role)
    }
}

/// One entry of the audit log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuditEntry {
    /// The time, by the clock of the node that received the request.
    pub at: Wall,
    /// The name of the login or API token; empty for a local client that needs neither.
    pub by: String,
    /// The client's IP address; empty if it is unknown.
    pub address: String,
    /// What was done.
    pub action: String,
}

/// An entry for the audit log, with the change of a login that it records. Applying it twice has the effect of applying
/// it once.
#[derive(Clone, Serialize, Deserialize)]
pub struct LoginChange {
    /// A random number that identifies this change.
    pub id: u64,
    /// Appended to the audit log if the change succeeds.
    pub entry: AuditEntry,
    /// The name of a login and what happens to it.
    pub login: Option<(String, LoginOperation)>,
    /// Replaces the policy. Since inter-node protocol 17.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<SignInPolicy>,
}

/// Omits the credentials.
impl fmt::Debug for LoginChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change").field("entry", &self.entry).finish_non_exhaustive()
    }
}

/// What happens to a login. `version` is the [`Login::version`] against which the user was verified.
#[derive(Clone, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of `Login`")]
pub enum LoginOperation {
    /// Adds the login, without a password.
    Create { role: String, account: Option<String>, invitation: ExpiringSecret },
    /// Adds the login from a backup, or replaces one that has no password yet. Since inter-node protocol 15.
    Restore(Box<Login>),
    /// Changes its role, also for its open sessions.
    SetRole { role: String, account: Option<String> },
    /// Removes its password, second factor and sessions.
    Reset { invitation: ExpiringSecret },
    /// Removes the login.
    Delete,
    /// Sets its password and uses up the invitation. `session` replaces all sessions.
    SetPassword { version: u64, password: String, session: ExpiringSecret },
    /// Sets or removes its second factor. `session` replaces all sessions.
    SetTotp { version: u64, totp: Option<Totp>, session: ExpiringSecret },
    /// Starts a session. `step` is the time step of the verified code.
    StartSession { version: u64, step: Option<u64>, session: ExpiringSecret },
    /// Ends the session with this hash.
    EndSession { hash: String },
    /// Starts a session for a user whom the identity provider has authenticated, and sets its role. Adds the login if
    /// the name is free. Since inter-node protocol 17.
    SingleSignOn { subject: String, role: String, session: ExpiringSecret },
    /// Sets its recovery code, and leaves its credentials and sessions as they are. Since inter-node protocol 19.
    OfferRecovery { recovery: ExpiringSecret },
}

/// The result of a [`LoginChange`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LoginChangeOutcome {
    /// The change is in effect.
    Done,
    /// A login has this name.
    NameTaken,
    /// No login has this name.
    NoLogin,
    /// The login's account does not exist.
    NoAccount,
    /// The credentials have changed since they were verified, or the code was already used.
    Stale,
    /// There are [`MAX_LOGINS`] logins.
    Full,
}

/// A record that has to be stored again, or deleted if it no longer exists.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LoginStoreKey {
    /// The login of this name.
    Login(String),
    /// The entry of the audit log with this sequence number.
    Entry(u64),
    /// The policy.
    Policy,
}

/// All logins of a cluster, and its audit log.
#[derive(Debug, Default)]
pub struct LoginStore {
    /// The logins by name.
    pub logins: BTreeMap<String, Login>,
    /// The audit log by sequence number, each entry with its [`LoginChange::id`].
    pub audit: BTreeMap<u64, (u64, AuditEntry)>,
    /// The rules for all logins.
    pub policy: SignInPolicy,
}

impl LoginStore {
    /// Applies a change. Also returns the records that were written or removed.
    pub fn apply(
        &mut self,
        change: &LoginChange,
        has_account: impl Fn(&str) -> bool,
    ) -> (LoginChangeOutcome, Vec<LoginStoreKey>) {
        if self.audit.values().rev().take(AUDIT_DEDUP_WINDOW_ENTRIES).any(|(id, _)| *id == change.id) {
            return (LoginChangeOutcome::Done, Vec::new());
        }
        let mut keys = Vec::new();
        if let Some((name, operation)) = &change.login {
            if let Err(outcome) = self.operate(change, name, operation.clone(), &has_account) {
                return (outcome, keys);
            }
            keys.push(LoginStoreKey::Login(name.clone()));
        }
        if let Some(policy) = &change.policy {
            self.policy = policy.clone();
            keys.push(LoginStoreKey::Policy);
        }
        let number = self.audit.last_key_value().map_or(0, |(last, _)| last + 1);
        self.audit.insert(number, (change.id, change.entry.clone()));
        keys.push(LoginStoreKey::Entry(number));
        if self.audit.len() > MAX_AUDIT_ENTRIES {
            keys.extend(self.audit.pop_first().map(|(number, _)| LoginStoreKey::Entry(number)));
        }
        (LoginChangeOutcome::Done, keys)
    }

    /// The login that an operation starts from; `None` if the operation is already in effect.
    fn target(
        &self,
        name: &str,
        operation: &LoginOperation,
        has_account: &dyn Fn(&str) -> bool,
    ) -> Result<Option<Login>, LoginChangeOutcome> {
        if let LoginOperation::Create { account, .. } | LoginOperation::SetRole { account, .. } = operation
            && account.as_deref().is_some_and(|account| !has_account(account))
        {
            return Err(LoginChangeOutcome::NoAccount);
        }
        let adds = matches!(
            operation,
            LoginOperation::Create { .. } | LoginOperation::Restore(_) | LoginOperation::SingleSignOn { .. }
        );
        match (self.logins.get(name), operation) {
            (Some(known), LoginOperation::Restore(login)) if known.version == login.version => Ok(None),
            (Some(known), LoginOperation::Restore(_)) if known.password.is_some() || known.subject.is_some() => {
                Err(LoginChangeOutcome::NameTaken)
            }
            (_, LoginOperation::Restore(login)) if login.account.as_deref().is_some_and(|it| !has_account(it)) => {
                Err(LoginChangeOutcome::NoAccount)
            }
            (Some(_), LoginOperation::Create { .. }) => Err(LoginChangeOutcome::NameTaken),
            // Users can often choose their name at the provider, so an equal name proves nothing.
            (Some(known), LoginOperation::SingleSignOn { subject, .. }) if known.subject.as_ref() != Some(subject) => {
                Err(LoginChangeOutcome::NameTaken)
            }
            // A password would keep working after the provider has removed the user.
            (Some(known), LoginOperation::Reset { .. } | LoginOperation::SetRole { .. }) if known.subject.is_some() => {
                Err(LoginChangeOutcome::Stale)
            }
            (Some(known), _) => Ok(Some(known.clone())),
            (None, _) if !adds => Err(LoginChangeOutcome::NoLogin),
            (None, _) if self.logins.len() >= MAX_LOGINS => Err(LoginChangeOutcome::Full),
            (None, _) => Ok(Some(Login { name: name.to_owned(), ..Login::default() })),
        }
    }

    fn operate(
        &mut self,
        change: &LoginChange,
        name: &str,
        operation: LoginOperation,
        has_account: &dyn Fn(&str) -> bool,
    ) -> Result<(), LoginChangeOutcome> {
        let Some(mut login) = self.target(name, &operation, has_account)? else { return Ok(()) };
        if let LoginOperation::SetPassword { version, .. }
        | LoginOperation::SetTotp { version, .. }
        | LoginOperation::StartSession { version, .. } = &operation
            && *version != login.version
        {
            return Err(LoginChangeOutcome::Stale);
        }
        let (version, now) = (change.id, change.entry.at);
        match operation {
            LoginOperation::Create { role, account, invitation } => {
                login = Login { role, account, version, invitation: Some(invitation), ..login };
            }
            LoginOperation::Restore(restored) => login = *restored,
            LoginOperation::SetRole { role, account } => login = Login { role, account, recovery: None, ..login },
            LoginOperation::Reset { invitation } => {
                let (invitation, sessions) = (Some(invitation), Vec::new());
                login = Login { version, password: None, totp: None, invitation, sessions, ..login };
            }
            LoginOperation::Delete => {
                self.logins.remove(name);
                return Ok(());
            }
            LoginOperation::SetPassword { password, session, .. } => {
                let (password, sessions) = (Some(password), vec![session]);
                login = Login { version, password, invitation: None, sessions, last_login: Some(now), ..login };
            }
            LoginOperation::SetTotp { totp, session, .. } => {
                login = Login { version, totp, sessions: vec![session], ..login }
            }
            LoginOperation::StartSession { step, session, .. } => {
                if let Some(totp) = &mut login.totp {
                    totp.last_step = step.filter(|step| *step > totp.last_step).ok_or(LoginChangeOutcome::Stale)?;
                }
                login.start_session(session, now);
            }
            LoginOperation::SingleSignOn { subject, role, session } => {
                let version = if login.subject.is_some() { login.version } else { version };
                login = Login { role, version, subject: Some(subject), ..login };
                login.start_session(session, now);
            }
            LoginOperation::EndSession { hash } => login.sessions.retain(|session| session.hash != hash),
            LoginOperation::OfferRecovery { recovery } if login.may_recover_with(&recovery) => {
                login.recovery = Some(recovery)
            }
            LoginOperation::OfferRecovery { .. } => return Err(LoginChangeOutcome::Stale),
        }
        // New credentials use up the code.
        if login.version == version {
            login.recovery = None;
        }
        self.logins.insert(name.to_owned(), login);
        Ok(())
    }

    /// Deletes the logins of deleted accounts. An account that is later created under the same name may belong to
    /// another customer.
    pub fn delete_orphans(&mut self, has_account: impl Fn(&str) -> bool) -> Vec<LoginStoreKey> {
        let is_orphan = |_: &String, login: &mut Login| login.account.as_deref().is_some_and(|name| !has_account(name));
        self.logins.extract_if(.., is_orphan).map(|(name, _)| LoginStoreKey::Login(name)).collect()
    }
}
