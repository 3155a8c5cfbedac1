//! The console's logins and audit log, stored next to the rows. They are in no revision, export or backup file, so
//! none of these can revive or reveal a login.

use crate::transaction::record_key;
use crate::{SideCommand, SideHandle, SideTransaction, StoredRecords, TableStoreError, all_support};
use access::logins::{LoginChange, LoginChangeOutcome, LoginOperation, LoginStore, LoginStoreKey};
use parking_lot::RwLockReadGuard;
use placement::{Cluster, Member};

/// The first protocol version that supports the console's logins and audit log.
const LOGINS_MIN_PROTOCOL: u32 = 11;
/// The first protocol version that supports single sign-on and a required second factor.
const SINGLE_SIGN_ON_MIN_PROTOCOL: u32 = 17;
/// The first protocol version that supports the recovery codes of logins.
const PASSWORD_RESET_MIN_PROTOCOL: u32 = 19;
/// The key prefix of logins, followed by the login's name. They contain TOTP secrets.
pub(crate) const LOGIN_PREFIX: &[u8] = b"$l";
/// The key prefix of the audit log, followed by an entry's number in decimal digits.
const AUDIT_PREFIX: &[u8] = b"$a";
/// The key of the policy.
const LOGIN_POLICY_KEY: &[u8] = b"$g";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<LoginStore, TableStoreError> {
    let logins = records.read_all(LOGIN_PREFIX)?.into_iter().collect();
    let number = |(number, entry): (String, _)| Some((number.parse().ok()?, entry));
    let policy = records.read_all(LOGIN_POLICY_KEY)?.pop().map(|(_, policy)| policy).unwrap_or_default();
    Ok(LoginStore { logins, policy, audit: records.read_all(AUDIT_PREFIX)?.into_iter().filter_map(number).collect() })
}

impl SideCommand for LoginChange {
    type Outcome = LoginChangeOutcome;

    fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError> {
        if self.policy.is_some() {
            return all_support(cluster, SINGLE_SIGN_ON_MIN_PROTOCOL, "a second factor cannot be required");
        }
        if matches!(&self.login, Some((_, LoginOperation::SingleSignOn { .. })))
            || matches!(&self.login, Some((_, LoginOperation::Restore(login))) if login.subject.is_some())
        {
            return all_support(cluster, SINGLE_SIGN_ON_MIN_PROTOCOL, "single sign-on is unavailable");
        }
        if matches!(&self.login, Some((_, LoginOperation::OfferRecovery { .. }))) {
            return all_support(cluster, PASSWORD_RESET_MIN_PROTOCOL, "passwords cannot be reset by mail");
        }
        all_support(cluster, LOGINS_MIN_PROTOCOL, "logins and the audit log cannot be changed")
    }

    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError> {
        let mut logins = tx.state.logins.write();
        let (outcome, keys) = logins.apply(self, |account| tx.tables.accounts().contains_key(account));
        write(&logins, &keys, tx)?;
        Ok(outcome)
    }
}

impl SideTransaction<'_> {
    /// Deletes the logins of the accounts that a revision has just deleted.
    pub(crate) fn delete_orphaned_logins(&mut self) -> Result<(), TableStoreError> {
        let mut logins = self.state.logins.write();
        let keys = logins.delete_orphans(|account| self.tables.accounts().contains_key(account));
        write(&logins, &keys, self)
    }
}

fn write(logins: &LoginStore, keys: &[LoginStoreKey], tx: &mut SideTransaction<'_>) -> Result<(), TableStoreError> {
    for key in keys {
        match key {
            LoginStoreKey::Login(name) => tx.set(record_key(LOGIN_PREFIX, name), logins.logins.get(name))?,
            LoginStoreKey::Policy => tx.set(LOGIN_POLICY_KEY.to_vec(), Some(&logins.policy))?,
            LoginStoreKey::Entry(number) => tx.set(record_key(AUDIT_PREFIX, number), logins.audit.get(number))?,
        }
    }
    if keys.is_empty() { Ok(()) } else { tx.advance_history_hash() }
}

impl SideHandle {
    /// Read-locks this node's copy of the logins. Hold it briefly and never across an await.
    pub fn logins(&self) -> RwLockReadGuard<'_, LoginStore> {
        self.state().logins.read()
    }
}

/// Rejects a joining node whose release ignores logins, if any exist, because none could be deleted while it is a
/// member. The same applies to a release that would ignore their policy, or give a password to a login of single
/// sign-on.
pub(crate) fn check_joining(store: &LoginStore, node: &Member) -> Result<(), TableStoreError> {
    if node.protocol < SINGLE_SIGN_ON_MIN_PROTOCOL
        && (!store.policy.second_factor.is_empty() || store.logins.values().any(|login| login.subject.is_some()))
    {
        return Err(TableStoreError::Membership(format!(
            "node {} runs a release without single sign-on and required second factors; upgrade the node, or run \
             `tandem logins policy --no-second-factor` and delete the logins of single sign-on",
            node.name
        )));
    }
    if store.logins.is_empty() || node.protocol >= LOGINS_MIN_PROTOCOL {
        return Ok(());
    }
    Err(TableStoreError::Membership(format!(
        "node {} runs a release without the console, but logins exist; upgrade the node, or delete the logins that \
         `tandem logins` lists",
        node.name
    )))
}
