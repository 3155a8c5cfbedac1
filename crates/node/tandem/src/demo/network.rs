//! The loopback addresses on which the demo runs.

use local_cluster::Topology;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// How the addresses of the simulated peers start in the demo's tables.
const DEMO_PEER_IP_PREFIX: &str = "127.0.9.";

/// The /24 into which all addresses are moved; by default they are used as they are written.
#[derive(Clone, Copy, Default)]
pub(super) struct DemoLoopbackNetwork(Option<[u8; 3]>);

impl DemoLoopbackNetwork {
    /// Parses the value of `--network`.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        match text.trim_end_matches("/24").parse::<Ipv4Addr>().map(|address| address.octets()) {
            Ok([127, second, third, 0]) => Ok(Self(Some([127, second, third]))),
            _ => Err("write a /24 of loopback addresses, such as 127.0.50.0"),
        }
    }

    /// Moves a node, at 127.0.SITE.1, or a simulated peer.
    fn moved(self, address: IpAddr) -> IpAddr {
        let (Some([first, second, third]), IpAddr::V4(written)) = (self.0, address) else { return address };
        let [_, _, group, host] = written.octets();
        IpAddr::from([first, second, third, if group == 9 { 100 + host } else { group * 10 + host }])
    }

    /// The address of a simulated peer.
    pub(super) fn partner(self, (host, port): (u8, u16)) -> SocketAddr {
        SocketAddr::new(self.moved(IpAddr::from([127, 0, 9, host])), port)
    }

    pub(super) fn topology(self, mut topology: Topology) -> Result<Topology, local_cluster::Error> {
        if self.0.is_none() {
            return Ok(topology);
        }
        let own_http = |node: local_cluster::Node| {
            let http = SocketAddr::new(node.ip(), node.http.port());
            node.with_http(http)
        };
        topology.nodes = topology.nodes.into_iter().map(own_http).collect();
        topology.on_addresses(|address| self.moved(address))
    }

    /// Moves the addresses of the simulated peers in a text.
    pub(super) fn text(self, text: &str) -> String {
        let mut parts = text.split(DEMO_PEER_IP_PREFIX);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |text, part| {
            let (host, rest) = part.split_at(part.find(|sign: char| !sign.is_ascii_digit()).unwrap_or(part.len()));
            format!("{text}{}{rest}", self.partner((host.parse().unwrap_or(0), 0)).ip())
        })
    }
}
