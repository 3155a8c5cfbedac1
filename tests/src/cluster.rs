//! A cluster of real processes: the nodes of a topology, moved to a test's own addresses.
//!
//! Every node is an executable as an operator starts it. They are killed, stopped and started again by their process
//! ids, and the links between them are cut in the kernel, so that a test sees what an operator would see.

mod delay_proxy;
mod links;
mod member;
mod operator;

pub use links::Links;
pub use member::Member;

use crate::Lab;
use crate::process::{sleep_until, wait_until};
use local_cluster::{FaultPlan, FaultTarget, HANG_TIMEOUT, NetworkLink, PlannedFault, Topology, formation};
use serde_json::Value;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

/// The host number of the first node of the first site; sites follow each other by ten, nodes of a site by one.
const FIRST_NODE_HOST: u8 = 201;
/// The host number that partner 127.0.9.0 of a topology would have.
const PARTNER_HOST_BASE: u8 = 100;
/// The PBX of the three sites, at port 5060.
pub const PBX: u8 = PARTNER_HOST_BASE + 1;
/// The carrier without a limit, at [`CARRIER_PORT`]; calls to +44 go there.
pub const ALPHA: u8 = PARTNER_HOST_BASE + 10;
/// The carrier of ten channels, at [`CARRIER_PORT`]; calls to +49 go there.
pub const BETA: u8 = PARTNER_HOST_BASE + 20;
/// Of the carriers.
pub const CARRIER_PORT: u16 = 5080;

/// Path and text of the files of `cluster/five-nodes`, and the tables that they share with the three sites.
const FIVE_NODES: [(&str, &str); 6] = [
    ("nodes/ams-1.toml", include_str!("../../cluster/five-nodes/nodes/ams-1.toml")),
    ("nodes/fra-1.toml", include_str!("../../cluster/five-nodes/nodes/fra-1.toml")),
    ("nodes/fra-2.toml", include_str!("../../cluster/five-nodes/nodes/fra-2.toml")),
    ("nodes/lon-1.toml", include_str!("../../cluster/five-nodes/nodes/lon-1.toml")),
    ("nodes/lon-2.toml", include_str!("../../cluster/five-nodes/nodes/lon-2.toml")),
    ("tables.toml", include_str!("../../cluster/three-sites/tables.toml")),
];

/// The same of `cluster/large-site`.
const LARGE_SITE: [(&str, &str); 6] = [
    ("nodes/ams-1.toml", include_str!("../../cluster/large-site/nodes/ams-1.toml")),
    ("nodes/fra-1.toml", include_str!("../../cluster/large-site/nodes/fra-1.toml")),
    ("nodes/fra-2.toml", include_str!("../../cluster/large-site/nodes/fra-2.toml")),
    ("nodes/fra-3.toml", include_str!("../../cluster/large-site/nodes/fra-3.toml")),
    ("nodes/lon-1.toml", include_str!("../../cluster/large-site/nodes/lon-1.toml")),
    ("tables.toml", include_str!("../../cluster/three-sites/tables.toml")),
];

/// Running nodes. All of them are killed when it is dropped.
pub struct Cluster<'lab> {
    lab: &'lab Lab,
    topology: Topology,
    members: Vec<Member>,
    links: Links,
    affected: Vec<String>,
}

impl<'lab> Cluster<'lab> {
    /// Starts the three sites of `cluster/three-sites`; returns when they are one cluster.
    #[track_caller]
    pub fn three_sites(lab: &'lab Lab) -> Self {
        let mut cluster = Self::new(lab, local_cluster::bundled::three_sites().expect("valid"));
        cluster.start_all();
        cluster.wait_formed();
        cluster.wait_voters(3);
        cluster
    }

    /// The bundled three-site cluster, with its tables active on every node.
    #[track_caller]
    pub fn serving(lab: &'lab Lab) -> Self {
        Self::serving_on(lab, local_cluster::bundled::three_sites().expect("valid"))
    }

    /// The five nodes of `cluster/five-nodes` in the same sites, of which two may die, with the tables of the three
    /// sites.
    #[track_caller]
    pub fn five_nodes(lab: &'lab Lab) -> Self {
        let cluster = Self::serving_on(lab, Topology::parse("five-nodes", &FIVE_NODES).expect("valid"));
        cluster.wait_voters(5);
        cluster
    }

    /// The five nodes of `cluster/large-site`, three of them in one site, where a call has a second copy.
    #[track_caller]
    pub fn large_site(lab: &'lab Lab) -> Self {
        Self::serving_on(lab, Topology::parse("large-site", &LARGE_SITE).expect("valid"))
    }

    /// The three sites, serving, so far from each other that a message from node to node takes `one_way`.
    #[track_caller]
    pub fn serving_apart(lab: &'lab Lab, one_way: Duration) -> Self {
        let mut cluster = Self::new(lab, local_cluster::bundled::three_sites().expect("valid"));
        let ends: Vec<SocketAddr> = cluster.topology.nodes.iter().map(|node| node.mesh).collect();
        for (index, one) in ends.iter().enumerate() {
            ends[..index].iter().for_each(|other| cluster.links.lengthen([*one, *other], one_way));
        }
        cluster.serve();
        cluster
    }

    /// Starts the nodes of a topology as one cluster, with its tables active on every node.
    #[track_caller]
    fn serving_on(lab: &'lab Lab, topology: Topology) -> Self {
        let mut cluster = Self::new(lab, topology);
        cluster.serve();
        cluster
    }

    /// Starts the nodes and applies the tables. Returns once they are active on every node.
    #[track_caller]
    pub fn serve(&mut self) {
        self.start_all();
        self.wait_formed();
        self.wait_voters(if self.members.len() < 3 { 1 } else { 3 });
        let mut tables = self.topology.tables.as_ref().expect("it has tables").text.clone();
        // An older release does not know the example's fraud settings.
        if self.members.iter().any(|member| member.executable() != crate::node::executable()) {
            let mut document: toml::Table = tables.parse().expect("valid TOML");
            let accounts = document.get_mut("account").and_then(toml::Value::as_array_mut);
            for account in accounts.into_iter().flatten().filter_map(toml::Value::as_table_mut) {
                account.remove("fraud");
            }
            tables = document.to_string();
        }
        let revision = self.apply(self.members[0].name(), &tables);
        self.wait_revision(revision, HANG_TIMEOUT);
    }

    /// The nodes of a topology, none of which runs yet.
    #[track_caller]
    pub fn new(lab: &'lab Lab, topology: Topology) -> Self {
        let topology = moved(lab, topology);
        let members = topology.nodes.iter().map(|node| Member::new(lab, node.clone())).collect();
        Self { lab, topology, members, links: Links::new(lab), affected: Vec::new() }
    }

    /// Starts every node that does not run.
    #[track_caller]
    pub fn start_all(&mut self) {
        self.members.iter_mut().for_each(Member::start);
        self.members.iter_mut().for_each(Member::wait_ready);
    }

    /// The topology as it runs.
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// The nodes, in the order of the topology.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// One node.
    #[track_caller]
    pub fn member(&self, name: &str) -> &Member {
        self.members.iter().find(|member| member.name() == name).unwrap_or_else(|| panic!("no node {name}"))
    }

    #[track_caller]
    fn member_mut(&mut self, name: &str) -> &mut Member {
        self.members.iter_mut().find(|member| member.name() == name).unwrap_or_else(|| panic!("no node {name}"))
    }

    /// With a variable in the environment of one node from its next start on.
    #[track_caller]
    pub fn set_variable(&mut self, name: &str, variable: &str, value: &str) {
        self.member_mut(name).set_variable(variable, value);
    }

    /// Waits until every running node sees all nodes up, a quorum, one and the same cluster, and each node with its
    /// share of the shards (±10 %).
    #[track_caller]
    pub fn wait_formed(&self) {
        if let Err(missing) = formation::wait(|| self.missing()) {
            panic!("the nodes did not form a cluster: {missing}\n{}", self.logs());
        }
    }

    /// Waits until every node knows of so many voters. They are promoted in steps, which may outlast the formation.
    #[track_caller]
    fn wait_voters(&self, least: usize) {
        let voters = |status: Value| {
            let nodes = status["nodes"].as_array().into_iter().flatten();
            nodes.filter(|node| node["role"] != "learner").count()
        };
        wait_until("the voters are promoted", HANG_TIMEOUT, || {
            self.members.iter().all(|member| member.status().map_or(0, voters) >= least)
        });
    }

    /// Waits until every running node knows that all stored data of `name` has a copy. A node that fails before it has
    /// reported that can be removed only by force.
    #[track_caller]
    pub fn wait_removable(&self, name: &str) {
        let is_copied = |node: Value| node["copies_unknown"].is_null() && node["sole_copies"].is_null();
        wait_until("the node has reported its copies", HANG_TIMEOUT, || {
            self.members.iter().filter(|it| it.is_started()).all(|it| it.sees(name).is_some_and(is_copied))
        });
    }

    /// What is still missing for the cluster to be formed; nothing once it is.
    pub fn missing(&self) -> Option<String> {
        let expected: Vec<_> = self.members.iter().map(|member| member.node().into()).collect();
        formation::missing(&expected, |index| self.members[index].status())
    }

    /// Applies a table file at a node with the command that operators use; the exit code and what it printed.
    pub fn try_apply(&self, at: &str, text: &str) -> (Option<i32>, String) {
        let file = self.lab.write(&format!("tables-{at}.toml"), text);
        self.member(at).cli(&["apply", "-f", &file.to_string_lossy()])
    }

    /// The same, and it must be taken; the revision that it made.
    #[track_caller]
    pub fn apply(&self, at: &str, text: &str) -> u64 {
        let (status, output) = self.try_apply(at, text);
        assert_eq!(status, Some(0), "tandem apply at {at}: {output}");
        // Any warnings follow.
        let revision =
            output.rsplit("at revision ").next().and_then(|rest| rest.split_whitespace().next()?.parse().ok());
        revision.unwrap_or_else(|| panic!("no revision in: {output}"))
    }

    /// Waits until this revision is active on every running node, and returns how long that took.
    #[track_caller]
    pub fn wait_revision(&self, revision: u64, limit: Duration) -> Duration {
        let began = Instant::now();
        let mut behind: Vec<_> = self.members.iter().filter(|member| member.is_started()).collect();
        wait_until(&format!("revision {revision} at every node"), limit, || {
            behind.retain(|member| member.revision() < revision);
            behind.is_empty()
        });
        began.elapsed()
    }

    /// The leader, according to any node that responds.
    pub fn leader(&self) -> Option<String> {
        let statuses = self.members.iter().filter(|member| member.is_started()).filter_map(Member::status);
        statuses.filter_map(|cluster| Some(cluster["leader"].as_str()?.to_owned())).next()
    }

    /// A running node that is not this one.
    #[track_caller]
    pub fn other_than(&self, name: &str) -> &Member {
        let other = self.members.iter().find(|member| member.name() != name && member.is_started());
        other.unwrap_or_else(|| panic!("no other node than {name} runs"))
    }

    /// Ends a node as a failing machine would.
    #[track_caller]
    pub fn kill(&mut self, name: &str) {
        self.member_mut(name).kill();
    }

    /// Kills running nodes at the same moment. One after the other, the second might still help to fence the first.
    pub fn kill_together(&mut self, names: &[&str]) {
        names.iter().for_each(|name| self.member(name).signal("KILL"));
        names.iter().for_each(|name| self.kill(name));
    }

    /// Starts a node, and does not wait for it.
    #[track_caller]
    pub fn start(&mut self, name: &str) {
        self.member_mut(name).start();
    }

    /// Installs another release on the machine of a node, or the one that is tried: it runs from its next start on.
    #[track_caller]
    pub fn install(&mut self, name: &str, executable: Option<&std::path::Path>) {
        self.member_mut(name).install(executable);
    }

    /// Gives a node that does not run another file; its data stay.
    #[track_caller]
    pub fn reinstall(&mut self, name: &str, node: local_cluster::Node) {
        let place = self.topology.nodes.iter().position(|node| node.name == name).expect("it is of the topology");
        self.topology.nodes[place] = node.clone();
        self.member_mut(name).reinstall(node);
    }

    /// Ends a node as an operator would.
    #[track_caller]
    pub fn stop(&mut self, name: &str) {
        self.member_mut(name).stop();
    }

    /// Starts a node again on its data.
    #[track_caller]
    pub fn restart(&mut self, name: &str) {
        let member = self.member_mut(name);
        member.start();
        member.wait_ready();
    }

    /// Waits for a node that is expected to exit. Returns its status and output.
    #[track_caller]
    pub fn wait_end(&mut self, name: &str) -> (std::process::ExitStatus, String) {
        self.member_mut(name).wait_end()
    }

    /// Freezes a node, as a stalled hypervisor would.
    #[track_caller]
    pub fn pause(&self, name: &str) {
        self.member(name).signal("STOP");
    }

    /// Lets it go on.
    #[track_caller]
    pub fn resume(&self, name: &str) {
        self.member(name).signal("CONT");
    }

    /// Cuts or heals a link between nodes or sites.
    #[track_caller]
    pub fn set_cut(&mut self, link: &NetworkLink, cut: bool) {
        for (one, other) in link.pairs(&self.topology) {
            let ends = [one, other].map(|node| node.mesh.ip());
            self.links.set_cut(ends, cut);
        }
    }

    /// Cuts the link between a node and another host.
    #[track_caller]
    pub fn cut_from(&mut self, name: &str, host: std::net::IpAddr) {
        self.links.set_cut([self.member(name).node().ip(), host], true);
    }

    /// Makes every fault of a plan happen, and waits until the cluster stands again.
    #[track_caller]
    pub fn run(&mut self, plan: &FaultPlan) {
        plan.check(&self.topology).unwrap_or_else(|error| panic!("{error}"));
        // Nothing is waited for before the first fault, nor once the cluster stands after the last.
        let quiet = plan.steps.first().map_or(0, |step| step.at_ms);
        let began = Instant::now();
        for step in &plan.steps {
            // Between them the steps of a plan are times, not conditions.
            sleep_until(began + Duration::from_millis(step.at_ms - quiet));
            self.perform(&step.action);
        }
        self.wait_formed();
    }

    fn perform(&mut self, action: &PlannedFault) {
        // Querying a paused node would delay the step by the whole request timeout.
        let leader = if action.targets().contains(&&FaultTarget::Leader) { self.leader() } else { None };
        let names_of = |target: &FaultTarget| -> Vec<String> {
            let nodes = target.nodes(&self.topology, leader.as_deref(), &self.affected);
            nodes.into_iter().map(|node| node.name.clone()).collect()
        };
        match action {
            PlannedFault::Kill(target) => self.each(names_of(target), Self::kill, true),
            PlannedFault::Stop(target) => self.each(names_of(target), |cluster, name| cluster.pause(name), true),
            PlannedFault::Continue(target) => self.each(names_of(target), |cluster, name| cluster.resume(name), false),
            PlannedFault::Restart(target) => {
                let names = names_of(target);
                // All start before one is waited for: a lone node of several may have to wait for the others.
                self.each(names.clone(), |cluster, name| cluster.member_mut(name).start(), false);
                self.each(names, |cluster, name| cluster.member_mut(name).wait_ready(), false);
            }
            PlannedFault::Cut(link) => self.set_cut(link, true),
            PlannedFault::Heal(Some(link)) => self.set_cut(link, false),
            PlannedFault::Heal(None) => self.links.heal_all(),
        }
    }

    fn each(&mut self, names: Vec<String>, act: impl Fn(&mut Self, &str), affected: bool) {
        for name in names {
            act(self, &name);
            self.affected.retain(|other| *other != name);
            if affected {
                self.affected.push(name);
            }
        }
    }

    /// The nodes that run and carry calls.
    pub fn carriers(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_started() && !member.node().witness)
    }

    /// The SIP address of each node.
    pub fn sip(&self) -> Vec<String> {
        self.carriers().map(Member::sip).collect()
    }

    /// The last words of every node, and what has become of it.
    pub fn logs(&self) -> String {
        let output =
            self.members.iter().map(|member| format!("--- {}\n{}{}\n", member.name(), member.log(), member.state()));
        output.collect()
    }
}

/// A topology rewritten to use a lab's addresses and directory.
#[track_caller]
pub fn moved(lab: &Lab, mut topology: Topology) -> Topology {
    // Each API on its node's own address, or several would meet on 127.0.0.1.
    let own = |node: local_cluster::Node| {
        let http = SocketAddr::new(node.ip(), node.http.port());
        node.with_http(http)
    };
    topology.nodes = topology.nodes.into_iter().map(own).collect();
    let to = |ip: IpAddr| match ip {
        IpAddr::V4(v4) => host(lab, v4),
        IpAddr::V6(_) => panic!("{ip}: topologies are on 127.0.x.y"),
    };
    let topology = topology.with_data_dir(&lab.dir().to_string_lossy());
    topology.on_addresses(to).unwrap_or_else(|error| panic!("{error}"))
}

fn host(lab: &Lab, ip: Ipv4Addr) -> IpAddr {
    match ip.octets() {
        [127, 0, 9, partner] => lab.host(PARTNER_HOST_BASE + partner),
        [127, 0, site @ 1..=5, node @ 1..=9] => lab.host(FIRST_NODE_HOST + (site - 1) * 10 + (node - 1)),
        _ => panic!("{ip}: topologies are on 127.0.1.1 to 127.0.5.9, and their partners on 127.0.9.x"),
    }
}

/// A row of a listing by its name.
pub fn row<'v>(listing: &'v Value, name: &str) -> Option<&'v Value> {
    let lists = listing.as_object().into_iter().flat_map(|object| object.values());
    let rows = std::iter::once(listing).chain(lists).filter_map(Value::as_array).flatten();
    rows.into_iter().find(|row| row["name"] == name)
}
