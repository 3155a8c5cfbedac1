//! The gateways of one trunk, and in what order a call tries them. It never resolves their names.

use super::{Effect, Gateway};
use crate::rng::SplitMix;
use primitives::clock::Instant;

/// The gateways of one trunk, in configured order.
#[derive(Clone, Debug, Default)]
pub struct GatewaySet {
    gateways: Vec<Gateway>,
}

impl GatewaySet {
    /// Creates a set with no health history.
    #[must_use]
    pub fn new(rows: &[schema::Gateway], now: Instant, seed: u64) -> Self {
        let mut set = Self::default();
        set.reconfigure(rows, now, seed);
        set
    }

    /// Applies new rows. A gateway with the same address and transport keeps its health state.
    pub fn reconfigure(&mut self, rows: &[schema::Gateway], now: Instant, seed: u64) {
        let mut known = std::mem::take(&mut self.gateways);
        let mut seed = SplitMix(seed);
        for row in rows {
            let gateway = match known.iter().position(|gateway| is_same(&gateway.row, row)) {
                Some(index) => {
                    let mut gateway = known.swap_remove(index);
                    gateway.replace_row(row.clone(), now);
                    gateway
                }
                None => Gateway::new(row.clone(), now, seed.draw()),
            };
            self.gateways.push(gateway);
        }
    }

    /// All gateways, in configured order.
    #[must_use]
    pub fn gateways(&self) -> &[Gateway] {
        &self.gateways
    }

    /// The gateway at `index` in configured order.
    pub fn gateway_mut(&mut self, index: usize) -> Option<&mut Gateway> {
        self.gateways.get_mut(index)
    }

    /// Returns the indexes of the gateways to try, ordered by priority and then by weighted random choice from `seed`.
    /// If all gateways are marked unusable, all are returned, so that a wrong health status cannot reject calls that
    /// would succeed.
    #[must_use]
    pub fn candidates(&self, now: Instant, seed: u64) -> Vec<usize> {
        let rows: Vec<&schema::Gateway> = self.gateways.iter().map(|gateway| &gateway.row).collect();
        arranged(&rows, |index| self.gateways[index].is_usable(now), seed)
    }

    /// Like [`GatewaySet::candidates`], but for the gateway rows that the call was routed with, which may be from
    /// another revision of the tables. An unknown gateway counts as usable.
    #[must_use]
    pub fn candidates_of<'r>(&self, rows: &'r [schema::Gateway], now: Instant, seed: u64) -> Vec<&'r schema::Gateway> {
        let known = |row: &schema::Gateway| self.gateways.iter().find(|gateway| is_same(&gateway.row, row));
        let rows: Vec<&schema::Gateway> = rows.iter().collect();
        let usable = |index: usize| known(rows[index]).is_none_or(|gateway| gateway.is_usable(now));
        arranged(&rows, usable, seed).into_iter().map(|index| rows[index]).collect()
    }

    /// Like [`GatewaySet::candidates_of`], and records that the first gateway is being tried. `all` appends the
    /// unusable gateways, for a call that must get through.
    pub fn trial(&mut self, rows: &[schema::Gateway], now: Instant, seed: u64, all: bool) -> Vec<schema::Gateway> {
        let mut order = self.candidates_of(rows, now, seed);
        if all {
            let rest: Vec<&schema::Gateway> =
                rows.iter().filter(|row| !order.iter().any(|there| is_same(there, row))).collect();
            order.extend(rest);
        }
        if let Some(first) = order.first()
            && let Some(gateway) = self.gateways.iter_mut().find(|gateway| is_same(&gateway.row, first))
        {
            gateway.handle_trial(now);
        }
        order.into_iter().cloned().collect()
    }

    /// Records that a call is trying these gateways, in this order.
    pub fn handle_trial(&mut self, order: &[usize], now: Instant) {
        if let Some(gateway) = order.first().and_then(|first| self.gateways.get_mut(*first)) {
            gateway.handle_trial(now);
        }
    }

    /// [`GatewaySet::candidates`], and after them those that are not usable: for a call that must get through.
    #[must_use]
    pub fn all(&self, now: Instant, seed: u64) -> Vec<usize> {
        let mut order = self.candidates(now, seed);
        let rest = (0..self.gateways.len()).filter(|index| !order.contains(index)).collect::<Vec<_>>();
        order.extend(rest);
        order
    }

    /// True if any gateway may take calls.
    #[must_use]
    pub fn is_usable(&self, now: Instant) -> bool {
        self.gateways.iter().any(|gateway| gateway.is_usable(now))
    }

    /// Handles due timers on every gateway.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.gateways.iter_mut().for_each(|gateway| gateway.handle_timeout(now));
    }

    /// When [`GatewaySet::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.gateways.iter().filter_map(Gateway::poll_timeout).min()
    }

    /// Returns the next pending effect and its gateway's index, if any.
    pub fn poll_effect(&mut self) -> Option<(usize, Effect)> {
        self.gateways.iter_mut().enumerate().find_map(|(index, gateway)| Some((index, gateway.poll_effect()?)))
    }
}

/// Whether two rows describe the same gateway.
fn is_same(one: &schema::Gateway, other: &schema::Gateway) -> bool {
    one.address == other.address && one.transport == other.transport
}

/// The gateways' row indexes in the order to try.
fn arranged(rows: &[&schema::Gateway], usable: impl Fn(usize) -> bool, seed: u64) -> Vec<usize> {
    let fit: Vec<usize> = (0..rows.len()).filter(|index| usable(*index)).collect();
    let mut pool = if fit.is_empty() { (0..rows.len()).collect() } else { fit };
    pool.sort_by_key(|index| rows[*index].priority);
    let mut seed = SplitMix(seed);
    let equal = |a: &usize, b: &usize| rows[*a].priority == rows[*b].priority;
    pool.chunk_by(equal).flat_map(|group| shuffled(rows, group, &mut seed)).collect()
}

/// Weighted random order without replacement; weight 0 comes last (RFC 2782).
fn shuffled(rows: &[&schema::Gateway], group: &[usize], seed: &mut SplitMix) -> Vec<usize> {
    let weight = |index: usize| u64::from(rows[index].weight);
    let mut left = group.to_vec();
    let mut order = Vec::with_capacity(left.len());
    while !left.is_empty() {
        let mut mark = seed.below(left.iter().map(|index| weight(*index)).sum());
        let drawn = left.iter().position(|index| {
            let hit = mark < weight(*index);
            mark = mark.saturating_sub(weight(*index));
            hit
        });
        order.push(left.remove(drawn.unwrap_or(0)));
    }
    order
}
