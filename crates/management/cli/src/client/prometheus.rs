//! `tandem prometheus`: a Prometheus configuration for this cluster, and the files that it refers to.

mod server_name;

use super::{Client, parse};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

macro_rules! shipped {
    ($($directory:literal $file:literal),*) => {
        &[$((concat!($directory, $file), include_str!(concat!("../../../../../deploy/prometheus/", $file)))),*]
    };
}

/// The alert rules, and the runbooks that they link to.
const ALERT_RULES_AND_RUNBOOKS: &[(&str, &str)] = shipped!(
    "tandem/" "rules/accounts.yml",
    "tandem/" "rules/alerts.yml",
    "tandem/" "rules/customers.yml",
    "tandem/" "rules/findings.yml",
    "tandem/" "rules/recording.yml",
    "" "consoles/alerts.html",
    "" "consoles/certificates.html",
    "" "consoles/lose-a-site.html"
);
const PROMETHEUS_CA_FILE: &str = "tandem/ca.pem";

/// A scrape job: the nodes whose certificates are valid for the same name.
struct ScrapeJob<'n> {
    /// `None` for the nodes' addresses.
    server_name: Option<String>,
    nodes: Vec<&'n api::ScrapeTarget>,
}

/// How Prometheus connects to the nodes.
struct ScrapeAccess {
    scheme: &'static str,
    ca_file: Option<String>,
    token: Option<String>,
}

/// Writes the files into Prometheus's `directory`, creates a token, and prints the configuration.
///
/// # Errors
/// Fails if the node is unreachable, a file cannot be written, or the caller may not create tokens.
pub(crate) fn run(client: &Client, directory: &Path) -> anyhow::Result<ExitCode> {
    let mut nodes: Vec<api::ScrapeTarget> = parse(&client.get("prometheus-targets")?)?;
    let is_cluster = !nodes.is_empty();
    if !is_cluster {
        nodes.push(find_standalone_node(client)?);
    }
    let directory = std::path::absolute(directory)?;
    write_files(client, &directory)?;
    let scheme = if client.base.starts_with("https:") { "https" } else { "http" };
    let jobs = group_by_server_name(client, scheme, &nodes);
    let ca_file = client.ca_pem.as_ref().map(|_| directory.join(PROMETHEUS_CA_FILE).to_string_lossy().into_owned());
    let token = client.token.as_ref().map(|_| create_token(client)).transpose()?;
    let access = ScrapeAccess { scheme, ca_file, token };
    // JSON is valid YAML, and quotes any text.
    print_line(
        "# A complete configuration. To keep an existing one, add the entries of rule_files and scrape_configs to it.",
    );
    print_line(&format!("rule_files:\n  - {}", json!(directory.join("tandem/rules/*.yml").to_string_lossy())));
    print_line("alerting:\n  alertmanagers:\n    - static_configs: [{targets: [\"127.0.0.1:9093\"]}]");
    print_line("scrape_configs:");
    for (index, job) in jobs.iter().enumerate() {
        print_job(index, job, &access);
        if index == 0 && is_cluster {
            print_discovery(job, &nodes, &access);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// A node without `[cluster]` is scraped where this command has reached it.
fn find_standalone_node(client: &Client) -> anyhow::Result<api::ScrapeTarget> {
    let listing: api::Nodes = parse(&client.get("nodes")?)?;
    let node = listing.nodes.into_iter().next().context("the node does not list itself")?;
    let url: ureq::http::Uri = client.base.parse()?;
    let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
    let labels = BTreeMap::from([("node".to_owned(), node.name), ("site".to_owned(), node.site)]);
    Ok(api::ScrapeTarget { targets: vec![format!("{}:{port}", url.host().unwrap_or_default())], labels })
}

fn write_files(client: &Client, directory: &Path) -> anyhow::Result<()> {
    let ca = client.ca_pem.as_deref().map(|pem| (PROMETHEUS_CA_FILE, pem));
    let files = Vec::from_iter(ALERT_RULES_AND_RUNBOOKS.iter().copied().chain(ca));
    // Prometheus serves pages from one directory, which may have the operator's own.
    for (name, _) in files.iter().filter(|(name, _)| !name.starts_with("tandem/")) {
        let path = directory.join(name);
        if std::fs::read_to_string(&path).is_ok_and(|text| !text.to_lowercase().contains("tandem")) {
            anyhow::bail!("{} is not one of Tandem's runbooks; rename it, and run this again", path.display());
        }
    }
    for (name, text) in files {
        let path = directory.join(name);
        let written =
            std::fs::create_dir_all(path.parent().unwrap_or(directory)).and_then(|()| std::fs::write(&path, text));
        written.with_context(|| format!("cannot write {}; use sudo, or name another directory", path.display()))?;
    }
    Ok(())
}

fn create_token(client: &Client) -> anyhow::Result<String> {
    let name = format!("prometheus-{}", api::now().0);
    let request = api::NewToken { name: name.clone(), role: api::Role::Viewer, account: None, expires: None };
    let created: api::CreatedToken = parse(&client.send("POST", "tokens", &json!(request))?)?;
    remark(&format!("the configuration holds the new token {name}; let only Prometheus read it"));
    Ok(created.token)
}

/// Connects to each node as Prometheus will. A node that cannot be reached joins the largest job, which comes first.
fn group_by_server_name<'n>(client: &Client, scheme: &str, nodes: &'n [api::ScrapeTarget]) -> Vec<ScrapeJob<'n>> {
    let mut by_name = BTreeMap::<Option<String>, Vec<&api::ScrapeTarget>>::new();
    let mut unreachable = Vec::new();
    for node in nodes {
        let address = node.targets.first().map_or("", String::as_str);
        match server_name::find_server_name(client, scheme == "https", address) {
            Ok(name) => by_name.entry(name).or_default().push(node),
            Err(error) => {
                remark(&format!("Prometheus cannot scrape {address} from this host yet: {error:#}"));
                unreachable.push(node);
            }
        }
    }
    let mut jobs: Vec<_> = by_name.into_iter().map(|(server_name, nodes)| ScrapeJob { server_name, nodes }).collect();
    jobs.sort_by_key(|job| std::cmp::Reverse(job.nodes.len()));
    match jobs.first_mut() {
        Some(largest) => largest.nodes.extend(unreachable),
        None => jobs.push(ScrapeJob { server_name: None, nodes: unreachable }),
    }
    jobs
}

/// Static targets stay known while their nodes are down, also after a restart of Prometheus.
fn print_job(index: usize, job: &ScrapeJob<'_>, access: &ScrapeAccess) {
    let name = if index == 0 { "tandem".to_owned() } else { format!("tandem-{}", index + 1) };
    print_line(&format!("  - job_name: {name}\n    # The alerts depend on this interval."));
    print_line("    scrape_interval: 10s\n    scrape_timeout: 5s\n    honor_labels: true");
    print_line(&format!("    scheme: {}", access.scheme));
    print_access("    ", job, access);
    print_line("    static_configs:");
    for node in &job.nodes {
        let mut labels = node.labels.clone();
        labels.insert("job".to_owned(), "tandem".to_owned());
        print_line(&format!("      - targets: {}\n        labels: {}", json!(node.targets), json!(labels)));
    }
}

fn print_discovery(job: &ScrapeJob<'_>, nodes: &[api::ScrapeTarget], access: &ScrapeAccess) {
    print_line("    # Each of these nodes lists the nodes that join later.\n    http_sd_configs:");
    for address in job.nodes.iter().flat_map(|node| &node.targets) {
        let url = format!("{}://{address}/api/v1/prometheus-targets", access.scheme);
        print_line(&format!("      - url: {}", json!(url)));
        print_access("        ", job, access);
    }
    let names = nodes.iter().filter_map(|node| node.labels.get("node")).map(|name| format!("\\Q{name}\\E"));
    let discovered_and_static = format!(".+;({})", Vec::from_iter(names).join("|"));
    print_line("    relabel_configs:\n      - source_labels: [__meta_url, node]");
    print_line(&format!("        regex: {}\n        action: drop", json!(discovered_and_static)));
}

fn print_access(indent: &str, job: &ScrapeJob<'_>, access: &ScrapeAccess) {
    let mut tls = BTreeMap::new();
    tls.extend(access.ca_file.as_ref().map(|file| ("ca_file", file)));
    tls.extend(job.server_name.as_ref().map(|name| ("server_name", name)));
    if !tls.is_empty() {
        print_line(&format!("{indent}tls_config: {}", json!(tls)));
    }
    if let Some(token) = &access.token {
        print_line(&format!("{indent}authorization: {{type: Bearer, credentials: {}}}", json!(token)));
    }
}
