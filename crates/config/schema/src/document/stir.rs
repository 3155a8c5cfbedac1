//! Reads the settings against caller ID spoofing: `[trunk.stir]`, `[screen.redress]` and `[[dno]]`.

use super::fields::Fields;
use super::value::{Problem, Read, Value, e164, flag, name, text, whole, word};
use crate::row::Row;
use crate::rows::{Attestation, Name, Redress, Stir, Verification};

/// Reads a trunk's `stir` table; `None` if it sets nothing.
pub(super) fn stir(fields: &mut Fields<'_, '_>) -> Option<Box<Stir>> {
    let mut inner = fields.table("stir")?;
    let default = Stir::DEFAULT;
    let row = Stir {
        sign: inner.get("sign", name),
        verstat: inner.get("verstat", flag).unwrap_or(default.verstat),
        attestation: inner.get("attestation", |value| word(value, Attestation::of_word, Attestation::WORDS)),
        verify: inner
            .get("verify", |value| word(value, Verification::of_word, Verification::WORDS))
            .unwrap_or(default.verify),
        max_age_seconds: inner
            .get("max_age_seconds", |value| whole(value, 1..=3600))
            .unwrap_or(default.max_age_seconds),
    };
    fields.absorb(inner);
    (row != *default).then(|| row.into())
}

/// Reads a screen's `redress` table.
pub(super) fn redress(fields: &mut Fields<'_, '_>) -> Option<Box<Redress>> {
    let mut inner = fields.table("redress")?;
    let is_url = |url: &str| url.strip_prefix("https://").is_some_and(|rest| !rest.is_empty());
    let is_email = |email: &str| email.split_once('@').is_some_and(|(user, host)| !user.is_empty() && !host.is_empty());
    let row = Redress {
        url: inner.get("url", |value| contact(value, is_url, "https://example.com/blocked")),
        tel: inner.get("tel", e164),
        email: inner.get("email", |value| contact(value, is_email, "blocked@example.com")),
    };
    if !["url", "tel", "email"].iter().any(|key| inner.has(key)) {
        fields.wrong("redress", "`redress` names no contact", "write `url`, `tel` or `email`");
    }
    fields.absorb(inner);
    Some(row.into())
}

/// Reads a contact. It is sent within a quoted list whose separator is `;`.
fn contact(value: &Value<'_>, has_form: impl Fn(&str) -> bool, example: &str) -> Read<Name> {
    const LONGEST: usize = 256;
    let text = text(value)?;
    let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic() && !b"\";\\".contains(&byte));
    if has_form(text) && is_plain && text.len() <= LONGEST {
        return Ok(text.into());
    }
    let hint = format!("write it like \"{example}\", without spaces, quotes, backslashes or semicolons");
    Err(Problem { span: value.span(), what: format!("{text:?} is not a valid contact"), hint })
}

pub(super) fn dno(fields: &mut Fields<'_, '_>) -> Option<Row> {
    fields.need("number", e164).map(Row::Dno)
}
