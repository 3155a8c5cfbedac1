//! What a call would do through a healthy trunk, learned from the customer, the country and the destination.

use serde::{Deserialize, Serialize};

pub(super) const STAGE_COUNT: usize = 3;
/// The share of a new customer's calls that pass each stage, of those that get to it.
const DEFAULT_PASS_RATES: [f32; STAGE_COUNT] = [0.4, 0.7, 0.75];
/// No result is taken for impossible.
const MIN_PASS_RATE: f32 = 0.03;
const MAX_PASS_RATE: f32 = 0.97;
/// The number of calls that the forecast of a wider scope is worth.
const WIDER_SCOPE_WEIGHT: f32 = 30.0;
/// The number of calls that a trunk's own past is worth at most, because it may have had the fault all along.
const MAX_OWN_WEIGHT: f32 = 10.0;
/// The same for each other trunk.
const MAX_OTHER_WEIGHT: f32 = 100.0;
/// A tally is halved when it has this many calls.
const MAX_TALLY_CALLS: f32 = 400.0;

/// A step on an attempt's way to a conversation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    Answer,
    /// It lasts [`super::TALK_MS`].
    Talk,
    /// It lasts [`super::LONG_TALK_MS`].
    LongTalk,
}

impl Stage {
    pub(super) const ALL: [Self; STAGE_COUNT] = [Self::Answer, Self::Talk, Self::LongTalk];

    pub(super) const fn index(self) -> usize {
        self as usize
    }

    pub(super) const fn previous(self) -> Option<Self> {
        match self {
            Self::Answer => None,
            Self::Talk => Some(Self::Answer),
            Self::LongTalk => Some(Self::Talk),
        }
    }
}

/// For each stage, the share of the calls that pass it, of those that get to it.
pub(super) type PassRates = [f32; STAGE_COUNT];

/// The probability that an attempt passes each stage.
#[derive(Clone, Copy, Debug)]
pub(super) struct Forecast([f32; STAGE_COUNT]);

impl Forecast {
    pub(super) fn new(rates: PassRates) -> Self {
        let mut probability = 1.0;
        Self(rates.map(|rate| {
            probability *= rate.clamp(MIN_PASS_RATE, MAX_PASS_RATE);
            probability
        }))
    }

    pub(super) const fn probability_of_passing(&self, stage: Stage) -> f32 {
        self.0[stage.index()]
    }
}

/// The results of one stage.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Tally {
    calls: f32,
    passed: f32,
    /// How many would have passed at their customers' usual rates.
    usual: f32,
}

impl Tally {
    fn add(&mut self, other: Self, weight: f32) {
        self.calls += weight * other.calls;
        self.passed += weight * other.passed;
        self.usual += weight * other.usual;
    }
}

/// The recent results of some calls.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct StageResults([Tally; STAGE_COUNT]);

impl StageResults {
    /// Counts a result. `usual_rate` is that of the call's customer to all destinations.
    pub(super) fn count(&mut self, stage: Stage, has_passed: bool, usual_rate: f32, weight: f32) {
        let tally = &mut self.0[stage.index()];
        tally.add(Tally { calls: 1.0, passed: has_passed.into(), usual: usual_rate }, weight);
        if tally.calls > MAX_TALLY_CALLS {
            tally.add(*tally, -0.5);
        }
    }

    pub(super) const fn attempts(&self) -> f32 {
        self.0[0].calls
    }

    pub(super) fn fade(&mut self, weight: f32) {
        for tally in &mut self.0 {
            tally.add(*tally, weight - 1.0);
        }
    }

    /// Adds the results of one trunk, as far as it is trusted. Many calls on one trunk do not outweigh the others.
    pub(super) fn add_trunk(&mut self, trunk: &Self, is_own: bool, trust: f32) {
        let max_weight = if is_own { MAX_OWN_WEIGHT } else { MAX_OTHER_WEIGHT };
        for (sum, tally) in self.0.iter_mut().zip(trunk.0) {
            sum.add(tally, trust * max_weight / (max_weight + tally.calls));
        }
    }

    /// The rates of a customer with these results to all destinations.
    pub(super) fn usual_rates(&self) -> PassRates {
        self.refine_rates(DEFAULT_PASS_RATES).map(|rate| rate.max(MIN_PASS_RATE))
    }

    /// Moves the rates of a wider scope towards these results of the same customer.
    pub(super) fn refine_rates(&self, wider: PassRates) -> PassRates {
        Stage::ALL.map(|stage| {
            let tally = self.0[stage.index()];
            (tally.passed + WIDER_SCOPE_WEIGHT * wider[stage.index()]) / (tally.calls + WIDER_SCOPE_WEIGHT)
        })
    }

    /// The same for results of all customers, which are scaled to one with the rates `usual`.
    pub(super) fn refine_rates_for(&self, usual: PassRates, wider: PassRates) -> PassRates {
        Stage::ALL.map(|stage| {
            let tally = self.0[stage.index()];
            if tally.usual <= 0.0 {
                return wider[stage.index()];
            }
            let rate = (usual[stage.index()] * tally.passed / tally.usual).min(1.0);
            (tally.calls * rate + WIDER_SCOPE_WEIGHT * wider[stage.index()]) / (tally.calls + WIDER_SCOPE_WEIGHT)
        })
    }
}
