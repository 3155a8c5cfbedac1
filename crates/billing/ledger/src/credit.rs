//! Credit control: allocates account credit to the nodes of a cluster, so that none is spent twice and few calls wait
//! for another node.
//!
//! [`AccountBooks`] are replicated and identical on every node after the same entry. The order of entries alone decides
//! each allocation, and a majority of nodes knows it before it is spent. A [`NodeCredit`] on each node holds that
//! node's allocation, and calls reserve from it. There is no credit leader whose failure would need a recount, no lease
//! and no dependence on clocks.
//!
//! An allocation is an allowance: the total that the calls of one [`NodeRun`] (one process of a node) may cost since
//! its start. Their charges are posted later, which does not change the free credit. The allowance of a terminated run
//! stays allocated until all its CDRs are posted.
//!
//! This crate is pure: no sockets, files, clocks or randomness.

mod book;
mod books;
mod calendar;
pub mod member;
mod money;
mod request;
mod terms;
mod undue;

pub use book::{AccountBook, SettledNodeRuns};
pub use books::{AccountBooks, BalanceChanges, BalanceOperation};
pub(crate) use books::{BUNDLE_BOOK_PREFIX, VENDOR_BOOK_PREFIX};
pub use calendar::{Calendar, Day};
pub use member::{CreditRefusal, CreditWaitTicket, NodeCredit, Reservation, ReservationRequest, ReservationResult};
pub use money::Money;
pub use request::{BalanceAndDailyAmounts, CreditRequest, CreditStanding, NodeRun};
pub use terms::{CreditTerms, LimitScope, book_of, daily_name};
pub(crate) use undue::UndueFees;

use std::time::Duration;

/// The longest that a call waits for credit: a Raft leader election, and then the request.
pub const MAX_CREDIT_WAIT: Duration = Duration::from_secs(7);
/// The most calls per account that may wait for credit on one node.
pub const MAX_WAITING_CALLS: usize = 4096;
/// The timeout after which the ledger counts as unreachable. It outlasts an election between distant sites.
pub const LEDGER_TIMEOUT: Duration = Duration::from_secs(6);
/// The same for an account whose calls then continue without credit, and so gain nothing by waiting.
pub const TRUSTED_LEDGER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long other nodes have to return unused credit after being asked to. That takes one Raft entry of theirs, and one
/// of the node that asks.
pub const CREDIT_RECALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node sends no further credit request for an exhausted account, unless credit becomes available.
pub const EXHAUSTED_CREDIT_BACKOFF: Duration = Duration::from_secs(1);
/// The minimum interval between non-urgent credit requests.
pub const MIN_CREDIT_REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// How often [`NodeCredit::review`] is due.
pub const SPARE_CREDIT_REVIEW_INTERVAL: Duration = Duration::from_secs(60);
