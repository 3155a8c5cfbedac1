//! Each account's SIP users and extensions. A change rebuilds only the entries of the accounts it affects.

use super::View;
use crate::plan::CallOrigin;
use rustc_hash::FxHashMap;
use schema::Destination;
use schema::tables::{IndexTerm, Tables};
use schema::{CowMap, Extension, Name, User};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The owner of an extension.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExtensionOwner<'a> {
    /// A SIP user.
    User(&'a Name),
    /// A PBX.
    Trunk(&'a Name),
    /// A queue or conference room.
    Venue(&'a Destination),
}

/// A routing plan and a sell deck.
pub(crate) type PlanAndSellDeck = (Name, Name);

/// A trunk or SIP user that places calls, with its plan and sell deck.
type CallerWithPlanAndDeck<'t> = (CallOrigin<'t>, &'t Name, Option<&'t Name>);

/// The per-account indexes.
#[derive(Clone, Debug, Default)]
pub(super) struct AccountIndex {
    pub(super) members: CowMap<Name, Arc<AccountMembers>>,
    /// The extensions of each account's queues and rooms.
    venues: Arc<FxHashMap<Name, Vec<(Extension, Destination)>>>,
    /// The number of accounts with a SIP domain.
    pub(super) domains: usize,
    /// The wholesale partners.
    pub(super) carriers: Arc<rustc_hash::FxHashSet<Name>>,
    /// The accounts that call by each plan and sell deck.
    buyers: CowMap<PlanAndSellDeck, CowMap<Name, ()>>,
}

/// One account's SIP users and extensions.
#[derive(Debug)]
pub(super) struct AccountMembers {
    /// The account's SIP users, ordered by name.
    pub(super) users: Vec<Arc<User>>,
    /// The positions of the users with whom a further `plan` first appears. Usually all have that of the first user.
    other_plans: Box<[usize]>,
    lines: FxHashMap<Box<str>, Name>,
    ranges: Vec<(Extension, Name)>,
    /// The distinct first digits and lengths of the extensions.
    shapes: Box<[(u8, usize)]>,
}

impl AccountIndex {
    /// Updates the per-account indexes, which were built for the tables `before`, to match `after`.
    pub(super) fn updated(&self, before: &Tables, after: &Tables) -> Self {
        let (mut next, mut stale) = (self.clone(), BTreeSet::new());
        before.users().differences(after.users(), |_, was, now| {
            stale.extend(was.into_iter().chain(now).filter_map(|user| user.account.as_ref()));
        });
        if !std::ptr::eq(before.queues(), after.queues()) || !std::ptr::eq(before.rooms(), after.rooms()) {
            let mut venues = FxHashMap::<_, Vec<_>>::default();
            for (account, extension, to) in after.venue_extensions() {
                venues.entry(account.cloned().unwrap_or_default()).or_default().push((extension.clone(), to));
            }
            next.venues = Arc::new(venues);
        }
        let mut customers = stale.clone();
        before.trunks().differences(after.trunks(), |_, was, now| {
            customers.extend(was.into_iter().chain(now).filter_map(|trunk| trunk.account.as_ref()));
            let with_extensions = was.into_iter().chain(now).filter(|trunk| !trunk.extensions.is_empty());
            stale.extend(with_extensions.filter_map(|trunk| trunk.account.as_ref()));
        });
        for account in stale {
            match AccountMembers::of(after, account) {
                Some(members) => next.members.insert(account.clone(), members.into()),
                None => next.members.remove(account),
            };
        }
        before.accounts().differences(after.accounts(), |name, was, now| {
            customers.insert(name);
            match (next.carriers.contains(name), now.is_some_and(|account| account.is_carrier())) {
                (false, true) => _ = Arc::make_mut(&mut next.carriers).insert(name.clone()),
                (true, false) => _ = Arc::make_mut(&mut next.carriers).remove(name),
                _ => {}
            }
            next.domains += usize::from(now.is_some_and(|account| account.domain.is_some()));
            next.domains -= usize::from(was.is_some_and(|account| account.domain.is_some()));
        });
        for account in customers {
            let (old, new) = (self.products(before, account), next.products(after, account));
            for product in old.symmetric_difference(&new) {
                let mut accounts = next.buyers.remove(product).unwrap_or_default();
                if new.contains(product) {
                    accounts.insert(account.clone(), ());
                } else {
                    accounts.remove(account);
                }
                if !accounts.is_empty() {
                    next.buyers.insert(product.clone(), accounts);
                }
            }
        }
        next
    }

    /// The owner of an extension of `account`.
    pub(super) fn find(&self, account: &str, dialled: &str) -> Option<ExtensionOwner<'_>> {
        let venue = self.venues.get(account).into_iter().flatten().find(|(extension, _)| extension.as_str() == dialled);
        venue.map(|(_, to)| ExtensionOwner::Venue(to)).or_else(|| self.members.get(account)?.find(dialled))
    }

    fn products(&self, tables: &Tables, account: &str) -> BTreeSet<PlanAndSellDeck> {
        self.callers(tables, account).filter_map(|(_, plan, deck)| Some((plan.clone(), deck?.clone()))).collect()
    }

    fn callers<'t>(&'t self, tables: &'t Tables, account: &'t str) -> impl Iterator<Item = CallerWithPlanAndDeck<'t>> {
        let row = tables.accounts().get(account);
        let (plan, deck) = (row.and_then(|row| row.plan.as_ref()), row.and_then(|row| row.sell_deck.as_ref()));
        let trunks = tables.trunks().find(IndexTerm::Account(account)).filter_map(move |trunk| {
            Some((CallOrigin::Trunk(trunk), trunk.ingress.as_ref()?.plan.as_ref()?, trunk.sell_deck().or(deck)))
        });
        let users = self.members.get(account).into_iter().flat_map(|members| members.one_per_plan());
        trunks.chain(users.filter_map(move |user| Some((CallOrigin::User(user), user.plan.as_ref().or(plan)?, deck))))
    }
}

impl View {
    /// The accounts that call by each plan and sell deck.
    pub(crate) const fn buyers(&self) -> &CowMap<PlanAndSellDeck, CowMap<Name, ()>> {
        &self.accounts.buyers
    }

    /// An account's trunks that have a plan, and one of its SIP users per plan.
    pub(crate) fn callers<'v>(&'v self, account: &'v str) -> impl Iterator<Item = CallerWithPlanAndDeck<'v>> {
        self.accounts.callers(&self.tables, account)
    }

    /// Whether `dialled` begins like an extension of the caller's account, or is as long as one. The length alone does
    /// not count after 0, 1 or 9, with which public services begin.
    pub(crate) fn resembles_extension(&self, of: CallOrigin<'_>, dialled: &str) -> bool {
        let members = of.account().and_then(|account| self.accounts.members.get(account));
        members.zip(shape(dialled)).is_some_and(|(members, (first, length))| {
            members.shapes.iter().any(|known| known.0 == first || (known.1 == length && matches!(first, b'2'..=b'8')))
        })
    }

    /// Whether the account of `user` has a SIP user with the same `plan` in this view.
    #[must_use]
    pub fn has_user_like(&self, user: &User) -> bool {
        let members = user.account.as_ref().and_then(|account| self.accounts.members.get(account));
        members.is_some_and(|members| members.one_per_plan().any(|known| known.plan == user.plan))
    }
}

/// A number's first digit and its length.
fn shape(number: &str) -> Option<(u8, usize)> {
    Some((number.bytes().next()?, number.len()))
}

impl AccountMembers {
    fn of(tables: &Tables, account: &str) -> Option<Self> {
        let users: Vec<Arc<User>> = tables.users().find(IndexTerm::Account(account)).cloned().collect();
        let line = |user: &Arc<User>| Some((user.extension.as_ref()?.as_str().into(), user.name.clone()));
        let ranges = tables.trunks().find(IndexTerm::Account(account));
        let ranges: Vec<_> =
            ranges.flat_map(|trunk| trunk.extensions.iter().map(|range| (range.clone(), trunk.name.clone()))).collect();
        let lines = users.iter().filter_map(line).collect();
        let extensions = users.iter().filter_map(|user| user.extension.as_ref()).chain(ranges.iter().map(|it| &it.0));
        let shapes: BTreeSet<_> = extensions.filter_map(|extension| shape(extension.as_str())).collect();
        let shapes = shapes.into_iter().collect();
        let mut plans = BTreeSet::new();
        let other_plans = (0..users.len()).filter(|at| plans.insert(users[*at].plan.clone())).skip(1).collect();
        (!users.is_empty() || !ranges.is_empty()).then_some(Self { users, other_plans, lines, ranges, shapes })
    }

    fn one_per_plan(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users.first().into_iter().chain(self.other_plans.iter().map(|at| &self.users[*at]))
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
