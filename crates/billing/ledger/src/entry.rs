//! Ledger entries: the dated, itemised changes of a balance other than call charges, which the CDRs itemise.

use crate::credit::{Day, Money};
use crate::payment::Payment;
use schema::{FeeUnit, Name};
use serde::{Deserialize, Serialize};

/// One item of an account's statement.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LedgerEntry {
    /// The account.
    pub account: Name,
    /// The day to which the entry belongs, in the account's time zone.
    pub day: Day,
    /// Identifies the entry within its account and day.
    pub id: String,
    /// When it was posted, in milliseconds since 1970. `None` for a bundle credit, which sums a day's calls.
    pub at: Option<u64>,
    /// The effect on the balance, in the account's currency: a fee is negative.
    pub amount: Money,
    /// What the amount is for.
    pub item: EntryKind,
}

/// What a [`LedgerEntry`] is for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EntryKind {
    /// A payment or a correction.
    Payment(Payment),
    /// A fee or its refund, from the entry's day to the end of that month, or of `year`.
    Fee {
        /// The fee's name.
        name: Name,
        /// What is counted.
        per: FeeUnit,
        /// The price per unit and whole period.
        price: Money,
        /// The number of units; negative in a refund.
        quantity: i64,
        /// The whole period of a yearly fee. Since inter-node protocol 26.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        year: Option<std::ops::Range<Day>>,
    },
    /// The credit for one day's calls within a bundle. It is rewritten as
    /// CDRs of its day, or late ones of earlier days of its month, are posted.
    Bundle {
        /// The bundle's name.
        name: Name,
        /// The billed seconds that the bundle covers.
        seconds: u64,
    },
    /// An amount that Tandem itself posts to correct earlier charges, or the running sum of a day's texts.
    Adjustment {
        /// What is corrected.
        reason: String,
    },
    /// An amount that an invoice or credit note posts when it is issued.
    Invoice {
        /// The number of the invoice or credit note.
        number: String,
        /// What the amount is.
        part: InvoicePart,
    },
}

/// What an invoice or credit note posts to the balance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum InvoicePart {
    /// The tax, since charges are posted without it.
    Tax,
    /// The difference between the exact charges and the lines in whole minor units.
    Rounding,
    /// The charges that a credit note refunds.
    Refund,
}

/// The place of an entry in its account's listing: its day, the time of posting and its ID.
pub type EntryPosition = (Day, u64, String);

impl LedgerEntry {
    /// The entry for a payment that was posted on `day`.
    #[must_use]
    pub fn of_payment(payment: Payment, day: Day) -> Self {
        let (account, id) = (payment.account.clone(), format!("payment-{}", payment.reference));
        Self { account, day, id, at: Some(payment.at), amount: payment.amount, item: EntryKind::Payment(payment) }
    }

    /// The entry's place in its account's listing.
    #[must_use]
    pub fn position(&self) -> EntryPosition {
        (self.day, self.at.unwrap_or(0), self.id.clone())
    }
}

/// `amount × part / whole`, rounded half away from zero.
pub(crate) fn share(amount: Money, part: i128, whole: i128) -> Money {
    let exact = i128::from(amount.0).saturating_mul(part);
    let rounded = exact.saturating_abs().saturating_add(whole / 2) / whole.max(1) * exact.signum();
    Money(i64::try_from(rounded).unwrap_or(if exact < 0 { i64::MIN } else { i64::MAX }))
}
