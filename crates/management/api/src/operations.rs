//! An operator's interventions: suspending an account, disabling a trunk, diverting numbers and ending calls.

use crate::live::Missing;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The author and reason of an intervention, for the history of the tables.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Intervention {
    /// The person on whose behalf the token acts.
    pub who: Option<String>,
    /// The reason.
    pub comment: Option<String>,
}

/// A request to suspend an account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Suspension {
    /// Also end the account's calls, except emergency calls. Requires the scope `calls`.
    #[serde(default)]
    pub hangup: bool,
    /// The person on whose behalf the token acts.
    pub who: Option<String>,
    /// The reason.
    pub comment: Option<String>,
}

/// A request to take a trunk out of all routing.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Disabling {
    /// When the trunk returns to service: a time, or a duration such as `2h`. By default it stays disabled.
    pub until: Option<String>,
    /// The person on whose behalf the token acts.
    pub who: Option<String>,
    /// The reason.
    pub comment: Option<String>,
}

/// A request to divert all DIDs of an account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Diversion {
    /// A phone number such as `+447700900123`, or a destination such as `trunk:NAME` or `announcement:NAME`.
    pub to: String,
    /// The person on whose behalf the token acts.
    pub who: Option<String>,
    /// The reason.
    pub comment: Option<String>,
}

/// A request to approve or reject source addresses that a customer has added to its trunk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddressDecision {
    /// Entries of the trunk's `ingress.requested` or `ingress.unverified`.
    pub addresses: Vec<String>,
    /// The person on whose behalf the token acts.
    pub who: Option<String>,
    /// The reason.
    pub comment: Option<String>,
}

/// The source addresses that customers have added and the provider has not approved.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CustomerAddresses {
    /// The addresses, ordered by trunk.
    pub addresses: Vec<CustomerAddress>,
}

/// A source address that a customer has added.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CustomerAddress {
    /// The trunk.
    pub trunk: String,
    /// The trunk's account.
    pub account: Option<String>,
    /// The address, as a CIDR block.
    pub address: String,
    /// `requested` if it has no effect yet, or `unverified` if it works but yields to other accounts.
    pub state: String,
}

/// The result of an intervention.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Operation {
    /// The resulting revision of the tables; the current one if nothing changed.
    pub revision: u64,
    /// The differences, one line per row; empty if the row was already as requested.
    pub changes: Vec<String>,
    /// Consequences that may be unintended, such as routes without a trunk.
    pub warnings: Vec<String>,
    /// The calls that were ended, if that was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hangup: Option<HungUp>,
}

/// Selects the calls to end. At least one filter is required, and a call must match all that are given.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Hangup {
    /// Calls from or to this account, and those that it pays for.
    pub account: Option<String>,
    /// Calls from or to this trunk.
    pub trunk: Option<String>,
    /// Calls to international numbers that begin with these digits, such as `882`.
    pub prefix: Option<String>,
    /// Only report the calls that would be ended.
    #[serde(default)]
    pub dry_run: bool,
}

/// The calls that were ended.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct HungUp {
    /// Their IDs.
    pub ended: Vec<String>,
    /// The number of matching emergency calls, which continue.
    pub emergency: u64,
    /// The number of matching calls whose node stopped responding. They may still be up.
    pub failed: u64,
    /// Nodes that did not list their calls. Those may still be up.
    pub missing: Vec<Missing>,
}
