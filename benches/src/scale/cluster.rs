//! A cluster in three sites, whose nodes are in network namespaces around a router. The parties run on the router.
//!
//! The network is routed, because on one Ethernet segment 32 nodes would fill the kernel's neighbour table, which all
//! namespaces share.

use anyhow::{Context, Result, ensure};
use std::ffi::OsStr;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

use super::holds_within;
use crate::Options;
use crate::namespace::Namespace;
use crate::node::{self, Metrics, Node, RAFT_SETTLE_TIME};
use crate::process::Process;

pub(super) const SITES: u8 = 3;
/// All addresses are reserved for benchmarks (RFC 2544 appendix C.2.2).
const ROUTER: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
pub(super) const CALLERS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(198, 18, 0, 2)), 5060);
pub(super) const CALLEES: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(198, 18, 0, 3)), 5060);
/// The time that a cluster may take to settle after its last node has started.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Cluster {
    pub(super) members: Vec<Member>,
    pub(super) router: Namespace,
    pub(super) folder: TempDir,
    binary: PathBuf,
}

pub(super) struct Member {
    pub(super) site: u8,
    pub(super) sip: SocketAddr,
    pub(super) data: PathBuf,
    namespace: Namespace,
    node: Node,
    process: Option<Process>,
}

impl Cluster {
    /// Starts `size` nodes, and applies two trunks with this `media` mode. The first node founds the cluster in site 0.
    pub(super) fn start(options: &Options, size: u8, media: &str) -> Result<Self> {
        let (binary, began) = (options.binary().context("the binary is gone")?, Instant::now());
        let mut cluster = Self { members: Vec::new(), router: Namespace::new()?, folder: tempfile::tempdir()?, binary };
        cluster.router.run(&format!(
            "echo 1 >/proc/sys/net/ipv4/ip_forward
            ip link set lo up
            ip address add {} dev lo
            ip address add {} dev lo",
            CALLERS.ip(),
            CALLEES.ip()
        ))?;
        let mut certs = Command::new(&cluster.binary);
        certs.args(["cluster", "certs", "--out"]).arg(cluster.folder.path().join("certs"));
        run(certs.args((0..size).map(name)))?;
        for index in 0..size {
            let member = cluster.add(index, options.core + usize::from(index % options.scale.cores))?;
            cluster.members.push(member);
        }
        let first = &cluster.members[0];
        first.namespace.enter(|| first.node.apply(&node::tables(media, CALLERS, CALLEES)))?;
        cluster.wait_until_settled()?;
        eprintln!("  {size} nodes have formed a cluster in {:.0?}", began.elapsed());
        Ok(cluster)
    }

    fn add(&self, index: u8, core: usize) -> Result<Member> {
        let (namespace, ip) = (Namespace::new()?, address(index));
        self.router.run(&format!(
            "ip link add to{index} up type veth peer name eth0 netns {}
            ip address add {ROUTER} dev to{index}
            ip route add {ip} dev to{index}",
            namespace.path()
        ))?;
        namespace.run(&format!(
            "ip link set lo up
            ip address add {ip} dev eth0
            ip link set eth0 up
            ip route add default via {ROUTER} dev eth0 onlink"
        ))?;
        // In its own namespace, each node can have the HTTP address of a standalone one. The rest of its file differs.
        let folder = self.folder.path().join(name(index));
        let node = Node::new(self.binary.clone(), &folder, core)?;
        let data = folder.join("data");
        fs::write(folder.join("node-1/node.toml"), node_toml(index, &data, &self.folder.path().join("certs"))?)?;
        let process = Some(namespace.enter(|| node.start())?);
        Ok(Member { site: index % SITES, sip: (ip, 5060).into(), data, namespace, node, process })
    }

    /// Waits until the Raft log has stopped growing, and every node has it, holds a lease and reaches all others.
    pub(super) fn wait_until_settled(&self) -> Result<()> {
        let others = (self.members.len() - 1) as f64;
        let (mut last, mut since) = (0.0, Instant::now());
        let is_settled = || {
            let entry = self.members[0].metrics().map_or(f64::NAN, |metrics| metrics.sum("tandem_raft_log_last"));
            if entry != last {
                (last, since) = (entry, Instant::now());
            }
            let is_in = |metrics: Metrics| {
                metrics.sum("tandem_raft_log_last") >= entry
                    && metrics.sum("tandem_lease_remaining_seconds") > 0.0
                    && metrics.sum("tandem_node_up") >= others
            };
            since.elapsed() >= RAFT_SETTLE_TIME && self.members.iter().all(|member| member.metrics().is_ok_and(is_in))
        };
        ensure!(
            holds_within(SETTLE_TIMEOUT, is_settled),
            "{} nodes have not settled in {SETTLE_TIMEOUT:?}",
            self.members.len()
        );
        Ok(())
    }

    /// A node with as few duties for the whole cluster as possible: a copy of the CDR history, or Raft's leadership.
    pub(super) fn ordinary(&self) -> Result<&Member> {
        let duties = |member: &Member| {
            let metrics = member.metrics()?;
            Ok(["tandem_history_holder", "tandem_raft_leader"].map(|name| metrics.sum(name) > 0.0))
        };
        let duties: Vec<[bool; 2]> = self.members.iter().map(duties).collect::<Result<_>>()?;
        let least = self.members.iter().zip(duties).min_by_key(|(_, duties)| *duties);
        least.map(|(member, _)| member).context("the cluster has no node")
    }

    /// The sum of a metric over all nodes.
    pub(super) fn sum(&self, name: &str) -> Result<f64> {
        self.members.iter().map(|member| Ok(member.metrics()?.sum(name))).sum()
    }

    /// Runs a client command against the first node.
    pub(super) fn command(&self, arguments: &[&OsStr]) -> Result<()> {
        let mut command = Command::new(&self.binary);
        command.args(arguments).env("TANDEM_NODE", format!("http://{}", http()?));
        self.members[0].namespace.enter(|| run(&mut command))
    }

    /// Disconnects and kills the nodes of a site. Disconnecting first keeps their kernel from closing the connections.
    pub(super) fn lose_site(&mut self, site: u8) -> Result<()> {
        let mut lost = self.members.iter().filter(|member| member.site == site);
        lost.try_for_each(|member| member.namespace.run("ip address flush dev eth0"))?;
        self.members.retain(|member| member.site != site);
        Ok(())
    }
}

impl Member {
    pub(super) fn metrics(&self) -> Result<Metrics> {
        self.namespace.enter(|| self.node.metrics())
    }

    pub(super) fn process(&self) -> &Process {
        self.process.as_ref().expect("it is taken only when the member is dropped")
    }

    /// The TCP segments that the node has sent, including bare acknowledgements.
    pub(super) fn segments(&self) -> Result<f64> {
        let table = self.namespace.enter(|| Ok(fs::read_to_string("/proc/thread-self/net/snmp")?))?;
        let mut lines = table.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
        let (names, values) = lines.next().zip(lines.next()).context("no TCP statistics")?;
        let (_, value) = names.zip(values).find(|(name, _)| *name == "OutSegs").context("no count of TCP segments")?;
        Ok(value.parse()?)
    }
}

impl Drop for Member {
    /// Kills the node, because an orderly stop would first move its calls and shards to the others.
    fn drop(&mut self) {
        if let Some(process) = self.process.take() {
            process.kill();
        }
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

fn name(index: u8) -> String {
    format!("bench-{index}")
}

fn address(index: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 18, 1, index + 1)
}

fn http() -> Result<SocketAddr> {
    Ok((node::ADDRESS.parse::<SocketAddr>()?.ip(), 8060).into())
}

fn node_toml(index: u8, data: &Path, certs: &Path) -> Result<String> {
    let (name, site, ip, http) = (name(index), index % SITES, address(index), http()?);
    let (data, certs) = (data.display(), certs.display());
    let join = if index > 0 { format!("\"{}:7060\"", address(0)) } else { String::new() };
    Ok(format!(
        r#"[node]
name = "{name}"
site = "site-{site}"
data_dir = "{data}"

[sip]
udp = ["{ip}:5060"]

[media]
address = "{ip}"
ports = [10000, 64999]
workers = 1

[cluster]
listen = "{ip}:7060"
join = [{join}]
tls = {{ ca = "{certs}/ca.pem", cert = "{certs}/{name}.pem", key = "{certs}/{name}.key" }}

[http]
listen = "{http}"
"#
    ))
}
