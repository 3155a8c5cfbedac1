//! The demo's nodes: real processes with a directory each, started from the three-site topology and stopped by PID.

mod formed;
mod site;

use super::network::Network;
use super::scene::Answers;
use super::{business, signals};
use anyhow::{Context as _, bail};
use api::{Cluster, Trunk};
use cli::output::print_line;
use local_cluster::Topology;
use serde_json::json;
use site::Site;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Timeout for the nodes to respond, and again for them to form a cluster.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for a change to become active on all nodes.
const SPREAD: Duration = Duration::from_secs(10);
/// Timeout for channels to be released after the last call.
const RELEASE: Duration = Duration::from_secs(10);
/// Timeout for a node to load the made-up CDRs.
const LOADING: Duration = Duration::from_secs(60);
/// The name of their file.
const PAST_CALLS: &str = "past.csv";
/// Polling interval.
const LOOK: Duration = Duration::from_millis(5);

/// The running nodes.
pub(super) struct Stage {
    sites: Vec<Site>,
    topology: Topology,
    folder: PathBuf,
    began: Instant,
}

impl Stage {
    /// Starts the nodes and waits until each responds. With `has_past`, the first node finds made-up CDRs to load.
    ///
    /// # Errors
    /// Fails if a node fails to start. The error includes its log.
    pub(super) fn start(network: Network, has_past: bool) -> anyhow::Result<Self> {
        let began = Instant::now();
        let folder = std::env::temp_dir().join(format!("tandem-demo-{}", std::process::id()));
        std::fs::create_dir_all(&folder).with_context(|| format!("{}: cannot be created", folder.display()))?;
        let topology = local_cluster::bundled::three_sites()?.with_data_dir(&folder.join("data").display().to_string());
        let mut stage = Self { sites: Vec::new(), topology: network.topology(topology)?, folder, began };
        if let Some(first) = stage.topology.nodes.first().filter(|_| has_past) {
            let records = PathBuf::from(&first.data_dir).join("cdr");
            std::fs::create_dir_all(&records).with_context(|| format!("{}: cannot be created", records.display()))?;
            let nodes: Vec<_> =
                stage.topology.nodes.iter().map(|node| (node.site.clone(), node.name.clone())).collect();
            business::write_past_calls(&records.join(PAST_CALLS), &nodes, api::now())?;
        }
        for node in &stage.topology.nodes {
            stage.sites.push(Site::start(node, &stage.folder)?);
        }
        let deadline = began + TIMEOUT;
        for site in &mut stage.sites {
            site.wait_ready(deadline)?;
        }
        Ok(stage)
    }

    /// Waits until the nodes form one cluster. Returns the time since their start or, on timeout, the unmet condition.
    ///
    /// # Errors
    /// Fails if a node's process has exited.
    pub(super) fn wait_formed(&mut self) -> anyhow::Result<Result<Duration, String>> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            self.check_alive()?;
            let clusters: Vec<Option<Cluster>> = self.sites.iter().map(Site::cluster).collect();
            let Some(missing) = formed::missing(&self.topology, &clusters) else {
                return Ok(Ok(self.began.elapsed()));
            };
            if Instant::now() > deadline {
                return Ok(Err(missing));
            }
            std::thread::sleep(LOOK * 10);
        }
    }

    /// Waits until the history has the made-up CDRs, and removes their file, which holds no call of this demo.
    ///
    /// # Errors
    /// Fails if a node's process has exited, or the CDRs are not loaded in time.
    pub(super) fn wait_past_loaded(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + LOADING;
        let is_loaded = |page: serde_json::Value| page["incomplete_after"].is_null() && !page["cdrs"][0].is_null();
        while !self.client().get("cdrs/search?limit=1").is_ok_and(is_loaded) {
            self.check_alive()?;
            if Instant::now() > deadline {
                bail!("the past CDRs were not loaded within {} s", LOADING.as_secs());
            }
            std::thread::sleep(LOOK * 50);
        }
        Ok(std::fs::remove_file(self.records()[0].join(PAST_CALLS))?)
    }

    /// The API of the node through which the demo applies changes.
    pub(super) fn client(&self) -> &cli::Client {
        &self.sites[0].client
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
        self.sites.iter_mut().filter(|site| !site.is_killed()).try_for_each(Site::check_alive)
    }

    /// Applies the tables at one node. Returns the time until they were active on all.
    ///
    /// # Errors
    /// Fails if the node rejects them, or another does not receive them.
    pub(super) fn apply_tables(&self) -> anyhow::Result<Duration> {
        let (Some(first), Some(tables)) = (self.sites.first(), &self.topology.tables) else {
            bail!("no node, no tables")
        };
        let file = json!({ "name": format!("cluster/{}", tables.file), "text": tables.text });
        let body = json!({ "files": [file], "comment": "First tables", "who": "demo" });
        let asked = Instant::now();
        let applied = first.client.send("PUT", "tables?dry_run=false&prune=false", &body)?;
        let revision = applied.get("revision").and_then(serde_json::Value::as_u64).unwrap_or(0);
        loop {
            let behind =
                self.sites.iter().find(|site| site.cluster().is_none_or(|cluster| cluster.revision < revision));
            let Some(behind) = behind else { return Ok(asked.elapsed()) };
            if asked.elapsed() > SPREAD {
                bail!("revision {revision} did not reach {} within {} s", behind.node.name, SPREAD.as_secs());
            }
            std::thread::sleep(LOOK);
        }
    }

    /// Simulates a site failure by killing its node once `wait` returns. Returns the node's last reported call count.
    pub(super) fn kill(&mut self, index: usize, wait: impl FnOnce()) -> u64 {
        let Some(site) = self.sites.get_mut(index) else { return 0 };
        let name = site.node.name.clone();
        let member = site.cluster().and_then(|cluster| cluster.nodes.into_iter().find(|member| member.name == name));
        wait();
        site.kill();
        member.map_or(0, |member| member.relay_sessions.or(member.calls).unwrap_or(0))
    }

    /// Starts a node again on its data, and waits until the nodes are one cluster.
    ///
    /// # Errors
    /// Fails if the node does not start.
    pub(super) fn restart(&mut self, index: usize) -> anyhow::Result<Result<Duration, String>> {
        self.began = Instant::now();
        let Some(node) = self.topology.nodes.get(index) else { bail!("no such node") };
        let mut site = Site::start(node, &self.folder)?;
        site.wait_ready(self.began + TIMEOUT)?;
        self.sites[index] = site;
        self.wait_formed()
    }

    /// Queries each node, in the order of [`Stage::names`].
    pub(super) fn ask(&self) -> Vec<Answers> {
        self.sites.iter().map(|site| Answers { cluster: site.cluster(), trunks: site.trunks() }).collect()
    }

    /// Site and name of each node.
    pub(super) fn names(&self) -> Vec<(String, String)> {
        self.sites.iter().map(|site| (site.node.site.clone(), site.node.name.clone())).collect()
    }

    /// The sites with their addresses, as text.
    pub(super) fn sites(&self) -> String {
        let site = |site: &Site| format!("{} {}", site.node.site, site.node.ip());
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
        let udp = |site: &Site| Some((site.node.name.clone(), *site.node.udp.first()?));
        self.sites.iter().filter_map(udp).collect()
    }

    /// A trunk's cluster-wide channel limit, according to the first node.
    pub(super) fn limit_of(&self, trunk: &str) -> u64 {
        let trunks: Vec<Trunk> = self.sites.first().map(Site::trunks).unwrap_or_default();
        let found = trunks.into_iter().find(|row| row.name == trunk);
        found.and_then(|row| row.channels_limit).map_or(0, u64::from)
    }

    /// Each node's CDR directory.
    pub(super) fn records(&self) -> Vec<PathBuf> {
        self.sites.iter().map(|site| PathBuf::from(&site.node.data_dir).join("cdr")).collect()
    }

    /// Waits until every node has trunks with no channel in use. Returns `false` on timeout.
    pub(super) fn wait_idle(&self) -> bool {
        let idle = |site: &Site| {
            let trunks = site.trunks();
            !trunks.is_empty() && trunks.iter().all(|trunk| trunk.channels_used == 0)
        };
        let deadline = Instant::now() + RELEASE;
        loop {
            let all = self.sites.iter().all(idle);
            if all || Instant::now() > deadline {
                return all;
            }
            std::thread::sleep(LOOK * 10);
        }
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
                match (console::kill_file(&self.folder, &site.node.name).exists(), site.is_killed()) {
                    (true, false) => site.kill(),
                    (false, true) => *site = Site::start(&site.node, &self.folder)?,
                    _ => {}
                }
            }
            std::thread::sleep(LOOK * 20);
        }
        // A graceful stop would spend seconds on handing simulated calls to nodes that are stopping too.
        self.sites.iter_mut().for_each(Site::kill);
        Ok(())
    }

    /// Stops the nodes gracefully and removes their directory.
    pub(super) fn stop(mut self) {
        self.end();
    }

    fn end(&mut self) {
        // Signal all nodes first, so that they clear their calls in parallel.
        self.sites.iter_mut().for_each(Site::request_stop);
        self.sites.iter_mut().for_each(Site::wait_for_end);
        if let Err(error) = std::fs::remove_dir_all(&self.folder)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            print_line(&format!("{}: left behind: {error}", self.folder.display()));
        }
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        self.end();
    }
}

/// Deserialises the rows of a listing; empty if the response has no such listing.
fn typed<T: serde::de::DeserializeOwned>(answer: serde_json::Value, name: &str) -> Vec<T> {
    let rows = cli::rows(answer, name).unwrap_or_default();
    rows.into_iter().filter_map(|row| serde_json::from_value(row).ok()).collect()
}
