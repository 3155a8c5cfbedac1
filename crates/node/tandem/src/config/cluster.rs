//! `[cluster]`: how nodes find each other.

use rustls::pki_types::DnsName;
use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// The `[cluster]` section: the gRPC connections between nodes.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ClusterConfig {
    /// Address on which this node accepts gRPC connections from other nodes.
    /// Type: address. Default: none.
    pub listen: Option<SocketAddr>,
    /// Where other nodes connect, for example when this node is behind 1:1 NAT. They resolve a name for each
    /// connection. The port defaults to that of `listen`. Required if `listen` is `0.0.0.0` or `[::]`.
    /// Type: host name or IP address, with optional port. Default: none.
    pub advertise: Option<MeshEndpoint>,
    /// Existing cluster members. If empty, the node creates a new cluster.
    /// Type: list of host names or IP addresses, with optional ports. Default: `[]`.
    pub join: Vec<MeshEndpoint>,
    /// Certificates for connections between nodes.
    /// Type: [table](#clustertls). Default: none.
    pub tls: Option<ClusterTlsConfig>,
}

impl ClusterConfig {
    /// The address that other nodes connect to; `None` for a standalone node.
    pub(crate) fn advertised(&self) -> Option<String> {
        let listen = self.listen?;
        Some(self.advertise.as_ref().map_or_else(|| listen.to_string(), |public| public.or_port(listen.port())))
    }

    /// The hosts and ports of `join`; none for a standalone node.
    pub(crate) fn seeds(&self) -> Vec<String> {
        self.join.iter().filter_map(|member| Some(member.or_port(self.listen?.port()))).collect()
    }

    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        match (self.listen, &self.advertise) {
            (None, Some(_)) => Err((
                "cluster.advertise",
                "needs `listen`; add the local address, such as `listen = \"10.0.0.5:7060\"`".to_owned(),
            )),
            (Some(listen), None) if listen.ip().is_unspecified() => Err((
                "cluster.listen",
                format!("other nodes cannot connect to {listen}; name one address of this machine, or set `advertise`"),
            )),
            (Some(listen), Some(public)) if !public.is_connectable() => {
                let address = public.or_port(listen.port());
                Err((
                    "cluster.advertise",
                    format!("other nodes cannot connect to {address}; write the public address of this node"),
                ))
            }
            _ => Ok(()),
        }
    }
}

/// A host name or IP address with an optional port. The mesh resolves a name whenever it connects.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct MeshEndpoint {
    /// An IPv6 address has no brackets here.
    pub host: String,
    pub port: Option<u16>,
}

impl MeshEndpoint {
    /// As `host:port`.
    pub(crate) fn or_port(&self, default: u16) -> String {
        let (host, port) = (&self.host, self.port.unwrap_or(default));
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    fn is_connectable(&self) -> bool {
        self.port != Some(0) && !self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified() || ip.is_multicast())
    }

    fn parse(text: &str) -> Option<Self> {
        if let Ok(ip) = text.parse::<IpAddr>() {
            return Some(Self { host: ip.to_string(), port: None });
        }
        if let Ok(address) = text.parse::<SocketAddr>() {
            // Unlike `ip()`, this keeps the zone of a link-local address.
            let host = address.to_string().rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned();
            return Some(Self { host, port: Some(address.port()) });
        }
        let (host, port) = text.split_once(':').map_or((text, None), |(host, port)| (host, Some(port)));
        DnsName::try_from(host).ok()?;
        Some(Self { host: host.to_ascii_lowercase(), port: port.map(str::parse).transpose().ok()? })
    }
}

impl TryFrom<String> for MeshEndpoint {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(text.trim()).ok_or_else(|| {
            format!("{text:?} is not a host and port; write \"fra-1.example.net:7060\" or \"203.0.113.5:7060\"")
        })
    }
}

/// The `[cluster.tls]` section: the certificates for mutual TLS between nodes.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterTlsConfig {
    /// The cluster's CA certificate. The file may contain several.
    /// Type: path, PEM. Default: required.
    pub ca: PathBuf,
    /// This node's certificate, issued for its `name`.
    /// Type: path, PEM. Default: required.
    pub cert: PathBuf,
    /// The certificate's private key.
    /// Type: path, PEM. Default: required.
    pub key: PathBuf,
    /// The CA's private key. With it, the node [writes and renews](../operate/certificates.md#automatic-renewal)
    /// `cert`, which must then be in a writable directory. With `[http.tls]` too, it issues join tokens.
    /// Type: path, PEM. Default: none.
    #[serde(default)]
    pub ca_key: Option<PathBuf>,
}
