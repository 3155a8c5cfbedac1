//! The cluster's one list of findings, which `tandem doctor`, the console, events and `tandem_findings` show.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What is wrong with the cluster, its trunks, its customers and its calls.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Findings {
    /// The most urgent first.
    pub findings: Vec<Finding>,
}

/// One result of a check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// Identifies the finding while it lasts, also in the events `finding.opened` and `finding.closed`.
    #[serde(default)]
    pub id: String,
    /// The node; absent if it concerns the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The check, such as `clock`, `disk` or `certificates`. Later releases add more.
    pub check: String,
    /// A `notice` needs no action.
    pub severity: Severity,
    /// The type of `subject`, such as `cluster`, `site`, `node`, `trunk`, `account` or `destination`.
    #[serde(default)]
    pub subject_type: String,
    /// The name of what is affected; empty for the whole cluster.
    #[serde(default)]
    pub subject: String,
    /// The condition and its consequence.
    pub what: String,
    /// The figures or observations behind it, unless `what` has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<String>,
    /// When it began or, if the evidence does not show that, when it was first found. A notice may have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub since: Option<String>,
    /// The shipped Prometheus alert for this condition. Without one, `CriticalFinding` or `WarningFinding` fires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alert: Option<String>,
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

    /// Declares a finding about the whole cluster. `fix` is part of its identity, so it must hold no changing figure.
    pub fn finding(self, check: &str, what: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding {
            id: String::new(),
            node: None,
            check: check.to_owned(),
            severity: self,
            subject_type: "cluster".to_owned(),
            subject: String::new(),
            what: what.into(),
            evidence: None,
            since: None,
            alert: None,
            fix: fix.into(),
        }
    }
}

impl Finding {
    /// Names the node, which is also the subject unless there is another.
    #[must_use]
    pub fn on(self, node: &str) -> Self {
        let finding = Self { node: Some(node.to_owned()), ..self };
        if finding.subject.is_empty() { finding.about("node", node) } else { finding }
    }

    /// Names the subject. It becomes a label of `tandem_findings`, so it must not be a subscriber's number.
    #[must_use]
    pub fn about(self, subject_type: &str, subject: &str) -> Self {
        Self { subject_type: subject_type.to_owned(), subject: subject.to_owned(), ..self }
    }

    /// Adds the figures or observations behind the finding.
    #[must_use]
    pub fn with_evidence(self, evidence: impl Into<String>) -> Self {
        Self { evidence: Some(evidence.into()), ..self }
    }

    /// Sets the start time, in the API's format, if the evidence shows it.
    #[must_use]
    pub fn with_start(self, since: impl Into<String>) -> Self {
        Self { since: Some(since.into()), ..self }
    }

    /// Names the alert rule that already covers the condition, so that nobody is paged twice.
    #[must_use]
    pub fn with_alert(self, alert: &str) -> Self {
        Self { alert: Some(alert.to_owned()), ..self }
    }
}

/// The contents of `tandem doctor --bundle`, without secrets or subscribers' numbers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DiagnosticBundle {
    /// The text of each file, by its path.
    pub files: std::collections::BTreeMap<String, String>,
    /// The nodes whose log or metrics it lacks.
    #[serde(default)]
    pub missing: Vec<crate::Missing>,
}

impl proto::WireConvert<String> for Severity {
    fn into_wire(self) -> String {
        self.as_str().to_owned()
    }

    fn from_wire(name: String) -> Option<Self> {
        Some([Self::Critical, Self::Notice].into_iter().find(|known| known.as_str() == name).unwrap_or(Self::Warning))
    }
}
