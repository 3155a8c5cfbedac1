//! The logins of the console and the portal.

use crate::Role;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to create a login.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLogin {
    /// Up to 64 lower-case letters, digits and `-_.@`, starting with a letter or digit.
    pub name: String,
    /// What it may do.
    pub role: Role,
    /// The customer's account. Required for the role `customer`, and not allowed for others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
}

/// A one-time link with which a user chooses a password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invitation {
    /// The name of the login.
    pub name: String,
    /// The path and query of the link, to append to the address of any node. It cannot be shown again. Empty if the
    /// link was mailed to a customer's colleague.
    pub path: String,
    /// The whole link, for a customer, if the portal's URL is configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// When the link stops working (RFC 3339).
    #[schemars(extend("format" = "date-time"))]
    pub expires: String,
}

/// A login, without its credentials.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Login {
    /// Its name.
    pub name: String,
    /// `viewer`, `operator`, `commercial`, `admin` or `customer`.
    pub role: String,
    /// The customer's account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// `active`; `invited` until the user has chosen a password; `expired` if the invitation has expired unused.
    pub state: String,
    /// Whether it has a second factor.
    pub totp: bool,
    /// Whether its user signs in at the identity provider instead of with a password.
    #[serde(default)]
    pub sso: bool,
    /// When its last session started (RFC 3339).
    #[schemars(extend("format" = "date-time"))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_login: Option<String>,
}

/// A page of logins.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Logins {
    /// Sorted by name.
    pub logins: Vec<Login>,
    /// There are more than these.
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The rules for all logins.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginPolicy {
    /// The roles whose password logins must set up a second factor before they can do anything else.
    pub second_factor: Vec<Role>,
}
