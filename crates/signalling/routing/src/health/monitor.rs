//! Watches one trunk and destination for one kind of fault.
//!
//! A run of bad results raises a suspicion (Page's CUSUM test). That alone may be the traffic's fault, so part of the
//! calls then goes to other trunks. The trunk is demoted only if it does worse than they do for the same customers
//! (Cochran–Mantel–Haenszel test).

use super::sample::DecayingMean;
use super::{CustomerId, MAX_HEALTH_CUSTOMERS_PER_ROUTE};
use primitives::clock::Wall;

/// The log-likelihood ratio at which a comparison begins.
const TRUNK_FAULT_SUSPICION_THRESHOLD: f32 = 4.0;
/// The standard deviations by which a trunk must differ from the others.
const SIGNIFICANCE_SIGMAS: f32 = 3.0;
/// The fewest calls on each side of a comparison.
const MIN_TRUNK_COMPARISON_CALLS: f32 = 5.0;
/// A comparison without a result ends after this many calls on each side.
const MAX_TRUNK_COMPARISON_CALLS: f32 = 100.0;
/// The length of a first demotion. It doubles with each repetition, up to [`MAX_DEMOTION_DOUBLINGS`] times.
const INITIAL_TRUNK_DEMOTION_MS: u64 = 10 * 60_000;
const MAX_DEMOTION_DOUBLINGS: u32 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum FaultMonitorPhase {
    #[default]
    Healthy,
    Compared,
    DemotedUntil(Wall),
}

/// One customer's calls since the run of bad results began.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PerCustomerFaultEvidence {
    pub(super) customer: CustomerId,
    /// Its part of the evidence; negative if the trunk works for it.
    evidence: f32,
    pub(super) own: DecayingMean,
    pub(super) others: DecayingMean,
    /// Its usual ASR before the run, which the run itself would lower.
    pub(super) usual_asr: Option<f32>,
}

/// A trunk's events beside those of the others, for the customers that both have served.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TrunkHealthComparison {
    /// The smaller of the two numbers of calls.
    calls: f32,
    /// The trunk's events, and how many the others would have had in its calls.
    pub(super) observed: f32,
    pub(super) expected: f32,
    /// The difference in standard deviations.
    deviation: f32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct FaultMonitor {
    phase: FaultMonitorPhase,
    evidence: f32,
    demotions: u32,
    pub(super) strata: Vec<PerCustomerFaultEvidence>,
}

impl FaultMonitor {
    pub(super) fn phase(&self, now: Wall) -> FaultMonitorPhase {
        if matches!(self.phase, FaultMonitorPhase::DemotedUntil(until) if until <= now) {
            FaultMonitorPhase::Compared
        } else {
            self.phase
        }
    }

    /// The phase for the calls of `customer`, which another customer's trouble alone does not move.
    pub(super) fn phase_for(&self, customer: CustomerId, now: Wall) -> FaultMonitorPhase {
        let own = || self.strata.iter().find(|it| it.customer == customer).map_or(0.0, |it| it.evidence);
        let all = || self.strata.iter().map(|it| it.evidence);
        let is_shared = || all().sum::<f32>() - all().fold(0.0, f32::max) >= TRUNK_FAULT_SUSPICION_THRESHOLD / 4.0;
        match self.phase(now) {
            FaultMonitorPhase::Compared if own() >= TRUNK_FAULT_SUSPICION_THRESHOLD / 4.0 || is_shared() => {
                FaultMonitorPhase::Compared
            }
            demoted @ FaultMonitorPhase::DemotedUntil(_) if own() >= 0.0 => demoted,
            FaultMonitorPhase::Healthy | FaultMonitorPhase::Compared | FaultMonitorPhase::DemotedUntil(_) => {
                FaultMonitorPhase::Healthy
            }
        }
    }

    pub(super) fn stratum(&mut self, customer: CustomerId) -> Option<&mut PerCustomerFaultEvidence> {
        if self.strata.len() < 2 * MAX_HEALTH_CUSTOMERS_PER_ROUTE
            && self.strata.iter().all(|it| it.customer != customer)
        {
            self.strata.push(PerCustomerFaultEvidence { customer, ..PerCustomerFaultEvidence::default() });
        }
        self.strata.iter_mut().find(|it| it.customer == customer)
    }

    /// Counts a call of the trunk. `evidence` is the log-likelihood ratio of its result, for the fault.
    pub(super) fn observe(&mut self, now: Wall, customer: CustomerId, event: DecayingMean, evidence: f32) {
        self.evidence = (self.evidence + evidence).min(TRUNK_FAULT_SUSPICION_THRESHOLD);
        if self.evidence <= 0.0 {
            return self.clear();
        }
        if let Some(stratum) = self.stratum(customer) {
            stratum.evidence = (stratum.evidence + evidence)
                .clamp(-TRUNK_FAULT_SUSPICION_THRESHOLD / 2.0, TRUNK_FAULT_SUSPICION_THRESHOLD);
            stratum.own.add(event, 1.0);
        }
        if self.phase(now) != self.phase
            || (self.phase == FaultMonitorPhase::Healthy && self.evidence >= TRUNK_FAULT_SUSPICION_THRESHOLD)
        {
            // The calls that raised the suspicion were selected for being bad, so they must not count.
            self.strata.iter_mut().for_each(|it| (it.own, it.others) = Default::default());
            self.phase = FaultMonitorPhase::Compared;
        }
    }

    /// Ends a comparison that has a result. `is_serious` says whether a difference of that size matters.
    pub(super) fn judge(&mut self, now: Wall, is_serious: impl FnOnce(TrunkHealthComparison) -> bool) {
        if self.phase != FaultMonitorPhase::Compared {
            return;
        }
        let comparison = self.compare();
        if comparison.calls >= MIN_TRUNK_COMPARISON_CALLS
            && comparison.deviation >= SIGNIFICANCE_SIGMAS
            && is_serious(comparison)
        {
            self.phase = FaultMonitorPhase::DemotedUntil(Wall(
                now.0 + (INITIAL_TRUNK_DEMOTION_MS << self.demotions.min(MAX_DEMOTION_DOUBLINGS)),
            ));
            (self.demotions, self.evidence) = (self.demotions + 1, TRUNK_FAULT_SUSPICION_THRESHOLD);
        } else if comparison.calls >= MAX_TRUNK_COMPARISON_CALLS {
            self.clear();
        }
    }

    fn clear(&mut self) {
        (self.phase, self.evidence, self.demotions) = Default::default();
        self.strata.clear();
    }

    fn compare(&self) -> TrunkHealthComparison {
        let (mut result, mut calls, mut difference, mut variance) =
            (TrunkHealthComparison::default(), [0.0_f32; 2], 0.0_f32, 0.0);
        for PerCustomerFaultEvidence { own, others, .. } in
            self.strata.iter().filter(|it| it.own.count >= 1.0 && it.others.count >= 1.0)
        {
            let count = own.count + others.count;
            let rate = (own.sum + others.sum) / count;
            difference += own.sum - own.count * rate;
            variance += own.count * others.count * rate * (1.0 - rate) / (count - 1.0);
            calls = [calls[0] + own.count, calls[1] + others.count];
            result.observed += own.sum;
            result.expected += own.count * others.sum / others.count;
        }
        TrunkHealthComparison {
            calls: calls[0].min(calls[1]),
            deviation: difference.abs() / f32::max(variance, f32::EPSILON).sqrt(),
            ..result
        }
    }
}

/// The log-likelihood ratio of an `event` of 1 or 0, whose probability is `usual`, or `faulty` with the fault.
pub(super) fn evidence(event: DecayingMean, usual: f32, faulty: f32) -> f32 {
    if event.sum > 0.0 { faulty / usual } else { (1.0 - faulty) / (1.0 - usual) }.ln()
}
