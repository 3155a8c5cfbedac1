//! Bans of source addresses and users.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The active bans. Every node holds all of them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Bans {
    /// Sorted by subject.
    pub bans: Vec<Ban>,
    /// Whether more bans follow.
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// One ban.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Ban {
    /// An IPv4 address, an IPv6 network such as `2001:db8::/64`, or a user such as `user:alice`.
    pub subject: String,
    /// `guessing` (too many wrong passwords) or `scanning` (many requests, and no successful authentication).
    #[schemars(extend("enum" = ["guessing", "scanning"]))]
    pub reason: String,
    /// When it ends.
    pub expires: String,
}
