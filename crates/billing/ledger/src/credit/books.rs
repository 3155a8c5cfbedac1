//! The balances of all accounts, identical on every node after the same entry.
//!
//! The storage layer persists what [`AccountBooks::apply`] reports as changed, one value per [`AccountBook`], and
//! restores it with [`AccountBooks::insert`].

use crate::credit::book::{AccountBook, SettledNodeRuns};
use crate::credit::calendar::Day;
use crate::credit::money::Money;
use crate::credit::request::{CreditRequest, CreditStanding, NodeRun};
use crate::credit::terms::CreditTerms;
use primitives::clock::Wall;
use schema::{Account, Name, Tables};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// How many recent changes are kept by account name. A reader that falls further behind must scan all accounts.
const MAX_RECENT_BALANCE_CHANGES: usize = 4096;

/// Begins the name of a book that allocates the seconds of a bundle, and is no balance.
pub(crate) const BUNDLE_BOOK_PREFIX: &str = "bundle:";
/// Begins the name of a vendor balance.
pub(crate) const VENDOR_BOOK_PREFIX: &str = "vendor:";

/// An operation on the balances.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BalanceOperation {
    /// A new account: takes the opening balance from its row, unless one was taken before.
    Open {
        /// The account.
        account: Name,
    },
    /// A payment; a correction may be negative.
    Pay {
        /// The account.
        account: Name,
        /// The amount.
        amount: Money,
    },
    /// Posts CDR charges.
    Charge {
        /// The paying account.
        account: Name,
        /// The node process that carried the calls, if it is still active. `None` if that is uncertain; the cost then
        /// counts twice until that process's allocation is freed.
        run: Option<NodeRun>,
        /// The day in the account's time zone.
        day: Day,
        /// The total of the charges.
        amount: Money,
    },
    /// Frees the unspent credit of a node's processes (runs) before this number. All their CDRs are posted, and the
    /// nodes that took over their calls have reported those calls' usage.
    Settle {
        /// The node.
        node: u64,
        /// The number of the node's first process (run) whose credit stays allocated.
        before: u64,
    },
    /// A node reports its credit usage for an account and requests more.
    Lend {
        /// The account.
        account: Name,
        /// The credit request.
        #[serde(rename = "wish")]
        request: CreditRequest,
    },
}

/// The parts of the balances that applying an operation has changed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BalanceChanges {
    /// The account whose balance or allocations changed.
    pub account: Option<Name>,
    /// Whether [`AccountBooks::settled`] changed.
    pub settled: bool,
}

/// The replicated balances and credit allocations of all accounts.
#[derive(Clone, Debug, Default)]
pub struct AccountBooks {
    books: BTreeMap<Name, AccountBook>,
    settled: SettledNodeRuns,
    /// The number of changes applied so far.
    version: u64,
    /// The accounts of the most recent changes.
    last: VecDeque<Name>,
}

impl AccountBooks {
    /// Restores an account's stored balance and allocations.
    pub fn insert(&mut self, account: Name, book: AccountBook) {
        self.books.insert(account, book);
        self.forget_last();
    }

    /// The node processes whose CDRs are all posted. Stored as one value.
    #[must_use]
    pub const fn settled(&self) -> &SettledNodeRuns {
        &self.settled
    }

    /// Restores the stored value of [`AccountBooks::settled`].
    pub fn set_settled(&mut self, settled: SettledNodeRuns) {
        self.settled = settled;
        self.forget_last();
    }

    /// An account's balance and allocations, if it has any.
    #[must_use]
    pub fn book(&self, account: &str) -> Option<&AccountBook> {
        self.books.get(account)
    }

    /// The balances and allocations of all accounts.
    pub fn all(&self) -> impl Iterator<Item = (&Name, &AccountBook)> {
        self.books.iter().filter(|(name, _)| !name.starts_with(BUNDLE_BOOK_PREFIX))
    }

    /// An account's credit that is allocated to nodes.
    #[must_use]
    pub fn lent(&self, account: &str) -> Money {
        self.book(account).map_or(Money::ZERO, |book| book.lent(&self.settled))
    }

    /// Whether any of a node's processes before this run number still has credit allocated.
    #[must_use]
    pub fn has_lent(&self, node: u64, before: u64) -> bool {
        let runs = self.settled.of(node)..before;
        self.books.values().any(|book| book.has_lent(node, &runs))
    }

    /// An account's credit limits. Fees that are not yet due extend the limit on its balance.
    #[must_use]
    pub fn terms(&self, account: &Account) -> CreditTerms {
        let book = self.book(&account.name);
        let is_open = account.balance.is_some() || account.product.is_some() || book.is_some_and(AccountBook::is_open);
        let mut terms = CreditTerms::of(account, is_open);
        if let (Some(credit), Some(book)) = (&mut terms.credit, book)
            && account.defers_fees()
        {
            *credit += book.undue_fees();
        }
        terms
    }

    /// Whether an account's posted balance leaves it any credit.
    #[must_use]
    pub fn has_credit(&self, account: &Account) -> bool {
        let balance = self.book(&account.name).map_or_else(|| opened(account).balance(), AccountBook::balance);
        self.terms(account).credit.is_none_or(|credit| balance + credit > Money::ZERO)
    }

    /// An account's ledger state as seen by one node process.
    #[must_use]
    pub fn standing(&self, account: &Account, run: NodeRun) -> CreditStanding {
        let terms = self.terms(account);
        match self.book(&account.name) {
            Some(book) => book.standing(run, &terms, &self.settled),
            None => opened(account).standing(run, &terms, &self.settled),
        }
    }

    /// Creates the identity (run) of a node's new process. Its number exceeds all known for that node. It is also at
    /// least the current time, in case the ledger was restored from an older disk.
    #[must_use]
    pub fn next_run(&self, node: u64, at: Wall) -> NodeRun {
        let known = self.books.values().map(|book| book.last_run(node)).max().unwrap_or(0).max(self.settled.of(node));
        NodeRun { node, number: at.0.max(known.saturating_add(1)) }
    }

    /// How many changes there have been.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// The accounts changed since a version, possibly with duplicates. `None` if that history is no longer kept or any
    /// account may have changed.
    pub fn changed_since(&self, version: u64) -> Option<impl Iterator<Item = &Name>> {
        let changes = usize::try_from(self.version.checked_sub(version)?).ok()?;
        let first = self.last.len().checked_sub(changes)?;
        Some(self.last.range(first..))
    }

    /// Applies an entry against the tables at that point in the log. `nodes` is the number of nodes that carry calls.
    /// Every node applies it, so the result must depend on nothing else.
    pub fn apply(&mut self, entry: &BalanceOperation, tables: &Tables, nodes: u32) -> BalanceChanges {
        let account = match entry {
            BalanceOperation::Settle { node, before } => return self.settle(*node, *before),
            BalanceOperation::Open { account } | BalanceOperation::Pay { account, .. } => account,
            BalanceOperation::Charge { account, .. } | BalanceOperation::Lend { account, .. } => account,
        };
        let row = tables.accounts().get(account);
        let terms = row.map(|row| self.terms(row)).unwrap_or_default();
        let is_new = !self.books.contains_key(account);
        let book = self.books.entry(account.clone()).or_default();
        let as_vendor = || tables.accounts().get(account.strip_prefix(VENDOR_BOOK_PREFIX)?)?.vendor_balance;
        let is_opened = book.open_with(row.map_or_else(as_vendor, |row| row.balance));
        let is_changed = match entry {
            BalanceOperation::Open { .. } | BalanceOperation::Settle { .. } => false,
            BalanceOperation::Pay { amount, .. } => {
                book.pay(*amount);
                true
            }
            BalanceOperation::Charge { run, day, amount, .. } => {
                // Nodes do not track usage for an account without limits.
                let run = run.filter(|_| row.is_some_and(|row| CreditTerms::may_hold(row)));
                book.charge(run, *day, *amount, &self.settled);
                true
            }
            BalanceOperation::Lend { request, .. } => book.lend(request, &terms, nodes, &self.settled),
        };
        if !is_new && !is_opened && !is_changed {
            return BalanceChanges::default();
        }
        self.note_change(account);
        BalanceChanges { account: Some(account.clone()), settled: false }
    }

    /// Adds a fee (negative) or a bundle credit to an account's balance.
    pub fn post(&mut self, account: &Name, amount: Money, tables: &Tables) {
        let book = self.books.entry(account.clone()).or_default();
        if let Some(row) = tables.accounts().get(account) {
            book.open(row);
        }
        book.post(amount);
        self.note_change(account);
    }

    /// Changes a book, which is created if it does not exist.
    pub(crate) fn change<R>(&mut self, name: &Name, change: impl FnOnce(&mut AccountBook, &SettledNodeRuns) -> R) -> R {
        self.note_change(name);
        change(self.books.entry(name.clone()).or_default(), &self.settled)
    }

    /// Deletes books by name, and returns their names.
    pub(crate) fn remove_if(&mut self, is_obsolete: impl Fn(&str) -> bool) -> Vec<Name> {
        let names: Vec<Name> = self.books.keys().filter(|name| is_obsolete(name)).cloned().collect();
        for name in &names {
            self.books.remove(name);
        }
        names
    }

    pub(crate) fn note_change(&mut self, account: &Name) {
        self.version += 1;
        self.last.push_back(account.clone());
        if self.last.len() > MAX_RECENT_BALANCE_CHANGES {
            self.last.pop_front();
        }
    }

    fn settle(&mut self, node: u64, before: u64) -> BalanceChanges {
        let settled = self.settled.note(node, before);
        if settled {
            self.forget_last();
        }
        BalanceChanges { account: None, settled }
    }

    /// Clears the change history, because any book may have changed.
    fn forget_last(&mut self) {
        self.version += 1;
        self.last.clear();
    }
}

/// The initial balance of an account.
fn opened(account: &Account) -> AccountBook {
    let mut book = AccountBook::default();
    book.open(account);
    book
}
