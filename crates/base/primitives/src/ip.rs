//! IP address blocks, routes, and the classification of addresses by scope.

use std::net::IpAddr;

/// A block of addresses: the first `bits` bits are those of `address`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpNetwork {
    /// Any address in the block.
    pub address: IpAddr,
    /// The prefix length, up to 32 or 128.
    pub bits: u8,
}

impl IpNetwork {
    /// Whether the block contains `address`.
    #[must_use]
    pub fn holds(&self, address: IpAddr) -> bool {
        common_bits(self.address, address).is_some_and(|common| common >= u32::from(self.bits))
    }
}

/// The common prefix length of two addresses; `None` if their families differ.
#[must_use]
pub fn common_bits(one: IpAddr, other: IpAddr) -> Option<u32> {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => Some((u32::from(one) ^ u32::from(other)).leading_zeros()),
        (IpAddr::V6(one), IpAddr::V6(other)) => Some((u128::from(one) ^ u128::from(other)).leading_zeros()),
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => None,
    }
}

/// The local network through which an address is reached. Addresses with equal routes can reach each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpRoute {
    /// An address that identifies the network.
    pub network: IpAddr,
    /// The default route leads through this network too. It may then not be the only way to the address.
    pub is_default: bool,
}

/// A read-only view of a machine's routing table.
pub trait IpRoutingTable: std::fmt::Debug + Send + Sync {
    /// The route to a peer, or the network of a local address. `None` if there is no route.
    fn to(&self, address: IpAddr) -> Option<IpRoute>;
}

/// A fixed table, in which the first block that contains an address applies.
impl IpRoutingTable for Vec<(IpNetwork, IpRoute)> {
    fn to(&self, address: IpAddr) -> Option<IpRoute> {
        self.iter().find(|(block, _)| block.holds(address)).map(|(_, route)| *route)
    }
}

/// The scope of an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressScope {
    /// Globally routable.
    Internet,
    /// Private or carrier-grade NAT address space (RFC 1918, RFC 4193, RFC 6598).
    Private,
    /// Link-local (RFC 3927), loopback or unspecified.
    Here,
}

impl AddressScope {
    /// Classifies an address.
    #[must_use]
    pub fn of(ip: IpAddr) -> Self {
        let (is_private, is_here) = match ip.to_canonical() {
            IpAddr::V4(ip) => {
                let is_shared = ip.octets()[0] == 100 && ip.octets()[1] & 0xc0 == 64;
                (ip.is_private() || is_shared, ip.is_loopback() || ip.is_link_local() || ip.is_unspecified())
            }
            IpAddr::V6(ip) => {
                (ip.is_unique_local(), ip.is_loopback() || ip.is_unicast_link_local() || ip.is_unspecified())
            }
        };
        match (is_private, is_here) {
            (_, true) => Self::Here,
            (true, false) => Self::Private,
            (false, false) => Self::Internet,
        }
    }

    /// Whether a peer that signals `named` but is seen at `seen` is behind a NAT, so that `named` is unreachable from
    /// here.
    #[must_use]
    pub fn hides(named: IpAddr, seen: IpAddr) -> bool {
        Self::of(named) != Self::of(seen) && Self::of(named) != Self::Internet
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_classified_by_scope() {
        for (ip, realm) in [
            ("192.0.2.1", AddressScope::Internet),
            ("2001:db8::1", AddressScope::Internet),
            ("10.1.2.3", AddressScope::Private),
            ("::ffff:192.168.1.1", AddressScope::Private),
            ("100.64.0.1", AddressScope::Private),
            ("fd00::1", AddressScope::Private),
            ("127.0.0.1", AddressScope::Here),
            ("fe80::1", AddressScope::Here),
            ("0.0.0.0", AddressScope::Here),
        ] {
            assert_eq!(AddressScope::of(ip.parse().unwrap()), realm, "{ip}");
        }
    }

    #[test]
    fn a_private_address_seen_from_outside_is_hidden() {
        let hides = |named: &str, seen: &str| AddressScope::hides(named.parse().unwrap(), seen.parse().unwrap());
        assert!(hides("192.168.1.7", "203.0.113.9") && hides("192.168.1.7", "127.0.0.1"));
        assert!(
            !hides("192.168.1.7", "10.0.0.1") && !hides("203.0.113.9", "10.0.0.1") && !hides("192.0.2.1", "192.0.2.2")
        );
    }
}
