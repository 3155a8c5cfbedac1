//! API tokens that are managed at run time.

use crate::Role;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to create a token.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// Its name in the audit trail: up to 64 letters, digits and `-_.@`, starting with a letter or digit.
    pub name: String,
    /// What it may do.
    pub role: Role,
    /// Limits it to the data of this account. Required for the role `customer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// When it stops working: an RFC 3339 time, a date (midnight UTC), or a duration such as `12h` or `90d`. Never, if
    /// absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
}

/// A new token with its secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CreatedToken {
    /// The secret, to send as `Authorization: Bearer …`. It is not stored and cannot be shown again.
    pub token: String,
    /// The token as it is listed.
    #[serde(flatten)]
    pub info: Token,
    /// What the administrator should check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A token, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// Its name.
    pub name: String,
    /// `viewer`, `operator`, `commercial`, `admin` or `customer`; `join` for a join token.
    pub role: String,
    /// The account to which it is limited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// `active`, `expired` or `revoked`.
    pub state: String,
    /// When it was created (RFC 3339).
    #[schemars(extend("format" = "date-time"))]
    pub created: String,
    /// The token that created it; empty if there was none.
    pub created_by: String,
    /// When it stops working (RFC 3339); absent if never.
    #[schemars(extend("format" = "date-time"))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// When it was revoked, or its account deleted (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub revoked: Option<String>,
    /// The token that revoked it or deleted its account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_by: Option<String>,
}

/// A page of tokens. Those of node.toml are not listed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Tokens {
    /// Sorted by name.
    pub tokens: Vec<Token>,
    /// There are more than these.
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}
