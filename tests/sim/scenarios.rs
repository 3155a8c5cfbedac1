//! Scripts about one kind of trouble on real networks. No process dies in them, long calls are up throughout, and
//! callees ring for seconds.

use crate::faults::{Deed, Script};
use crate::parties::Kind;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// When the trouble begins, in ms: the long calls are up and replicated by then.
const BEGINS: u64 = 2000;
/// Of this many seeds with partitions one has a partition of minutes.
const LONG_OF: u64 = 13;

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scenario {
    /// A site is cut off, once or again and again.
    Partitions,
    /// A node is drained and keeps running.
    Drain,
    /// A site reaches the other sites, but no partner.
    Uplink,
}

impl Scenario {
    /// With the name that `--plan` takes.
    pub(crate) const ALL: [(&str, Self); 3] =
        [("partitions", Self::Partitions), ("drain", Self::Drain), ("uplink", Self::Uplink)];

    /// That of a plan, or else of a seed; most have none.
    pub(crate) fn of(plan: Option<&str>, seed: u64) -> Option<Self> {
        match (plan, seed % 16) {
            (Some(plan), _) => Self::ALL.into_iter().find(|(name, _)| *name == plan).map(|(_, scenario)| scenario),
            (None, 3 | 6 | 11 | 14) => Some(Self::Partitions),
            (None, 4) => Some(Self::Drain),
            (None, 12) => Some(Self::Uplink),
            (None, _) => None,
        }
    }

    /// Draws it for nodes in these sites.
    pub(crate) fn script(self, seed: u64, sites: &[&str]) -> Script {
        let mut chance = StdRng::seed_from_u64(seed ^ 0x5ce0_a210);
        let mut deeds = match self {
            Self::Partitions => partitions(&mut chance, sites, seed.is_multiple_of(LONG_OF)),
            Self::Drain => drain(&mut chance, sites),
            Self::Uplink => uplink(&mut chance, sites),
        };
        deeds.splice(0..0, [(0, Deed::PlaceLongCalls), (BEGINS / 2, Deed::RingLong)]).for_each(drop);
        let ends_ms = deeds.last().map_or(0, |(at, _)| at + 500);
        Script { deeds, ends_ms, calm_ms: None }
    }
}

/// The nodes of a drawn site, and all others.
fn split(chance: &mut StdRng, sites: &[&str]) -> (Vec<usize>, Vec<usize>) {
    let site = sites[chance.random_range(0..sites.len())];
    (0..sites.len()).partition(|node| sites[*node] == site)
}

fn partitions(chance: &mut StdRng, sites: &[&str], is_long: bool) -> Vec<(u64, Deed)> {
    let (mut deeds, mut at) = (Vec::new(), BEGINS + chance.random_range(0..1000));
    let (mut inside, mut outside) = split(chance, sites);
    for _ in 0..if is_long { 1 } else { chance.random_range(1..=4) } {
        let pairs = inside.iter().flat_map(|one| outside.iter().map(move |other| (*one, *other)));
        let cuts = pairs.clone().map(|(one, other)| Deed::Cut(one, other));
        let begins: Vec<Deed> = match chance.random_range(0..8) {
            0..2 => cuts.collect(),
            // TCP delivers afterwards what was sent meanwhile.
            2..4 => pairs.map(|(one, other)| Deed::Hold(one, other)).collect(),
            4 => pairs.map(|(from, to)| Deed::Deafen { from, to }).collect(),
            5 => pairs.map(|(to, from)| Deed::Deafen { from, to }).collect(),
            6 => cuts.take(1).collect(),
            // A black hole.
            _ => cuts.chain(inside.iter().copied().map(Deed::LoseUplink)).collect(),
        };
        deeds.extend(begins.into_iter().map(|deed| (at, deed)));
        // Each doubling of the length is equally likely, from 0.1 s to 12.8 s.
        let shortest = if is_long { 20_000 << chance.random_range(0..3) } else { 100 << chance.random_range(0..7) };
        at += chance.random_range(shortest..2 * shortest);
        deeds.push((at, Deed::Heal));
        at += chance.random_range(100..4000);
        if chance.random_bool(0.3) {
            (inside, outside) = split(chance, sites);
        }
    }
    if is_long {
        // A BYE would not do: the media timeout on the isolated node must not end a call that has moved.
        deeds.push((at + 4000, Deed::ExpectAudio(Kind::LongCaller)));
    }
    deeds
}

fn drain(chance: &mut StdRng, sites: &[&str]) -> Vec<(u64, Deed)> {
    let (node, at) = (chance.random_range(0..sites.len()), BEGINS + chance.random_range(0..1000));
    let over = at + chance.random_range(8000..10_000);
    let expected = [Kind::LongCaller, Kind::NatCaller].map(|kind| (over, Deed::ExpectAudio(kind)));
    [(at, Deed::Drain(node, true))].into_iter().chain(expected).chain([(over, Deed::Drain(node, false))]).collect()
}

fn uplink(chance: &mut StdRng, sites: &[&str]) -> Vec<(u64, Deed)> {
    let ((inside, _), at) = (split(chance, sites), BEGINS + chance.random_range(0..1000));
    let over = at + chance.random_range(14_000..16_000);
    let lost = inside.into_iter().map(|node| (at, Deed::LoseUplink(node)));
    lost.chain([(over, Deed::ExpectAudio(Kind::LongCaller)), (over, Deed::Heal)]).collect()
}
