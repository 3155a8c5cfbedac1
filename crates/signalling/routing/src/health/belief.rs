//! How likely a trunk is to have each kind of fault, in one scope: a destination, a country, or everywhere.

use super::CustomerId;
use super::forecast::{Forecast, STAGE_COUNT, Stage};
use serde::{Deserialize, Serialize};

/// For each scope from the narrowest, the odds of each fault below which evidence does not push them, because a fault
/// can begin at any time. Few faults affect all destinations.
pub(super) const MIN_ODDS_BY_SCOPE: [f32; 3] = [0.0015, 0.00075, 0.00001];
/// A forecast can be wrong, so it raises the odds only this far. Beyond it, only trials count.
const MAX_FORECAST_ODDS: f32 = 1.0;
/// A trunk is demoted from these odds, until they are even again.
const DEMOTION_ODDS: f32 = 300.0;
/// The limit that lets a few good calls end a demotion.
const MAX_ODDS: f32 = 2_000.0;
/// Below these odds of all faults together, a belief has no effect on routing.
const NOTABLE_ODDS: f32 = 0.05;
/// The evidence from further customers that makes a suspicion apply to all.
const MIN_SUPPORT_OF_OTHERS: f32 = 1.5;

/// What a fault does to calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FaultKind {
    /// They are not answered.
    Failures,
    /// They are answered, but there is no conversation.
    FalseAnswers,
}

/// A hypothesis about a trunk. With it, an attempt passes a stage with the usual probability times `genuine`, plus
/// `faked`.
struct Fault {
    kind: FaultKind,
    genuine: [f32; STAGE_COUNT],
    faked: [f32; STAGE_COUNT],
}

/// The share of false answers that pass each stage, if callers hear silence or ringback, or if they hear a recording.
const BRIEF_FAKES: [f32; STAGE_COUNT] = [1.0, 0.12, 0.01];
const LONG_FAKES: [f32; STAGE_COUNT] = [1.0, 0.8, 0.1];

const FAULTS: [Fault; 7] = [
    Fault::failing(0.95),
    Fault::failing(0.5),
    Fault::faking(0.15, BRIEF_FAKES),
    Fault::faking(0.45, BRIEF_FAKES),
    Fault::faking(0.95, BRIEF_FAKES),
    Fault::faking(0.6, LONG_FAKES),
    // Dead air: the callee answers, but the parties cannot hear each other.
    Fault { kind: FaultKind::FalseAnswers, genuine: [1.0, 0.15, 0.05], faked: [0.0; STAGE_COUNT] },
];

/// For each fault, how much more likely a result is with it than without.
pub(super) type Evidence = [f32; FAULTS.len()];

impl Fault {
    const fn failing(share: f32) -> Self {
        Self { kind: FaultKind::Failures, genuine: [1.0 - share; STAGE_COUNT], faked: [0.0; STAGE_COUNT] }
    }

    const fn faking(share: f32, durations: [f32; STAGE_COUNT]) -> Self {
        let faked = [share * durations[0], share * durations[1], share * durations[2]];
        Self { kind: FaultKind::FalseAnswers, genuine: [1.0 - share; STAGE_COUNT], faked }
    }

    /// The share of the conversations that it prevents.
    const fn loss(&self) -> f32 {
        1.0 - self.genuine[STAGE_COUNT - 1]
    }

    /// The probability that an attempt passes `stage`.
    fn probability_of_passing(&self, forecast: &Forecast, stage: Stage) -> f32 {
        self.genuine[stage.index()] * forecast.probability_of_passing(stage) + self.faked[stage.index()]
    }

    /// How much more often a call ends up like this one with the fault; `None` unless `stage` has shown that.
    fn rate_of_final_result(&self, forecast: &Forecast, stage: Stage, has_passed: bool) -> Option<f32> {
        if !has_passed {
            return Some(self.rate_of_result(forecast, stage, false));
        }
        // However few were expected, a long call is no sign of a fault.
        (stage == Stage::LongTalk).then(|| self.rate_of_result(forecast, stage, true).min(1.0))
    }

    /// How much more often an attempt passes `stage`, or ends in it, with the fault.
    fn rate_of_result(&self, forecast: &Forecast, stage: Stage, has_passed: bool) -> f32 {
        let faulty = self.probability_of_passing(forecast, stage);
        let usual = forecast.probability_of_passing(stage);
        if has_passed {
            return faulty / usual;
        }
        match stage.previous() {
            Some(previous) => {
                (self.probability_of_passing(forecast, previous) - faulty)
                    / (forecast.probability_of_passing(previous) - usual)
            }
            None => (1.0 - faulty) / (1.0 - usual),
        }
    }
}

/// The evidence of one stage of a trunk's own attempt, if the forecast is right.
pub(super) fn compare_with_forecast(forecast: &Forecast, stage: Stage, has_passed: bool) -> Evidence {
    FAULTS.each_ref().map(|fault| match fault.kind {
        FaultKind::Failures if stage == Stage::Answer => fault.rate_of_result(forecast, stage, has_passed),
        FaultKind::Failures => 1.0,
        FaultKind::FalseAnswers => fault.rate_of_final_result(forecast, stage, has_passed).unwrap_or(1.0),
    })
}

/// A trunk's part in a call whose first trunk was drawn at random.
pub(super) struct TrialArm {
    /// The probability that the draw would choose it.
    pub(super) share: f32,
    pub(super) was_chosen: bool,
    /// The probabilities that the other trunks of the draw are not failing, and are not faking.
    pub(super) others_work: f32,
    pub(super) others_are_honest: f32,
}

/// The evidence of an answered call in a trial.
///
/// Without a fault, a trunk has the same share of the conversations, and of the short calls, as it had of the draw.
/// That holds for any customer and any traffic, so a wrong forecast can only slow a trial down.
pub(super) fn compare_in_trial(forecast: &Forecast, stage: Stage, has_passed: bool, arm: &TrialArm) -> Evidence {
    FAULTS.each_ref().map(|fault| {
        // Next to a trunk that fakes answers, an honest one seems to fail, and the reverse.
        let (rate, weight) = match fault.kind {
            FaultKind::Failures if stage == Stage::Talk && has_passed => {
                (Some(fault.rate_of_result(forecast, stage, true)), arm.others_are_honest.powi(2))
            }
            FaultKind::Failures => (None, 0.0),
            FaultKind::FalseAnswers => (fault.rate_of_final_result(forecast, stage, has_passed), arm.others_work),
        };
        let Some(rate) = rate else { return 1.0 };
        let observed_rate = if arm.was_chosen { rate } else { 1.0 };
        let ratio = observed_rate / (arm.share * rate + 1.0 - arm.share);
        1.0 + weight * (ratio - 1.0)
    })
}

/// Where evidence comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EvidenceSource {
    /// A call of this customer.
    Forecast(CustomerId),
    Trial,
}

/// A trunk's first attempts since a fault became plausible.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(super) struct SuspectCalls {
    /// The attempts.
    pub(super) attempts: f32,
    /// How many were answered.
    pub(super) answered: f32,
    /// How many would have been through another trunk.
    pub(super) expected_answered: f32,
    /// The answered calls whose length is known.
    pub(super) timed: f32,
    /// How many of those have ended within [`super::LONG_TALK_MS`].
    pub(super) short: f32,
    /// How many would have through another trunk.
    pub(super) expected_short: f32,
}

impl SuspectCalls {
    pub(super) fn count(&mut self, forecast: &Forecast, stage: Stage, has_passed: bool) {
        let answer_probability = forecast.probability_of_passing(Stage::Answer);
        if stage == Stage::Answer {
            self.attempts += 1.0;
            self.answered += f32::from(has_passed);
            self.expected_answered += answer_probability;
        } else if stage == Stage::LongTalk || !has_passed {
            self.timed += 1.0;
            self.short += f32::from(!has_passed);
            self.expected_short += 1.0 - forecast.probability_of_passing(Stage::LongTalk) / answer_probability;
        }
    }
}

/// What the beliefs of one or more scopes say together.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct FaultEstimate {
    pub(super) failure_probability: f32,
    pub(super) fake_probability: f32,
    /// The expected share of the conversations that is lost by each kind of fault.
    pub(super) failure_loss: f32,
    pub(super) fake_loss: f32,
}

impl FaultEstimate {
    pub(super) fn probability(&self) -> f32 {
        self.failure_probability + self.fake_probability
    }

    /// Adds the estimate of a narrower scope, which holds if this one has no fault.
    pub(super) fn add_narrower(&mut self, narrower: Self) {
        let weight = 1.0 - self.probability();
        self.failure_probability += weight * narrower.failure_probability;
        self.fake_probability += weight * narrower.fake_probability;
        self.failure_loss += weight * narrower.failure_loss;
        self.fake_loss += weight * narrower.fake_loss;
    }
}

/// The odds of each fault against none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Belief {
    odds: [f32; FAULTS.len()],
    /// Their sum.
    total_odds: f32,
    /// The customer whose call raised the suspicion.
    first_customer: CustomerId,
    /// The factor by which the calls of all others have raised the odds since.
    support_of_others: f32,
    pub(super) demotion: Option<FaultKind>,
    pub(super) calls: SuspectCalls,
}

/// What the narrower scopes make of a result.
#[derive(Clone, Copy, Debug)]
pub(super) struct NarrowerScopes {
    /// How much more likely they make it than a healthy trunk would.
    likelihood: f32,
    /// One of them has gone as far as a forecast can take it.
    has_suspicion: bool,
}

impl NarrowerScopes {
    pub(super) const NONE: Self = Self { likelihood: 1.0, has_suspicion: false };
}

impl Belief {
    pub(super) fn is_notable(&self) -> bool {
        self.total_odds >= NOTABLE_ODDS
    }

    /// Whether it applies to the calls of `customer`. Another customer's bad numbers alone do not move them.
    pub(super) fn concerns(&self, customer: CustomerId) -> bool {
        self.demotion.is_some() || customer == self.first_customer || self.support_of_others >= MIN_SUPPORT_OF_OTHERS
    }

    pub(super) fn estimate(&self) -> FaultEstimate {
        let mut estimate = FaultEstimate::default();
        for (fault, odds) in FAULTS.iter().zip(self.odds) {
            let probability = odds / (1.0 + self.total_odds);
            match fault.kind {
                FaultKind::Failures => {
                    estimate.failure_probability += probability;
                    estimate.failure_loss += probability * fault.loss();
                }
                FaultKind::FalseAnswers => {
                    estimate.fake_probability += probability;
                    estimate.fake_loss += probability * fault.loss();
                }
            }
        }
        estimate
    }

    /// Applies Bayes' rule to what the `narrower` scopes do not explain. Returns the same for the next wider scope.
    pub(super) fn update(
        &mut self,
        evidence: &Evidence,
        source: EvidenceSource,
        narrower: NarrowerScopes,
        min_odds: f32,
    ) -> NarrowerScopes {
        let mut likelihood = narrower.likelihood;
        let mut total_probability = 1.0;
        let was_notable = self.is_notable();
        for (odds, ratio) in self.odds.iter_mut().zip(evidence) {
            *odds = odds.max(min_odds);
            likelihood += *odds * ratio;
            total_probability += *odds;
            let updated = *odds * ratio / narrower.likelihood;
            if source == EvidenceSource::Trial {
                *odds = updated;
            } else if *odds <= MAX_FORECAST_ODDS {
                *odds = updated.min(if narrower.has_suspicion { *odds } else { MAX_FORECAST_ODDS });
            }
        }
        // Scaling all keeps the best explanation ahead of milder ones, which good calls would take long to refute.
        let highest = self.odds.into_iter().fold(0.0, f32::max);
        if highest > MAX_ODDS {
            self.odds = self.odds.map(|odds| odds * MAX_ODDS / highest);
        }
        if let EvidenceSource::Forecast(customer) = source {
            if !was_notable {
                self.first_customer = customer;
                self.support_of_others = 1.0;
            } else if customer != self.first_customer {
                let ratio = (likelihood - narrower.likelihood) / (total_probability - 1.0);
                self.support_of_others = (self.support_of_others * ratio).clamp(1.0, MAX_ODDS);
            }
        }
        self.review();
        NarrowerScopes {
            likelihood: likelihood / total_probability,
            has_suspicion: narrower.has_suspicion || self.total_odds >= MAX_FORECAST_ODDS,
        }
    }

    /// Keeps only this share of the evidence, because the fault may have ended.
    pub(super) fn fade(&mut self, weight: f32) {
        if self.is_notable() {
            let least = MIN_ODDS_BY_SCOPE[0];
            self.odds = self.odds.map(|odds| odds.min(least * (odds / least).powf(weight)));
            self.review();
        }
    }

    fn odds_of(&self, kind: FaultKind) -> f32 {
        FAULTS.iter().zip(self.odds).filter(|(fault, _)| fault.kind == kind).map(|(_, odds)| odds).sum()
    }

    fn review(&mut self) {
        self.total_odds = self.odds.iter().sum();
        if !self.is_notable() {
            self.calls = SuspectCalls::default();
        }
        if self.demotion.is_none() && self.total_odds < DEMOTION_ODDS {
            return;
        }
        let failures = self.odds_of(FaultKind::Failures);
        let fakes = self.odds_of(FaultKind::FalseAnswers);
        if fakes >= DEMOTION_ODDS && fakes > failures {
            self.demotion = Some(FaultKind::FalseAnswers);
        } else if self.demotion == Some(FaultKind::FalseAnswers) && fakes > MAX_FORECAST_ODDS {
            // The demotion goes on.
        } else if failures >= DEMOTION_ODDS || (self.demotion.is_some() && failures > MAX_FORECAST_ODDS) {
            self.demotion = Some(FaultKind::Failures);
        } else {
            self.demotion = None;
        }
    }
}
