//! `[node]`: this node's name, site, data directory and role.

use super::networks::CidrBlock;
use net::certificates::ConfiguredFile;
use serde::Deserialize;
use std::path::PathBuf;

/// This node's identity.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeIdentityConfig {
    /// Node name, unique in the cluster: 1 to 63 letters, digits, `-`, `_` or `.`.
    /// Type: text. Default: required.
    pub name: String,
    /// The node's failure domain, such as a data centre. Calls are replicated to a different site. Same syntax as
    /// `name`.
    /// Type: text. Default: required.
    pub site: String,
    /// Directory for the tables, the CDR log and CDR files. Created if missing.
    /// Type: path. Default: required.
    pub data_dir: PathBuf,
    /// File with the keys that [encrypt secrets](../operate/secrets.md) in `data_dir` and in backups. It must be
    /// outside `data_dir`, and is read at startup.
    /// Type: path. Default: none.
    #[serde(default)]
    pub key_file: Option<PathBuf>,
    /// Private CAs for webhooks, mail, single sign-on, lookups, audio streams and certificate downloads, and for CDR
    /// sinks and S3 without a `ca` of their own. It is read at startup. The system's CAs are trusted too: the
    /// distribution's bundle or the file that the environment variable `SSL_CERT_FILE` names, and the directories in
    /// `SSL_CERT_DIR`.
    /// Type: path, PEM. Default: none.
    #[serde(default)]
    pub ca: Option<PathBuf>,
    /// If true, the node votes in Raft elections but carries no calls. It then needs no `[sip]` or `[media]` section.
    /// Type: true or false. Default: `false`.
    #[serde(default)]
    pub witness: bool,
    /// Peers in these networks are given the node's listen addresses instead of its `advertise` addresses. See [Nodes
    /// on several networks](#nodes-on-several-networks).
    /// Type: list of networks, such as `["10.0.0.0/8"]`. Default: none.
    #[serde(default)]
    pub local_networks: Option<Vec<CidrBlock>>,
    /// Loopback, link-local or management addresses to which peers may direct SIP and media. See [Where Tandem
    /// sends](../../SECURITY.md#where-tandem-sends).
    /// Type: list of networks. Default: `[]`.
    #[serde(default)]
    pub allow_destinations: Vec<CidrBlock>,
    /// At shutdown, the maximum time to wait for calls to move to other nodes or end. 0 hangs up all calls immediately.
    /// Type: seconds, 0 to 7200. Default: `60`.
    #[serde(default = "default_drain_seconds")]
    pub drain_seconds: u32,
    /// [Memory](../internals/processes.md#memory) for the cache and write buffers of the tables, CDR history, events
    /// and registrations together.
    /// Type: number, 16 to 65536. Default: `160`.
    #[serde(default = "default_store_megabytes")]
    pub store_megabytes: usize,
}

const fn default_store_megabytes() -> usize {
    kv_store::budget::DEFAULT_BUDGET_MEGABYTES
}

const fn default_drain_seconds() -> u32 {
    60
}

/// The longest drain: two hours.
const MAX_DRAIN_SECONDS: u32 = 7_200;

impl NodeIdentityConfig {
    /// The file with the private CAs.
    pub(crate) fn ca_file(&self) -> Option<ConfiguredFile<'_>> {
        self.ca.as_deref().map(|path| ConfiguredFile { section: "node", key: "ca", path })
    }

    /// Reads the key file.
    ///
    /// # Errors
    /// Returns the file's path and what is wrong with it.
    pub(crate) fn keys(&self) -> Result<raft_store::Keyring, String> {
        let Some(path) = &self.key_file else { return Ok(raft_store::Keyring::default()) };
        let text =
            std::fs::read_to_string(path).map_err(|error| format!("{} cannot be read: {error}", path.display()))?;
        raft_store::Keyring::parse(&text).map_err(|what| format!("{} {what}", path.display()))
    }

    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        let plain = |text: &str| {
            (1..=63).contains(&text.len())
                && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'))
        };
        if !plain(&self.name) {
            return Err(("node.name", "use 1 to 63 letters, digits, '-', '_' or '.'".to_owned()));
        }
        if !plain(&self.site) {
            return Err(("node.site", "use 1 to 63 letters, digits, '-', '_' or '.'".to_owned()));
        }
        if self.data_dir.as_os_str().is_empty() {
            return Err(("node.data_dir", "name a folder".to_owned()));
        }
        if self.key_file.as_ref().is_some_and(|path| path.starts_with(&self.data_dir)) {
            return Err((
                "node.key_file",
                "keep it outside `data_dir`, or each copy of the data has its key".to_owned(),
            ));
        }
        if !(16..=65_536).contains(&self.store_megabytes) {
            return Err(("node.store_megabytes", "must be from 16 to 65536".to_owned()));
        }
        if self.drain_seconds > MAX_DRAIN_SECONDS {
            return Err(("node.drain_seconds", format!("{} is longer than {MAX_DRAIN_SECONDS}", self.drain_seconds)));
        }
        Ok(())
    }
}
