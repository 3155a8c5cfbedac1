//! Reads webhooks.

use super::accounts::url;
use super::fields::Fields;
use super::value::{Problem, Read, Value, name, set, text, word};
use crate::row::Row;
use crate::rows::{EventType, Webhook, WebhookSecret};

pub(super) fn webhook(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let (row_name, url) = (fields.need("name", name), fields.need("url", url));
    let events = fields.get("events", |value| set(value, |value| word(value, EventType::of_word, EventType::WORDS)));
    let row = Webhook {
        secret: fields.get("secret", secret),
        events: events.unwrap_or_default(),
        account: fields.get("account", name),
        name: row_name?,
        url: url?,
    };
    Some(Row::Webhook(row.into()))
}

/// Reads a webhook's signing secret. The error message never quotes the value.
fn secret(value: &Value<'_>) -> Read<WebhookSecret> {
    WebhookSecret::parse(text(value)?).ok_or_else(|| Problem {
        span: value.span(),
        what: "the secret is not `whsec_` followed by 24 to 64 bytes in Base64".into(),
        hint: "generate one with `echo whsec_$(openssl rand -base64 32)`".into(),
    })
}
