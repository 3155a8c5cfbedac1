//! Exports `rules` of a trunk's ingress or egress.

use super::{Section, brace, bracket, quote};
use rules::{Phase, Rules, Spec};

pub(super) fn write(to: &mut Section, rules: &Rules) {
    if !rules.is_empty() {
        to.put("rules", bracket(rules.specs().map(rule)));
    }
}

fn rule(spec: &Spec) -> String {
    let mut keys = Section::new("");
    keys.text("action", spec.action.as_str());
    keys.optional("on", (spec.on != Phase::default()).then(|| spec.on.as_str()));
    keys.optional("header", spec.header.as_ref());
    if let Some(headers) = &spec.headers {
        keys.put("headers", bracket(headers.iter().map(|name| quote(name))));
    }
    keys.optional("match", spec.pattern.as_ref());
    keys.optional("value", spec.value.as_ref());
    let numbers = [("code", spec.code), ("cause", spec.cause), ("to_code", spec.to_code), ("to_cause", spec.to_cause)];
    for (key, number) in numbers {
        keys.unless(key, number.unwrap_or(0), 0);
    }
    brace(&keys, |entry| &entry.value)
}
