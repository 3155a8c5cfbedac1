//! Continues the books of a lost cluster: charges the calls that its backup lacks, and holds back invoice numbers.
//!
//! The state is in counters whose names no number series can have, so that older releases can read the ledger.

use crate::billing_record::BillingRecordCounter;
use crate::bundles::BundleUsage;
use crate::credit::{AccountBook, BalanceOperation, Day, Money};
use crate::plan::FeeAndBundleBackup;
use crate::{ApplyContext, Ledger, StorageKey, StorageWrites};
use primitives::clock::Wall;
use schema::Name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a book was charged on one day.
pub type DayCharge = (Name, Day, Money);

/// A step of a restore. Applying it twice has the effect of applying it once. `cluster` is the ID of the lost cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum RecoveryStep {
    /// Records which backup is restored, by the time when it was `made`, and stops invoices if it `has_invoicing`.
    /// It is repeated to add [`Ledger::restored_until`], which releases before protocol 17 ignore. Without a
    /// `cluster` and a time, it does only that.
    Begin {
        cluster: String,
        made: Wall,
        has_invoicing: bool,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        restored_until: BTreeMap<Name, Wall>,
    },
    /// Dates the latest `charges` that are within the backup's balances. The parts are numbered from 0.
    Days { cluster: String, part: u64, charges: Vec<DayCharge> },
    /// Charges the calls that the backup lacks. The outcome is `Elsewhere` if a book was skipped.
    Charge(Vec<UnpostedCharges>),
    /// Records the progress.
    Reach { cluster: String, stage: RecoveryStage },
    /// Allows invoices again, after these serial numbers of their series.
    ResumeInvoices(Vec<(Name, u64)>),
}

/// What a restore has completed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RecoveryStage {
    /// The tables and the ledger.
    Balances = 1,
    /// Also the logins and tokens.
    Access = 2,
}

/// The calls of one book that no ledger has posted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnpostedCharges {
    /// The book's name.
    pub account: Name,
    /// The [`AccountBook::charged`] from which the rest was computed. The book is skipped if it has another by now.
    expected: Money,
    days: Vec<(Day, Money)>,
    usage: Vec<BundleUsage>,
}

/// The sums of stored CDRs, from the start of a day before a backup.
#[derive(Debug, Default)]
pub struct StoredCdrSums(BTreeMap<Name, BookSumsAroundBackup>);

/// Each value is a pair: the sums of the calls that ended before the backup, and after it.
#[derive(Debug, Default)]
struct BookSumsAroundBackup {
    days: BTreeMap<Day, [Money; 2]>,
    bundles: BTreeMap<(Name, Day), [BundleUsage; 2]>,
}

impl StoredCdrSums {
    /// Adds a charge.
    pub fn add(&mut self, (book, day, amount): DayCharge, is_after_backup: bool) {
        self.0.entry(book).or_default().days.entry(day).or_default()[usize::from(is_after_backup)] += amount;
    }

    /// Adds the bundle usage of a charge.
    pub fn add_usage(&mut self, usage: &BundleUsage, is_after_backup: bool) {
        let none = || std::array::from_fn(|_| BundleUsage { seconds: 0, amount: Money::ZERO, ..usage.clone() });
        let bundles = &mut self.0.entry(usage.account.clone()).or_default().bundles;
        let sum =
            &mut bundles.entry((usage.bundle.clone(), usage.day)).or_insert_with(none)[usize::from(is_after_backup)];
        sum.seconds += usage.seconds;
        sum.amount += usage.amount;
    }
}

fn counter(what: &str, cluster: &str) -> BillingRecordCounter {
    BillingRecordCounter::Series(format!("restore:{what}:{cluster}").into())
}

impl Ledger {
    /// When the backup was made from which the books of a cluster were restored.
    #[must_use]
    pub fn restored_backup(&self, cluster: &str) -> Option<Wall> {
        Some(Wall(self.count(&counter("made", cluster)))).filter(|made| made.0 > 0)
    }

    /// For each node's name, the end of the latest of its calls that a restore has found in the history. The restore
    /// charges the calls up to there, so a CDR log of the lost cluster must not post them too.
    #[must_use]
    pub fn restored_until(&self) -> BTreeMap<Name, Wall> {
        self.times("until").map(|(node, ended)| (node.into(), ended)).collect()
    }

    /// When the newest of the restored backups was made.
    #[must_use]
    pub fn last_restored_backup(&self) -> Option<Wall> {
        self.times("made").map(|(_, made)| made).max().filter(|made| made.0 > 0)
    }

    /// The counters of one kind, by their cluster or node.
    fn times(&self, what: &'static str) -> impl Iterator<Item = (&str, Wall)> {
        self.counters.range(counter(what, "")..).map_while(move |(counter, time)| {
            let BillingRecordCounter::Series(name) = counter else { return None };
            Some((name.strip_prefix("restore:")?.strip_prefix(what)?.strip_prefix(':')?, Wall(*time)))
        })
    }

    /// Whether the restore of a cluster has come this far.
    #[must_use]
    pub fn has_reached(&self, cluster: &str, stage: RecoveryStage) -> bool {
        self.count(&counter("stage", cluster)) >= stage as u64
    }

    /// Whether a [`RecoveryStep::Days`] with this `cluster` was applied.
    #[must_use]
    pub fn has_restored_days(&self, cluster: &str) -> bool {
        self.count(&counter("days", cluster)) > 0
    }

    /// Whether no number may be issued, because the lost cluster may have issued it after its backup.
    #[must_use]
    pub fn holds_invoices(&self) -> bool {
        self.count(&counter("hold", "")) > 0
    }

    /// The IDs of the CDR logs that were ever posted. They identify a ledger, also after a rescue.
    #[must_use]
    pub fn logs(&self) -> Vec<u64> {
        self.places.keys().copied().collect()
    }

    /// The stored charges that are neither in the backup of `cluster` nor in this ledger. `recent` and `plans` are from
    /// that backup. Missing CDRs can only make the result smaller.
    #[must_use]
    pub fn late_charges(
        &self,
        stored: &StoredCdrSums,
        cluster: &str,
        recent: &[DayCharge],
        plans: &[FeeAndBundleBackup],
    ) -> Vec<UnpostedCharges> {
        let recent: BTreeMap<_, _> = recent.iter().map(|(book, day, amount)| ((book, *day), *amount)).collect();
        let plans: BTreeMap<_, _> = plans.iter().map(|backup| (&backup.account, backup)).collect();
        let mut all = Vec::new();
        for (account, sums) in &stored.0 {
            let expected = self.books.book(account).map_or(Money::ZERO, AccountBook::charged);
            // What this cluster has posted itself are the latest calls.
            let (mut own, mut days) = (expected, Vec::new());
            for (day, [before, after]) in sums.days.iter().rev() {
                let unposted = *before - recent.get(&(account, *day)).copied().unwrap_or_default();
                let lacking = unposted.max(Money::ZERO) + *after;
                let posted = own.min(lacking);
                own -= posted;
                days.extend((lacking > posted).then_some((*day, lacking - posted)));
            }
            if !days.is_empty() {
                let usage = self.late_usage(account, sums, cluster, plans.get(account).copied());
                all.push(UnpostedCharges { account: account.clone(), expected, days, usage });
            }
        }
        all
    }

    fn late_usage(
        &self,
        account: &Name,
        sums: &BookSumsAroundBackup,
        cluster: &str,
        backup: Option<&FeeAndBundleBackup>,
    ) -> Vec<BundleUsage> {
        let plan = self.plans.get(account);
        let backed_up = backup.map(|backup| backup.plan.bundles.usage(account)).unwrap_or_default();
        let mut counted = plan.map(|plan| plan.bundles.usage(account)).unwrap_or_default();
        if !plan.is_some_and(|plan| plan.restored.iter().any(|known| known == cluster)) {
            counted.extend(backed_up.iter().cloned());
        }
        let lacking = |[before, after]: &[BundleUsage; 2]| {
            let sum = |all: &[BundleUsage]| {
                let same = all.iter().filter(|it| it.bundle == after.bundle && it.day == after.day);
                same.fold((Money::ZERO, 0), |(amount, seconds), it| (amount + it.amount, seconds + it.seconds))
            };
            let (earlier, counted) = (sum(&backed_up).max((before.amount, before.seconds)), sum(&counted));
            let amount = earlier.0 + after.amount - counted.0;
            let seconds = (earlier.1 + after.seconds).saturating_sub(counted.1);
            (amount > Money::ZERO).then(|| BundleUsage { amount, seconds, ..after.clone() })
        };
        sums.bundles.values().filter_map(lacking).collect()
    }

    /// Applies a step, and returns whether no book was skipped.
    pub(crate) fn recover(
        &mut self,
        step: &RecoveryStep,
        around: ApplyContext<'_>,
        writes: &mut StorageWrites,
    ) -> bool {
        match step {
            RecoveryStep::Begin { cluster, made, has_invoicing, restored_until } => {
                if self.restored_backup(cluster).is_none() {
                    self.raise(counter("made", cluster), made.0, writes);
                    self.raise(counter("hold", ""), u64::from(*has_invoicing), writes);
                }
                restored_until.iter().for_each(|(node, ended)| self.raise(counter("until", node), ended.0, writes));
            }
            RecoveryStep::Days { cluster, part, charges } if self.count(&counter("days", cluster)) == *part => {
                self.raise(counter("days", cluster), part + 1, writes);
                for (account, day, amount) in charges {
                    self.books.change(account, |book, _| book.date(*day, *amount));
                    writes.keys.insert(StorageKey::Book(account.clone()));
                }
            }
            RecoveryStep::Days { .. } => {}
            RecoveryStep::Charge(all) => return self.charge_late(all, around, writes),
            RecoveryStep::Reach { cluster, stage } => self.raise(counter("stage", cluster), *stage as u64, writes),
            RecoveryStep::ResumeInvoices(last) => {
                last.iter().for_each(|(series, serial)| {
                    self.raise(BillingRecordCounter::Series(series.clone()), *serial, writes)
                });
                self.counters.insert(counter("hold", ""), 0);
                writes.keys.insert(StorageKey::Counter(counter("hold", "")));
            }
        }
        true
    }

    fn charge_late(&mut self, all: &[UnpostedCharges], around: ApplyContext<'_>, writes: &mut StorageWrites) -> bool {
        let mut is_whole = true;
        for UnpostedCharges { account, expected, days, usage } in all {
            if self.books.book(account).map_or(Money::ZERO, AccountBook::charged) != *expected {
                is_whole = false;
                continue;
            }
            for (day, amount) in days.iter().rev().copied() {
                self.enter(
                    &BalanceOperation::Charge { account: account.clone(), run: None, day, amount },
                    around,
                    &mut writes.keys,
                );
            }
            usage.iter().for_each(|usage| self.use_bundle(usage, around, writes));
        }
        is_whole
    }

    fn raise(&mut self, counter: BillingRecordCounter, least: u64, writes: &mut StorageWrites) {
        self.counters.insert(counter.clone(), least.max(self.count(&counter)));
        writes.keys.insert(StorageKey::Counter(counter));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, ChangeOutcome};

    const DAY: Day = Day(20_000);

    fn apply(ledger: &mut Ledger, change: &Change) -> ChangeOutcome {
        ledger.apply(change, ApplyContext { tables: &Default::default(), cluster: &Default::default() }, &[]).0
    }

    fn post(ledger: &mut Ledger, amount: Money) {
        apply(
            ledger,
            &Change::Enter(vec![BalanceOperation::Charge { account: "acme".into(), run: None, day: DAY, amount }]),
        );
    }

    /// The backup has posted 100. The store has calls for `before` until then, and for 30 within a bundle after it.
    fn late(ledger: &Ledger, before: i64) -> Change {
        let (mut stored, account) = (StoredCdrSums::default(), Name::from("acme"));
        stored.add((account.clone(), DAY, Money(before)), false);
        stored.add((account.clone(), DAY, Money(30)), true);
        stored.add_usage(
            &BundleUsage { account, bundle: "uk".into(), minutes: 1, day: DAY, seconds: 120, amount: Money(30) },
            true,
        );
        Change::Recover(RecoveryStep::Charge(ledger.late_charges(
            &stored,
            "lost",
            &[("acme".into(), DAY, Money(100))],
            &[],
        )))
    }

    #[test]
    fn calls_that_neither_cluster_has_posted_are_charged_once() {
        for (before, charged) in [(107, 37), (100, 30), (0, 30)] {
            let mut ledger = Ledger::default();
            let outdated = late(&ledger, before);
            post(&mut ledger, Money(5));
            assert_eq!(apply(&mut ledger, &outdated), ChangeOutcome::Elsewhere(None));
            for _ in 0..2 {
                let change = late(&ledger, before);
                assert_eq!(apply(&mut ledger, &change), ChangeOutcome::Done);
                apply(&mut ledger, &change);
                let book = ledger.books().book("acme").unwrap();
                assert_eq!((book.charged(), book.balance()), (Money(charged), Money(15 - charged)));
            }
        }
    }

    #[test]
    fn repeated_restore_neither_holds_invoices_again_nor_doubles_the_days_spending() {
        let mut ledger = Ledger::default();
        let begin = RecoveryStep::Begin {
            cluster: "lost".into(),
            made: Wall(1),
            has_invoicing: true,
            restored_until: BTreeMap::new(),
        };
        let days =
            RecoveryStep::Days { cluster: "lost".into(), part: 0, charges: vec![("acme".into(), DAY, Money(9))] };
        for (is_held, last) in [(true, 7), (false, 3)] {
            apply(&mut ledger, &Change::Recover(begin.clone()));
            apply(&mut ledger, &Change::Recover(days.clone()));
            assert_eq!(ledger.holds_invoices(), is_held);
            apply(&mut ledger, &Change::Recover(RecoveryStep::ResumeInvoices(vec![("INV".into(), last)])));
            assert_eq!(ledger.count(&BillingRecordCounter::Series("INV".into())), 7);
            assert_eq!(ledger.books().book("acme").unwrap().charged_on(DAY), Money(9));
        }
    }
}
