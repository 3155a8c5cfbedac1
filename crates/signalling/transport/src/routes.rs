//! Looks up the kernel's routes, for a node with addresses in several networks.
//!
//! Connecting a UDP socket selects a source address without sending anything. Unlike netlink, that is also allowed in
//! the systemd unit's sandbox.

use parking_lot::Mutex;
use primitives::ip::{IpRoute, IpRoutingTable};
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long results are reused, and so how late a changed route is noticed.
const KERNEL_ROUTE_CACHE_TTL: Duration = Duration::from_secs(2);
/// The most cached results. Peers choose the addresses in their SDP.
const KERNEL_ROUTE_CACHE_CAPACITY: usize = 4_096;
/// Addresses that no host has, so that only a default route covers them (RFC 7600, RFC 9637).
const DEFAULT_ROUTE_PROBE_ADDRESSES: (Ipv4Addr, Ipv6Addr) =
    (Ipv4Addr::new(192, 0, 0, 8), Ipv6Addr::new(0x3fff, 0, 0, 0, 0, 0, 0, 1));

/// The routing table for a node with these SIP and media addresses; `None` if neither list leaves a choice.
#[must_use]
pub fn for_addresses(sip: &[IpAddr], media: &[IpAddr]) -> Option<Arc<dyn IpRoutingTable>> {
    let differ = |one: &IpAddr, other: &IpAddr| {
        one != other && one.is_ipv4() == other.is_ipv4() && !(one.is_loopback() && other.is_loopback())
    };
    let has_choice = |all: &[IpAddr]| all.iter().any(|one| all.iter().any(|other| differ(one, other)));
    if !has_choice(sip) && !has_choice(media) {
        return None;
    }
    Some(Arc::new(KernelRoutes(Mutex::new(KernelRouteCache { since: Instant::now(), sources: HashMap::new() }))))
}

#[derive(Debug)]
struct KernelRoutes(Mutex<KernelRouteCache>);

#[derive(Debug)]
struct KernelRouteCache {
    since: Instant,
    /// The source address for each destination.
    sources: HashMap<IpAddr, Option<IpAddr>>,
}

impl IpRoutingTable for KernelRoutes {
    fn to(&self, address: IpAddr) -> Option<IpRoute> {
        let address = Some(address.to_canonical()).filter(|address| !address.is_unspecified())?;
        let mut cache = self.0.lock();
        if cache.since.elapsed() >= KERNEL_ROUTE_CACHE_TTL || cache.sources.len() >= KERNEL_ROUTE_CACHE_CAPACITY {
            cache.since = Instant::now();
            cache.sources.clear();
        }
        let network = cache.network(address)?;
        let elsewhere = if address.is_ipv4() {
            DEFAULT_ROUTE_PROBE_ADDRESSES.0.into()
        } else {
            DEFAULT_ROUTE_PROBE_ADDRESSES.1.into()
        };
        Some(IpRoute { network, is_default: cache.network(elsewhere) == Some(network) })
    }
}

impl KernelRouteCache {
    /// An address that is the same for all local addresses of one subnet, and for the peers behind it.
    fn network(&mut self, address: IpAddr) -> Option<IpAddr> {
        match self.source(address)? {
            // Linux reaches a secondary address from the primary address of its subnet.
            source @ IpAddr::V4(_) => self.source(source),
            IpAddr::V6(source) => Some(Ipv6Addr::from(u128::from(source) & (u128::MAX << 64)).into()),
        }
    }

    fn source(&mut self, to: IpAddr) -> Option<IpAddr> {
        *self.sources.entry(to).or_insert_with(|| {
            let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            let socket = UdpSocket::bind((any, 0)).ok()?;
            socket.connect((to, sip::Transport::Udp.default_port())).ok()?;
            Some(socket.local_addr().ok()?.ip())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_with_one_address_per_family_looks_up_no_routes() {
        let ips = |text: &str| text.split(' ').map(|ip| ip.parse().unwrap()).collect::<Vec<IpAddr>>();
        assert!(for_addresses(&ips("10.0.0.1 10.0.0.1 fd00::1"), &ips("10.1.0.1")).is_none());
        assert!(for_addresses(&ips("10.0.0.1"), &ips("10.0.0.1 10.1.0.1")).is_some());
    }
}
