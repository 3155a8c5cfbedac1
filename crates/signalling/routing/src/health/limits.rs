//! The ASR, ACD and PDD of a route's trunks, and the limits that a plan sets for them.

use super::sample::{MissedQualityLimit, RecentTrunkResults};
use super::{CustomerId, find_customer_entry};
use schema::{Name, RoutePolicy};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// If this many trunks miss a limit and none meets it, the cause is the traffic.
const MAX_TRUNKS_MISSING_QUALITY_LIMIT: usize = 3;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct TrunkFigures {
    pub(super) name: Name,
    pub(super) total: RecentTrunkResults,
    /// Without later attempts, which are mostly to numbers that no trunk can reach.
    customers: Vec<(CustomerId, RecentTrunkResults)>,
}

impl TrunkFigures {
    /// The calls by which floors are judged for `customer`: its own, or else all but those of the largest other one.
    fn floor_sample(&self, customer: CustomerId) -> RecentTrunkResults {
        let mut all = RecentTrunkResults::default();
        let mut largest_other = RecentTrunkResults::default();
        for (id, sample) in &self.customers {
            if *id == customer && sample.is_sufficient() {
                return *sample;
            }
            if *id != customer && sample.answers.count > largest_other.answers.count {
                largest_other = *sample;
            }
            all.add(*sample, 1.0);
        }
        all.add(largest_other, -1.0);
        all
    }
}

/// The figures of the trunks that have had calls on a route.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct RouteFigures {
    pub(super) trunks: Vec<TrunkFigures>,
}

impl RouteFigures {
    /// Counts a result. Limits are judged only by those with a `customer`.
    pub(super) fn count(&mut self, trunk: &Name, customer: Option<CustomerId>, result: RecentTrunkResults) {
        let index = self.trunks.iter().position(|known| known.name == *trunk).unwrap_or_else(|| {
            self.trunks.push(TrunkFigures { name: trunk.clone(), ..TrunkFigures::default() });
            self.trunks.len() - 1
        });
        let figures = &mut self.trunks[index];
        figures.total.add(result, 1.0);
        if let Some(customer) = customer {
            find_customer_entry(&mut figures.customers, customer, |sample| sample.answers.count).add(result, 1.0);
        }
    }

    pub(super) fn fade(&mut self, weight: f32) {
        for trunk in &mut self.trunks {
            trunk.total.fade(weight);
            for (_, sample) in &mut trunk.customers {
                sample.fade(weight);
            }
        }
    }

    /// The customer with the most calls on one trunk.
    pub(super) fn largest_customer(&self) -> CustomerId {
        let all = self.trunks.iter().flat_map(|trunk| &trunk.customers);
        all.max_by(|a, b| a.1.answers.count.total_cmp(&b.1.answers.count)).map(|(id, _)| *id).unwrap_or_default()
    }

    /// The trunks that miss a limit for `customer`, apart from those that `is_demoted` already.
    pub(super) fn find_missed_limits(
        &self,
        customer: CustomerId,
        policy: &RoutePolicy,
        is_demoted: impl Fn(&Name) -> bool,
    ) -> SmallVec<[(&Name, MissedQualityLimit); 4]> {
        let mut missed = SmallVec::new();
        let mut is_met = false;
        for trunk in self.trunks.iter().filter(|trunk| !is_demoted(&trunk.name)) {
            let sample = trunk.floor_sample(customer);
            match trunk.total.missed_ceiling(policy).or_else(|| sample.missed_floor(policy)) {
                Some(limit) => missed.push((&trunk.name, limit)),
                None => is_met |= sample.is_sufficient(),
            }
        }
        if !is_met && missed.len() >= MAX_TRUNKS_MISSING_QUALITY_LIMIT {
            missed.clear();
        }
        missed
    }
}
