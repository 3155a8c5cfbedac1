//! Decides what is wrong with a trunk, so that the overview can list those trunks first.

use super::rates::{CounterHistory, TrafficStats};
use std::fmt;

/// The number of finished calls, none of them answered, from which a trunk counts as failing.
const FAILING_TRUNK_MIN_CALLS: u64 = 5;

/// What is wrong with a trunk, the worst first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum TrunkIssue {
    /// All its gateways are down.
    Down,
    /// The registration with the carrier fails, for this reason if it is known.
    Unregistered(Option<String>),
    /// None of its recent calls was answered. Holds the most frequent reason if the switch rejected any.
    Failing(Option<String>),
    /// An operator has disabled it, until this time if there is one.
    Disabled(Option<String>),
    /// All its channels are in use.
    Full,
    /// The switch rejected some of its recent calls, most often for this reason.
    Rejected(String),
    /// Some of its gateways are down.
    Degraded,
}

impl TrunkIssue {
    pub(super) fn of(trunk: &api::Trunk, rates: &CounterHistory) -> Option<Self> {
        let down = trunk.gateways.iter().filter(|gateway| gateway.state == "down").count();
        let is_failing = |way: &TrafficStats| way.finished >= FAILING_TRUNK_MIN_CALLS && way.asr == Some(0.0);
        let reason = rates.rejection(&trunk.name);
        if trunk.disabled {
            Some(Self::Disabled(trunk.disabled_until.as_ref().map(|until| format!("until {until}"))))
        } else if down > 0 && down == trunk.gateways.len() {
            Some(Self::Down)
        } else if trunk.registered == Some(false) {
            Some(Self::Unregistered(trunk.nodes.iter().find_map(|share| share.why.clone())))
        } else if trunk.channels_limit.is_some_and(|limit| trunk.channels_used >= limit) {
            Some(Self::Full)
        } else if rates.of(&trunk.name).iter().any(is_failing) {
            Some(Self::Failing(reason))
        } else {
            reason.map(Self::Rejected).or((down > 0).then_some(Self::Degraded))
        }
    }

    /// Whether a fault keeps the trunk from carrying any calls.
    pub(super) const fn is_outage(&self) -> bool {
        matches!(self, Self::Down | Self::Unregistered(_) | Self::Failing(_))
    }
}

/// The first word fits in a terminal of 80 columns.
impl fmt::Display for TrunkIssue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (word, detail) = match self {
            Self::Down => ("down", None),
            Self::Unregistered(why) => ("no reg.", why.as_ref()),
            Self::Failing(reason) => ("failing", reason.as_ref()),
            Self::Disabled(until) => ("disabled", until.as_ref()),
            Self::Full => ("at limit", None),
            Self::Rejected(reason) => ("rejected", Some(reason)),
            Self::Degraded => ("degraded", None),
        };
        f.write_str(word)?;
        detail.map_or(Ok(()), |detail| write!(f, " ({detail})"))
    }
}
