//! Removes secrets and personal data from the files of a diagnostic bundle.
//!
//! A number keeps its length and its first digits, and gets the same letters for the others wherever it occurs. Rows therefore
//! still refer to each other, and to the log. The key of that mapping is random, and is not stored.

use regex_lite::{Captures, Regex};
use serde_json::Value;

/// The digits of a number that are kept: about a country code.
const KEPT_DIGITS: usize = 3;
/// Fields with free text, postal addresses or header values, which may hold anything.
const REMOVED_FIELDS: [&str; 20] = [
    "body",
    "comment",
    "description",
    "emergency_address",
    "external_id",
    "from_name",
    "invoice",
    "label",
    "location",
    "moderator_pin",
    "notes",
    "oauth_client_id",
    "parameters",
    "pin",
    "s3_access_key",
    "settings",
    "username",
    "auth_username",
    "value",
    "voicemail_pin",
];

pub(super) struct Redactor {
    key: u128,
    url: Regex,
    mail_address: Regex,
    /// Six or more digits. A fraction of a second is matched too, in order to keep it.
    number: Regex,
}

impl Redactor {
    pub(super) fn new(key: u128) -> Self {
        let compile = |pattern| Regex::new(pattern).expect("the pattern is valid");
        Self {
            key,
            url: compile(r#"([a-z][a-z0-9+]*://)(?:[^\s"/]*@)?([^\s"/?]*)[^\s"]*"#),
            mail_address: compile(r"[\w.+%-]+@([\w-]+\.)+[A-Za-z]{2,}"),
            number: compile(r":\d\d\.\d{1,9}|\d{6,}"),
        }
    }

    /// Cuts URLs down to their host, since a path or query may be a secret, and replaces mail addresses and numbers.
    pub(super) fn redact_text(&self, text: &str) -> String {
        let text = self.url.replace_all(text, "$1$2");
        let text = self.mail_address.replace_all(&text, "user@example.invalid");
        let replace = |found: &Captures<'_>| {
            if found[0].starts_with(':') { found[0].to_owned() } else { self.replace_number(&found[0]) }
        };
        self.number.replace_all(&text, replace).into_owned()
    }

    /// Redacts the labels, and keeps the values.
    pub(super) fn redact_metrics(&self, metrics: &str) -> String {
        let mut redacted = String::new();
        for line in metrics.lines() {
            let (series, value) = line.rsplit_once(' ').unwrap_or((line, ""));
            redacted += &format!("{} {value}\n", self.redact_text(series));
        }
        redacted
    }

    /// Redacts every string and key. Phone numbers are never JSON numbers.
    pub(super) fn redact_json(&self, value: Value) -> Value {
        match value {
            Value::String(text) => self.redact_text(&text).into(),
            Value::Array(items) => items.into_iter().map(|item| self.redact_json(item)).collect(),
            Value::Object(fields) => {
                let redact_field = |(key, value): (String, Value)| {
                    let value =
                        if REMOVED_FIELDS.contains(&&*key) { "(removed)".into() } else { self.redact_json(value) };
                    (self.redact_text(&key), value)
                };
                fields.into_iter().map(redact_field).collect()
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value,
        }
    }

    fn replace_number(&self, digits: &str) -> String {
        let hash = access::tokens::hash(format!("{} {digits}", self.key).as_bytes());
        // Letters show that the number is not real.
        let letters = hash.bytes().cycle().map(|byte| char::from(b'a' + byte % 26));
        digits.chars().take(KEPT_DIGITS).chain(letters).take(digits.len()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn number_gets_the_same_replacement_everywhere() {
        let redactor = Redactor::new(7);
        let number = redactor.redact_text("+493012345678");
        assert!(number.starts_with("+493") && number.len() == 13 && !number.contains("12345"), "{number}");
        assert_ne!(number, redactor.redact_text("+493012345679"));
        assert_ne!(number, Redactor::new(8).redact_text("+493012345678"));
        let line = "2027-01-05T19:12:50.123456Z WARN to=sip:+493012345678@192.0.2.1:50600";
        assert_eq!(redactor.redact_text(line), line.replace("+493012345678", &number));
        let metric = "tandem_calls_total{trunk=\"+493012345678\"} 1234567\n";
        assert_eq!(redactor.redact_metrics(metric), metric.replace("+493012345678", &number));
    }

    #[test]
    fn urls_mail_addresses_and_free_text_are_removed() {
        let row = json!({
            "url": "https://anna:secret@hooks.example.net:8443/T0/token?key=1",
            "email": ["anna@example.com"],
            "rules": [{ "header": "X-Key", "value": "secret" }],
            "channels": 1_000_000,
        });
        let expected = json!({
            "url": "https://hooks.example.net:8443",
            "email": ["user@example.invalid"],
            "rules": [{ "header": "X-Key", "value": "(removed)" }],
            "channels": 1_000_000,
        });
        assert_eq!(Redactor::new(7).redact_json(row), expected);
    }
}
