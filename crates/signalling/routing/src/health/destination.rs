//! The trunks of one destination, judged against each other.

use super::monitor::{FaultMonitor, FaultMonitorPhase, evidence};
use super::sample::{AttemptOutcome, DecayingMean, FalseAnswerDetector, RecentTrunkResults};
use super::{CustomerId, HealthVerdict, MAX_HEALTH_CUSTOMERS_PER_ROUTE, TrunkDemotionCause};
use primitives::clock::Wall;
use schema::{Name, Prefix, RoutePolicy};
use smallvec::SmallVec;

/// The weight of past calls is halved at this interval.
const HEALTH_STATS_HALF_LIFE_MS: u64 = 15 * 60_000;
/// The attempts from which a customer's usual ASR is estimated, and the weight of its ASR to other destinations.
pub(super) const ASR_WINDOW_ATTEMPTS: f32 = 400.0;
pub(super) const ASR_PRIOR_WEIGHT: f32 = 30.0;
/// The fraction of the usual ASR that a failing trunk has.
const FAILING_TO_USUAL_ASR_RATIO: f32 = 0.25;
/// The fractions of an honest and of a dishonest trunk's calls that look falsely answered.
const USUAL_FALSE_ANSWER_RATE: f32 = 0.1;
const FAULTY_FALSE_ANSWER_RATE: f32 = 0.5;
/// If this many trunks miss a limit and none meets it, the cause is the traffic.
const MAX_TRUNKS_MISSING_QUALITY_LIMIT: usize = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct TrunkHealth {
    pub(super) name: Name,
    pub(super) total: RecentTrunkResults,
    customers: Vec<(CustomerId, RecentTrunkResults)>,
    pattern: FalseAnswerDetector,
    failures: FaultMonitor,
    false_answers: FaultMonitor,
}

#[derive(Clone, Debug, Default)]
pub(super) struct DestinationHealth {
    pub(super) trunks: Vec<TrunkHealth>,
    /// Each customer's answers on healthy trunks.
    usual: Vec<(CustomerId, DecayingMean)>,
    pub(super) last_call: Wall,
    pub(super) last_number: Prefix,
}

/// The entry of `customer`. In a full list, it replaces the one of the lowest `weight`.
fn entry<T: Default>(list: &mut Vec<(CustomerId, T)>, customer: CustomerId, weight: impl Fn(&T) -> f32) -> &mut T {
    let at = list.iter().position(|(id, _)| *id == customer).unwrap_or_else(|| {
        if list.len() == MAX_HEALTH_CUSTOMERS_PER_ROUTE {
            list.sort_unstable_by(|a, b| weight(&b.1).total_cmp(&weight(&a.1)));
            list.pop();
        }
        list.push((customer, T::default()));
        list.len() - 1
    });
    &mut list[at].1
}

impl TrunkHealth {
    fn sample(&self, customer: CustomerId) -> RecentTrunkResults {
        self.customers.iter().find(|(id, _)| *id == customer).map(|(_, sample)| *sample).unwrap_or_default()
    }

    /// The calls by which floors are judged for `customer`: its own, or else all but those of the largest other one.
    fn floor_sample(&self, customer: CustomerId) -> RecentTrunkResults {
        Some(self.sample(customer)).filter(RecentTrunkResults::is_sufficient).unwrap_or_else(|| {
            let others = self.customers.iter().filter(|(id, _)| *id != customer).map(|(_, sample)| *sample);
            let mut rest = self.total;
            rest.add(others.max_by(|a, b| a.answers.count.total_cmp(&b.answers.count)).unwrap_or_default(), -1.0);
            rest
        })
    }

    /// `phase` reads a monitor for the customers in question.
    fn verdict(
        &self,
        with_failures: bool,
        phase: impl Fn(&FaultMonitor) -> FaultMonitorPhase,
    ) -> Option<HealthVerdict> {
        match (
            phase(&self.false_answers),
            if with_failures { phase(&self.failures) } else { FaultMonitorPhase::Healthy },
        ) {
            (FaultMonitorPhase::DemotedUntil(until), _) => {
                Some(HealthVerdict::Demoted(TrunkDemotionCause::FalseAnswers, until))
            }
            (_, FaultMonitorPhase::DemotedUntil(until)) => {
                Some(HealthVerdict::Demoted(TrunkDemotionCause::Failures, until))
            }
            (FaultMonitorPhase::Healthy, FaultMonitorPhase::Healthy) => None,
            (FaultMonitorPhase::Compared, _) | (_, FaultMonitorPhase::Compared) => Some(HealthVerdict::Compared),
        }
    }

    /// The verdict of the monitors for any customer.
    pub(super) fn overall(&self, now: Wall) -> Option<HealthVerdict> {
        self.verdict(true, |monitor| monitor.phase(now))
    }
}

impl DestinationHealth {
    /// The weight that the stored calls have at `now`.
    pub(super) fn weight(&self, now: Wall) -> f32 {
        0.5_f32.powi(
            (now.0 / HEALTH_STATS_HALF_LIFE_MS)
                .saturating_sub(self.last_call.0 / HEALTH_STATS_HALF_LIFE_MS)
                .try_into()
                .unwrap_or(i32::MAX),
        )
    }

    pub(super) fn largest_customer(&self) -> CustomerId {
        self.usual.iter().max_by(|a, b| a.1.count.total_cmp(&b.1.count)).map(|(id, _)| *id).unwrap_or_default()
    }

    /// Counts a result of the trunk with the index `at`. `elsewhere` is the customer's ASR to all destinations.
    pub(super) fn observe(
        &mut self,
        now: Wall,
        at: usize,
        (customer, elsewhere): (CustomerId, f32),
        outcome: AttemptOutcome,
    ) {
        let weight = self.weight(now);
        for trunk in self.trunks.iter_mut().take_while(|_| weight < 1.0) {
            let samples = trunk.customers.iter_mut().map(|(_, sample)| sample).chain([&mut trunk.total]);
            samples.for_each(|sample| sample.add(*sample, weight - 1.0));
        }
        self.last_call = self.last_call.max(now);
        let trunk = &mut self.trunks[at];
        let event = RecentTrunkResults::of(outcome, &mut trunk.pattern);
        trunk.total.add(event, 1.0);
        entry(&mut trunk.customers, customer, |sample| sample.answers.count).add(event, 1.0);
        match outcome {
            AttemptOutcome::Completed { .. } => self.count_attempt(now, at, (customer, elsewhere), event.answers),
            AttemptOutcome::Ended(_) => self.count_call(now, at, customer, event.false_answers),
        }
    }

    fn count_attempt(&mut self, now: Wall, at: usize, (customer, elsewhere): (CustomerId, f32), answer: DecayingMean) {
        let (trunk, usual) = (&mut self.trunks[at], entry(&mut self.usual, customer, |usual| usual.count));
        // The lower bound keeps testing other trunks while nothing is answered.
        let asr = usual.towards(elsewhere, ASR_PRIOR_WEIGHT).clamp(0.1, 0.6);
        let asr = trunk.failures.stratum(customer).map_or(asr, |stratum| *stratum.usual_asr.get_or_insert(asr));
        trunk.failures.observe(now, customer, answer, evidence(answer, asr, asr * FAILING_TO_USUAL_ASR_RATIO));
        trunk.failures.judge(now, |it| it.observed < it.expected / 2.0);
        if matches!(trunk.failures.phase(now), FaultMonitorPhase::DemotedUntil(_))
            || matches!(trunk.false_answers.phase(now), FaultMonitorPhase::DemotedUntil(_))
        {
            return;
        }
        if trunk.overall(now).is_none() {
            usual.slide(answer, ASR_WINDOW_ATTEMPTS);
        }
        for (_, other) in self
            .trunks
            .iter_mut()
            .enumerate()
            .filter(|(index, it)| *index != at && it.failures.phase(now) == FaultMonitorPhase::Compared)
        {
            other.failures.stratum(customer).into_iter().for_each(|stratum| stratum.others.add(answer, 1.0));
        }
    }

    fn count_call(&mut self, now: Wall, at: usize, customer: CustomerId, sign: DecayingMean) {
        let mut others = DecayingMean::default();
        for (index, other) in self.trunks.iter().enumerate() {
            if index != at && !matches!(other.false_answers.phase(now), FaultMonitorPhase::DemotedUntil(_)) {
                others.add(other.sample(customer).false_answers, 1.0);
            }
        }
        let (usual, monitor) = (others.towards(USUAL_FALSE_ANSWER_RATE, 4.0), &mut self.trunks[at].false_answers);
        // Calls to an answering machine look like this on every trunk.
        let evidence = if usual < FAULTY_FALSE_ANSWER_RATE {
            evidence(sign, usual.max(USUAL_FALSE_ANSWER_RATE), FAULTY_FALSE_ANSWER_RATE)
        } else {
            -1.0
        };
        monitor.observe(now, customer, sign, evidence);
        monitor.strata.iter_mut().filter(|it| it.customer == customer).for_each(|it| it.others = others);
        monitor.judge(now, |it| it.observed >= 8.0 && it.observed > it.expected * 2.0);
    }

    /// The trunks that are not simply healthy for `customer`. Without `policy.uses_health`, only false answers count.
    pub(super) fn verdicts(
        &self,
        now: Wall,
        customer: CustomerId,
        policy: &RoutePolicy,
    ) -> SmallVec<[(Name, HealthVerdict); 4]> {
        let has_limits = policy.uses_health() && policy.has_limits() && self.weight(now) >= 0.5;
        let (mut verdicts, mut missed, mut is_met) = (SmallVec::new(), SmallVec::<[_; 4]>::new(), false);
        for trunk in &self.trunks {
            let verdict = trunk.verdict(policy.uses_health(), |monitor| monitor.phase_for(customer, now));
            if has_limits && !matches!(verdict, Some(HealthVerdict::Demoted(..))) {
                let sample = trunk.floor_sample(customer);
                let limit = trunk.total.missed_ceiling(policy).or_else(|| sample.missed_floor(policy));
                is_met |= limit.is_none() && sample.is_sufficient();
                let review = Wall((now.0 / HEALTH_STATS_HALF_LIFE_MS + 1) * HEALTH_STATS_HALF_LIFE_MS);
                missed.extend(limit.map(|limit| {
                    (trunk.name.clone(), HealthVerdict::Demoted(TrunkDemotionCause::Limit(limit), review))
                }));
            }
            verdicts.extend(verdict.map(|verdict| (trunk.name.clone(), verdict)));
        }
        if is_met || missed.len() < MAX_TRUNKS_MISSING_QUALITY_LIMIT {
            verdicts.insert_many(0, missed);
        }
        verdicts
    }
}
