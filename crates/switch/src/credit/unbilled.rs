//! What calls that are up have cost so far. Their records say it when they are over, and a call may last for hours: whoever looks for a stolen
//! account cannot wait for that.

use crate::booking::cost;
use crate::calls::Calls;
use ::call::record::Record;
use ::credit::Money;
use clock::Instant;
use model::Name;
use rating::Deal;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The legs of one call that are sold to somebody, from their answer to their last row.
#[derive(Default)]
pub(crate) struct Unbilled(Vec<Leg>);

struct Leg {
    /// That has called it.
    attempt: u32,
    deal: Arc<Deal>,
    /// When its row was opened on this node, and how long it had lasted by then.
    opened: Instant,
    lasted: Duration,
}

impl Leg {
    fn lasts_ms(&self, now: Instant) -> u64 {
        u64::try_from((self.lasted + now.since(self.opened)).as_millis()).unwrap_or(u64::MAX)
    }
}

impl Unbilled {
    /// Follows the records of the call.
    pub(crate) fn follow(&mut self, record: &Record, now: Instant) {
        match record {
            Record::Open(row) => {
                let Some(deal) = row.deal.as_ref().filter(|deal| deal.sold.is_some()) else { return };
                let lasted = Duration::from_millis(row.duration_ms);
                let leg = Leg { attempt: row.attempt, deal: Arc::clone(deal), opened: now, lasted };
                // A leg that stays while the other one is transferred is opened once more.
                self.0.retain(|known| known.attempt != row.attempt);
                self.0.push(leg);
            }
            Record::End(_) => {}
            Record::Close(row) => self.0.retain(|leg| leg.attempt != row.attempt),
        }
    }
}

impl Calls {
    /// What the calls that are up on this node have cost so far, in the currency of whoever pays. Goes through all of them.
    #[must_use]
    pub fn unbilled(&self) -> BTreeMap<Name, Money> {
        let (view, now) = (self.contexts.tables.view(), supervise::now());
        let mut all = BTreeMap::<Name, Money>::new();
        let life = self.cluster.incarnation();
        self.directory.each(|slot| {
            // Whoever has the call now counts it.
            if slot.has_left() || slot.is_of_former_life(life) {
                return;
            }
            slot.unbilled(|unbilled| {
                for leg in &unbilled.0 {
                    if let Some(cost) = cost(&view, &leg.deal, leg.lasts_ms(now.mono), now.wall) {
                        *all.entry(Arc::clone(&leg.deal.payer)).or_default() += cost;
                    }
                }
            });
        });
        all
    }
}
