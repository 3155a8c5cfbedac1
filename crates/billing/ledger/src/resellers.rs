//! Which accounts are billed by a reseller, including deleted ones.

use crate::credit::Money;
use crate::{BillingRecordCounter, Ledger};
use schema::tables::IndexTerm;
use schema::{Name, RowKey, Tables};
use std::collections::BTreeMap;

impl Ledger {
    /// The reseller that bills an account, or billed it before it was deleted.
    #[must_use]
    pub fn reseller_of<'a>(&'a self, tables: &'a Tables, account: &str) -> Option<&'a Name> {
        match tables.accounts().get(account) {
            Some(row) => row.parent.as_ref(),
            None => self.plans.get(account)?.fees.subscription.reseller.as_ref(),
        }
    }

    /// The reseller of each account that has one, or had one when it was deleted.
    #[must_use]
    pub fn list_resold_accounts(&self, tables: &Tables) -> BTreeMap<Name, Name> {
        let current = tables.accounts().find(IndexTerm::Resold).map(|row| &row.name);
        let names = current.chain(self.plans.keys());
        names.filter_map(|name| Some((name.clone(), self.reseller_of(tables, name)?.clone()))).collect()
    }

    /// Checks that no account with charges or payments gets another reseller, or loses its own. Its balance is owed to
    /// one seller, and the next one would see that seller's prices and invoices.
    ///
    /// # Errors
    /// Returns each such account.
    pub fn check_reseller_changes(&self, before: &Tables, after: &Tables) -> Result<(), Vec<schema::Error>> {
        let mut errors = Vec::new();
        before.accounts().differences(after.accounts(), |name, _, now| {
            let former = self.reseller_of(before, name);
            if now.is_some_and(|now| now.parent.as_ref() != former) && self.has_history(name) {
                let seller = former.map_or("you".to_owned(), |reseller| format!("reseller {reseller}"));
                let what = format!("its `parent` cannot change, because it has charges or payments with {seller}");
                let hint = "create a new account with the new `parent`, and move the trunks, users and numbers to it";
                errors.push(schema::Error::of_row(RowKey::Account(name.clone()), what, hint.to_owned(), None));
            }
        });
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    fn has_history(&self, account: &Name) -> bool {
        let book = self.books.book(account);
        book.is_some_and(|book| book.charged() != Money::ZERO || book.paid() != Money::ZERO)
            || self.count(&BillingRecordCounter::Account(account.clone())) > 0
    }
}
