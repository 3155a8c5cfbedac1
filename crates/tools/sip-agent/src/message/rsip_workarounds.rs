//! Valid SIP that `rsip` 0.4 rejects or misreads.
//!
//! Each function replaces only the unsupported element, so `rsip` still checks everything around it. Scripts see the
//! original text.

use std::net::Ipv6Addr;

/// A message with a request line that `rsip` supports.
pub(super) fn message(text: &str) -> String {
    match text.splitn(3, ' ').collect::<Vec<_>>()[..] {
        [name, target, rest] if !name.starts_with("SIP/") => format!("{} {} {rest}", method(name), uri(target)),
        _ => text.to_owned(),
    }
}

/// `rsip` has no extension methods.
pub(super) fn method(name: &str) -> &str {
    let is_word = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_uppercase());
    if is_word && name.parse::<rsip::Method>().is_err() { "INFO" } else { name }
}

/// `rsip` spells the algorithms of RFC 8760 without hyphens.
pub(super) fn challenge(value: &str) -> String {
    value.replace("algorithm=SHA-256", "algorithm=SHA256").replace("algorithm=SHA-512-256", "algorithm=SHA512")
}

/// `rsip` reads only one value of a comma-separated list.
pub(super) fn list(value: &str) -> Vec<String> {
    let mut is_in_uri = false;
    let is_separator = |sign| {
        is_in_uri = sign == '<' || is_in_uri && sign != '>';
        sign == ',' && !is_in_uri
    };
    unquoted(value).split(is_separator).map(|item| item.trim().to_owned()).collect()
}

/// A Via has the same gaps in its host and parameters as a URI.
pub(super) fn via(value: &str) -> String {
    let (protocol, rest) = value.split_once(' ').unwrap_or((value, ""));
    format!("{protocol} {}", host_and_parameters(rest))
}

/// The value of From, To or Contact.
pub(super) fn address(value: &str) -> String {
    let value = unquoted(value);
    match value.split_once('<').and_then(|(name, rest)| Some((name, rest.split_once('>')?))) {
        // `rsip` takes the headers of a URI for a part of its port.
        Some((name, (inner, rest))) => format!("{name}<{}>{rest}", uri(inner.split('?').next().unwrap_or(inner))),
        None => uri(&value),
    }
}

/// `rsip` has no `tel:` and `urn:` schemes, and takes a user with a dot for a host.
fn uri(text: &str) -> String {
    if let Some(opaque) = text.strip_prefix("tel:").or_else(|| text.strip_prefix("urn:")) {
        return format!("sip:{}", host_and_parameters(&opaque.replace(':', "-")));
    }
    match text.split_once('@') {
        Some((user, rest)) => format!("{}@{}", user.replace('.', "%2E"), host_and_parameters(rest)),
        None => host_and_parameters(text),
    }
}

/// `rsip` has no IPv6 references, and allows only tokens where RFC 3261 §25.1 allows `paramchar`.
fn host_and_parameters(text: &str) -> String {
    let (host, parameters) = text.split_at(text.find(';').unwrap_or(text.len()));
    let ipv6 = host.split(['[', ']']).nth(1).filter(|address| address.parse::<Ipv6Addr>().is_ok());
    let host = ipv6.map_or_else(|| host.to_owned(), |address| host.replace(&format!("[{address}]"), "ipv6.invalid"));
    host + &parameters.replace(['[', ']', '/', ':', '&', '$', '(', ')'], "-")
}

/// `rsip` has no quoted strings: it rejects them in parameters, and looks for the URI inside a display name.
fn unquoted(value: &str) -> String {
    let mut text = value.replace(r"\\", r"\_").replace(r#"\""#, r"\_");
    while let [before, _, after] = text.splitn(3, '"').collect::<Vec<_>>()[..] {
        text = format!("{before}quoted{after}");
    }
    text
}
