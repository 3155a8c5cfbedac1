//! `[[number]]`: DIDs. `[[ported]]`: numbers ported to another network.

use super::{Location, Name};
use crate::digits::{E164, serde_by_text};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// Maximum length of a chain of DIDs that forward to each other.
pub const MAX_CHAIN: usize = 8;

/// Where calls to a DID are routed.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum Destination {
    /// To a trunk: its registered contacts, or else its gateways.
    Trunk(Name),
    /// To the contacts of a SIP user.
    User(Name),
    /// As if this number had been called.
    Number(E164),
    /// Through a routing plan.
    Plan(Name),
    /// To an announcement, which answers the call and ends it when it is over.
    Announcement(Name),
    /// To a WebSocket service, which exchanges audio with the caller.
    Stream(Name),
    /// To the members of a ring group.
    Group(Name),
    /// To a voice menu.
    Menu(Name),
}

/// The text is not a valid destination.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "a destination is `trunk:NAME`, `user:NAME`, `number:+…`, `plan:NAME`, `group:NAME`, `menu:NAME`, \
     `announcement:NAME` or `stream:NAME`"
)]
pub struct BadDestination;

impl FromStr for Destination {
    type Err = BadDestination;

    fn from_str(text: &str) -> Result<Self, BadDestination> {
        match text.split_once(':') {
            Some((_, "")) | None => Err(BadDestination),
            Some(("trunk", name)) => Ok(Self::Trunk(name.into())),
            Some(("user", name)) => Ok(Self::User(name.into())),
            Some(("plan", name)) => Ok(Self::Plan(name.into())),
            Some(("announcement", name)) => Ok(Self::Announcement(name.into())),
            Some(("stream", name)) => Ok(Self::Stream(name.into())),
            Some(("group", name)) => Ok(Self::Group(name.into())),
            Some(("menu", name)) => Ok(Self::Menu(name.into())),
            Some(("number", number)) => number.parse().map(Self::Number).map_err(|_| BadDestination),
            Some(_) => Err(BadDestination),
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Trunk(name) => write!(f, "trunk:{name}"),
            Self::User(name) => write!(f, "user:{name}"),
            Self::Number(number) => write!(f, "number:{number}"),
            Self::Announcement(name) => write!(f, "announcement:{name}"),
            Self::Stream(name) => write!(f, "stream:{name}"),
            Self::Group(name) => write!(f, "group:{name}"),
            Self::Menu(name) => write!(f, "menu:{name}"),
            Self::Plan(name) => write!(f, "plan:{name}"),
        }
    }
}

serde_by_text!(Destination, "a destination");

/// A DID.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Number {
    /// The primary key.
    pub number: E164,
    /// The provider's own identifier for this row.
    #[serde(default)]
    pub external_id: Option<Name>,
    /// The owning account.
    pub account: Option<Name>,
    /// The destination of calls to this DID.
    pub to: Destination,
    /// Fallback if `to` is unreachable or does not answer within `ring_seconds`, unless `by_reason` has a more specific
    /// one.
    pub on_failure: Option<Destination>,
    /// Fallbacks by failure reason.
    #[serde(default)]
    pub by_reason: Option<Box<ByReason>>,
    /// How long `to` may ring.
    pub ring_seconds: Option<u32>,
    /// The caller's address as free text, which is not sent with calls.
    pub emergency_address: Option<String>,
    /// The address that is sent with emergency calls from this number.
    #[serde(default)]
    pub location: Option<Arc<Location>>,
    /// How calls to this DID are recorded.
    #[serde(default)]
    pub recording: Option<Box<super::Recording>>,
}

impl Number {
    /// The DID's destination and its fallback destinations, each with its configuration key.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        let by_reason = self.by_reason.as_deref();
        let all = [
            ("to", Some(&self.to)),
            ("on_failure", self.on_failure.as_ref()),
            ("on_busy", by_reason.and_then(|by| by.busy.as_ref())),
            ("on_no_answer", by_reason.and_then(|by| by.no_answer.as_ref())),
            ("on_unreachable", by_reason.and_then(|by| by.unreachable.as_ref())),
        ];
        all.into_iter().filter_map(|(key, to)| Some((key, to?)))
    }
}

/// Fallback destinations by the reason that `to` failed. Few DIDs have any.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ByReason {
    /// When `to` is busy, or declines.
    pub busy: Option<Destination>,
    /// When `to` rings without answer.
    pub no_answer: Option<Destination>,
    /// When `to` is unregistered or unreachable.
    pub unreachable: Option<Destination>,
}

/// A ported number, whose calls are routed by its LRN.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ported {
    /// The dialled number; the primary key.
    pub number: E164,
    /// The routing number (LRN, RFC 4694 `rn`).
    pub lrn: E164,
}
