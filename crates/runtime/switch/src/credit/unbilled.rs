//! The accrued cost of established calls. CDRs only show it when a call ends, which may take hours and is too late for
//! fraud detection.

use crate::calls::Calls;
use ::call::record::CdrOperation;
use ledger::credit::Money;
use primitives::clock::Instant;
use rating::LegRating;
use schema::Name;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A call's chargeable legs, from their answer until their final CDR.
#[derive(Default)]
pub(crate) struct UnbilledLegs(Vec<UnbilledLeg>);

struct UnbilledLeg {
    /// The attempt that created the leg.
    attempt: u32,
    rating: Arc<LegRating>,
    /// When the leg's CDR was opened on this node, and the leg's duration at that time.
    opened: Instant,
    duration_at_opening: Duration,
}

impl UnbilledLeg {
    fn duration_ms(&self, now: Instant) -> u64 {
        u64::try_from((self.duration_at_opening + now.since(self.opened)).as_millis()).unwrap_or(u64::MAX)
    }
}

impl UnbilledLegs {
    /// Updates the list of chargeable legs when the call opens, ends or closes a CDR row.
    pub(crate) fn apply_cdr_operation(&mut self, record: &CdrOperation, now: Instant) {
        match record {
            CdrOperation::Open(row) => {
                let Some(rating) = row.deal.as_ref().filter(|rating| rating.payers().next().is_some()) else { return };
                let duration_at_opening = Duration::from_millis(row.duration_ms);
                let leg =
                    UnbilledLeg { attempt: row.attempt, rating: Arc::clone(rating), opened: now, duration_at_opening };
                // A leg that stays while the other is transferred has its CDR opened again.
                self.0.retain(|known| known.attempt != row.attempt);
                self.0.push(leg);
            }
            CdrOperation::End(_) | CdrOperation::Revise(_) => {}
            CdrOperation::Close(row) => self.0.retain(|leg| leg.attempt != row.attempt),
        }
    }
}

impl Calls {
    /// The accrued cost of this node's established calls per payer, in the payer's currency. Scans all calls.
    #[must_use]
    pub fn unbilled_cost_by_payer(&self) -> BTreeMap<Name, Money> {
        let view = self.contexts.tables.view();
        let now = supervise::now();
        let mut all = BTreeMap::<Name, Money>::new();
        let incarnation = self.cluster.incarnation();
        self.directory.for_each_call(|slot| {
            // The call's current owner counts it.
            if !slot.ownership_in_incarnation(incarnation).bills() {
                return;
            }
            slot.with_unbilled_legs(|unbilled| {
                for leg in &unbilled.0 {
                    for (payer, cost) in ledger::costs(view.tables(), &leg.rating, leg.duration_ms(now.mono), now.wall)
                    {
                        *all.entry(Arc::clone(payer)).or_default() += cost;
                    }
                }
            });
        });
        all
    }
}
