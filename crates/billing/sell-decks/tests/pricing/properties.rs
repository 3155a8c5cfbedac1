//! Compares results with brute-force models in integer arithmetic, for every number, class of call and day.

use crate::world::{Call, calls, day, derive, recipe, replace, tables, vendors};
use primitives::clock::Wall;
use proptest::prelude::*;
use schema::{Prefix, ShortCalls, Tables};
use sell_decks::{Decimal, DerivationSettings, ExportPeriod, PriceTerms, RateChangeKind};
use std::collections::BTreeMap;

/// All generated dates are before this day.
const END_DAY: u64 = 16;

/// An amount in hundred-millionths.
fn units(amount: Decimal) -> i128 {
    amount.mantissa() * 10i128.pow(8 - amount.scale())
}

/// Sixty times the price of a call of 1, 2, 3 and more seconds, adding one increment at a time.
fn costs(terms: &PriceTerms) -> impl Iterator<Item = i128> {
    let mut cost =
        units(terms.connect_fee) * 60 + units(terms.first_rate.unwrap_or(terms.rate)) * i128::from(terms.initial);
    let (mut paid, increment) = (terms.initial, units(terms.rate) * i128::from(terms.next));
    (1..).map(move |seconds| {
        if paid < seconds {
            (cost, paid) = (cost + increment, paid + terms.next);
        }
        let short = terms.short_calls;
        let fee = if seconds <= u32::from(short.seconds) { units(short.fee) * 60 } else { 0 };
        if seconds <= u32::from(short.grace_seconds) { 0 } else { cost + fee }
    })
}

fn cost(terms: &PriceTerms, seconds: usize) -> i128 {
    costs(terms).nth(seconds - 1).unwrap()
}

/// Whether a call is no longer possible, or costs more at some duration.
fn rises(old: Option<PriceTerms>, new: Option<PriceTerms>) -> bool {
    match (old, new) {
        _ if old == new => false,
        (Some(old), Some(new)) => {
            new.rate > old.rate || costs(&new).zip(costs(&old)).take(700).any(|(new, old)| new > old)
        }
        (old, _) => old.is_some(),
    }
}

/// The sell price of a call without a notice period.
fn expected(tables: &Tables, recipe: &DerivationSettings, call: &Call, at: Wall) -> Option<PriceTerms> {
    let tenths = |vendor: &str| match vendor {
        "b" if at < day(6) => 9,
        "b" => 11,
        _ => 10,
    };
    let offers = recipe.vendors.iter().filter_map(|vendor| Some((call.terms(tables, vendor, at)?, tenths(vendor))));
    let mut offers: Vec<(PriceTerms, i128)> = offers.collect();
    offers.sort_by_cached_key(|(terms, tenths)| cost(terms, 180) * tenths);
    let (chosen, tenths) = offers[recipe.nth.min(offers.len()).checked_sub(1)?];
    let sell = |amount: i128, divisor: i128, add: Decimal| {
        let exact = amount * tenths * (100 + recipe.markup.mantissa()) + units(add) * 1000 * divisor;
        let step = 10i128.pow(11 - recipe.decimals) * divisor;
        Decimal::from_i128_with_scale((exact + step - 1) / step, recipe.decimals)
    };
    let (initial, next) = recipe.increment.unwrap_or((chosen.initial, chosen.next));
    let rate = sell(units(chosen.rate), 1, recipe.add);
    let first_cost = || {
        cost(&PriceTerms { short_calls: ShortCalls::NONE, ..chosen }, initial as usize) - units(chosen.connect_fee) * 60
    };
    let first_rate =
        chosen.first_rate.map(|_| sell(first_cost(), initial.into(), recipe.add)).filter(|first| *first != rate);
    let short_calls = ShortCalls { fee: sell(units(chosen.short_calls.fee), 1, Decimal::ZERO), ..chosen.short_calls };
    Some(PriceTerms {
        rate,
        first_rate,
        short_calls,
        connect_fee: sell(units(chosen.connect_fee), 1, Decimal::ZERO),
        initial,
        next,
    })
}

fn recipes() -> impl Strategy<Value = DerivationSettings> {
    (1..=3usize, 0..40i64, 0..3i64, 2..6u32, prop::option::weighted(0.3, Just((60, 1)))).prop_map(
        |(nth, markup, add, decimals, increment)| DerivationSettings {
            nth,
            markup: markup.into(),
            add: Decimal::new(add, 3),
            decimals,
            increment,
            ..recipe(&["a", "b", "c"])
        },
    )
}

proptest! {
    // Each case makes thousands of lookups. `PROPTEST_CASES` raises their number. Shrinking stops after 10 s.
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases / 16,
        max_shrink_time: 10_000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_call_costs_the_chosen_vendors_price_plus_markup(vendors in vendors(true), recipe in recipes()) {
        let mut tables = tables();
        vendors.put_into(&mut tables);
        derive(&mut tables, &recipe, day(2));
        for call in calls(true) {
            for at in (2..END_DAY).map(day) {
                prop_assert_eq!(call.terms(&tables, "sell", at), expected(&tables, &recipe, &call, at), "{:?} {:?}", call, at);
            }
        }
    }

    #[test]
    fn no_derived_rate_is_redundant(vendors in vendors(false), recipe in recipes()) {
        let mut tables = tables();
        vendors.put_into(&mut tables);
        for rate in derive(&mut tables, &recipe, day(2)) {
            let mut without = tables.clone();
            without.delete(&rate.key(&"sell".into()));
            let call = Call::new(&format!("{}9", rate.prefix), &[]);
            for at in (2..END_DAY).map(day).filter(|at| rate.is_in_effect(*at)) {
                prop_assert_ne!(call.terms(&tables, "sell", at), call.terms(&without, "sell", at), "{:?}", rate);
            }
        }
    }

    #[test]
    fn prices_rise_only_after_notice_and_fall_at_once(first in vendors(true), second in vendors(true), recipe in recipes()) {
        let (mut tables, recipe) = (tables(), DerivationSettings { notice_days: 4, ..recipe });
        first.put_into(&mut tables);
        derive(&mut tables, &recipe, day(1));
        let before = tables.clone();
        second.put_into(&mut tables);
        derive(&mut tables, &recipe, day(3));
        let mut again = tables.clone();
        derive(&mut again, &recipe, day(3));
        for call in calls(true) {
            let (promised, price) = (|at| call.terms(&before, "sell", day(at)), |at| call.terms(&tables, "sell", day(at)));
            let wanted = |at| expected(&tables, &recipe, &call, day(at));
            prop_assert!((0..3).all(|at| price(at) == promised(at)), "the past changed for {:?}", call);
            prop_assert!((7..END_DAY).all(|at| price(at) == wanted(at)), "wrong after the notice period for {:?}", call);
            for at in 3..7 {
                prop_assert_eq!(call.terms(&again, "sell", day(at)), price(at), "deriving again changed {:?}", call);
                prop_assert!(!rises(promised(at), price(at)), "above the promised price on day {} for {:?}", at, call);
                let is_announced = rises(promised(at - 1), promised(at));
                prop_assert!(is_announced || !rises(price(at - 1), price(at)), "unannounced on day {} for {:?}", at, call);
                if (at..7).all(|later| wanted(later) == wanted(at) && !rises(promised(later), wanted(at))) {
                    prop_assert_eq!(price(at), wanted(at), "a decrease was delayed on day {} for {:?}", at, call);
                }
            }
        }
    }

    #[test]
    fn an_export_prices_every_call_like_the_deck_and_its_base(vendors in vendors(true)) {
        let mut tables = tables();
        vendors.put_into(&mut tables);
        for (deck, period, end) in [("a", ExportPeriod::From(day(3)), END_DAY), ("c", ExportPeriod::From(day(3)), END_DAY), ("c", ExportPeriod::At(day(3)), 4)] {
            let rates = sell_decks::export(&tables, &deck.into(), period, || {}).unwrap();
            replace(&mut tables, "copy", &rates);
            for call in calls(true) {
                for at in (3..end).map(day) {
                    prop_assert_eq!(call.terms(&tables, "copy", at), call.terms(&tables, deck, at), "{:?} {:?}", call, at);
                }
            }
        }
    }

    #[test]
    fn a_customer_who_applies_the_notice_has_the_right_prices(vendors in vendors(false)) {
        let mut tables = tables();
        vendors.put_into(&mut tables);
        let known = sell_decks::export(&tables, &"c".into(), ExportPeriod::At(day(2)), || {}).unwrap();
        let mut list: BTreeMap<Prefix, Option<PriceTerms>> =
            known.iter().map(|rate| (rate.prefix, (!rate.closed).then(|| PriceTerms::of(rate)))).collect();
        let mut changes = Vec::new();
        sell_decks::changes(&tables, &"c".into(), day(3), || {}, |change| changes.push(change)).unwrap();
        for at in (3..END_DAY).map(day) {
            for change in changes.iter().filter(|change| change.effective == at) {
                let is_bad_news = matches!(change.kind, RateChangeKind::Increase | RateChangeKind::Closed);
                prop_assert!(change.previous.is_none() || is_bad_news == rises(change.previous, change.terms), "{:?}", change);
                match change.is_listed {
                    false => list.remove(&change.prefix),
                    true => list.insert(change.prefix, change.terms),
                };
            }
            for call in calls(false) {
                let longest = list.iter().rev().find(|(prefix, _)| prefix.begins(call.number));
                prop_assert_eq!(longest.and_then(|(_, terms)| *terms), call.terms(&tables, "c", at), "{:?} {:?}", call, at);
            }
        }
    }
}
