//! `[account.fraud]`: an account's fraud limits, and what happens when a limit or a detector triggers.

use super::{Name, words};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

words! {
    /// What fraud control does about an incident.
    FraudAction {
        /// Report the incident. This is always done.
        Alert = "alert",
        /// Reject the account's new calls to the incident's destinations.
        Block = "block",
        /// Reject all new international calls of the account.
        BlockInternational = "block_international",
        /// End the account's calls to the incident's destinations.
        Hangup = "hangup",
    }
}

words! {
    /// A pattern in an account's high-risk calls. If several match, the first is reported.
    Detector {
        /// Many different numbers in a narrow range.
        Sequential = "sequential",
        /// Many short calls to premium numbers.
        ShortCalls = "short_calls",
        /// More than the absolute thresholds, while the account has no history.
        NewAccount = "new_account",
        /// Much traffic to destinations that are not in the account's history.
        NewDestination = "new_destination",
        /// Much more traffic than the account's history has at this hour.
        UnusualHours = "unusual_hours",
    }
}

words! {
    /// The sliding window of a fraud limit.
    FraudPeriod {
        /// The last 60 minutes.
        Hour = "hour",
        /// The last 24 hours.
        Day = "day",
    }
}

/// An account's fraud control settings.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Fraud {
    /// The actions for each new incident, besides the alert.
    pub actions: Vec<FraudAction>,
    /// The factor for all thresholds of the detectors.
    pub tolerance: u32,
    /// The detectors that are switched off.
    pub ignore: Vec<Detector>,
    /// The limits per destination group.
    pub limits: Vec<FraudLimit>,
}

impl Fraud {
    /// The most limits per account. Each call of the account is tested against all of them.
    pub const MOST_LIMITS: usize = 32;
}

impl Default for Fraud {
    fn default() -> Self {
        Self { actions: Vec::new(), tolerance: 1, ignore: Vec::new(), limits: Vec::new() }
    }
}

/// Cluster-wide limits on an account's calls to one destination group. 0 is unlimited.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct FraudLimit {
    /// A built-in destination group, or a zone.
    pub group: Name,
    /// The window of `calls`, `minutes` and `spend`.
    pub per: FraudPeriod,
    /// Concurrent answered calls.
    pub channels: u32,
    /// Calls placed, answered or not.
    pub calls: u32,
    /// Minutes of talk time.
    pub minutes: u32,
    /// Spend in the account's currency; `None` is unlimited.
    pub spend: Option<Decimal>,
}

impl FraudLimit {
    /// The group of all numbers.
    pub const ALL: &'static str = "all";
    /// The group of the numbers outside the account's country.
    pub const INTERNATIONAL: &'static str = "international";
    /// The group of premium-rate and satellite numbers.
    pub const PREMIUM: &'static str = "premium";
    /// The groups that need no zone.
    pub const BUILT_IN: &'static [&'static str] = &[Self::ALL, Self::INTERNATIONAL, Self::PREMIUM];
}
