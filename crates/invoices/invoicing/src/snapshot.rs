//! The state of one account from which it is billed.

use crate::calls::{BalanceSide, ChargeReader};
use crate::error::Error;
use crate::history::BillingHistory;
use crate::period::Period;
use cdr::Store;
use ledger::credit::{AccountBook, Calendar, Day, Money};
use ledger::{EntryKind, LedgerEntry, Payment};
use primitives::clock::Wall;
use routing::View;
use schema::Account;
use std::ops::Range;

/// A snapshot of one account.
pub struct AccountSnapshot<'a> {
    /// The current tables.
    pub view: &'a View,
    /// The account's row in them.
    pub account: &'a Account,
    /// The balance that `book`, `entries` and `history` belong to. A vendor has only statements and re-ratings.
    pub side: BalanceSide,
    /// The account's balance.
    pub book: AccountBook,
    /// All its ledger entries, oldest first.
    pub entries: Vec<LedgerEntry>,
    /// Its invoices and re-ratings.
    pub history: BillingHistory,
    /// The cluster's CDRs.
    pub store: &'a dyn Store,
    /// The time of the snapshot.
    pub now: Wall,
}

impl AccountSnapshot<'_> {
    pub(crate) fn calls(&self) -> ChargeReader<'_> {
        let (account, currency) = (&*self.account.name, self.account.currency);
        ChargeReader { store: self.store, tables: self.view.tables(), account, currency, side: self.side }
    }

    pub(crate) fn calendar(&self) -> Calendar {
        Calendar::of(self.account.timezone.as_deref())
    }

    pub(crate) fn timezone(&self) -> String {
        self.account.timezone.as_deref().unwrap_or("UTC").to_owned()
    }

    pub(crate) fn today(&self) -> Day {
        self.calendar().day(self.now)
    }

    pub(crate) fn span(&self, period: Period) -> Range<Wall> {
        let calendar = self.calendar();
        calendar.start(period.first)..calendar.start(period.end())
    }

    pub(crate) fn shown(&self, amount: Money) -> String {
        ledger::shown(amount, Some(self.account.currency))
    }

    /// The entries that a statement or invoice lists.
    pub(crate) fn listed(&self) -> impl Iterator<Item = &LedgerEntry> {
        self.entries.iter().filter(|entry| !stands_for_calls(entry))
    }

    /// The balance at the start of a day.
    ///
    /// It is computed backwards from the ledger, so it is right even if the account is older than its stored CDRs.
    /// Today's charges are left out on both sides, because the ledger and the store receive them at different moments.
    pub(crate) fn balance_at(&self, day: Day) -> Result<Money, Error> {
        let (today, calendar) = (self.today(), self.calendar());
        let before_today = self.book.charged() - self.book.charged_on(today) - self.book.charged_on(Day(today.0 + 1));
        let (midnight, then) = (calendar.start(today), calendar.start(day));
        let charged = before_today - self.calls().total(&(then..midnight))?.amount
            + self.calls().total(&(midnight..then))?.amount;
        let earlier = self.entries.iter().filter(|entry| entry.day < day || stands_for_calls(entry));
        Ok(self.book.opening() + earlier.map(|entry| entry.amount).sum::<Money>() - charged)
    }
}

/// Whether an entry replaces the call charges of a restored backup, and so has no meaningful date.
pub(crate) fn stands_for_calls(entry: &LedgerEntry) -> bool {
    matches!(&entry.item, EntryKind::Payment(it) if !it.correction.is_empty() && it.reference.starts_with(Payment::RESTORE_REFERENCE_PREFIX))
}
