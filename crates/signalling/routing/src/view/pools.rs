//! The channel limits of accounts, SIP users and DIDs. Each is a *pool*: a pseudo-trunk without gateways, whose channels
//! the cluster shares out like a trunk's.

use super::View;
use crate::plan::{Attempt, AttemptTarget};
use schema::tables::{IndexTerm, Tables};
use schema::{Account, CowMap, Name, Number, Trunk, User};
use std::sync::Arc;

/// What a pool limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PoolKind {
    /// All calls of an account, including those that burst, and its CPS.
    Account,
    /// The calls of an account that do not burst.
    Paid,
    /// No limit: a call holds this in place of a [`Self::Paid`] channel.
    Burst,
    /// The calls from outside an account to its parties.
    Inbound,
    /// The calls that an account places or forwards to the outside.
    Outbound,
    /// The calls of a SIP user.
    Line,
    /// The calls to a DID.
    Number,
}

impl PoolKind {
    const ALL: [Self; 7] =
        [Self::Account, Self::Paid, Self::Burst, Self::Inbound, Self::Outbound, Self::Line, Self::Number];

    /// The start of the names of such pools. Nodes exchange these names, and a trunk's name has no colon.
    const fn prefix(self) -> &'static str {
        match self {
            Self::Account => "account:",
            Self::Paid => "paid:",
            Self::Burst => "burst:",
            Self::Inbound => "inbound:",
            Self::Outbound => "outbound:",
            Self::Line => "user:",
            Self::Number => "number:",
        }
    }

    /// The name of the pool of this account, SIP user or DID.
    #[must_use]
    pub fn name_for(self, subject: &str) -> Name {
        [self.prefix(), subject].concat().into()
    }

    /// The kind and the subject of a pool's name; `None` for a trunk's.
    #[must_use]
    pub fn parse(name: &str) -> Option<(Self, &str)> {
        Self::ALL.into_iter().find_map(|kind| Some((kind, name.strip_prefix(kind.prefix())?)))
    }

    /// Whether a call needs such a pool for as long as its account is in the call.
    #[must_use]
    pub const fn follows_account(self) -> bool {
        matches!(self, Self::Account | Self::Paid | Self::Burst)
    }
}

/// The account whose total channel and CPS limits are enforced under this name.
#[must_use]
pub fn pool_of(name: &str) -> Option<&str> {
    name.strip_prefix(PoolKind::Account.prefix())
}

/// The pools of one revision of the tables.
#[derive(Clone, Debug, Default)]
pub(super) struct PoolIndex {
    /// The [`PoolKind::Account`] pools, by account.
    totals: CowMap<Name, Arc<Trunk>>,
    /// The pools that only some legs need, by their names. The total of an account that does not count its internal calls
    /// is among them.
    of_legs: CowMap<Name, Arc<Trunk>>,
}

impl PoolIndex {
    /// Updates the pools of the tables `before` to match `after`.
    pub(super) fn updated(&self, before: &Tables, after: &Tables) -> Self {
        let mut next = self.clone();
        before.users().differences(after.users(), |name, _, now| match now {
            Some(user) => next.update_line(after, user),
            None => next.set_limit(PoolKind::Line, name, None, 0),
        });
        before.numbers().differences(after.numbers(), |_, was, now| match (was, now) {
            (_, Some(did)) => next.update_number(after, did),
            (Some(did), None) => next.set_limit(PoolKind::Number, did.number, None, 0),
            (None, None) => {}
        });
        before.accounts().differences(after.accounts(), |name, was, now| {
            next.update_account(name, now.map(|account| &**account));
            let [old, new] = [was, now].map(|account| account.map(|account| account.limits).unwrap_or_default());
            if old.line_channels != new.line_channels {
                after.users().find(IndexTerm::Account(name)).for_each(|user| next.update_line(after, user));
            }
            if old.number_channels != new.number_channels {
                after.numbers().find(IndexTerm::Account(name)).for_each(|did| next.update_number(after, did));
            }
        });
        next
    }

    fn update_account(&mut self, name: &Name, account: Option<&Account>) {
        let limits = account.map(|account| account.limits).unwrap_or_default();
        let (channels, cps) = account.map_or((0, 0), |account| (account.channels, account.cps));
        let burst_channels = if channels > 0 { limits.burst_channels } else { 0 };
        self.set_limit(PoolKind::Paid, name, Some(name), if burst_channels > 0 { channels } else { 0 });
        self.set_limit(PoolKind::Inbound, name, Some(name), limits.inbound_channels);
        self.set_limit(PoolKind::Outbound, name, Some(name), limits.outbound_channels);

        if let Some(old) = self.totals.remove(name) {
            self.of_legs.remove(&old.name);
        }
        if channels == 0 && cps == 0 {
            return;
        }
        let total = Arc::new(Trunk {
            account: Some(name.clone()),
            channels: channels.saturating_add(burst_channels),
            cps,
            ..Trunk::named(&PoolKind::Account.name_for(name))
        });
        if !limits.count_internal_calls {
            self.of_legs.insert(total.name.clone(), Arc::clone(&total));
        }
        self.totals.insert(name.clone(), total);
    }

    fn update_line(&mut self, tables: &Tables, user: &User) {
        let of_account = || Some(tables.accounts().get(user.account.as_ref()?)?.limits.line_channels);
        let channels = user.line_channels.or_else(of_account).unwrap_or(0);
        self.set_limit(PoolKind::Line, &user.name, user.account.as_ref(), channels);
    }

    fn update_number(&mut self, tables: &Tables, did: &Number) {
        let of_account = || Some(tables.accounts().get(did.account.as_ref()?)?.limits.number_channels);
        let channels = did.channels.or_else(of_account).unwrap_or(0);
        self.set_limit(PoolKind::Number, did.number, did.account.as_ref(), channels);
    }

    /// Creates or changes a pool, or removes it if `channels` is 0.
    fn set_limit(&mut self, kind: PoolKind, subject: impl ToString, account: Option<&Name>, channels: u32) {
        if channels == 0 && self.of_legs.is_empty() {
            return;
        }
        let name = kind.name_for(&subject.to_string());
        let known = self.of_legs.get(&name).map(|pool| (pool.channels, pool.account.as_ref()));
        if channels == 0 && known.is_some() {
            self.of_legs.remove(&name);
        } else if channels > 0 && known != Some((channels, account)) {
            let pool = Trunk { account: account.cloned(), channels, ..Trunk::named(&name) };
            self.of_legs.insert(name, Arc::new(pool));
        }
    }
}

impl View {
    /// The pool with an account's total limits, if every call of the account counts against it.
    #[must_use]
    pub fn pool(&self, account: &str) -> Option<&Arc<Trunk>> {
        self.pools.totals.get(account).filter(|total| !self.pools.of_legs.contains_key(&total.name))
    }

    /// The pools with the accounts' total limits.
    pub fn pools(&self) -> impl Iterator<Item = &Arc<Trunk>> {
        self.pools.totals.values()
    }

    /// All trunks and pools.
    pub fn trunks_and_pools(&self) -> impl Iterator<Item = &Arc<Trunk>> {
        let others = self.pools.of_legs.values().filter(|pool| pool_of(&pool.name).is_none());
        self.trunks().chain(self.pools()).chain(others)
    }

    /// The trunk or pool with this name.
    #[must_use]
    pub fn limited(&self, name: &str) -> Option<&Arc<Trunk>> {
        match pool_of(name) {
            Some(account) => self.pools.totals.get(account),
            None => self.trunk(name).or_else(|| self.pools.of_legs.get(name)),
        }
    }

    /// The pool of an account, SIP user or DID, other than [`Self::pool`].
    #[must_use]
    pub fn find_pool(&self, kind: PoolKind, subject: &str) -> Option<&Arc<Trunk>> {
        if self.pools.of_legs.is_empty() {
            return None;
        }
        self.pools.of_legs.get(&kind.name_for(subject))
    }

    /// The names of the pools that a leg needs besides the [`Self::pool`] of its accounts. `originator` is the account
    /// that has placed or transferred the call to `dialled`, and `decided` are its
    /// [`ExternalCallHints::destinations`](crate::ExternalCallHints::destinations).
    #[must_use]
    pub fn list_leg_pools(
        &self,
        attempt: &Attempt,
        originator: Option<&Name>,
        dialled: &str,
        decided: &[schema::Destination],
    ) -> Vec<Name> {
        let mut names = Vec::new();
        if self.pools.of_legs.is_empty() {
            return names;
        }
        let mut add = |kind, subject: &str| {
            let is_of_account = matches!(kind, PoolKind::Inbound | PoolKind::Outbound | PoolKind::Account);
            let reseller = if is_of_account { self.reseller_of(subject) } else { None };
            for subject in std::iter::once(subject).chain(reseller.map(|reseller| &*reseller.name)) {
                names.extend(self.find_pool(kind, subject).map(|pool| pool.name.clone()));
            }
        };
        let target = &attempt.target;
        if let AttemptTarget::User(user) = target {
            add(PoolKind::Line, &user.name);
        }
        if target.voicemail().is_none() && target.announcement().is_none() {
            for did in crate::plan::list_answering_dids(self, dialled, decided, attempt) {
                add(PoolKind::Number, &did.to_string());
            }
        }
        let is_to_carrier = attempt.plan.is_some();
        if let Some(callee) = target.counted_account().filter(|callee| !is_to_carrier && Some(*callee) != originator) {
            add(PoolKind::Inbound, callee);
            add(PoolKind::Account, callee);
        }
        // A mailbox or announcement without an account belongs to the account that sends the call there.
        let callee =
            target.as_origin().account().or(attempt.forwarded_by.as_ref().and_then(|did| did.account.as_ref()));
        let forwarders = attempt.bill_to.iter().flat_map(|bill_to| bill_to.requesters());
        for requester in originator.into_iter().chain(forwarders) {
            if is_to_carrier || callee.is_some_and(|callee| callee != requester) {
                add(PoolKind::Outbound, requester);
                add(PoolKind::Account, requester);
            }
        }
        names
    }
}
