//! `[account.fraud]`: an account's fraud limits, and what happens when a limit or a detector triggers.

use super::{Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{AMOUNT_SYNTAX, COUNT_SYNTAX, NAME_SYNTAX, keyword, one_of};
use crate::column::table::{defaults, table, tables};
use crate::column::value::whole;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

words! {
    /// What fraud control does about an incident.
    FraudAction {
        /// Report the incident. This is always done.
        Alert = "alert",
        /// Reject the account's new calls to the incident's destinations, and its other high-risk calls.
        Block = "block",
        /// Reject all new international calls of the account.
        BlockInternational = "block_international",
        /// End the calls that `block` rejects.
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

table! {
    /// The account's settings for [fraud control](../billing/fraud.md).
    #[section(heading = "`[account.fraud]`")]
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Fraud {
        /// What an incident does besides alerting. An account created through the REST API without this key gets
        /// `block` and `hangup`.
        actions: Vec<FraudAction> = keyword().set(),
        /// Factor for all thresholds of the detectors, for accounts with many high-risk calls.
        tolerance: u32 = COUNT_SYNTAX.read_by(|value| whole(value, 1..=100_000)).or(1),
        /// [Detectors](../billing/fraud.md#detectors) that are switched off.
        ignore: Vec<Detector> =
            one_of(&["new_account", "new_destination", "unusual_hours", "sequential", "short_calls"]).set(),
        /// Up to 32 limits per destination group.
        limits: Vec<FraudLimit> = tables("tables").at_most(Fraud::MAX_LIMITS, "use fewer groups").unset("none"),
    }
}

impl Fraud {
    /// The most limits per account. Each call of the account is tested against all of them.
    pub const MAX_LIMITS: usize = 32;
}

impl Default for Fraud {
    fn default() -> Self {
        static DEFAULT_FRAUD_SETTINGS: LazyLock<Fraud> = LazyLock::new(|| defaults(""));
        DEFAULT_FRAUD_SETTINGS.clone()
    }
}

table! {
    /// Exceeding a limit opens an incident. Limits are counted across the cluster. 0 means unlimited, except that
    /// `spend = "0"` allows no spend.
    #[section(heading = "`[[account.fraud.limits]]`")]
    #[check(check_limit)]
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct FraudLimit {
        /// The [destination group](../billing/fraud.md#limits): `all`, `international`, `premium` or a zone.
        group: Name = NAME_SYNTAX.required(),
        /// The sliding window of `calls`, `minutes` and `spend`.
        per: FraudPeriod = keyword().or(FraudPeriod::Hour).always_exported(),
        /// Maximum concurrent answered calls.
        channels: u32 = COUNT_SYNTAX.or(0),
        /// Maximum calls, answered or not.
        calls: u32 = COUNT_SYNTAX.or(0),
        /// Maximum minutes of talk time, including active calls.
        minutes: u32 = COUNT_SYNTAX.or(0),
        /// Maximum spend in the account's currency, including active calls.
        spend: Option<Decimal> = AMOUNT_SYNTAX.optional(),
    }
}

impl FraudLimit {
    /// The group of all numbers.
    pub const GROUP_ALL: &'static str = "all";
    /// The group of the numbers outside the account's country.
    pub const GROUP_INTERNATIONAL: &'static str = "international";
    /// The group of premium-rate and satellite numbers.
    pub const GROUP_PREMIUM: &'static str = "premium";
    /// The groups that need no zone.
    pub const BUILT_IN_GROUPS: &'static [&'static str] =
        &[Self::GROUP_ALL, Self::GROUP_INTERNATIONAL, Self::GROUP_PREMIUM];
}

fn check_limit(row: &FraudLimit, fields: &FieldReader<'_, '_>) {
    if row.channels == 0 && row.calls == 0 && row.minutes == 0 && !fields.has("spend") {
        fields.wrong("group", "the limit limits nothing", "set `channels`, `calls`, `minutes` or `spend`");
    }
}
