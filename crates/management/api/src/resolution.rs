//! Resolving diverged histories.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to continue with the history of the responding node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ResolveRequest {
    /// The name of the responding node, as a confirmation.
    pub keep: String,
    /// Only list what the other nodes have.
    #[serde(default)]
    pub dry_run: bool,
    /// The operator, for the history of revisions.
    #[serde(default)]
    pub who: String,
}

/// What the nodes of other histories had.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Resolution {
    /// The node whose history continues.
    pub keep: String,
    /// Nothing was changed.
    pub dry_run: bool,
    /// The nodes with changes that it lacks.
    pub others: Vec<ReplacedHistory>,
    /// The nodes that did not answer. They keep their history, and are compared when they return.
    pub missing: Vec<String>,
}

/// What one node had that the continuing history lacks.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReplacedHistory {
    /// The node's name.
    pub node: String,
    /// The backup of its tables and balances, on its own host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_in: Option<String>,
    /// Its changes of the tables, the oldest first.
    pub revisions: Vec<ReplacedRevision>,
    /// Its payments and corrections among the newest 10,000.
    pub payments: Vec<ReplacedPayment>,
    /// Its invoices and credit notes.
    pub invoices: Vec<ReplacedInvoice>,
    /// What it has charged for calls since the histories diverged, which the continuing one does not charge again.
    /// Absent if the Raft logs no longer reach back so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call_charges: Option<Vec<ReplacedCallCharges>>,
    /// The balances that differ.
    pub balances: Vec<ReplacedBalance>,
}

/// A revision of a replaced history.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReplacedRevision {
    /// Its number in that history.
    pub revision: u64,
    /// When it was made, in RFC 3339 format.
    pub at: String,
    /// Its author.
    pub who: String,
    /// Its reason.
    pub comment: String,
    /// The number of rows that it added, changed or deleted.
    pub rows: u64,
    /// Its diff; empty beyond the newest 2,000 rows.
    pub changes: Vec<String>,
}

/// A payment of a replaced history.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReplacedPayment {
    /// The account's name.
    pub account: String,
    /// The payment's reference.
    pub reference: String,
    /// The amount, in the account's currency.
    pub amount: String,
    /// When it was posted, in RFC 3339 format.
    pub at: String,
    /// Why the balance was corrected; empty for a payment.
    pub correction: String,
}

/// An invoice or credit note of a replaced history.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReplacedInvoice {
    /// Its number, which the continuing history may issue again.
    pub number: String,
    /// The account's name.
    pub account: String,
}

/// An account's balance in both histories.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReplacedBalance {
    /// The account's name.
    pub account: String,
    /// The balance in the continuing history; absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<String>,
    /// The balance in the replaced history.
    pub other: String,
}

/// The cost of an account's calls in a replaced history.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReplacedCallCharges {
    /// The account's name.
    pub account: String,
    /// The amount, in the account's currency.
    pub amount: String,
}
