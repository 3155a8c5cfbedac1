//! The findings of `tandem doctor`.

use super::issue::{self, HealthIssue};
use super::quality;
use super::snapshots::{self, known};
use crate::{Cx, Reply, ui};
use api::Findings;
use control::reports::degradation::CallQualitySurvey;

pub(super) async fn page(cx: Cx) -> Reply {
    let (findings, survey) = tokio::join!(snapshots::awaited_findings(&cx), snapshots::survey(&cx));
    let issues = to_issues(&cx, &*findings?, known(survey.as_ref()));
    let checked = "Checked: nodes, hosts, settings, trunks, accounts, essential calls and the calls of the last hour.";
    let body = if issues.is_empty() { ui::empty("No findings", checked) } else { issue::list(&issues) };
    cx.page("System checks", ui::live("doctor", ui::card("Findings", body)))
}

/// The survey adds a chart to the findings about call quality.
pub(super) fn to_issues(cx: &Cx, found: &Findings, survey: Option<&CallQualitySurvey>) -> Vec<HealthIssue> {
    let mut issues = Vec::new();
    for finding in &found.findings {
        let charted = survey.and_then(|survey| quality::chart_finding(cx, survey, finding));
        issues.push(charted.unwrap_or_else(|| HealthIssue::from_finding(cx, finding)));
    }
    issues
}
