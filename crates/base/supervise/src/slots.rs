//! A limit on concurrent work that the provider and its customers' accounts share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Slots in two separate pools: the provider's, and that of all accounts. One account holds or waits for only its share
/// of the second, so its backlog is never ahead of another account.
#[derive(Debug)]
pub struct AccountConcurrencyLimiter {
    provider: Arc<Semaphore>,
    accounts: Arc<Semaphore>,
    per_account: usize,
    /// The shares of the accounts that hold or wait for a slot.
    shares: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

/// One of the [`AccountConcurrencyLimiter`]. Dropping it frees the slot.
#[derive(Debug)]
pub struct ConcurrencyPermit {
    _pool: OwnedSemaphorePermit,
    _share: Option<OwnedSemaphorePermit>,
}

impl AccountConcurrencyLimiter {
    /// Creates slots for the provider and for all accounts together, of which one account may hold `per_account`.
    #[must_use]
    pub fn new(provider: usize, accounts: usize, per_account: usize) -> Self {
        let (provider, accounts) = (Arc::new(Semaphore::new(provider)), Arc::new(Semaphore::new(accounts)));
        Self { provider, accounts, per_account, shares: Mutex::default() }
    }

    /// Waits for a slot of an account, or of the provider. Cancel-safe.
    pub async fn acquire(&self, account: Option<&str>) -> ConcurrencyPermit {
        const SEMAPHORE_NEVER_CLOSED: &str = "the semaphores are never closed";
        let share = match account {
            Some(account) => Some(self.share(account).acquire_owned().await.expect(SEMAPHORE_NEVER_CLOSED)),
            None => None,
        };
        ConcurrencyPermit {
            _pool: self.pool(account).acquire_owned().await.expect(SEMAPHORE_NEVER_CLOSED),
            _share: share,
        }
    }

    /// Takes a slot of an account, or of the provider, if one is free.
    #[must_use]
    pub fn try_acquire(&self, account: Option<&str>) -> Option<ConcurrencyPermit> {
        let share = account.map(|account| self.share(account).try_acquire_owned()).transpose().ok()?;
        Some(ConcurrencyPermit { _pool: self.pool(account).try_acquire_owned().ok()?, _share: share })
    }

    /// The number of free slots in both pools.
    #[must_use]
    pub fn free(&self) -> usize {
        self.provider.available_permits() + self.accounts.available_permits()
    }

    fn pool(&self, account: Option<&str>) -> Arc<Semaphore> {
        Arc::clone(if account.is_some() { &self.accounts } else { &self.provider })
    }

    fn share(&self, account: &str) -> Arc<Semaphore> {
        let mut shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(share) = shares.get(account).and_then(Weak::upgrade) {
            return share;
        }
        shares.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Semaphore::new(self.per_account));
        shares.insert(account.to_owned(), Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Waker};

    #[test]
    fn accounts_take_neither_each_others_share_nor_the_providers_slots() {
        let slots = AccountConcurrencyLimiter::new(1, 3, 2);
        let held = [Some("a"), Some("a"), Some("a"), Some("b"), Some("c"), None, None].map(|by| slots.try_acquire(by));
        assert_eq!(held.each_ref().map(Option::is_some), [true, true, false, true, false, true, false]);
        drop(held);
        assert!(slots.try_acquire(Some("d")).is_some());
        assert_eq!((slots.free(), slots.shares.lock().unwrap().len()), (4, 1));
    }

    #[test]
    fn backlog_of_one_account_is_not_ahead_of_another() {
        let (slots, mut context) = (AccountConcurrencyLimiter::new(0, 1, 1), Context::from_waker(Waker::noop()));
        let held = slots.try_acquire(Some("a"));
        let mut waiting = ["a", "a", "b"].map(|account| Box::pin(slots.acquire(Some(account))));
        let mut poll = || waiting.each_mut().map(|slot| slot.as_mut().poll(&mut context).is_ready());
        assert_eq!(poll(), [false; 3]);
        drop(held);
        assert_eq!(poll(), [false, false, true]);
    }
}
