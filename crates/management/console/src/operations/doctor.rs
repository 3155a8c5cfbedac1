//! The findings of `tandem doctor`.

use super::issue::{self, HealthIssue, Severity};
use super::snapshots;
use crate::{Cx, Reply, ui};
use api::{Finding, Findings};

pub(super) async fn page(cx: Cx) -> Reply {
    let troubles = Vec::from_iter(snapshots::awaited_findings(&cx).await?.findings.iter().map(as_trouble));
    let checked = "Checked: clocks, ports, limits, disks, certificates, codecs, kernel forwarding and settings.";
    let body = if troubles.is_empty() { ui::empty("No findings", checked) } else { issue::list(&troubles) };
    cx.page("System checks", ui::live("doctor", ui::card("Nodes, hosts and settings", body)))
}

/// The findings that need action, except those about membership, which the overview derives from newer readings.
pub(super) fn for_overview(found: &Findings) -> Vec<HealthIssue> {
    let urgent = found.findings.iter().filter(|it| it.severity != api::Severity::Notice && it.check != "cluster");
    urgent.map(|finding| as_trouble(finding).link("/doctor".to_owned())).collect()
}

fn as_trouble(Finding { node, severity, what, fix, .. }: &Finding) -> HealthIssue {
    let severity = match severity {
        api::Severity::Critical => Severity::Critical,
        api::Severity::Warning => Severity::Warning,
        api::Severity::Notice => Severity::Notice,
    };
    let title = node.as_ref().map_or_else(|| ui::capitalised(what), |node| format!("Node {node}: {what}"));
    HealthIssue::new(severity, title.replace('`', ""), ui::capitalised(fix) + ".")
}
