//! A rule as it is written and stored. Field names are the configuration keys.

use serde::{Deserialize, Serialize};

/// What a rule does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// Removes all optional headers except the listed ones.
    Allow,
    /// Removes headers, a part of an address, SDP lines, body parts or a kind of media.
    #[default]
    Remove,
    /// Adds a header line, an SDP line or a body part.
    Add,
    /// Replaces all values of its target with one, or adds it.
    Set,
    /// Replaces the matching text in its target's values.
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

/// The messages that a rule applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MessagePhase {
    /// The INVITE that starts the call.
    #[default]
    Invite,
    /// The responses to that INVITE, except 100 Trying.
    Responses,
    /// Every message of the call that is sent to the trunk.
    Sent,
    /// Every message of the call that is received from the trunk.
    Received,
    /// Our REGISTER to the trunk.
    Register,
    /// Our OPTIONS ping to the trunk's gateways.
    Options,
}

impl MessagePhase {
    /// The configuration keywords, in the order of the variants.
    pub const WORDS: &'static [&'static str] = &["invite", "responses", "sent", "received", "register", "options"];

    /// The configuration keyword.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        Self::WORDS[self as usize]
    }

    /// Parses a configuration keyword.
    #[must_use]
    pub fn of_word(word: &str) -> Option<Self> {
        let all = [Self::Invite, Self::Responses, Self::Sent, Self::Received, Self::Register, Self::Options];
        all.into_iter().find(|phase| phase.as_str() == word)
    }

    pub(crate) const fn is_whole_call(self) -> bool {
        matches!(self, Self::Sent | Self::Received)
    }

    /// Whether the message is a request of ours outside any call.
    pub(crate) const fn is_probe(self) -> bool {
        matches!(self, Self::Register | Self::Options)
    }
}

/// One rule, not yet validated. The action determines which other fields it needs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RuleSpec {
    /// What the rule does.
    pub action: Action,
    /// The messages that a rule applies to.
    pub on: MessagePhase,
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
    /// The methods whose requests and responses the rule is limited to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub methods: Option<Vec<String>>,
    /// The part of an address that is changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// A regular expression that the address's user must match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_user: Option<String>,
    /// The start of the SDP lines that are changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sdp: Option<String>,
    /// The SDP section of those lines or, without them, the kind of media that is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub media: Option<String>,
    /// The media type of the body parts that are changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
}
