//! What is known about the trunks in each scope, and how a result updates all three.

use super::belief::{Belief, Evidence, EvidenceSource, FaultEstimate, FaultKind, MIN_ODDS_BY_SCOPE, NarrowerScopes};
use super::forecast::{Forecast, PassRates, Stage, StageResults};
use super::sample::RecentTrunkResults;
use super::verdict::{FaultScope, HealthVerdict};
use super::{CustomerId, find_customer_entry};
use primitives::clock::Wall;
use schema::{Name, Prefix};
use serde::{Deserialize, Serialize};

/// The beliefs about the trunks that have had first attempts in a scope.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct TrunkBeliefs(Vec<(Name, Belief)>);

impl TrunkBeliefs {
    /// The position of a trunk, which is added if it is new.
    fn find_or_add(&mut self, trunk: &Name) -> usize {
        self.0.iter().position(|(name, _)| name == trunk).unwrap_or_else(|| {
            self.0.push((trunk.clone(), Belief::default()));
            self.0.len() - 1
        })
    }

    fn belief_mut(&mut self, trunk: &Name) -> &mut Belief {
        let index = self.find_or_add(trunk);
        &mut self.0[index].1
    }

    pub(super) fn notable(&self) -> impl Iterator<Item = &(Name, Belief)> {
        self.0.iter().filter(|(_, belief)| belief.is_notable())
    }

    pub(super) fn fade(&mut self, weight: f32) {
        for (_, belief) in &mut self.0 {
            belief.fade(weight);
        }
    }

    /// Drops the trunks without a suspicion. Positions change, so a destination must not do this.
    pub(super) fn forget_healthy(&mut self) {
        self.0.retain(|(_, belief)| belief.is_notable());
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct CountryHealth {
    pub(super) beliefs: TrunkBeliefs,
    pub(super) results: StageResults,
}

/// A trunk's first attempts to one destination.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct TrunkResults {
    figures: RecentTrunkResults,
    all_customers: StageResults,
    customers: Vec<(CustomerId, StageResults)>,
}

/// One destination that a rate deck names or prices.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct DestinationHealth {
    pub(super) beliefs: TrunkBeliefs,
    /// In the order of `beliefs`. It may lack the last ones.
    results: Vec<TrunkResults>,
    /// The deck's prefix for the last call.
    pub(super) rate_prefix: Prefix,
    pub(super) last_call: Wall,
}

impl DestinationHealth {
    pub(super) const fn trunk_count(&self) -> usize {
        self.beliefs.0.len()
    }

    pub(super) fn figures(&self) -> impl Iterator<Item = (&Name, RecentTrunkResults)> {
        self.beliefs.0.iter().zip(&self.results).map(|((name, _), results)| (name, results.figures))
    }

    fn results_mut(&mut self, trunk: &Name) -> &mut TrunkResults {
        let index = self.beliefs.find_or_add(trunk);
        if self.results.len() <= index {
            self.results.resize_with(index + 1, TrunkResults::default);
        }
        &mut self.results[index]
    }

    pub(super) fn count_figures(&mut self, trunk: &Name, result: RecentTrunkResults) {
        self.results_mut(trunk).figures.add(result, 1.0);
    }

    pub(super) fn fade_results(&mut self, weight: f32) {
        for trunk in &mut self.results {
            trunk.figures.fade(weight);
            trunk.all_customers.fade(weight);
            for (_, results) in &mut trunk.customers {
                results.fade(weight);
            }
        }
    }
}

/// The scopes of one call.
pub(super) struct CallScopes<'s> {
    /// Without one, every suspicion counts.
    pub(super) customer: Option<CustomerId>,
    pub(super) everywhere: &'s TrunkBeliefs,
    pub(super) country: Option<&'s TrunkBeliefs>,
    pub(super) destination: Option<&'s TrunkBeliefs>,
}

impl<'s> CallScopes<'s> {
    /// The notable beliefs, from the widest scope to the narrowest.
    pub(super) fn notable(&self) -> impl Iterator<Item = (FaultScope, &'s Name, &'s Belief)> + use<'s> {
        let scopes = [
            (FaultScope::Everywhere, Some(self.everywhere)),
            (FaultScope::Country, self.country),
            (FaultScope::Destination, self.destination),
        ];
        let notable = scopes.into_iter().flat_map(|(scope, beliefs)| {
            beliefs.into_iter().flat_map(TrunkBeliefs::notable).map(move |(name, belief)| (scope, name, belief))
        });
        let customer = self.customer;
        notable.filter(move |(_, _, belief)| customer.is_none_or(|customer| belief.concerns(customer)))
    }

    fn estimate(&self, trunk: &Name) -> FaultEstimate {
        let mut estimate = FaultEstimate::default();
        for (_, _, belief) in self.notable().filter(|(_, name, _)| *name == trunk) {
            estimate.add_narrower(belief.estimate());
        }
        estimate
    }

    /// A trunk's verdict; `None` if it is healthy. Unless `counts_failures`, only false answers matter.
    pub(super) fn judge(&self, trunk: &Name, counts_failures: bool) -> Option<HealthVerdict> {
        let mut estimate = self.estimate(trunk);
        if !counts_failures {
            estimate.failure_probability = 0.0;
            estimate.failure_loss = 0.0;
        }
        let demotion = |belief: &Belief| belief.demotion.filter(|kind| counts_failures || *kind != FaultKind::Failures);
        let rank = |belief: &Belief| {
            let proven = demotion(belief);
            (proven.is_some(), proven == Some(FaultKind::FalseAnswers), belief.estimate().probability().to_bits())
        };
        let own = self.notable().filter(|(_, name, _)| *name == trunk);
        let (scope, _, belief) = own.max_by_key(|(_, _, belief)| rank(belief))?;
        HealthVerdict::from_estimate(estimate, demotion(belief), scope, belief.calls)
    }
}

/// The scopes of one call, for counting its result.
pub(super) struct CallScopesMut<'s> {
    pub(super) everywhere: &'s mut TrunkBeliefs,
    pub(super) country: &'s mut CountryHealth,
    pub(super) destination: &'s mut DestinationHealth,
    /// The results of the call's customer to all destinations.
    pub(super) customer: &'s mut StageResults,
    pub(super) customer_id: CustomerId,
}

/// What was expected of an attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expectation {
    pub(super) forecast: Forecast,
    /// The rates of its customer to all destinations.
    usual: PassRates,
}

impl CallScopesMut<'_> {
    pub(super) fn read(&self) -> CallScopes<'_> {
        CallScopes {
            customer: None,
            everywhere: self.everywhere,
            country: Some(&self.country.beliefs),
            destination: Some(&self.destination.beliefs),
        }
    }

    pub(super) fn estimate(&self, trunk: &Name) -> FaultEstimate {
        self.read().estimate(trunk)
    }

    /// Forecasts a call through `trunk`, mostly from what the other trunks have done.
    pub(super) fn expect(&self, trunk: &Name) -> Expectation {
        let mut all_customers = StageResults::default();
        let mut same_customer = StageResults::default();
        for ((name, belief), results) in self.destination.beliefs.0.iter().zip(&self.destination.results) {
            let trust = if belief.is_notable() { 1.0 - belief.estimate().probability() } else { 1.0 };
            let is_own = name == trunk;
            all_customers.add_trunk(&results.all_customers, is_own, trust);
            if let Some((_, own)) = results.customers.iter().find(|(id, _)| *id == self.customer_id) {
                same_customer.add_trunk(own, is_own, trust);
            }
        }
        let usual = self.customer.usual_rates();
        let in_country = self.country.results.refine_rates_for(usual, usual);
        let at_destination = all_customers.refine_rates_for(usual, in_country);
        Expectation { forecast: Forecast::new(same_customer.refine_rates(at_destination)), usual }
    }

    /// Counts the result of a stage for later forecasts, as far as its trunk is trusted.
    pub(super) fn learn(&mut self, trunk: &Name, expected: &Expectation, stage: Stage, has_passed: bool) {
        let trust = 1.0 - self.estimate(trunk).probability();
        let usual_rate = expected.usual[stage.index()];
        let own = self.destination.results_mut(trunk);
        let of_customer = find_customer_entry(&mut own.customers, self.customer_id, StageResults::attempts);
        for results in [of_customer, &mut own.all_customers, &mut self.country.results, &mut *self.customer] {
            results.count(stage, has_passed, usual_rate, trust);
        }
    }

    /// A trunk's beliefs, from the narrowest scope to the widest.
    pub(super) fn beliefs_mut(&mut self, trunk: &Name) -> [&mut Belief; 3] {
        [&mut self.destination.beliefs, &mut self.country.beliefs, &mut *self.everywhere]
            .map(|beliefs| beliefs.belief_mut(trunk))
    }
}

/// Applies evidence to a trunk's beliefs. A wider scope gets only what the narrower ones do not explain. Returns whether
/// a demotion has begun, ended or changed.
pub(super) fn update_beliefs(beliefs: &mut [&mut Belief; 3], evidence: &Evidence, source: EvidenceSource) -> bool {
    let mut narrower = NarrowerScopes::NONE;
    let mut has_changed = false;
    for (belief, min_odds) in beliefs.iter_mut().zip(MIN_ODDS_BY_SCOPE) {
        let demotion = belief.demotion;
        narrower = belief.update(evidence, source, narrower, min_odds);
        has_changed |= belief.demotion != demotion;
    }
    has_changed
}
