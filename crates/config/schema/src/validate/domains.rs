//! Validates SIP domains: each belongs to one account, and its users' passwords are hashed for its realm.

use super::Validator;
use crate::row::RowKey;
use crate::rows::{Account, User};
use crate::tables::IndexTerm;

impl Validator<'_> {
    pub(super) fn account_domain(&mut self, key: &RowKey, row: &Account) {
        let Some(domain) = &row.domain else { return };
        if let Some(other) = self.tables.accounts().find(IndexTerm::Domain(domain)).find(|other| other.name != row.name)
        {
            let what = format!("`domain` `{domain}` is also used by account `{}`", other.name);
            self.fault(key.clone(), "domain", what, "give each account its own domain");
        }
    }

    pub(super) fn user_domain(&mut self, key: &RowKey, row: &User) {
        let Some(domain) = row.domain() else { return };
        let account = row.account.as_ref().and_then(|name| self.tables.accounts().get(name));
        let Some(account) = account.filter(|account| account.domain.as_deref() == Some(domain)) else {
            let what = format!("`{domain}` in `name` is not the `domain` of the user's account");
            let hint =
                format!("set that `domain` in its account, or use a name without it, such as \"{}\"", row.login());
            return self.fault(key.clone(), "name", what, hint);
        };
        if let Some(hashed) = row.realm.as_deref().filter(|hashed| *hashed != account.digest_realm()) {
            let realm = account.digest_realm();
            let what = format!("its password is hashed for realm `{hashed}`, but its account has realm `{realm}`");
            self.fault(key.clone(), "realm", what, format!("set its password again, with `realm` \"{realm}\""));
        }
    }
}
