//! Derives findings from readings of the cluster, without any I/O.
//!
//! A kind of finding is one call of [`api::Severity::finding`], here or in a node's own checks. `live/doctor.rs`
//! collects them into the list that the console, `tandem doctor`, events, `tandem_findings` and the alerts show.

pub mod cluster;
pub mod customers;
pub mod quality;
pub mod trunks;

use crate::MetricSample;
use api::{Finding, Severity};
use std::collections::BTreeMap;

/// The most series of `tandem_findings` that name a subject. In an outage, every customer has a finding.
const MAX_FINDING_SERIES: usize = 200;
/// The hexadecimal digits of a finding's ID.
const FINDING_ID_DIGITS: usize = 16;

/// The start time of each open finding in the API's format, by its ID.
pub(crate) type FindingStarts = BTreeMap<String, String>;

/// Gives each finding its ID and, unless it is a notice, a start time. Sorts them by severity, and keeps their order
/// within one.
pub(crate) fn complete_findings(findings: &mut [Finding], starts: &FindingStarts, now: &str) {
    let mut occurrences = BTreeMap::<String, usize>::new();
    for finding in findings.iter_mut() {
        let Finding { node, check, severity, subject_type, subject, fix, .. } = &*finding;
        let identity = format!("{node:?}\n{check}\n{}\n{subject_type}\n{subject}\n{fix}", severity.as_str());
        let occurrence = occurrences.entry(identity.clone()).or_default();
        *occurrence += 1;
        finding.id =
            access::tokens::hash(format!("{identity}\n{occurrence}").as_bytes())[..FINDING_ID_DIGITS].to_owned();
        if finding.since.is_none() && finding.severity != Severity::Notice {
            finding.since = Some(starts.get(&finding.id).map_or(now, String::as_str).to_owned());
        }
    }
    findings.sort_by_key(|finding| finding.severity);
}

/// The series of `tandem_findings`. Findings beyond the limit are counted without a subject.
pub(crate) fn to_samples(findings: &[Finding]) -> Vec<MetricSample> {
    let mut counts = BTreeMap::<(Severity, [&str; 4]), u32>::new();
    for finding in findings {
        let alert = finding.alert.as_deref().unwrap_or_default();
        let mut series = (finding.severity, [&*finding.check, &*finding.subject_type, &*finding.subject, alert]);
        if counts.len() >= MAX_FINDING_SERIES && !counts.contains_key(&series) {
            series.1 = [&finding.check, "other", "", alert];
        }
        *counts.entry(series).or_default() += 1;
    }
    let sample = |((severity, [check, subject_type, subject, alert]), count): ((Severity, [&str; 4]), u32)| {
        let labels = [
            ("level", severity.as_str()),
            ("check", check),
            ("subject_type", subject_type),
            ("subject", subject),
            ("alert", alert),
        ];
        MetricSample::new("tandem_findings", &labels, count.into())
    };
    counts.into_iter().map(sample).collect()
}

/// A count with its noun, whose plural ends in `s`.
fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trunk_down(name: &str, what: &str) -> Finding {
        Severity::Critical.finding("trunks", what, "call the carrier").about("trunk", name)
    }

    #[test]
    fn finding_keeps_its_id_and_start_while_its_figures_change() {
        let mut first = [trunk_down("alpha", "3 calls failed"), trunk_down("alpha", "another gateway")];
        complete_findings(&mut first, &FindingStarts::new(), "10:00");
        assert_ne!(first[0].id, first[1].id);
        let starts = first.iter().map(|finding| (finding.id.clone(), finding.since.clone().unwrap())).collect();
        let mut later = [trunk_down("beta", "new"), trunk_down("alpha", "9 calls failed")];
        complete_findings(&mut later, &starts, "10:05");
        assert_eq!(later[1].id, first[0].id);
        assert_eq!(later.map(|finding| finding.since.unwrap()), ["10:05", "10:00"]);
    }

    #[test]
    fn metric_is_bounded_and_counts_every_finding() {
        let findings: Vec<Finding> = (0..1_000).map(|number| trunk_down(&format!("t{number}"), "down")).collect();
        let samples = to_samples(&findings);
        assert_eq!(samples.len(), MAX_FINDING_SERIES + 1);
        let labels =
            [("level", "critical"), ("check", "trunks"), ("subject_type", "other"), ("subject", ""), ("alert", "")];
        assert!(samples.contains(&MetricSample::new("tandem_findings", &labels, 800.0)));
    }
}
