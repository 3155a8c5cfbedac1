//! Reads `numbering` of accounts, trunks and SIP users.

use super::fields::Fields;
use super::value::{Problem, Read, Value, flag, host, parsed, prefix, set, word};
use crate::digits::Prefix;
use crate::rows::{Dials, Format, Identity, Numbering, RequestUri, Short};

/// Reads a row's `numbering` table; `None` if it sets nothing.
pub(super) fn numbering(fields: &mut Fields<'_, '_>) -> Option<Box<Numbering>> {
    let mut inner = fields.table("numbering")?;
    let format = |value: &Value<'_>| word(value, Format::of_word, Format::WORDS);
    let row = Numbering {
        country: inner.get("country", parsed),
        area_code: inner.get("area_code", area_code),
        dials: inner
            .get("dials", |value| set(value, |item| word(item, Dials::of_word, Dials::WORDS)))
            .unwrap_or_default(),
        called: inner.get("called", format),
        caller: inner.get("caller", format),
        short: inner.get("short", |value| word(value, short, &Short::WORDS[..2])),
        emergency: inner.get("emergency", |value| word(value, Short::of_word, Short::WORDS)),
        identity: inner
            .get("identity", |value| set(value, |item| word(item, Identity::of_word, Identity::WORDS)))
            .unwrap_or_default(),
        names: inner.get("names", flag),
        domain: inner.get("domain", host),
        request_uri: inner.get("request_uri", |value| word(value, RequestUri::of_word, RequestUri::WORDS)),
    };
    fields.absorb(inner);
    (row != Numbering::default()).then(|| row.into())
}

/// Parses the format of short numbers. Only emergency numbers can be service URNs.
fn short(text: &str) -> Option<Short> {
    Short::of_word(text).filter(|short| *short != Short::Urn)
}

fn area_code(value: &Value<'_>) -> Read<Prefix> {
    let code = prefix(value)?;
    if (1..=6).contains(&code.len()) && code.symbols().all(|sign| sign.is_ascii_digit()) {
        return Ok(code);
    }
    Err(Problem {
        span: value.span(),
        what: format!("\"{code}\" is not a valid area code"),
        hint: "write 1 to 6 digits".into(),
    })
}
