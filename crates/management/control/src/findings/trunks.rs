//! Findings about trunks: gateways, registrations, channels and demotions.

use super::counted;
use api::Finding;
use api::Severity::{Critical, Notice, Warning};
use primitives::clock::Wall;
use routing::health::{HealthState, HealthVerdict};
use routing::view::pool_of;
use routing::{CarrierRuntimeState, View};
use schema::{Country, Name};
use std::collections::{BTreeMap, BTreeSet};

/// The most destinations that the finding of a demoted vendor names.
const MAX_NAMED_DESTINATIONS: usize = 5;

/// The findings of a trunk or of an account's pool of channels, the worst first.
#[must_use]
pub fn check_trunk(view: &View, trunk: &api::Trunk, now: Wall) -> Vec<Finding> {
    let (subject_type, name) = pool_of(&trunk.name).map_or(("trunk", &*trunk.name), |account| ("account", account));
    let declare = |severity: api::Severity, state: &str, fix: &str| {
        severity.finding("trunks", format!("{subject_type} {name} {state}"), fix).about(subject_type, name)
    };
    let row = view.trunk(&trunk.name);
    // The state of a trunk that was taken out no longer matters to calls.
    if let Some(row) = row.filter(|row| row.is_disabled(now)) {
        let end = if row.disabled { None } else { row.disabled_until };
        let end = end.map_or_else(|| "further notice".to_owned(), api::show_time);
        let finding = declare(Notice, "is out of service", "return it to service when its peer is ready");
        return vec![finding.with_evidence(format!("routing skips it until {end}"))];
    }
    let mut findings = Vec::new();
    let down: Vec<&api::Gateway> = trunk.gateways.iter().filter(|gateway| gateway.state == "down").collect();
    if let Some(first) = down.first() {
        let why = first.sites.iter().find_map(|site| site.why.as_deref()).unwrap_or("is down");
        let fix = "check the address and the firewall, and contact the peer";
        let finding = if down.len() == trunk.gateways.len() {
            declare(Critical, "is down", fix).with_alert("TrunkUnreachable")
        } else {
            declare(Warning, &format!("has lost {}", counted(down.len() as u64, "gateway")), fix)
                .with_alert("GatewayDown")
        };
        let mut evidence = format!("gateway {} {why}", first.address);
        let mut emergency_entries = view.tables().screens().values().flat_map(|screen| &screen.emergency);
        if emergency_entries.any(|entry| entry.trunks.iter().any(|listed| **listed == *trunk.name)) {
            evidence += "; the trunk carries emergency calls";
        }
        findings.push(finding.with_evidence(evidence));
    }
    if trunk.registered == Some(false) {
        let why = trunk.nodes.iter().find_map(|share| share.why.as_deref()).unwrap_or("no response yet");
        let fix = format!("watch the next attempt with `tandem registrations trace {name}`");
        findings.push(declare(Critical, "is not registered", &fix).with_evidence(why).with_alert("TrunkNotRegistered"));
    }
    if let Some(limit) = trunk.channels_limit.filter(|limit| trunk.channels_used >= *limit) {
        let evidence = format!("{} of {limit} channels are in use, so further calls are rejected", trunk.channels_used);
        let alert = if row.is_some() { "TrunkChannelsNearLimit" } else { "CustomerAtLimit" };
        let finding = declare(Warning, "is at its channel limit", "raise `channels` if the calls are genuine");
        findings.push(finding.with_evidence(evidence).with_alert(alert));
    }
    if let Some(address) = row.and_then(|row| row.ingress.as_ref()?.requested.first()) {
        let finding = declare(Notice, "has an address to approve", "approve or reject it on the trunk's page");
        findings.push(finding.with_evidence(format!("its customer wants to call from {address}")));
    }
    findings.sort_by_key(|finding| finding.severity);
    findings
}

/// One finding for each vendor and reason for which route health tries it last.
pub(crate) fn check_demotions(view: &View, quality: &CarrierRuntimeState, now: Wall) -> Vec<Finding> {
    let mut demotions = BTreeMap::<(Name, &str), (HealthVerdict, BTreeSet<String>)>::new();
    for (route, report) in quality.health.reports(now) {
        let destination =
            Country::of(report.number).map_or_else(|| format!("prefix {route}"), |it| it.name().to_owned());
        for trunk in report.breakouts.into_iter().flat_map(|breakout| breakout.trunks) {
            let is_in_service = view.trunk(&trunk.trunk).is_some_and(|row| !row.is_disabled(now));
            if let Some(verdict) = trunk.verdict
                && matches!(verdict.state, HealthState::Demoted(_))
                && is_in_service
            {
                let demotion = demotions.entry((trunk.trunk, verdict.name())).or_insert((verdict, BTreeSet::new()));
                demotion.1.insert(destination.clone());
            }
        }
    }
    let mut findings = Vec::new();
    for ((trunk, reason), (verdict, destinations)) in demotions {
        let mut named = Vec::from_iter(destinations.iter().take(MAX_NAMED_DESTINATIONS).cloned()).join(", ");
        if destinations.len() > MAX_NAMED_DESTINATIONS {
            named += &format!(" and {} more", destinations.len() - MAX_NAMED_DESTINATIONS);
        }
        let finding = if reason == "false_answers" {
            let what = format!("trunk {trunk} is demoted for false answers to {named}");
            Warning.finding("vendors", what, "claim the calls on the console's page Vendors").with_alert("FalseAnswers")
        } else {
            let what = format!("trunk {trunk} is demoted for failing calls to {named}");
            Warning.finding(
                "vendors",
                what,
                "open a ticket with the vendor; the console's page Vendors has the figures",
            )
        };
        findings.push(finding.about("trunk", &trunk).with_evidence(verdict.to_string()));
    }
    findings
}
