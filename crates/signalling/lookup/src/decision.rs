//! Decisions by the provider's own service: builds the JSON that describes a call, and reads the reply.

use crate::{Answer, Failure, MAX_ROUTE_TARGETS, Request};
use schema::{Destination, E164, Name};
use serde_json::{Map, Value, json};
use std::ops::RangeInclusive;

/// The most headers that a reply may set or remove.
const MAX_DECIDED_HEADERS: usize = 16;
/// The most bytes of a decided header's name and value.
const MAX_DECIDED_HEADER_BYTES: usize = 512;
/// The headers that a reply may set besides those that begin with `X-`. None affects routing, identity or the dialog.
const DECIDABLE_HEADERS: [&str; 5] = ["Alert-Info", "Call-Info", "Priority", "Subject", "User-to-User"];
const REJECTION_CODES: RangeInclusive<u16> = 400..=699;
/// These responses need a header that only the SIP stack can write, or ask the caller to send its INVITE again
/// (RFC 3261 §21.4, RFC 4028 §6).
const CODES_THAT_ARE_NO_REJECTION: [u16; 8] = [401, 405, 407, 420, 421, 422, 423, 491];

/// What the service gets to know about a call, besides the numbers of its [`Request`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CallDescription {
    /// Tandem's call ID; `None` if the call is only being explained.
    pub call_id: Option<String>,
    /// Whether the called number is one of our DIDs.
    pub is_inbound: bool,
    /// The account of that DID, or else of the caller.
    pub account: Option<Name>,
    /// The calling trunk.
    pub trunk: Option<Name>,
    /// The calling SIP user.
    pub user: Option<Name>,
    /// Whether the caller ID is withheld from the callee.
    pub is_caller_withheld: bool,
    /// The lookup's `headers` that the INVITE has, with lowercase names.
    pub headers: Vec<(String, String)>,
}

/// A service's reply. The default changes nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Decision {
    /// The SIP status code with which the call is rejected.
    pub reject: Option<u16>,
    /// The new destination.
    pub to: Option<Destination>,
    /// The new caller ID.
    pub caller: Option<E164>,
    /// The trunks to try, in order.
    pub trunks: Vec<String>,
    /// The headers to set in the outgoing INVITE; `None` removes one.
    pub headers: Vec<(String, Option<String>)>,
}

/// The body of the POST request.
#[must_use]
pub fn request_body(request: &Request, call: &CallDescription) -> String {
    let headers: Map<String, Value> =
        call.headers.iter().map(|(name, value)| (name.clone(), Value::from(value.as_str()))).collect();
    let body = json!({
        "lookup": &*request.lookup.name,
        "call_id": call.call_id,
        "dry_run": call.call_id.is_none(),
        "direction": if call.is_inbound { "inbound" } else { "outbound" },
        "account": call.account.as_deref(),
        "trunk": call.trunk.as_deref(),
        "user": call.user.as_deref(),
        "caller": request.caller.map(|number| number.to_string()),
        "caller_withheld": call.is_caller_withheld,
        "called": request.called.to_string(),
        "headers": headers,
    });
    body.to_string()
}

/// Reads a response.
///
/// # Errors
/// Fails for an unexpected status, and for a body that is not a JSON object of valid, known keys. A reply is used whole
/// or not at all, except that a valid `reject` holds whatever else it has.
pub fn answer(request: &Request, status: u16, body: &[u8]) -> Result<Answer, Failure> {
    if let Some(answer) = request.configured_answer(status) {
        return answer;
    }
    let decision = match status {
        200 => read_decision(body).map_err(Failure::InvalidDecision)?,
        204 => Decision::default(),
        _ => return Err(Failure::Status(status)),
    };
    Ok(Answer { decision: Some(Box::new(decision)), ..Answer::default() })
}

fn read_decision(body: &[u8]) -> Result<Decision, &'static str> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let mut reply: Map<String, Value> = serde_json::from_slice(body).map_err(|_| "it is not a JSON object")?;
    reply.retain(|_, value| !value.is_null());
    let mut decision = Decision::default();
    if let Some(code) = reply.get("reject") {
        decision.reject = Some(read_rejection(code).ok_or("`reject` is not a status code that rejects a call")?);
        return Ok(decision);
    }
    for (key, value) in &reply {
        match key.as_str() {
            "to" => {
                decision.to = Some(read_destination(value).ok_or("`to` is not a number with + or a destination")?);
            }
            "caller" => decision.caller = Some(read_number(value).ok_or("`caller` is not a number with +")?),
            "trunks" => decision.trunks = read_trunks(value).ok_or("`trunks` is not a list of 1 to 16 names")?,
            "headers" => decision.headers = read_headers(value)?,
            // A misspelt `reject`, or an error message with status 200, must not pass as consent.
            _ => return Err("it has a key other than `reject`, `to`, `caller`, `trunks` and `headers`"),
        }
    }
    Ok(decision)
}

fn read_rejection(value: &Value) -> Option<u16> {
    let code = u16::try_from(value.as_u64()?).ok()?;
    (REJECTION_CODES.contains(&code) && !CODES_THAT_ARE_NO_REJECTION.contains(&code)).then_some(code)
}

/// Without its `+`, a national number would be read as one of another country.
fn read_number(value: &Value) -> Option<E164> {
    value.as_str().filter(|text| text.starts_with('+'))?.parse().ok()
}

fn read_destination(value: &Value) -> Option<Destination> {
    let text = value.as_str()?;
    let number = text.strip_prefix("number:").unwrap_or(text);
    if number.contains(':') {
        return text.parse().ok();
    }
    read_number(&Value::from(number)).map(Destination::Number)
}

fn read_trunks(value: &Value) -> Option<Vec<String>> {
    let names = value.as_array().filter(|names| (1..=MAX_ROUTE_TARGETS).contains(&names.len()))?;
    let mut trunks: Vec<String> = Vec::new();
    for name in names {
        let name = name.as_str()?;
        if !trunks.iter().any(|known| known == name) {
            trunks.push(name.to_owned());
        }
    }
    Some(trunks)
}

fn read_headers(value: &Value) -> Result<Vec<(String, Option<String>)>, &'static str> {
    let given = value.as_object().filter(|given| given.len() <= MAX_DECIDED_HEADERS);
    let mut headers = Vec::new();
    for (name, value) in given.ok_or("`headers` is not an object of up to 16 headers")? {
        if !is_decidable(name) {
            return Err("`headers` names a header that a decision cannot set");
        }
        let text = value.as_str().filter(|text| !text.contains(char::is_control)).map(|text| text.trim().to_owned());
        if text.is_none() && !value.is_null() {
            return Err("a value in `headers` is not one line of text");
        }
        if name.len() + text.as_ref().map_or(0, String::len) > MAX_DECIDED_HEADER_BYTES {
            return Err("a header in `headers` is longer than 512 bytes");
        }
        headers.push((name.clone(), text));
    }
    Ok(headers)
}

fn is_decidable(name: &str) -> bool {
    let is_token = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let is_private = name.len() > 2 && (name.starts_with("X-") || name.starts_with("x-"));
    is_token && (is_private || DECIDABLE_HEADERS.iter().any(|known| known.eq_ignore_ascii_case(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<Decision, &'static str> {
        read_decision(body.as_bytes())
    }

    #[test]
    fn reply_sets_each_part_and_null_sets_none() {
        assert_eq!(read(r#"{"to": null, "reject": null}"#), Ok(Decision::default()));
        let reply = r#"{"to": "+442079460000", "caller": "+13125550100", "trunks": ["b", "a", "b"],
            "headers": {"Subject": null, "X-Tier": " gold "}}"#;
        let expected = Decision {
            reject: None,
            to: "number:+442079460000".parse().ok(),
            caller: "+13125550100".parse().ok(),
            trunks: vec!["b".into(), "a".into()],
            headers: vec![("Subject".into(), None), ("X-Tier".into(), Some("gold".into()))],
        };
        assert_eq!(read(reply), Ok(expected));
        assert_eq!(read(r#"{"to": "user:ann"}"#).map(|it| it.to), Ok(Some(Destination::User("ann".into()))));
    }

    #[test]
    fn rejection_holds_whatever_else_is_wrong() {
        assert_eq!(read(r#"{"reject": 486, "to": 5, "why": "closed"}"#).map(|it| it.reject), Ok(Some(486)));
    }

    #[test]
    fn doubtful_reply_is_invalid() {
        let long = format!(r#"{{"headers": {{"X-A": "{}"}}}}"#, "a".repeat(MAX_DECIDED_HEADER_BYTES));
        for body in [
            "",
            "[]",
            r#"{"rejct": 486}"#,
            r#"{"reject": 200}"#,
            r#"{"reject": 407}"#,
            r#"{"reject": "486"}"#,
            r#"{"to": "2079460000"}"#,
            r#"{"to": "number:112"}"#,
            r#"{"to": "sip:a@example.com"}"#,
            r#"{"caller": "anonymous"}"#,
            r#"{"trunks": "alpha"}"#,
            r#"{"trunks": []}"#,
            r#"{"headers": {"Route": "<sip:h>"}}"#,
            r#"{"headers": {"P-Asserted-Identity": "<tel:+1>"}}"#,
            r#"{"headers": {"X-A": "1\r\nVia: x"}}"#,
            r#"{"headers": {"X-A: 1\r\nVia": "x"}}"#,
            &long,
        ] {
            assert!(read(body).is_err(), "{body}");
        }
    }
}
