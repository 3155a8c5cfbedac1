//! `[[plan]]` and `[[plan.route]]`: routing by prefix.

use super::{Name, words};
use crate::digits::Prefix;
use crate::hours::Hours;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

words! {
    /// How the trunks of a route are ordered.
    Order {
        /// By `priority`, with ties resolved by `weight`.
        Priority = "priority",
        /// Cheapest first (LCR).
        Cost = "cost",
        /// Best measured quality first.
        Quality = "quality",
        /// In random order, weighted by `weight`.
        Weight = "weight",
    }
}

/// A routing plan's header; its routes are separate rows.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PlanHead {
    /// The name, unique among plans.
    pub name: Name,
    /// The provider's own identifier for this row.
    #[serde(default)]
    pub external_id: Option<Name>,
    /// How the trunks of a route are ordered.
    pub order: Order,
    /// Minimum margin per minute; a route that earns less is dropped. `None` disables the check.
    pub margin: Option<Decimal>,
    /// Minimum margin as a percentage of the sell price. Mutually exclusive with `margin`.
    #[serde(default)]
    pub margin_percent: Option<Decimal>,
    /// The duration of a short call that must also earn the margin; `None` checks only the standard call.
    #[serde(default)]
    pub short_call_seconds: Option<u32>,
}

/// The trunks for one prefix of a plan. Its key is plan, prefix, hours and origin.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Route {
    /// The plan that the route belongs to.
    pub plan: Name,
    /// The destination prefix; empty is the default route.
    pub prefix: Prefix,
    /// The trunks to try; shared between routes with the same list.
    pub trunks: Arc<[RouteTrunk]>,
    /// When the route is open; `None` is always.
    pub hours: Option<Hours>,
    /// The zone of the callers that the route is for; `None` is every other caller.
    #[serde(default)]
    pub origin: Option<Name>,
}

/// One trunk of a route.
#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub struct RouteTrunk {
    /// The trunk's name.
    pub trunk: Name,
    /// The priority; lower is tried first. Defaults to the 1-based position in the list.
    pub priority: Option<u16>,
    /// The share of calls among trunks of equal priority.
    pub weight: u16,
    /// Whether a call may go back to the trunk that it came from.
    pub hairpin: bool,
}

impl RouteTrunk {
    /// The default weight.
    pub const DEFAULT_WEIGHT: u16 = 100;
}
