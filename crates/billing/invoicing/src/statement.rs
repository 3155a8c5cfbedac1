//! An account's statement: how its balance changed over a period.

use crate::error::Error;
use crate::period::Period;
use crate::snapshot::Billing;
use ledger::credit::Money;
use ledger::{InvoicePart, Item};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The changes of a balance in a period. Each amount is an effect on the balance, so charges are negative, and the
/// amounts from `opening_balance` to `payments` add up to `closing_balance`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Statement {
    /// The account.
    pub account: String,
    /// The currency of all amounts.
    pub currency: String,
    /// The time zone of the days.
    pub timezone: String,
    /// The first day.
    #[schemars(extend("format" = "date"))]
    pub from: String,
    /// The last day.
    #[schemars(extend("format" = "date"))]
    pub through: String,
    /// Whether the period has ended and the CDR store has all its calls.
    pub complete: bool,
    /// The number of call charges.
    pub call_count: u64,
    /// Their billed seconds.
    pub billed_seconds: u64,
    /// The balance at the start of the first day.
    #[schemars(extend("format" = "decimal"))]
    pub opening_balance: String,
    /// The charges of the calls that ended in the period.
    #[schemars(extend("format" = "decimal"))]
    pub calls: String,
    /// Monthly fees and their refunds.
    #[schemars(extend("format" = "decimal"))]
    pub fees: String,
    /// Credits for calls within bundles.
    #[schemars(extend("format" = "decimal"))]
    pub bundle_credits: String,
    /// Re-ratings, credit notes and corrections.
    #[schemars(extend("format" = "decimal"))]
    pub adjustments: String,
    /// The tax of invoices and credit notes.
    #[schemars(extend("format" = "decimal"))]
    pub tax: String,
    /// The rounding differences of invoices and credit notes.
    #[schemars(extend("format" = "decimal"))]
    pub rounding: String,
    /// Payments received.
    #[schemars(extend("format" = "decimal"))]
    pub payments: String,
    /// The balance at the end of the last day.
    #[schemars(extend("format" = "decimal"))]
    pub closing_balance: String,
}

impl Billing<'_> {
    /// The statement for a period, from the CDRs and entries as they are now.
    ///
    /// # Errors
    /// The CDR store failed.
    pub fn statement(&self, period: Period) -> Result<Statement, Error> {
        let span = self.span(period);
        let complete =
            self.store.complete_until()?.min(self.now) >= span.end && self.store.first_loss(span.clone()).is_none();
        let (opening, calls) = (self.balance_at(period.first)?, self.calls().total(&span)?);
        let [mut fees, mut bundles, mut adjustments, mut tax, mut rounding, mut payments] = [Money::ZERO; 6];
        let mut closing = opening - calls.amount;
        for entry in self.listed().filter(|entry| period.contains(entry.day)) {
            let sum = match &entry.item {
                Item::Fee { .. } => &mut fees,
                Item::Bundle { .. } => &mut bundles,
                Item::Payment(payment) if payment.correction.is_empty() => &mut payments,
                Item::Invoice { part: InvoicePart::Tax, .. } => &mut tax,
                Item::Invoice { part: InvoicePart::Rounding, .. } => &mut rounding,
                Item::Payment(_) | Item::Adjustment { .. } | Item::Invoice { part: InvoicePart::Refund, .. } => {
                    &mut adjustments
                }
            };
            *sum += entry.amount;
            closing += entry.amount;
        }
        Ok(Statement {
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
