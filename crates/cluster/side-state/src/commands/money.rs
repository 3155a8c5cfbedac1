//! The account ledger, stored next to the rows but unaffected by revisions and documents.
//!
//! Each part has its own key, so a posting writes only what it changes. Payments are kept only on disk, since they may
//! be numerous and are looked up by reference.

use super::entries::{keep_newest, stored_entries};
use crate::size::{MAX_ENTRY_BYTES, length};
use crate::{SideCommand, SideHandle, SideTransaction, StoredRecords, TableStoreError, all_support};
use ledger::credit::{AccountBooks, BalanceOperation, Calendar, Day};
use ledger::{
    ApplyContext, BillingRecordCounter, Change, ChangeOutcome, EntryPosition, Ledger, LedgerEntry, Payment, StorageKey,
    StorageWrites,
};
use parking_lot::{MappedRwLockReadGuard, RwLockReadGuard};
use placement::Cluster;
use primitives::clock::Wall;
use schema::{Name, Tables};
use std::collections::BTreeSet;
use std::ops::Range;
use tokio::sync::watch;

/// The first protocol version that supports the ledger.
const LEDGER_MIN_PROTOCOL: u32 = 6;
/// The first protocol version that supports monthly fees, bundles and invoices.
const FEES_MIN_PROTOCOL: u32 = 10;
/// The first protocol version that supports complete restores.
const FULL_RESTORE_MIN_PROTOCOL: u32 = 15;
/// A ledger change's size is measured only if it has more items than this. Each item is under 8 KB, so a change with
/// fewer cannot be too large.
const LEDGER_SIZE_CHECK_THRESHOLD: usize = MAX_ENTRY_BYTES >> 13;
/// The most accounts whose opening balances are entered into the ledger by one Raft log entry.
const OPENING_BALANCES_PER_BATCH: usize = 2_000;
/// The key prefix of the ledger's data. It sorts before all other keys.
const LEDGER_PREFIX: &[u8] = b"$";
/// Key prefixes of the ledger parts that are held in memory.
const IN_MEMORY_LEDGER_KEY_PREFIXES: [&[u8]; 6] = [b"$b", b"$c", b"$f", b"$o", b"$s", b"$w"];
const PAYMENT_PREFIX: &[u8] = b"$p";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<Ledger, TableStoreError> {
    let mut ledger = Ledger::default();
    for part in IN_MEMORY_LEDGER_KEY_PREFIXES {
        records.visit(part, part, |_, value| ledger.insert(value))?;
    }
    Ok(ledger)
}

impl SideCommand for Change {
    type Outcome = ChangeOutcome;

    fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError> {
        if matches!(self, Self::Renew(_) | Self::RestorePlans { .. }) {
            return all_support(cluster, FEES_MIN_PROTOCOL, "monthly fees are not posted");
        }
        if matches!(self, Self::Bill { .. } | Self::RestoreBilling(_)) {
            return all_support(cluster, FEES_MIN_PROTOCOL, "invoices and re-ratings cannot be posted");
        }
        if matches!(self, Self::Recover(_)) {
            return all_can_recover(cluster);
        }
        all_keep_the_ledger(cluster)
    }

    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError> {
        let payments: &[Payment] = match self {
            Self::Pay(payment) => std::slice::from_ref(payment),
            Self::Restore(payments) => payments,
            Self::Enter(_) | Self::Book(_) | Self::Warned { .. } => &[],
            Self::Renew(_) | Self::RestorePlans { .. } => &[],
            Self::Bill { .. } | Self::RestoreBilling(_) | Self::Recover(_) => &[],
        };
        tx.effects.wakes_readers = true;
        let mut known = Vec::new();
        for payment in payments {
            known.extend(tx.records.read::<Payment>(&key_of(&payment.account, &payment.reference))?);
        }
        let mut ledger = tx.state.ledger.write();
        let around = ApplyContext { tables: tx.tables, cluster: tx.cluster };
        let (outcome, StorageWrites { keys: changed, entries, records }) = ledger.apply(self, around, &known);
        write(&ledger, &changed, tx)?;
        drop(ledger);
        entries.iter().try_for_each(|entry| super::entries::put(tx, entry))?;
        records.iter().try_for_each(|record| super::billing::put(tx, record))?;
        if matches!(self, Self::Bill { .. }) {
            records.iter().try_for_each(|record| tx.mail_invoice(record))?;
        }
        if outcome == ledger::ChangeOutcome::Done {
            for payment in payments.iter().filter(|payment| !known.iter().any(|known| known.is_of(payment))) {
                tx.set(key_of(&payment.account, &payment.reference), Some(payment))?;
            }
        }
        if !changed.is_empty() {
            tx.advance_history_hash()?;
        }
        Ok(outcome)
    }

    fn check_size(&self) -> Result<(), TableStoreError> {
        let parts = match self {
            Self::Enter(entries) => entries.len(),
            Self::Restore(payments) => payments.len(),
            Self::Book(booking) => booking.charges.len() + booking.usage.len(),
            Self::Renew(renewals) => renewals.len(),
            // One account's entries may be long.
            Self::RestorePlans { .. } | Self::Bill { .. } | Self::RestoreBilling(_) | Self::Recover(_) => usize::MAX,
            Self::Pay(_) | Self::Warned { .. } => 1,
        };
        let bytes = if parts > LEDGER_SIZE_CHECK_THRESHOLD { length(self) } else { 0 };
        if bytes <= MAX_ENTRY_BYTES {
            return Ok(());
        }
        Err(TableStoreError::Fault(format!(
            "a ledger change has {bytes} bytes, but the limit is {MAX_ENTRY_BYTES}; split it"
        )))
    }

    fn reads_records(&self) -> bool {
        matches!(self, Self::Pay(_) | Self::Restore(_))
    }
}

impl SideTransaction<'_> {
    /// Applies [`Ledger::post_entry`] and adds its writes to the batch.
    pub(crate) fn post_entry(
        &mut self,
        amount: ledger::credit::Money,
        entry: LedgerEntry,
    ) -> Result<(), TableStoreError> {
        let mut ledger = self.state.ledger.write();
        let writes = ledger.post_entry(amount, entry, ApplyContext { tables: self.tables, cluster: self.cluster });
        write(&ledger, &writes.keys, self)?;
        writes.entries.iter().try_for_each(|entry| super::entries::put(self, entry))
    }
}

/// Up to `limit` payments of one account or of all, newest first, and only those that follow `after` in that order.
pub(crate) fn stored_payments(
    records: &dyn StoredRecords,
    account: Option<&str>,
    after: Option<&Payment>,
    limit: usize,
) -> Result<Vec<Payment>, TableStoreError> {
    let from =
        account.map_or_else(|| PAYMENT_PREFIX.to_vec(), |account| [PAYMENT_PREFIX, account.as_bytes(), b"\0"].concat());
    let newest = |payments: &mut Vec<Payment>| {
        payments.sort_by(|a, b| (b.at, &b.reference).cmp(&(a.at, &a.reference)));
        payments.truncate(limit);
    };
    let mut payments = Vec::new();
    records.visit(&from, &from, |_, payment: Payment| {
        if after.is_none_or(|after| (payment.at, &payment.reference) < (after.at, &after.reference)) {
            payments.push(payment);
        }
        if payments.len() > limit.saturating_mul(2) {
            // There may be many years of payments.
            newest(&mut payments);
        }
    })?;
    newest(&mut payments);
    Ok(payments)
}

fn write(ledger: &Ledger, changed: &BTreeSet<StorageKey>, tx: &mut SideTransaction<'_>) -> Result<(), TableStoreError> {
    for key in changed {
        tx.set(bytes_of(key), ledger.kept(key))?;
    }
    Ok(())
}

/// The key of a payment. Account names never contain NUL.
fn key_of(account: &str, reference: &str) -> Vec<u8> {
    [PAYMENT_PREFIX, account.as_bytes(), b"\0", reference.as_bytes()].concat()
}

fn bytes_of(key: &StorageKey) -> Vec<u8> {
    match key {
        StorageKey::Book(account) => [LEDGER_PREFIX, b"b", account.as_bytes()].concat(),
        StorageKey::Counter(BillingRecordCounter::Account(account)) => {
            [LEDGER_PREFIX, b"ca", account.as_bytes()].concat()
        }
        StorageKey::Counter(BillingRecordCounter::Series(series)) => [LEDGER_PREFIX, b"cs", series.as_bytes()].concat(),
        StorageKey::PostingOffset(outbox) => [LEDGER_PREFIX, b"o", &outbox.to_be_bytes()[..]].concat(),
        StorageKey::Plan(account) => [LEDGER_PREFIX, b"f", account.as_bytes()].concat(),
        StorageKey::Settled => [LEDGER_PREFIX, b"s"].concat(),
        StorageKey::Warned(account) => [LEDGER_PREFIX, b"w", account.as_bytes()].concat(),
    }
}

impl SideHandle {
    /// Read-locks the ledger, which blocks changes. Hold it briefly and never across an await.
    pub fn ledger(&self) -> RwLockReadGuard<'_, Ledger> {
        self.state().ledger.read()
    }

    /// The account balances; see [`SideHandle::ledger`].
    pub fn books(&self) -> MappedRwLockReadGuard<'_, AccountBooks> {
        RwLockReadGuard::map(self.ledger(), Ledger::books)
    }

    /// Sets or removes an account's [tax reserve](Ledger::tax_reserve), on this node only.
    pub fn set_tax_reserve(&self, account: &schema::Name, reserve: Option<ledger::TaxReserve>) {
        self.state().ledger.write().set_tax_reserve(account, reserve);
        self.state().wake_readers();
    }

    /// Watches a counter that increases on every change of the ledger, or of the tables, which hold its terms.
    #[must_use]
    pub fn books_watch(&self) -> watch::Receiver<u64> {
        self.state().ledger_changes.subscribe()
    }

    /// Checks that all members support the ledger, which is required to change it.
    ///
    /// # Errors
    /// [`TableStoreError::Older`] names the members that run an older release.
    pub fn keeps_ledger(&self) -> Result<(), TableStoreError> {
        all_keep_the_ledger(&self.0.cluster())
    }

    /// Enters the opening balances of configured accounts that are not yet in the ledger.
    ///
    /// # Errors
    /// As [`SideHandle::submit`].
    pub async fn open_accounts(&self) -> Result<(), TableStoreError> {
        loop {
            let view = self.0.view();
            let open = |account: Name| BalanceOperation::Open { account };
            let entries: Vec<BalanceOperation> =
                self.ledger().unopened(view.tables()).take(OPENING_BALANCES_PER_BATCH).map(open).collect();
            let is_last = entries.len() < OPENING_BALANCES_PER_BATCH;
            if !entries.is_empty() {
                self.money(entries).await?;
            }
            if is_last {
                return Ok(());
            }
        }
    }

    /// Applies ledger entries atomically, from any node. On return, [`SideHandle::books`] reflects them.
    ///
    /// # Errors
    /// As [`SideHandle::submit`].
    pub async fn money(&self, entries: Vec<BalanceOperation>) -> Result<(), TableStoreError> {
        self.submit(Change::Enter(entries)).await.map(drop)
    }

    /// Posts a payment. If one with the same reference exists, returns that one and changes nothing.
    ///
    /// # Errors
    /// As [`SideHandle::submit`].
    pub async fn pay(&self, payment: Payment) -> Result<ChangeOutcome, TableStoreError> {
        let payment = Payment { request: self.0.random_id(), ..payment };
        let outcome = self.submit(Change::Pay(payment.clone())).await?;
        // A retry after a lost reply finds its own payment.
        let is_ours = matches!(&outcome, ChangeOutcome::Known(known) if known.request == payment.request);
        Ok(if is_ours { ChangeOutcome::Done } else { outcome })
    }

    /// Up to `limit` payments of one account or of all, newest first.
    ///
    /// # Errors
    /// Fails if the payments cannot be read.
    pub async fn payments(&self, account: Option<&str>, limit: usize) -> Result<Vec<Payment>, TableStoreError> {
        let account = account.map(str::to_owned);
        self.read(move |records| stored_payments(records, account.as_deref(), None, limit)).await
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
    ) -> Result<Vec<LedgerEntry>, TableStoreError> {
        let zone = self
            .0
            .view()
            .account(ledger::vendor::account_of(account).unwrap_or(account))
            .and_then(|row| row.timezone.clone());
        let account = account.to_owned();
        let read = move |records: &dyn StoredRecords| {
            let selects = |entry: &LedgerEntry| {
                days.contains(&entry.day) && after.as_ref().is_none_or(|after| entry.position() < *after)
            };
            let mut entries = stored_entries(records, Some((account.as_str(), days.start)), selects, limit)?;
            let mut calendar = Calendar::of(zone.as_deref());
            let dated = |payment: Payment| {
                let day = calendar.day(Wall(payment.at));
                LedgerEntry::of_payment(payment, day)
            };
            let payments = stored_payments(records, Some(&account), None, usize::MAX)?;
            entries.extend(payments.into_iter().map(dated).filter(selects));
            keep_newest(&mut entries, limit);
            Ok(entries)
        };
        self.read(read).await
    }

    /// Like [`SideHandle::payments`], continuing after the account's payment with this reference; `None` if it has
    /// none.
    ///
    /// # Errors
    /// The payments cannot be read.
    pub async fn payments_after(
        &self,
        account: &str,
        reference: &str,
        limit: usize,
    ) -> Result<Option<Vec<Payment>>, TableStoreError> {
        let (key, account) = (key_of(account, reference), account.to_owned());
        self.read(move |records| {
            let last: Option<Payment> = records.read(&key)?;
            last.map(|last| stored_payments(records, Some(&account), Some(&last), limit)).transpose()
        })
        .await
    }
}

/// Returns an error while any member runs a release that restores only tables and balances.
pub(crate) fn all_can_recover(cluster: &Cluster) -> Result<(), TableStoreError> {
    all_support(cluster, FULL_RESTORE_MIN_PROTOCOL, "the backup of another cluster cannot be restored")
}

/// Returns an error while any member runs a release without the ledger, and so would permanently miss a change to it.
fn all_keep_the_ledger(cluster: &Cluster) -> Result<(), TableStoreError> {
    all_support(cluster, LEDGER_MIN_PROTOCOL, "accounts are not charged")
}

/// Warnings about the account balances that a change of the tables would abandon, or relabel with another currency.
pub(crate) fn balance_losses(before: &Tables, after: &Tables, ledger: &Ledger) -> Vec<String> {
    let mut lines = Vec::new();
    before.accounts().differences(after.accounts(), |name, was, now| {
        if let Some(was) = was {
            lines.extend(ledger.vendor_balance_loss(was, now.map(|now| &**now)));
        }
        let balance = ledger
            .books()
            .book(name)
            .map(ledger::credit::AccountBook::balance)
            .filter(|left| *left != ledger::credit::Money::ZERO);
        let Some(balance) = balance else { return };
        let Some(was) = was else {
            // The ledger does not record a currency, so this cannot be limited to a different one.
            lines.extend(now.map(|now| {
                let (balance, currency) = (ledger::shown(balance, Some(now.currency)), now.currency);
                format!("account {name} inherits a deleted account's balance of {balance}, unconverted, as {currency}")
            }));
            return;
        };
        let balance = format!("{} {}", ledger::shown(balance, Some(was.currency)), was.currency);
        match now {
            None => lines.push(format!("account {name} is deleted with a balance of {balance}")),
            Some(now) if now.currency != was.currency => {
                lines.push(format!("account {name}: its balance of {balance} is not converted to {}", now.currency));
            }
            Some(_) => {}
        }
    });
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_the_ledger_is_refused_before_it_is_too_long_for_a_message() {
        let open = |count: usize| {
            let entry = |at| ledger::credit::BalanceOperation::Open { account: format!("{at:0>64}").into() };
            Change::Enter((0..count).map(entry).collect())
        };
        assert!(open(20_000).check_size().is_ok());
        assert!(open(50_000).check_size().expect_err("too long").to_string().contains("split it"));
    }
}
