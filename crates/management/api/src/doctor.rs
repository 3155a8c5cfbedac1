//! The findings of `tandem doctor`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What is wrong with the nodes, their hosts and their settings.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Findings {
    /// The most urgent first.
    pub findings: Vec<Finding>,
}

/// One result of a check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// The node; absent if it concerns the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The check, such as `clock`, `disk` or `certificates`. Later releases add more.
    pub check: String,
    /// A `notice` needs no action.
    pub severity: Severity,
    /// The condition and its consequence.
    pub what: String,
    /// How to fix it.
    pub fix: String,
}

/// How urgent a finding is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "comments would turn the schema's plain enum into alternatives")]
pub enum Severity {
    Critical,
    Warning,
    Notice,
}

impl Severity {
    /// The name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }

    /// A finding of this severity that names no node yet.
    pub fn finding(self, check: &str, what: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding { node: None, check: check.to_owned(), severity: self, what: what.into(), fix: fix.into() }
    }
}

impl Finding {
    /// Names the node.
    #[must_use]
    pub fn on(self, node: &str) -> Self {
        Self { node: Some(node.to_owned()), ..self }
    }
}

impl proto::WireConvert<String> for Severity {
    fn into_wire(self) -> String {
        self.as_str().to_owned()
    }

    fn from_wire(name: String) -> Option<Self> {
        Some([Self::Critical, Self::Notice].into_iter().find(|known| known.as_str() == name).unwrap_or(Self::Warning))
    }
}
