//! A Prometheus of the test's own, configured by the files of `deploy/prometheus`.

use serde_json::Value;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tests::process::{Process, holds_within, wait_until};
use tests::{Cluster, Lab};

/// The speed-up of Prometheus: every duration in its files is divided by this. Their ratios are unchanged, and the test
/// does not wait for minutes. `deploy/prometheus/tests` tests the rules with their real durations.
pub(crate) const SPEED_UP_FACTOR: u32 = 5;
/// The scrape interval in real time. `deploy/prometheus/prometheus.yml` specifies 10 s.
pub(crate) const SCRAPE_INTERVAL: Duration = Duration::from_secs(10).checked_div(SPEED_UP_FACTOR).expect("it is not 0");
/// For how long a value counts as the present one, by default.
const LOOKBACK_DELTA: Duration = Duration::from_secs(300);
/// The text that precedes a duration in its files.
const DURATION_PREFIXES: [&str; 4] = ["[", "offset ", "for: ", "interval: "];
/// The host number of it in the lab, and how long it may take to start.
const HOST: u8 = 90;
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// It runs until it is dropped.
pub(crate) struct Prometheus<'lab> {
    url: String,
    process: Process,
    _lab: &'lab Lab,
}

impl<'lab> Prometheus<'lab> {
    /// Starts it on every node of a cluster, at [`SPEED_UP_FACTOR`].
    #[track_caller]
    pub(crate) fn start(lab: &'lab Lab, cluster: &Cluster<'_>) -> Self {
        Self::launch(lab, cluster, (HOST, SPEED_UP_FACTOR), &[])
    }

    /// Starts it on a host of the lab, `speed` times as fast. It has a closed port for the `unscraped` nodes.
    #[track_caller]
    pub(crate) fn launch(
        lab: &'lab Lab,
        cluster: &Cluster<'_>,
        (host, speed): (u8, u32),
        unscraped: &[String],
    ) -> Self {
        let deploy = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../deploy/prometheus");
        let read = |file: &str| faster(&std::fs::read_to_string(deploy.join(file)).expect("there"), speed);
        let (name, mut targets) = (format!("prometheus-{host}"), String::new());
        for node in &cluster.topology().nodes {
            let target = SocketAddr::new(node.http.ip(), node.http.port() + u16::from(unscraped.contains(&node.name)));
            let _ =
                writeln!(targets, "- targets: [\"{target}\"]\n  labels: {{node: {}, site: {}}}", node.name, node.site);
        }
        let targets = lab.write(&format!("{name}-targets.yml"), &targets);
        let token = lab.write("token", "none is asked for on loopback");
        for file in ["recording.yml", "alerts.yml", "accounts.yml", "customers.yml", "findings.yml"] {
            lab.write(&format!("rules-{file}"), &read(&format!("rules/{file}")));
        }
        let scrape = (SCRAPE_INTERVAL * SPEED_UP_FACTOR / speed).as_millis();
        let config = read("prometheus.yml")
            .replace("rules/*.yml", &lab.path("rules-*.yml").display().to_string())
            .replace("scrape_timeout: 5s", &format!("scrape_timeout: {scrape}ms"))
            .replace("- targets: [\"127.0.0.1:9093\"]", "- targets: []")
            .replace("scheme: https", "scheme: http")
            .replace("ca_file: /etc/prometheus/tandem/ca.pem", "{}")
            .replace("targets/tandem.yml", &targets.display().to_string())
            .replace("/etc/prometheus/tandem-token", &token.display().to_string());
        assert!(config.contains(&format!("scrape_interval: {scrape}ms")), "{config}");
        let config = lab.write(&format!("{name}.yml"), &config);
        let address = format!("{}:9090", lab.host(host));
        let mut command = Command::new("prometheus");
        command
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.tsdb.path={}", lab.path(&name).display()))
            .arg(format!("--query.lookback-delta={}s", (LOOKBACK_DELTA / speed).as_secs()))
            .arg(format!("--web.console.templates={}", deploy.join("consoles").display()))
            .arg(format!("--web.external-url=http://{address}"))
            .arg(format!("--web.listen-address={address}"));
        let process = Process::start(&mut command, lab.dir(), &name);
        let prometheus = Self { url: format!("http://{address}"), process, _lab: lab };
        let scraped = cluster.members().iter().filter(|node| !unscraped.iter().any(|name| name == node.name())).count();
        wait_until("every node is scraped", START_TIMEOUT + SCRAPE_INTERVAL, || {
            prometheus.get("/api/v1/query?query=up==1").is_some_and(|answer| series(&answer).len() == scraped)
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

    fn alerts(&self) -> Vec<Value> {
        self.get("/api/v1/alerts").and_then(|all| all["data"]["alerts"].as_array().cloned()).unwrap_or_default()
    }

    /// Follows the runbook link of each current alert. The page must have the section that the link names.
    #[track_caller]
    pub(crate) fn open_runbooks(&self) {
        for alert in self.alerts() {
            let link = alert["annotations"]["runbook_url"].as_str().unwrap_or_default();
            let (url, anchor) = link.split_once('#').unwrap_or((link, ""));
            let mut response = ureq::get(url).call().unwrap_or_else(|error| panic!("{link}: {error}"));
            let page = response.body_mut().read_to_string().expect("text");
            assert!(page.contains(&format!(" id=\"{anchor}")), "{link} leads nowhere");
        }
    }

    /// Each alert that matches `labels` and has fired in the last hour, with the time at which it began.
    pub(crate) fn fired(&self, labels: &str) -> Vec<(Value, SystemTime)> {
        self.seen(&format!("ALERTS{{alertstate=\"firing\",{labels}}}"))
    }

    /// The labels of each series that a selector matched in the last hour, with the time of its first sample.
    pub(crate) fn seen(&self, selector: &str) -> Vec<(Value, SystemTime)> {
        let form = [("query", format!("{selector}[1h]"))];
        let mut answer = ureq::post(format!("{}/api/v1/query", self.url)).send_form(form).expect("a valid query");
        let answer: Value = serde_json::from_str(&answer.body_mut().read_to_string().expect("text")).expect("JSON");
        let first = |line: &Value| UNIX_EPOCH + Duration::from_secs_f64(line["values"][0][0].as_f64().expect("a time"));
        series(&answer).iter().map(|line| (line["metric"].clone(), first(line))).collect()
    }

    /// Waits until one of the alerts fires with this label; its name.
    #[track_caller]
    pub(crate) fn wait_alert(&self, limit: Duration, alerts: &[&str], (label, value): (&str, &str)) -> String {
        let mut fired = None;
        let mut all = Value::Null;
        holds_within(limit, || {
            let list = self.alerts();
            let is_it = |alert: &Value| {
                let name = alert["labels"]["alertname"].as_str().unwrap_or_default();
                alert["state"] == "firing" && alerts.contains(&name) && alert["labels"][label] == value
            };
            fired = list.iter().find(|alert| is_it(alert)).map(|alert| alert["labels"]["alertname"].clone());
            all = list.into();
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
        let (start, step) = (now - span.as_secs(), SCRAPE_INTERVAL.as_secs());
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

/// Rules or a configuration for a Prometheus whose time goes by `speed` times as fast.
fn faster(text: &str, speed: u32) -> String {
    let (mut faster, mut rest) = (String::with_capacity(text.len()), text);
    let next = |rest: &str| DURATION_PREFIXES.iter().filter_map(|before| Some(rest.find(before)? + before.len())).min();
    while let Some(at) = next(rest) {
        faster.push_str(&rest[..at]);
        rest = &rest[at..];
        while let Some((seconds, length)) = duration(rest) {
            let _ = write!(faster, "{}ms", seconds * 1_000 / speed);
            rest = &rest[length..];
            // The step of a subquery follows its range.
            if let Some(step) = rest.strip_prefix(':') {
                faster.push(':');
                rest = step;
            }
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
    assert_eq!(faster(rules, SPEED_UP_FACTOR), quick);
    assert_eq!(faster("a[1h:1m]", SPEED_UP_FACTOR), "a[720000ms:12000ms]");
}
