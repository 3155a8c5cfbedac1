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
        "the invoices of the period differ in seller, customer, currency or tax; re-rate each one's period separately"
    )]
    MixedTerms,
    /// A stored record does not parse.
    #[error("a billing record is unreadable ({0}); ask a node that runs the newest release")]
    Unreadable(String),
}
