//! User-facing descriptions of expected node.toml values. Only addresses and numbers are echoed, since other values may
//! be secrets.

use std::net::IpAddr;
use toml::de::DeValue;

/// Placeholder for the section's usual port.
pub(super) const PORT_PLACEHOLDER: &str = "<port>";

/// The port used in a section's examples.
pub(super) fn usual_port(section: &str) -> &'static str {
    match section {
        "cluster" => "7060",
        "http" => "8060",
        _ => "5060",
    }
}

/// A kind of value with its article.
pub(super) const fn article(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a text",
        DeValue::Integer(_) => "a number",
        DeValue::Float(_) => "a floating-point number",
        DeValue::Boolean(_) => "true or false",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "a list",
        DeValue::Table(_) => "a table",
    }
}

/// Whether the expected type comes from a library and has its own error wording.
pub(super) fn is_of_library(wanted: &str) -> bool {
    matches!(wanted, "socket address" | "IP address" | "IPv4 address" | "IPv6 address")
}

/// Explains why a value does not match the expected type.
pub(super) fn unfit(value: &DeValue<'_>, wanted: &str) -> String {
    match (wanted, value) {
        ("socket address", DeValue::String(text)) => socket(text.trim()),
        ("IP address" | "IPv4 address" | "IPv6 address", DeValue::String(text)) => ip(text.trim()),
        ("u8", DeValue::Integer(number)) => format!("{number} is out of range; write 0 to {}", u8::MAX),
        ("u16", DeValue::Integer(number)) => format!("{number} is out of range; write 0 to {}", u16::MAX),
        ("u32" | "u64" | "usize", DeValue::Integer(number)) => {
            let hint = if number.as_str().starts_with('-') { "write 0 or more" } else { "write a smaller one" };
            format!("{number} is out of range; {hint}")
        }
        ("an array of length 2", DeValue::Array(items)) if items.len() != 2 => {
            format!("the list has {} values; write the first and the last, such as [20000, 29999]", items.len())
        }
        _ => format!("it is {}; write {}", article(value), form(wanted)),
    }
}

/// Describes how to write the type that serde calls `wanted`.
fn form(wanted: &str) -> String {
    let form = match wanted {
        "socket address" => "address and port in quotes, such as \"192.0.2.11:<port>\"",
        "IP address" | "IPv4 address" | "IPv6 address" => "an IP address in quotes, such as \"192.0.2.11\"",
        "u8" | "u16" | "u32" | "u64" | "usize" => "a whole number without quotes",
        "f64" => "a number without quotes",
        "a boolean" => "true or false, without quotes",
        "a string" | "path string" => "a quoted string",
        "a sequence" => "one value in quotes, or a list of them: [\"…\", \"…\"]",
        "an array of length 2" => "the first and the last, such as [20000, 29999]",
        wanted if wanted.starts_with("struct ") || wanted == "a map" => "a table: { key = … }",
        wanted => wanted,
    };
    form.to_owned()
}

/// Explains why text is not an address and port.
fn socket(text: &str) -> String {
    let example = format!("\"192.0.2.11:{PORT_PLACEHOLDER}\"");
    if text.is_empty() {
        return format!("it is empty; write address and port, such as {example}");
    }
    if let Some((scheme, _)) = text.split_once("://").or_else(|| text.split_once("sip:")) {
        let what = if scheme.is_empty() { "a SIP address" } else { "a URL" };
        return format!("{text:?} is {what}; write IP address and port alone, such as {example}");
    }
    match text.parse::<IpAddr>() {
        Ok(IpAddr::V4(_)) => return format!("{text:?} has no port; write \"{text}:{PORT_PLACEHOLDER}\""),
        Ok(IpAddr::V6(_)) => {
            return format!(
                "{text:?} is an IPv6 address without its port; write it in brackets, such as \"[2001:db8::1]:{PORT_PLACEHOLDER}\""
            );
        }
        Err(_) => {}
    }
    let (host, port) = text.rsplit_once(':').unwrap_or((text, PORT_PLACEHOLDER));
    let bare = host.trim_matches(['[', ']']);
    match bare.parse::<IpAddr>() {
        Ok(_) => format!("there is no port {port}; write 1 to {}", u16::MAX),
        Err(_) if host.is_empty() => {
            format!("{text:?} has no address; write one of this machine before the port, such as \"127.0.0.1{text}\"")
        }
        // Forms that other programs accept as addresses.
        Err(_) => match bare {
            "localhost" => format!("host names are not resolved here; write \"127.0.0.1:{port}\""),
            "*" => format!("`*` is not an address; write \"0.0.0.0:{port}\" for all interfaces"),
            _ => no_address(bare, &example),
        },
    }
}

/// Explains why text is not an IP address.
fn ip(text: &str) -> String {
    let example = "\"192.0.2.11\"";
    let host = text.rsplit_once(':').map_or(text, |(host, _)| host).trim_matches(['[', ']']);
    match () {
        () if text.is_empty() => format!("it is empty; write an IP address, such as {example}"),
        () if text.contains('/') => format!("{text:?} is a network; write one address, such as {example}"),
        () if host != text && host.parse::<IpAddr>().is_ok() => format!("{text:?} has a port; write \"{host}\""),
        () => no_address(text, example),
    }
}

fn no_address(host: &str, example: &str) -> String {
    if host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return format!("{host:?} is not an IP address; write four numbers from 0 to 255, such as {example}");
    }
    format!("{host:?} is a host name, which is not resolved here; write the IP address, such as {example}")
}
