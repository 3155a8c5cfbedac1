//! Finds trunks by a request's source address; the most specific CIDR block wins. A customer's unverified block
//! never wins against another account's.

use rustc_hash::FxHashMap;
use schema::{Cidr, Trunk};
use std::net::IpAddr;
use std::sync::Arc;

/// The trunks by source address block, with one map per prefix length in use, longest first. Real configurations have
/// few lengths.
#[derive(Debug, Default)]
pub(super) struct TrunkSourceAddressIndex {
    v4: Vec<(u8, TrunksByCidrBlock)>,
    v6: Vec<(u8, TrunksByCidrBlock)>,
}

type TrunksByCidrBlock = FxHashMap<IpAddr, Vec<Arc<Trunk>>>;

impl TrunkSourceAddressIndex {
    pub(super) fn build<'a>(trunks: impl Iterator<Item = &'a Arc<Trunk>>) -> Self {
        let mut sources = Self::default();
        let mut unverified = Vec::new();
        for trunk in trunks {
            let Some(ingress) = &trunk.ingress else { continue };
            for block in &ingress.from {
                match ingress.unverified.contains(block) {
                    true => unverified.push((*block, trunk)),
                    false => sources.add(*block, trunk),
                }
            }
        }
        unverified.retain(|(block, trunk)| sources.around(*block).all(|other| other.account == trunk.account));
        unverified.into_iter().for_each(|(block, trunk)| sources.add(block, trunk));
        sources.v4.sort_by_key(|(length, _)| std::cmp::Reverse(*length));
        sources.v6.sort_by_key(|(length, _)| std::cmp::Reverse(*length));
        sources
    }

    /// The trunks for a source address. An IPv4-mapped IPv6 address, as from a dual-stack socket, counts as IPv4.
    pub(super) fn holding(&self, source: IpAddr) -> &[Arc<Trunk>] {
        let source = source.to_canonical();
        let family = if source.is_ipv4() { &self.v4 } else { &self.v6 };
        let found = family.iter().find_map(|(length, blocks)| blocks.get(&Cidr::holding(source, *length)?.network()));
        found.map_or(&[], Vec::as_slice)
    }

    /// The trunks of all blocks that contain `block`.
    fn around(&self, block: Cidr) -> impl Iterator<Item = &Arc<Trunk>> {
        let family = if block.network().is_ipv4() { &self.v4 } else { &self.v6 };
        let wider = family.iter().filter(move |(length, _)| *length <= block.length());
        wider
            .filter_map(move |(length, blocks)| blocks.get(&Cidr::holding(block.network(), *length)?.network()))
            .flatten()
    }

    fn add(&mut self, block: Cidr, trunk: &Arc<Trunk>) {
        let family = if block.network().is_ipv4() { &mut self.v4 } else { &mut self.v6 };
        let at = family.iter().position(|(length, _)| *length == block.length()).unwrap_or_else(|| {
            family.push((block.length(), TrunksByCidrBlock::default()));
            family.len() - 1
        });
        let here = family[at].1.entry(block.network()).or_default();
        if !here.iter().any(|known| known.name == trunk.name) {
            here.push(trunk.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::Ingress;

    fn trunk(name: &str, from: &[&str]) -> Arc<Trunk> {
        let from = from.iter().map(|block| block.parse().unwrap()).collect();
        Arc::new(Trunk { ingress: Some(Ingress { from, ..Ingress::default() }), ..Trunk::named(name) })
    }

    fn names(sources: &TrunkSourceAddressIndex, address: &str) -> Vec<String> {
        sources.holding(address.parse().unwrap()).iter().map(|trunk| trunk.name.to_string()).collect()
    }

    #[test]
    fn the_most_specific_block_that_holds_the_address_wins() {
        let trunks =
            [trunk("wide", &["10.0.0.0/8", "2001:db8::/32"]), trunk("narrow", &["10.1.2.0/24", "2001:db8:1::1"])];
        let sources = TrunkSourceAddressIndex::build(trunks.iter());
        assert_eq!(names(&sources, "10.1.2.3"), ["narrow"]);
        assert_eq!(names(&sources, "10.1.3.3"), ["wide"]);
        assert_eq!(names(&sources, "11.1.3.3"), [] as [&str; 0]);
        assert_eq!(names(&sources, "2001:db8:1::1"), ["narrow"]);
        assert_eq!(names(&sources, "2001:db8:1::2"), ["wide"]);
        assert_eq!(names(&sources, "::ffff:10.1.2.3"), ["narrow"]);
    }

    #[test]
    fn trunks_may_share_a_block() {
        let trunks = [trunk("a", &["10.0.0.1"]), trunk("b", &["10.0.0.1/32"]), trunk("all", &["0.0.0.0/0"])];
        let sources = TrunkSourceAddressIndex::build(trunks.iter());
        assert_eq!(names(&sources, "10.0.0.1"), ["a", "b"]);
        assert_eq!(names(&sources, "10.0.0.2"), ["all"]);
    }
}
