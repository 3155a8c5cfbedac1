//! SIP domains: the digest realm of a request (RFC 3261 §22.1), and the user that a name means in it.

use super::View;
use schema::tables::IndexTerm;
use schema::{Account, DEFAULT_REALM, User};
use std::borrow::Cow;
use std::sync::Arc;

/// A digest realm with its user names: an account's SIP domain, or the default one.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuthDomain<'v>(Option<&'v Account>);

impl<'v> AuthDomain<'v> {
    /// The realm for challenges and credentials.
    #[must_use]
    pub fn realm(self) -> &'v str {
        self.0.map_or(DEFAULT_REALM, Account::digest_realm)
    }

    /// The name that the tables have for the digest user name `login`.
    #[must_use]
    pub fn qualify(self, login: &str) -> Cow<'_, str> {
        match self.0.and_then(|account| account.domain.as_deref()) {
            Some(domain) => Cow::Owned(format!("{login}@{domain}")),
            None => Cow::Borrowed(login),
        }
    }
}

impl View {
    /// Whether any account has a SIP domain.
    #[must_use]
    pub const fn has_domains(&self) -> bool {
        self.accounts.domains > 0
    }

    /// The account whose SIP domain is `host`.
    #[must_use]
    pub fn domain_owner(&self, host: &str) -> Option<&Arc<Account>> {
        let (accounts, host) = (self.tables.accounts(), host.trim_end_matches('.').to_ascii_lowercase());
        let name = accounts.find(IndexTerm::Domain(&host)).next()?.name.clone();
        accounts.get(&name)
    }

    /// The domain in which `login` authenticates: that of the first of `hosts` that is an account's SIP domain.
    ///
    /// Users and trunks of that account whose names have no domain keep the default realm, so that giving an account a
    /// domain locks none of them out.
    #[must_use]
    pub fn auth_domain<'h>(&self, login: &str, hosts: impl IntoIterator<Item = &'h str>) -> AuthDomain<'_> {
        let owner = hosts.into_iter().find_map(|host| self.domain_owner(host));
        let Some(account) = owner else { return AuthDomain::default() };
        let domain = AuthDomain(Some(account));
        let of_user = self.user(login).map(|user| &user.account);
        let plain = of_user.or_else(|| self.trunk_by_username(login).map(|trunk| &trunk.account));
        let is_own = plain.is_some_and(|of| of.as_ref() == Some(&account.name));
        if is_own && self.user(&domain.qualify(login)).is_none() { AuthDomain::default() } else { domain }
    }

    /// The SIP user of `account` that its other users reach by dialling `name`.
    #[must_use]
    pub fn user_in(&self, account: Option<&str>, name: &str) -> Option<&Arc<User>> {
        let account = account?;
        let users = self.users_of_account(account);
        let named = |name: &str| users.binary_search_by(|user| (*user.name).cmp(name)).ok().map(|at| &users[at]);
        if users.is_empty() || name.contains('@') {
            return None;
        }
        named(&AuthDomain(self.account(account).map(|row| &**row)).qualify(name)).or_else(|| named(name))
    }
}
