//! Credit control for bundles, so that included minutes can be used without money, and never twice.
//!
//! Each month of a bundle has a book named `bundle:ACCOUNT:BUNDLE:MONTH`, which no account can have. Its unit is the
//! billed second, its balance is always zero, and its credit limit is the seconds that are left. Nodes allocate and
//! reserve from it exactly as they do with money.

use crate::credit::{
    AccountBook, BUNDLE_BOOK_PREFIX, Calendar, CreditRequest, CreditStanding, CreditTerms, Day, Money, NodeRun,
};
use crate::{ApplyContext, CdrPosting, Ledger, StorageKey, carriers};
use primitives::clock::Wall;
use rating::Tariff;
use schema::{Account, Name};
use std::collections::BTreeSet;

/// The parts of a book's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BundleBookName<'a> {
    /// The account that has the bundle.
    pub account: &'a str,
    bundle: &'a str,
    /// The first day of the month.
    month: Day,
}

impl<'a> BundleBookName<'a> {
    /// The book whose seconds a tariff uses at a time; `None` without a bundle, or if the balance has no limit.
    #[must_use]
    pub fn of(account: &'a Account, tariff: &Tariff, at: Wall) -> Option<Self> {
        let (bundle, _) = tariff.basis?.bundle.filter(|_| CreditTerms::of(account, true).credit.is_some())?;
        let month = Calendar::of(account.timezone.as_deref()).day(at).month().start;
        Some(Self { account: &account.name, bundle: bundle.as_str(), month })
    }

    /// The inverse of [`Self::name`]; `None` for the name of a balance.
    #[must_use]
    pub fn named(name: &'a str) -> Option<Self> {
        let mut parts = name.strip_prefix(BUNDLE_BOOK_PREFIX)?.split(':');
        Some(Self { account: parts.next()?, bundle: parts.next()?, month: Day(parts.next()?.parse().ok()?) })
    }

    /// The name in the ledger and in reservations.
    #[must_use]
    pub fn name(self) -> Name {
        format!("{BUNDLE_BOOK_PREFIX}{}:{}:{}", self.account, self.bundle, self.month.0).into()
    }

    /// Whether `other` names a book of the same account that is too old to have calls in this book's month.
    #[must_use]
    pub fn supersedes(self, other: &str) -> bool {
        BundleBookName::named(other).is_some_and(|it| it.account == self.account && it.month.month().end < self.month)
    }
}

/// Billed seconds as an amount in a bundle's book.
#[must_use]
pub fn units(seconds: u64) -> Money {
    Money(i64::try_from(seconds).unwrap_or(i64::MAX))
}

impl Ledger {
    /// The seconds of a bundle that posted calls have not used.
    #[must_use]
    pub fn bundle_left(&self, account: &Account, book: BundleBookName<'_>) -> Money {
        let bundle = account.bundles.iter().find(|bundle| *bundle.name == *book.bundle);
        units(bundle.map_or(0, |bundle| self.bundle_status(book.account, bundle, book.month).left_seconds()))
    }

    /// Whether an account may call on its bundles: it is neither overdrawn nor at its daily limit.
    #[must_use]
    pub fn may_use_bundles(&self, account: &Account, today: Day) -> bool {
        let (terms, book) = (self.books.terms(account), self.books.book(&account.name));
        let balance = book.map_or_else(|| account.balance.map_or(Money::ZERO, Money::of_charge), AccountBook::balance);
        terms.credit.is_none_or(|credit| balance + credit >= Money::ZERO)
            && terms.daily.is_none_or(|daily| book.map_or(Money::ZERO, |book| book.spent_on(today)) < daily)
    }

    /// The limits of the book `name`, which is the account's balance less its tax reserve, or one of its bundles.
    #[must_use]
    pub fn terms(&self, account: &Account, name: &str) -> CreditTerms {
        match BundleBookName::named(name) {
            Some(book) => CreditTerms { credit: Some(self.bundle_left(account, book)), daily: None },
            None => {
                let terms = self.books.terms(account);
                CreditTerms { credit: terms.credit.map(|credit| credit - self.tax_reserve(name)), ..terms }
            }
        }
    }

    /// The state of the book `name` as seen by one node process.
    #[must_use]
    pub fn standing(&self, account: &Account, name: &str, run: NodeRun) -> CreditStanding {
        if BundleBookName::named(name).is_none() && self.books.book(name).is_none() {
            return self.books.standing(account, run);
        }
        let unused = AccountBook::default();
        self.books.book(name).unwrap_or(&unused).standing(run, &self.terms(account, name), self.books.settled())
    }

    /// Applies a node's request for seconds. The first of a month deletes the account's old books.
    pub(crate) fn lend_seconds(
        &mut self,
        book: BundleBookName<'_>,
        request: &CreditRequest,
        around: ApplyContext<'_>,
        changed: &mut BTreeSet<StorageKey>,
    ) {
        let name = book.name();
        if self.books.book(&name).is_none() {
            changed.extend(self.books.remove_if(|other| book.supersedes(other)).into_iter().map(StorageKey::Book));
        }
        let terms = around.tables.accounts().get(book.account).map(|row| self.terms(row, &name)).unwrap_or_default();
        self.books.change(&name, |book, settled| book.lend(request, &terms, carriers(around.cluster), settled));
        changed.insert(StorageKey::Book(name));
    }

    /// Takes posted seconds out of the allocations from which they were reserved.
    pub(crate) fn consume_seconds(&mut self, booking: &CdrPosting, changed: &mut BTreeSet<StorageKey>) {
        for usage in &booking.usage {
            let name =
                BundleBookName { account: &usage.account, bundle: &usage.bundle, month: usage.day.month().start }
                    .name();
            if self.books.book(&name).is_none() {
                continue;
            }
            // If the calls are of several processes, their seconds count twice until those have ended.
            let mut sums = booking.charges.iter().filter(|sum| sum.account == usage.account && sum.day == usage.day);
            let run = sums.next().and_then(|sum| sum.run).filter(|_| sums.next().is_none());
            self.books.change(&name, |book, _| book.consume(run, units(usage.seconds)));
            changed.insert(StorageKey::Book(name));
        }
    }
}
