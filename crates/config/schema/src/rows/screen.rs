//! `[[screen]]`: blocklists for called and calling numbers, and the emergency numbers. Every screen applies to every
//! call.

use super::Name;
use crate::country::Country;
use crate::digits::{E164, Prefix};
use serde::{Deserialize, Serialize};

/// A set of call screening rules.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Screen {
    /// The name, unique among screens.
    pub name: Name,
    /// The provider's own identifier for this row.
    #[serde(default)]
    pub external_id: Option<Name>,
    /// Blocked prefixes of called numbers.
    pub block_called: Vec<Prefix>,
    /// Blocked prefixes of calling numbers.
    pub block_caller: Vec<Prefix>,
    /// Whether calling numbers that no numbering plan allows are blocked.
    #[serde(default)]
    pub block_invalid_callers: bool,
    /// Where a blocked caller can object. With it, blocked callers get 603 instead of 403.
    #[serde(default)]
    pub redress: Option<Box<Redress>>,
    /// Numbers routed to emergency services regardless of the plan. The first also serves `urn:service:sos`.
    pub emergency: Vec<Emergency>,
}

/// The contacts in the Reason header of `603 Network Blocked` (ATIS-1000099). At least one is set, and none contains a
/// character that is special in that header.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Redress {
    /// An HTTPS URL.
    pub url: Option<Name>,
    /// A phone number.
    pub tel: Option<E164>,
    /// An email address.
    pub email: Option<Name>,
}

/// An emergency number and the trunks that serve it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Emergency {
    /// The number as dialled, such as `112`.
    pub number: Prefix,
    /// The trunks, in the order in which they are tried.
    pub trunks: Vec<Name>,
    /// The country of the callers served; `None` is all countries.
    #[serde(default)]
    pub country: Option<Country>,
    /// Whether this is a test number, such as 933, which reaches no emergency service.
    #[serde(default)]
    pub test: bool,
    /// For how many minutes after an emergency call the calls to its caller pass blocks and limits.
    #[serde(default = "callback_minutes")]
    pub callback_minutes: u32,
}

impl Emergency {
    /// The default of `callback_minutes`.
    pub const CALLBACK_MINUTES: u32 = 60;
}

/// The default `callback_minutes`, for rows stored before this column existed.
const fn callback_minutes() -> u32 {
    Emergency::CALLBACK_MINUTES
}
