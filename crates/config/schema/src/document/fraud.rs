//! Reads `fraud` of accounts.

use super::fields::Fields;
use super::value::{Value, name, price, set, whole, word};
use crate::rows::{Detector, Fraud, FraudAction, FraudLimit, FraudPeriod};

/// Reads an account's `fraud` table; `None` if it sets nothing.
pub(super) fn fraud(fields: &mut Fields<'_, '_>) -> Option<Box<Fraud>> {
    let mut inner = fields.table("fraud")?;
    let action = |item: &Value<'_>| word(item, FraudAction::of_word, FraudAction::WORDS);
    let detector = |item: &Value<'_>| word(item, Detector::of_word, Detector::WORDS);
    let limits = inner.tables("limits").unwrap_or_default().into_iter().filter_map(|mut entry| {
        let read = limit(&mut entry);
        // Discard the entry's line numbers, which would be mistaken for those of all entries.
        entry.finish();
        read
    });
    let row = Fraud {
        limits: limits.collect(),
        actions: inner.get("actions", |value| set(value, action)).unwrap_or_default(),
        tolerance: inner.get("tolerance", |value| whole(value, 1..=100_000)).unwrap_or(1),
        ignore: inner.get("ignore", |value| set(value, detector)).unwrap_or_default(),
    };
    if row.limits.len() > Fraud::MOST_LIMITS {
        inner.wrong("limits", &format!("there are more than {} limits", Fraud::MOST_LIMITS), "use fewer groups");
    }
    fields.absorb(inner);
    (row != Fraud::default()).then(|| row.into())
}

fn limit(fields: &mut Fields<'_, '_>) -> Option<FraudLimit> {
    let group = fields.need("group", name);
    let count = |value: &Value<'_>| whole(value, 0..=u32::MAX);
    let row = FraudLimit {
        per: fields.get("per", |value| word(value, FraudPeriod::of_word, FraudPeriod::WORDS)).unwrap_or_default(),
        channels: fields.get("channels", count).unwrap_or_default(),
        calls: fields.get("calls", count).unwrap_or_default(),
        minutes: fields.get("minutes", count).unwrap_or_default(),
        spend: fields.get("spend", price),
        group: group?,
    };
    if row.channels == 0 && row.calls == 0 && row.minutes == 0 && !fields.has("spend") {
        fields.wrong("group", "the limit limits nothing", "set `channels`, `calls`, `minutes` or `spend`");
    }
    Some(row)
}
