//! Fraud incidents and their actions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A page of fraud incidents.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Incidents {
    /// The newest first.
    pub incidents: Vec<Incident>,
    /// Whether more incidents follow.
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Selects fraud incidents.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct IncidentFilter {
    /// Only the incidents of this account.
    pub account: Option<String>,
    /// Also list closed incidents.
    #[serde(default)]
    pub closed: bool,
    /// Continue after this ID, the `next` of the previous page.
    pub after: Option<u64>,
    /// Maximum number of rows to return; 1,000 by default.
    #[schemars(range(min = 1, max = crate::MAX_LISTING_ROWS))]
    pub limit: Option<usize>,
}

/// An exceeded fraud limit, or a detector's match.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Incident {
    /// Numbered from 1 within the cluster.
    pub id: u64,
    /// The account that pays for the calls.
    pub account: String,
    /// `open` or `closed`.
    pub state: String,
    /// When the incident was opened.
    pub opened: String,
    /// `limit`, or the name of the detector.
    pub rule: String,
    /// The measured value and its threshold.
    pub reason: String,
    /// The destination group of a limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The prefixes of the calls that a detector matched.
    pub destinations: Vec<String>,
    /// Every action taken so far, including those that were undone.
    pub actions: Vec<IncidentAction>,
}

/// An action in a fraud incident.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct IncidentAction {
    /// `alert`, `block`, `block_international` or `hangup`.
    pub action: String,
    /// When the action was taken.
    pub taken: String,
    /// The token that took it; absent if Tandem did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_by: Option<String>,
    /// When the action was undone; absent while it is active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undone: Option<String>,
    /// The token that undid it; absent if Tandem did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undone_by: Option<String>,
}

/// A request to take or undo an action.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IncidentChange {
    /// The action. Undoing `alert` undoes all actions and closes the incident.
    #[schemars(extend("enum" = ["alert", "block", "block_international", "hangup"]))]
    pub action: String,
}

impl Incident {
    /// Whether an action, such as `block`, was taken and not undone.
    #[must_use]
    pub fn has_active_action(&self, action: &str) -> bool {
        self.actions.iter().any(|taken| taken.action == action && taken.undone.is_none())
    }

    /// Whether its calls are both blocked and ended.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.has_active_action("block") && self.has_active_action("hangup")
    }
}
