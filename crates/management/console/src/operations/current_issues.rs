//! What is wrong now: the findings of the cluster, trunks, fraud control, accounts and CDRs in one order.

use super::issue::{HealthIssue, Severity};
use super::quality;
use super::snapshots::CustomerIssuesSnapshot;
use super::snippets::{account_url, clock, counted, moment, spending_url, trunk_url};
use super::status::ClusterSnapshot;
use crate::{Cx, ui, url};
use control::reports::degradation::{CallQualitySurvey, Degradation};
use routing::view::pool_of;
use std::collections::{BTreeMap, BTreeSet};

/// For how long a customer's last rejected request is shown, in milliseconds.
const REJECTION_MAX_AGE_MS: u64 = 600_000;

/// All troubles, the worst first. Within a severity, those that affect more calls come first.
pub(super) fn all(
    cx: &Cx,
    status: &ClusterSnapshot,
    survey: Option<&CallQualitySurvey>,
    customers: Option<&CustomerIssuesSnapshot>,
    findings: Option<&api::Findings>,
) -> Vec<HealthIssue> {
    let is_current =
        |found: &Degradation| found.until.is_none() && found.due_to.is_none() && !quality::is_blocked(found);
    let mut all = of_cluster(&status.cluster);
    all.extend(of_fraud(cx));
    all.extend(super::addresses::troubles(cx));
    all.extend(status.trunks.iter().flat_map(|trunk| of_trunk(cx, trunk)));
    all.extend(survey.iter().flat_map(|survey| quality::troubles(cx, survey, is_current)));
    all.extend(customers.iter().flat_map(|customers| of_customers(cx, customers)));
    all.extend(findings.into_iter().flat_map(super::doctor::for_overview));
    all.sort_by_key(|trouble| trouble.severity);
    all
}

pub(super) fn is_down(node: &api::Member) -> bool {
    matches!(&*node.state, "down" | "fenced")
}

pub(super) fn sites(cluster: &api::Cluster) -> BTreeMap<&str, Vec<&api::Member>> {
    let mut sites = BTreeMap::<&str, Vec<_>>::new();
    cluster.nodes.iter().for_each(|node| sites.entry(&node.site).or_default().push(node));
    sites
}

fn of_cluster(cluster: &api::Cluster) -> Vec<HealthIssue> {
    let mut all = Vec::new();
    if !cluster.quorum {
        let detail = "Calls go on, but the configuration cannot be changed and no node can take over another's calls.";
        all.push(HealthIssue::new(Severity::Critical, "The cluster has no quorum", detail));
    }
    for node in cluster.nodes.iter().filter(|node| !node.sole_copies.is_empty()) {
        let (severity, title) = match is_down(node) {
            true => (Severity::Critical, "Stored data is unavailable"),
            false => (Severity::Warning, "Stored data has only one copy"),
        };
        let detail = |data| format!("Only {} has {data}. Keep its disk until another node has a copy.", node.name);
        all.extend(node.data_at_risk().map(|data| HealthIssue::new(severity, title, detail(data))));
    }
    for (site, nodes) in sites(cluster) {
        let detail = |nodes: &[&api::Member]| match nodes.iter().all(|node| node.state == "fenced") {
            true => "The other nodes have taken over.",
            false => "No response, and the other nodes have not taken over yet.",
        };
        if nodes.iter().all(|node| is_down(node)) {
            all.push(HealthIssue::new(Severity::Critical, format!("Site {site} is down"), detail(&nodes)));
            continue;
        }
        for node in nodes {
            let (severity, state, detail) = match &node.via {
                _ if is_down(node) => (Severity::Critical, "is down", detail(&[node]).to_owned()),
                _ if node.uplink_lost => {
                    (Severity::Critical, "has lost its uplink", "SIP peers answer only the other nodes.".to_owned())
                }
                Some(via) => (Severity::Warning, "has no direct link", format!("{} reaches it via {via}.", cluster.me)),
                None if node.state == "draining" => (
                    Severity::Notice,
                    "is drained",
                    "It takes no new calls until it is returned to service.".to_owned(),
                ),
                None => continue,
            };
            all.push(HealthIssue::new(severity, format!("Node {} {state}", node.name), detail));
        }
    }
    all
}

fn of_fraud(cx: &Cx) -> Vec<HealthIssue> {
    let trouble = |incident: api::Incident| {
        let (severity, state) = match super::fraud::is_stopped(&incident) {
            true => (Severity::Warning, "Fraud was stopped"),
            false => (Severity::Critical, "Fraud is suspected"),
        };
        let detail = format!("{}. Since {}.", ui::capitalised(&incident.reason), clock(cx, moment(&incident.opened)));
        HealthIssue::new(severity, format!("{state} at {}", incident.account), detail)
            .link(spending_url(&incident.account))
    };
    control::billing::incidents::list(cx.tables(), &api::IncidentFilter::default())
        .incidents
        .into_iter()
        .map(trouble)
        .collect()
}

/// Until when a trunk is out of service, in words; `None` if it is in service.
pub(super) fn outage(cx: &Cx, trunk: &schema::Trunk) -> Option<String> {
    let until = trunk.disabled_until.filter(|_| !trunk.disabled);
    trunk.is_disabled(api::now()).then(|| until.map_or_else(|| "further notice".to_owned(), |until| clock(cx, until)))
}

/// The troubles of a trunk or of an account's pool, the worst first.
pub(super) fn of_trunk(cx: &Cx, trunk: &api::Trunk) -> Vec<HealthIssue> {
    let (who, href) = match pool_of(&trunk.name) {
        Some(account) => (format!("Account {account}"), account_url(account)),
        None => (format!("Trunk {}", trunk.name), trunk_url(&trunk.name)),
    };
    let trouble =
        |severity, state: &str, detail| HealthIssue::new(severity, format!("{who} {state}"), detail).link(href.clone());
    // The state of a trunk that was taken out no longer matters to calls.
    if let Some(until) = cx.view().trunk(&trunk.name).and_then(|row| outage(cx, row)) {
        return vec![trouble(Severity::Notice, "is out of service", format!("Routing skips it until {until}."))];
    }
    let mut all = Vec::new();
    let down: Vec<&api::Gateway> = trunk.gateways.iter().filter(|gateway| gateway.state == "down").collect();
    if let Some(first) = down.first() {
        let why = first.sites.iter().find_map(|site| site.why.as_deref()).unwrap_or("is down");
        let detail = format!("Gateway {} {why}.", first.address);
        all.push(match down.len() == trunk.gateways.len() {
            true => trouble(Severity::Critical, "is down", detail),
            false => trouble(Severity::Warning, &format!("has lost {}", counted(down.len(), "gateway")), detail),
        });
    }
    if trunk.registered == Some(false) {
        let why = trunk.nodes.iter().find_map(|share| share.why.as_deref()).unwrap_or("no response yet");
        all.push(trouble(Severity::Critical, "is not registered", format!("{}.", ui::capitalised(why))));
    }
    if let Some(limit) = trunk.channels_limit.filter(|limit| trunk.channels_used >= *limit) {
        let detail = format!("{} of {limit} channels are in use, so further calls are rejected.", trunk.channels_used);
        all.push(trouble(Severity::Warning, "is at its channel limit", detail));
    }
    all.sort_by_key(|trouble| trouble.severity);
    all
}

fn of_customers(cx: &Cx, CustomerIssuesSnapshot { accounts, rejections }: &CustomerIssuesSnapshot) -> Vec<HealthIssue> {
    let (mut all, view) = (Vec::new(), cx.view());
    for account in accounts {
        let trouble = |severity, state: &str, detail: String| {
            HealthIssue::new(severity, format!("Account {} {state}", account.name), detail)
                .link(account_url(&account.name))
        };
        if view.account(&account.name).is_some_and(|row| row.suspended) {
            let suspended = trouble(Severity::Notice, "is suspended", "Only emergency calls pass.".to_owned());
            all.push(suspended.link(spending_url(&account.name)));
        } else if account.lasts_hours == Some(0) {
            let detail = "At today's spending, it lasts less than an hour.".to_owned();
            all.push(trouble(Severity::Warning, "is running out of credit", detail));
        }
        if account.vendor.as_ref().is_some_and(|vendor| vendor.exhausted) {
            let detail = "Routing skips its trunks until you post a payment.".to_owned();
            all.push(trouble(Severity::Warning, "gives us no more credit", detail));
        }
    }
    // Scanners are rejected all day. Only a source that names a customer's trunk or user is a trouble.
    let (since, mut seen) = (api::now().0.saturating_sub(REJECTION_MAX_AGE_MS), BTreeSet::new());
    for source in rejections.rejections.iter().filter(|source| moment(&source.last).0 >= since) {
        let Some(name) = source.trunk.as_ref().or(source.account.as_ref()).filter(|name| seen.insert(*name)) else {
            continue;
        };
        let (count, why) = (counted(source.count, "request"), source.reason.replace('_', " "));
        let detail = format!("{count} from {} since {}: {why}.", source.address, clock(cx, moment(&source.first)));
        let trouble = HealthIssue::new(Severity::Warning, format!("{name} fails to authenticate"), detail);
        all.push(trouble.link(url("/rejections", &[("sources.q", name)])));
    }
    all
}
