//! `tandem cluster`: status and membership.

use super::parse;
use super::{Client, escape, text_table};
use crate::output::print_line;
use anyhow::bail;
use clap::Args;
use mesh::certs::{self, CertificateSubject};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

const CLUSTER_STATUS_COLUMNS: [text_table::Column; 12] = [
    ("NODE", "node"),
    ("SITE", "site"),
    ("STATE", "state"),
    ("ROLE", "role"),
    ("OWNS", "owns"),
    ("BACKS", "backs"),
    ("LEASE", "lease"),
    ("RTT", "rtt"),
    ("CALLS", "calls"),
    ("REGS", "registrations"),
    ("REV", "revision"),
    ("ADDRESS", "address"),
];

/// `tandem cluster status`. Exits with 1 if there is no quorum.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn status(client: &Client) -> anyhow::Result<ExitCode> {
    let answer = client.get("cluster")?;
    let cluster: api::Cluster = parse(&answer)?;
    let code = if cluster.quorum { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    if client.json {
        print_line(&answer.to_string());
        return Ok(code);
    }
    headline(&cluster).iter().for_each(|line| print_line(line));
    let rows: Vec<Value> = cluster.nodes.iter().map(|node| row(node, &cluster.nodes)).collect();
    text_table::print(&CLUSTER_STATUS_COLUMNS, &rows, "no node");
    super::lists::below(&answer).iter().for_each(|line| print_line(line));
    Ok(code)
}

/// The lines above the table.
fn headline(cluster: &api::Cluster) -> Vec<String> {
    // A prefix is enough to identify a cluster; the JSON has the full ID.
    let short: String = cluster.id.chars().take(8).collect();
    let id = if short.is_empty() { "no cluster yet".to_owned() } else { format!("cluster {short}") };
    let leader = cluster.leader.as_deref().map_or("nobody leads".to_owned(), |leader| format!("led by {leader}"));
    let up = cluster.nodes.iter().filter(|node| matches!(&*node.state, "up" | "draining")).count();
    let of = cluster.nodes.len();
    let mut lines = vec![format!(
        "{id}, {leader} in term {}, {up} of {of} nodes up, revision {}; asked {}",
        cluster.term, cluster.revision, cluster.me
    )];
    for node in &cluster.diverged {
        lines.push(format!(
            "{node} has another history than {}: changes are refused until you run `tandem cluster resolve`",
            cluster.me
        ));
    }
    if !cluster.quorum {
        lines.push("no quorum: each node continues on its own with the current tables and its share of each trunk's limits; no change can be made".to_owned());
    }
    for (node, via) in cluster.nodes.iter().filter_map(|node| Some((&node.name, node.via.as_ref()?))) {
        lines.push(format!("the link from {} to {node} is down; traffic goes through {via}", cluster.me));
    }
    for node in cluster.nodes.iter().filter(|node| node.uplink_lost) {
        lines.push(format!(
            "{} has lost its uplink: partners answer other nodes but not this one; it is drained and returns by itself",
            node.name
        ));
    }
    for node in cluster.nodes.iter().filter(|node| !node.sole_copies.is_empty()) {
        lines.extend(node.data_at_risk().map(|data| format!("too few copies: only {} has {data}", node.name)));
    }
    lines
}

fn row(node: &api::Member, all: &[api::Member]) -> Value {
    // Older nodes report no digest.
    let differs =
        |other: &api::Member| other.revision == node.revision && other.digest.is_some() && other.digest != node.digest;
    json!({
        "node": node.name,
        "site": node.site,
        "state": if node.uplink_lost { "no uplink" } else { &node.state },
        "role": node.role,
        "owns": node.shards_owned,
        "backs": node.shards_backup,
        "lease": node.lease_remaining_ms.map(|ms| format!("{ms} ms")),
        "rtt": node.rtt_ms.map(|ms| format!("{ms:.1} ms")),
        "calls": node.calls,
        "registrations": node.registrations,
        "revision": node.revision.map(|revision| {
            // Diverged tables with the same revision are distinguished by a digest prefix.
            let digest = node.digest.iter().filter(|_| all.iter().any(differs)).flat_map(|digest| digest.chars());
            let digest: String = digest.take(6).collect();
            if digest.is_empty() { revision.to_string() } else { format!("{revision}:{digest}") }
        }),
        "address": node.address,
    })
}

/// `tandem cluster remove NODE`
///
/// # Errors
/// Fails if the queried node is unreachable, or the named node is not a member or may not be removed.
pub(crate) fn remove(client: &Client, name: &str, force: bool, timeout: Duration) -> anyhow::Result<ExitCode> {
    // The node checks again, and a token may have the scope to remove but not to read.
    let at_risk = super::drain::wait_for_copies(client, name, if force { Duration::ZERO } else { timeout });
    let lost = if force { at_risk? } else { None };
    client.delete(&format!("cluster/nodes/{}{}", escape(name), if force { "?force=true" } else { "" }))?;
    let cluster = client.get("cluster").ok().and_then(|answer| serde_json::from_value::<api::Cluster>(answer).ok());
    let warning = cluster.and_then(|cluster| fragility(&cluster.nodes, name));
    if client.json {
        print_line(&json!({ "removed": name, "lost": lost, "warning": warning }).to_string());
    } else {
        if let Some(lost) = lost {
            print_line(&format!("lost, unless a node that is down or a backup has them: {lost}"));
        }
        print_line(&format!("{name} is removed; to use the machine again, start it with an empty data_dir"));
        if let Some(warning) = warning {
            print_line(&format!("warning: {warning}"));
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// What one more failure would do without the `removed` node. It goes by the running nodes, because the votes may
/// still be moving.
fn fragility(nodes: &[api::Member], removed: &str) -> Option<String> {
    let running =
        Vec::from_iter(nodes.iter().filter(|it| it.name != removed && matches!(&*it.state, "up" | "draining")));
    let sites = BTreeSet::from_iter(running.iter().map(|node| &node.site));
    let (what, fix) = match (running.len(), sites.len()) {
        (1, _) => ("only one node is running, so its failure ends all calls", "start or add two more"),
        (_, 2) => (
            "only two sites are running, so the loss of one can end the quorum",
            "start or add a node or a witness at a third",
        ),
        (2, _) => {
            ("only two nodes are running, so the loss of one can end the quorum", "start or add a third, or a witness")
        }
        _ => return None,
    };
    Some(format!("{what}; {fix}"))
}

/// `tandem cluster rescue NODE…`
///
/// # Errors
/// Fails if the node cannot be reached, is not isolated from the other nodes, or not all of them were named.
pub(crate) fn rescue(client: &Client, lost: &[String]) -> anyhow::Result<ExitCode> {
    let answer = client.send("POST", "cluster/rescue", &json!({ "lost": lost }))?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        print_line(
            "the node continues as a new cluster; now run `tandem cluster remove` for each lost node, so that its CDRs are closed",
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// `tandem cluster certs`
#[derive(Args)]
pub(crate) struct CertsArguments {
    /// Node names, each with optional extra host names and addresses: `fra-1` or `fra-1=192.0.2.1,fra-1.example`.
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    /// Output directory. If it already contains a CA, that CA signs the certificates.
    #[arg(long, default_value = "certs", value_name = "DIR")]
    out: PathBuf,
}

/// Writes the certificate files without contacting a node.
///
/// # Errors
/// Fails if a name is invalid in a certificate, a file exists, or the directory is not writable.
pub(crate) fn certs(arguments: &CertsArguments, json: bool) -> anyhow::Result<ExitCode> {
    let subjects =
        arguments.nodes.iter().map(|node| subject(node)).collect::<anyhow::Result<Vec<CertificateSubject>>>()?;
    let written = certs::make(&arguments.out, &subjects)?;
    if json {
        let files: Vec<String> = written.iter().map(|path| path.display().to_string()).collect();
        print_line(&json!({ "files": files }).to_string());
        return Ok(ExitCode::SUCCESS);
    }
    written.iter().for_each(|path| print_line(&path.display().to_string()));
    let out = arguments.out.display();
    print_line(&format!(
        "\nCopy ca.pem and the node's own two files to each node, and add this to its node.toml:\n\n[cluster.tls]\nca = \"{out}/ca.pem\""
    ));
    print_line(&format!(
        "cert = \"{out}/NODE.pem\"\nkey = \"{out}/NODE.key\"\n\nKeep ca.key off the nodes: anyone who has it can add nodes to the cluster."
    ));
    Ok(ExitCode::SUCCESS)
}

fn subject(node: &str) -> anyhow::Result<CertificateSubject> {
    let (name, hosts) = node.split_once('=').unwrap_or((node, ""));
    let hosts: Vec<String> = hosts.split(',').filter(|host| !host.is_empty()).map(str::to_owned).collect();
    if node.contains('=') && hosts.is_empty() {
        bail!("{node}: the host after `=` is missing; write {name}=192.0.2.1, or {name} alone");
    }
    Ok(CertificateSubject { name: name.to_owned(), hosts })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_a_name_with_or_without_hosts() {
        let read = |text: &str| subject(text).map(|subject| (subject.name, subject.hosts)).ok();
        assert_eq!(read("fra-1"), Some(("fra-1".to_owned(), vec![])));
        let hosts = vec!["192.0.2.1".to_owned(), "fra.example".to_owned()];
        assert_eq!(read("fra-1=192.0.2.1,fra.example"), Some(("fra-1".to_owned(), hosts)));
        assert_eq!(read("fra-1="), None);
    }

    #[test]
    fn a_cluster_without_quorum_reports_it_before_anything_else() {
        let member = |name: &str, state: &str| api::Member {
            name: name.to_owned(),
            state: state.to_owned(),
            ..api::Member::default()
        };
        let nodes = vec![member("a", "up"), member("b", "down"), member("c", "fenced")];
        let cluster = api::Cluster { id: "x7".into(), me: "a".into(), term: 3, nodes, ..api::Cluster::default() };
        let lines = headline(&cluster);
        assert!(lines[0].starts_with("cluster x7, nobody leads in term 3, 1 of 3 nodes up"), "{lines:?}");
        assert!(lines[1].starts_with("no quorum"), "{lines:?}");
        let whole = api::Cluster { quorum: true, leader: Some("a".into()), ..cluster };
        assert_eq!(headline(&whole).len(), 1);
        assert!(row(&member("a", "up"), &[])["calls"].is_null(), "what is not known is a dash, not a nought");
    }

    #[test]
    fn a_removal_warns_if_one_more_failure_can_end_the_quorum() {
        let warning = |names: &str| {
            let member = |name: &str| api::Member {
                name: name.to_owned(),
                site: name[..1].to_owned(),
                state: if name.ends_with("-down") { "down" } else { "up" }.to_owned(),
                ..api::Member::default()
            };
            fragility(&Vec::from_iter(names.split(' ').map(member)), "x1").unwrap_or_default()
        };
        assert_eq!([warning("a1 b1 c1 x1"), warning("a1 a2 a3")], ["", ""]);
        assert!(warning("a1 a2 b1 x1").contains("two sites") && warning("a1 b1 c1-down").contains("two sites"));
        assert!(warning("a1 a2").contains("two nodes") && warning("a1").contains("one node"));
    }

    #[test]
    fn digests_are_shown_where_one_revision_is_not_the_same_everywhere() {
        let holds =
            |digest: &str| api::Member { revision: Some(7), digest: Some(digest.to_owned()), ..api::Member::default() };
        let shown = |all: &[api::Member]| row(&all[0], all)["revision"].clone();
        assert_eq!(shown(&[holds("abcdef99"), holds("abcdef99")]), "7");
        assert_eq!(shown(&[holds("abcdef99"), holds("12345678")]), "7:abcdef");
        assert_eq!(shown(&[holds("abcdef99"), api::Member { digest: None, ..holds("") }]), "7");
    }
}
