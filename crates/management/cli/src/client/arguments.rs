//! The options that every client command takes.

use super::Client;
use crate::system::why;
use clap::Args;
use net::certificates::trust::Authorities;

/// How a client finds a node.
#[derive(Args, Clone)]
pub(crate) struct ClientArgs {
    /// URL of a node's HTTP API.
    #[arg(long, env = "TANDEM_NODE", default_value = "http://127.0.0.1:8060", global = true, value_name = "URL")]
    pub(crate) node: String,
    /// API token, if the node requires one.
    #[arg(long, env = "TANDEM_TOKEN", hide_env_values = true, global = true)]
    token: Option<String>,
    /// CA certificate (PEM) for an https:// node. By default the system's CAs are trusted.
    #[arg(long, env = "TANDEM_CA", value_name = "FILE", global = true, value_parser = authorities)]
    ca: Option<Authorities>,
    /// Print JSON.
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

impl ClientArgs {
    pub(crate) fn client(&self) -> Client {
        Client::new(&self.node, self.ca.as_ref(), self.token.as_deref(), self.json)
    }
}

fn authorities(path: &str) -> Result<Authorities, String> {
    Authorities::from_pem(&std::fs::read(path).map_err(|error| why(&error))?)
}
