//! The cost cache agrees with each rate deck, also after changes.

use super::*;
use model::{Breakout, Change, Document, Price};
use proptest::prelude::*;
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
        qualifier: model::Qualifier::NONE,
        first_rate: None,
        connect_fee: Decimal::ZERO,
        initial: 60,
        next: 1,
        from: None,
        to: None,
        closed: false,
        destination: Breakout::NONE,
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
    fn the_shelves_say_what_each_list_says(
        lists in prop::collection::vec(prop::collection::vec(any_price(), 0..80), 1..6),
        calls in prop::collection::vec(("[12]{0,8}", 0..70u64), 20),
    ) {
        let market = Market::build(&tables(&lists));
        for (number, at) in calls {
            let (number, at) = (Prefix::leading(&number), Wall(at));
            for (list, cost) in market.lists.iter().zip(market.costs(number, at)) {
                let own = Cost::from(Quote::of(list, number, false, at));
                prop_assert_eq!(cost.unwrap_or(own), own, "{:?} at {:?}", number, at);
                let is_large = matches!(own, Cost::Amount(amount) if amount > Decimal::from(4_000));
                prop_assert!(cost.is_some() || is_large || number.len() < DIGITS, "{:?} was not answered", number);
            }
        }
    }
}

fn usual(market: &Market, list: usize, number: &str) -> Option<Cost> {
    market.costs(Prefix::leading(number), Wall(0))[list]
}

/// Of a minute's price.
fn minutes(rate: i64) -> Option<Cost> {
    Some(Cost::Amount(Decimal::new(rate * 3, 2)))
}

#[test]
fn a_shelf_is_kept_until_a_price_on_it_changes() {
    const LONDON: &str = "+442012345678";
    const BERLIN: &str = "+493012345678";
    let cents = |prefix: &str, rate: i64| price(prefix, Decimal::new(rate, 2));
    let mut tables = tables(&[vec![cents("", 9), cents("4420", 1)], vec![cents("44", 3), cents("49", 2)]]);
    let was = Market::build(&tables);
    let shelf = |market: &Market, number: &str| {
        market.shelves[shelves_of(Prefix::leading(number)).start]
            .get()
            .cloned()
            .flatten()
            .map(|shelf| Arc::as_ptr(&shelf))
    };
    assert_eq!([LONDON, BERLIN].map(|number| usual(&was, 0, number)), [minutes(1), minutes(9)]);
    assert!(Arc::ptr_eq(&was, &was.renew(&tables, true)), "nothing has changed");

    tables.put_rates("d1", [cents("44201", 5)]);
    let is = was.renew(&tables, false);
    assert_eq!((shelf(&is, LONDON), shelf(&is, BERLIN)), (None, shelf(&was, BERLIN)));
    assert_eq!([0, 1].map(|list| usual(&is, list, LONDON)), [minutes(1), minutes(5)]);
    assert_eq!(usual(&was, 1, LONDON), minutes(3), "calls that have the former tables go by them");

    tables.put_rates("d0", [cents("4", 7)]);
    let is = is.renew(&tables, false);
    assert_eq!(
        (shelf(&is, LONDON), shelf(&is, BERLIN)),
        (None, None),
        "a short code is on the shelves of all its numbers"
    );
    assert_eq!([LONDON, BERLIN].map(|number| usual(&is, 0, number)), [minutes(1), minutes(7)]);
}

#[test]
fn a_shelf_without_room_has_its_lists_asked_themselves() {
    let long = |count: usize| (0..count).map(|at| price(&format!("4420{at:06}"), Decimal::ONE)).collect::<Vec<_>>();
    let found = |count: usize| usual(&Market::build(&tables(&[long(count)])), 0, "+442000000012");
    assert_eq!((found(ROOM), found(ROOM + 1)), (minutes(100), None));
}
