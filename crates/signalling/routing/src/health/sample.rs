//! The results of attempts, and their sums.

use primitives::clock::Wall;
use schema::RoutePolicy;
use serde::{Deserialize, Serialize};

/// The fewest attempts from which an ASR is judged.
const MIN_ATTEMPTS_FOR_ASR: f32 = 20.0;
/// The fewest calls from which an ACD or PDD is judged.
const MIN_CALLS_FOR_ACD_PDD: f32 = 10.0;
/// A figure must miss its limit by this many standard errors (95 % confidence).
const CONFIDENCE_Z_SCORE: f32 = 1.64;

/// What has happened to an attempt. An answer is reported at once, because waiting for the hangup would lower the ASR.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttemptOutcome {
    /// The attempt has got its final response, or has timed out.
    Completed {
        /// Whether the response is an answer.
        is_answered: bool,
        /// The time until the ringing, the answer or the timeout.
        pdd_ms: Option<u32>,
    },
    /// An answered call has ended.
    Ended(CallTimes),
}

/// The phases of an answered call, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CallTimes {
    /// From the INVITE to the answer.
    pub answer_ms: u32,
    /// From the first ringing to the answer.
    pub ringing_ms: u32,
    /// From the answer to the hangup.
    pub talk_ms: u32,
}

impl CallTimes {
    /// The phases of a call with these CDR columns.
    #[must_use]
    pub fn of(started: Wall, ringing: Option<Wall>, answered: Wall, duration_ms: u64) -> Self {
        let before_answer = |at: Wall| answered.0.saturating_sub(at.0);
        let [answer_ms, ringing_ms, talk_ms] = [before_answer(started), ringing.map_or(0, before_answer), duration_ms]
            .map(|ms| u32::try_from(ms).unwrap_or(u32::MAX));
        Self { answer_ms, ringing_ms, talk_ms }
    }
}

/// A count of events and the sum of their values. Both fade with time.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct DecayingMean {
    /// The number of events.
    pub count: f32,
    pub(super) sum: f32,
}

impl DecayingMean {
    pub(super) fn of(value: impl Into<f32>) -> Self {
        Self { count: 1.0, sum: value.into() }
    }

    /// The mean value; `None` without events.
    #[must_use]
    pub fn value(self) -> Option<f32> {
        (self.count > 0.0).then(|| self.sum / self.count)
    }

    pub(super) fn add(&mut self, other: Self, factor: f32) {
        *self = Self { count: self.count + other.count * factor, sum: self.sum + other.sum * factor };
    }
}

/// The recent results of a trunk for a destination.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct RecentTrunkResults {
    /// The attempts, and the fraction that was answered.
    pub answers: DecayingMean,
    /// The ended calls, and their seconds.
    pub talk: DecayingMean,
    /// The post-dial delays in seconds.
    pub pdd: DecayingMean,
}

/// A limit of a plan or route that a trunk misses, with the measured figure.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum MissedQualityLimit {
    /// In percent.
    Asr(f32),
    /// In seconds.
    Acd(f32),
    /// In seconds.
    Pdd(f32),
}

impl RecentTrunkResults {
    pub(super) fn of(outcome: AttemptOutcome) -> Self {
        let seconds = |ms: u32| DecayingMean::of(std::time::Duration::from_millis(ms.into()).as_secs_f32());
        match outcome {
            AttemptOutcome::Completed { is_answered, pdd_ms } => Self {
                answers: DecayingMean::of(is_answered),
                pdd: pdd_ms.map(seconds).unwrap_or_default(),
                ..Self::default()
            },
            AttemptOutcome::Ended(call) => Self { talk: seconds(call.talk_ms), ..Self::default() },
        }
    }

    pub(super) fn add(&mut self, other: Self, factor: f32) {
        self.answers.add(other.answers, factor);
        self.talk.add(other.talk, factor);
        self.pdd.add(other.pdd, factor);
    }

    pub(super) fn fade(&mut self, weight: f32) {
        self.add(*self, weight - 1.0);
    }

    pub(super) fn is_sufficient(&self) -> bool {
        self.answers.count >= MIN_ATTEMPTS_FOR_ASR
    }

    /// The limit on ASR or ACD that these calls miss beyond doubt.
    pub(super) fn missed_floor(&self, policy: &RoutePolicy) -> Option<MissedQualityLimit> {
        let (asr, floor) = (self.answers.value().filter(|_| self.is_sufficient())?, limit(policy.min_asr) / 100.0);
        if asr + CONFIDENCE_Z_SCORE * (floor * (1.0 - floor) / self.answers.count).sqrt() < floor {
            return Some(MissedQualityLimit::Asr(asr * 100.0));
        }
        // Short calls end first, so the ACD is too low while many calls are still up.
        let acd = self.talk.value().filter(|_| self.talk.count >= MIN_CALLS_FOR_ACD_PDD.max(self.answers.sum * 0.9))?;
        (acd * (1.0 + CONFIDENCE_Z_SCORE / self.talk.count.sqrt()) < limit(policy.min_acd_seconds))
            .then_some(MissedQualityLimit::Acd(acd))
    }

    pub(super) fn missed_ceiling(&self, policy: &RoutePolicy) -> Option<MissedQualityLimit> {
        policy.max_pdd_seconds.filter(|_| self.pdd.count >= MIN_CALLS_FOR_ACD_PDD)?;
        self.pdd.value().filter(|pdd| *pdd > limit(policy.max_pdd_seconds)).map(MissedQualityLimit::Pdd)
    }
}

fn limit(value: Option<u32>) -> f32 {
    value.and_then(|value| u16::try_from(value).ok()).map_or(0.0, f32::from)
}
