//! A trunk's rules for SIP messages, numbers and failure responses.
//!
//! A [`RuleSpec`] is a rule as the operator wrote it, and [`Rules`] is a validated, compiled list. Validation keeps
//! rules away from whatever a dialog depends on, and matching takes time linear in the input. This crate does not parse
//! or write SIP messages: it changes a [`EditableMessage`].

mod address;
mod edit;
mod keys;
mod message;
mod names;
mod rule;
mod sdp;
mod spec;
mod target;
mod template;

pub use address::AddressPart;
pub use keys::RuleError;
pub use message::{BodyPart, EditableMessage, Header, MessageEditOutcome, MessageScope};
pub use rule::Rule;
pub use spec::{Action, MessagePhase, RuleSpec};
pub use template::{Variable, VariableLookup};

use rule::CompiledAction;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::sync::Arc;

/// The most rules in one list.
pub const MAX_RULES: usize = 32;
/// The longest number that a rule reads or writes, in bytes.
const MAX_NUMBER_BYTES: usize = 64;

/// The rules for one direction of a trunk, in order. They are stored as their [`RuleSpec`]s.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rules(Arc<[Rule]>);

/// The number that a rule rewrites.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NumberField {
    /// The called number.
    Called,
    /// The caller ID.
    Caller,
}

/// The status and cause of a failure response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FailureStatus {
    /// The SIP status code.
    pub code: u16,
    /// The Q.850 cause in the Reason header (RFC 3326).
    pub cause: Option<u16>,
}

/// What a rule did, for the SIP trace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppliedRule {
    /// The rule's position in its list, starting at 1.
    pub rule: u32,
    /// The effect, such as `removed X-Note`. It has no header values, which may be secret.
    pub what: String,
}

impl Rules {
    /// Whether there are no rules.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The rules as they were written.
    pub fn specs(&self) -> impl Iterator<Item = &RuleSpec> {
        self.0.iter().map(|rule| &rule.spec)
    }

    /// The rules for our REGISTER, as they were written.
    #[must_use]
    pub fn for_register(&self) -> Vec<RuleSpec> {
        self.specs().filter(|spec| spec.on == MessagePhase::Register).cloned().collect()
    }

    fn numbered(&self) -> impl Iterator<Item = (u32, &Rule)> {
        (1..).zip(self.0.iter())
    }

    /// Rewrites a number by the first rule that matches it; `None` if none does, or the result would not be a number.
    #[must_use]
    pub fn number(&self, which: NumberField, number: &str) -> Option<(String, AppliedRule)> {
        if number.is_empty() || number.len() > MAX_NUMBER_BYTES {
            return None;
        }
        self.numbered().find_map(|(position, rule)| {
            let CompiledAction::Number(of, pattern, template) = &rule.operation else { return None };
            let new = (*of == which).then(|| template.replace(pattern, number, &|_| None))??;
            let name = if which == NumberField::Called { "called number" } else { "caller ID" };
            let acted = AppliedRule { rule: position, what: format!("rewrote the {name} {number} to {new}") };
            (1..=MAX_NUMBER_BYTES).contains(&new.len()).then_some((new, acted))
        })
    }

    /// Maps a failure response by the first rule that matches it. A new code without a new cause drops the old cause,
    /// which would otherwise still decide the failover.
    #[must_use]
    pub fn response(&self, status: FailureStatus) -> Option<(FailureStatus, AppliedRule)> {
        let matches = |spec: &RuleSpec| {
            spec.action == Action::Map
                && spec.code.is_none_or(|code| code == status.code)
                && spec.cause.is_none_or(|cause| Some(cause) == status.cause)
        };
        let (position, Rule { spec, .. }) =
            self.numbered().find(|(_, rule)| rule::is_mappable(status.code) && matches(&rule.spec))?;
        let new = FailureStatus { code: spec.to_code.unwrap_or(status.code), cause: spec.to_cause };
        Some((new, AppliedRule { rule: position, what: format!("mapped {status} to {new}") }))
    }
}

impl std::fmt::Display for FailureStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.code)?;
        self.cause.map_or(Ok(()), |cause| write!(f, " (cause {cause})"))
    }
}

impl FromIterator<Rule> for Rules {
    fn from_iter<I: IntoIterator<Item = Rule>>(rules: I) -> Self {
        Self(rules.into_iter().collect())
    }
}

impl Serialize for Rules {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.specs())
    }
}

impl<'de> Deserialize<'de> for Rules {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer)?.into_iter().map(|spec| Rule::new(spec).map_err(de::Error::custom)).collect()
    }
}
