//! The handle's ledger operations: balances, payments and posted CDR charges.

use super::Handle;
use crate::backup::LedgerBackup;
use crate::blocking::blocking;
use crate::compatibility::{all_can_apply, all_keep_the_ledger};
use crate::leader_op::LeaderOp;
use crate::{Error, client};
use ledger::credit::{BalanceOperation, Books};
use ledger::{Change, ChangeOutcome, Ledger, Payment};
use parking_lot::{MappedRwLockReadGuard, RwLockReadGuard};
use schema::{Billing, Name};
use std::sync::Arc;
use tokio::sync::watch;

/// The most accounts whose opening balances are entered into the ledger by one Raft log entry.
const OPENING_BATCH_ACCOUNTS: usize = 2_000;

impl Handle {
    /// Read-locks the ledger, which blocks changes. Hold it briefly and never across an await.
    pub fn ledger(&self) -> RwLockReadGuard<'_, Ledger> {
        self.shared.core.replica.money.read()
    }

    /// The account balances; see [`Handle::ledger`].
    pub fn books(&self) -> MappedRwLockReadGuard<'_, Books> {
        RwLockReadGuard::map(self.ledger(), Ledger::books)
    }

    /// Sets or removes an account's [tax reserve](Ledger::tax_reserve), on this node only.
    pub fn set_tax_reserve(&self, account: &schema::Name, reserve: Option<ledger::TaxReserve>) {
        self.shared.core.replica.money.set_tax_reserve(account, reserve);
    }

    /// Watches a counter that increases on every change of the ledger, or of the tables, which hold its terms.
    #[must_use]
    pub fn books_watch(&self) -> watch::Receiver<u64> {
        self.shared.core.replica.money.watch()
    }

    /// Checks that all members support the ledger, which is required to change it.
    ///
    /// # Errors
    /// [`Error::Older`] names the members that run an older release.
    pub fn keeps_ledger(&self) -> Result<(), Error> {
        all_keep_the_ledger(&self.cluster())
    }

    /// Enters the opening balances of configured accounts that are not yet in the ledger.
    ///
    /// # Errors
    /// As [`Handle::change_ledger`].
    pub async fn open_accounts(&self) -> Result<(), Error> {
        loop {
            let view = self.view();
            let open = |account: Name| BalanceOperation::Open { account };
            let entries: Vec<BalanceOperation> =
                self.ledger().unopened(view.tables()).take(OPENING_BATCH_ACCOUNTS).map(open).collect();
            let is_last = entries.len() < OPENING_BATCH_ACCOUNTS;
            if !entries.is_empty() {
                self.money(entries).await?;
            }
            if is_last {
                return Ok(());
            }
        }
    }

    /// Applies ledger entries atomically, from any node. On return, [`Handle::books`] reflects them.
    ///
    /// # Errors
    /// As [`Handle::change_ledger`].
    pub async fn money(&self, entries: Vec<BalanceOperation>) -> Result<(), Error> {
        self.change_ledger(Change::Enter(entries)).await.map(drop)
    }

    /// Changes the ledger of account balances, from any node. On return, the change is committed and [`Handle::ledger`]
    /// reflects it. If a reply is lost, the change may be submitted twice, so it must contain a precondition that makes
    /// the repetition harmless.
    ///
    /// # Errors
    /// [`Error::Older`] as for [`Handle::keeps_ledger`]: nothing has changed. [`Error::NoQuorum`], [`Error::Write`]:
    /// the change may still be applied.
    pub async fn change_ledger(&self, change: Change) -> Result<ChangeOutcome, Error> {
        all_can_apply(&self.cluster(), &change)?;
        client::ask(&self.shared, LeaderOp::Money(Box::new(change)), None).await?.of_ledger()
    }

    /// Posts a payment. If one with the same reference exists, returns that one and changes nothing.
    ///
    /// # Errors
    /// As [`Handle::change_ledger`].
    pub async fn pay(&self, payment: Payment) -> Result<ChangeOutcome, Error> {
        let payment = Payment { request: self.shared.draw(), ..payment };
        let outcome = self.change_ledger(Change::Pay(payment.clone())).await?;
        // A retry after a lost reply finds its own payment.
        let is_ours = matches!(&outcome, ChangeOutcome::Known(known) if known.request == payment.request);
        Ok(if is_ours { ChangeOutcome::Done } else { outcome })
    }

    /// Up to `limit` payments of one account or of all, newest first.
    ///
    /// # Errors
    /// Fails if the payments cannot be read.
    pub async fn payments(&self, account: Option<&str>, limit: usize) -> Result<Vec<Payment>, Error> {
        let (replica, account) = (Arc::clone(&self.shared.core.replica), account.map(str::to_owned));
        blocking(&self.shared.core.replica, move || replica.payments(account.as_deref(), None, limit)).await
    }

    /// Like [`Handle::payments`], continuing after the account's payment with this reference; `None` if it has none.
    ///
    /// # Errors
    /// The payments cannot be read.
    pub async fn payments_after(
        &self,
        account: &str,
        reference: &str,
        limit: usize,
    ) -> Result<Option<Vec<Payment>>, Error> {
        let replica = Arc::clone(&self.shared.core.replica);
        let (account, reference) = (account.to_owned(), reference.to_owned());
        let read = move || {
            let last = replica.payment(&account, &reference)?;
            last.map(|last| replica.payments(Some(&account), Some(&last), limit)).transpose()
        };
        blocking(&self.shared.core.replica, read).await
    }

    /// The ledger as stored in a backup.
    ///
    /// # Errors
    /// As [`Handle::payments`].
    pub async fn statement(&self) -> Result<LedgerBackup, Error> {
        let billing = self.billing_records(None).await?;
        let payments = self.payments(None, LedgerBackup::MAX_PAYMENTS).await?;
        let replica = Arc::clone(&self.shared.core.replica);
        let read = move || replica.entries(None, |_| true, LedgerBackup::MAX_ENTRIES);
        let entries = blocking(&self.shared.core.replica, read).await?;
        let availability = self.availability().spans().collect();
        let (view, ledger) = (self.view(), self.ledger());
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
