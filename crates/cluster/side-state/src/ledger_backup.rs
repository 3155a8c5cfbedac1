//! The ledger in a backup, and the changes that restore it.

use crate::commands::entries::stored_entries;
use crate::size::portions;
use crate::{SideHandle, TableStoreError};
use ledger::credit::Money;
use ledger::{BillingRecord, Change, DayCharge, FeeAndBundleBackup, Ledger, Payment, RecoveryStep};
use schema::{Billing, Name};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most bytes of JSON in one log entry of a restore. Urgent entries wait behind it.
const PAYMENT_RESTORE_BATCH_BYTES: usize = 64 << 10;
/// The same for recent charges. The ledger remembers their parts by number, so this must never change.
const RECENT_CHARGES_PART_BYTES: usize = 64 << 10;
/// The size of those parts in Tandem 1.0.
const LEGACY_RECENT_CHARGES_PART_BYTES: usize = 1 << 20;

/// The ledger as stored in a backup: enough to restore balances and payment references in another cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LedgerBackup {
    /// Each account with its balance.
    pub accounts: Vec<(Name, Money)>,
    /// Payments and corrections, the newest first.
    pub payments: Vec<Payment>,
    /// The fees, bundle usage and ledger entries of each account that has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plans: Vec<FeeAndBundleBackup>,
    /// All invoices, credit notes and re-ratings, each account's in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub billing: Vec<BillingRecord>,
    /// The charges of each account's last two days, which show the calls that its balance lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recent: Vec<DayCharge>,
    /// See [`ledger::Ledger::logs`], or the members' logs before the first posting. Empty in the backups of releases
    /// that wrote no `recent`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<u64>,
    /// The outages and the time in service, on which customers' SLA credits depend.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub availability: Vec<availability::Span>,
}

impl LedgerBackup {
    /// The most payments that a backup includes. Older payments are left out, because they are needed only to detect a
    /// repeated payment.
    const MAX_PAYMENTS: usize = 50_000;

    /// The most fee and bundle entries that a backup includes, besides the bundle credits of the last months. Older
    /// ones are restored as part of the account's correction.
    const MAX_ENTRIES: usize = 200_000;

    /// Whether it holds nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds a later one of the [parts](Self::parts).
    pub fn extend(&mut self, part: Self) {
        self.accounts.extend(part.accounts);
        self.payments.extend(part.payments);
        self.plans.extend(part.plans);
        self.billing.extend(part.billing);
        self.recent.extend(part.recent);
        self.availability.extend(part.availability);
    }

    /// Splits it into parts whose lists each have at most `max_bytes` of JSON.
    #[must_use]
    pub fn parts(self, max_bytes: usize) -> Vec<Self> {
        let mut accounts = portions(self.accounts, max_bytes).into_iter();
        let mut payments = portions(self.payments, max_bytes).into_iter();
        let mut plans = portions(self.plans, max_bytes).into_iter();
        let mut billing = portions(self.billing, max_bytes).into_iter();
        let (mut recent, mut logs) = (portions(self.recent, max_bytes / 2).into_iter(), self.logs);
        let mut spans = portions(self.availability, max_bytes / 4).into_iter();
        let next = || {
            let (accounts, payments) = (accounts.next().unwrap_or_default(), payments.next().unwrap_or_default());
            let (plans, billing) = (plans.next().unwrap_or_default(), billing.next().unwrap_or_default());
            let (recent, logs) = (recent.next().unwrap_or_default(), std::mem::take(&mut logs));
            let availability = spans.next().unwrap_or_default();
            Some(Self { accounts, payments, plans, billing, recent, logs, availability })
                .filter(|part| !part.is_empty())
        };
        std::iter::from_fn(next).collect()
    }

    /// Builds the ledger changes that restore this backup's balances and payments in another cluster. Applying them
    /// twice has no further effect. `cluster` is the ID of the cluster that was backed up, `at` is the time to record
    /// for balance corrections, and `opening` returns the opening balance that an account already has in the new
    /// cluster.
    #[must_use]
    pub fn changes_from(&self, cluster: &str, at: u64, opening: impl Fn(&str) -> Money) -> Vec<Change> {
        let payments = portions(self.payments_from(cluster, at, opening), PAYMENT_RESTORE_BATCH_BYTES);
        let plans = portions(self.plans.clone(), PAYMENT_RESTORE_BATCH_BYTES).into_iter();
        let plans = plans.map(|plans| Change::RestorePlans { cluster: cluster.to_owned(), plans });
        let billing =
            portions(self.billing.clone(), PAYMENT_RESTORE_BATCH_BYTES).into_iter().map(Change::RestoreBilling);
        plans.chain(payments.into_iter().map(Change::Restore)).chain(billing).collect()
    }

    /// The steps that restore `recent` from the backup of `cluster` into `ledger`.
    ///
    /// A restore may be repeated on another release, whose parts have another size. So each size has its own series of
    /// numbers, a restore continues the series that was begun, and the small parts also use up the other series.
    #[must_use]
    pub fn days_from(&self, cluster: &str, ledger: &Ledger) -> Vec<RecoveryStep> {
        let series = format!("{cluster}/64k");
        let legacy_parts = portions(self.recent.clone(), LEGACY_RECENT_CHARGES_PART_BYTES);
        if ledger.has_restored_days(cluster) && !ledger.has_restored_days(&series) {
            return number_parts(cluster, legacy_parts);
        }
        let mut steps = number_parts(&series, portions(self.recent.clone(), RECENT_CHARGES_PART_BYTES));
        steps.extend(number_parts(cluster, vec![Vec::new(); legacy_parts.len()]));
        steps
    }

    /// Lists the payments that restore this backup's balances: the original payments, plus one correction per account
    /// for what its calls had cost. The correction's payment reference names the backed-up `cluster`, so restoring a
    /// second backup of that cluster does not deduct the cost again. Corrections of zero are omitted, because any
    /// payment would start enforcing the balance of a prepaid account that was never funded.
    pub fn payments_from(&self, cluster: &str, at: u64, opening: impl Fn(&str) -> Money) -> Vec<Payment> {
        let mut paid = BTreeMap::<&str, Money>::new();
        self.payments.iter().for_each(|payment| *paid.entry(&payment.account).or_default() += payment.amount);
        self.plans.iter().for_each(|plan| *paid.entry(&plan.account).or_default() += ledger::total(&plan.entries));
        let corrections = self.accounts.iter().map(|(account, balance)| Payment {
            account: account.clone(),
            reference: format!("{}{cluster}", Payment::RESTORE_REFERENCE_PREFIX),
            amount: *balance - opening(account) - paid.get(&**account).copied().unwrap_or_default(),
            at,
            who: String::new(),
            token: String::new(),
            correction: "what calls had cost when the backup was made".to_owned(),
            request: 0,
        });
        corrections.filter(|payment| payment.amount != Money::ZERO).chain(self.payments.iter().cloned()).collect()
    }
}

fn number_parts(series: &str, parts: Vec<Vec<DayCharge>>) -> Vec<RecoveryStep> {
    let step = |(part, charges)| RecoveryStep::Days { cluster: series.to_owned(), part, charges };
    (0..).zip(parts).map(step).collect()
}

impl SideHandle {
    /// The ledger as stored in a backup.
    ///
    /// # Errors
    /// As [`SideHandle::payments`].
    pub async fn statement(&self) -> Result<LedgerBackup, TableStoreError> {
        let billing = self.billing_records(None).await?;
        let payments = self.payments(None, LedgerBackup::MAX_PAYMENTS).await?;
        let entries = self.read(|records| stored_entries(records, None, |_| true, LedgerBackup::MAX_ENTRIES)).await?;
        let availability = self.availability().spans().collect();
        let (view, ledger) = (self.0.view(), self.ledger());
        let books = ledger.books();
        // A prepaid account that was never funded has no enforced balance. Restoring it with a correction would count
        // as funding.
        let is_prepaid = |account: &str| view.account(account).is_some_and(|row| row.billing == Billing::Prepaid);
        let reported = books.all().filter(|(account, book)| book.is_open() || !is_prepaid(account));
        let (mut accounts, mut recent) = (Vec::new(), Vec::new());
        for (account, book) in reported {
            accounts.push((account.clone(), book.balance()));
            recent.extend(book.recent_charges().map(|(day, amount)| (account.clone(), day, amount)));
        }
        Ok(LedgerBackup {
            accounts,
            payments,
            plans: ledger.plan_backups(entries),
            billing,
            recent,
            logs: ledger.logs(),
            availability,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::ApplyContext;
    use ledger::credit::Day;

    const DAY: Day = Day(20_000);
    const CLUSTER: &str = "lost";

    fn apply_steps(ledger: &mut Ledger, steps: &[RecoveryStep]) {
        let context = ApplyContext { tables: &Default::default(), cluster: &Default::default() };
        for step in steps {
            ledger.apply(&Change::Recover(step.clone()), context, &[]);
        }
    }

    #[test]
    fn recent_charges_are_restored_once_in_small_entries_whichever_release_began() {
        let charge = |number: u32| (Name::from(format!("{number:0>200}")), DAY, Money(9));
        let backup = LedgerBackup { recent: (0..6_000).map(charge).collect(), ..LedgerBackup::default() };
        let legacy_steps = number_parts(CLUSTER, portions(backup.recent.clone(), LEGACY_RECENT_CHARGES_PART_BYTES));
        let steps = backup.days_from(CLUSTER, &Ledger::default());
        assert!(steps.iter().all(|step| crate::size::length(step) < 65 << 10));

        for interrupted in [&legacy_steps[..1], &legacy_steps, &steps[..3], &steps[..steps.len() - 1]] {
            let mut ledger = Ledger::default();
            apply_steps(&mut ledger, interrupted);
            let repeated = backup.days_from(CLUSTER, &ledger);
            apply_steps(&mut ledger, &repeated);
            apply_steps(&mut ledger, &legacy_steps);
            for (account, _, amount) in &backup.recent {
                assert_eq!(ledger.books().book(account).unwrap().charged_on(DAY), *amount);
            }
        }
    }
}
