//! The part of a prepaid balance that calls may not spend, because the next invoice posts it as tax.
//!
//! Each node derives it from the account's invoices and payments. It is neither stored nor read when a change is
//! applied. Instead, a node's credit request carries it in entries that every release applies alike.

use crate::Ledger;
use crate::credit::{BalanceOperation, CreditRequest, Money};
use rust_decimal::Decimal;
use schema::Name;

/// The figures from which an account's tax reserve follows. Calls do not change them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TaxReserve {
    /// The tax on uninvoiced fees and one-off charges.
    pub on_fees: Money,
    /// The money for all calls that are not invoiced, past and future, including their tax.
    pub for_calls: Money,
    /// The tax on calls, in percent.
    pub percent: Decimal,
    /// The account's [`Ledger::funding`] when these were computed.
    pub funding: Money,
}

impl Ledger {
    /// A sum that changes with an account's payments, fees and invoices, but not with its calls and their bundle
    /// credits.
    #[must_use]
    pub fn funding(&self, account: &str) -> Money {
        let credits = self.plans.get(account).map_or(Money::ZERO, |plan| plan.bundles.credit());
        self.books.book(account).map_or(Money::ZERO, |book| book.opening() + book.paid()) - credits
    }

    /// Sets or removes an account's tax reserve on this node.
    pub fn set_tax_reserve(&mut self, account: &Name, reserve: Option<TaxReserve>) {
        match reserve {
            Some(reserve) => self.tax_reserves.insert(account.clone(), reserve),
            None => self.tax_reserves.remove(account),
        };
        self.books.note_change(account);
    }

    /// Keeps the tax reserves of the ledger that this one replaces.
    pub fn keep_tax_reserves(&mut self, old: Self) {
        self.tax_reserves = old.tax_reserves;
    }

    /// The tax that an account will owe once its calls have spent the rest of its balance.
    #[must_use]
    pub fn tax_reserve(&self, account: &str) -> Money {
        let Some(reserve) = self.tax_reserves.get(account) else { return Money::ZERO };
        // A top-up counts at once, or calls could reserve its tax before the figures are computed again.
        let gross = (reserve.for_calls + self.funding(account) - reserve.funding).max(Money::ZERO);
        let on_calls = gross.to_decimal() * reserve.percent / (Decimal::ONE_HUNDRED + reserve.percent);
        (reserve.on_fees + Money::of_charge(on_calls)).max(Money::ZERO)
    }

    /// The entries of a credit request, which must be in one change. They take the tax reserve out of the balance while
    /// the request is applied.
    pub fn credit_entries(
        &self,
        book: &Name,
        request: CreditRequest,
    ) -> impl Iterator<Item = BalanceOperation> + use<> {
        // A payment would start credit control for an account that was never funded.
        let tax = Some(self.tax_reserve(book))
            .filter(|tax| *tax > Money::ZERO && self.books.book(book).is_some_and(crate::credit::AccountBook::is_open));
        let pay = |amount| BalanceOperation::Pay { account: book.clone(), amount };
        let lend = BalanceOperation::Lend { account: book.clone(), request };
        [tax.map(|tax| pay(Money::ZERO - tax)), Some(lend), tax.map(pay)].into_iter().flatten()
    }
}
