//! Turns derived prices into the rates of a deck.

use super::{DestinationNameSource, PrefixNode};
use crate::class::RatingClass;
use crate::terms::PriceTerms;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::tables::DeckRows;
use schema::{Prefix, Price, RateQualifier, ShortCalls};

/// The terms of a blocked prefix.
const BLOCKED_TERMS: PriceTerms = PriceTerms {
    rate: Decimal::ZERO,
    first_rate: None,
    connect_fee: Decimal::ZERO,
    initial: 1,
    next: 1,
    short_calls: ShortCalls::NONE,
};

/// Appends the rates of a prefix, for the periods in which its prices or its name differ from its parent's.
pub(super) fn write(
    rates: &mut Vec<Price>,
    prefix: Prefix,
    node: &PrefixNode,
    parent: &PrefixNode,
    classes: &[RatingClass],
) {
    let first = rates.len();
    let occurring = || classes.iter().enumerate().filter(|(_, class)| class.occurs(prefix));
    // The parent's times are among these, because each deck's schedule extends its parent's.
    for (period, &at) in node.derived.times.iter().enumerate() {
        let shows_name = node.naming == DestinationNameSource::Own
            && occurring().any(|(index, _)| node.derived.get(at, index).is_some());
        if !shows_name && occurring().all(|(index, _)| node.derived.get(at, index) == parent.derived.get(at, index)) {
            continue;
        }
        let wanted: Vec<_> = occurring().map(|(index, class)| (class, node.derived.get(at, index).copied())).collect();
        let (from, to) = (Some(at), node.derived.times.get(period + 1).copied());
        for (qualifier, terms) in qualified(&wanted) {
            let PriceTerms { rate, first_rate, connect_fee, initial, next, short_calls } =
                terms.unwrap_or(BLOCKED_TERMS);
            let (closed, destination) = (terms.is_none(), node.name);
            let new = Price {
                prefix,
                qualifier,
                rate,
                first_rate,
                connect_fee,
                initial,
                next,
                short_calls,
                from,
                to,
                closed,
                destination,
            };
            match rates[first..].iter_mut().find(|earlier| earlier.to == from && is_same(earlier, &new)) {
                Some(earlier) => earlier.to = to,
                None => rates.push(new),
            }
        }
    }
}

/// Whether two rates differ in their dates at most.
fn is_same(one: &Price, other: &Price) -> bool {
    Price { from: other.from, to: other.to, ..*one } == *other
}

/// A few qualified rates that give each class its price: a general rate, and exceptions to it.
fn qualified(wanted: &[(&RatingClass, Option<PriceTerms>)]) -> Vec<(RateQualifier, Option<PriceTerms>)> {
    let mut rates: Vec<(RateQualifier, Option<PriceTerms>)> = Vec::new();
    // An exception can capture calls of an earlier class, so repeat until none is added. This ends, because each class
    // can always fall back on its closest qualifier.
    loop {
        let known = rates.len();
        for &(class, terms) in wanted {
            let call = class.call();
            let best = rates.iter().filter_map(|(qualifier, terms)| Some((call.fit(*qualifier)?, *terms)));
            let best = best.max_by_key(|(fit, _)| *fit);
            if best.is_some_and(|(_, found)| found == terms) {
                continue;
            }
            let wins = |qualifier: &RateQualifier| call.fit(*qualifier) > best.map(|(fit, _)| fit);
            let is_uniform = |qualifier: RateQualifier| {
                wanted.iter().all(|(other, its_terms)| *its_terms == terms || other.call().fit(qualifier).is_none())
            };
            let is_free =
                |qualifier: &RateQualifier| best.is_none() || *qualifier == class.closest() || is_uniform(*qualifier);
            rates.extend(
                class.qualifiers.iter().copied().filter(wins).find(is_free).map(|qualifier| (qualifier, terms)),
            );
        }
        if rates.len() == known {
            return rates;
        }
    }
}

/// Adds the deck's earlier rates, which end at `now` at the latest. A rate that continues keeps its effective date.
pub(super) fn with_history(mut rates: Vec<Price>, deck: &DeckRows, now: Wall, kept_since: Wall) -> Vec<Price> {
    let derived = rates.len();
    for old in deck.prices().filter(|old| old.from < Some(now) && old.to.is_none_or(|to| to > kept_since)) {
        let start = rates[..derived].partition_point(|rate| rate.prefix < old.prefix);
        let mut same_prefix = rates[start..derived].iter_mut().take_while(|rate| rate.prefix == old.prefix);
        let successor = same_prefix.find(|new| new.from == Some(now) && old.is_in_effect(now) && is_same(&old, new));
        match successor {
            Some(new) => new.from = old.from,
            None => rates.push(Price { to: Some(old.to.map_or(now, |to| to.min(now))), ..old }),
        }
    }
    rates.sort_unstable_by_key(|rate| (rate.prefix, rate.from, rate.qualifier));
    rates
}
