//! `[cluster]`: how nodes find each other.

use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// The `[cluster]` section: the gRPC connections between nodes.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Cluster {
    /// The local address that accepts connections from other nodes.
    pub listen: Option<SocketAddr>,
    /// The address that other nodes connect to, if that is not `listen`: behind 1:1 NAT, or with a wildcard `listen`.
    pub advertise: Option<Advertise>,
    /// Addresses of any existing members; empty starts a new cluster.
    pub join: Vec<SocketAddr>,
    /// Mutual TLS; required unless `listen` is loopback.
    pub tls: Option<Tls>,
}

impl Cluster {
    /// The address that other nodes connect to; `None` for a standalone node.
    pub(crate) fn advertised(&self) -> Option<SocketAddr> {
        let listen = self.listen?;
        Some(self.advertise.map_or(listen, |Advertise { ip, port }| SocketAddr::new(ip, port.unwrap_or(listen.port()))))
    }

    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        match (self.listen, self.advertise) {
            (None, Some(_)) => Err((
                "cluster.advertise",
                "needs `listen`; add the local address, such as `listen = \"10.0.0.5:7060\"`".to_owned(),
            )),
            (Some(listen), None) if listen.ip().is_unspecified() => Err((
                "cluster.listen",
                format!("other nodes cannot connect to {listen}; name one address of this machine, or set `advertise`"),
            )),
            _ => Ok(()),
        }
    }
}

/// `advertise = "203.0.113.5"`, or `"203.0.113.5:17060"` if the NAT also changes the port.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Advertise {
    ip: IpAddr,
    port: Option<u16>,
}

impl TryFrom<String> for Advertise {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let text = text.trim();
        let with_port = text.parse::<SocketAddr>().map(|at| Self { ip: at.ip(), port: Some(at.port()) });
        let Ok(address) = with_port.or_else(|_| text.parse().map(|ip| Self { ip, port: None })) else {
            return Err(format!(
                "{text:?} is not an IP address, and names are not resolved; write \"203.0.113.5\" or \"203.0.113.5:7060\""
            ));
        };
        if address.ip.is_unspecified() || address.ip.is_multicast() || address.port == Some(0) {
            return Err(format!("other nodes cannot connect to {text}; write the public address of this node"));
        }
        Ok(address)
    }
}

/// The `[cluster.tls]` section: the certificates for mutual TLS between nodes.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tls {
    /// The trusted CA, PEM.
    pub ca: PathBuf,
    /// Our certificate, PEM.
    pub cert: PathBuf,
    /// Our key, PEM.
    pub key: PathBuf,
}
