//! Header names and media types in rules, and those that rules may not touch.

use crate::spec::MessagePhase;

/// The name by which a rule with `part` selects the Request-URI.
pub(crate) const REQUEST_URI: &str = "Request-URI";
pub(crate) const SDP_CONTENT_TYPE: &str = "application/sdp";

/// The headers that transactions, dialogs, session timers and bodies depend on. Rules may read them, but not change
/// them.
const PROTECTED_HEADERS: [&str; 25] = [
    "Via",
    "From",
    "To",
    "Call-ID",
    "CSeq",
    "Contact",
    "Max-Forwards",
    "Route",
    "Record-Route",
    "Content-Length",
    "Content-Type",
    "Content-Encoding",
    "Content-Disposition",
    "MIME-Version",
    "Allow",
    "Supported",
    "Unsupported",
    "Require",
    "Proxy-Require",
    "RSeq",
    "RAck",
    "Replaces",
    "Session-Expires",
    "Min-SE",
    "Retry-After",
];

/// The further headers that transfers, subscriptions, INFO packages and registrations depend on.
const HEADERS_PROTECTED_BEYOND_SETUP: [&str; 7] =
    ["Refer-To", "Refer-Sub", "Event", "Subscription-State", "Info-Package", "Expires", "Min-Expires"];

/// The protected headers on which nothing depends in REGISTER and OPTIONS. Bulk registration needs them (RFC 6140
/// §5.1).
const CAPABILITY_HEADERS: [&str; 4] = ["Allow", "Supported", "Require", "Proxy-Require"];

/// The headers of digest authentication, which rules may neither change nor read.
const AUTH_HEADERS: [&str; 5] =
    ["Authorization", "Proxy-Authorization", "WWW-Authenticate", "Proxy-Authenticate", "Authentication-Info"];

/// The headers that an allow-list need not name, because a call that loses one by oversight discloses a withheld
/// number, or loses its signature, its emergency location or its cause.
const ALWAYS_ALLOWED_HEADERS: [&str; 7] =
    ["P-Asserted-Identity", "Privacy", "Identity", "Date", "Geolocation", "Geolocation-Routing", "Reason"];

pub(crate) fn is_in(list: &[&str], name: &str) -> bool {
    list.iter().any(|listed| listed.eq_ignore_ascii_case(name))
}

/// Whether rules for these messages must leave a header's lines alone.
pub(crate) fn is_protected(name: &str, on: MessagePhase) -> bool {
    if on.is_probe() && is_in(&CAPABILITY_HEADERS, name) {
        return false;
    }
    let is_setup = matches!(on, MessagePhase::Invite | MessagePhase::Responses);
    is_in(&PROTECTED_HEADERS, name) || is_secret(name) || !is_setup && is_in(&HEADERS_PROTECTED_BEYOND_SETUP, name)
}

/// Whether a body describes the media, or the result of a transfer (RFC 3515 §2.4.5).
pub(crate) fn is_protected_body(media_type: &str) -> bool {
    is_in(&[SDP_CONTENT_TYPE, "message/sipfrag"], media_type)
}

/// Whether a media type or prefix selects a body part. An emergency location goes only if it is named in full.
pub(crate) fn selects_body(entry: &str, media_type: &str) -> bool {
    let is_spared = is_protected_body(media_type) || media_type.eq_ignore_ascii_case("application/pidf+xml");
    is_selected(entry, media_type) && !(is_spared && entry.ends_with('*'))
}

pub(crate) fn is_secret(name: &str) -> bool {
    is_in(&AUTH_HEADERS, name)
}

pub(crate) fn is_always_allowed(name: &str) -> bool {
    is_in(&ALWAYS_ALLOWED_HEADERS, name)
}

/// Whether `text` is a header's full name. A single letter is a compact form (RFC 3261 §7.3.3), which could stand for
/// a protected header.
pub(crate) fn is_name(text: &str) -> bool {
    (2..=64).contains(&text.len()) && is_name_part(text)
}

pub(crate) fn is_name_part(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.'))
}

/// Whether one of the names or prefixes in `list` selects the header `name`.
pub(crate) fn selects(list: &[String], name: &str) -> bool {
    list.iter().any(|entry| is_selected(entry, name))
}

/// Whether `name` is `entry`, or begins with it if that ends in `*`.
pub(crate) fn is_selected(entry: &str, name: &str) -> bool {
    match entry.strip_suffix('*') {
        Some(prefix) => name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix)),
        None => entry.eq_ignore_ascii_case(name),
    }
}
