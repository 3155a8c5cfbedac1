//! `[[stream]]`: a WebSocket service that takes calls, such as a voice agent.

use super::number::DESTINATION_SYNTAX;
use super::{Destination, Name};
use crate::column::fields::FieldReader;
use crate::column::syntax::{NAME_SYNTAX, PASSWORD_SYNTAX, TEXT_SYNTAX, ValueSyntax, seconds};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, problem, split_host_port, text, words};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

table! {
    /// A WebSocket service, such as a voice agent, that [takes calls](../media/audio-streams.md) as the destination
    /// `stream:NAME`.
    #[section(heading = "`[[stream]]`", since = 13)]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Stream {
        /// Unique name of this stream.
        name: Name = NAME_SYNTAX.required(),
        /// The service's `ws://` or `wss://` URL. It is visible to every login and token that can read the tables.
        url: Name = TEXT_SYNTAX.read_by(url).required(),
        /// Key that authenticates Tandem. It is sent as a bearer token, and signs `X-Twilio-Signature`.
        password: Option<Name> = PASSWORD_SYNTAX.read_by(password).optional(),
        /// Custom parameters of the `start` message, each as `"NAME=VALUE"`. A value may contain `{caller}`, `{called}`
        /// and `{call_id}`.
        parameters: Vec<(Name, Name)> =
            ValueSyntax::new("text", parameter, |(name, value)| format!("{name}={value}")).free_text().list(),
        /// How long an answered call waits for a lost connection before it goes to `on_disconnect`.
        reconnect_seconds: u32 = seconds(1..=300).or(10),
        /// Where such a call goes. Without it, the call ends.
        on_disconnect: Option<Destination> = DESTINATION_SYNTAX.optional(),
        /// Where the service may [transfer](../media/audio-streams.md#hand-the-caller-to-a-person) its caller.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        transfer_to: Vec<Destination> = DESTINATION_SYNTAX.list().since(20),
    }
}

impl Stream {
    /// The placeholders in the values of parameters.
    pub const PLACEHOLDERS: [&str; 3] = ["{caller}", "{called}", "{call_id}"];
}

fn check(row: &Stream, fields: &FieldReader<'_, '_>) {
    let mut names = BTreeSet::new();
    if let Some((name, _)) = row.parameters.iter().find(|(name, _)| !names.insert(name.clone())) {
        fields.wrong("parameters", &format!("the parameter {name:?} is listed twice"), "remove one");
    }
}

/// The longest URL, in bytes.
const MAX_STREAM_URL_BYTES: usize = 1024;

/// Reads a WebSocket URL (RFC 6455 §3). The error message never quotes it, because its query may hold a key.
fn url(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let url = text(value)?;
    let rest = url.strip_prefix("wss://").or_else(|| url.strip_prefix("ws://")).unwrap_or_default();
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    if authority.contains('@') {
        return problem(value, "the URL contains credentials", "write the key as `password`");
    }
    let is_allowed = |sign: u8| sign.is_ascii_graphic() && !b"\"#<>\\^`{|}".contains(&sign);
    if split_host_port(authority).is_none() || url.len() > MAX_STREAM_URL_BYTES || !url.bytes().all(is_allowed) {
        return problem(value, "the value is not a WebSocket URL", "write for example \"wss://agent.example/calls\"");
    }
    Ok(url.into())
}

/// Reads a key that fits into an HTTP header.
fn password(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let password = text(value)?;
    if password.is_empty() || !password.bytes().all(|sign| sign.is_ascii_graphic()) {
        return problem(value, "the password cannot be sent in an HTTP header", "use ASCII characters without spaces");
    }
    Ok(password.into())
}

fn parameter(value: &SpannedTomlValue<'_>) -> ValueResult<(Name, Name)> {
    let pair = words(value)?;
    let Some((name, content)) = pair.split_once('=').filter(|(name, _)| !name.is_empty()) else {
        return problem(value, format!("{pair:?} is not a parameter"), "write \"NAME=VALUE\"");
    };
    if Stream::PLACEHOLDERS.iter().fold(content.to_owned(), |rest, known| rest.replace(known, "")).contains('{') {
        let hint = format!("use only {}", Stream::PLACEHOLDERS.join(", "));
        return problem(value, format!("{pair:?} has an unknown placeholder"), hint);
    }
    Ok((name.into(), content.into()))
}
