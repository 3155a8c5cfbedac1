//! A rule as it is written and stored. Field names are the configuration keys.

use serde::{Deserialize, Serialize};

/// What a rule does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// Removes all optional headers except the listed ones.
    Allow,
    /// Removes the listed headers.
    #[default]
    Remove,
    /// Adds a header line.
    Add,
    /// Replaces all lines of a header with one, or adds it.
    Set,
    /// Replaces the matching part of a header's values.
    Rewrite,
    /// Copies the listed headers into the CDR.
    Record,
    /// Rewrites the called number.
    Called,
    /// Rewrites the caller ID.
    Caller,
    /// Changes the code or cause of a failure response.
    Map,
}

impl Action {
    const ALL: [Self; 9] = {
        use Action::{Add, Allow, Called, Caller, Map, Record, Remove, Rewrite, Set};
        [Allow, Remove, Add, Set, Rewrite, Record, Called, Caller, Map]
    };
    /// The configuration keywords, in the order of the variants.
    pub const WORDS: &'static [&'static str] =
        &["allow", "remove", "add", "set", "rewrite", "record", "called", "caller", "map"];

    /// The configuration keyword.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        Self::WORDS[self as usize]
    }

    /// Parses a configuration keyword.
    #[must_use]
    pub fn of_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|action| action.as_str() == word)
    }
}

/// The messages that a header rule applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The INVITE that starts the call.
    #[default]
    Invite,
    /// The responses to that INVITE, except 100 Trying.
    Responses,
}

impl Phase {
    /// The configuration keywords, in the order of the variants.
    pub const WORDS: &'static [&'static str] = &["invite", "responses"];

    /// The configuration keyword.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        Self::WORDS[self as usize]
    }

    /// Parses a configuration keyword.
    #[must_use]
    pub fn of_word(word: &str) -> Option<Self> {
        [Self::Invite, Self::Responses].into_iter().find(|phase| phase.as_str() == word)
    }
}

/// One rule, not yet validated. The action determines which other fields it needs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Spec {
    /// What the rule does.
    pub action: Action,
    /// The messages that a header rule applies to.
    pub on: Phase,
    /// The header that is written.
    pub header: Option<String>,
    /// The selected headers. A name that ends in `*` is a prefix.
    pub headers: Option<Vec<String>>,
    /// A regular expression.
    #[serde(rename = "match")]
    pub pattern: Option<String>,
    /// The text to write, with variables.
    pub value: Option<String>,
    /// The status code to map.
    pub code: Option<u16>,
    /// The Q.850 cause to map.
    pub cause: Option<u16>,
    /// The new status code.
    pub to_code: Option<u16>,
    /// The new Q.850 cause.
    pub to_cause: Option<u16>,
}
