//! The effect of new rates and routes: old and new prices, and losses on the routes that calls take.

use api::{RateChange, RateQualifiers, show_time};
use primitives::clock::Wall;
use rating::{CdrPrices, TYPICAL_CALL_MS};
use routing::plan::{PricingWarning, RateDeckChangeImpact, SameDeckAndPlanCustomers};
use routing::{Attempt, IndexRebuildScope, Query, View};
use schema::{Change, Name, Order, Prefix, Price, Row, Trunk};
use sell_decks::{Decimal, PriceTerms};
use std::collections::BTreeSet;

/// The most price changes, and groups of customers, that are listed.
const MAX_LISTED_FORECAST_ITEMS: usize = 20;
/// The most rate lookups for an import, which take a few seconds.
pub(crate) const MAX_IMPORT_RATE_LOOKUPS: usize = 5_000_000;
/// The same for other changes.
pub(crate) const MAX_QUICK_FORECAST_RATE_LOOKUPS: usize = 20_000;
/// The most prefixes of a sell deck that are routed when anything but rates has changed.
const MAX_FORECAST_SAMPLED_PREFIXES: usize = 200;
/// The most calls that are routed for all customers together, which takes about a second.
const MAX_FORECAST_ROUTED_CALLS: usize = 200_000;
/// The same when the change must not be delayed.
const MAX_QUICK_FORECAST_ROUTED_CALLS: usize = 2_000;
/// How many calls are routed per prefix if trunks share the calls at random.
const RANDOM_ROUTING_DRAWS_PER_PREFIX: usize = 16;

/// The tables before and after a change, with the same trunks in service.
type ViewsBeforeAndAfter<'v> = [&'v View; 2];

/// A deck before and after a change.
pub(crate) struct DeckChangeForecast<'v> {
    before: &'v View,
    after: &'v View,
    deck: &'v str,
    /// When all new rates are in effect.
    then: Wall,
    /// The prefixes whose rates differ, in order.
    prefixes: Vec<Prefix>,
}

impl<'v> DeckChangeForecast<'v> {
    pub(crate) fn new(before: &'v View, after: &'v View, deck: &'v str, then: Wall) -> Self {
        let mut prefixes = BTreeSet::new();
        if let Some((was, is)) = before.deck(deck).zip(after.deck(deck)) {
            is.codes_changed_since(was, |prefix| {
                prefixes.insert(prefix);
            });
        }
        Self { before, after, deck, then, prefixes: Vec::from_iter(prefixes) }
    }

    /// The customers who are sold below cost, on every trunk or on the first.
    ///
    /// With `is_thorough`, a hundred times more calls are routed, and a last line says so if they are still a sample.
    pub(crate) fn losses(&self, repricing: &RateDeckChangeImpact, is_thorough: bool) -> Vec<PricingWarning> {
        let prefixes = |group: &SameDeckAndPlanCustomers, most: usize| {
            let longer = self.longer_prefixes(group, most);
            let all = self.prefixes.len() + longer.len();
            (self.prefixes.iter().chain(&longer).step_by(all.div_ceil(most).max(1)).copied().collect(), all)
        };
        let routed = routed_losses([self.before, self.after], self.then, &repricing.buyers, is_thorough, prefixes);
        [repricing.losses.clone(), routed].concat()
    }

    /// The first changes of rates without qualifiers.
    pub(crate) fn price_changes(&self) -> Vec<RateChange> {
        let terms = |price: Price| crate::changes::rate_terms::terms(PriceTerms::of(&price));
        let change = |&prefix: &Prefix| {
            let [old, new] = [self.before, self.after].map(|view| view.deck(self.deck)?.price(prefix, self.then));
            let [was, is] = [old, new].map(|price| price.filter(|price| !price.closed));
            let cost = |price: Price| PriceTerms::of(&price);
            let kind = match (was.map(cost), is.map(cost)) {
                (was, is) if was == is => return None,
                (None, _) => "new",
                (_, None) => "closed",
                (was, is) if sell_decks::is_increase(was, is) => "increase",
                _ => "decrease",
            };
            Some(RateChange {
                prefix: prefix.to_string(),
                destination: new.or(old)?.destination.to_string(),
                qualifiers: RateQualifiers::default(),
                change: kind.to_owned(),
                effective: show_time(new.and_then(|price| price.from).unwrap_or_default().max(api::now())),
                previous: was.map(terms),
                price: is.map(terms),
                listed: new.is_some_and(|price| price.prefix == prefix),
                merged_into: None,
            })
        };
        self.prefixes.iter().filter_map(change).take(MAX_LISTED_FORECAST_ITEMS).collect()
    }

    /// Up to `most` prefixes below the changed ones that have a sell rate or a route of their own.
    fn longer_prefixes(&self, group: &SameDeckAndPlanCustomers, most: usize) -> BTreeSet<Prefix> {
        let tables = self.after.tables();
        let decks = tables.deck_chain(&group.deck).map_or_else(Vec::new, |chain| chain.decks().to_vec());
        let longer = self.prefixes.iter().take(most).flat_map(|&prefix| {
            let routes =
                tables.plans().get(&group.plan).into_iter().flat_map(move |plan| plan.routes().range(prefix..));
            let routed = routes.map(|(longer, _)| *longer).take_while(move |longer| prefix.begins(*longer));
            decks.iter().flat_map(move |deck| deck.codes_below(prefix)).chain(routed)
        });
        longer.take(most).filter(|prefix| self.prefixes.binary_search(prefix).is_err()).collect()
    }
}

/// The losses on the first trunk of customers who are new, or whose plan, carriers or decks have changed.
pub(crate) fn rerouted(
    before: &View,
    after: &View,
    groups: &[SameDeckAndPlanCustomers],
    now: Wall,
) -> Vec<PricingWarning> {
    let prefixes = |group: &SameDeckAndPlanCustomers, most: usize| {
        (Vec::from_iter(group.sample(after, most.min(MAX_FORECAST_SAMPLED_PREFIXES))), 0)
    };
    routed_losses([before, after], now, groups, false, prefixes)
}

/// The customers whose calls lose more than before on the trunk that is tried first, although another trunk would not
/// lose. `prefixes` returns a sample of about the given size, and the number of prefixes that it stands for.
///
/// A change outlasts an outage, so calls are routed both with and without the trunks that are disabled.
fn routed_losses(
    [before, after]: ViewsBeforeAndAfter<'_>,
    at: Wall,
    groups: &[SameDeckAndPlanCustomers],
    is_thorough: bool,
    prefixes: impl Fn(&SameDeckAndPlanCustomers, usize) -> (Vec<Prefix>, usize),
) -> Vec<PricingWarning> {
    if groups.is_empty() {
        return Vec::new();
    }
    let enabled = [before, after].map(|view| with_all_trunks(view, at));
    let mut scenarios = vec![[enabled[0].as_ref().unwrap_or(before), enabled[1].as_ref().unwrap_or(after)]];
    scenarios.extend(enabled[1].is_some().then_some([before, after]));
    let budget = if is_thorough { MAX_FORECAST_ROUTED_CALLS } else { MAX_QUICK_FORECAST_ROUTED_CALLS };
    let (calls, mut coverage) = (budget / groups.len() / scenarios.len(), None);
    let plans: BTreeSet<&Name> = groups.iter().map(|group| &group.plan).collect();
    let shared: BTreeSet<&Name> = plans.into_iter().filter(|plan| shares_calls(after, plan)).collect();
    let describe = |group: &SameDeckAndPlanCustomers| {
        let draws = if shared.contains(&group.plan) { RANDOM_ROUTING_DRAWS_PER_PREFIX } else { 1 };
        let (sample, all) = prefixes(group, (calls / draws).max(1));
        if is_thorough && sample.len() < all {
            coverage = Some(format!("only {} of {all} prefixes were routed: more may lose money", sample.len()));
        }
        let mut losses = sample.into_iter().filter_map(|prefix| {
            (0..draws as u64).find_map(|draw| loss(&scenarios, group, prefix, at, primitives::splitmix::mix(draw)))
        });
        let (first, further) = (losses.next()?, losses.count());
        let further = if further == 0 { String::new() } else { format!("; further prefixes: {further}") };
        Some(format!("{}: {first}{further}", group.who()))
    };
    let lines: Vec<String> = groups.iter().take(budget).filter_map(describe).take(MAX_LISTED_FORECAST_ITEMS).collect();
    lines.into_iter().chain(coverage).map(PricingWarning::from).collect()
}

/// Whether the first trunk of a plan's routes may differ from call to call.
fn shares_calls(view: &View, plan: &Name) -> bool {
    view.tables().plans().get(plan).is_some_and(|plan| {
        let routes =
            plan.routes().iter().take(MAX_QUICK_FORECAST_ROUTED_CALLS).flat_map(|(_, openings)| openings.iter());
        plan.head().order == Order::Weight
            || routes.flat_map(|route| route.trunks.iter()).any(|item| item.priority.is_some())
    })
}

/// The loss of one call in any scenario. The first scenario has all trunks in service.
fn loss(
    scenarios: &[ViewsBeforeAndAfter<'_>],
    group: &SameDeckAndPlanCustomers,
    prefix: Prefix,
    at: Wall,
    seed: u64,
) -> Option<String> {
    let called = format!("+{:0<11}", prefix.to_string());
    // The first attempts of the call, with their bills.
    let route = |view: &View, most: usize| -> Option<Vec<(String, CdrPrices)>> {
        let origin = group.caller(view)?;
        let query = Query { origin, called: &called, caller: "", at, seed, explain: false, quality: None };
        let (plan, account) = (view.plan(&query).ok()?, origin.account()?);
        let bill = |attempt: &Attempt| CdrPrices::of(view.deal(&attempt.sale(account, at)).as_ref(), TYPICAL_CALL_MS);
        Some(plan.attempts.iter().take(most).map(|attempt| (attempt.target.to_string(), bill(attempt))).collect())
    };
    scenarios.iter().find_map(|&[before, after]| {
        raft_store::give_way();
        let (target, CdrPrices { profit, sell_amount, currency, .. }) = route(after, 1)?.pop()?;
        let profit = profit.filter(|profit| *profit < Decimal::ZERO)?;
        let earlier = route(before, 1).and_then(|bills| bills.first()?.1.profit);
        let is_avoidable =
            route(scenarios[0][1], usize::MAX)?.iter().any(|(_, bill)| bill.profit >= Some(Decimal::ZERO));
        let (sold, currency) = (sell_amount?, currency?);
        (is_avoidable && earlier.is_none_or(|earlier| profit < earlier)).then(|| {
            let (cost, sold) = ((sold - profit).normalize(), sold.normalize());
            format!(
                "calls to {prefix} go to {target} first, where three minutes cost {cost} {currency} \
                 and are sold for {sold}"
            )
        })
    })
}

/// A view in which every trunk is in service at `then`; `None` if that is already so.
fn with_all_trunks(view: &View, then: Wall) -> Option<View> {
    let disabled = view.trunks().filter(|trunk| trunk.is_disabled(then));
    let put =
        disabled.map(|trunk| Row::Trunk(Trunk { disabled: false, disabled_until: None, ..Trunk::clone(trunk) }.into()));
    let change = Some(Change { put: put.collect(), delete: Vec::new() }).filter(|change| !change.is_empty())?;
    let mut tables = view.tables().clone();
    tables.apply_unchecked(&change);
    Some(View::rebuild(view, &tables, &IndexRebuildScope::by(&change), view.revision))
}
