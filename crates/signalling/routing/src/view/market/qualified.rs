//! Reads a cache bucket that has qualified rates. The result equals that of [`schema::tables::DeckChain::select`].

use super::{ASK, CLOSED, Cost, CostBucket, Row};
use primitives::clock::Wall;
use schema::qualifier::Fit;
use schema::{CallClass, Prefix};
use smallvec::SmallVec;

/// The best row of one deck so far.
#[derive(Clone, Copy)]
struct Best {
    prefix: Prefix,
    level: u8,
    fit: Fit,
    row: Row,
}

impl CostBucket {
    /// Fills in each deck's cost for a call of this class, including any surcharge.
    pub(super) fn read_qualified(&self, number: Prefix, at: Wall, class: &CallClass<'_>, costs: &mut [Option<Cost>]) {
        // Each deck's rate and surcharge.
        let mut found: SmallVec<[[Option<Best>; 2]; 64]> = SmallVec::from_elem([None; 2], costs.len());
        for (prefix, rows) in self.matches(number) {
            for row in rows.iter().rev() {
                let span = &self.spans[usize::from(row.span)];
                let best = &mut found[usize::from(row.list)][usize::from(span.is_surcharge)];
                if best.is_some_and(|best| (best.prefix, best.level) != (prefix, span.level)) || !span.holds(at) {
                    continue;
                }
                if let Some(fit) = class.fit(span.qualifier).filter(|fit| best.is_none_or(|best| *fit > best.fit)) {
                    *best = Some(Best { prefix, level: span.level, fit, row: *row });
                }
            }
        }
        for (cost, [rate, surcharge]) in costs.iter_mut().zip(&found) {
            let Some(Best { prefix, row, .. }) = *rate else { continue };
            let units = match surcharge {
                Some(surcharge) if row.cost != CLOSED => self.sum(row, surcharge.row),
                Some(_) | None => row.cost,
            };
            *cost = Cost::unpacked(units, prefix);
        }
    }

    /// The cost of a rate with a surcharge; [`ASK`] unless it is exactly the sum of their costs.
    fn sum(&self, rate: Row, surcharge: Row) -> u32 {
        let is_additive = [rate, surcharge].iter().all(|row| self.spans[usize::from(row.span)].is_additive);
        if is_additive { rate.cost.saturating_add(surcharge.cost).min(ASK) } else { ASK }
    }
}
