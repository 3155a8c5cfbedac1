//! Ledger changes as stored in the Raft log, and their outcomes. They are JSON with named fields, so a new field needs
//! `#[serde(default)]`.

use crate::billing_record::BillingRecord;
use crate::bundles::BundleUsage;
use crate::credit::{BalanceOperation, Day, Money, NodeRun};
use crate::entry::LedgerEntry;
use crate::fees::FeeRenewal;
use crate::payment::Payment;
use crate::plan::FeeAndBundleBackup;
use crate::recovery::RecoveryStep;
use placement::NodeId;
use schema::Name;
use serde::{Deserialize, Serialize};

/// One atomic change to the ledger.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Entries for credit allocation and for opening accounts.
    Enter(Vec<BalanceOperation>),
    /// A payment or a correction.
    Pay(Payment),
    /// The charges from a node's CDRs.
    Book(CdrPosting),
    /// Records that the operator was warned of a low balance, or clears the warning.
    Warned {
        /// The account.
        account: Name,
        /// The threshold of the warning; `None` once the balance is no longer below it.
        below: Option<Money>,
    },
    /// The payments from another cluster's backup.
    Restore(Vec<Payment>),
    /// The fees that are due. Since inter-node protocol 10.
    Renew(Vec<FeeRenewal>),
    /// The fees and bundles from another cluster's backup. Since inter-node protocol 10.
    RestorePlans {
        /// The ID of the cluster that was backed up.
        cluster: String,
        /// The state and entries of each account.
        plans: Vec<FeeAndBundleBackup>,
    },
    /// An invoice, a credit note or a re-rating. Since inter-node protocol 10.
    Bill {
        /// The record, without its serial number.
        record: BillingRecord,
        /// What it posts to the account's balance.
        entries: Vec<LedgerEntry>,
    },
    /// The billing records from another cluster's backup, each account's in order. Since inter-node protocol 10.
    RestoreBilling(Vec<BillingRecord>),
    /// A further step of restoring another cluster's backup. Since inter-node protocol 15.
    Recover(RecoveryStep),
}

/// The summed charges of the CDRs between two offsets of one node's CDR log (outbox). The offset advances atomically
/// with the sums, so no row counts twice.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CdrPosting {
    /// The posting node. It must be a member, because a removed node's CDRs belong to another node.
    pub node: NodeId,
    /// The permanent ID of the node's CDR log (outbox).
    pub outbox: u64,
    /// The offset of the first CDR row that was not yet posted before this change; `None` if none was ever posted.
    pub after: Option<u64>,
    /// The offset of the first CDR row that is still not posted after this change.
    pub until: u64,
    /// The charges.
    pub charges: Vec<DailyCallCharge>,
    /// The part of the charges that bundles cover. Since inter-node protocol 10, like bundles.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub usage: Vec<BundleUsage>,
    /// For each node, the process (run) number before which all CDRs are now posted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settled: Vec<(NodeId, u64)>,
}

/// The cost of some calls of an account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DailyCallCharge {
    /// The paying account.
    pub account: Name,
    /// The node process that carried the calls; absent if that is uncertain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<NodeRun>,
    /// The day on which the calls ended, in the account's time zone.
    pub day: Day,
    /// The cost, in the account's currency.
    pub amount: Money,
}

/// The outcome of a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ChangeOutcome {
    /// The change was applied.
    Done,
    /// A payment with this reference already exists. Nothing changed.
    Known(Payment),
    /// There is no such account.
    NoAccount,
    /// The CDR charges do not start at the offset up to which that CDR log is posted, or the billing record is not the
    /// account's next one. Nothing changed.
    Elsewhere(Option<u64>),
    /// The posting node is no longer a member. Nothing changed.
    Stranger,
}
