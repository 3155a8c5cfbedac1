//! The pool of free media port pairs for all addresses.
//!
//! Allocation is FIFO, so a pair stays unused as long as possible and late packets from its previous call do not reach
//! a new one. Only [parked](crate::parked_ports) pairs, which are watched for such packets, are reused sooner.

use crate::ended_streams::PreviousCallStreams;
use crate::interfaces::MediaInterfaces;
use crate::{Options, PortRequest};
use rustc_hash::FxHashMap;
use std::collections::{HashSet, VecDeque};
use std::net::IpAddr;

/// The most pairs per address that are reserved for emergency calls. A small range reserves 1% of its pairs.
const MAX_EMERGENCY_CALL_PORT_PAIRS: usize = 20;
/// With fewer free pairs at an address, none is kept [parked](crate::parked_ports).
const PORT_PARKING_MIN_FREE_PAIRS: usize = 256;

/// A pair of ports for RTP and RTCP: an even port and the odd one after it, on one of the local media addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PortPair {
    /// The index into [`Options::addresses`].
    pub(crate) address: u8,
    /// The even port.
    pub(crate) port: u16,
}

/// The free RTP/RTCP port pairs, in one queue per local media address.
pub(crate) struct PortPool {
    free: Vec<VecDeque<PortPair>>,
    /// The number of pairs per address that are reserved for emergency calls.
    reserved: usize,
    pub(crate) ended_streams: FxHashMap<PortPair, PreviousCallStreams>,
}

impl PortPool {
    /// Creates a pool in which all RTP/RTCP port pairs of all usable media addresses are free.
    pub(crate) fn new(options: &Options, interfaces: &MediaInterfaces) -> Self {
        let mut free = vec![VecDeque::new(); options.addresses.len()];
        for address in interfaces.used() {
            let row = &mut free[usize::from(address)];
            row.extend(options.pairs().map(|port| PortPair { address, port }));
            let start = options.start.checked_rem(row.len()).unwrap_or(0);
            row.rotate_left(start);
        }
        Self {
            free,
            reserved: (options.pairs().count() / 100).min(MAX_EMERGENCY_CALL_PORT_PAIRS),
            ended_streams: FxHashMap::default(),
        }
    }

    /// Whether an address that `peer` can reach has a free pair besides the reserved ones.
    pub(crate) fn has_spare(&self, interfaces: &MediaInterfaces, peer: IpAddr) -> bool {
        interfaces.routed(peer).iter().any(|addresses| self.has_spare_at(addresses))
    }

    /// The number of free pairs besides the reserved ones.
    pub(crate) fn spare(&self) -> usize {
        self.free.iter().map(|row| row.len().saturating_sub(self.reserved)).sum()
    }

    fn has_spare_at(&self, addresses: &[u8]) -> bool {
        addresses.iter().any(|address| self.free[usize::from(*address)].len() > self.reserved)
    }

    /// Whether an address has so many free pairs that no call will miss the parked ones.
    pub(crate) fn has_plenty(&self, address: u8) -> bool {
        self.free[usize::from(address)].len() >= PORT_PARKING_MIN_FREE_PAIRS
    }

    /// Whether a side can keep the port that it already has, because that port's address is one that the party would
    /// still be given. A port that is requested for its own address is always kept.
    pub(crate) fn keeps(&self, interfaces: &MediaInterfaces, port: &PortRequest) -> bool {
        let Some(held) = port.held else { return false };
        let [routed, spare] = interfaces.routed(port.peer);
        let is_held = |index: &u8| interfaces.advertised(*index, port.peer) == held.ip();
        held.ip() == port.peer
            || routed.iter().any(is_held)
            || (spare.iter().any(is_held) && !self.has_spare_at(&routed))
    }

    /// Takes an RTP/RTCP port pair that `peer` can reach. Among the nearest addresses, it picks the one with the most
    /// free pairs, to spread the load.
    pub(crate) fn take(&mut self, interfaces: &MediaInterfaces, peer: IpAddr) -> Option<PortPair> {
        let best = self.best_address(interfaces, peer)?;
        self.free[usize::from(best)].pop_front()
    }

    /// The address from which [`Self::take`] would take.
    pub(crate) fn best_address(&self, interfaces: &MediaInterfaces, peer: IpAddr) -> Option<u8> {
        let free = |address: u8| self.free[usize::from(address)].len();
        interfaces.routed(peer).iter().find_map(|addresses| {
            let has_some = addresses.iter().copied().filter(|address| free(*address) > 0);
            // Reversed so that the first wins a tie.
            has_some.rev().max_by_key(|address| (interfaces.nearness(*address, peer), free(*address)))
        })
    }

    pub(crate) fn put(&mut self, pair: PortPair) {
        if let Some(row) = self.free.get_mut(usize::from(pair.address)) {
            row.push_back(pair);
        }
    }

    /// All free port pairs, in allocation order.
    pub(crate) fn pairs(&self) -> Vec<PortPair> {
        self.free.iter().flatten().copied().collect()
    }

    /// Moves these port pairs to the back of their queues, so that they are allocated last.
    pub(crate) fn put_last(&mut self, pairs: &HashSet<PortPair>) {
        for row in &mut self.free {
            let (last, first): (Vec<PortPair>, Vec<PortPair>) = row.drain(..).partition(|pair| pairs.contains(pair));
            row.extend(first.into_iter().chain(last));
        }
    }

    /// The number of free RTP/RTCP port pairs.
    pub(crate) fn len(&self) -> usize {
        self.free.iter().map(VecDeque::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, Ipv6Addr};

    const V4: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
    const V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

    fn pool(options: &Options) -> (PortPool, MediaInterfaces) {
        let interfaces = MediaInterfaces::new(options);
        (PortPool::new(options, &interfaces), interfaces)
    }

    fn with(addresses: u8) -> (PortPool, MediaInterfaces) {
        let addresses = (1..=addresses).map(|n| Ipv4Addr::new(127, 0, 0, n).into()).collect();
        pool(&Options::new(addresses, 20000..=20007))
    }

    fn drained((pool, interfaces): &mut (PortPool, MediaInterfaces), peer: IpAddr) -> Vec<PortPair> {
        std::iter::from_fn(|| pool.take(interfaces, peer)).collect()
    }

    #[test]
    fn a_returned_pair_waits_behind_all_others() {
        let mut pool = with(1);
        let first = pool.0.take(&pool.1, V4).expect("four pairs");
        pool.0.put(first);
        let next = drained(&mut pool, V4);
        assert_eq!((next.len(), next.last()), (4, Some(&first)));
    }

    #[test]
    fn one_percent_of_the_pairs_is_reserved_but_at_most_twenty() {
        for (last_port, spare) in [(20_007, 4), (20_399, 198), (29_999, 4_980)] {
            let (mut pool, interfaces) = pool(&Options::new(vec![Ipv4Addr::LOCALHOST.into()], 20_000..=last_port));
            let taken = std::iter::from_fn(|| pool.has_spare(&interfaces, V4).then(|| pool.take(&interfaces, V4)));
            assert_eq!(taken.count(), spare);
        }
    }

    #[test]
    fn start_offset_rotates_the_pool_without_losing_ports() {
        let addresses = vec![Ipv4Addr::LOCALHOST.into()];
        let options = Options { start: 4 * 7 + 3, ..Options::new(addresses, 20000..=20007) };
        let ports: Vec<_> = drained(&mut pool(&options), V4).iter().map(|pair| pair.port).collect();
        assert_eq!(ports, [20006, 20000, 20002, 20004]);
    }

    #[test]
    fn addresses_are_used_round_robin_each_with_the_full_port_range() {
        let mut pool = with(3);
        assert_eq!(pool.0.len(), 12);
        let all = drained(&mut pool, V4);
        assert_eq!(all.iter().map(|pair| pair.address).take(6).collect::<Vec<_>>(), [0, 1, 2, 0, 1, 2]);
        assert_eq!(all.into_iter().collect::<std::collections::HashSet<_>>().len(), 12);
    }

    #[test]
    fn ports_are_on_the_route_to_the_peer_and_only_public_addresses_take_the_overflow() {
        use primitives::ip::{IpNetwork, IpRoute};
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let addresses = ["10.1.0.5", "10.1.0.6", "10.2.0.5", "203.0.113.5", "192.0.2.5"].map(ip);
        let route = |(block, bits, index): (&str, u8, usize)| {
            (IpNetwork { address: ip(block), bits }, IpRoute { network: addresses[index], is_default: bits == 0 })
        };
        let routes = [
            ("10.1.0.0", 16, 0),
            ("10.2.0.0", 16, 2),
            ("198.51.100.0", 24, 2),
            ("203.0.113.5", 32, 3),
            ("0.0.0.0", 0, 4),
        ];
        let mut options = Options::new(addresses.to_vec(), 20000..=20003);
        options.local = vec![IpNetwork { address: ip("10.0.0.0"), bits: 8 }];
        options.routes = Some(std::sync::Arc::new(routes.map(route).to_vec()));
        let given = |peer: &str| drained(&mut pool(&options), ip(peer)).iter().map(|it| it.address).collect::<Vec<_>>();
        assert_eq!(given("10.1.9.9"), [0, 1, 0, 1]);
        assert_eq!(given("198.51.100.9"), [2, 2], "a public address behind a private link");
        assert_eq!(given("198.18.0.9"), [4, 4, 3, 3]);
        let (ports, interfaces) = pool(&options);
        let keeps = |peer: &str| {
            ports.keeps(&interfaces, &PortRequest { peer: ip(peer), held: Some((addresses[2], 20000).into()) })
        };
        assert!(keeps("10.2.9.9") && !keeps("10.1.9.9"));
    }

    #[test]
    fn a_peer_gets_an_address_of_its_family() {
        let mut pool = pool(&Options::new(vec![Ipv4Addr::LOCALHOST.into(), V6], 20000..=20007));
        assert!(drained(&mut pool, V6).iter().all(|pair| pair.address == 1));
        assert_eq!(pool.0.len(), 4, "those of the other family are left");
        assert!(drained(&mut pool, V4).iter().all(|pair| pair.address == 0));
    }
}
