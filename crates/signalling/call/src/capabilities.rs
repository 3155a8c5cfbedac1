//! The SIP methods and extensions that calls support, as listed in Allow and Supported.

use schema::{Referral, Trunk};
use sip::{Message, Name};
use std::sync::Arc;

/// Option tags that work end to end through the B2BUA, so the two sides may negotiate them (RFC 3261 §19.2).
pub(crate) const TRANSPARENT_OPTIONS: [&str; 8] =
    ["100rel", "norefersub", "histinfo", "precondition", "from-change", "resource-priority", "answermode", "privacy"];

/// Our Supported header: session timers (RFC 4028) and attended transfer (RFC 3891).
pub(crate) const SUPPORTED: &str = "timer, replaces";

/// Our Allow header.
pub(crate) const ALLOW: &str = "INVITE, ACK, CANCEL, BYE, OPTIONS, PRACK, UPDATE, INFO, MESSAGE, NOTIFY, REFER";

/// Our Allow header for a party. A peer that sees no REFER in it, such as Microsoft Teams, performs transfers itself.
pub(crate) fn allow(trunk: Option<&Arc<Trunk>>) -> &'static str {
    let refuses = trunk.is_some_and(|trunk| trunk.refer == Referral::Refuse);
    if refuses { ALLOW.trim_end_matches(", REFER") } else { ALLOW }
}

/// The option tags that the INVITE requires and we do not support, for a 420 response (RFC 3261 §8.2.2.3).
pub(crate) fn unsupported(invite: &Message) -> Option<String> {
    let known = |tag: &str| {
        ["timer", "replaces"].iter().any(|own| own.eq_ignore_ascii_case(tag))
            || TRANSPARENT_OPTIONS.iter().any(|own| own.eq_ignore_ascii_case(tag))
    };
    let unknown: Vec<&str> = invite.values(Name::Require).filter(|tag| !known(tag)).collect();
    (!unknown.is_empty()).then(|| unknown.join(", "))
}
