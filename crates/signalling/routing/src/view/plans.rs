//! A routing plan indexed for lookups. Each prefix maps to one of a few distinct trunk lists.

use crate::index::PrefixIndex;
use rust_decimal::Decimal;
use rustc_hash::FxHashMap;
use schema::RoutePolicy;
use schema::digits::Prefix;
use schema::tables::{PlanRows, RouteVariant};
use schema::{Name, Order, PlanHead};
use std::sync::Arc;

/// The minimum profit on a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MinimumMargin {
    /// An amount per minute, in the sell currency.
    Amount(Decimal),
    /// As a percentage of the sell price.
    Percent(Decimal),
}

impl MinimumMargin {
    fn of(plan: &PlanHead) -> Option<Self> {
        plan.margin.map(Self::Amount).or(plan.margin_percent.map(Self::Percent))
    }

    /// Whether a call of this duration with this sell price and profit meets the margin.
    pub(crate) fn allows(self, sold: Decimal, profit: Decimal, duration_ms: u64) -> bool {
        match self {
            Self::Amount(least) => {
                profit.saturating_mul(Decimal::from(60)) >= least.saturating_mul(Decimal::from(duration_ms / 1000))
            }
            Self::Percent(least) => profit.saturating_mul(Decimal::ONE_HUNDRED) >= sold.saturating_mul(least),
        }
    }
}

/// The index of one plan.
#[derive(Debug)]
pub(crate) struct PlanIndex {
    pub(crate) name: Name,
    pub(crate) order: Order,
    policy: RoutePolicy,
    /// Whether some route is ordered by quality, and whether some route uses health.
    pub(crate) has_quality: bool,
    pub(crate) has_health: bool,
    pub(crate) margin: Option<MinimumMargin>,
    /// The duration in milliseconds of a short call that must also earn the margin.
    pub(crate) short_call_ms: Option<u64>,
    index: PrefixIndex,
    lists: Vec<Arc<[RouteVariant]>>,
}

impl PlanIndex {
    pub(crate) fn build(rows: &PlanRows) -> Self {
        let mut lists: Vec<Arc<[RouteVariant]>> = Vec::new();
        let mut places: FxHashMap<*const RouteVariant, u32> = FxHashMap::default();
        let entries = rows.routes().iter().map(|(prefix, openings)| {
            let place = *places.entry(openings.as_ptr()).or_insert_with(|| {
                lists.push(openings.clone());
                u32::try_from(lists.len() - 1).unwrap_or(u32::MAX)
            });
            (*prefix, place)
        });
        let index = PrefixIndex::build(entries);
        let head = rows.head();
        let short_call_ms = head.short_call_seconds.map(|seconds| u64::from(seconds) * 1000);
        let (policy, routes) =
            (head.policy.as_deref().copied().unwrap_or_default(), || lists.iter().flat_map(|list| list.iter()));
        let has_quality = head.order == Order::Quality || routes().any(|route| route.order == Some(Order::Quality));
        let has_health = policy.uses_health() || routes().flat_map(|route| &route.policy).any(|it| it.uses_health());
        Self {
            name: head.name.clone(),
            order: head.order,
            policy,
            has_quality,
            has_health,
            margin: MinimumMargin::of(head),
            short_call_ms,
            index,
            lists,
        }
    }

    /// The policy that applies to one of the plan's routes.
    pub(crate) fn policy_of(&self, route: &RouteVariant) -> RoutePolicy {
        route.policy.as_ref().map_or(self.policy, |own| own.or(self.policy))
    }

    /// The trunks of all routes, possibly with duplicates.
    pub(crate) fn trunks(&self) -> impl Iterator<Item = &Name> {
        let openings = self.lists.iter().flat_map(|openings| openings.iter());
        openings.flat_map(|opening| opening.trunks.iter()).map(|item| &item.trunk)
    }

    /// The matching prefixes of `number`, longest first, each with its trunk lists by opening hours.
    pub(crate) fn matches(&self, number: Prefix) -> impl Iterator<Item = (Prefix, &[RouteVariant])> {
        self.index.matches(number).map(|(prefix, place)| (prefix, &*self.lists[place as usize]))
    }
}
