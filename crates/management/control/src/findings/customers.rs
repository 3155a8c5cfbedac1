//! Findings about accounts: fraud, credit and authentication.

use super::counted;
use api::Finding;
use api::Severity::{Critical, Notice, Warning};
use primitives::clock::Wall;
use routing::View;
use std::collections::BTreeSet;

/// For how long a customer's last rejected request is reported, in milliseconds.
const REJECTION_MAX_AGE_MS: u64 = 600_000;
/// The rejected requests from which a source is reported. A mistyped password is no finding.
const MIN_REPORTED_REJECTIONS: u64 = 5;

/// The finding of an open fraud incident.
pub(crate) fn check_incident(incident: &api::Incident) -> Finding {
    let account = &incident.account;
    let finding = if incident.is_stopped() {
        let fix = "contact the customer and change the stolen password; `tandem fraud undo` then lifts the block";
        Warning.finding("fraud", format!("fraud was stopped at {account}"), fix)
    } else {
        let fix = "stop the calls with `tandem fraud stop`, or close the incident with `tandem fraud undo`";
        Critical.finding("fraud", format!("fraud is suspected at {account}"), fix)
    };
    let is_limited = incident.actions.iter().any(|taken| taken.action != "alert" && taken.undone.is_none());
    finding
        .about("account", account)
        .with_evidence(&incident.reason)
        .with_start(&incident.opened)
        .with_alert(if is_limited { "FraudBlocked" } else { "FraudSuspected" })
}

/// What keeps an account from calling, or us from calling through it.
pub(crate) fn check_account(view: &View, account: &api::Account) -> Vec<Finding> {
    let name = &account.name;
    let mut findings = Vec::new();
    if view.account(name).is_some_and(|row| row.suspended) {
        let finding =
            Notice.finding("customers", format!("account {name} is suspended"), "resume it when that is over");
        findings.push(finding.with_evidence("only emergency calls pass"));
    } else if let Some(day) = crate::billing::credit_forecast::day_to_warn_of(account) {
        let what = format!("fees will stop the calls of account {name} on {day}");
        let finding = Warning.finding("customers", what, "ask for a payment, or raise its `credit_limit`");
        let fees = account.stopping_fees.as_deref().unwrap_or_default();
        findings
            .push(finding.with_evidence(format!("its balance is {}, and {fees} are due on that day", account.balance)));
    } else if account.lasts_hours == Some(0) && account.spent_today.parse::<f64>().is_ok_and(|spent| spent > 0.0) {
        let what = format!("account {name} is running out of credit");
        let finding = Warning.finding("customers", what, "ask for a payment, or raise its `credit_limit`");
        findings.push(
            finding.with_evidence("at today's spending, it lasts less than an hour").with_alert("AccountRunsLow"),
        );
    }
    if account.vendor.as_ref().is_some_and(|vendor| vendor.exhausted) {
        let what = format!("account {name} gives us no more credit");
        let finding = Warning.finding("vendors", what, "pay the vendor, and post the payment");
        findings.push(finding.with_evidence("routing skips its trunks"));
    }
    findings.into_iter().map(|finding| finding.about("account", name)).collect()
}

/// Scanners are rejected all day, so only a source that names a customer's trunk or user is a finding.
pub(crate) fn check_rejections(rejections: &[api::RejectedSource], now: Wall) -> Vec<Finding> {
    let mut reported = BTreeSet::new();
    let mut findings = Vec::new();
    for source in rejections {
        let (subject_type, name) = match (&source.trunk, &source.account) {
            (Some(trunk), _) => ("trunk", trunk),
            (None, Some(account)) => ("account", account),
            (None, None) => continue,
        };
        let is_recent = api::parse_time(&source.last).unwrap_or_default().0 + REJECTION_MAX_AGE_MS >= now.0;
        if is_recent && source.count >= MIN_REPORTED_REJECTIONS && reported.insert(name) {
            let requests = counted(source.count, "request");
            let evidence = format!("{requests} from {}: {}", source.address, source.reason.replace('_', " "));
            let fix =
                "confirm the address, password and tech prefix with the peer; `tandem rejections` lists the requests";
            let finding = Warning.finding("authentication", format!("{name} fails to authenticate"), fix);
            let finding = finding.about(subject_type, name).with_evidence(evidence).with_start(&source.first);
            findings.push(finding.with_alert("CustomerCannotAuthenticate"));
        }
    }
    findings
}
