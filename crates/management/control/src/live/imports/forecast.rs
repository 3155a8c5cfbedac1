//! What a preview of a rate sheet shows beyond its counts: old and new prices, and losses on the routes that calls take.

use api::{RateChange, RateQualifiers, RateTerms, show_time};
use primitives::clock::Wall;
use rating::{Bill, USUAL_MS};
use routing::{Attempt, Origin, Query, View};
use schema::{Name, Prefix, Price};
use sell_decks::Decimal;
use std::collections::{BTreeMap, BTreeSet};

/// The most price changes, and groups of customers, that are listed.
const LISTED: usize = 20;
/// The most accounts that are named per group.
const NAMED: usize = 5;
/// The most calls that are routed for all customers together, which takes about a second.
const ROUTED: usize = 200_000;

/// Customers with the same plan and sell deck: one of their trunks or users, and their accounts.
type Group<'v> = (Origin<'v>, BTreeSet<&'v str>);

/// A deck before and after an import.
pub(super) struct Forecast<'v> {
    before: &'v View,
    after: &'v View,
    deck: &'v str,
    /// When all new rates are in effect.
    then: Wall,
    /// The prefixes whose rates differ.
    prefixes: BTreeSet<Prefix>,
}

impl<'v> Forecast<'v> {
    pub(super) fn new(before: &'v View, after: &'v View, deck: &'v str, then: Wall) -> Self {
        let mut prefixes = BTreeSet::new();
        if let Some((was, is)) = before.deck(deck).zip(after.deck(deck)) {
            is.codes_changed_since(was, |prefix| {
                prefixes.insert(prefix);
            });
        }
        Self { before, after, deck, then, prefixes }
    }

    /// The first changes of rates without qualifiers.
    pub(super) fn price_changes(&self) -> Vec<RateChange> {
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
    pub(super) fn routed_losses(&self) -> Vec<String> {
        let groups = self.customers();
        let checked = (ROUTED / groups.len().max(1)).min(self.prefixes.len());
        let describe = |(origin, accounts): &Group<'_>| {
            let mut losses = self.prefixes.iter().take(checked).filter_map(|prefix| self.loss(*origin, *prefix));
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
        if checked < self.prefixes.len() {
            lines.push(format!("only {checked} of {} prefixes were routed: more may lose money", self.prefixes.len()));
        }
        lines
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
            let Some(account) = origin.account().and_then(|name| view.account(name)) else { continue };
            if let Some(deck) = deck.or(account.sell_deck.as_ref()) {
                groups.entry((plan, deck)).or_insert_with(|| (origin, BTreeSet::new())).1.insert(&*account.name);
            }
        }
        groups.into_values().collect()
    }

    fn loss(&self, origin: Origin<'_>, prefix: Prefix) -> Option<String> {
        let (called, at, account) = (format!("+{:0<11}", prefix.to_string()), self.then, origin.account()?);
        let query = Query { origin, called: &called, caller: "", at, seed: 0, explain: false, quality: None };
        let bill = |view: &View, attempt: &Attempt| Bill::of(view.deal(&attempt.sale(account, at)).as_ref(), USUAL_MS);
        let plan = self.after.plan(&query).ok()?;
        let first = plan.attempts.first()?;
        let Bill { profit, sell_amount, currency, .. } = bill(self.after, first);
        let profit = profit.filter(|profit| *profit < Decimal::ZERO)?;
        let earlier = self.before.plan(&query).ok().and_then(|plan| bill(self.before, plan.attempts.first()?).profit);
        let is_avoidable = plan.attempts.iter().any(|other| bill(self.after, other).profit >= Some(Decimal::ZERO));
        let (sold, currency) = (sell_amount?, currency?);
        (is_avoidable && earlier.is_none_or(|earlier| profit < earlier)).then(|| {
            let (target, cost, sold) = (&first.target, (sold - profit).normalize(), sold.normalize());
            format!(
                "calls to {prefix} go to {target} first, where three minutes cost {cost} {currency} \
                 and are sold for {sold}"
            )
        })
    }
}
