//! The options of a new node, completed and checked against this host before anything is written.

use super::address;
use crate::config::{Config, MeshEndpoint};
use anyhow::{Context as _, ensure};
use clap::Args;
use primitives::ip::AddressScope;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;

pub(super) const SIP_PORT: u16 = 5060;
pub(super) const MESH_PORT: u16 = 7060;
pub(super) const HTTP_PORT: u16 = 8060;
/// The paths that the systemd unit uses.
const CONFIG_PATH: &str = "/etc/tandem/node.toml";
const DATA_DIR: &str = "/var/lib/tandem";

/// The options that `tandem init` and `tandem join` share.
#[derive(Args)]
pub(super) struct InstallHostArguments {
    /// The node's name. By default the first part of the host name.
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// The failure domain, such as a data centre. By default the node's name.
    #[arg(long, value_name = "NAME")]
    site: Option<String>,
    /// The local address to listen on. By default that of the interface with the default route.
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// The address that peers and other nodes see, behind 1:1 NAT.
    #[arg(long, value_name = "IP")]
    pub public_address: Option<IpAddr>,
    /// The DNS name by which other nodes and browsers reach this host.
    #[arg(long, value_name = "NAME", value_parser = host_name)]
    host_name: Option<String>,
    /// The file to write. The keys go into the same directory.
    #[arg(short, long, default_value = CONFIG_PATH, value_name = "FILE")]
    pub config: PathBuf,
    /// The node's data directory.
    #[arg(long, default_value = DATA_DIR, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Only write the files.
    #[arg(long)]
    pub no_start: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// A host on which a node can be installed.
pub(super) struct InstallHost {
    pub options: InstallHostArguments,
    pub name: String,
    pub site: String,
    pub address: IpAddr,
    pub is_witness: bool,
    /// The user and group IDs of `tandem`, if the node runs as that user and not as the current one.
    pub owner: Option<(u32, u32)>,
    pub uses_systemd: bool,
}

impl InstallHost {
    /// # Errors
    /// An option is invalid, the host already has a node, or a port is in use.
    pub(super) fn examine(mut options: InstallHostArguments, is_witness: bool) -> anyhow::Result<Self> {
        options.config = std::path::absolute(&options.config)?;
        options.data_dir = std::path::absolute(&options.data_dir)?;
        check_unused(&options.config, &options.data_dir)?;
        let system_name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let full_name = options.host_name.as_deref().unwrap_or(system_name.trim());
        let name = options.name.clone().unwrap_or_else(|| full_name.split('.').next().unwrap_or_default().to_owned());
        let site = options.site.clone().unwrap_or_else(|| name.clone());
        ensure!(
            mesh::certs::is_valid_name(&name),
            "{name:?} cannot name a node; pass --name with up to 63 letters, digits, - and _"
        );
        let address = options.address.map_or_else(address::detect, Ok)?;
        for ip in options.public_address.iter().chain([&address]) {
            ensure!(
                !ip.is_unspecified() && !ip.is_multicast(),
                "peers cannot reach {ip}; pass an address of this host"
            );
        }
        check_ports(address, is_witness)?;
        let is_packaged = options.config == Path::new(CONFIG_PATH) && rustix::process::geteuid().is_root();
        let owner = is_packaged.then(|| user_id("-u").zip(user_id("-g"))).flatten();
        let uses_systemd = owner.is_some() && !options.no_start && Path::new("/run/systemd/system").exists();
        ensure!(
            !uses_systemd || options.data_dir.starts_with(DATA_DIR),
            "the systemd unit can write only to {DATA_DIR}; mount the disk there, or pass --no-start and adapt the unit"
        );
        Ok(Self { options, name, site, address, is_witness, owner, uses_systemd })
    }

    /// A file beside node.toml.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.options.config.with_file_name(name)
    }

    pub(super) fn has_default_config(&self) -> bool {
        self.options.config == Path::new(CONFIG_PATH)
    }

    pub(super) fn may_be_behind_nat(&self) -> bool {
        !self.is_witness
            && self.options.public_address.is_none()
            && AddressScope::of(self.address) == AddressScope::Private
    }

    /// The name or address that others use, if it is not the local address.
    pub(super) fn advertised(&self) -> Option<String> {
        self.options.host_name.clone().or_else(|| self.options.public_address.map(|ip| ip.to_string()))
    }

    fn public(&self, port: u16) -> String {
        MeshEndpoint { host: self.advertised().unwrap_or_else(|| self.address.to_string()), port: None }.or_port(port)
    }

    /// Where other nodes connect.
    pub(super) fn mesh(&self) -> String {
        self.public(MESH_PORT)
    }

    pub(super) fn public_url(&self) -> String {
        format!("https://{}", self.public(HTTP_PORT))
    }

    pub(super) fn local_url(&self) -> String {
        format!("https://{}", SocketAddr::new(self.address, HTTP_PORT))
    }
}

fn host_name(text: &str) -> Result<String, &'static str> {
    rustls::pki_types::DnsName::try_from(text).map_err(|_| "write only a DNS name, such as fra-1.example.net")?;
    Ok(text.trim_end_matches('.').to_ascii_lowercase())
}

/// Only a standalone configuration on loopback that has never run may be replaced, such as the package's example.
fn check_unused(config: &Path, data_dir: &Path) -> anyhow::Result<()> {
    let has_data = |folder: &Path| folder.join("tables").exists();
    ensure!(
        !has_data(data_dir),
        "{} holds a node's data; to install afresh, stop that node and move the data away",
        data_dir.display()
    );
    let is_example = |old: Config| {
        old.cluster.listen.is_none()
            && old.own_addresses().iter().all(IpAddr::is_loopback)
            && !has_data(&old.node.data_dir)
    };
    let exists = config.try_exists().with_context(|| config.display().to_string())?;
    ensure!(
        !exists || Config::load(config).is_ok_and(is_example),
        "{} exists; to install afresh, move it away",
        config.display()
    );
    ensure!(!config.starts_with(data_dir), "the keys must not be in the data directory; pass another --data-dir");
    Ok(())
}

fn check_ports(address: IpAddr, is_witness: bool) -> anyhow::Result<()> {
    let failure = |port| format!("cannot listen on {}", SocketAddr::new(address, port));
    for port in [MESH_PORT, HTTP_PORT] {
        TcpListener::bind((address, port)).with_context(|| failure(port))?;
    }
    if !is_witness {
        let sip = (address, SIP_PORT);
        TcpListener::bind(sip).and_then(|_| UdpSocket::bind(sip)).with_context(|| failure(SIP_PORT))?;
    }
    Ok(())
}

fn user_id(option: &str) -> Option<u32> {
    let output = Command::new("id").args([option, "tandem"]).output().ok()?;
    String::from_utf8(output.stdout).ok()?.trim().parse().ok()
}
