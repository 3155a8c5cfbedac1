//! Reports the cluster's findings as events and as the metric `tandem_findings`. One node does so at a time.

use super::FindingsPurpose;
use crate::findings::{self, FindingStarts};
use crate::live::Control;
use crate::live::events::reports_for_cluster;
use api::{Finding, Severity, show_time};
use events::Event;
use schema::EventType;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use supervise::ServiceSpec;
use tokio::time::Instant;

/// The shortest pause between two reports.
const FINDINGS_REPORT_INTERVAL: Duration = Duration::from_secs(15);
/// The longest one, however long a report takes.
const MAX_FINDINGS_REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// The pause is this many times as long as a report, which keeps its share of a core small in a large cluster.
const PAUSE_PER_REPORT_TIME: u32 = 10;
/// The most findings with events and a shared start time. They are sent to every node with each report.
const MAX_TRACKED_FINDINGS: usize = 2_000;

pub(in crate::live) fn service(control: &Arc<Control>) -> ServiceSpec {
    ServiceSpec::new("findings", Arc::clone(control), |control| async move { report_findings(&control).await })
}

async fn report_findings(control: &Control) {
    let mut pause = FINDINGS_REPORT_INTERVAL;
    // The incarnation in which this node made the last report. After a fence, another node may have made one.
    let mut reporting_incarnation = None;
    loop {
        tokio::time::sleep(pause).await;
        if !reports_for_cluster(&control.parts) {
            control.finding_samples.lock().clear();
            reporting_incarnation = None;
            continue;
        }
        let incarnation = Some(control.parts.cluster.incarnation());
        if reporting_incarnation != incarnation {
            control.adopt_open_findings().await;
            reporting_incarnation = incarnation;
        }
        let began = Instant::now();
        let current = control.findings(FindingsPurpose::Report).await.findings;
        *control.finding_samples.lock() = findings::to_samples(&current);
        let urgent = current.iter().take_while(|finding| finding.severity != Severity::Notice).count();
        let tracked = &current[..urgent.min(MAX_TRACKED_FINDINGS)];
        let previous = control.local.open_findings();
        let changes = to_events(&previous, tracked, &show_time(supervise::now().wall));
        if !changes.is_empty() && publish_events(control, changes).await {
            let start = |finding: &Finding| (finding.id.clone(), finding.since.clone().unwrap_or_default());
            *control.local.finding_starts.lock() = tracked.iter().map(start).collect();
            control.share_open_findings().await;
        }
        pause = (began.elapsed() * PAUSE_PER_REPORT_TIME).clamp(FINDINGS_REPORT_INTERVAL, MAX_FINDINGS_REPORT_INTERVAL);
    }
}

async fn publish_events(control: &Control, changes: Vec<Event>) -> bool {
    let published = control.events().blocking(move |events| events.publish(&changes)).await;
    if let Err(error) = &published {
        tracing::error!(%error, "events: failed to store `finding.opened` or `finding.closed`; retrying");
    }
    published.is_ok()
}

/// An event's ID follows from the finding and its start, so a node that takes over repeats none.
fn to_events(previous: &FindingStarts, current: &[Finding], now: &str) -> Vec<Event> {
    let mut changes = Vec::new();
    for (id, since) in previous {
        if !current.iter().any(|finding| finding.id == *id) {
            let data = json!({ "id": id, "since": since });
            changes.push(Event::new(EventType::FindingClosed, (id, since), now.to_owned(), &data));
        }
    }
    for finding in current.iter().filter(|finding| !previous.contains_key(&finding.id)) {
        let since = finding.since.as_deref().unwrap_or(now);
        changes.push(Event::new(EventType::FindingOpened, (&finding.id, since), now.to_owned(), &json!(finding)));
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_and_ended_findings_have_events() {
        let finding = |id: &str| Finding { id: id.to_owned(), ..Severity::Warning.finding("disk", "full", "free it") };
        let previous = ["ended", "lasting"].map(|id| (id.to_owned(), "10:00".to_owned())).into();
        let changes = to_events(&previous, &[finding("lasting"), finding("new")], "10:05");
        let opened = Event::new(EventType::FindingOpened, ("new", "10:05"), "10:05".to_owned(), &json!(finding("new")));
        let ended = json!({ "id": "ended", "since": "10:00" });
        assert_eq!(
            changes,
            [Event::new(EventType::FindingClosed, ("ended", "10:00"), "10:05".to_owned(), &ended), opened]
        );
    }
}
