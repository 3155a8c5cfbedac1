//! The demo's nodes: real processes with a directory each, started from the three-site topology and stopped by PID.

use super::network::DemoLoopbackNetwork;
use super::scene::DemoNodeResponses;
use super::{business, signals};
use anyhow::{Context as _, bail};
use api::{Cluster, Trunk};
use cli::Client;
use cli::output::print_line;
use local_cluster::{HANG_TIMEOUT, Node, NodeLauncher, Topology, formation, holds_within};
use serde_json::json;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The name of the file of made-up CDRs.
const DEMO_PAST_CDRS_FILE: &str = "past.csv";
/// How often the console's buttons are checked.
const DEMO_BUTTON_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// One node of the demo.
struct DemoNode {
    node: Node,
    launcher: NodeLauncher,
}

impl DemoNode {
    /// The cluster as this node sees it; `None` if it does not respond.
    fn cluster(&self) -> Option<Cluster> {
        serde_json::from_value(self.launcher.api.cluster()?).ok()
    }

    /// The node's trunks; empty if it does not respond.
    fn trunks(&self) -> Vec<Trunk> {
        let rows = self.launcher.api.json("trunks").map(|answer| cli::rows(answer, "trunks").unwrap_or_default());
        rows.into_iter().flatten().filter_map(|row| serde_json::from_value(row).ok()).collect()
    }
}

/// The running nodes. Dropping it kills them and removes their directory.
pub(super) struct DemoCluster {
    sites: Vec<DemoNode>,
    topology: Topology,
    folder: PathBuf,
    began: Instant,
}

impl DemoCluster {
    /// Starts the nodes without waiting for them. With `has_past`, the first node finds made-up CDRs to load.
    ///
    /// # Errors
    /// Fails if a file or process cannot be created.
    pub(super) fn start(network: DemoLoopbackNetwork, has_past: bool) -> anyhow::Result<Self> {
        let began = Instant::now();
        let folder = std::path::absolute(std::env::temp_dir())?.join(format!("tandem-demo-{}", std::process::id()));
        std::fs::create_dir_all(&folder).with_context(|| format!("{}: cannot be created", folder.display()))?;
        let topology = local_cluster::bundled::three_sites()?.with_data_dir(&folder.join("data").display().to_string());
        let mut stage = Self { sites: Vec::new(), topology: network.topology(topology)?, folder, began };
        if let Some(first) = stage.topology.nodes.first().filter(|_| has_past) {
            let records = PathBuf::from(&first.data_dir).join("cdr");
            std::fs::create_dir_all(&records).with_context(|| format!("{}: cannot be created", records.display()))?;
            let nodes: Vec<_> =
                stage.topology.nodes.iter().map(|node| (node.site.clone(), node.name.clone())).collect();
            business::write_past_calls(&records.join(DEMO_PAST_CDRS_FILE), &nodes, api::now())?;
        }
        for node in &stage.topology.nodes {
            let mut launcher = NodeLauncher::new(&std::env::current_exe()?, &stage.folder, &node.name, node.http);
            launcher.environment.push(("TANDEM_DEMO_DIR".to_owned(), stage.folder.display().to_string()));
            launcher.configure(&node.to_toml())?;
            launcher.start()?;
            stage.sites.push(DemoNode { node: node.clone(), launcher });
        }
        Ok(stage)
    }

    /// Waits until the nodes form one cluster. Returns the time since their start or, on timeout, the unmet condition.
    ///
    /// # Errors
    /// Fails if a node's process has exited.
    pub(super) fn wait_formed(&mut self) -> anyhow::Result<Result<Duration, String>> {
        let formed = formation::wait(|| {
            self.check_alive().ok()?;
            if let Some(site) = self.sites.iter().find(|site| !site.launcher.api.is_ready()) {
                return Some(format!("{} is not ready", site.node.name));
            }
            let expected: Vec<_> = self.topology.nodes.iter().map(Into::into).collect();
            formation::missing(&expected, |index| self.sites[index].launcher.api.cluster())
        });
        self.check_alive()?;
        Ok(formed.map(|()| self.began.elapsed()))
    }

    /// Waits for a condition while the demo can continue. Returns `false` on timeout.
    fn wait_until(&mut self, mut condition: impl FnMut(&[DemoNode]) -> bool) -> anyhow::Result<bool> {
        let holds = holds_within(HANG_TIMEOUT, || self.check_alive().is_err() || condition(&self.sites));
        self.check_alive().map(|()| holds)
    }

    /// Waits until the history has the made-up CDRs, and removes their file, which holds no call of this demo.
    ///
    /// # Errors
    /// Fails if a node's process has exited, or the CDRs are not loaded in time.
    pub(super) fn wait_past_loaded(&mut self) -> anyhow::Result<()> {
        let is_loaded = |page: serde_json::Value| page["incomplete_after"].is_null() && !page["cdrs"][0].is_null();
        if !self.wait_until(|sites| sites[0].launcher.api.json("cdrs/search?limit=1").is_some_and(is_loaded))? {
            bail!("the past CDRs were not loaded within {} s", HANG_TIMEOUT.as_secs());
        }
        Ok(std::fs::remove_file(self.records()[0].join(DEMO_PAST_CDRS_FILE))?)
    }

    /// The API of the node through which the demo applies changes.
    pub(super) fn client(&self) -> Client {
        Client::new(&self.sites[0].node.url(), None, None, false)
    }

    /// The address of that node's console.
    pub(super) fn console(&self) -> String {
        format!("{}/", self.sites[0].node.url())
    }

    /// Checks that the demo can continue.
    ///
    /// # Errors
    /// Fails if a node's process has exited, or the demo received a termination signal.
    pub(super) fn check_alive(&mut self) -> anyhow::Result<()> {
        if signals::to_end() {
            bail!("told to end");
        }
        Ok(self.sites.iter_mut().try_for_each(|site| site.launcher.check_alive())?)
    }

    /// Applies the tables at one node. Returns the time until they were active on all.
    ///
    /// # Errors
    /// Fails if the node rejects them, or another does not receive them.
    pub(super) fn apply_tables(&mut self) -> anyhow::Result<Duration> {
        let tables = self.topology.tables.as_ref().context("the topology has no tables")?;
        let (name, text) = (format!("cluster/{}", tables.file), tables.text.clone());
        self.apply(&name, &text, "First tables")
    }

    /// Applies a file of tables, and returns how long it took to reach all sites.
    pub(super) fn apply(&mut self, name: &str, text: &str, comment: &str) -> anyhow::Result<Duration> {
        let body = json!({ "files": [{ "name": name, "text": text }], "comment": comment, "who": "demo" });
        let asked = Instant::now();
        let applied = self.client().send("PUT", "tables?dry_run=false&prune=false", &body)?;
        let revision = applied.get("revision").and_then(serde_json::Value::as_u64).unwrap_or(0);
        if !self.wait_until(|sites| sites.iter().all(|site| site.launcher.api.revision() >= revision))? {
            bail!("revision {revision} did not reach every node within {} s", HANG_TIMEOUT.as_secs());
        }
        Ok(asked.elapsed())
    }

    /// Simulates a site failure by killing its node. Returns the node's last reported call count.
    ///
    /// # Errors
    /// Fails if the node does not reach the others, or the demo cannot continue.
    pub(super) fn kill(&mut self, index: usize) -> anyhow::Result<u64> {
        // A complete status takes a round trip to each standby, so none is stalled with checkpoints left to receive.
        let mut status = None;
        self.wait_until(|sites| {
            status = sites[index].cluster().filter(|cluster| cluster.missing.is_empty());
            status.is_some()
        })?;
        let DemoNode { node, launcher } = &mut self.sites[index];
        let status = status.with_context(|| format!("{} does not reach the other nodes", node.name))?;
        launcher.kill();
        let member = status.nodes.iter().find(|member| member.name == node.name);
        Ok(member.and_then(|member| member.relay_sessions.or(member.calls)).unwrap_or(0))
    }

    /// Starts a node again on its data, and waits until the nodes are one cluster.
    ///
    /// # Errors
    /// Fails if the node does not start.
    pub(super) fn restart(&mut self, index: usize) -> anyhow::Result<Result<Duration, String>> {
        self.began = Instant::now();
        self.sites[index].launcher.start()?;
        self.wait_formed()
    }

    /// Queries each node, in the order of [`DemoCluster::names`].
    pub(super) fn ask(&self) -> Vec<DemoNodeResponses> {
        self.sites.iter().map(|site| DemoNodeResponses { cluster: site.cluster(), trunks: site.trunks() }).collect()
    }

    /// Site and name of each node.
    pub(super) fn names(&self) -> Vec<(String, String)> {
        self.sites.iter().map(|site| (site.node.site.clone(), site.node.name.clone())).collect()
    }

    /// The sites with their addresses, as text.
    pub(super) fn sites(&self) -> String {
        let site = |site: &DemoNode| format!("{} {}", site.node.site, site.node.ip());
        self.sites.iter().map(site).collect::<Vec<_>>().join(", ")
    }

    /// The node through which the demo applies changes. Any node would do.
    pub(super) fn ingress(&self) -> &str {
        self.sites.first().map_or("", |site| &site.node.name)
    }

    /// The ingress addresses, in node order.
    pub(super) fn ingresses(&self) -> Vec<SocketAddr> {
        self.ingresses_by_node().into_iter().map(|(_, address)| address).collect()
    }

    /// The ingress address of each node that takes calls.
    pub(super) fn ingresses_by_node(&self) -> Vec<(String, SocketAddr)> {
        let udp = |site: &DemoNode| Some((site.node.name.clone(), *site.node.udp.first()?));
        self.sites.iter().filter_map(udp).collect()
    }

    /// A trunk's cluster-wide channel limit, according to the first node.
    pub(super) fn limit_of(&self, trunk: &str) -> u64 {
        let trunks: Vec<Trunk> = self.sites.first().map(DemoNode::trunks).unwrap_or_default();
        let found = trunks.into_iter().find(|row| row.name == trunk);
        found.and_then(|row| row.channels_limit).map_or(0, u64::from)
    }

    /// Each node's CDR directory.
    pub(super) fn records(&self) -> Vec<PathBuf> {
        self.sites.iter().map(|site| PathBuf::from(&site.node.data_dir).join("cdr")).collect()
    }

    /// Waits until every node has trunks with no channel in use. Returns `false` on timeout.
    ///
    /// # Errors
    /// Fails if the demo cannot continue.
    pub(super) fn wait_idle(&mut self) -> anyhow::Result<bool> {
        let idle = |site: &DemoNode| {
            let trunks = site.trunks();
            !trunks.is_empty() && trunks.iter().all(|trunk| trunk.channels_used == 0)
        };
        self.wait_until(|sites| sites.iter().all(idle))
    }

    /// Commands to try while the nodes stay up.
    pub(super) fn hints(&self) -> String {
        let last = self.sites.last().map_or_else(String::new, |site| site.node.url());
        format!(
            "  tandem cluster status\n  tandem trunks --node {last}\n  tandem history --node {last}\n  \
             tandem route acme-pbx +447700900001 --node {last}"
        )
    }

    /// Kills and restarts nodes as the console's buttons ask, until a node exits or the user interrupts the demo.
    ///
    /// # Errors
    /// Fails if a node cannot be started.
    pub(super) fn follow_console(&mut self) -> anyhow::Result<()> {
        while let Ok(()) = self.check_alive() {
            for site in &mut self.sites {
                if console::kill_file(&self.folder, &site.node.name).exists() {
                    site.launcher.kill();
                } else {
                    site.launcher.start()?;
                }
            }
            std::thread::sleep(DEMO_BUTTON_POLL_INTERVAL);
        }
        Ok(())
    }
}

impl Drop for DemoCluster {
    fn drop(&mut self) {
        // A graceful stop would spend seconds on handing calls and shards to nodes that are stopping too.
        self.sites.clear();
        if let Err(error) = std::fs::remove_dir_all(&self.folder)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            print_line(&format!("{}: left behind: {error}", self.folder.display()));
        }
    }
}
