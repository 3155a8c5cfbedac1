//! The state of one account from which it is billed.

use crate::calls::Calls;
use crate::history::History;
use crate::period::Period;
use cdr::Store;
use clock::Wall;
use credit::{Book, Calendar, Day, Money};
use ledger::{Item, LedgerEntry, Payment};
use model::{Account, Name};
use routing::View;
use std::ops::Range;

/// Why an account cannot be billed. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The CDR store failed.
    #[error("failed to read the CDRs: {0}")]
    Store(#[from] cdr::Error),
    /// The period has not ended.
    #[error("the period ends with {0} in the account's time zone; close it after that day")]
    NotOver(Day),
    /// Some node has CDRs of the period that are not stored yet.
    #[error("the CDR store does not have all calls of the period yet; check `tandem nodes`, and try again")]
    Incomplete,
    /// The account has no seller.
    #[error("the account is not invoiced; set `seller` in its [account.invoice]")]
    NoSeller,
    /// The seller has no legal details.
    #[error("the seller `{0}` has no details for invoices; give that account an [account.invoice]")]
    NoSellerDetails(Name),
    /// One credit note cannot correct invoices with different terms.
    #[error(
        "the invoices of the period differ in seller, customer, currency or tax; re-rate each one's period separately"
    )]
    MixedTerms,
    /// A stored record does not parse.
    #[error("a billing record is unreadable ({0}); ask a node that runs the newest release")]
    Unreadable(String),
}

/// A snapshot of one account.
pub struct Billing<'a> {
    /// The current tables.
    pub view: &'a View,
    /// The account's row in them.
    pub account: &'a Account,
    /// The account's balance.
    pub book: Book,
    /// All its ledger entries, oldest first.
    pub entries: Vec<LedgerEntry>,
    /// Its invoices and re-ratings.
    pub history: History,
    /// The cluster's CDRs.
    pub store: &'a dyn Store,
    /// The time of the snapshot.
    pub now: Wall,
}

impl Billing<'_> {
    pub(crate) fn calls(&self) -> Calls<'_> {
        let (account, currency) = (&*self.account.name, self.account.currency);
        Calls { store: self.store, tables: self.view.tables(), account, currency }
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
fn stands_for_calls(entry: &LedgerEntry) -> bool {
    matches!(&entry.item, Item::Payment(it) if !it.correction.is_empty() && it.reference.starts_with(Payment::RESTORED))
}
