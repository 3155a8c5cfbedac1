//! `[[user]]`: a SIP user, that is, one phone.

use super::{Extension, Location, Name, Numbering, Srtp};
use crate::digits::E164;
use primitives::secret::{Algorithm, Ha1};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A SIP user.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct User {
    /// Unique among users: the [login](User::login), followed by `@DOMAIN` in its account's SIP domain.
    pub name: Name,
    /// The provider's own identifier for this row.
    #[serde(default)]
    pub external_id: Option<Name>,
    /// The digest realm with which the password of a user in a SIP domain was hashed; `None` if the password was given
    /// as a hash.
    #[serde(default)]
    pub realm: Option<Name>,
    /// The owning account.
    pub account: Option<Name>,
    /// The password, hashed with the realm of its domain, or else [`crate::REALM`].
    pub ha1: Ha1,
    /// The digest algorithm used in challenges, and the weakest one accepted.
    #[serde(default)]
    pub digest: Algorithm,
    /// The user's caller ID.
    pub caller: Option<E164>,
    /// The routing plan for its calls; defaults to the account's plan.
    pub plan: Option<Name>,
    /// Limit on concurrent calls placed by the user; 0 is unlimited. Each node counts only the calls that it receives.
    #[serde(default = "channels")]
    pub channels: u32,
    /// Whether the user's audio is encrypted.
    #[serde(default)]
    pub srtp: Srtp,
    /// The user's extension within its account.
    #[serde(default)]
    pub extension: Option<Extension>,
    /// The user's dialling and number formats.
    #[serde(default)]
    pub numbering: Option<Box<Numbering>>,
    /// The address that is sent with the user's emergency calls, instead of that of its caller ID.
    #[serde(default)]
    pub location: Option<Arc<Location>>,
    /// How the user's calls are recorded.
    #[serde(default)]
    pub recording: Option<Box<super::Recording>>,
}

impl User {
    /// The default limit on a user's concurrent calls: more than one phone needs, but low enough to limit fraud with a
    /// stolen password.
    pub const CHANNELS: u32 = 10;

    /// The digest user name and the user part of the SIP address.
    #[must_use]
    pub fn login(&self) -> &str {
        split_user(&self.name).0
    }

    /// The SIP domain, if the name has one.
    #[must_use]
    pub fn domain(&self) -> Option<&str> {
        split_user(&self.name).1
    }
}

/// The default `channels` limit, for rows stored before this column existed.
const fn channels() -> u32 {
    User::CHANNELS
}

/// Splits a user's name into login and SIP domain.
pub fn split_user(name: &str) -> (&str, Option<&str>) {
    name.split_once('@').map_or((name, None), |(login, domain)| (login, Some(domain)))
}

/// Whether `text` is a lowercase host name that can be a SIP domain.
pub(crate) fn is_domain(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let has_labels = text.split('.').all(|label| !label.is_empty() && label.bytes().all(is_plain));
    has_labels && text.len() <= 128 && text.contains(char::is_alphabetic)
}

/// Whether `text` is a valid user name with a SIP domain.
pub fn is_domain_user(text: &str) -> bool {
    matches!(split_user(text), (login, Some(domain)) if super::is_name(login) && is_domain(domain))
}
