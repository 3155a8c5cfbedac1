//! Certificate policies along a path (RFC 5280 §6.1).
//!
//! Any policy is acceptable, because the list of CAs already says which ones follow the right one. So only the last
//! level of the policy tree matters, and only if a CA requires an explicit policy.

use std::collections::BTreeSet;
use x509_parser::prelude::{ParsedExtension, X509Certificate};

const ANY_POLICY: &str = "2.5.29.32.0";

/// The policy extensions of one certificate.
#[derive(Debug, Default)]
pub(crate) struct CertificatePolicyExtensions {
    asserted: BTreeSet<String>,
    /// Pairs of the issuer's policy and the subject's equivalent.
    mappings: Vec<(String, String)>,
    /// Like the next two, the number of certificates after which the rule applies.
    require_explicit: Option<u32>,
    inhibit_mapping: Option<u32>,
    inhibit_any: Option<u32>,
    is_self_issued: bool,
}

impl CertificatePolicyExtensions {
    #[allow(clippy::wildcard_enum_match_arm, reason = "only four of all extensions concern policies")]
    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Self {
        let mut own = Self { is_self_issued: certificate.subject() == certificate.issuer(), ..Self::default() };
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::CertificatePolicies(policies) => {
                    own.asserted.extend(policies.iter().map(|policy| policy.policy_id.to_id_string()));
                }
                ParsedExtension::PolicyMappings(all) => own.mappings.extend(all.mappings.iter().map(|mapping| {
                    (mapping.issuer_domain_policy.to_id_string(), mapping.subject_domain_policy.to_id_string())
                })),
                ParsedExtension::PolicyConstraints(constraints) => {
                    own.require_explicit = constraints.require_explicit_policy;
                    own.inhibit_mapping = constraints.inhibit_policy_mapping;
                }
                ParsedExtension::InhibitAnyPolicy(inhibit) => own.inhibit_any = Some(inhibit.skip_certs),
                _ => {}
            }
        }
        own
    }
}

/// Whether a path, from the trusted certificate down, has a common policy or needs none.
pub(crate) fn are_satisfied(path: &[&CertificatePolicyExtensions]) -> bool {
    let mut expected = BTreeSet::from([ANY_POLICY]);
    let (mut until_explicit, mut until_no_mapping, mut until_no_any) = (u32::MAX, u32::MAX, u32::MAX);
    for (index, own) in path.iter().enumerate() {
        let is_leaf = index + 1 == path.len();
        let counts = is_leaf || !own.is_self_issued;
        if index > 0 {
            let is_among = |set: &BTreeSet<&str>, policy: &str| set.contains(policy) || set.contains(ANY_POLICY);
            let asserted = own.asserted.iter().map(String::as_str);
            let mut valid: BTreeSet<_> =
                asserted.filter(|policy| *policy != ANY_POLICY && is_among(&expected, policy)).collect();
            if own.asserted.contains(ANY_POLICY) && (until_no_any > 0 || !counts) {
                valid.extend(&expected);
            }
            let mappings = || own.mappings.iter().filter(|(from, _)| !is_leaf && is_among(&valid, from));
            expected = &valid - &mappings().map(|(from, _)| from.as_str()).collect();
            expected
                .extend(mappings().map(|(_, to)| to.as_str()).filter(|to| until_no_mapping > 0 && *to != ANY_POLICY));
        }
        let count_down =
            |left: u32, limit: Option<u32>| left.saturating_sub(counts.into()).min(limit.unwrap_or(u32::MAX));
        until_explicit = count_down(until_explicit, own.require_explicit);
        until_no_mapping = count_down(until_no_mapping, own.inhibit_mapping);
        until_no_any = count_down(until_no_any, own.inhibit_any);
    }
    until_explicit > 0 || !expected.is_empty()
}
