//! The options that every client command takes.

use super::Client;
use crate::os_errors::why;
use clap::Args;
use net::certificates::trust::CaCertificates;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const DEFAULT_NODE_URL: &str = "http://127.0.0.1:8060";
const DEFAULT_CLIENT_CONFIG_PATH: &str = "/etc/tandem/client.toml";
/// The largest client.toml, in bytes.
const MAX_CLIENT_CONFIG_BYTES: u64 = 64 << 10;

/// client.toml: the node that commands use if none is named.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientConfig {
    /// The URL of its API.
    pub node: String,
    /// The API token.
    pub token: Option<String>,
    /// The path of the CA certificate.
    pub ca: Option<String>,
}

/// How a client finds a node.
#[derive(Args, Clone)]
pub struct ClientArgs {
    /// URL of a node's HTTP API. By default that of `/etc/tandem/client.toml`, or else `http://127.0.0.1:8060`.
    #[arg(long, env = "TANDEM_NODE", global = true, value_name = "URL")]
    pub(crate) node: Option<String>,
    /// API token, if the node requires one.
    #[arg(long, env = "TANDEM_TOKEN", hide_env_values = true, global = true)]
    token: Option<String>,
    /// CA certificate (PEM) for an https:// node. By default the system's CAs are trusted.
    #[arg(long, env = "TANDEM_CA", value_name = "FILE", global = true, value_parser = authorities)]
    ca: Option<CaFile>,
    /// Print JSON.
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

impl ClientArgs {
    /// The client for the named node. The token of client.toml is sent only to the node of that file.
    ///
    /// # Errors
    /// client.toml is invalid.
    pub fn client(&self) -> anyhow::Result<Client> {
        self.quiet_client().inspect(Client::explain_slow_start)
    }

    /// Like [`Self::client`], for a full-screen view, which a message would disturb.
    pub(crate) fn quiet_client(&self) -> anyhow::Result<Client> {
        let named = std::env::var_os("TANDEM_CLIENT_CONFIG").map(PathBuf::from);
        let direct = |node| self.client_of(node, None, None);
        if let Some(node) = &self.node {
            return Ok(direct(node));
        }
        let path = match named {
            Some(path) if path.as_os_str().is_empty() => return Ok(direct(DEFAULT_NODE_URL)),
            Some(path) => path,
            None => match std::fs::File::open(DEFAULT_CLIENT_CONFIG_PATH) {
                Ok(_) => DEFAULT_CLIENT_CONFIG_PATH.into(),
                Err(error) => {
                    let doubt = (error.kind() == ErrorKind::PermissionDenied).then(|| {
                        format!("You may not read {DEFAULT_CLIENT_CONFIG_PATH}; to reach this host's node, use sudo")
                    });
                    return Ok(Client { doubt, ..direct(DEFAULT_NODE_URL) });
                }
            },
        };
        self.configured(&path).map_err(|what| anyhow::anyhow!("{}: {what}", path.display()))
    }

    fn configured(&self, path: &Path) -> Result<Client, String> {
        let text = crate::toml_input::text(path, MAX_CLIENT_CONFIG_BYTES)?;
        // The parser's full message would quote the line with the token.
        let ClientConfig { node, token, ca } = toml::from_str(&text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            let line = 1 + before.filter(|byte| *byte == b'\n').count();
            format!("line {line}: {}; write `node`, `token` and `ca` as quoted strings", error.message())
        })?;
        let ca = ca.map(|ca| authorities(&ca).map_err(|what| format!("ca = {ca:?}: {what}"))).transpose()?;
        Ok(self.client_of(&node, ca.as_ref(), token.as_deref()))
    }

    /// A client whose CA and token are those of the options, or else these.
    fn client_of(&self, node: &str, ca: Option<&CaFile>, token: Option<&str>) -> Client {
        let ca = self.ca.as_ref().or(ca);
        let client = Client::new(node, ca.map(|it| &it.authorities), self.token.as_deref().or(token), self.json);
        Client { ca_pem: ca.map(|it| it.pem.clone()), ..client }
    }
}

/// A file of CA certificates.
#[derive(Clone)]
struct CaFile {
    authorities: CaCertificates,
    pem: String,
}

fn authorities(path: &str) -> Result<CaFile, String> {
    let bytes = std::fs::read(path).map_err(|error| why(&error))?;
    // Any private key in the file is left out.
    let text = String::from_utf8_lossy(&bytes);
    let certificates = text.split("-----BEGIN ").filter(|block| block.starts_with("CERTIFICATE-"));
    let pem = certificates.flat_map(|block| ["-----BEGIN ", block]).collect();
    Ok(CaFile { authorities: CaCertificates::from_pem(&bytes)?, pem })
}
