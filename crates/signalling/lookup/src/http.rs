//! Lookups by HTTP: builds the URL of a GET request, and reads the response as JSON or plain text.

use crate::portability::routing_number;
use crate::{Answer, Failure, MAX_IDENTITY_HEADERS, MAX_ROUTE_TARGETS, Request, caller_name};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schema::{E164, LookupResult, LookupServer};
use serde_json::Value;

/// The most bytes of a response's body.
pub const MAX_BODY_BYTES: usize = 64 << 10;

/// The URL to request. Numbers are written as digits with the country code, without `+`.
#[must_use]
pub fn url(request: &Request) -> String {
    let digits = |number: Option<E164>| number.map(|number| number.digits().to_string()).unwrap_or_default();
    let password = utf8_percent_encode(request.lookup.password.as_deref().unwrap_or_default(), NON_ALPHANUMERIC);
    let values = [digits(Some(request.called)), digits(request.caller), password.to_string()];
    let fill = |url: String, (placeholder, value): (&&str, String)| url.replace(placeholder, &value);
    LookupServer::PLACEHOLDERS.iter().zip(values).fold(request.lookup.url.to_string(), fill)
}

/// The value of the Authorization header (RFC 6750), if there is a password that is not part of the URL.
#[must_use]
pub fn authorization(request: &Request) -> Option<String> {
    let password = request.lookup.password.as_ref().filter(|_| !request.lookup.url.contains("{password}"))?;
    Some(format!("Bearer {password}"))
}

/// Reads a response.
///
/// # Errors
/// Fails for an unexpected status, and for a body that has none of the lookup's results or an invalid one. An invalid
/// name or signature counts as none, and a block holds whatever else is invalid.
pub fn answer(request: &Request, status: u16, body: &[u8]) -> Result<Answer, Failure> {
    if let Some(answer) = request.configured_answer(status) {
        return answer;
    }
    match status {
        200 => {}
        204 | 404 => return Ok(Answer::no_data()),
        _ => return Err(Failure::Status(status)),
    }
    let (lookup, mut answer) = (&request.lookup, Answer::default());
    let text = std::str::from_utf8(body).map_err(|_| Failure::Invalid)?.trim_start_matches('\u{feff}').trim();
    if let [result] = lookup.provides[..]
        && !text.starts_with(['{', '['])
    {
        let value = serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
        return read(request, result, &value, &mut answer).map(|()| answer);
    }
    let document: Value = serde_json::from_str(text).map_err(|_| Failure::Invalid)?;
    let (mut has_any, mut is_invalid) = (false, false);
    for result in &lookup.provides {
        let pointer = lookup.fields.iter().find(|(of, _)| of == result);
        let pointer = pointer.map_or_else(|| format!("/{result}"), |(_, pointer)| pointer.to_string());
        if let Some(value) = document.pointer(&pointer) {
            let is_read = read(request, *result, value, &mut answer).is_ok();
            has_any |= is_read;
            is_invalid |= !is_read && !matches!(result, LookupResult::Name | LookupResult::Signature);
        }
    }
    // Some servers report errors, such as a used-up account, with 200.
    if answer.is_blocked || (has_any && !is_invalid) { Ok(answer) } else { Err(Failure::Invalid) }
}

fn read(request: &Request, result: LookupResult, value: &Value, answer: &mut Answer) -> Result<(), Failure> {
    match (result, value) {
        (_, Value::Null) => {}
        (_, Value::String(text)) if text.is_empty() => {}
        (LookupResult::Lrn, Value::String(text)) => answer.lrn = routing_number(request.called, text)?,
        (LookupResult::Lrn, Value::Number(number)) => answer.lrn = routing_number(request.called, &number.to_string())?,
        (LookupResult::Name, Value::String(text)) => answer.name = caller_name(text)?,
        (LookupResult::Block, Value::Bool(is_blocked)) => answer.is_blocked = *is_blocked,
        (LookupResult::Route, _) => answer.route = strings(value, MAX_ROUTE_TARGETS)?,
        (LookupResult::Signature, _) => {
            answer.signatures = request.signatures(strings(value, MAX_IDENTITY_HEADERS)?)?
        }
        _ => return Err(Failure::Invalid),
    }
    Ok(())
}

/// One string, or the first strings of an array.
fn strings(value: &Value, most: usize) -> Result<Vec<String>, Failure> {
    let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    values.iter().take(most).map(|value| value.as_str().map(str::to_owned).ok_or(Failure::Invalid)).collect()
}
