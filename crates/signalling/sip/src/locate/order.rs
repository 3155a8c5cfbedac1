//! Orders SRV records by priority, then by weighted random selection (RFC 2782).

use super::Srv;

/// A small seeded generator (splitmix64): for spreading load, never for secrets.
#[derive(Clone, Debug)]
pub(super) struct SrvShuffleRng(u64);

impl SrvShuffleRng {
    pub(super) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// A number from 0 to `most`, both included.
    fn up_to(&mut self, most: u64) -> u64 {
        primitives::splitmix::next(&mut self.0) % most.saturating_add(1)
    }
}

pub(super) fn by_priority(mut records: Vec<Srv>, shuffle: &mut SrvShuffleRng) -> Vec<Srv> {
    // Zero weights go first in their group, so they are selected only when zero is drawn.
    records.sort_by_key(|record| (record.priority, record.weight != 0));
    let mut ordered = Vec::with_capacity(records.len());
    while let Some(first) = records.first() {
        let priority = first.priority;
        let group = records.iter().take_while(|record| record.priority == priority).count();
        let total: u64 = records[..group].iter().map(|record| u64::from(record.weight)).sum();
        let lot = shuffle.up_to(total);
        let mut sum = 0;
        let drawn = records[..group].iter().position(|record| {
            sum += u64::from(record.weight);
            sum >= lot
        });
        ordered.push(records.remove(drawn.unwrap_or(0)));
    }
    ordered
}
