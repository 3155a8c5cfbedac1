//! The sources whose requests fail authentication.

use crate::Missing;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The sources that failed authentication in the last 24 hours.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Rejections {
    /// The most recent first.
    pub rejections: Vec<RejectedSource>,
    /// Whether there are more than the limit.
    #[serde(default)]
    pub more: bool,
    /// Nodes that did not respond. Their rejections are missing.
    #[serde(default)]
    pub missing: Vec<Missing>,
}

/// The rejected requests that share an address, a method, a reason and a claimed identity.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RejectedSource {
    /// The source IP address.
    pub address: String,
    /// The SIP method.
    pub method: String,
    /// Why the requests were rejected.
    #[schemars(extend("enum" = [
        "unknown_source", "no_credentials", "unknown_user", "wrong_password", "wrong_address", "wrong_prefix",
        "banned"
    ]))]
    pub reason: String,
    /// The user name; absent if it does not exist, because it could then be a mistyped password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The trunk with that user name or address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trunk: Option<String>,
    /// The account of that trunk or user, or else the one whose DID is the caller ID. Any sender can claim it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The caller ID of the last request, if it is a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
    /// The number of requests.
    pub count: u64,
    /// When the first one was received.
    #[schemars(extend("format" = "date-time"))]
    pub first: String,
    /// When the last one was received.
    #[schemars(extend("format" = "date-time"))]
    pub last: String,
    /// The address is banned, so its further requests are dropped without being counted here.
    #[serde(default)]
    pub banned: bool,
}
