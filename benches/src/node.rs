//! A Tandem node under test, through nothing but what its users have: files, the command line and HTTP.

use anyhow::{Context, Result, bail};
use local_cluster::{HANG_TIMEOUT, NodeLauncher};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::process::{Process, pinned};

/// Where the node, or the first one of a cluster, takes calls.
pub(crate) const ADDRESS: &str = "127.77.1.1:5060";
/// The key of `[media]` that selects shared sockets.
pub(crate) const SHARED_SOCKETS: &str = "shared_sockets = true\n";
/// A Raft log that has not grown for this long shows that the leader has no more shards or voters to change.
pub(crate) const RAFT_SETTLE_TIME: Duration = Duration::from_secs(3);
/// Nodes of a cluster, each in a site of its own.
const SITES: u8 = 3;

/// A node's directory and binary. It can be started more than once.
pub(crate) struct Node {
    launcher: NodeLauncher,
    folder: PathBuf,
}

/// What is seen of a node's calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Observability {
    /// As it comes.
    All,
    /// No ladder is kept.
    NoLadder,
    /// Nor is anything counted, nor any line written and so no span.
    Nothing,
}

const WITHOUT_LADDER: &str = "[ladder]\nmessages = 0\n";
const NO_TELEMETRY_ENV: &[(&str, &str)] = &[("TANDEM_METRICS", "off"), ("TANDEM_LOG", "off")];

impl Node {
    /// Creates a standalone node and writes its node.toml into `folder`.
    pub(crate) fn new(binary: PathBuf, folder: &Path, core: usize) -> Result<Self> {
        Self::at(binary, folder, core, (1, false), "")
    }

    /// The same with more in its file.
    pub(crate) fn with(binary: PathBuf, folder: &Path, core: usize, more: &str) -> Result<Self> {
        Self::at(binary, folder, core, (1, false), more)
    }

    /// A node alone, one of several at addresses of their own, of whose calls so much is seen.
    pub(crate) fn seen(binary: PathBuf, folder: &Path, core: usize, number: u8, seen: Observability) -> Result<Self> {
        let (more, environment) = match seen {
            Observability::All => ("", &NO_TELEMETRY_ENV[..0]),
            Observability::NoLadder => (WITHOUT_LADDER, &NO_TELEMETRY_ENV[..0]),
            Observability::Nothing => (WITHOUT_LADDER, NO_TELEMETRY_ENV),
        };
        let mut node = Self::at(binary, folder, core, (number, false), more)?;
        node.launcher.environment.extend(environment.iter().map(|&(name, value)| (name.into(), value.into())));
        Ok(node)
    }

    /// A node alone, one of several at addresses of their own.
    pub(crate) fn beside(binary: PathBuf, folder: &Path, core: usize, number: u8) -> Result<Self> {
        Self::at(binary, folder, core, (number, false), "")
    }

    /// A standalone node with SIP and media at `address`, and with these further keys in `[media]`.
    pub(crate) fn facing(binary: PathBuf, folder: &Path, core: usize, address: Ipv4Addr, media: &str) -> Result<Self> {
        let node = Self::new(binary, folder, core)?;
        let network = network_toml(address, &[address]) + media;
        node.launcher.configure(&node_toml(&node.folder.join("data"), 1, false, &network))?;
        Ok(node)
    }

    /// A standalone node with these further keys in `[media]`.
    pub(crate) fn with_media(binary: PathBuf, folder: &Path, core: usize, media: &str) -> Result<Self> {
        let node = Self::new(binary, folder, core)?;
        node.launcher.configure(&node_toml(&node.folder.join("data"), 1, false, &(loopback_toml(1) + media)))?;
        Ok(node)
    }

    /// Runs the node under another program, such as Valgrind.
    pub(crate) fn under(mut self, command: &[String]) -> Self {
        self.launcher.wrapper.extend_from_slice(command);
        self
    }

    /// Where it takes calls.
    pub(crate) fn sip(&self) -> SocketAddr {
        SocketAddr::new(self.launcher.api.0.ip(), 5060)
    }

    /// A standalone node that can run next to [`Node::sites`].
    pub(crate) fn beside_sites(binary: &Path, folder: &Path, core: usize) -> Result<Self> {
        Self::at(binary.to_owned(), folder, core, (SITES + 1, false), "")
    }

    /// Three nodes in three sites, all on one core. They form a cluster as they are started, the first one first.
    pub(crate) fn sites(binary: &Path, folder: &Path, core: usize) -> Result<Vec<Self>> {
        (1..=SITES).map(|number| Self::at(binary.to_owned(), folder, core, (number, number > 1), "")).collect()
    }

    fn at(binary: PathBuf, folder: &Path, core: usize, (number, joins): (u8, bool), more: &str) -> Result<Self> {
        let folder = folder.join(format!("node-{number}"));
        fs::create_dir_all(&folder)?;
        let network = loopback_toml(number);
        let mut launcher = NodeLauncher::new(&binary, &folder, "node", (ip(number), 8060).into());
        launcher.wrapper = pinned(core).into();
        launcher.configure(&(node_toml(&folder.join("data"), number, joins, &network) + more))?;
        Ok(Self { launcher, folder })
    }

    /// Starts the node and waits until it takes calls.
    pub(crate) fn start(&self) -> Result<Process> {
        let mut process = Process::new(self.launcher.spawn()?);
        process.wait_until(HANG_TIMEOUT, || self.launcher.api.is_ready())?;
        Ok(process)
    }

    /// Applies tables given as TOML.
    pub(crate) fn apply(&self, tables: &str) -> Result<()> {
        let file = self.folder.join("tables.toml");
        fs::write(&file, tables)?;
        let node = self.launcher.api.url();
        let output = Command::new(&self.launcher.executable)
            .args(["apply", "--node", &node, "-f"])
            .arg(&file)
            .output()
            .context("apply")?;
        if !output.status.success() {
            bail!("tandem apply: {}", String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(())
    }

    /// The node's Prometheus metrics.
    pub(crate) fn metrics(&self) -> Result<Metrics> {
        self.launcher.api.metrics().map(Metrics).context("failed to read the node's metrics")
    }
}

/// One scrape of a node.
pub(crate) struct Metrics(String);

impl Metrics {
    /// The sum over all series of a metric, 0 where there is none.
    pub(crate) fn sum(&self, name: &str) -> f64 {
        self.series(name).map(|(_, value)| value).sum()
    }

    /// The buckets of a histogram, upper bounds ascending, all its series together.
    pub(crate) fn buckets(&self, name: &str) -> Vec<(f64, f64)> {
        let name = format!("{name}_bucket");
        let mut buckets: Vec<(f64, f64)> = Vec::new();
        for (labels, count) in self.series(&name) {
            let bound = labels.split("le=\"").nth(1).and_then(|rest| rest.split('"').next());
            let Some(bound) = bound.and_then(|bound| bound.replace('+', "").parse::<f64>().ok()) else { continue };
            match buckets.iter_mut().find(|(known, _)| *known == bound) {
                Some((_, sum)) => *sum += count,
                None => buckets.push((bound, count)),
            }
        }
        buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
        buckets
    }

    /// Labels and value of each series of a metric.
    fn series<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        self.0.lines().filter_map(move |line| {
            let rest = line.strip_prefix(name)?;
            let (labels, value) = rest.rsplit_once(' ')?;
            (labels.is_empty() || labels.starts_with('{')).then_some((labels, value.parse().ok()?))
        })
    }
}

/// Two trunks and a default route from the one to the other.
pub(crate) fn tables(media: &str, caller: SocketAddr, callee: SocketAddr) -> String {
    format!(
        r#"[[account]]
name = "bench"
currency = "EUR"
billing = "postpaid"

[[trunk]]
name = "in"
account = "bench"
media = "{media}"
[trunk.ingress]
from = ["{}/32"]
plan = "all"
caller_policy = "pass"

[[trunk]]
name = "out"
account = "bench"
media = "{media}"
[trunk.egress]
gateways = [ {{ address = "{callee}", transport = "udp", priority = 1, weight = 100 }} ]
timeout_seconds = 4

[[plan]]
name = "all"
order = "priority"
[[plan.route]]
prefix = ""
trunks = ["out"]
"#,
        caller.ip()
    )
}

/// A trunk that no route leads to, with so many channels: a change of one row.
pub(crate) fn spare_trunk(channels: u32) -> String {
    format!(
        r#"[[trunk]]
name = "spare"
account = "bench"
channels = {channels}
[trunk.egress]
gateways = [ {{ address = "127.77.9.3:5080", transport = "udp", priority = 1, weight = 1, ping_seconds = 0 }} ]
"#
    )
}

fn ip(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 77, number, 1)
}

/// The tables `[sip]` and `[media]`.
fn network_toml(sip: Ipv4Addr, media: &[Ipv4Addr]) -> String {
    let media = Vec::from_iter(media.iter().map(Ipv4Addr::to_string));
    format!("[sip]\nudp = [\"{sip}:5060\"]\n\n[media]\naddress = {media:?}\nports = [10000, 64999]\nworkers = 1\n")
}

/// The same on loopback, with two media addresses, whose ports suffice for 27,000 calls.
fn loopback_toml(number: u8) -> String {
    network_toml(ip(number), &[ip(number), Ipv4Addr::new(127, 77, number, 2)])
}

fn node_toml(data: &Path, number: u8, joins: bool, network: &str) -> String {
    let (ip, data) = (ip(number), data.display());
    let join = if joins { format!("\"{}:7060\"", self::ip(1)) } else { String::new() };
    format!(
        r#"[node]
name = "bench-{number}"
site = "site-{number}"
data_dir = "{data}"

{network}

[cluster]
listen = "{ip}:7060"
join = [{join}]

[http]
listen = "{ip}:8060"
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scrape_is_read_by_name_and_bound() {
        let text = "# HELP a_total x\na_total{node=\"n\"} 3\na_total{node=\"m\"} 4\na_total_other 9\n\
            h_bucket{le=\"0.5\"} 1\nh_bucket{le=\"+Inf\"} 2\nb 1\n";
        let metrics = Metrics(text.into());
        assert_eq!((metrics.sum("a_total"), metrics.sum("b"), metrics.sum("c")), (7.0, 1.0, 0.0));
        assert_eq!(metrics.buckets("h"), [(0.5, 1.0), (f64::INFINITY, 2.0)]);
    }
}
