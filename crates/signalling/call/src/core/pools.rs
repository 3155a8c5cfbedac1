//! The [pools](routing::view::PoolKind) that a call needs for its legs, and the accounts for which it bursts.

use crate::stored::{StoredLegPool, StoredPools};
use routing::view::PoolKind;
use schema::Name;

/// Stands for the caller among the attempt numbers.
pub(crate) const CALLER: u32 = 0;
/// Stands for the whole call among the attempt numbers.
const WHOLE_CALL: u32 = u32::MAX;

/// Most calls have none of this, so it takes one pointer.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeldPools(Option<Box<PoolLists>>);

/// A pool, and the attempt that needs it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct LegPool {
    attempt: u32,
    pool: Name,
}

#[derive(Clone, Debug, Default)]
struct PoolLists {
    legs: Vec<LegPool>,
    /// The accounts for which the call is above their paid channels.
    bursting_accounts: Vec<Name>,
    /// Those for which an answered leg has the charge. A leg that replaces it continues that charge.
    charged_accounts: Vec<Name>,
}

impl HeldPools {
    /// Records that an attempt, or the [`CALLER`], needs a pool.
    pub(crate) fn add_pool(&mut self, attempt: u32, pool: Name) {
        let legs = &mut self.0.get_or_insert_default().legs;
        let entry = LegPool { attempt, pool };
        if !legs.contains(&entry) {
            legs.push(entry);
        }
    }

    /// All pools, possibly repeated.
    pub(crate) fn pool_names(&self) -> impl Iterator<Item = &Name> {
        self.0.iter().flat_map(|lists| &lists.legs).map(|leg| &leg.pool)
    }

    /// The pools that an attempt and the caller need.
    pub(crate) fn pool_names_for_attempt(&self, attempt: u32) -> impl Iterator<Item = &Name> {
        let legs = self.0.iter().flat_map(|lists| &lists.legs);
        legs.filter(move |leg| [attempt, CALLER].contains(&leg.attempt)).map(|leg| &leg.pool)
    }

    /// Keeps the pools of an answered attempt until the call ends, as its charges are. Only a line leaves with its leg.
    pub(crate) fn keep_pools_of_answered_attempt(&mut self, attempt: u32) {
        let Some(lists) = &mut self.0 else { return };
        for LegPool { attempt: holder, pool } in &mut lists.legs {
            if *holder == attempt && !matches!(PoolKind::parse(pool), Some((PoolKind::Line, _))) {
                *holder = WHOLE_CALL;
            }
        }
        lists.legs.sort();
        lists.legs.dedup();
    }

    /// Forgets the pools of the attempts that are no longer live.
    pub(crate) fn retain_attempts(&mut self, is_live: impl Fn(u32) -> bool) {
        if let Some(lists) = &mut self.0 {
            lists.legs.retain(|leg| [CALLER, WHOLE_CALL].contains(&leg.attempt) || is_live(leg.attempt));
        }
    }

    /// Forgets the caller's pools.
    pub(crate) fn remove_caller(&mut self) {
        if let Some(lists) = &mut self.0 {
            lists.legs.retain(|leg| leg.attempt != CALLER);
        }
    }

    pub(crate) fn bursting_accounts(&self) -> &[Name] {
        self.0.as_ref().map_or(&[], |lists| &lists.bursting_accounts)
    }

    pub(crate) fn set_bursting_accounts(&mut self, accounts: Vec<Name>) {
        self.0.get_or_insert_default().bursting_accounts = accounts;
    }

    /// The bursting accounts that `is_in_leg` selects and that no leg charges yet. They count as charged from now on.
    pub(crate) fn take_uncharged_bursts(&mut self, is_in_leg: impl Fn(&Name) -> bool) -> Vec<Name> {
        let Some(lists) = &mut self.0 else { return Vec::new() };
        let mut accounts = lists.bursting_accounts.clone();
        accounts.retain(|account| is_in_leg(account) && !lists.charged_accounts.contains(account));
        lists.charged_accounts.extend(accounts.iter().cloned());
        accounts
    }

    pub(crate) fn to_stored(&self) -> Option<Box<StoredPools>> {
        let lists = self.0.as_ref()?;
        let store_leg = |leg: &LegPool| StoredLegPool { attempt: leg.attempt, pool: leg.pool.to_string() };
        Some(Box::new(StoredPools {
            legs: lists.legs.iter().map(store_leg).collect(),
            bursting_accounts: lists.bursting_accounts.iter().map(ToString::to_string).collect(),
            charged_accounts: lists.charged_accounts.iter().map(ToString::to_string).collect(),
        }))
    }

    pub(crate) fn from_stored(stored: Option<Box<StoredPools>>) -> Self {
        let Some(stored) = stored else { return Self::default() };
        Self(Some(Box::new(PoolLists {
            legs: stored.legs.into_iter().map(|leg| LegPool { attempt: leg.attempt, pool: leg.pool.into() }).collect(),
            bursting_accounts: stored.bursting_accounts.into_iter().map(Name::from).collect(),
            charged_accounts: stored.charged_accounts.into_iter().map(Name::from).collect(),
        })))
    }
}
