//! A deck holds exactly what was put, however odd, and finds what a plain search finds.

use super::*;
use crate::breakout::DestinationName;
use crate::rows::Name;
use proptest::prelude::*;
use rust_decimal::Decimal;
use std::collections::BTreeMap;

fn deck() -> DeckRows {
    let name: Name = "d".into();
    DeckRows::new(
        Deck {
            name,
            external_id: None,
            base: None,
            import: None,
            account: None,
            rounding: Default::default(),
            currency: "EUR".parse().expect("it reads"),
        }
        .into(),
    )
}

fn money() -> impl Strategy<Value = Decimal> {
    prop_oneof![
        4 => (0..50_000i64, 0..6u32).prop_map(|(coefficient, scale)| Decimal::new(coefficient, scale)),
        1 => (any::<u32>(), any::<u32>(), any::<u32>(), any::<bool>(), 0..=28u32)
            .prop_map(|(low, middle, high, negative, scale)| Decimal::from_parts(low, middle, high, negative, scale)),
    ]
}

fn price() -> impl Strategy<Value = Price> {
    let steps = prop_oneof![4 => Just((60, 1)), 1 => any::<(u32, u32)>()];
    let moment = || prop::option::of((0..6u64).prop_map(|day| Wall(day * 10)));
    let name = prop_oneof![4 => Just(""), 1 => Just("Ghana"), 1 => Just("Ghana mobile")];
    ("[0-2]{0,4}", money(), money(), steps, moment(), moment(), any::<bool>(), name).prop_map(
        |(prefix, rate, connect_fee, (initial, next), from, to, closed, name)| {
            let (prefix, destination) = (prefix.parse().expect("digits"), DestinationName::named(name));
            Price {
                prefix,
                qualifier: RateQualifier::NONE,
                rate,
                first_rate: closed.then_some(connect_fee),
                short_calls: crate::ShortCalls { grace_seconds: closed.into(), ..crate::ShortCalls::NONE },
                connect_fee,
                initial,
                next,
                from,
                to,
                closed,
                destination,
            }
        },
    )
}

type Model = BTreeMap<(Prefix, Option<Wall>), Price>;

fn fill(deck: &mut DeckRows, model: &mut Model, prices: &[Price]) {
    for price in prices {
        deck.put(price);
        model.insert((price.prefix, price.from), *price);
    }
}

/// By looking at every rate.
fn by_hand(model: &Model, number: Prefix, at: Wall) -> Option<Price> {
    let begun = |price: &&Price| price.from.is_none_or(|from| from <= at);
    let lasts = |price: &&Price| price.to.is_none_or(|to| to > at);
    let fits = model.values().filter(|price| price.prefix.begins(number)).filter(begun).filter(lasts);
    fits.max_by_key(|price| (price.prefix.len(), price.from)).copied()
}

fn text(price: &Price) -> String {
    format!("{price:?}")
}

proptest! {
    #[test]
    fn a_number_finds_its_price(prices in prop::collection::vec(price(), 0..60), calls in prop::collection::vec(("[0-2]{0,6}", 0..70u64), 30)) {
        let (mut deck, mut model) = (deck(), Model::new());
        fill(&mut deck, &mut model, &prices);
        for (number, at) in calls {
            let (number, at) = (Prefix::leading(&number), Wall(at));
            prop_assert_eq!(deck.price(number, at), by_hand(&model, number, at), "{:?} at {:?}", number, at);
        }
    }

    #[test]
    fn prices_around_returns_shorter_and_longer_matching_prefixes(prices in prop::collection::vec(price(), 0..60), digits in "[0-2]{0,4}") {
        let (mut deck, mut model) = (deck(), Model::new());
        fill(&mut deck, &mut model, &prices);
        let digits = Prefix::leading(&digits);
        let expected = model.values().filter(|price| price.prefix.begins(digits) || digits.begins(price.prefix));
        prop_assert_eq!(deck.prices_around(digits).collect::<Vec<_>>(), expected.copied().collect::<Vec<_>>());
    }

    #[test]
    fn stored_rates_read_back_exactly(prices in prop::collection::vec(price(), 0..60), gone in prop::collection::vec(price(), 0..60)) {
        let (mut deck, mut model) = (deck(), Model::new());
        fill(&mut deck, &mut model, &prices);
        for price in &gone {
            deck.delete(price.prefix, price.from, price.qualifier);
            model.remove(&(price.prefix, price.from));
        }
        prop_assert_eq!(deck.len(), model.len());
        prop_assert!(deck.prices().map(|price| text(&price)).eq(model.values().map(text)));
        prop_assert_eq!(deck.rates.plain.closed, model.values().filter(|price| price.closed).count());
        for (length, count) in deck.rates.plain.lengths.iter().enumerate() {
            prop_assert_eq!(*count as usize, model.keys().filter(|(prefix, _)| prefix.len() == length).count());
        }
        prop_assert_eq!(deck.rates.plain.wide.len(), deck.rates.plain.packed.iter().filter(|packed| packed.is_wide()).count());
        for (key, price) in &model {
            prop_assert_eq!(deck.rate(key.0, key.1, RateQualifier::NONE).map(|rate| text(&rate.price())), Some(text(price)));
        }
    }

    #[test]
    fn the_difference_of_two_decks_is_reported(prices in prop::collection::vec(price(), 0..40), more in prop::collection::vec(price(), 0..40), gone in prop::collection::vec(price(), 0..10)) {
        let (mut before, mut was) = (deck(), Model::new());
        fill(&mut before, &mut was, &prices);
        let (mut after, mut is) = (before.clone(), was.clone());
        fill(&mut after, &mut is, &more);
        gone.iter().for_each(|price| {
            after.delete(price.prefix, price.from, price.qualifier);
            is.remove(&(price.prefix, price.from));
        });
        let mut messages = Vec::new();
        before.rates.differences(&after.rates, |was, is| messages.push((was, is)));
        let keys: std::collections::BTreeSet<_> = was.keys().chain(is.keys()).collect();
        let expected: Vec<_> = keys
            .into_iter()
            .map(|key| (was.get(key).copied(), is.get(key).copied()))
            .filter(|(was, is)| was != is)
            .collect();
        let mut codes = Vec::new();
        after.codes_changed_since(&before, |code| codes.push(code));
        prop_assert!(codes.into_iter().eq(expected.iter().filter_map(|(was, is)| Some(is.or(*was)?.prefix))));
        prop_assert_eq!(messages, expected);
        prop_assert_eq!(before == after, was == is);
    }
}

fn rate(prefix: &str, rate: i64, from: Option<u64>, to: Option<u64>) -> Price {
    let (rate, connect_fee) = (Decimal::new(rate, 4), Decimal::ZERO);
    Price {
        prefix: prefix.parse().expect("digits"),
        qualifier: RateQualifier::NONE,
        rate,
        first_rate: None,
        short_calls: crate::ShortCalls::NONE,
        connect_fee,
        initial: 1,
        next: 1,
        from: from.map(Wall),
        to: to.map(Wall),
        closed: false,
        destination: DestinationName::default(),
    }
}

#[test]
fn the_longest_prefix_that_is_valid_wins_and_of_its_rates_the_newest() {
    let mut deck = deck();
    for price in [
        rate("", 9, None, None),
        rate("44", 10, None, None),
        rate("44", 11, Some(100), None),
        rate("447", 20, Some(50), Some(150)),
        rate("447", 21, Some(120), Some(130)),
        rate("4471", 30, Some(500), None),
    ] {
        deck.put(&price);
    }
    let find =
        |number: &str, at: u64| deck.price(Prefix::leading(number), Wall(at)).expect("the default").rate.mantissa();
    assert_eq!(find("+4420", 99), 10);
    assert_eq!(find("+4420", 100), 11, "`from` is the first moment");
    assert_eq!(find("+4471", 49), 10, "none of the longer prefixes has begun");
    assert_eq!(find("+4471", 125), 21);
    assert_eq!(find("+4471", 130), 20, "`to` is the first moment past it, and the one before still lasts");
    assert_eq!(find("+4471", 150), 11);
    assert_eq!(find("+4471", 500), 30);
    assert_eq!(find("+49", 0), 9);
}

#[test]
fn far_future_time_is_clamped() {
    let mut deck = deck();
    deck.put(&rate("44", 1, Some(u64::MAX), Some(253_402_300_799_999)));
    let kept = deck.prices().next().expect("one");
    assert_eq!((kept.from, kept.to), (Some(Wall(store::MAX_RATE_TIMESTAMP_MS)), Some(Wall(253_402_300_799_999))));
    assert!(deck.rate(kept.prefix, Some(Wall(u64::MAX)), RateQualifier::NONE).is_some());
}

#[test]
fn blocked_prefix_keeps_its_price_and_does_not_fall_back_to_a_shorter_one() {
    let mut deck = deck();
    let closed = Price { closed: true, ..rate("4470", 700, None, Some(100)) };
    [rate("44", 10, None, None), closed].iter().for_each(|price| deck.put(price));
    let find = |at: u64| deck.price(Prefix::leading("+447012"), Wall(at)).expect("a rate");
    assert_eq!(find(99), closed);
    assert_eq!(find(100).rate.mantissa(), 10, "it is open again");
}
