//! Phones that download their configuration.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What setup links are created for.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetupQuery {
    /// The name of the device, such as `desk`. Without it, the user's own password is replaced and all devices are
    /// removed.
    pub device: Option<String>,
}

/// A SIP user's new setup links. Each link reveals the password.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SetupLinks {
    /// The new password, for phones that are configured manually.
    pub password: String,
    /// One link per template. They are not shown again, and work until the password changes.
    pub links: Vec<SetupLink>,
    /// What weakens the links or the phone's failover, and how to fix it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Where one kind of phone downloads its configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SetupLink {
    /// The template's name, such as `linphone.xml`.
    pub template: String,
    /// The URL for the phone, which is also the text of its QR code. Its path works on every node.
    pub url: String,
}

/// The result of asking a user's phones to download their configuration again.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Resynced {
    /// The number of phones that accepted the NOTIFY.
    pub phones: usize,
}
