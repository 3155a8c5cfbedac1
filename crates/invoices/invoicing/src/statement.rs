//! An account's statement: how its balance changed over a period.

use crate::calls::Usage;
use crate::error::Error;
use crate::period::Period;
use crate::snapshot::AccountSnapshot;
use crate::statement_types::Statement;
use ledger::credit::Money;
use ledger::{EntryKind, InvoicePart};

impl AccountSnapshot<'_> {
    /// The statement for a period, from the CDRs and entries as they are now.
    ///
    /// # Errors
    /// The CDR store failed.
    pub fn statement(&self, period: Period) -> Result<Statement, Error> {
        self.statement_with(period, self.calls().total(&self.span(period))?)
    }

    pub(crate) fn statement_with(&self, period: Period, calls: Usage) -> Result<Statement, Error> {
        let span = self.span(period);
        let complete =
            self.store.complete_until()?.min(self.now) >= span.end && self.store.first_loss(span.clone()).is_none();
        let opening = self.balance_at(period.first)?;
        let [mut fees, mut bundles, mut adjustments, mut tax, mut rounding, mut payments] = [Money::ZERO; 6];
        let mut closing = opening - calls.amount;
        for entry in self.listed().filter(|entry| period.contains(entry.day)) {
            let sum = match &entry.item {
                EntryKind::Fee { .. } => &mut fees,
                EntryKind::Bundle { .. } => &mut bundles,
                EntryKind::Payment(payment) if payment.correction.is_empty() => &mut payments,
                EntryKind::Invoice { part: InvoicePart::Tax, .. } => &mut tax,
                EntryKind::Invoice { part: InvoicePart::Rounding, .. } => &mut rounding,
                EntryKind::Payment(_)
                | EntryKind::Adjustment { .. }
                | EntryKind::Invoice { part: InvoicePart::Refund, .. } => &mut adjustments,
            };
            *sum += entry.amount;
            closing += entry.amount;
        }
        Ok(Statement {
            calls_without_cost: None,
            account: self.account.name.to_string(),
            currency: self.account.currency.to_string(),
            timezone: self.timezone(),
            from: period.first.to_string(),
            through: period.last.to_string(),
            complete,
            call_count: calls.calls,
            billed_seconds: calls.seconds,
            opening_balance: self.shown(opening),
            calls: self.shown(Money::ZERO - calls.amount),
            fees: self.shown(fees),
            bundle_credits: self.shown(bundles),
            adjustments: self.shown(adjustments),
            tax: self.shown(tax),
            rounding: self.shown(rounding),
            payments: self.shown(payments),
            closing_balance: self.shown(closing),
        })
    }
}
