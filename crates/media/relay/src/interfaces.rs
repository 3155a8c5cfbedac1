//! Media interface selection: which local address a party is given, and which address is advertised to it.
//!
//! A node may sit between two networks, such as phones on a LAN or VPN and carriers on the internet. A party in a local
//! network gets one of our addresses in a local network, advertised as is. Any other party gets a non-local address,
//! advertised as its public NAT address. If one address serves both, only the advertised address differs.
//!
//! A specific route to the party overrides that division. The default route only decides within it, because a machine
//! may route by source address.

use crate::Options;
use primitives::ip::{AddressScope, IpNetwork, IpRoutingTable, common_bits};
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// One local media address.
#[derive(Clone, Debug)]
struct MediaInterface {
    bound: IpAddr,
    /// The address advertised outside the local networks.
    shown: IpAddr,
    /// Whether this address serves parties in the local networks, and whether it serves all other parties.
    serves: [bool; 2],
}

/// All local media addresses, in the order of [`Options::addresses`].
#[derive(Clone, Debug)]
pub(crate) struct MediaInterfaces {
    interfaces: SmallVec<[MediaInterface; 2]>,
    local: Vec<IpNetwork>,
    routes: Option<Arc<dyn IpRoutingTable>>,
    ports: RangeInclusive<u16>,
}

impl MediaInterfaces {
    pub(crate) fn new(options: &Options) -> Self {
        let local = options.local.clone();
        let is_local = |address: IpAddr| local.iter().any(|network| network.holds(address));
        let shown: SmallVec<[IpAddr; 2]> = (0..options.addresses.len()).map(|index| options.shown(index)).collect();
        let interfaces = options.addresses.iter().enumerate().map(|(index, bound)| {
            let alike = |other: &IpAddr| other.is_ipv4() == bound.is_ipv4();
            let divides = |inside: bool| options.addresses.iter().filter(|o| alike(o)).any(|o| is_local(*o) == inside);
            // If all addresses are local, or none is, they serve both kinds of party.
            let inside = !local.is_empty() && (is_local(*bound) || !divides(true));
            let outside = !is_local(*bound) || !divides(false);
            // A NAT forwards each port to one host, so only one of the addresses advertised as the same address can be
            // used. Prefer the one equal to the advertised address.
            let rivals = (0..shown.len()).filter(|other| {
                shown[*other] == shown[index] && (!is_local(options.addresses[*other]) || !divides(false))
            });
            let first =
                rivals.clone().find(|other| options.addresses[*other] == shown[*other]).or(rivals.clone().next());
            MediaInterface { bound: *bound, shown: shown[index], serves: [inside, outside && first == Some(index)] }
        });
        Self { interfaces: interfaces.collect(), local, routes: options.routes.clone(), ports: options.ports.clone() }
    }

    /// The local media addresses that are never given to any party.
    pub(crate) fn unused(&self) -> Vec<IpAddr> {
        self.interfaces
            .iter()
            .filter(|interface| interface.serves == [false; 2])
            .map(|interface| interface.bound)
            .collect()
    }

    /// The indices of the local media addresses that may be given to parties.
    pub(crate) fn used(&self) -> impl Iterator<Item = u8> + '_ {
        (0_u8..).zip(&self.interfaces).filter(|(_, interface)| interface.serves != [false; 2]).map(|(index, _)| index)
    }

    /// The indices of the local media addresses suitable for a party, nearest first. Falls back to all addresses if
    /// none has the party's address family.
    fn suiting(&self, peer: IpAddr) -> SmallVec<[u8; 4]> {
        let side = usize::from(!self.is_local(peer));
        let mut suiting: SmallVec<[u8; 4]> = (0_u8..)
            .zip(&self.interfaces)
            .filter(|(_, interface)| interface.serves[side] && interface.bound.is_ipv4() == peer.is_ipv4())
            .map(|(index, _)| index)
            .collect();
        if suiting.is_empty() {
            return self.used().collect();
        }
        suiting.sort_by_key(|index| Reverse(self.nearness(*index, peer)));
        suiting
    }

    /// The indices of the addresses on the route to a party, and of those to use when these have no ports left. Without
    /// a route through any media address, the former are all that suit the party.
    pub(crate) fn routed(&self, peer: IpAddr) -> [SmallVec<[u8; 4]>; 2] {
        let suiting = self.suiting(peer);
        let Some(routes) = &self.routes else { return [suiting, SmallVec::new()] };
        let at = |index: &u8| &self.interfaces[usize::from(*index)];
        // One of our advertised addresses stands for a party in the same network.
        let own = suiting.iter().map(at).find(|interface| interface.shown == peer);
        let Some(route) = routes.to(own.map_or(peer, |own| own.bound)) else { return [suiting, SmallVec::new()] };
        // The NAT forwards only to the addresses that serve the outside.
        let is_direct = |index: &u8| !route.is_default && self.advertised(*index, peer) == at(index).bound;
        let usable = self.used().filter(|index| suiting.contains(index) || is_direct(index));
        let routed: SmallVec<[u8; 4]> = usable.filter(|index| routes.to(at(index).bound) == Some(route)).collect();
        if routed.is_empty() {
            return [suiting, routed];
        }
        // Further public addresses are often added for their ports, and need not be in the same subnet.
        let is_spare =
            |index: &u8| route.is_default && AddressScope::of(self.advertised(*index, peer)) == AddressScope::Internet;
        let spare = suiting.iter().copied().filter(|index| !routed.contains(index) && is_spare(index)).collect();
        [routed, spare]
    }

    /// How near the local address at `index` is to a party's address: the number of whole leading bytes that they
    /// share, up to a limit, or 0 if they cannot be in one network.
    pub(crate) fn nearness(&self, index: u8, peer: IpAddr) -> u32 {
        let least = if peer.is_ipv4() { 2 } else { 6 };
        let bytes = common_bits(self.interfaces[usize::from(index)].bound, peer).unwrap_or(0) / 8;
        if bytes < least { 0 } else { bytes.min(least + 1) }
    }

    /// The address to advertise to `peer` for the local address at `index`.
    pub(crate) fn advertised(&self, index: u8, peer: IpAddr) -> IpAddr {
        let interface = &self.interfaces[usize::from(index)];
        if self.is_local(peer) && !interface.bound.is_unspecified() { interface.bound } else { interface.shown }
    }

    /// If `advertised` is one of this relay's own advertised media addresses, returns the bound address behind it;
    /// otherwise returns it unchanged. Media between two calls on this node then stays on the node, which matters
    /// because some NATs do not loop it back.
    pub(crate) fn own(&self, advertised: SocketAddr) -> SocketAddr {
        let is_it = |interface: &&MediaInterface| {
            interface.serves[1] && interface.shown == advertised.ip() && !interface.bound.is_unspecified()
        };
        let interface = self.interfaces.iter().find(is_it).filter(|_| self.ports.contains(&advertised.port()));
        interface.map_or(advertised, |interface| SocketAddr::new(interface.bound, advertised.port()))
    }

    fn is_local(&self, peer: IpAddr) -> bool {
        self.local.iter().any(|network| network.holds(peer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    fn ips(text: &str) -> Vec<IpAddr> {
        text.split_whitespace().map(ip).collect()
    }

    /// Builds interfaces from bound addresses, advertised addresses and local /8 networks.
    fn interfaces(addresses: &str, advertise: &str, local: &str) -> MediaInterfaces {
        let mut options = Options::new(ips(addresses), 20000..=20007);
        options.advertise = ips(advertise);
        options.local = ips(local).into_iter().map(|address| IpNetwork { address, bits: 8 }).collect();
        options.check().expect("good options");
        MediaInterfaces::new(&options)
    }

    /// The addresses that may be advertised to a party, nearest first.
    fn advertised(interfaces: &MediaInterfaces, peer: &str) -> Vec<IpAddr> {
        interfaces.suiting(ip(peer)).into_iter().map(|index| interfaces.advertised(index, ip(peer))).collect()
    }

    #[test]
    fn network_contains_the_addresses_with_its_prefix() {
        let network = IpNetwork { address: ip("10.1.0.0"), bits: 15 };
        assert!(network.holds(ip("10.0.255.1")) && !network.holds(ip("10.2.0.1")) && !network.holds(ip("::1")));
        assert!(IpNetwork { address: ip("fd00::"), bits: 8 }.holds(ip("fd12::1")));
        assert!(IpNetwork { address: ip("0.0.0.0"), bits: 0 }.holds(ip("203.0.113.1")));
    }

    #[test]
    fn between_two_networks_each_party_is_given_an_address_of_its_own() {
        let interfaces = interfaces("10.0.0.5 203.0.113.5", "", "10.0.0.0");
        assert_eq!(advertised(&interfaces, "10.7.7.7"), ips("10.0.0.5"));
        assert_eq!(advertised(&interfaces, "198.51.100.9"), ips("203.0.113.5"));
        assert!(interfaces.unused().is_empty());
    }

    #[test]
    fn behind_a_nat_the_local_network_gets_the_bound_address() {
        let interfaces = interfaces("10.0.0.5", "203.0.113.5", "10.0.0.0");
        assert_eq!(
            (advertised(&interfaces, "10.7.7.7"), advertised(&interfaces, "198.51.100.9")),
            (ips("10.0.0.5"), ips("203.0.113.5"))
        );
        let interfaces = self::interfaces("10.0.0.5 172.31.4.5", "203.0.113.5", "10.0.0.0");
        assert_eq!(
            (advertised(&interfaces, "10.7.7.7"), advertised(&interfaces, "198.51.100.9")),
            (ips("10.0.0.5"), ips("203.0.113.5"))
        );
        assert!(interfaces.unused().is_empty(), "one speaks for the other side alone");
    }

    #[test]
    fn addresses_that_parties_cannot_distinguish_are_used_once() {
        let used = |advertise: &str| {
            let interfaces = interfaces("192.0.2.1 192.0.2.2", advertise, "");
            (advertised(&interfaces, "198.51.100.9"), interfaces.unused())
        };
        assert_eq!(used(""), (ips("192.0.2.1 192.0.2.2"), vec![]));
        assert_eq!(used("192.0.2.9"), (ips("192.0.2.9"), ips("192.0.2.2")));
        assert_eq!(used("192.0.2.2"), (ips("192.0.2.2"), ips("192.0.2.1")), "it is one of them");
        assert_eq!(used("192.0.2.8 192.0.2.9"), (ips("192.0.2.8 192.0.2.9"), vec![]));
        assert_eq!(used("192.0.2.9 192.0.2.9"), (ips("192.0.2.9"), ips("192.0.2.2")));
    }

    #[test]
    fn advertised_address_applies_only_to_its_family() {
        let interfaces = interfaces("10.0.0.5 2001:db8::5", "203.0.113.5", "");
        assert_eq!(advertised(&interfaces, "198.51.100.9"), ips("203.0.113.5"));
        assert_eq!(advertised(&interfaces, "2001:db8:1::9"), ips("2001:db8::5"));
        let interfaces = self::interfaces("10.0.0.5 10.0.0.6 fd00::5", "2001:db8::5 203.0.113.5", "");
        assert_eq!(
            (advertised(&interfaces, "198.51.100.9"), advertised(&interfaces, "2001:db8:1::9")),
            (ips("203.0.113.5"), ips("2001:db8::5"))
        );
    }

    #[test]
    fn an_address_of_the_partys_own_network_comes_first() {
        let interfaces = interfaces("10.1.0.5 10.2.0.5 10.2.0.6", "", "");
        assert_eq!(advertised(&interfaces, "10.2.0.99"), ips("10.2.0.5 10.2.0.6 10.1.0.5"));
        assert_eq!(advertised(&interfaces, "10.9.0.99"), ips("10.1.0.5 10.2.0.5 10.2.0.6"));
    }

    #[test]
    fn peer_of_another_address_family_gets_an_available_address() {
        assert_eq!(advertised(&interfaces("192.0.2.1", "", ""), "::1"), ips("192.0.2.1"));
    }

    #[test]
    fn our_own_ports_are_recognised_by_their_advertised_address() {
        let interfaces = interfaces("10.0.0.5", "203.0.113.5", "");
        let own = |advertised: &str| interfaces.own(advertised.parse().expect("an address")).to_string();
        assert_eq!(own("203.0.113.5:20002"), "10.0.0.5:20002");
        assert_eq!(own("203.0.113.5:30002"), "203.0.113.5:30002", "another machine behind the same NAT");
        assert_eq!(own("203.0.113.6:20002"), "203.0.113.6:20002");
    }
}
