//! Each account's SIP users, extensions and limits. A change rebuilds only the entries of the accounts it affects.

use super::pool_name;
use rustc_hash::FxHashMap;
use schema::tables::{Tables, Term};
use schema::{CowMap, Extension, Name, Trunk, User};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The owner of an extension.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExtensionOwner<'a> {
    /// A SIP user.
    User(&'a Name),
    /// A PBX.
    Trunk(&'a Name),
}

/// The per-account indexes.
#[derive(Clone, Debug, Default)]
pub(super) struct Accounts {
    pub(super) members: CowMap<Name, Arc<Members>>,
    /// One pseudo-trunk per account with channel or CPS limits, which holds only those limits.
    pub(super) pools: CowMap<Name, Arc<Trunk>>,
    /// The number of accounts with a SIP domain.
    pub(super) domains: usize,
}

/// One account's SIP users and extensions.
#[derive(Debug)]
pub(super) struct Members {
    /// The account's SIP users, ordered by name.
    pub(super) users: Vec<Arc<User>>,
    lines: FxHashMap<Box<str>, Name>,
    ranges: Vec<(Extension, Name)>,
}

impl Accounts {
    /// Updates the per-account indexes, which were built for the tables `before`, to match `after`.
    pub(super) fn updated(&self, before: &Tables, after: &Tables) -> Self {
        let (mut next, mut stale) = (self.clone(), BTreeSet::new());
        before.users().differences(after.users(), |_, was, now| {
            stale.extend(was.into_iter().chain(now).filter_map(|user| user.account.as_ref()));
        });
        before.trunks().differences(after.trunks(), |_, was, now| {
            let with_extensions = was.into_iter().chain(now).filter(|trunk| !trunk.extensions.is_empty());
            stale.extend(with_extensions.filter_map(|trunk| trunk.account.as_ref()));
        });
        for account in stale {
            match Members::of(after, account) {
                Some(members) => next.members.insert(account.clone(), members.into()),
                None => next.members.remove(account),
            };
        }
        before.accounts().differences(after.accounts(), |name, was, now| {
            next.domains += usize::from(now.is_some_and(|account| account.domain.is_some()));
            next.domains -= usize::from(was.is_some_and(|account| account.domain.is_some()));
            match now.filter(|account| account.channels > 0 || account.cps > 0) {
                Some(row) => {
                    let (account, unlimited) = (Some(name.clone()), Trunk::named(&pool_name(name)));
                    let pool = Trunk { account, channels: row.channels, cps: row.cps, ..unlimited };
                    next.pools.insert(name.clone(), pool.into())
                }
                None => next.pools.remove(name),
            };
        });
        next
    }
}

impl Members {
    fn of(tables: &Tables, account: &str) -> Option<Self> {
        let users: Vec<_> = tables.users().find(Term::Account(account)).cloned().collect();
        let line = |user: &Arc<User>| Some((user.extension.as_ref()?.as_str().into(), user.name.clone()));
        let ranges = tables.trunks().find(Term::Account(account));
        let ranges: Vec<_> =
            ranges.flat_map(|trunk| trunk.extensions.iter().map(|range| (range.clone(), trunk.name.clone()))).collect();
        let lines = users.iter().filter_map(line).collect();
        (!users.is_empty() || !ranges.is_empty()).then_some(Self { users, lines, ranges })
    }

    /// The owner of an extension. A SIP user's extension takes precedence over ranges.
    pub(super) fn find(&self, dialled: &str) -> Option<ExtensionOwner<'_>> {
        let range = || self.ranges.iter().find(|(extension, _)| extension.holds(dialled));
        self.lines
            .get(dialled)
            .map(ExtensionOwner::User)
            .or_else(|| range().map(|(_, trunk)| ExtensionOwner::Trunk(trunk)))
    }
}
