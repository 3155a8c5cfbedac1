//! The keys that steer calls between vendors: a plan's or route's health rules, and a trunk's volume terms.

use crate::column::fields::FieldReader;
use crate::column::syntax::{BOOLEAN_SYNTAX, PREFIX_LIST_SYNTAX, number, seconds};
use crate::column::table::table;
use crate::digits::Prefix;
use serde::{Deserialize, Serialize};

table! {
    /// What a plan or route requires of its trunks. A route's keys override those of its plan.
    #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct RoutePolicy {
        /// [Demotes](../routing/wholesale.md#route-health) a trunk that fails or fakes answers for a destination.
        health: Option<bool> = BOOLEAN_SYNTAX.optional().unset("on with a limit for ASR, ACD or PDD").since(21),
        /// Demotes a trunk whose ASR is below this percentage.
        min_asr: Option<u32> = number(0..=100).optional().since(21),
        /// Demotes a trunk whose ACD is shorter.
        min_acd_seconds: Option<u32> = seconds(0..=3600).optional().since(21),
        /// Demotes a trunk whose mean PDD is longer.
        max_pdd_seconds: Option<u32> = seconds(1..=300).optional().since(21),
        /// The most attempts for a dialled call. It replaces the node's limit.
        max_attempts: Option<u32> = number(1..=32).optional().since(21),
    }
}

impl RoutePolicy {
    /// A route's policy, completed by that of its `plan`.
    #[must_use]
    pub fn or(self, plan: Self) -> Self {
        Self {
            health: self.health.or(plan.health),
            min_asr: self.min_asr.or(plan.min_asr),
            min_acd_seconds: self.min_acd_seconds.or(plan.min_acd_seconds),
            max_pdd_seconds: self.max_pdd_seconds.or(plan.max_pdd_seconds),
            max_attempts: self.max_attempts.or(plan.max_attempts),
        }
    }

    /// Whether it limits ASR, ACD or PDD.
    #[must_use]
    pub fn has_limits(&self) -> bool {
        self.min_asr.or(self.min_acd_seconds).or(self.max_pdd_seconds).is_some()
    }

    /// Whether trunks are demoted by their health.
    #[must_use]
    pub fn uses_health(&self) -> bool {
        self.health.unwrap_or_else(|| self.has_limits())
    }
}

table! {
    /// The volume terms and manual overrides of a trunk, which apply in every route that lists it.
    #[check(check_steering)]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct Steering {
        /// The trunk goes first while it is behind on these
        /// [minutes per month](../routing/wholesale.md#shares-commitments-and-caps).
        commitment_minutes: Option<u32> = number(1..=2_000_000_000).optional().since(21).provider_only(),
        /// Routes skip the trunk once it has carried these minutes in a month.
        cap_minutes: Option<u32> = number(1..=2_000_000_000).optional().since(21).provider_only(),
        /// Routes skip the trunk once it has carried these minutes in a day.
        daily_cap_minutes: Option<u32> = number(1..=2_000_000_000).optional().since(24).provider_only(),
        /// Whether the commitment also draws calls that cost more than their customer pays.
        commitment_at_loss: bool = BOOLEAN_SYNTAX.or(false).since(24).provider_only(),
        /// Destinations for which the trunk goes first, whatever its cost and health. At most 1,000.
        pinned_prefixes: Vec<Prefix> = PREFIX_LIST_SYNTAX.set().at_most(1_000, "write routes instead").since(21).provider_only(),
        /// Destinations for which routes skip the trunk. At most 1,000.
        blocked_prefixes: Vec<Prefix> =
            PREFIX_LIST_SYNTAX.set().at_most(1_000, "block them in the buy deck").since(21).provider_only(),
    }
}

impl Steering {
    /// Whether the trunk's minutes must be counted.
    #[must_use]
    pub const fn counts_minutes(&self) -> bool {
        self.commitment_minutes.is_some() || self.cap_minutes.is_some() || self.daily_cap_minutes.is_some()
    }

    /// The pinned prefix that covers `number`.
    #[must_use]
    pub fn pin(&self, number: Prefix) -> Option<Prefix> {
        self.pinned_prefixes.iter().copied().find(|prefix| prefix.begins(number))
    }

    /// The blocked prefix that covers `number`. It overrides a pin.
    #[must_use]
    pub fn block(&self, number: Prefix) -> Option<Prefix> {
        self.blocked_prefixes.iter().copied().find(|prefix| prefix.begins(number))
    }
}

fn check_steering(row: &Steering, fields: &FieldReader<'_, '_>) {
    if row.commitment_minutes.zip(row.cap_minutes).is_some_and(|(commitment, cap)| cap < commitment) {
        fields.wrong("cap_minutes", "the cap is below `commitment_minutes`", "raise the cap, or lower the commitment");
    }
    let longest_month_minutes = row.daily_cap_minutes.map(|cap| cap.saturating_mul(31));
    if row.commitment_minutes.zip(longest_month_minutes).is_some_and(|(commitment, most)| most < commitment) {
        let what = "a month of `daily_cap_minutes` is below `commitment_minutes`";
        fields.wrong("daily_cap_minutes", what, "raise the cap, or lower the commitment");
    }
    if let Some(both) = row.pinned_prefixes.iter().find(|prefix| row.blocked_prefixes.contains(prefix)) {
        fields.wrong("blocked_prefixes", &format!("\"{both}\" is both pinned and blocked"), "remove one of them");
    }
}
