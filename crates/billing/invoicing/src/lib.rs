//! Statements, invoices, credit notes and re-rating.
//!
//! Each operation reads a snapshot of one account ([`Billing`]) and a [`cdr::Store`]. One that changes something
//! returns a [`ledger::Change`], which the ledger refuses if the account was billed since the snapshot. Invoices and
//! re-ratings post only the difference between what is due and what the account's earlier records have covered, so late
//! CDRs, rewritten entries and repeated requests need no special case.
//!
//! Pure: the time and the store are passed in.

mod calls;
mod close;
mod error;
mod history;
mod html;
mod invoice;
mod itemise;
mod period;
mod rerate;
mod snapshot;
mod statement;

pub use close::Closing;
pub use error::Error;
pub use history::{History, invoice_of};
pub use html::html;
pub use invoice::{AccountSummary, Invoice, InvoiceLine, InvoiceParty};
pub use itemise::{ITEMISED_COLUMNS, itemise};
pub use period::{BadPeriod, Period};
pub use rerate::{RerateOptions, RerateResult, ReratedDestination};
pub use snapshot::Billing;
pub use statement::Statement;

#[cfg(test)]
mod tests;
