//! Decides where a node may send. A peer chooses destinations through Contact, Route, Path, SDP and its DNS zone, and
//! must not reach services that trust the node's own address.

use schema::Cidr;
use std::net::{IpAddr, SocketAddr};

/// The addresses that are closed to peers, and the operator's exceptions.
#[derive(Clone, Debug, Default)]
pub struct OutboundAddressPolicy {
    /// Networks that are permitted although they are loopback, link-local or a management address.
    pub allowed: Vec<Cidr>,
    /// The listeners that nothing may be sent to: those of the API and the cluster and, for media, those of SIP.
    pub closed: Vec<SocketAddr>,
    /// The addresses that the node binds or advertises for SIP and media.
    pub own: Vec<IpAddr>,
}

impl OutboundAddressPolicy {
    /// Whether the node may send to `to`. `seen` is an address that is not merely the peer's claim: the source of its
    /// packets, or the listener that it reached. A peer on this machine may name this machine.
    #[must_use]
    pub fn permits(&self, to: SocketAddr, seen: Option<IpAddr>) -> bool {
        let (ip, seen) = (to.ip().to_canonical(), seen.map(|seen| seen.to_canonical()));
        if !is_unicast(ip) || self.closed.iter().any(|listener| self.reaches(ip, to.port(), *listener)) {
            return false;
        }
        let is_restricted = ip.is_loopback() || is_link_local(ip) || self.is_management(ip);
        let is_there = seen.is_some_and(|seen| seen == ip || seen.is_loopback() && ip.is_loopback());
        !is_restricted || is_there || self.allowed.iter().any(|network| network.holds(ip))
    }

    fn reaches(&self, ip: IpAddr, port: u16, listener: SocketAddr) -> bool {
        let is_own = || ip.is_loopback() || self.own.contains(&ip);
        listener.port() == port && (listener.ip() == ip || listener.ip().is_unspecified() && is_own())
    }

    /// Whether `ip` is used only for management, in which case its other ports are closed too.
    fn is_management(&self, ip: IpAddr) -> bool {
        self.closed.iter().any(|listener| listener.ip() == ip) && !self.own.contains(&ip)
    }
}

/// Whether an address names a single other host. The unspecified address does not, because Linux delivers packets for
/// it to the machine itself.
fn is_unicast(ip: IpAddr) -> bool {
    let is_broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
    !ip.is_unspecified() && !ip.is_multicast() && !is_broadcast
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: &str = "198.51.100.7";

    /// A node with SIP on a public address, the API on a management network, and the cluster on all addresses.
    fn node(allowed: &[&str]) -> OutboundAddressPolicy {
        OutboundAddressPolicy {
            allowed: allowed.iter().map(|network| network.parse().unwrap()).collect(),
            closed: ["10.9.0.1:8060", "0.0.0.0:7060"].map(|listener| listener.parse().unwrap()).into(),
            own: vec!["192.0.2.1".parse().unwrap()],
        }
    }

    fn permits(node: &OutboundAddressPolicy, to: &str, seen: &str) -> bool {
        node.permits(to.parse().unwrap(), seen.parse().ok())
    }

    #[test]
    fn a_remote_peer_cannot_name_this_machine_or_its_link() {
        let loopback = ["127.0.0.1:53", "127.8.9.10:53", "[::1]:53", "[::ffff:127.0.0.1]:53", "0.0.0.0:53", "[::]:53"];
        let link = ["169.254.7.7:80", "[::ffff:169.254.7.7]:80", "[fe80::1]:80", "224.0.0.1:53", "255.255.255.255:53"];
        let management = ["10.9.0.1:8060", "10.9.0.1:22", "[::ffff:10.9.0.1]:22", "192.0.2.1:7060"];
        for to in [&loopback[..], &link, &management].concat() {
            assert!(!permits(&node(&[]), to, PEER) && !permits(&node(&[]), to, ""), "{to}");
        }
    }

    #[test]
    fn ordinary_destinations_are_permitted() {
        for to in ["203.0.113.9:5060", "203.0.113.9:7060", "10.9.0.2:8060", "[2001:db8::1]:5060", "192.0.2.1:20000"] {
            assert!(permits(&node(&[]), to, PEER), "{to}");
        }
    }

    #[test]
    fn local_peer_may_name_only_its_own_address_scope() {
        let node = node(&[]);
        assert!(permits(&node, "127.0.9.1:4000", "127.0.0.1") && permits(&node, "169.254.3.3:4000", "169.254.3.3"));
        assert!(!permits(&node, "169.254.7.7:80", "127.0.0.1") && !permits(&node, "169.254.7.7:80", "169.254.3.3"));
        assert!(!permits(&node, "127.0.0.1:7060", "127.0.0.1"));
    }

    #[test]
    fn the_operator_can_allow_networks_but_not_the_listeners() {
        let node = node(&["169.254.3.0/24", "10.9.0.1/32"]);
        assert!(permits(&node, "169.254.3.3:4000", PEER) && permits(&node, "10.9.0.1:5080", PEER));
        assert!(!permits(&node, "169.254.7.7:80", PEER) && !permits(&node, "10.9.0.1:8060", PEER));
    }
}
