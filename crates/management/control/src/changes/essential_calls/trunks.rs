//! What endangers the calls of single trunks, although no essential call may fail yet.

use api::Finding;
use api::Severity::{Notice, Warning};
use call::dry_run::DryRun;
use primitives::clock::Wall;
use routing::View;
use schema::{Name, Tables};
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
        let Some((was, is)) = was.and_then(|it| it.ingress.as_ref()).zip(is.and_then(|it| it.ingress.as_ref())) else {
            return;
        };
        let demands = [
            (was.ha1.is_none() && is.ha1.is_some(), "answers a digest challenge with `ingress.password`"),
            (was.certificate.is_none() && is.certificate.is_some(), "presents its certificate over TLS"),
            (was.tech_prefix != is.tech_prefix && !is.tech_prefix.is_empty(), "sends the new tech prefix"),
        ];
        for (_, demand) in demands.into_iter().filter(|(is_new, _)| *is_new) {
            warnings.push(format!("calls from trunk {name} will fail unless its peer {demand}"));
        }
    });
    warnings
}
