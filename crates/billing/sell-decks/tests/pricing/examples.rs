//! Worked examples for the rules that the generated decks do not reach.

use crate::world::{Call, DAY, day, derive, rate, recipe, replace, tables};
use primitives::clock::Wall;
use schema::{DestinationName, Jurisdiction, Prefix, Price, Tables};
use sell_decks::{ComparisonRequest, DerivationSettings};

fn qualified(prefix: &str, qualifier: &str, amount: &str) -> Price {
    Price { qualifier: qualifier.parse().unwrap(), ..rate(prefix, amount) }
}

fn notice(tables: &Tables, since: Wall) -> Vec<String> {
    let mut lines = Vec::new();
    let line = |change: sell_decks::RateNoticeLine| {
        let price = change.terms.map(|terms| terms.rate.to_string()).unwrap_or_default();
        let days = (change.effective.0 - day(0).0) / DAY;
        lines.push(format!("{} {} {} {price} day {days}", change.prefix, change.qualifier, change.kind.as_str()));
    };
    sell_decks::changes(tables, &"sell".into(), since, || {}, line).unwrap();
    lines.iter().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn deriving_again_does_not_postpone_an_announced_increase() {
    let (mut tables, recipe) = (tables(), DerivationSettings { notice_days: 7, ..recipe(&["a"]) });
    replace(&mut tables, "a", &[rate("33", "0.02"), rate("44", "0.01"), rate("53", "0.5")]);
    derive(&mut tables, &recipe, day(0));
    replace(&mut tables, "a", &[rate("33", "0.01"), rate("44", "0.03"), rate("49", "0.01")]);
    let announced = derive(&mut tables, &recipe, Wall(day(1).0 + 1));
    let lines = ["33 decrease 0.0100 day 1", "44 increase 0.0300 day 9", "49 new 0.0100 day 1", "53 closed day 9"];
    assert_eq!(notice(&tables, day(1)), lines);
    assert_eq!(derive(&mut tables, &recipe, day(5)), announced);
    assert_eq!(derive(&mut tables, &recipe, day(100)), announced);
    assert_eq!(
        derive(&mut tables, &DerivationSettings { kept_since: day(10), ..recipe }, day(100)).len(),
        3,
        "rates that ended long ago are dropped"
    );
}

#[test]
fn only_origins_with_another_price_get_a_rate_and_a_line_in_the_notice() {
    let mut tables = tables();
    let later = Price { from: Some(day(5)), ..qualified("44", "origin=invalid,surcharge", "0.2") };
    replace(&mut tables, "a", &[rate("44", "0.05"), qualified("44", "origin=eea", "0.01"), later]);
    replace(&mut tables, "b", &[qualified("44", "origin=de", "0.5")]);
    derive(&mut tables, &recipe(&["a", "b"]), day(0));
    let lines = ["44 new 0.0500 day 0", "44 origin=eea new 0.0100 day 0", "44 origin=invalid increase 0.2500 day 5"];
    assert_eq!(notice(&tables, day(0)), lines);
}

#[test]
fn callers_that_the_sell_deck_cannot_distinguish_get_the_higher_price() {
    let mut tables = tables();
    // German callers are in both zones, French ones only in `eea`, which has precedence.
    replace(&mut tables, "a", &[rate("44", "0.09"), qualified("44", "origin=eea", "0.05")]);
    replace(&mut tables, "c", &[rate("44", "0.09"), qualified("44", "origin=alps", "0.01")]);
    derive(&mut tables, &recipe(&["a", "c"]), day(0));
    let price = |origins| Call::new("4420", origins).terms(&tables, "sell", day(0)).unwrap().rate.to_string();
    assert_eq!([&["eea"][..], &["eea", "alps"], &["alps"], &[]].map(price), ["0.0500", "0.0500", "0.0100", "0.0900"]);
}

#[test]
fn a_recipe_that_would_damage_a_deck_is_refused() {
    let mut tables = tables();
    replace(&mut tables, "a", &[rate("44", "0.01")]);
    for (deck, recipe, message) in [
        ("sell", recipe(&["a", "b"]), "deck `b` has no current or future rates"),
        ("sell", recipe(&["a", "a"]), "deck `a` is listed twice"),
        ("sell", DerivationSettings { nth: 2, ..recipe(&["a"]) }, "`nth` is out of range"),
        ("sell", DerivationSettings { increment: Some((60, 0)), ..recipe(&["a"]) }, "`increment` is out of range"),
        ("list", recipe(&["c"]), "deck `list` cannot be derived from its own rates in `c`"),
        ("c", recipe(&["a"]), "deck `c` holds exceptions over the base deck `list`"),
    ] {
        assert_eq!(sell_decks::derive(&tables, &deck.into(), &recipe, day(0), || {}).unwrap_err().to_string(), message);
    }
}

#[test]
fn a_comparison_converts_currencies_and_uses_each_decks_longest_match() {
    let mut tables = tables();
    let mobile = |prefix, amount| Price { destination: DestinationName::named("Mobile"), ..rate(prefix, amount) };
    replace(
        &mut tables,
        "a",
        &[mobile("4915", "0.01"), mobile("4916", "0.05"), mobile("4917", "0.04"), rate("33", "1")],
    );
    replace(&mut tables, "b", &[rate("49", "0.02"), rate("4917", "blocked")]);
    let comparison = ComparisonRequest {
        decks: vec!["b".into(), "a".into()],
        prefix: Prefix::leading("491"),
        by_prefix: false,
        currency: "EUR".parse().unwrap(),
        at: day(0),
        caller: None,
        jurisdiction: Jurisdiction::Interstate,
    };
    let mut rows = Vec::new();
    for destination in sell_decks::compare(&tables, &comparison, || {}).unwrap() {
        for offer in destination.offers {
            let prices =
                offer.prices.map(|prices| format!("{} {} {}", prices.min_rate, prices.max_rate, prices.max_cost));
            let deck = &comparison.decks[offer.deck];
            rows.push(format!(
                "{} {deck} {}/{} {}",
                destination.prefix,
                offer.cheapest,
                offer.offered,
                prices.unwrap_or_default()
            ));
        }
    }
    assert_eq!(
        rows,
        ["491 b 1/1 0.018 0.018 0.054", "491 a 0/0 ", "4915 a 2/3 0.01 0.05 0.15", "4915 b 1/2 0.018 0.018 0.054"]
    );
}

#[test]
fn an_export_at_a_date_omits_a_rate_that_a_temporary_one_overrides() {
    let (mut tables, offer) = (tables(), Price { from: Some(day(1)), to: Some(day(5)), ..rate("44", "0.01") });
    replace(&mut tables, "a", &[rate("44", "0.02"), offer]);
    assert_eq!(sell_decks::export(&tables, &"a".into(), sell_decks::ExportPeriod::At(day(2)), || {}).unwrap(), [offer]);
}

#[test]
fn an_exception_is_written_with_the_qualifier_that_describes_it() {
    let mut tables = tables();
    let interstate = qualified("1808", "jurisdiction=interstate", "0.09");
    replace(&mut tables, "a", &[rate("1", "0.02"), qualified("1", "origin=eea,band=peak", "0.01"), interstate]);
    let rates = derive(&mut tables, &recipe(&["a"]), day(0));
    let general = rates.iter().filter(|rate| rate.prefix.len() == 1);
    assert_eq!(general.map(|rate| rate.qualifier.as_str()).collect::<Vec<_>>(), ["", "origin=eea,band=peak"]);
}

#[test]
fn another_initial_increment_is_priced_from_the_vendors_cost_for_it() {
    let mut tables = tables();
    let first = |prefix, first: &str, then| Price { first_rate: first.parse().ok(), initial: 10, ..rate(prefix, then) };
    replace(&mut tables, "a", &[first("33", "0.30", "0.01"), first("34", "0.01", "0.30")]);
    let rates = derive(&mut tables, &DerivationSettings { increment: Some((60, 60)), ..recipe(&["a"]) }, day(0));
    assert_eq!(rates.iter().map(|rate| rate.first_rate.unwrap().to_string()).collect::<Vec<_>>(), ["0.0584", "0.2517"]);
}

#[test]
fn an_offer_that_ends_within_the_notice_period_is_reported() {
    let mut tables = tables();
    replace(&mut tables, "a", &[rate("33", "0.01"), Price { to: Some(day(3)), ..rate("34", "0.01") }]);
    let recipe = DerivationSettings { notice_days: 7, ..recipe(&["a"]) };
    let derived = sell_decks::derive(&tables, &"sell".into(), &recipe, day(0), || {}).unwrap();
    assert_eq!((derived.rates.len(), derived.omitted), (1, vec![Prefix::leading("34")]));
}

#[test]
fn an_exception_overrides_the_qualified_rates_of_its_base() {
    let mut tables = tables();
    replace(&mut tables, "list", &[rate("49", "0.1"), qualified("49", "origin=eea", "0.01")]);
    replace(&mut tables, "c", &[rate("49", "blocked")]);
    assert_eq!(Call::new("4930", &["eea"]).terms(&tables, "c", day(0)), None);
    let exported = sell_decks::export(&tables, &"c".into(), sell_decks::ExportPeriod::From(day(0)), || {}).unwrap();
    assert_eq!(exported, [rate("49", "blocked")]);
}

#[test]
fn equal_prices_are_merged_only_under_equal_names() {
    let mut tables = tables();
    let mut sold = |rows: &[(&str, &str)], at: Wall| {
        let named =
            |(prefix, name): &(&str, &str)| Price { destination: DestinationName::named(name), ..rate(prefix, "0.1") };
        replace(&mut tables, "a", &rows.iter().map(named).collect::<Vec<_>>());
        let current = derive(&mut tables, &recipe(&["a"]), at).into_iter().filter(|rate| rate.is_in_effect(at));
        current.map(|rate| format!("{} {}", rate.prefix, rate.destination)).collect::<Vec<_>>()
    };
    let rows = [("7", "Russia"), ("74", "Russia"), ("75", ""), ("771", "Kazakhstan"), ("77", "Kazakhstan")];
    assert_eq!(sold(&rows, day(0)), ["7 Russia", "77 Kazakhstan"]);
    assert_eq!(sold(&rows[..4], day(1)), ["7 Russia", "771 Kazakhstan"]);
}
