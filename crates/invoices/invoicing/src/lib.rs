//! Statements, invoices, credit notes and re-rating.
//!
//! Each operation reads a snapshot of one account ([`AccountSnapshot`]) and a [`cdr::Store`]. One that changes
//! something returns a [`ledger::Change`], which the ledger refuses if the account was billed since the snapshot.
//! Invoices and re-ratings post only the difference between what is due and what the account's earlier records have
//! covered, so late CDRs, rewritten entries and repeated requests need no special case.
//!
//! Pure: the time and the store are passed in.

mod amend;
mod bulk_totals;
mod call_sums;
mod calls;
mod close;
mod draft;
mod entry_lines;
mod error;
mod history;
mod input;
mod invoice;
mod itemise;
mod late;
mod one_off;
mod parties;
mod period;
mod rerate;
mod review;
mod settlement;
mod snapshot;
mod statement;
mod statement_types;
mod tax;
mod tax_reserve;
mod vendor;

pub use amend::{Amendment, AmendmentResult};
pub use call_sums::CallSums;
pub use calls::BalanceSide;
pub use close::CloseOutcome;
pub use error::Error;
pub use history::{BillingHistory, invoice_of};
pub use invoice::{
    AccountSummary, Invoice, InvoiceLine, InvoiceParty, InvoiceStatus, InvoiceTax, InvoiceUnit, JurisdictionTotal,
    SellerTax, Settlement,
};
pub use itemise::{ITEMISED_COLUMNS, itemise};
pub use one_off::OneOffCharge;
pub use period::{ParsePeriodError, Period};
pub use rerate::{RerateOptions, RerateResult, ReratedDestination};
pub use review::{Uninvoiced, UninvoicedCause};
pub use snapshot::AccountSnapshot;
pub use statement_types::{Netting, Statement, VendorDestination, VendorStatement};

pub use bulk_totals::{PayerTotalsCache, survey};
pub use tax_reserve::reserving_seller;

#[cfg(test)]
mod tests;
