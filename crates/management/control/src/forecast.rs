//! The effect of new rates: old and new prices, and losses on the routes that calls take.

use api::{RateChange, RateQualifiers, RateTerms, show_time};
use primitives::clock::Wall;
use rating::{Bill, USUAL_MS};
use routing::{Attempt, Origin, Query, Touched, View};
use schema::{Change, Name, Order, Prefix, Price, Row, Trunk};
use sell_decks::Decimal;
use std::collections::{BTreeMap, BTreeSet};

/// The most price changes, and groups of customers, that are listed.
const LISTED: usize = 20;
/// The most accounts that are named per group.
const NAMED: usize = 5;
/// The most calls that are routed for all customers together, which takes about a second.
const ROUTED: usize = 200_000;
/// The same when the change must not be delayed.
const SAMPLED: usize = 2_000;
/// How many calls are routed per prefix if trunks share the calls at random.
const DRAWS: usize = 16;

/// Customers with the same plan and sell deck.
struct Group<'v> {
    /// One of their trunks or users.
    origin: Origin<'v>,
    plan: &'v Name,
    deck: &'v Name,
    accounts: BTreeSet<&'v str>,
}

/// The tables before and after a change, with the same trunks in service.
type Scenario<'v> = [&'v View; 2];

/// A deck before and after a change.
pub(crate) struct Forecast<'v> {
    before: &'v View,
    after: &'v View,
    deck: &'v str,
    /// When all new rates are in effect.
    then: Wall,
    /// The prefixes whose rates differ, in order.
    prefixes: Vec<Prefix>,
}

impl<'v> Forecast<'v> {
    pub(crate) fn new(before: &'v View, after: &'v View, deck: &'v str, then: Wall) -> Self {
        let mut prefixes = BTreeSet::new();
        if let Some((was, is)) = before.deck(deck).zip(after.deck(deck)) {
            is.codes_changed_since(was, |prefix| {
                prefixes.insert(prefix);
            });
        }
        Self { before, after, deck, then, prefixes: Vec::from_iter(prefixes) }
    }

    /// The customers who are sold below cost, on every trunk or on the first. Many changed prefixes are left to samples.
    pub(crate) fn quick_losses(&self) -> Vec<String> {
        let is_small = self.prefixes.len() <= SAMPLED;
        let notes =
            if is_small { routing::plan::repriced(self.before, self.after, self.deck, self.then) } else { Vec::new() };
        self.losses(&notes, false)
    }

    /// The losses among the `notes` of `routing::plan::repriced`, and those on the trunks that are tried first.
    pub(crate) fn losses(&self, notes: &[String], is_thorough: bool) -> Vec<String> {
        // The other note counts the changed prefixes.
        let always = notes.iter().filter(|line| !line.starts_with("codes ")).cloned();
        always.chain(self.routed_losses(is_thorough)).collect()
    }

    /// The first changes of rates without qualifiers.
    pub(crate) fn price_changes(&self) -> Vec<RateChange> {
        let terms = |price: Price| RateTerms {
            rate: price.rate.to_string(),
            first_rate: price.first_rate.map(|rate| rate.to_string()),
            connect_fee: price.connect_fee.to_string(),
            increment: format!("{}/{}", price.initial, price.next),
        };
        let change = |&prefix: &Prefix| {
            let [old, new] = [self.before, self.after].map(|view| view.deck(self.deck)?.price(prefix, self.then));
            let [was, is] = [old, new].map(|price| price.filter(|price| !price.closed));
            let cost = |price: Price| (price.rate, price.connect_fee, price.first_rate, price.initial, price.next);
            let kind = match (was.map(cost), is.map(cost)) {
                (was, is) if was == is => return None,
                (None, _) => "new",
                (_, None) => "closed",
                (was, is) if is > was => "increase",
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
        self.prefixes.iter().filter_map(change).take(LISTED).collect()
    }

    /// The customers whose calls lose more than before on the trunk that is tried first, although another trunk would
    /// not lose. `routing::plan::repriced` reports the prefixes that lose on every trunk.
    ///
    /// Rates outlast an outage, so calls are routed both with and without the trunks that are disabled. Many prefixes
    /// are sampled. With `is_thorough`, the sample is a hundred times larger, and a last line states its size.
    fn routed_losses(&self, is_thorough: bool) -> Vec<String> {
        let groups = self.customers();
        let enabled = [self.before, self.after].map(|view| with_all_trunks(view, self.then));
        let mut scenarios =
            vec![[enabled[0].as_ref().unwrap_or(self.before), enabled[1].as_ref().unwrap_or(self.after)]];
        scenarios.extend(enabled[1].is_some().then_some([self.before, self.after]));
        let budget = if is_thorough { ROUTED } else { SAMPLED };
        let calls = budget / groups.len().max(1) / scenarios.len();
        let mut coverage = None;
        let describe = |group: &Group<'_>| {
            let (accounts, longer) = (&group.accounts, self.longer_prefixes(group, calls));
            let draws = if self.shares_calls(group.plan) { DRAWS } else { 1 };
            let all = self.prefixes.len() + longer.len();
            let step = (all * draws).div_ceil(calls.max(1)).max(1);
            if is_thorough && step > 1 {
                coverage = Some((all.div_ceil(step), all));
            }
            let sample = self.prefixes.iter().chain(&longer).step_by(step);
            let mut losses = sample.filter_map(|prefix| {
                (0..draws as u64)
                    .find_map(|draw| self.loss(&scenarios, group.origin, *prefix, primitives::splitmix::mix(draw)))
            });
            let (first, further) = (losses.next()?, losses.count());
            let mut who = accounts.iter().take(NAMED).copied().collect::<Vec<_>>().join(", ");
            if accounts.len() > NAMED {
                who = format!("{who} and {} more", accounts.len() - NAMED);
            }
            let noun = if accounts.len() == 1 { "account" } else { "accounts" };
            let further = if further == 0 { String::new() } else { format!("; further prefixes: {further}") };
            Some(format!("{noun} {who}: {first}{further}"))
        };
        let mut lines: Vec<String> = groups.iter().filter_map(describe).take(LISTED).collect();
        lines.extend(
            coverage.map(|(checked, all)| format!("only {checked} of {all} prefixes were routed: more may lose money")),
        );
        lines
    }

    /// Up to `most` prefixes below the changed ones that have a sell rate or a route of their own.
    fn longer_prefixes(&self, group: &Group<'_>, most: usize) -> BTreeSet<Prefix> {
        let tables = self.after.tables();
        let decks = tables.deck_chain(group.deck).map_or_else(Vec::new, |chain| chain.decks().to_vec());
        let longer = self.prefixes.iter().take(most).flat_map(|&prefix| {
            let routes = tables.plans().get(group.plan).into_iter().flat_map(move |plan| plan.routes().range(prefix..));
            let routed = routes.map(|(longer, _)| *longer).take_while(move |longer| prefix.begins(*longer));
            decks.iter().flat_map(move |deck| deck.codes_below(prefix)).chain(routed)
        });
        longer.take(most).filter(|prefix| self.prefixes.binary_search(prefix).is_err()).collect()
    }

    /// Whether the first trunk of a plan's routes may differ from call to call.
    fn shares_calls(&self, plan: &Name) -> bool {
        self.after.tables().plans().get(plan).is_some_and(|plan| {
            let routes = plan.routes().iter().take(SAMPLED).flat_map(|(_, openings)| openings.iter());
            plan.head().order == Order::Weight
                || routes.flat_map(|route| route.trunks.iter()).any(|item| item.priority.is_some())
        })
    }

    fn customers(&self) -> Vec<Group<'v>> {
        let view = self.after;
        let trunks = view
            .trunks()
            .filter_map(|it| Some((Origin::Trunk(it), it.ingress.as_ref()?.plan.as_ref()?, it.sell_deck())));
        let users = view.tables().users().values().filter_map(|it| {
            let plan = it.plan.as_ref().or(view.account(it.account.as_deref()?)?.plan.as_ref())?;
            Some((Origin::User(it), plan, None))
        });
        let mut groups = BTreeMap::<(&Name, &Name), Group<'v>>::new();
        for (origin, plan, deck) in trunks.chain(users) {
            // A suspended account cannot stand for its group, because its calls are rejected.
            let Some(account) = origin.account().and_then(|name| view.account(name)).filter(|it| !it.suspended) else {
                continue;
            };
            if let Some(deck) = deck.or(account.sell_deck.as_ref()) {
                let group = Group { origin, plan, deck, accounts: BTreeSet::new() };
                groups.entry((plan, deck)).or_insert(group).accounts.insert(&*account.name);
            }
        }
        groups.into_values().collect()
    }

    /// The loss of one call in any scenario. The first scenario has all trunks in service.
    fn loss(&self, scenarios: &[Scenario<'_>], origin: Origin<'_>, prefix: Prefix, seed: u64) -> Option<String> {
        let (called, at, account) = (format!("+{:0<11}", prefix.to_string()), self.then, origin.account()?);
        let query = Query { origin, called: &called, caller: "", at, seed, explain: false, quality: None };
        let bill = |view: &View, attempt: &Attempt| Bill::of(view.deal(&attempt.sale(account, at)).as_ref(), USUAL_MS);
        scenarios.iter().find_map(|[before, after]| {
            let plan = after.plan(&query).ok()?;
            raft_store::give_way();
            let first = plan.attempts.first()?;
            let Bill { profit, sell_amount, currency, .. } = bill(self.after, first);
            let profit = profit.filter(|profit| *profit < Decimal::ZERO)?;
            let earlier = before.plan(&query).ok().and_then(|plan| bill(self.before, plan.attempts.first()?).profit);
            let all = scenarios[0][1].plan(&query).ok()?;
            let is_avoidable = all.attempts.iter().any(|other| bill(self.after, other).profit >= Some(Decimal::ZERO));
            let (sold, currency) = (sell_amount?, currency?);
            (is_avoidable && earlier.is_none_or(|earlier| profit < earlier)).then(|| {
                let (target, cost, sold) = (&first.target, (sold - profit).normalize(), sold.normalize());
                format!(
                    "calls to {prefix} go to {target} first, where three minutes cost {cost} {currency} \
                     and are sold for {sold}"
                )
            })
        })
    }
}

/// A view in which every trunk is in service at `then`; `None` if that is already so.
fn with_all_trunks(view: &View, then: Wall) -> Option<View> {
    let disabled = view.trunks().filter(|trunk| trunk.is_disabled(then));
    let put =
        disabled.map(|trunk| Row::Trunk(Trunk { disabled: false, disabled_until: None, ..Trunk::clone(trunk) }.into()));
    let change = Some(Change { put: put.collect(), delete: Vec::new() }).filter(|change| !change.is_empty())?;
    let mut tables = view.tables().clone();
    tables.apply_unchecked(&change);
    Some(View::rebuild(view, &tables, &Touched::by(&change), view.revision))
}
