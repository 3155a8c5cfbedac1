//! Local networks: those on this node's side of a NAT, or the private side of a node with both private and public
//! addresses.

use super::Config;
use primitives::ip::AddressScope;
use schema::Cidr;
use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};

/// Private address ranges (RFC 1918, RFC 6598, RFC 4193).
const PRIVATE_NETWORKS: [&str; 5] = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"];

/// A CIDR block.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct CidrBlock(pub(crate) Cidr);

impl TryFrom<String> for CidrBlock {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse().map(Self).map_err(|error| format!("{text:?}: {error}"))
    }
}

fn network(CidrBlock(block): CidrBlock) -> primitives::ip::IpNetwork {
    primitives::ip::IpNetwork { address: block.network(), bits: block.length() }
}

impl Config {
    /// The networks in `[media] latch_from`, from which a party may send media although neither its SDP nor its SIP
    /// names them.
    pub(crate) fn latch_from(&self) -> std::sync::Arc<[primitives::ip::IpNetwork]> {
        self.media.latch_from.iter().copied().map(network).collect()
    }

    /// The networks in `[sip] proxy_protocol_from`.
    pub(crate) fn balancers(&self) -> Vec<primitives::ip::IpNetwork> {
        self.sip.proxy_protocol_from.iter().copied().map(network).collect()
    }

    /// The networks in `[http] trusted_proxies`.
    pub(crate) fn trusted_proxies(&self) -> Vec<primitives::ip::IpNetwork> {
        self.http.trusted_proxies.iter().copied().map(network).collect()
    }

    /// The policy on where peers may direct SIP and media: not to this node's internal listeners, and to special
    /// networks only if `[node] allow_destinations` lists them.
    pub(crate) fn destinations(&self) -> switch::OutboundAddressPolicy {
        let listeners = [Some(self.http.listen), self.http.portal_listen(), self.cluster.listen];
        switch::OutboundAddressPolicy {
            allowed: self.node.allow_destinations.iter().map(|block| block.0).collect(),
            closed: listeners.into_iter().flatten().chain(self.public_cluster_addresses()).collect(),
            own: Vec::new(),
        }
    }

    /// Where other nodes connect. A host name stands for the node's public SIP addresses.
    fn public_cluster_addresses(&self) -> Vec<SocketAddr> {
        let (Some(listen), Some(public)) = (self.cluster.listen, &self.cluster.advertise) else { return Vec::new() };
        let ips = public.host.parse::<IpAddr>().map_or_else(|_| self.sip.advertise.addresses().to_vec(), |ip| vec![ip]);
        ips.into_iter().map(|ip| SocketAddr::new(ip, public.port.unwrap_or(listen.port()))).collect()
    }

    /// The configured local networks. By default, all private ranges if this node has both private and public
    /// addresses, so that each peer gets the address on its own side.
    pub(crate) fn local_networks(&self) -> Vec<primitives::ip::IpNetwork> {
        match &self.node.local_networks {
            Some(blocks) => blocks.iter().copied().map(network).collect(),
            None if self.stands_between() => {
                PRIVATE_NETWORKS.iter().filter_map(|block| block.parse().ok().map(CidrBlock).map(network)).collect()
            }
            None => Vec::new(),
        }
    }

    fn stands_between(&self) -> bool {
        let sip: Vec<IpAddr> = self.sip.udp.iter().chain(&self.sip.tcp).map(|at| at.ip()).collect();
        let known = [
            advertised(&sip, self.sip.advertise.addresses()),
            advertised(&self.media.addresses(), &self.media.advertised()),
        ]
        .concat();
        [true, false].into_iter().any(|is_ipv4| {
            let has = |realm| known.iter().any(|at| at.is_ipv4() == is_ipv4 && AddressScope::of(*at) == realm);
            has(AddressScope::Private) && has(AddressScope::Internet)
        })
    }
}

/// The addresses given to peers: per family, the advertised ones, or else the bound ones.
fn advertised(bound: &[IpAddr], advertised: &[IpAddr]) -> Vec<IpAddr> {
    let is_hidden = |at: &&IpAddr| !advertised.iter().any(|shown| shown.is_ipv4() == at.is_ipv4());
    advertised.iter().chain(bound.iter().filter(is_hidden)).copied().collect()
}
