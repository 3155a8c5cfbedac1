//! The vendors with which we have no credit left. Their balances are in the ledger and not in the tables, so each node
//! derives this set from its replica of the ledger.

use schema::{Name, Trunk};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};

/// The accounts that have reached their `vendor_credit_limit`.
#[derive(Debug, Default)]
pub struct ExhaustedVendors {
    /// Spares calls the lock while the set is empty, as it nearly always is.
    has_any: AtomicBool,
    accounts: RwLock<BTreeSet<Name>>,
}

impl ExhaustedVendors {
    /// Replaces the set, and returns the previous one.
    pub fn replace(&self, accounts: BTreeSet<Name>) -> BTreeSet<Name> {
        let mut known = self.accounts.write().unwrap_or_else(PoisonError::into_inner);
        self.has_any.store(!accounts.is_empty(), Ordering::Relaxed);
        std::mem::replace(&mut known, accounts)
    }

    /// The trunk's account, if calls to the trunk cost money and our credit with that account is used up.
    pub(crate) fn of<'t>(&self, trunk: &'t Trunk) -> Option<&'t Name> {
        if !self.has_any.load(Ordering::Relaxed) {
            return None;
        }
        trunk.egress.as_ref()?.buy_deck.as_ref()?;
        let known = self.accounts.read().unwrap_or_else(PoisonError::into_inner);
        trunk.account.as_ref().filter(|account| known.contains(*account))
    }
}

impl Clone for ExhaustedVendors {
    fn clone(&self) -> Self {
        let copy = Self::default();
        copy.replace(self.accounts.read().unwrap_or_else(PoisonError::into_inner).clone());
        copy
    }
}
