//! Billing records: invoices, credit notes and re-ratings. The `invoicing` crate defines their content.

use schema::Name;
use serde::{Deserialize, Serialize};

/// An immutable record of an account's billing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BillingRecord {
    /// The account.
    pub account: Name,
    /// The number of earlier records of the account. The record was computed from exactly those, so the ledger refuses
    /// it if there are more by now.
    pub sequence: u64,
    /// The number series of an invoice or credit note; `None` for a record without a number.
    pub series: Option<Name>,
    /// The position in the series, from 1. The ledger assigns it.
    pub serial: u64,
    /// The content, as JSON.
    pub body: String,
}

impl BillingRecord {
    /// The number of the invoice or credit note, such as `INV-000042`.
    #[must_use]
    pub fn number(&self) -> Option<String> {
        self.series.as_ref().map(|series| Self::number_in(series, self.serial))
    }

    /// The number at a position of a series.
    #[must_use]
    pub fn number_in(series: &str, serial: u64) -> String {
        format!("{series}-{serial:06}")
    }
}

/// A count that orders billing records.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum BillingRecordCounter {
    /// The records of an account.
    Account(Name),
    /// The numbers issued in a series.
    Series(Name),
}
