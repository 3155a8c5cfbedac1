//! The account ledger: payments, call charges, fees, bundles, and how far each node's CDRs are posted. It is identical
//! on every node after the same change.
//!
//! Two rules make posting exactly-once. A payment counts once per reference. A CDR posting states its start and end
//! offsets, and the offset advances atomically with the sums, so a row counts once despite retries and crashes.
//! Allocating credit to nodes and calls is the job of [`credit`], whose books the ledger contains.
//!
//! The crate uses no clock, file or network. It applies a [`Change`] and returns what the storage layer has to
//! write.

mod billing;
mod billing_record;
pub mod bundle_book;
mod bundles;
mod call_cost;
mod change;
pub mod credit;
mod entry;
mod fees;
mod payment;
mod plan;
mod recovery;
mod resellers;
mod tax_reserve;
pub mod vendor;

pub use billing_record::{BillingRecord, BillingRecordCounter};
pub use bundles::{BundleStatus, BundleUsage, BundleUsageSums, RatedCall};
pub use call_cost::{converted, costs};
pub use change::{CdrPosting, Change, ChangeOutcome, DailyCallCharge};
pub use entry::{EntryKind, EntryPosition, InvoicePart, LedgerEntry};
pub use fees::{FeeLine, FeeRenewal, Subscription, Subscriptions, fee_units};
pub use payment::{Payment, PaymentError, amount, places, shown};
pub use plan::{FeeAndBundleBackup, FeeAndBundleState, total};
pub use recovery::{DayCharge, RecoveryStage, RecoveryStep, StoredCdrSums, UnpostedCharges};
pub use tax_reserve::TaxReserve;

use crate::bundle_book::BundleBookName;
use crate::credit::{AccountBook, AccountBooks, BalanceOperation, Money, SettledNodeRuns};
use placement::{Cluster, Liveness};
use schema::{Name, Tables};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The replicated account balances, posting offsets and low-balance warnings.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    books: AccountBooks,
    /// For each node's CDR log (outbox), the offset of the first row not yet posted.
    places: BTreeMap<u64, u64>,
    /// The accounts with an active low-balance warning, and its threshold.
    warned: BTreeMap<Name, Money>,
    /// The accounts that have or had fees or bundles.
    plans: BTreeMap<Name, FeeAndBundleState>,
    /// The billing records per account, and the invoice numbers per series.
    counters: BTreeMap<BillingRecordCounter, u64>,
    /// See [`Ledger::restores`]. It is not stored.
    restores: u64,
    /// See [`Ledger::tax_reserve`]. They are not stored, and applying a change must not read them.
    tax_reserves: BTreeMap<Name, TaxReserve>,
}

/// What the storage layer has to write after a change.
#[derive(Clone, Debug, Default)]
pub struct StorageWrites {
    /// The changed parts of the ledger.
    pub keys: BTreeSet<StorageKey>,
    /// New entries other than payments, in order. Each replaces one with the same account, day and ID.
    pub entries: Vec<LedgerEntry>,
    /// New billing records.
    pub records: Vec<BillingRecord>,
}

/// The state other than the ledger that applying a change depends on.
#[derive(Clone, Copy, Debug)]
pub struct ApplyContext<'a> {
    /// The tables at that point in the log.
    pub tables: &'a Tables,
    /// The cluster's members at that point in the log.
    pub cluster: &'a Cluster,
}

/// Identifies a part of the ledger that is stored as one value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum StorageKey {
    /// The key of an account's balance and credit allocations, [`StorageValue::Book`].
    Book(Name),
    /// The key of the record of node processes whose CDRs are all posted, [`StorageValue::Settled`].
    Settled,
    /// The key of a CDR log's posting offset, [`StorageValue::PostingOffset`].
    PostingOffset(u64),
    /// The key of an account's low-balance warning, [`StorageValue::Warned`].
    Warned(Name),
    /// The key of an account's fees and bundle usage, [`StorageValue::Plan`].
    Plan(Name),
    /// The key of a billing counter, [`StorageValue::Counter`].
    Counter(BillingRecordCounter),
}

/// The value of a [`StorageKey`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum StorageValue {
    /// An account's balance and credit allocations.
    Book(Name, Box<AccountBook>),
    /// The node processes whose CDRs are all posted.
    Settled(SettledNodeRuns),
    /// The ID of a node's CDR log (outbox), and the offset up to which it is posted.
    #[serde(rename = "Place")]
    PostingOffset(u64, u64),
    /// An account and the threshold of its low-balance warning.
    Warned(Name, Money),
    /// An account's posted fees and bundle usage.
    Plan(Name, Box<FeeAndBundleState>),
    /// A billing counter and its value.
    Counter(BillingRecordCounter, u64),
}

impl Ledger {
    /// The balances and credit allocations of all accounts.
    #[must_use]
    pub const fn books(&self) -> &AccountBooks {
        &self.books
    }

    /// The offset of the first unposted row in a node's CDR log (outbox); `None` if no row was ever posted.
    #[must_use]
    pub fn place(&self, outbox: u64) -> Option<u64> {
        self.places.get(&outbox).copied()
    }

    /// Whether any CDRs have ever been posted.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        !self.places.is_empty()
    }

    /// The threshold of an account's low-balance warning, while it is active.
    #[must_use]
    pub fn warned(&self, account: &str) -> Option<Money> {
        self.warned.get(account).copied()
    }

    /// The books whose opening balance has not been posted yet.
    pub fn unopened<'t>(&'t self, tables: &'t Tables) -> impl Iterator<Item = Name> + 't {
        let lacks = |row: &schema::Account| {
            let book = self.books.book(&row.name);
            book.is_none_or(|book| row.balance.is_some() && !book.has_opening())
        };
        let customers = tables.accounts().values().filter(move |row| lacks(row)).map(|row| row.name.clone());
        let vendors = tables
            .accounts()
            .values()
            .filter(|row| row.vendor_balance.is_some())
            .map(|row| vendor::book_name(&row.name));
        customers.chain(vendors.filter(|name| self.books.book(name).is_none_or(|book| !book.has_opening())))
    }

    /// Applies a change. `known` holds the existing payments with the references in a [`Change::Pay`] or
    /// [`Change::Restore`]. Returns the outcome and what to store.
    pub fn apply(
        &mut self,
        change: &Change,
        around: ApplyContext<'_>,
        known: &[Payment],
    ) -> (ChangeOutcome, StorageWrites) {
        let (mut changed, mut writes) = (BTreeSet::new(), StorageWrites::default());
        let outcome = match change {
            Change::Enter(entries) => {
                entries.iter().for_each(|entry| self.enter(entry, around, &mut changed));
                ChangeOutcome::Done
            }
            Change::Pay(payment) => self.pay(payment, around, known, &mut changed),
            Change::Book(booking) => {
                let outcome = self.book(booking, around, &mut changed);
                if outcome == ChangeOutcome::Done {
                    booking.usage.iter().for_each(|usage| self.use_bundle(usage, around, &mut writes));
                    self.consume_seconds(booking, &mut changed);
                }
                outcome
            }
            Change::Renew(renewals) => {
                renewals.iter().for_each(|renewal| self.renew(renewal, around, &mut writes));
                ChangeOutcome::Done
            }
            Change::RestorePlans { cluster, plans } => {
                plans.iter().for_each(|plan| self.restore_plan(cluster, plan, around, &mut writes));
                ChangeOutcome::Done
            }
            Change::Bill { record, entries } => self.bill(record, entries, around, &mut writes),
            Change::RestoreBilling(records) => {
                for record in records {
                    self.append(record, &mut writes);
                }
                ChangeOutcome::Done
            }
            Change::Recover(step) => {
                if self.recover(step, around, &mut writes) {
                    ChangeOutcome::Done
                } else {
                    ChangeOutcome::Elsewhere(None)
                }
            }
            Change::Warned { account, below } => {
                match below {
                    Some(below) => self.warned.insert(account.clone(), *below),
                    None => self.warned.remove(account),
                };
                changed.insert(StorageKey::Warned(account.clone()));
                ChangeOutcome::Done
            }
            Change::Restore(payments) => {
                let is_new = |payment: &&Payment| !known.iter().any(|known| known.is_of(payment));
                for payment in payments.iter().filter(is_new) {
                    self.enter_payment(payment, around, &mut changed);
                }
                ChangeOutcome::Done
            }
        };
        writes.keys.append(&mut changed);
        (outcome, writes)
    }

    fn pay(
        &mut self,
        payment: &Payment,
        around: ApplyContext<'_>,
        known: &[Payment],
        changed: &mut BTreeSet<StorageKey>,
    ) -> ChangeOutcome {
        if let Some(known) = known.first() {
            return ChangeOutcome::Known(known.clone());
        }
        let account = &payment.account;
        if !around.tables.accounts().contains_key(account) && self.books.book(account).is_none() {
            return ChangeOutcome::NoAccount;
        }
        self.enter_payment(payment, around, changed);
        self.books.change(account, |book, _| book.remove_paid_fees());
        ChangeOutcome::Done
    }

    fn enter_payment(&mut self, payment: &Payment, around: ApplyContext<'_>, changed: &mut BTreeSet<StorageKey>) {
        let (account, amount) = (payment.account.clone(), payment.amount);
        self.enter(&BalanceOperation::Pay { account, amount }, around, changed);
    }

    fn book(
        &mut self,
        booking: &CdrPosting,
        around: ApplyContext<'_>,
        changed: &mut BTreeSet<StorageKey>,
    ) -> ChangeOutcome {
        let CdrPosting { node, outbox, after, until, charges, settled, .. } = booking;
        if around.cluster.member(*node).is_none() {
            return ChangeOutcome::Stranger;
        }
        let place = self.place(*outbox);
        if place != *after || place.is_some_and(|place| place > *until) {
            return ChangeOutcome::Elsewhere(place);
        }
        self.places.insert(*outbox, *until);
        changed.insert(StorageKey::PostingOffset(*outbox));
        for DailyCallCharge { account, run, day, amount } in charges.iter().cloned() {
            self.enter(&BalanceOperation::Charge { account, run, day, amount }, around, changed);
        }
        for (node, before) in settled.iter().copied() {
            self.enter(&BalanceOperation::Settle { node, before }, around, changed);
        }
        ChangeOutcome::Done
    }

    fn enter(&mut self, entry: &BalanceOperation, around: ApplyContext<'_>, changed: &mut BTreeSet<StorageKey>) {
        if let BalanceOperation::Lend { account, request } = entry {
            if !request.inherited.is_empty() {
                let is_fenced = |node| around.cluster.member(node).is_some_and(|it| it.liveness == Liveness::Fenced);
                self.books.change(account, |book, settled| book.inherit(request, is_fenced, settled));
                changed.insert(StorageKey::Book(account.clone()));
            }
            if let Some(book) = BundleBookName::named(account) {
                return self.lend_seconds(book, request, around, changed);
            }
        }
        let made = self.books.apply(entry, around.tables, carriers(around.cluster));
        changed.extend(made.account.map(StorageKey::Book));
        changed.extend(made.settled.then_some(StorageKey::Settled));
    }

    /// The value to store for a key; `None` if it was deleted.
    #[must_use]
    pub fn kept(&self, key: &StorageKey) -> Option<StorageValue> {
        match key {
            StorageKey::Book(account) => {
                self.books.book(account).map(|book| StorageValue::Book(account.clone(), Box::new(book.clone())))
            }
            StorageKey::Settled => Some(StorageValue::Settled(self.books.settled().clone())),
            StorageKey::PostingOffset(outbox) => {
                self.place(*outbox).map(|place| StorageValue::PostingOffset(*outbox, place))
            }
            StorageKey::Warned(account) => {
                self.warned(account).map(|below| StorageValue::Warned(account.clone(), below))
            }
            StorageKey::Counter(counter) => Some(StorageValue::Counter(counter.clone(), self.count(counter))),
            StorageKey::Plan(account) => {
                self.plans.get(account).map(|plan| StorageValue::Plan(account.clone(), plan.clone().into()))
            }
        }
    }

    /// Restores a stored value.
    pub fn insert(&mut self, kept: StorageValue) {
        match kept {
            StorageValue::Book(account, book) => self.books.insert(account, *book),
            StorageValue::Settled(settled) => self.books.set_settled(settled),
            StorageValue::PostingOffset(outbox, place) => drop(self.places.insert(outbox, place)),
            StorageValue::Warned(account, below) => drop(self.warned.insert(account, below)),
            StorageValue::Counter(counter, count) => drop(self.counters.insert(counter, count)),
            StorageValue::Plan(account, plan) => drop(self.plans.insert(account, *plan)),
        }
    }
}

/// The number of nodes that may carry calls. Only those are allocated credit.
fn carriers(cluster: &Cluster) -> u32 {
    let carries = |member: &&placement::Member| !member.witness && member.liveness != Liveness::Fenced;
    u32::try_from(cluster.members().values().filter(carries).count()).unwrap_or(u32::MAX)
}

/// A run number higher than any real one, used to free all credit of a removed node.
pub const ALL_RUNS: u64 = u64::MAX;

#[cfg(test)]
mod tests;
