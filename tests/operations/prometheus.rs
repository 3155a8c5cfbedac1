//! A Prometheus of the test's own, configured by the files of `deploy/prometheus`.

use serde_json::Value;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tests::process::{Process, holds_within, wait_until};
use tests::{Cluster, Lab};

/// The speed-up of Prometheus: every duration in its files is divided by this. Their ratios are unchanged, and the test
/// does not wait for minutes. `deploy/prometheus/tests` tests the rules with their real durations.
pub(crate) const SPEED: u32 = 5;
/// The scrape interval in real time. `deploy/prometheus/prometheus.yml` specifies 10 s.
pub(crate) const SCRAPE: Duration = Duration::from_secs(10).checked_div(SPEED).expect("it is not 0");
/// For how long a value counts as the present one, by default.
const LOOKBACK: Duration = Duration::from_secs(300);
/// The text that precedes a duration in its files.
const BEFORE: [&str; 4] = ["[", "offset ", "for: ", "interval: "];
/// The host number of it in the lab, and how long it may take to start.
const HOST: u8 = 90;
const START: Duration = Duration::from_secs(30);

/// It runs until it is dropped.
pub(crate) struct Prometheus<'lab> {
    url: String,
    process: Process,
    _lab: &'lab Lab,
}

impl<'lab> Prometheus<'lab> {
    /// Starts it on every node of a cluster.
    #[track_caller]
    pub(crate) fn start(lab: &'lab Lab, cluster: &Cluster<'_>) -> Self {
        let deploy = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../deploy/prometheus");
        let config = std::fs::read_to_string(deploy.join("prometheus.yml")).expect("there");
        let targets: String = cluster
            .topology()
            .nodes
            .iter()
            .map(|node| {
                format!("- targets: [\"{}\"]\n  labels: {{node: {}, site: {}}}\n", node.http, node.name, node.site)
            })
            .collect();
        let targets = lab.write("targets.yml", &targets);
        let token = lab.write("token", "none is asked for on loopback");
        for file in ["recording.yml", "alerts.yml"] {
            let rules = std::fs::read_to_string(deploy.join("rules").join(file)).expect("there");
            lab.write(&format!("rules-{file}"), &faster(&rules));
        }
        let config = faster(&config)
            .replace("rules/*.yml", &lab.path("rules-*.yml").display().to_string())
            .replace("scrape_timeout: 5s", &format!("scrape_timeout: {}ms", SCRAPE.as_millis()))
            .replace("targets/tandem.yml", &targets.display().to_string())
            .replace("/etc/prometheus/tandem-token", &token.display().to_string());
        assert!(config.contains(&format!("scrape_interval: {}ms", SCRAPE.as_millis())), "{config}");
        let config = lab.write("prometheus.yml", &config);
        let address = format!("{}:9090", lab.host(HOST));
        let mut command = Command::new("prometheus");
        command
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.tsdb.path={}", lab.path("prometheus").display()))
            .arg(format!("--query.lookback-delta={}s", (LOOKBACK / SPEED).as_secs()))
            .arg(format!("--web.listen-address={address}"));
        let process = Process::start(&mut command, lab.dir(), "prometheus");
        let prometheus = Self { url: format!("http://{address}"), process, _lab: lab };
        wait_until("every node is scraped", START + SCRAPE, || {
            prometheus
                .get("/api/v1/query?query=up==1")
                .is_some_and(|answer| series(&answer).len() == cluster.members().len())
        });
        prometheus
    }

    /// Where it answers.
    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    fn get(&self, path: &str) -> Option<Value> {
        let mut answer = ureq::get(format!("{}{path}", self.url)).call().ok()?;
        serde_json::from_str(&answer.body_mut().read_to_string().ok()?).ok()
    }

    /// Waits until one of the alerts fires with this label; its name.
    #[track_caller]
    pub(crate) fn wait_alert(&self, limit: Duration, alerts: &[&str], (label, value): (&str, &str)) -> String {
        let mut fired = None;
        let mut all = Value::Null;
        holds_within(limit, || {
            all = self.get("/api/v1/alerts").unwrap_or_default();
            let list = all["data"]["alerts"].as_array().cloned().unwrap_or_default();
            let is_it = |alert: &Value| {
                let name = alert["labels"]["alertname"].as_str().unwrap_or_default();
                alert["state"] == "firing" && alerts.contains(&name) && alert["labels"][label] == value
            };
            fired = list.iter().find(|alert| is_it(alert)).map(|alert| alert["labels"]["alertname"].clone());
            fired.is_some()
        });
        let fired = fired.and_then(|name| name.as_str().map(str::to_owned));
        fired.unwrap_or_else(|| {
            panic!("none of {alerts:?} with {label}={value} fired in {limit:?}: {all:#}\n{}", self.process.output())
        })
    }

    /// Whether a query has any value in the last `span`; an error of its text is one.
    pub(crate) fn has_data(&self, query: &str, span: Duration) -> Result<bool, String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let (start, step) = (now - span.as_secs(), SCRAPE.as_secs());
        let form = [
            ("query", query.to_owned()),
            ("start", start.to_string()),
            ("end", now.to_string()),
            ("step", step.to_string()),
        ];
        let answer = ureq::post(format!("{}/api/v1/query_range", self.url)).send_form(form);
        let mut answer = answer.map_err(|error| error.to_string())?;
        let text = answer.body_mut().read_to_string().map_err(|error| error.to_string())?;
        let answer: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        let is_number = |value: &Value| value[1].as_str().is_some_and(|value| value != "NaN");
        Ok(series(&answer).iter().any(|line| line["values"].as_array().is_some_and(|all| all.iter().any(is_number))))
    }
}

/// Rules or a configuration for a Prometheus whose time goes by at [`SPEED`].
fn faster(text: &str) -> String {
    let (mut faster, mut rest) = (String::with_capacity(text.len()), text);
    let next = |rest: &str| BEFORE.iter().filter_map(|before| Some(rest.find(before)? + before.len())).min();
    while let Some(at) = next(rest) {
        faster.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some((seconds, length)) = duration(rest) {
            let _ = write!(faster, "{}ms", seconds * 1_000 / SPEED);
            rest = &rest[length..];
        }
    }
    faster + rest
}

/// The seconds of a duration such as `5m` at the beginning of a text, and how long it is there.
fn duration(text: &str) -> Option<(u32, usize)> {
    let digits = text.find(|sign: char| !sign.is_ascii_digit())?;
    let unit = match text[digits..].chars().next()? {
        's' => 1,
        'm' => 60,
        'h' => 3_600,
        _ => return None,
    };
    Some((text[..digits].parse::<u32>().ok()? * unit, digits + 1))
}

fn series(answer: &Value) -> Vec<Value> {
    answer["data"]["result"].as_array().cloned().unwrap_or_default()
}

#[test]
fn every_duration_is_shorter_and_nothing_else_changes() {
    let rules = "  - name: trunks-1m\n    interval: 1m\n    expr: a:rate5m offset 10m > 60 * rate(b_1h[5m])\n    for: 20s\n    \
                 labels: {window: 1m}\n    on: [a, b]\n";
    let quick = "  - name: trunks-1m\n    interval: 12000ms\n    expr: a:rate5m offset 120000ms > 60 * rate(b_1h[60000ms])\n    \
                 for: 4000ms\n    labels: {window: 1m}\n    on: [a, b]\n";
    assert_eq!(faster(rules), quick);
}
