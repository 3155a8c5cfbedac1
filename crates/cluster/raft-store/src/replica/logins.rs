//! The console's logins and audit log, stored next to the rows. They are in no revision, export or backup file, so
//! none of these can revive or reveal a login.

use super::side_command::SideCommand;
use super::{Replica, ReplicaState};
use crate::Error;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family, LOGIN_PREFIX};
use access::logins::{LoginChange, LoginStore, RecordKey};
use placement::Cluster;

/// The key prefix of the audit log in [`Family::Cluster`], followed by an entry's number in decimal digits.
const AUDIT_PREFIX: &[u8] = b"$a";
/// The key of the policy in [`Family::Cluster`].
const POLICY_KEY: &[u8] = b"$g";

pub(super) fn load(engine: &Engine) -> Result<LoginStore, Error> {
    let logins = store::read_all(engine, LOGIN_PREFIX)?.into_iter().collect();
    let number = |(number, entry): (String, _)| Some((number.parse().ok()?, entry));
    let policy = store::read_all(engine, POLICY_KEY)?.pop().map(|(_, policy)| policy).unwrap_or_default();
    Ok(LoginStore {
        logins,
        policy,
        audit: store::read_all(engine, AUDIT_PREFIX)?.into_iter().filter_map(number).collect(),
    })
}

impl SideCommand for LoginChange {
    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        crate::compatibility::all_keep_logins(cluster, self)
    }

    fn apply_to(&self, replica: &Replica, state: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error> {
        let mut logins = replica.logins.write();
        let (outcome, keys) = logins.apply(self, |account| state.tables.accounts().contains_key(account));
        write(&logins, &keys, state, batch)?;
        Ok(Outcome::Logins(outcome))
    }
}

impl Replica {
    /// Deletes the logins of the accounts that a revision has just deleted.
    pub(super) fn delete_orphaned_logins(&self, state: &mut ReplicaState, batch: &mut Batch) -> Result<(), Error> {
        let mut logins = self.logins.write();
        let keys = logins.delete_orphans(|account| state.tables.accounts().contains_key(account));
        write(&logins, &keys, state, batch)
    }
}

fn write(logins: &LoginStore, keys: &[RecordKey], state: &mut ReplicaState, batch: &mut Batch) -> Result<(), Error> {
    for key in keys {
        let (key, value) = match key {
            RecordKey::Login(name) => {
                ([LOGIN_PREFIX, name.as_bytes()].concat(), logins.logins.get(name).map(store::encode))
            }
            RecordKey::Policy => (POLICY_KEY.to_vec(), Some(store::encode(&logins.policy))),
            RecordKey::Entry(number) => {
                ([AUDIT_PREFIX, number.to_string().as_bytes()].concat(), logins.audit.get(number).map(store::encode))
            }
        };
        match value.transpose()? {
            Some(value) => batch.put(Family::Cluster, key, value),
            None => batch.delete(Family::Cluster, key),
        }
    }
    if keys.is_empty() { Ok(()) } else { state.advance_mark(batch) }
}
