//! The errors of billing.

use ledger::credit::Day;
use schema::Name;

/// Why an account cannot be billed. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The CDR store failed.
    #[error("failed to read the CDRs: {0}")]
    Store(#[from] cdr::Error),
    /// The period has not ended.
    #[error("the period ends with {0} in the account's time zone; close it after that day")]
    NotOver(Day),
    /// Some node has CDRs of the period that are not stored yet.
    #[error("the CDR store does not have all calls of the period yet; check `tandem nodes`, and try again")]
    Incomplete,
    /// The account has no seller.
    #[error("the account is not invoiced; set `seller` in its [account.invoice]")]
    NoSeller,
    /// The seller has no legal details.
    #[error("the seller `{0}` has no details for invoices; give that account an [account.invoice]")]
    NoSellerDetails(Name),
    /// One credit note cannot correct invoices with different terms.
    #[error(
        "the invoices of the period differ in seller, customer, currency or exchange rate; re-rate each one's period separately"
    )]
    MixedTerms,
    /// The invoice would lack these legal details.
    #[error("the invoice would lack legal details: {}", .0.join("; "))]
    MissingDetails(Vec<String>),
    /// A field of the request is invalid.
    #[error("{1}")]
    Invalid(&'static str, String),
    /// The reference belongs to another charge or credit note.
    #[error("the reference `{0}` belongs to another charge or credit note of the account; use a new one")]
    ReferenceInUse(String),
    /// Only invoices can be corrected.
    #[error("{0} is not an invoice; to undo a credit note, post a one-off charge")]
    NotAnInvoice(String),
    /// A cancelled invoice cannot be corrected.
    #[error("{0} is cancelled; reissue it, and correct its replacement")]
    Cancelled(String),
    /// The account's currency has changed since the invoice.
    #[error("the invoice is not in the account's present currency; post a one-off charge instead")]
    OtherCurrency,
    /// A stored record does not parse.
    #[error("a billing record is unreadable ({0}); ask a node that runs the newest release")]
    Unreadable(String),
}
