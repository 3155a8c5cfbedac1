//! `[[user]]`: a SIP user, that is, one phone.

use super::{Extension, Name, Numbering, Srtp};
use crate::digits::E164;
use secret::{Algorithm, Ha1};
use serde::{Deserialize, Serialize};

/// A SIP user.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct User {
    /// The name, unique among users. It is also the digest username and the user part of the AoR.
    pub name: Name,
    /// The owning account.
    pub account: Option<Name>,
    /// The password, hashed with [`crate::REALM`].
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
    /// Whether its audio is encrypted.
    #[serde(default)]
    pub srtp: Srtp,
    /// Its extension within the account.
    #[serde(default)]
    pub extension: Option<Extension>,
    /// Its dialling and number formats.
    #[serde(default)]
    pub numbering: Option<Box<Numbering>>,
}

impl User {
    /// The default limit: more than one phone needs, but low enough to limit fraud with a stolen password.
    pub const CHANNELS: u32 = 10;
}

/// The default for rows stored before this column existed.
const fn channels() -> u32 {
    User::CHANNELS
}
