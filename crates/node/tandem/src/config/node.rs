//! `[node]`: this node's name, site, data directory and role.

use super::networks::Block;
use net::certificates::Named;
use serde::Deserialize;
use std::path::PathBuf;

/// This node's identity.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Node {
    /// The node name, unique in the cluster.
    pub name: String,
    /// The failure domain.
    pub site: String,
    /// Directory for the tables, the outbox and CDR files.
    pub data_dir: PathBuf,
    /// The file with the keys that encrypt secrets on disk and in backups.
    #[serde(default)]
    pub key_file: Option<PathBuf>,
    /// CAs that are trusted in addition to the system's, for servers other than SIP peers and nodes.
    #[serde(default)]
    pub ca: Option<PathBuf>,
    /// A witness votes in Raft but carries no calls.
    #[serde(default)]
    pub witness: bool,
    /// Networks whose peers reach this node at its local addresses instead of through NAT.
    #[serde(default)]
    pub local_networks: Option<Vec<Block>>,
    /// Loopback, link-local or management networks to which peers may direct SIP and media.
    #[serde(default)]
    pub allow_destinations: Vec<Block>,
    /// How long a stopping node may wait for its calls to move or end; 0 ends them immediately.
    #[serde(default = "default_drain_seconds")]
    pub drain_seconds: u32,
    /// The memory for the caches and write buffers of all stores.
    #[serde(default = "default_store_megabytes")]
    pub store_megabytes: usize,
}

const fn default_store_megabytes() -> usize {
    store_memory::DEFAULT_MEGABYTES
}

const fn default_drain_seconds() -> u32 {
    60
}

/// The longest drain: two hours.
const DRAIN_MAX: u32 = 7_200;

impl Node {
    /// The file with the private CAs.
    pub(crate) fn ca_file(&self) -> Option<Named<'_>> {
        self.ca.as_deref().map(|path| Named { section: "node", key: "ca", path })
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
        if self.drain_seconds > DRAIN_MAX {
            return Err(("node.drain_seconds", format!("{} is longer than {DRAIN_MAX}", self.drain_seconds)));
        }
        Ok(())
    }
}
