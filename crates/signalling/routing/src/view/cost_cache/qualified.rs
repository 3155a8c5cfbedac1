//! Reads a cache bucket that has qualified rates. The result equals that of [`schema::tables::DeckChain::select`].

use super::{BuyCostLookup, COST_BLOCKED, COST_NOT_CACHED, CostCacheBucket, CostCacheRow};
use primitives::clock::Wall;
use schema::qualifier::QualifierMatchRank;
use schema::{CallRatingClass, Prefix};
use smallvec::SmallVec;

/// The best row of one deck so far.
#[derive(Clone, Copy)]
struct BestMatchingRate {
    prefix: Prefix,
    level: u8,
    fit: QualifierMatchRank,
    row: CostCacheRow,
}

impl CostCacheBucket {
    /// Fills in each deck's cost for a call of this class, including any surcharge.
    pub(super) fn read_qualified(
        &self,
        number: Prefix,
        at: Wall,
        class: &CallRatingClass<'_>,
        costs: &mut [Option<BuyCostLookup>],
    ) {
        // Each deck's rate and surcharge.
        let mut found: SmallVec<[[Option<BestMatchingRate>; 2]; 64]> = SmallVec::from_elem([None; 2], costs.len());
        for (prefix, rows) in self.matches(number) {
            for row in rows.iter().rev() {
                let span = &self.spans[usize::from(row.span)];
                let best = &mut found[usize::from(row.list)][usize::from(span.is_surcharge)];
                if best.is_some_and(|best| (best.prefix, best.level) != (prefix, span.level)) || !span.holds(at) {
                    continue;
                }
                if let Some(fit) = class.fit(span.qualifier).filter(|fit| best.is_none_or(|best| *fit > best.fit)) {
                    *best = Some(BestMatchingRate { prefix, level: span.level, fit, row: *row });
                }
            }
        }
        for (cost, [rate, surcharge]) in costs.iter_mut().zip(&found) {
            let Some(BestMatchingRate { prefix, row, .. }) = *rate else { continue };
            let units = match surcharge {
                Some(surcharge) if row.cost != COST_BLOCKED => self.sum(row, surcharge.row),
                Some(_) | None => row.cost,
            };
            *cost = BuyCostLookup::unpacked(units, prefix);
        }
    }

    /// The cost of a rate with a surcharge; [`COST_NOT_CACHED`] unless it is exactly the sum of their costs.
    fn sum(&self, rate: CostCacheRow, surcharge: CostCacheRow) -> u32 {
        let is_additive = [rate, surcharge].iter().all(|row| self.spans[usize::from(row.span)].is_additive);
        if is_additive { rate.cost.saturating_add(surcharge.cost).min(COST_NOT_CACHED) } else { COST_NOT_CACHED }
    }
}
