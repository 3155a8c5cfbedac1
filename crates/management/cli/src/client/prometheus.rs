//! `tandem prometheus`: a Prometheus configuration for this cluster, and the files that it refers to.

use super::Client;
use crate::output::{print_line, remark};
use anyhow::Context as _;
use serde_json::json;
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
    "tandem/" "rules/recording.yml",
    "" "consoles/alerts.html",
    "" "consoles/certificates.html",
    "" "consoles/lose-a-site.html"
);
const PROMETHEUS_CA_FILE: &str = "tandem/ca.pem";

/// Writes the files into Prometheus's `directory`, creates a token, and prints the configuration.
///
/// # Errors
/// Fails if the node is unreachable, a file cannot be written, or the caller may not create tokens.
pub(crate) fn run(client: &Client, directory: &Path) -> anyhow::Result<ExitCode> {
    let nodes: Vec<api::ScrapeTarget> = serde_json::from_value(client.get("prometheus-targets")?)?;
    let directory = std::path::absolute(directory)?;
    for (name, text) in
        ALERT_RULES_AND_RUNBOOKS.iter().copied().chain(client.ca_pem.as_deref().map(|pem| (PROMETHEUS_CA_FILE, pem)))
    {
        let path = directory.join(name);
        let written =
            std::fs::create_dir_all(path.parent().unwrap_or(&directory)).and_then(|()| std::fs::write(&path, text));
        written.with_context(|| format!("cannot write {}; use sudo, or name another directory", path.display()))?;
    }
    // JSON is valid YAML, and quotes any path.
    let mut access =
        Vec::from_iter(client.ca_pem.as_ref().map(|_| {
            format!("tls_config: {{ca_file: {}}}", json!(directory.join(PROMETHEUS_CA_FILE).to_string_lossy()))
        }));
    if client.token.is_some() {
        let name = format!("prometheus-{}", api::now().0);
        let request = api::NewToken { name: name.clone(), role: api::Role::Viewer, account: None, expires: None };
        let created: api::CreatedToken = serde_json::from_value(client.send("POST", "tokens", &json!(request))?)?;
        access.push(format!("authorization: {{type: Bearer, credentials: {}}}", json!(created.token)));
        remark(&format!("the configuration holds the new token {name}; let only Prometheus read it"));
    }
    let scheme = if client.base.starts_with("https:") { "https" } else { "http" };
    print_line(
        "# The alerts depend on these intervals.\nglobal: {scrape_interval: 10s, scrape_timeout: 5s, evaluation_interval: 10s}",
    );
    print_line(&format!("rule_files: [{}]", json!(directory.join("tandem/rules/*.yml").to_string_lossy())));
    print_line("alerting:\n  alertmanagers:\n    - static_configs: [{targets: [\"127.0.0.1:9093\"]}]");
    print_line(&format!("scrape_configs:\n  - job_name: tandem\n    honor_labels: true\n    scheme: {scheme}"));
    access.iter().for_each(|line| print_line(&format!("    {line}")));
    print_line("    # Each of these nodes lists all nodes, including those that join later.\n    http_sd_configs:");
    for address in nodes.iter().flat_map(|node| &node.targets) {
        print_line(&format!("      - url: {}", json!(format!("{scheme}://{address}/api/v1/prometheus-targets"))));
        access.iter().for_each(|line| print_line(&format!("        {line}")));
    }
    Ok(ExitCode::SUCCESS)
}
