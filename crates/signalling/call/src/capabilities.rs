//! The SIP methods and extensions that calls support, as listed in Allow and Supported.

use schema::{Referral, Trunk};
use std::sync::Arc;

/// Option tags that work end to end through the B2BUA, so the two sides may negotiate them (RFC 3261 §19.2).
pub(crate) const END_TO_END_OPTION_TAGS: [&str; 8] =
    ["100rel", "norefersub", "histinfo", "precondition", "from-change", "resource-priority", "answermode", "privacy"];

/// Our Supported header: session timers (RFC 4028), attended transfer (RFC 3891) and Join (RFC 3911).
pub(crate) const SUPPORTED_HEADER_VALUE: &str = "timer, replaces, join";

/// Our Allow header.
pub(crate) const ALLOW_HEADER_VALUE: &str =
    "INVITE, ACK, CANCEL, BYE, OPTIONS, PRACK, UPDATE, INFO, MESSAGE, NOTIFY, REFER";

/// Our Allow header for a party. A peer that sees no REFER in it, such as Microsoft Teams, performs transfers itself.
pub(crate) fn allow_header(trunk: Option<&Arc<Trunk>>) -> &'static str {
    let refuses = trunk.is_some_and(|trunk| trunk.refer == Referral::Refuse);
    if refuses { ALLOW_HEADER_VALUE.trim_end_matches(", REFER") } else { ALLOW_HEADER_VALUE }
}
/// The reason phrase of a 603 for a call that a network has blocked (ATIS-1000099).
pub(crate) const NETWORK_BLOCKED_PHRASE: &[u8] = b"Network Blocked";
