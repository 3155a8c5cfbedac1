//! A Tandem node on a host of its own, with mutual TLS between nodes and its API on the host's loopback.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use toml::Table;

use super::Host;
use crate::process::{Process, holds_within, tail, wait_until};
use crate::{Cdr, Lab, cdr, node};

/// The default of `[http] listen`.
const API: &str = "http://127.0.0.1:8060";
/// How long nodes may take to form a cluster, and one to stop.
const TIMEOUT: Duration = Duration::from_secs(90);
const SHARDS: u64 = 1024;

/// A node that runs or can be started. It is killed when dropped.
pub struct Server<'lab> {
    lab: &'lab Lab,
    host: Host,
    name: String,
    is_witness: bool,
    process: Option<Process>,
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
        merge(&mut config, (paths + node::RECORDS).parse().expect("valid TOML"));
        lab.write(&format!("{name}.toml"), &config.to_string());
        Self { lab, host, name, is_witness, process: None }
    }

    /// The node's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its machine.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Starts it unless it runs, without waiting for it.
    pub fn start(&mut self) {
        if self.process.is_none() {
            let mut command = Command::new(node::executable());
            command.arg("node").arg("-c").arg(self.config_file());
            self.process = Some(self.host.enter(|| Process::start(&mut command, self.lab.dir(), &self.name)));
        }
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// SIGTERM; returns when it has exited, and panics unless it did so cleanly.
    #[track_caller]
    pub fn stop(&mut self) {
        let mut process = self.process.take().expect("the node runs");
        let status = process.stop(TIMEOUT);
        assert!(status.success(), "{} ended with {status}:\n{}", self.name, process.output());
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
        wait_until("every node has the tables", TIMEOUT, || {
            servers.iter().all(|other| revision(other) == revision(self))
        });
    }

    /// The answer to `GET /api/v1/PATH`; null if there is none.
    pub fn api(&self, path: &str) -> Value {
        let body = self.host.enter(|| node::get(&format!("{API}/api/v1/{path}")));
        body.and_then(|body| serde_json::from_str(&body).ok()).unwrap_or_default()
    }

    /// Whether `/readyz` succeeds.
    pub fn is_ready(&self) -> bool {
        self.host.enter(|| node::get(&format!("{API}/readyz"))).is_some()
    }

    /// The sum of a metric over all its labels.
    pub fn metric(&self, name: &str) -> f64 {
        self.host.enter(|| node::metric(API, name, ""))
    }

    /// The rows of its closed CDR files.
    pub fn cdrs(&self) -> Vec<Cdr> {
        cdr::read(&self.lab.path(&self.name).join("cdr"))
    }

    /// The end of its log.
    pub fn log(&self) -> String {
        format!("--- {}\n{}", self.name, tail(&self.lab.path(&format!("{}.out", self.name)), 3_000))
    }

    fn config_file(&self) -> PathBuf {
        self.lab.path(&format!("{}.toml", self.name))
    }

    fn script(&self, command: &str) -> String {
        let command = command.replace("/etc/tandem/node.toml", &self.config_file().to_string_lossy());
        format!("tandem() {{ '{}' \"$@\"; }}\n{command}", node::executable().display())
    }
}

/// Starts the nodes that do not run, and waits until each sees all up, is ready, and has its share of the shards.
#[track_caller]
pub fn wait_formed(servers: &mut [Server<'_>]) {
    servers.iter_mut().for_each(Server::start);
    let share = SHARDS / servers.iter().filter(|server| !server.is_witness).count() as u64;
    let has_joined = |server: &Server<'_>| {
        let cluster = server.api("cluster");
        let up = cluster["nodes"].as_array().into_iter().flatten().filter(|node| node["state"] == "up").count();
        let owned = crate::cluster::row(&cluster["nodes"], &server.name).and_then(|own| own["shards_owned"].as_u64());
        up == servers.len() && (server.is_witness || (owned >= Some(share * 9 / 10) && server.is_ready()))
    };
    let is_formed = holds_within(TIMEOUT, || servers.iter().all(has_joined));
    assert!(is_formed, "the cluster did not form:\n{}", servers.iter().map(Server::log).collect::<String>());
}

fn merge(base: &mut Table, overlay: Table) {
    for (key, value) in overlay {
        match (base.get_mut(&key), value) {
            (Some(toml::Value::Table(inner)), toml::Value::Table(more)) => merge(inner, more),
            (_, value) => drop(base.insert(key, value)),
        }
    }
}
