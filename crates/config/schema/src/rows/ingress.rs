//! `[trunk.ingress]`: how calls from a trunk are authenticated and routed.

use super::cidr::CIDR_LIST_SYNTAX;
use super::password::{Password, check_digest};
use super::rule::{check_ingress, trunk_rules};
use super::{Cidr, Name, words};
use crate::column::CustomerRight;
use crate::column::ReferenceKind;
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    BOOLEAN_SYNTAX, PHONE_NUMBER_SYNTAX, PREFIX_LIST_SYNTAX, TECH_PREFIX_SYNTAX, USERNAME_SYNTAX, ValueSyntax, keyword,
    name_of,
};
use crate::column::table::{flattened, table};
use crate::column::value::{SpannedTomlValue, ValueResult, problem, text};
use crate::digits::{E164, Prefix};
use primitives::secret::{DigestAlgorithm, Ha1};
use rules::Rules;
use serde::{Deserialize, Serialize};

words! {
    /// How the caller ID that a trunk presents is treated.
    CallerPolicy {
        /// The caller ID is passed unchanged.
        Pass = "pass",
        /// Only numbers of the account pass, any other is replaced with `default_caller`.
        Owned = "owned",
        /// The caller ID is always replaced with `default_caller`.
        Replace = "replace",
    }
}

table! {
    /// Defines how inbound calls are authenticated as this trunk: by source address, digest, TLS client certificate, or
    /// a combination. Two trunks may share a source address if they have different `tech_prefix` values.
    #[section(heading = "`[trunk.ingress]`")]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    pub struct Ingress {
        /// Allowed source addresses, such as `["192.0.2.0/24", "2001:db8::1"]`. Required unless `username` or
        /// `certificate` is set; over WebSocket, one of those is needed too.
        from: Vec<Cidr> = CIDR_LIST_SYNTAX.set().customer_may_change(CustomerRight::Addresses),
        /// Digest user name (realm `tandem`). Must be unique across users and trunks.
        username: Option<Name> = USERNAME_SYNTAX.optional(),
        /// The password, hashed with [`crate::DEFAULT_REALM`].
        ha1: Option<Ha1> = flattened().convert(hashed, Password::of).optional(),
        /// Digest algorithm used in challenges, and the weakest one accepted. See
        /// [Authentication](../partners/connect.md#authentication).
        #[serde(default)]
        digest: DigestAlgorithm = keyword().or(DigestAlgorithm::Md5).since(4),
        /// A name that must appear in the peer's TLS client certificate, such as `"sip.acme.example"`. Unique across
        /// trunks with the same `tenant`. The issuing CA must be in [`client_ca`](node-toml.md#siptls). If `from` or
        /// `username` is also set, that check must pass too.
        #[serde(default)]
        certificate: Option<Name> = ValueSyntax::text("host name", certificate).format("hostname").optional().since(5),
        /// The peer registers with Tandem, and calls to it go to its registered contact. Requires digest
        /// authentication.
        registers: bool = BOOLEAN_SYNTAX.or(false),
        /// Tech prefix that the peer must send before the called number. Tandem strips it, and rejects calls without
        /// it.
        tech_prefix: String = TECH_PREFIX_SYNTAX.or(String::new()),
        /// Routing plan for calls from this trunk. Without a plan, the trunk can call only local DIDs.
        plan: Option<Name> = name_of("plan").optional().provider_only(),
        /// The rate deck for this trunk's calls, instead of the account's; see
        /// [Several products](#several-products-on-one-balance). Requires `account`.
        #[serde(default)]
        sell_deck: Option<Name> = name_of("deck").optional().since(10),
        /// The rate deck by which this carrier charges you for [calls to your DIDs](#inbound-and-toll-free-calls).
        #[serde(default)]
        buy_deck: Option<Name> = name_of("deck").optional().since(10).provider_only(),
        /// Caller ID policy. `pass` trusts any number. `owned` accepts only the account's DIDs and the original caller
        /// of a [forwarded call](../partners/asterisk.md#forwarding-and-caller-id), and replaces others with
        /// `default_caller`. `replace` always uses `default_caller`. Withheld numbers are disclosed only to trunks that
        /// have `pass` and do not register.
        caller_policy: CallerPolicy = keyword().or(CallerPolicy::Pass).always_exported(),
        /// Replacement caller ID used by `caller_policy`. If unset, no number is presented in that case.
        default_caller: Option<E164> = PHONE_NUMBER_SYNTAX.refers(ReferenceKind::CallerId).optional(),
        /// Destination prefixes that the trunk may call. An empty list allows all.
        allow: Vec<Prefix> = PREFIX_LIST_SYNTAX.set(),
        /// Destination prefixes that the trunk may not call. Overrides `allow`.
        deny: Vec<Prefix> = PREFIX_LIST_SYNTAX.set(),
        /// Header, number and response rules for calls from this trunk.
        #[serde(default)]
        rules: Rules = trunk_rules().since(12).provider_only(),
        /// The entries of `from` that [the customer has added](../console/customer-addresses.md) and you have not
        /// approved. They do not identify a call that may be another account's.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        unverified: Vec<Cidr> = CIDR_LIST_SYNTAX.set().since(17),
        /// Addresses that the customer wants in `from`. They have no effect until you approve them.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        requested: Vec<Cidr> = CIDR_LIST_SYNTAX.set().since(17).customer_may_change(CustomerRight::Addresses),
        /// The entries of `from` that are removed when you approve a requested address.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replaced: Vec<Cidr> = CIDR_LIST_SYNTAX.set().since(18),
        /// Addresses that you have rejected. If the customer adds them again, they are only requested.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        rejected: Vec<Cidr> = CIDR_LIST_SYNTAX.set().since(18),
    }
}

impl Ingress {
    /// Whether the peer needs neither a password nor a certificate.
    #[must_use]
    pub const fn trusts_address(&self) -> bool {
        self.username.is_none() && self.certificate.is_none()
    }

    /// The source addresses that the provider has set or approved.
    pub fn verified(&self) -> impl Iterator<Item = &Cidr> {
        self.from.iter().filter(|block| !self.unverified.contains(block))
    }

    /// The addresses that the provider can approve or reject: the requested ones, then the unverified ones.
    pub fn unapproved(&self) -> impl Iterator<Item = &Cidr> {
        self.requested.iter().chain(self.unverified.iter().filter(|block| self.from.contains(block)))
    }
}

fn check(row: &Ingress, fields: &FieldReader<'_, '_>) {
    check_digest(row.ha1.as_ref(), row.digest, fields);
    check_ingress(&row.rules, fields);
    let digest = fields.has("username");
    let secret = fields.has("password") || fields.has("ha1") || fields.has("ha1_sha256");
    if !digest && !fields.has("certificate") && (!fields.has("from") || fields.is_empty_list("from")) {
        fields.wrong(
            "from",
            "the trunk has no way to authenticate callers",
            "write `from`, `username` and `password`, or `certificate`",
        );
    }
    if digest && !secret {
        fields.wrong("username", "the trunk has a `username` and no `password`", "write `password = \"…\"`");
    }
    if secret && !digest {
        fields.wrong("password", "the trunk has a `password` and no `username`", "write `username = \"…\"`");
    }
    if row.registers && !digest {
        fields.wrong("registers", "a trunk that registers needs digest credentials", "write `username` and `password`");
    }
    if row.caller_policy == CallerPolicy::Replace && !fields.has("default_caller") {
        fields.wrong(
            "caller_policy",
            "the caller policy `replace` needs a caller ID to present",
            "write `default_caller = \"+…\"`",
        );
    }
}

fn hashed(password: Password, fields: &FieldReader<'_, '_>) -> Option<Ha1> {
    password.hashed(fields.text("username"), crate::DEFAULT_REALM, fields)
}

/// Reads the certificate name that identifies a trunk, which must be a full host name. A wildcard would admit anyone
/// with a name under that domain.
fn certificate(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = text(value)?;
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'));
    if is_name && text.contains(char::is_alphabetic) {
        return Ok(text.to_ascii_lowercase().into());
    }
    let hint = "write the name in its certificate, for example \"sip.acme.example\"";
    problem(value, format!("{text:?} is not a valid host name"), hint)
}
