//! `rules` of a trunk's ingress or egress.

use crate::column::field::Field;
use crate::column::fields::Fields;
use crate::column::syntax::{STRING, Syntax, keyword, number};
use crate::column::table::{table, tables};
use crate::column::value::string;
use rules::{Action, MOST_RULES, Phase, Rule, Rules, Spec};

table! {
    /// Each entry of `rules` in `[trunk.ingress]` or `[trunk.egress]` is one rule, and a list has at most 32.
    /// [Header and number rules](../partners/rules.md) describes the actions, with examples.
    #[section(heading = "Trunk rules")]
    #[check(check)]
    impl Spec {
        /// What the rule does.
        action: Action = keyword().required(),
        /// The messages that a header rule applies to: the INVITE that starts the call, or the responses to it.
        on: Phase = keyword().or(Phase::default()),
        /// The header to `add`, `set` or `rewrite`.
        header: Option<String> = Syntax::text("header name", string).optional(),
        /// The headers to `allow`, `remove` or `record`. A name that ends in `*` is a prefix.
        headers: Option<Vec<String>> = Syntax::text("header names", string).list().optional(),
        /// The part of a header or number that is replaced. For `remove`, only matching lines are removed.
        pattern: Option<String> = STRING.called("regular expression").optional().key("match"),
        /// The text to write, with [variables](../partners/rules.md#variables).
        value: Option<String> = STRING.optional(),
        /// The status code to `map`.
        code: Option<u16> = number(400..=699).optional(),
        /// The Q.850 cause to `map`.
        cause: Option<u16> = number(1..=127).optional(),
        /// The new status code.
        to_code: Option<u16> = number(400..=699).optional(),
        /// The new Q.850 cause.
        to_cause: Option<u16> = number(1..=127).optional(),
    }
}

fn check(row: &Spec, fields: &Fields<'_, '_>) {
    if let Err(invalid) = Rule::new(row.clone()) {
        fields.wrong(invalid.key, &invalid.what, &invalid.hint);
    }
}

pub(super) fn trunk_rules() -> Field<Rules> {
    tables::<Spec>("rules")
        .at_most(MOST_RULES, "list several `headers` in one rule")
        .convert::<Rules>(
            |specs, _| specs.into_iter().map(|spec| Rule::new(spec).ok()).collect(),
            |rules| rules.specs().cloned().collect(),
        )
        .or(Rules::default())
}
