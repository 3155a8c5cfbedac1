//! `rules` of a trunk's ingress or egress.

use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::{ANY_STRING_SYNTAX, ValueSyntax, keyword, number};
use crate::column::table::{table, tables};
use crate::column::value::string;
use rules::{Action, MAX_RULES, MessagePhase, Rule, RuleSpec, Rules};

table! {
    /// Each entry of `rules` in `[trunk.ingress]` or `[trunk.egress]` is one rule, and a list has at most 32.
    /// [Trunk rules](../partners/rules.md) describes the actions, with examples.
    #[section(heading = "Trunk rules")]
    #[check(check)]
    impl RuleSpec {
        /// What the rule does.
        action: Action = keyword().required(),
        /// The [messages that the rule applies to](../partners/rules.md#when-rules-apply).
        on: MessagePhase = keyword()
            .or(MessagePhase::default())
            .value_since("sent", 18)
            .value_since("received", 18)
            .value_since("register", 18)
            .value_since("options", 18),
        /// The header to `add`, `set` or `rewrite`.
        header: Option<String> = ValueSyntax::text("header name", string).optional(),
        /// The headers to `allow`, `remove` or `record`, where a name that ends in `*` is a prefix. With `part`, the
        /// headers to change.
        headers: Option<Vec<String>> = ValueSyntax::text("header names", string).list().optional(),
        /// The text that is replaced. For `remove`, only what matches is removed.
        pattern: Option<String> = ANY_STRING_SYNTAX.called("regular expression").optional().key("match"),
        /// The text to write, with [variables](../partners/rules.md#variables).
        value: Option<String> = ANY_STRING_SYNTAX
            .optional()
            .value_since("${part:", 18)
            .value_since("${payer}", 18)
            .value_since("${local_user}", 18)
            .value_since("${remote_host}", 18)
            .value_since("${username}", 18),
        /// The status code to `map`.
        code: Option<u16> = number(400..=699).optional(),
        /// The Q.850 cause to `map`.
        cause: Option<u16> = number(1..=127).optional(),
        /// The new status code.
        to_code: Option<u16> = number(400..=699).optional(),
        /// The new Q.850 cause.
        to_cause: Option<u16> = number(1..=127).optional(),
        /// Limits a `sent` or `received` rule to these requests and their responses.
        methods: Option<Vec<String>> = ValueSyntax::text("SIP methods", string).list().optional().since(18),
        /// The [part of an address](../partners/rules.md#addresses-and-the-request-uri) to change, such as `user` or
        /// `param:user`.
        part: Option<String> = ANY_STRING_SYNTAX.optional().since(18),
        /// Limits a rule with `part` to the addresses whose user matches.
        if_user: Option<String> = ANY_STRING_SYNTAX.called("regular expression").optional().since(18),
        /// The [SDP lines](../partners/rules.md#sdp) to change, such as `a=ptime`.
        sdp: Option<String> = ANY_STRING_SYNTAX.optional().since(18),
        /// The section of those lines, such as `audio` or `session`. Without `sdp`, the kind of stream to `remove`.
        media: Option<String> = ANY_STRING_SYNTAX.optional().since(18),
        /// The media type of the [body parts](../partners/rules.md#body-parts) to change.
        body: Option<String> = ANY_STRING_SYNTAX.optional().since(18),
    }
}

fn check(row: &RuleSpec, fields: &FieldReader<'_, '_>) {
    // A `value` of the wrong type has been reported, and is not missing as well.
    let is_unread = row.value.is_none() && fields.has("value");
    if let Err(invalid) = Rule::new(row.clone())
        && !is_unread
    {
        fields.wrong(invalid.key, &invalid.what, &invalid.hint);
    }
}

/// Reports the rules that make sense only for calls to a trunk.
pub(super) fn check_ingress(rules: &Rules, fields: &FieldReader<'_, '_>) {
    for (position, spec) in (1..).zip(rules.specs()) {
        if let Err(invalid) = spec.check_ingress() {
            fields.wrong("rules", &format!("rule {position}: {}", invalid.what), &invalid.hint);
        }
    }
}

pub(super) fn trunk_rules() -> FieldDeclaration<Rules> {
    tables::<RuleSpec>("rules")
        .at_most(MAX_RULES, "list several `headers` in one rule")
        .convert::<Rules>(
            |specs, _| specs.into_iter().map(|spec| Rule::new(spec).ok()).collect(),
            |rules| rules.specs().cloned().collect(),
        )
        .or(Rules::default())
}
