//! The handle's operations on monthly fees and ledger entries.

use super::Handle;
use crate::blocking::blocking;
use crate::replica::entries::keep_newest;
use crate::{Error, limits};
use ledger::credit::{Calendar, Day};
use ledger::{Change, EntryPosition, FeeRenewal, LedgerEntry, Payment, Subscriptions};
use primitives::clock::Wall;
use std::ops::Range;
use std::sync::Arc;

/// The most bytes of renewals in one Raft log entry.
const RENEWAL_BATCH_BYTES: usize = 256 << 10;

impl Handle {
    /// Posts the monthly fees that are due at `now`. Repeating it, on any node, posts nothing twice.
    ///
    /// # Errors
    /// As [`Handle::change_ledger`].
    pub async fn post_fees(&self, wanted: &Subscriptions, now: Wall) -> Result<(), Error> {
        let due: Vec<FeeRenewal> = self.ledger().renewals(wanted, now).collect();
        for renewals in limits::portions(due, RENEWAL_BATCH_BYTES) {
            self.change_ledger(Change::Renew(renewals)).await?;
        }
        Ok(())
    }

    /// Up to `limit` of an account's entries on `days`, payments included, newest first and continuing `after` a
    /// position.
    ///
    /// # Errors
    /// Fails if the entries cannot be read.
    pub async fn entries(
        &self,
        account: &str,
        days: Range<Day>,
        after: Option<EntryPosition>,
        limit: usize,
    ) -> Result<Vec<LedgerEntry>, Error> {
        let zone = self
            .view()
            .account(ledger::vendor::account_of(account).unwrap_or(account))
            .and_then(|row| row.timezone.clone());
        let (replica, account) = (Arc::clone(&self.shared.core.replica), account.to_owned());
        let read = move || {
            let selects = |entry: &LedgerEntry| {
                days.contains(&entry.day) && after.as_ref().is_none_or(|after| entry.position() < *after)
            };
            let mut entries = replica.entries(Some((account.as_str(), days.start)), selects, limit)?;
            let mut calendar = Calendar::of(zone.as_deref());
            let dated = |payment: Payment| {
                let day = calendar.day(Wall(payment.at));
                LedgerEntry::of_payment(payment, day)
            };
            let payments = replica.payments(Some(&account), None, usize::MAX)?;
            entries.extend(payments.into_iter().map(dated).filter(selects));
            keep_newest(&mut entries, limit);
            Ok(entries)
        };
        blocking(&self.shared.core.replica, read).await
    }
}
