//! The cost cache agrees with each rate deck, also after changes.

use super::*;
use proptest::prelude::*;
use schema::{Change, DestinationName, Document, Price};
use std::fmt::Write as _;

/// Tables with these price lists, `d0`, `d1` and so on, each of a trunk.
fn tables(lists: &[Vec<Price>]) -> Tables {
    let mut text = String::new();
    for list in 0..lists.len() {
        let _ = write!(
            text,
            "[[deck]]\nname = \"d{list}\"\ncurrency = \"EUR\"\n[[trunk]]\nname = \"t{list}\"\n\
             egress = {{ gateways = [{{ address = \"192.0.2.2\" }}], buy_deck = \"d{list}\" }}\n"
        );
    }
    let document = Document::parse(&[("t.toml".into(), text)]).expect("it reads");
    let mut tables = Tables::default();
    tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).expect("it is valid");
    lists.iter().enumerate().for_each(|(list, prices)| tables.put_rates(&format!("d{list}"), prices.iter().copied()));
    tables
}

fn price(prefix: &str, rate: Decimal) -> Price {
    Price {
        prefix: prefix.parse().expect("digits"),
        rate,
        qualifier: schema::RateQualifier::NONE,
        first_rate: None,
        short_calls: schema::ShortCalls::NONE,
        connect_fee: Decimal::ZERO,
        initial: 60,
        next: 1,
        from: None,
        to: None,
        closed: false,
        destination: DestinationName::NONE,
    }
}

fn any_price() -> impl Strategy<Value = Price> {
    let rate = prop_oneof![
        4 => (0..50_000i64, 0..9u32).prop_map(|(coefficient, scale)| Decimal::new(coefficient, scale)),
        // Too much for a row of a shelf.
        1 => Just(Decimal::new(i64::MAX, 6)),
    ];
    let moment = || prop::option::of((0..6u64).prop_map(|day| Wall(day * 10)));
    ("[12]{0,6}", rate, moment(), moment(), any::<bool>()).prop_map(|(prefix, rate, from, to, closed)| Price {
        from,
        to,
        closed,
        ..price(&prefix, rate)
    })
}

proptest! {
    #[test]
    fn the_cost_cache_matches_each_deck(
        lists in prop::collection::vec(prop::collection::vec(any_price(), 0..80), 1..6),
        calls in prop::collection::vec(("[12]{0,8}", 0..70u64), 20),
    ) {
        let market = CostCache::build(&tables(&lists));
        for (number, at) in calls {
            let (number, at) = (Prefix::leading(&number), Wall(at));
            for (list, cost) in market.lists.iter().zip(market.costs(number, at, &CallRatingClass::default())) {
                let own = BuyCostLookup::from(RateLookupResult::of(&list.decks[0], number, false, at));
                prop_assert_eq!(cost.unwrap_or(own), own, "{:?} at {:?}", number, at);
                let is_large = matches!(own, BuyCostLookup::Amount(amount) if amount > Decimal::from(4_000));
                prop_assert!(cost.is_some() || is_large || number.len() < COST_CACHE_BUCKET_DIGITS, "{:?} was not answered", number);
            }
        }
    }
}

fn qualified_price() -> impl Strategy<Value = Price> {
    let qualifiers = vec![
        "",
        "",
        "origin=a",
        "origin=b",
        "origin=a,band=p",
        "band=p",
        "jurisdiction=intrastate",
        "surcharge",
        "origin=b,surcharge",
    ];
    let terms = (prop::sample::select(vec![1, 1, 7]), prop::option::weighted(0.1, Just(Decimal::ONE)));
    ("[12]{0,5}", any_price(), prop::sample::select(qualifiers), terms).prop_map(|(prefix, price, qualifier, terms)| {
        let (qualifier, (next, first_rate)) = (qualifier.parse::<RateQualifier>().expect("a qualifier"), terms);
        let price = Price { prefix: prefix.parse().expect("digits"), qualifier, next, ..price };
        if qualifier.is_surcharge() { Price { closed: false, ..price } } else { Price { first_rate, ..price } }
    })
}

proptest! {
    #[test]
    fn cached_costs_equal_those_of_qualified_decks_with_bases(
        lists in prop::collection::vec(prop::collection::vec(qualified_price(), 0..60), 3),
        calls in prop::collection::vec(("[12]{4,6}", 0..70u64, 0..4usize, any::<[bool; 2]>()), 20),
    ) {
        use schema::qualifier::ZoneOrBandName;
        let mut tables = tables(&lists);
        let before = CostCache::build(&tables);
        before.costs(Prefix::leading(&calls[0].0), Wall(0), &CallRatingClass::default());
        let head = schema::Deck { base: Some("d0".into()), ..(*tables.decks()["d1"].head).clone() };
        tables.put(schema::Row::Deck(head.into()));
        let (market, zones) = (before.renew(&tables, false), ["a", "b", "a"].map(ZoneOrBandName::of));
        for (number, at, first, [is_peak, is_local]) in calls {
            let (number, at) = (Prefix::leading(&number), Wall(at));
            let jurisdiction = is_local.then_some(schema::Jurisdiction::Intrastate);
            let bands = is_peak.then(|| ZoneOrBandName::of("p")).into_iter().collect();
            let class = CallRatingClass { origins: &zones[first..], jurisdiction, bands };
            for (list, cost) in market.lists.iter().zip(market.costs(number, at, &class)) {
                let chain = tables.deck_chain(list.name()).expect("a deck");
                let own = BuyCostLookup::from(RateLookupResult::of_call(&chain, number, false, at, &class));
                prop_assert_eq!(cost.unwrap_or(own), own, "{:?} at {:?}", number, at);
            }
        }
    }
}

#[test]
fn a_surcharge_is_answered_from_the_cache_and_follows_its_base() {
    let cents = |prefix: &str, rate: i64| price(prefix, Decimal::new(rate, 2));
    let surcharge = |rate: i64| Price { qualifier: "surcharge".parse().expect("a qualifier"), ..cents("44", rate) };
    let mut tables = tables(&[vec![surcharge(20)], vec![cents("4420", 1)]]);
    let head = schema::Deck { base: Some("d0".into()), ..(*tables.decks()["d1"].head).clone() };
    tables.put(schema::Row::Deck(head.into()));
    let market = CostCache::build(&tables);
    assert_eq!(usual(&market, 1, "+442012345678"), minutes(21));
    tables.put_rates("d0", [surcharge(30)]);
    assert_eq!(usual(&market.renew(&tables, false), 1, "+442012345678"), minutes(31));
}

fn usual(market: &CostCache, list: usize, number: &str) -> Option<BuyCostLookup> {
    market.costs(Prefix::leading(number), Wall(0), &CallRatingClass::default())[list]
}

/// Of a minute's price.
fn minutes(rate: i64) -> Option<BuyCostLookup> {
    Some(BuyCostLookup::Amount(Decimal::new(rate * 3, 2)))
}

#[test]
fn a_cost_bucket_is_kept_until_one_of_its_prices_changes() {
    const LONDON: &str = "+442012345678";
    const BERLIN: &str = "+493012345678";
    let cents = |prefix: &str, rate: i64| price(prefix, Decimal::new(rate, 2));
    let mut tables = tables(&[vec![cents("", 9), cents("4420", 1)], vec![cents("44", 3), cents("49", 2)]]);
    let was = CostCache::build(&tables);
    let bucket = |market: &CostCache, number: &str| {
        market.buckets[buckets_of(Prefix::leading(number)).start]
            .get()
            .cloned()
            .flatten()
            .map(|bucket| Arc::as_ptr(&bucket))
    };
    assert_eq!([LONDON, BERLIN].map(|number| usual(&was, 0, number)), [minutes(1), minutes(9)]);
    assert!(Arc::ptr_eq(&was, &was.renew(&tables, true)), "nothing has changed");

    tables.put_rates("d1", [cents("44201", 5)]);
    let is = was.renew(&tables, false);
    assert_eq!((bucket(&is, LONDON), bucket(&is, BERLIN)), (None, bucket(&was, BERLIN)));
    assert_eq!([0, 1].map(|list| usual(&is, list, LONDON)), [minutes(1), minutes(5)]);
    assert_eq!(usual(&was, 1, LONDON), minutes(3), "calls that have the former tables go by them");

    tables.put_rates("d0", [cents("4", 7)]);
    let is = is.renew(&tables, false);
    assert_eq!(
        (bucket(&is, LONDON), bucket(&is, BERLIN)),
        (None, None),
        "a short code is on the shelves of all its numbers"
    );
    assert_eq!([LONDON, BERLIN].map(|number| usual(&is, 0, number)), [minutes(1), minutes(7)]);
}

#[test]
fn a_bucket_that_does_not_fit_falls_back_to_its_decks() {
    let long = |count: usize| (0..count).map(|at| price(&format!("4420{at:06}"), Decimal::ONE)).collect::<Vec<_>>();
    let found = |count: usize| usual(&CostCache::build(&tables(&[long(count)])), 0, "+442000000012");
    assert_eq!((found(MAX_COSTS_PER_CACHE_BUCKET), found(MAX_COSTS_PER_CACHE_BUCKET + 1)), (minutes(100), None));
}
