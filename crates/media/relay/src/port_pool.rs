//! The pool of free media port pairs for all addresses.
//!
//! Allocation is FIFO, so a pair stays unused as long as possible and late packets from its previous call do not reach
//! a new one. [Parked](crate::parked_ports) pairs and those that are set aside are counted as available, because a call
//! gets them rather than none.

use crate::interfaces::MediaInterfaces;
use crate::{Options, PortRequest};
use primitives::clock::Instant;
use std::collections::{HashSet, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

/// The most pairs per address that are reserved for emergency calls. A small range reserves 1% of its pairs.
const MAX_EMERGENCY_CALL_PORT_PAIRS: usize = 20;
/// How many pairs are examined for one that suits a peer.
pub(crate) const MAX_PORTS_CONSIDERED: usize = 16;
/// How long a pair that still receives, or that another program uses, is allocated only if there is no other.
const SET_ASIDE_PERIOD: Duration = Duration::from_secs(600);

/// A pair of ports for RTP and RTCP: an even port and the odd one after it, on one of the local media addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PortPair {
    /// The index into [`Options::addresses`].
    pub(crate) address: u8,
    /// The even port.
    pub(crate) port: u16,
}

/// The pairs of one local address that no call uses.
#[derive(Clone, Default)]
struct AvailablePairs {
    free: VecDeque<PortPair>,
    /// With the time at which each was set aside, oldest first.
    set_aside: VecDeque<(Instant, PortPair)>,
    /// The number of those that the workers hold.
    parked: usize,
}

impl AvailablePairs {
    fn count(&self) -> usize {
        self.free.len() + self.set_aside.len() + self.parked
    }
}

/// The available RTP/RTCP port pairs of each local media address.
pub(crate) struct PortPool {
    rows: Vec<AvailablePairs>,
    /// The number of pairs per address that are reserved for emergency calls.
    reserved: usize,
}

impl PortPool {
    /// Creates a pool in which all RTP/RTCP port pairs of all usable media addresses are free.
    pub(crate) fn new(options: &Options, interfaces: &MediaInterfaces) -> Self {
        let mut rows = vec![AvailablePairs::default(); options.addresses.len()];
        for address in interfaces.used() {
            let free = &mut rows[usize::from(address)].free;
            free.extend(options.pairs().map(|port| PortPair { address, port }));
            let start = options.start.checked_rem(free.len()).unwrap_or(0);
            free.rotate_left(start);
        }
        Self { rows, reserved: (options.pairs().count() / 100).min(MAX_EMERGENCY_CALL_PORT_PAIRS) }
    }

    /// Whether an address that `peer` can reach has a free pair besides the reserved ones.
    pub(crate) fn has_spare(&self, interfaces: &MediaInterfaces, peer: IpAddr) -> bool {
        interfaces.routed(peer).iter().any(|addresses| self.has_spare_at(addresses))
    }

    /// The number of free pairs besides the reserved ones.
    pub(crate) fn spare(&self) -> usize {
        self.rows.iter().map(|row| row.count().saturating_sub(self.reserved)).sum()
    }

    fn has_spare_at(&self, addresses: &[u8]) -> bool {
        addresses.iter().any(|address| self.rows[usize::from(*address)].count() > self.reserved)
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

    /// Takes the first free pair that `suits`, or else the first.
    pub(crate) fn take_free(&mut self, address: u8, suits: impl Fn(PortPair) -> bool) -> Option<PortPair> {
        let free = &mut self.rows[usize::from(address)].free;
        let index = free.iter().take(MAX_PORTS_CONSIDERED).position(|pair| suits(*pair));
        free.remove(index.unwrap_or(0))
    }

    /// Takes the first free pair, or else the one that has been set aside for longest.
    pub(crate) fn take_any(&mut self, address: u8) -> Option<PortPair> {
        let row = &mut self.rows[usize::from(address)];
        row.free.pop_front().or_else(|| row.set_aside.pop_front().map(|(_, pair)| pair))
    }

    /// The address at which `peer` gets a pair. Among the nearest addresses, it is the one with the most available
    /// pairs, to spread the load.
    pub(crate) fn best_address(&self, interfaces: &MediaInterfaces, peer: IpAddr) -> Option<u8> {
        let free = |address: u8| self.rows[usize::from(address)].count();
        interfaces.routed(peer).iter().find_map(|addresses| {
            let has_some = addresses.iter().copied().filter(|address| free(*address) > 0);
            // Reversed so that the first wins a tie.
            has_some.rev().max_by_key(|address| (interfaces.nearness(*address, peer), free(*address)))
        })
    }

    pub(crate) fn put(&mut self, pair: PortPair) {
        self.rows[usize::from(pair.address)].free.push_back(pair);
    }

    pub(crate) fn note_parked(&mut self, pair: PortPair) {
        self.rows[usize::from(pair.address)].parked += 1;
    }

    pub(crate) fn note_unparked(&mut self, pair: PortPair) {
        self.rows[usize::from(pair.address)].parked -= 1;
    }

    /// Returns a pair that should not be used for a while.
    pub(crate) fn set_aside(&mut self, now: Instant, pair: PortPair) {
        self.rows[usize::from(pair.address)].set_aside.push_back((now, pair));
    }

    /// Sets aside those of `pairs` that are free, and returns their number.
    pub(crate) fn set_aside_free(&mut self, now: Instant, pairs: &HashSet<PortPair>) -> usize {
        let found: Vec<PortPair> = self.pairs().into_iter().filter(|pair| pairs.contains(pair)).collect();
        for row in &mut self.rows {
            row.free.retain(|pair| !pairs.contains(pair));
        }
        for pair in &found {
            self.set_aside(now, *pair);
        }
        found.len()
    }

    /// Frees the pairs of an address that have been set aside for long enough.
    pub(crate) fn restore_set_aside(&mut self, address: u8, now: Instant) {
        let row = &mut self.rows[usize::from(address)];
        let due = row.set_aside.partition_point(|(since, _)| now.since(*since) >= SET_ASIDE_PERIOD);
        row.free.extend(row.set_aside.drain(..due).map(|(_, pair)| pair));
    }

    /// All free port pairs, in allocation order.
    pub(crate) fn pairs(&self) -> Vec<PortPair> {
        self.rows.iter().flat_map(|row| &row.free).copied().collect()
    }

    /// Orders the free pairs by `key`. Those with equal keys keep their order.
    pub(crate) fn sort_by_key(&mut self, key: impl Fn(PortPair) -> u32) {
        for row in &mut self.rows {
            row.free.make_contiguous().sort_by_cached_key(|pair| key(*pair));
        }
    }

    /// The number of available RTP/RTCP port pairs.
    pub(crate) fn len(&self) -> usize {
        self.rows.iter().map(AvailablePairs::count).sum()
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

    impl PortPool {
        fn take(&mut self, interfaces: &MediaInterfaces, peer: IpAddr) -> Option<PortPair> {
            self.take_any(self.best_address(interfaces, peer)?)
        }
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
    fn pair_that_does_not_suit_is_skipped_unless_none_does() {
        let (mut pool, _) = with(1);
        assert_eq!(pool.take_free(0, |pair| pair.port > 20002).map(|pair| pair.port), Some(20004));
        assert_eq!(pool.take_free(0, |_| false).map(|pair| pair.port), Some(20000));
    }

    #[test]
    fn pair_that_was_set_aside_is_free_again_after_ten_minutes() {
        let (mut pool, _) = with(1);
        let pair = pool.take_any(0).expect("four pairs");
        pool.set_aside(Instant::ORIGIN, pair);
        for (seconds, free) in [(599, 3), (600, 4)] {
            pool.restore_set_aside(0, Instant::ORIGIN + Duration::from_secs(seconds));
            assert_eq!((pool.pairs().len(), pool.len()), (free, 4));
        }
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
