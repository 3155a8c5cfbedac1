//! What routing and operators learn about a trunk that is not simply healthy.

use super::LONG_TALK_MS;
use super::belief::{FaultEstimate, FaultKind, SuspectCalls};
use super::sample::MissedQualityLimit;
use std::fmt;

/// A trunk is healthy while it is expected to deliver this share of the conversations.
const MIN_HEALTHY_DELIVERY: f32 = 0.94;
const FAKE_PENALTY_EXPONENT: i32 = 2;

/// Where a trunk has a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FaultScope {
    /// In all destinations.
    Everywhere,
    /// In the country of the call.
    Country,
    /// In the destination that the rate deck names or prices.
    Destination,
}

/// How routing treats a trunk.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum HealthState {
    /// Some of its calls go to other trunks, for a comparison.
    Compared,
    /// It is tried last, because a comparison has shown a fault.
    Demoted(FaultKind),
    /// It is tried last, because it misses a limit of the plan or route.
    MissesLimit(MissedQualityLimit),
}

/// What is wrong with a trunk for a destination.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct HealthVerdict {
    /// The consequence.
    pub state: HealthState,
    /// The conversations that it is expected to deliver, as a share of those of a healthy trunk.
    pub delivery: f32,
    /// The probability that it has a fault, from 0 to 1.
    pub fault_probability: f32,
    /// The share of its calls that it is expected to answer falsely.
    pub(super) fakes: f32,
    scope: FaultScope,
    calls: SuspectCalls,
}

impl HealthVerdict {
    pub(super) fn from_estimate(
        estimate: FaultEstimate,
        demotion: Option<FaultKind>,
        scope: FaultScope,
        calls: SuspectCalls,
    ) -> Option<Self> {
        let delivery = 1.0 - estimate.failure_loss - estimate.fake_loss;
        let state = match demotion {
            Some(kind) => HealthState::Demoted(kind),
            None if delivery < MIN_HEALTHY_DELIVERY => HealthState::Compared,
            None => return None,
        };
        Some(Self {
            state,
            delivery,
            fault_probability: estimate.probability(),
            fakes: estimate.fake_loss,
            scope,
            calls,
        })
    }

    pub(super) fn from_limit(limit: MissedQualityLimit) -> Self {
        Self {
            state: HealthState::MissesLimit(limit),
            delivery: 1.0,
            fault_probability: 0.0,
            fakes: 0.0,
            scope: FaultScope::Destination,
            calls: SuspectCalls::default(),
        }
    }

    /// What its calls are worth. A false answer loses the conversation, and is also charged for.
    pub(super) fn worth(&self) -> f32 {
        self.delivery * (1.0 - self.fakes).powi(FAKE_PENALTY_EXPONENT)
    }

    /// Whether the trunk is tried last.
    #[must_use]
    pub const fn is_demoted(&self) -> bool {
        !matches!(self.state, HealthState::Compared)
    }

    /// The value in the API and in metrics.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self.state {
            HealthState::Compared => "compared",
            HealthState::Demoted(FaultKind::Failures) => "failing",
            HealthState::Demoted(FaultKind::FalseAnswers) => "false_answers",
            HealthState::MissesLimit(_) => "misses_limit",
        }
    }
}

impl fmt::Display for HealthVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let consequence = match self.state {
            HealthState::MissesLimit(MissedQualityLimit::Asr(asr)) => {
                return write!(f, "tried last: its ASR of {asr:.0} % is below `min_asr`");
            }
            HealthState::MissesLimit(MissedQualityLimit::Acd(acd)) => {
                return write!(f, "tried last: its ACD of {acd:.0} s is below `min_acd_seconds`");
            }
            HealthState::MissesLimit(MissedQualityLimit::Pdd(pdd)) => {
                return write!(f, "tried last: its PDD of {pdd:.1} s is above `max_pdd_seconds`");
            }
            HealthState::Compared => "some of its calls go to other trunks for comparison: it may have a fault",
            HealthState::Demoted(FaultKind::Failures) => "tried last: it fails calls that other trunks complete",
            HealthState::Demoted(FaultKind::FalseAnswers) => "tried last: it gives false answers",
        };
        let scope = match self.scope {
            FaultScope::Everywhere => "all destinations",
            FaultScope::Country => "this country",
            FaultScope::Destination => "this destination",
        };
        let SuspectCalls { attempts, answered, expected_answered, timed, short, expected_short } = self.calls;
        let probability = (100.0 * self.fault_probability).min(99.9);
        let delivery = 100.0 * self.delivery;
        write!(
            f,
            "{consequence} ({probability:.1} % likely), and delivers an estimated {delivery:.0} % of the usual conversations"
        )?;
        if attempts > 0.0 {
            write!(
                f,
                "; {answered:.0} of {attempts:.0} first attempts to {scope} were answered (usual: {expected_answered:.0})"
            )?;
        }
        if timed > 0.0 {
            let seconds = LONG_TALK_MS / 1000;
            write!(
                f,
                "; {short:.0} of {timed:.0} calls to {scope} ended within {seconds} s (usual: {expected_short:.0})"
            )?;
        }
        Ok(())
    }
}
