//! Findings about the cluster's quorum, sites and members.

use api::Finding;
use api::Severity::{Critical, Notice, Warning};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Whether the cluster has declared a node down.
#[must_use]
pub fn is_down(node: &api::Member) -> bool {
    matches!(&*node.state, "down" | "fenced")
}

/// The nodes of each site.
#[must_use]
pub fn nodes_by_site(cluster: &api::Cluster) -> BTreeMap<&str, Vec<&api::Member>> {
    let mut sites = BTreeMap::<&str, Vec<_>>::new();
    for node in &cluster.nodes {
        sites.entry(&node.site).or_default().push(node);
    }
    sites
}

/// `unchecked` are the nodes that did not send their own findings.
pub(crate) fn check_cluster(cluster: &api::Cluster, unchecked: &[api::Missing]) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !cluster.quorum {
        let what = "the cluster has no quorum, so no call is taken over and nothing can be changed";
        let fix = "start or reconnect a majority of the voting nodes";
        findings.push(Critical.finding("cluster", what, fix).with_alert("RaftNoLeader"));
    }
    if cluster.revision == 0 {
        let what = "the tables are empty, so every call is rejected";
        let fix = "add trunks with the console or `tandem apply`, or restore a backup";
        findings.push(Notice.finding("cluster", what, fix));
    }
    for (site, nodes) in nodes_by_site(cluster) {
        if nodes.iter().all(|node| is_down(node)) {
            let evidence = if nodes.iter().all(|node| node.state == "fenced") {
                "the other nodes have taken over"
            } else {
                "no response, and the other nodes have not taken over yet"
            };
            let finding =
                Critical.finding("cluster", format!("site {site} is down"), "see docs/operate/lose-a-site.md");
            findings.push(finding.about("site", site).with_evidence(evidence).with_alert("SiteDown"));
        }
    }
    for node in &cluster.nodes {
        let missing = cluster.missing.iter().chain(unchecked).find(|missing| missing.node == node.name);
        // A node with another history refuses queries, and has its own finding.
        let missing = if cluster.diverged.contains(&node.name) { None } else { missing };
        findings.extend(check_member(node, missing).into_iter().map(|finding| finding.on(&node.name)));
    }
    findings
}

fn check_member(node: &api::Member, missing: Option<&api::Missing>) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(missing) = missing {
        let what = format!("the node does not answer ({})", missing.why);
        let dns = if node.address.parse::<SocketAddr>().is_ok() { "" } else { " check its DNS record," };
        let fix = format!("run `tandem doctor` on its host,{dns} and allow TCP to {}", node.address);
        findings.push(Critical.finding("cluster", what, fix).with_alert("NodeDown"));
    }
    if !node.sole_copies.is_empty()
        && let Some(data) = node.data_at_risk()
    {
        let severity = if is_down(node) { Critical } else { Warning };
        let fix = "keep its disk until another node has a copy; see docs/operate/copies.md";
        findings
            .push(severity.finding("cluster", format!("only this node has {data}"), fix).with_alert("TooFewCopies"));
    }
    if node.uplink_lost {
        let what = "SIP peers answer only the other nodes, so this one takes no calls";
        findings
            .push(Critical.finding("cluster", what, "check its routes and firewall for SIP").with_alert("UplinkLost"));
    }
    if node.state == "draining" {
        let what = "the node is drained, and takes no new calls";
        findings.push(Notice.finding("cluster", what, "return it to service after the maintenance"));
    }
    findings
}
