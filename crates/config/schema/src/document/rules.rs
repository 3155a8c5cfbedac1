//! Reads `rules` of a trunk's ingress or egress.

use super::fields::Fields;
use super::value::{Read, Value, list, short, text, word};
use rules::{Action, MOST_RULES, Phase, Rule, Rules, Spec};

pub(super) fn rules(fields: &mut Fields<'_, '_>) -> Rules {
    let entries = fields.tables("rules").unwrap_or_default();
    if entries.len() > MOST_RULES {
        fields.wrong("rules", &format!("there are more than {MOST_RULES} rules"), "list several `headers` in one rule");
    }
    let read = |mut entry: Fields<'_, '_>| {
        let rule = rule(&mut entry);
        // Discard the entry's line numbers, which would be mistaken for those of all entries.
        entry.finish();
        rule
    };
    entries.into_iter().take(MOST_RULES).filter_map(read).collect()
}

fn owned(value: &Value<'_>) -> Read<String> {
    text(value).map(str::to_owned)
}

fn rule(fields: &mut Fields<'_, '_>) -> Option<Rule> {
    let action = fields.need("action", |value| word(value, Action::of_word, Action::WORDS));
    let code = |value: &Value<'_>| short(value, 400..=699);
    let cause = |value: &Value<'_>| short(value, 1..=127);
    let spec = Spec {
        on: fields.get("on", |value| word(value, Phase::of_word, Phase::WORDS)).unwrap_or_default(),
        header: fields.get("header", owned),
        headers: fields.get("headers", |value| list(value, owned)),
        pattern: fields.get("match", owned),
        value: fields.get("value", owned),
        code: fields.get("code", code),
        cause: fields.get("cause", cause),
        to_code: fields.get("to_code", code),
        to_cause: fields.get("to_cause", cause),
        action: action?,
    };
    Rule::new(spec).inspect_err(|invalid| fields.wrong(invalid.key, &invalid.what, &invalid.hint)).ok()
}
