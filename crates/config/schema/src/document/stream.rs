//! Reads streams.

use super::fields::Fields;
use super::value::{Problem, Read, Value, destination, list, name, text, whole, words};
use crate::row::Row;
use crate::rows::{Name, Stream, split_host_port};
use std::collections::BTreeSet;

/// The longest URL, in bytes.
const LONGEST_URL: usize = 1024;

pub(super) fn stream(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let (row_name, url) = (fields.need("name", name), fields.need("url", url));
    let password = fields.get("password", password);
    let parameters = fields.get("parameters", |value| list(value, parameter)).unwrap_or_default();
    let mut names = BTreeSet::new();
    if let Some((name, _)) = parameters.iter().find(|(name, _)| !names.insert(name.clone())) {
        fields.wrong("parameters", &format!("the parameter {name:?} is listed twice"), "remove one");
    }
    let seconds = fields.get("reconnect_seconds", |value| whole(value, 1..=300));
    let row = Stream {
        password,
        parameters,
        reconnect_seconds: seconds.unwrap_or(Stream::RECONNECT_SECONDS),
        on_disconnect: fields.get("on_disconnect", destination),
        name: row_name?,
        url: url?,
    };
    Some(Row::Stream(row.into()))
}

fn problem<T>(value: &Value<'_>, what: &str, hint: &str) -> Read<T> {
    Err(Problem { span: value.span(), what: what.into(), hint: hint.into() })
}

/// Reads a WebSocket URL (RFC 6455 §3). The error message never quotes it, because its query may hold a key.
fn url(value: &Value<'_>) -> Read<Name> {
    let url = text(value)?;
    let rest = url.strip_prefix("wss://").or_else(|| url.strip_prefix("ws://")).unwrap_or_default();
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    if authority.contains('@') {
        return problem(value, "the URL contains credentials", "write the key as `password`");
    }
    let is_allowed = |sign: u8| sign.is_ascii_graphic() && !b"\"#<>\\^`{|}".contains(&sign);
    if split_host_port(authority).is_none() || url.len() > LONGEST_URL || !url.bytes().all(is_allowed) {
        return problem(value, "the value is not a WebSocket URL", "write for example \"wss://agent.example/calls\"");
    }
    Ok(url.into())
}

/// Reads a key that fits into an HTTP header.
fn password(value: &Value<'_>) -> Read<Name> {
    let password = text(value)?;
    if password.is_empty() || !password.bytes().all(|sign| sign.is_ascii_graphic()) {
        return problem(value, "the password cannot be sent in an HTTP header", "use ASCII characters without spaces");
    }
    Ok(password.into())
}

fn parameter(value: &Value<'_>) -> Read<(Name, Name)> {
    let pair = words(value)?;
    let Some((name, content)) = pair.split_once('=').filter(|(name, _)| !name.is_empty()) else {
        return problem(value, &format!("{pair:?} is not a parameter"), "write \"NAME=VALUE\"");
    };
    if Stream::PLACEHOLDERS.iter().fold(content.to_owned(), |rest, known| rest.replace(known, "")).contains('{') {
        let hint = format!("use only {}", Stream::PLACEHOLDERS.join(", "));
        return problem(value, &format!("{pair:?} has an unknown placeholder"), &hint);
    }
    Ok((name.into(), content.into()))
}
