//! The mesh's configuration: `[node]` and `[cluster]` of node.toml, and its environment.

use crate::Error;
use crate::net::{NetFuture, SocketFactory, SystemTcp};
use crate::timing::ShardTakeoverDelays;
use crate::tls;
use placement::{Liveness, Member};
use primitives::clock::Instant;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The monotonic clock on which leases are measured.
pub type Clock = Arc<dyn Fn() -> Instant + Send + Sync>;

/// Sends an OPTIONS to a SIP address. A node that responds there is not dead, only unreachable over the mesh.
pub trait SipProbe: Send + Sync + 'static {
    /// Whether this host and port responded within half a second.
    fn answers<'a>(&'a self, address: &'a str) -> NetFuture<'a, bool>;
}

/// The probe for a mesh without SIP, which never gets a response.
#[derive(Clone, Copy, Debug, Default)]
pub struct NullSipProbe;

impl SipProbe for NullSipProbe {
    fn answers<'a>(&'a self, _: &'a str) -> NetFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }
}

/// The configuration and environment of a node's mesh.
#[derive(Clone)]
pub struct Options {
    /// Where to listen for other nodes.
    pub listen: SocketAddr,
    /// The members to contact for joining; if empty, this node founds a cluster. Ignored once the data directory has an
    /// identity.
    pub join: Vec<String>,
    /// The certificates from `[cluster.tls]` in node.toml. They can be reloaded through any clone.
    pub tls: Option<tls::Certificates>,
    /// The node's name: `[node] name` of node.toml.
    pub name: String,
    /// The node's site: `[node] site` of node.toml.
    pub site: String,
    /// Whether the node is a witness, which votes but carries no calls: `[node] witness` of node.toml.
    pub witness: bool,
    /// Host and port by which others reach `listen`.
    pub mesh: String,
    /// The host and port of the node's HTTP API.
    pub http: String,
    /// Host and port of each SIP address on UDP.
    pub sip: Vec<String>,
    /// The socket implementation.
    pub net: Arc<dyn SocketFactory>,
    /// The monotonic clock. Callers of [`crate::Handle::holds_lease`] must use the same one.
    pub clock: Clock,
    /// Probes a silent node's SIP address.
    pub sip_probe: Arc<dyn SipProbe>,
    /// The seed for backoff jitter and request IDs.
    pub seed: u64,
    /// The delays that keep two nodes from serving the same shard. Only simulations change the default.
    pub waits: ShardTakeoverDelays,
    /// A runtime of its own for heartbeats, leases, Raft and the connections that carry them, so that they never wait
    /// behind calls. Messages for the [`crate::NodeMessageHandler`] travel and are handled on the runtime that creates
    /// the mesh.
    pub runtime: Option<tokio::runtime::Handle>,
}

impl Options {
    /// Options for TCP without TLS, with the runtime's clock and a random seed.
    #[must_use]
    pub fn new(name: &str, site: &str, listen: SocketAddr) -> Self {
        Self {
            listen,
            join: Vec::new(),
            tls: None,
            name: name.to_owned(),
            site: site.to_owned(),
            witness: false,
            mesh: listen.to_string(),
            http: String::new(),
            sip: Vec::new(),
            net: Arc::new(SystemTcp::of(listen)),
            clock: runtime_clock(),
            sip_probe: Arc::new(NullSipProbe),
            seed: StdRng::from_os_rng().random(),
            waits: ShardTakeoverDelays::default(),
            runtime: None,
        }
    }

    /// Builds this node's member record. The cluster assigns the ID and the incarnation.
    pub(crate) fn member(&self) -> Member {
        Member {
            id: 0,
            name: self.name.as_str().into(),
            site: self.site.as_str().into(),
            mesh: self.mesh.as_str().into(),
            http: self.http.as_str().into(),
            sip: self.sip.iter().map(|address| address.as_str().into()).collect(),
            witness: self.witness,
            incarnation: 0,
            liveness: Liveness::Up,
            protocol: crate::proto::PROTOCOL_VERSION,
        }
    }

    /// Checks that all addresses are loopback if there is no TLS.
    ///
    /// # Errors
    /// Returns [`Error::Bare`] with the offending address.
    pub fn check(&self) -> Result<(), Error> {
        if self.tls.is_some() {
            return Ok(());
        }
        let listen = self.listen.to_string();
        let mut all = self.join.iter().chain([&listen, &self.mesh]);
        all.find(|address| !is_loopback(address)).map_or(Ok(()), |address| Err(Error::Bare(address.clone())))
    }
}

/// Whether a host and port is a loopback address or `localhost`. Names are not resolved.
pub(crate) fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// The tokio clock, which tests pause and simulations drive. It starts one second after its origin, so that a moment
/// before now is always representable.
pub fn runtime_clock() -> Clock {
    let origin = tokio::time::Instant::now();
    Arc::new(move || {
        let elapsed = u64::try_from(origin.elapsed().as_micros()).unwrap_or(u64::MAX / 2);
        Instant::from_micros(1_000_000 + elapsed)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_tls_everything_is_loopback() {
        for (address, expected) in [
            ("127.0.3.1:7060", true),
            ("[::1]:7060", true),
            ("localhost:7060", true),
            ("10.0.0.1:7060", false),
            ("fra-1.example:7060", false),
            ("[2001:db8::1]:7060", false),
        ] {
            assert_eq!(is_loopback(address), expected, "{address}");
        }
    }
}
