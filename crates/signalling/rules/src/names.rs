//! Header names in rules, and the headers that rules may not touch.

/// The headers that transactions, dialogs, session timers and bodies depend on. Rules may read them, but not change them.
const PROTECTED: [&str; 25] = [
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

/// The headers of digest authentication, which rules may neither change nor read.
const SECRET: [&str; 5] =
    ["Authorization", "Proxy-Authorization", "WWW-Authenticate", "Proxy-Authenticate", "Authentication-Info"];

/// The headers that an allow-list need not name, because a call that loses one by oversight discloses a withheld
/// number, or loses its signature, its emergency location or its cause.
const ALWAYS_ALLOWED: [&str; 7] =
    ["P-Asserted-Identity", "Privacy", "Identity", "Date", "Geolocation", "Geolocation-Routing", "Reason"];

fn is_in(list: &[&str], name: &str) -> bool {
    list.iter().any(|listed| listed.eq_ignore_ascii_case(name))
}

pub(crate) fn is_protected(name: &str) -> bool {
    is_in(&PROTECTED, name) || is_secret(name)
}

pub(crate) fn is_secret(name: &str) -> bool {
    is_in(&SECRET, name)
}

pub(crate) fn is_always_allowed(name: &str) -> bool {
    is_in(&ALWAYS_ALLOWED, name)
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
    list.iter().any(|entry| match entry.strip_suffix('*') {
        Some(prefix) => name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix)),
        None => entry.eq_ignore_ascii_case(name),
    })
}
