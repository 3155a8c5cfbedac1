//! A Tandem node on a host of its own, with mutual TLS between nodes and its API on the host's loopback.

use std::net::Ipv4Addr;

use local_cluster::formation::{self, ExpectedNode};
use local_cluster::{HANG_TIMEOUT, NodeLauncher};
use serde_json::Value;
use toml::Table;

use super::Host;
use crate::process::{Process, or_panic, wait_until};
use crate::{Cdr, Lab, cdr, node};

/// The default of `[http] listen`.
const API_ADDRESS: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 8060);

/// A node that runs or can be started. It is killed when dropped.
pub struct Server<'lab> {
    lab: &'lab Lab,
    host: Host,
    is_witness: bool,
    launcher: NodeLauncher,
}

impl<'lab> Server<'lab> {
    /// Installs a node with this `node.toml`, to which paths and certificates are added. The certificate is issued for
    /// `public` by the CA in `certs/ca.pem`, and serves SIP too if the file has `[sip.tls]`.
    #[track_caller]
    pub fn install(lab: &'lab Lab, host: Host, public: Ipv4Addr, config: &str) -> Self {
        let mut config: Table = config.parse().unwrap_or_else(|error| panic!("{error}\n{config}"));
        let name = config["node"]["name"].as_str().expect("the node has a name").to_owned();
        let is_witness = config["node"].get("witness").is_some();
        let [certs, data] = ["certs", &name].map(|name| lab.path(name).display().to_string());
        let (status, output) = node::run(&["cluster", "certs", "--out", &certs, &format!("{name}={public}")]);
        assert_eq!(status, Some(0), "{output}");

        let identity = format!("cert = '{certs}/{name}.pem'\nkey = '{certs}/{name}.key'");
        let mut paths = format!("node.data_dir = '{data}'\n[cluster.tls]\nca = '{certs}/ca.pem'\n{identity}\n");
        if config.get("sip").is_some_and(|sip| sip.get("tls").is_some()) {
            paths += &format!("[sip.tls]\n{identity}\n");
        }
        merge(&mut config, (paths + node::RECORDS_CONFIG).parse().expect("valid TOML"));
        let launcher = NodeLauncher::new(node::executable(), lab.dir(), &name, API_ADDRESS.into());
        or_panic(launcher.configure(&config.to_string()));
        Self { lab, host, is_witness, launcher }
    }

    /// The node's name.
    pub fn name(&self) -> &str {
        self.launcher.name()
    }

    /// Its machine.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Starts it unless it runs, without waiting for it.
    pub fn start(&mut self) {
        or_panic(self.host.enter(|| self.launcher.start()));
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.launcher.kill();
    }

    /// SIGTERM; returns when it has exited, and panics unless it did so cleanly.
    #[track_caller]
    pub fn stop(&mut self) {
        or_panic(self.launcher.stop(HANG_TIMEOUT));
    }

    /// Starts a shell command on its machine, where `tandem` is the executable under test.
    pub fn begin(&self, name: &str, command: &str) -> Process {
        self.host.daemon(self.lab, name, &self.script(command))
    }

    /// Runs such a command and returns its output. Panics if it fails.
    #[track_caller]
    pub fn run(&self, command: &str) -> String {
        self.host.run(&self.script(command))
    }

    /// Applies tables and waits until every one of `servers` has them.
    #[track_caller]
    pub fn apply(&self, tables: &str, servers: &[Self]) {
        self.run(&format!("tandem apply -f {}", self.lab.write("tables.toml", tables).display()));
        let revision = |server: &Self| server.api("cluster")["revision"].as_u64();
        wait_until("every node has the tables", HANG_TIMEOUT, || {
            revision(self).is_some_and(|own| servers.iter().all(|other| revision(other) == Some(own)))
        });
    }

    /// The answer to `GET /api/v1/PATH`; null if there is none.
    pub fn api(&self, path: &str) -> Value {
        self.host.enter(|| self.launcher.api.json(path)).unwrap_or_default()
    }

    /// Whether `/readyz` succeeds.
    pub fn is_ready(&self) -> bool {
        self.host.enter(|| self.launcher.api.is_ready())
    }

    /// The sum of a metric over all its labels.
    pub fn metric(&self, name: &str) -> f64 {
        self.host.enter(|| self.launcher.api.metric(name, ""))
    }

    /// The rows of its closed CDR files.
    pub fn cdrs(&self) -> Vec<Cdr> {
        cdr::read(&self.lab.path(self.name()).join("cdr"))
    }

    /// The end of its log.
    pub fn log(&self) -> String {
        format!("--- {}\n{}", self.name(), self.launcher.log())
    }

    fn script(&self, command: &str) -> String {
        let command = command.replace("/etc/tandem/node.toml", &self.launcher.config_file().to_string_lossy());
        format!("tandem() {{ '{}' \"$@\"; }}\n{command}", node::executable().display())
    }
}

/// Starts the nodes that do not run, and waits until each sees all up, is ready, and has its share of the shards.
#[track_caller]
pub fn wait_formed(servers: &mut [Server<'_>]) {
    servers.iter_mut().for_each(Server::start);
    let expected: Vec<_> =
        servers.iter().map(|server| ExpectedNode { name: server.name(), is_witness: server.is_witness }).collect();
    let status = |index: usize| Some(servers[index].api("cluster")).filter(Value::is_object);
    let unready = || {
        let server = servers.iter().find(|server| !server.is_witness && !server.is_ready())?;
        Some(format!("{} is not ready", server.name()))
    };
    if let Err(missing) = formation::wait(|| unready().or_else(|| formation::missing(&expected, status))) {
        panic!("the cluster did not form: {missing}\n{}", servers.iter().map(Server::log).collect::<String>());
    }
}

fn merge(base: &mut Table, overlay: Table) {
    for (key, value) in overlay {
        match (base.get_mut(&key), value) {
            (Some(toml::Value::Table(inner)), toml::Value::Table(more)) => merge(inner, more),
            (_, value) => drop(base.insert(key, value)),
        }
    }
}
