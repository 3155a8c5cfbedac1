//! Works out how much of a prepaid balance the next invoice will post as tax.

use crate::error::Error;
use crate::period::Period;
use crate::snapshot::AccountSnapshot;
use crate::tax::TaxClass;
use ledger::credit::{Day, Money};
use ledger::{EntryKind, TaxReserve};
use rust_decimal::Decimal;
use schema::{Account, Name, Supply};

/// The seller of an account whose tax is reserved; `None` for any other account.
#[must_use]
pub fn reserving_seller(account: &Account) -> Option<&Name> {
    let invoicing = account.invoice.as_ref().filter(|it| !it.may_spend_tax)?;
    invoicing.seller.as_ref().filter(|_| account.billing == schema::Billing::Prepaid)
}

impl AccountSnapshot<'_> {
    /// The figures of the account's tax reserve; `None` if it is not invoiced, or not yet. `funding` is its
    /// [`ledger::Ledger::funding`] before the snapshot.
    ///
    /// # Errors
    /// The store failed. It is read only for an account that has no invoice yet.
    pub fn tax_reserve(&self, funding: Money) -> Result<Option<TaxReserve>, Error> {
        let (Ok(parties), today) = (self.parties(), self.today()) else { return Ok(None) };
        let (first, mut for_calls) = match self.history.invoices().next_back() {
            Some((_, billed)) => (billed.period.end(), billed.closing_balance),
            None if self.first_day() > Some(today) => return Ok(None),
            None => {
                // Years of earlier charges are unlikely to get an invoice, and their tax could block the account.
                let first = self.first_day().unwrap_or(Day(today.month().start.0 - 1).month().start);
                (first, self.balance_at(first)?)
            }
        };
        let (schedule, mut on_fees) = (parties.schedule(), Money::ZERO);
        for (entry, amount) in self.open_entries(|day| day >= first || self.history.covering(day).is_some()) {
            let percent = match &entry.item {
                EntryKind::Payment(_) | EntryKind::Invoice { .. } => Decimal::ZERO,
                EntryKind::Fee { .. } => {
                    schedule.percent(TaxClass { days: Period::month_of(entry.day), supply: Supply::Fees })
                }
                EntryKind::Adjustment { .. } if self.history.one_off(&entry.id).is_some() => schedule
                    .percent(TaxClass { days: Period { first: entry.day, last: entry.day }, supply: Supply::OneOff }),
                // These change what calls have cost, and not the money for calls.
                EntryKind::Adjustment { .. } | EntryKind::Bundle { .. } => continue,
            };
            let tax = Money::of_charge(-amount.to_decimal() * percent / Decimal::ONE_HUNDRED);
            on_fees += tax;
            for_calls += amount - tax;
        }
        let percent = schedule.highest_on_calls(Period { first, last: today.max(first) }, &self.calendar());
        Ok(Some(TaxReserve { on_fees, for_calls, percent, funding }))
    }
}
