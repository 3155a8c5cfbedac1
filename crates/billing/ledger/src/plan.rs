//! An account's posted fees and bundle usage: applying changes to them, and moving them to another cluster.

use crate::bundles::{BundleMeters, BundleUsage};
use crate::credit::{Money, UndueFees};
use crate::entry::{EntryKind, LedgerEntry};
use crate::fees::{FeeRenewal, PostedFees};
use crate::{ApplyContext, Ledger, StorageKey, StorageWrites};
use schema::Name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most entries of one account in a backup, so that one Raft entry can restore them.
const MAX_BACKUP_ENTRIES: usize = 5_000;

/// The state of an account's fees and bundles.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FeeAndBundleState {
    pub(crate) fees: PostedFees,
    pub(crate) bundles: BundleMeters,
    /// The IDs of the clusters whose backups were restored.
    pub(crate) restored: Vec<String>,
}

/// An account's fees and bundles in a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeeAndBundleBackup {
    /// The account.
    pub account: Name,
    /// What has been charged and used.
    pub plan: FeeAndBundleState,
    /// The newest entries other than payments.
    pub entries: Vec<LedgerEntry>,
}

impl Ledger {
    pub(crate) fn renew(&mut self, renewal: &FeeRenewal, around: ApplyContext<'_>, writes: &mut StorageWrites) {
        let account = &renewal.account;
        let fees = &mut self.plans.entry(account.clone()).or_default().fees;
        // A delayed request, or one from a leader that lagged behind, would undo a newer change.
        if renewal.revision < fees.revision {
            return;
        }
        let entries = fees.renew(renewal);
        let first_entry = writes.entries.len();
        self.post(account, (total(&entries), entries), around, writes);

        let has_undue_fees = self.books.book(account).is_some_and(|book| !book.undue.is_empty());
        if has_undue_fees || renewal.subscription.due_days.is_some() {
            self.books.change(account, |book, _| {
                renewal.subscription.defer(writes.entries[first_entry..].iter(), &mut book.undue);
                book.undue.remove_due(renewal.day);
                book.remove_paid_fees();
            });
            writes.keys.insert(StorageKey::Book(account.clone()));
        }
    }

    pub(crate) fn use_bundle(&mut self, usage: &BundleUsage, around: ApplyContext<'_>, writes: &mut StorageWrites) {
        let credited = self.plans.entry(usage.account.clone()).or_default().bundles.add(usage);
        self.post(&usage.account, credited, around, writes);
    }

    /// Adds `amount` to a balance for texts, and counts it against the daily limit. `entry` is their new sum.
    pub fn post_entry(&mut self, amount: Money, entry: LedgerEntry, around: ApplyContext<'_>) -> StorageWrites {
        let (account, mut writes) = (entry.account.clone(), StorageWrites::default());
        // A backup has the entries of the accounts that have a plan.
        self.plans.entry(account.clone()).or_default();
        self.books.change(&account, |book, _| book.count_texts(entry.day, Money::ZERO - amount));
        self.post(&account, (amount, vec![entry]), around, &mut writes);
        writes
    }

    /// Changes a balance, and records the entries that itemise the change.
    pub(crate) fn post(
        &mut self,
        account: &Name,
        (amount, entries): (Money, Vec<LedgerEntry>),
        around: ApplyContext<'_>,
        writes: &mut StorageWrites,
    ) {
        if amount != Money::ZERO {
            self.books.post(account, amount, around.tables);
            writes.keys.insert(StorageKey::Book(account.clone()));
        }
        writes.keys.insert(StorageKey::Plan(account.clone()));
        writes.entries.extend(entries);
    }

    /// Each account's fees and bundles for a backup. `stored` are entries that were read from the store just before.
    #[must_use]
    pub fn plan_backups(&self, stored: Vec<LedgerEntry>) -> Vec<FeeAndBundleBackup> {
        let mut by_account = BTreeMap::<Name, Vec<LedgerEntry>>::new();
        stored.into_iter().for_each(|entry| by_account.entry(entry.account.clone()).or_default().push(entry));
        let backup = |(account, plan): (&Name, &FeeAndBundleState)| {
            // Bundle credits may have changed since they were read, and must match the usage.
            let all = by_account.remove(account).into_iter().flatten().chain(plan.bundles.entries(account));
            let latest: BTreeMap<_, _> = all.map(|entry| (entry.position(), entry)).collect();
            let entries = latest.into_values().rev().take(MAX_BACKUP_ENTRIES).collect();
            FeeAndBundleBackup { account: account.clone(), plan: plan.clone(), entries }
        };
        self.plans.iter().map(backup).collect()
    }

    /// A counter that increases when an account's fees are restored from a backup, after which renewals may be due.
    #[must_use]
    pub const fn restores(&self) -> u64 {
        self.restores
    }

    /// Continues an account's fees and bundles from the backup of another cluster, once per cluster.
    pub(crate) fn restore_plan(
        &mut self,
        cluster: &str,
        backup: &FeeAndBundleBackup,
        around: ApplyContext<'_>,
        writes: &mut StorageWrites,
    ) {
        let (account, plan) = (&backup.account, self.plans.entry(backup.account.clone()).or_default());
        if plan.restored.iter().any(|known| known == cluster) {
            return;
        }
        plan.restored.push(cluster.to_owned());
        self.restores += 1;
        // The tables are restored first, so this cluster may have begun to charge the days that the backup has paid.
        let mut entries = plan.fees.replace_by(&backup.plan.fees, account);
        let own = std::mem::replace(&mut plan.bundles, backup.plan.bundles.clone());
        let mut amount = total(&entries) + total(&backup.entries);
        // Likewise it may have credited calls. Withdraw those credits, and count the calls again on top of the
        // backup's.
        for credit in own.entries(account) {
            amount -= credit.amount;
            let item = match credit.item {
                EntryKind::Bundle { name, .. } => EntryKind::Bundle { name, seconds: 0 },
                other @ (EntryKind::Payment(_)
                | EntryKind::Fee { .. }
                | EntryKind::Adjustment { .. }
                | EntryKind::Invoice { .. }) => other,
            };
            entries.push(LedgerEntry { amount: Money::ZERO, item, ..credit });
        }
        entries.extend(backup.entries.iter().cloned());
        self.post(account, (amount, entries), around, writes);
        if backup.plan.fees.subscription.due_days.is_some() {
            // The next renewal removes the fees that are due or paid.
            self.books.change(account, |book, _| {
                book.undue = UndueFees::default();
                backup.plan.fees.subscription.defer(backup.entries.iter().rev(), &mut book.undue);
            });
            writes.keys.insert(StorageKey::Book(account.clone()));
        }
        own.usage(account).iter().for_each(|usage| self.use_bundle(usage, around, writes));
    }
}

/// The effect of entries on the balance.
#[must_use]
pub fn total(entries: &[LedgerEntry]) -> Money {
    entries.iter().map(|entry| entry.amount).sum()
}
