//! What endangers the calls of single trunks, although no essential call may fail yet.

use api::Finding;
use api::Severity::{Notice, Warning};
use call::dry_run::DryRun;
use primitives::clock::Wall;
use routing::View;
use rules::NumberField;
use schema::{Name, Srtp, Tables, Trunk, Verification};
use std::collections::BTreeSet;

/// The gateways that a node cannot send to.
pub(crate) fn check_gateways(view: &View, dry_run: &DryRun, at: Wall) -> Vec<Finding> {
    let mut findings = Vec::new();
    for trunk in view.trunks().filter(|trunk| !trunk.is_disabled(at)) {
        for (gateway, nodes) in dry_run.find_unreachable_gateways(trunk) {
            let sender = nodes.map_or_else(|| "no node has a".to_owned(), |nodes| format!("{nodes}: there is no"));
            let address = if trunk.local_address.is_empty() { "" } else { " in `local_address`" };
            let (name, transport) = (&trunk.name, gateway.transport.as_str());
            let what = format!(
                "{sender} listener{address} that can reach gateway {} of trunk {name} over {transport}",
                gateway.address
            );
            let fix = "add a listener for its transport and IP version to [sip] in node.toml, or correct the trunk";
            findings.push(Warning.finding("listeners", what, fix).about("trunk", name));
        }
    }
    findings
}

/// The emergency carriers whose failure only an emergency call would reveal.
pub(super) fn check_emergency_pings(view: &View, at: Wall) -> Vec<Finding> {
    let entries = view.tables().screens().values().flat_map(|screen| &screen.emergency);
    let names: BTreeSet<&Name> = entries.flat_map(|entry| &entry.trunks).collect();
    let mut findings = Vec::new();
    for trunk in names.into_iter().filter_map(|name| view.trunk(name)).filter(|trunk| !trunk.is_disabled(at)) {
        let gateways = trunk.egress.iter().flat_map(|egress| &egress.gateways);
        let unpinged = Vec::from_iter(gateways.filter(|gateway| gateway.ping_seconds == 0).map(|it| &*it.address));
        if unpinged.is_empty() {
            continue;
        }
        let (severity, evidence) = if is_routed_to(view.tables(), &trunk.name) {
            (Notice, "only its ordinary calls show whether it works")
        } else {
            (Warning, "it carries no other calls, so an emergency call would be the first to show a fault")
        };
        let what = format!(
            "emergency trunk {} is not probed, because {} has no `ping_seconds`",
            trunk.name,
            unpinged.join(", ")
        );
        let finding = severity.finding("essential calls", what, "set `ping_seconds` on its gateways");
        findings.push(finding.about("trunk", &trunk.name).with_evidence(evidence));
    }
    findings
}

fn is_routed_to(tables: &Tables, trunk: &Name) -> bool {
    let mut routes =
        tables.plans().values().flat_map(|plan| plan.routes().iter()).flat_map(|(_, routes)| routes.iter());
    routes.any(|route| route.trunks.iter().any(|item| item.trunk == *trunk))
}

/// A warning for each trunk that begins to demand something of its peer. Only the peer knows whether it complies.
pub(crate) fn find_new_demands(before: &Tables, after: &Tables) -> Vec<String> {
    let mut warnings = Vec::new();
    before.trunks().differences(after.trunks(), |name, was, is| {
        let Some((old_trunk, new_trunk)) = was.zip(is) else { return };
        let Some((was, is)) = old_trunk.ingress.as_ref().zip(new_trunk.ingress.as_ref()) else { return };
        let demands = [
            (was.ha1.is_none() && is.ha1.is_some(), "answers a digest challenge with `ingress.password`"),
            (was.certificate.is_none() && is.certificate.is_some(), "presents its certificate over TLS"),
            (was.tech_prefix != is.tech_prefix && !is.tech_prefix.is_empty(), "sends the new tech prefix"),
            (old_trunk.srtp != Srtp::Required && new_trunk.srtp == Srtp::Required, "offers SRTP"),
            (!requires_signature(old_trunk) && requires_signature(new_trunk), "sends a valid STIR/SHAKEN signature"),
        ];
        for (_, demand) in demands.into_iter().filter(|(is_new, _)| *is_new) {
            warnings.push(format!("calls from trunk {name} will fail unless its peer {demand}"));
        }
    });
    warnings
}

fn requires_signature(trunk: &Trunk) -> bool {
    trunk.stir.as_ref().is_some_and(|stir| stir.verify == Verification::Require)
}

/// A warning for each emergency number that a trunk's egress rules rewrite. Only the carrier knows whether it expects
/// that.
pub(crate) fn find_rewritten_emergency_numbers(tables: &Tables) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    for entry in tables.screens().values().flat_map(|screen| &screen.emergency) {
        for name in &entry.trunks {
            let Some(egress) = tables.trunks().get(name).and_then(|trunk| trunk.egress.as_ref()) else { continue };
            let number = format!("{}{}", egress.tech_prefix, entry.number);
            if let Some((sent, _)) = egress.rules.number(NumberField::Called, &number)
                && sent != number
            {
                warnings.insert(format!(
                    "emergency calls to {} will fail unless trunk {name} accepts {sent}, as its egress rules write it",
                    entry.number
                ));
            }
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tables(trunk_keys: &str, egress_keys: &str) -> Tables {
        let text = format!(
            "screen = [{{ name = 's', emergency = [{{ number = '112', trunks = ['t'] }}] }}]\n\
             [[trunk]]\nname = 't'\ningress = {{ from = ['192.0.2.1'] }}\n{trunk_keys}\n\
             [trunk.egress]\ngateways = ['192.0.2.1']\n{egress_keys}"
        );
        let document = schema::Document::parse(&[("t.toml".into(), text)]).expect("it reads");
        let mut tables = Tables::default();
        document.rows().for_each(|row| tables.put(row.clone()));
        tables
    }

    #[test]
    fn new_demands_on_a_peer_are_named_once() {
        for (keys, demand) in [("srtp = 'required'", "offers SRTP"), ("stir = { verify = 'require' }", "signature")] {
            let strict = tables(keys, "");
            assert!(find_new_demands(&tables("", ""), &strict).concat().ends_with(demand), "{keys}");
            assert_eq!(find_new_demands(&strict, &tables(keys, "tech_prefix = '9'")), Vec::<String>::new());
        }
    }

    #[test]
    fn rule_that_rewrites_an_emergency_number_is_named() {
        let warnings = |pattern: &str| {
            let rule = format!("rules = [{{ action = 'called', match = '{pattern}', value = '00${{1}}' }}]");
            Vec::from_iter(find_rewritten_emergency_numbers(&tables("", &rule))).concat()
        };
        assert!(warnings("^(.*)$").contains("unless trunk t accepts 00112"), "{}", warnings("^(.*)$"));
        assert_eq!(warnings("^(.{7,})$"), "");
    }
}
