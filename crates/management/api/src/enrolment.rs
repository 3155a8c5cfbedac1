//! Join tokens, and what a new host gets for one.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to create a join token.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewJoinToken {
    /// How long it works, such as `30m`, up to `7d`. One hour, if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
}

/// A token with which any number of hosts can join until it expires.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CreatedJoinToken {
    /// The argument of `tandem join`. It cannot be shown again.
    pub token: String,
    /// Its name among the API tokens, by which it is revoked.
    pub name: String,
    /// When it stops working (RFC 3339).
    #[schemars(extend("format" = "date-time"))]
    pub expires: String,
}

/// The request of `tandem join`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EnrolmentRequest {
    /// The secret within the join token.
    pub secret: String,
    /// The new node's name.
    pub name: String,
    /// The host and port at which the other nodes will reach it.
    pub address: String,
    /// The host accepts TCP connections there during this request, and is refused if the node cannot open one.
    #[serde(default)]
    pub is_listening: bool,
}

/// What all nodes of a cluster share.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Enrolment {
    /// The trusted CA certificates, as PEM.
    pub ca: String,
    /// The CA's private key, as PEM.
    pub ca_key: String,
    /// The contents of the key file; absent if secrets are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets_key: Option<String>,
    /// The host and port of each member.
    pub members: Vec<String>,
}
