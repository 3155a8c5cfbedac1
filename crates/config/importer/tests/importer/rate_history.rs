//! Imports keep the rates that priced past calls.

use crate::rate_sheets::read;
use crate::tables_of;
use importer::{ChangeSummary, DeletedPrefixPolicy, ImportList, RateOptions, Rates};
use primitives::clock::Wall;
use proptest::prelude::*;
use schema::Tables;
use schema::time::show_short;
use std::path::Path;

const DECK: &str = "[[deck]]\nname = \"buy\"\ncurrency = \"EUR\"\n";
const PREFIXES: [&str; 4] = ["31", "316", "3165", "32"];

fn day(number: u64) -> Wall {
    Wall((20_000 + number) * 86_400_000)
}

/// Imports rows of prefix, rate and date as a node does, and keeps ended rates for 100 days.
fn import(tables: &mut Tables, today: u64, rows: &str, replace: bool) -> Option<ChangeSummary> {
    let (deck, deleted, now) = ("buy".into(), DeletedPrefixPolicy::Closed, day(today));
    let options = RateOptions { deck, from: None, replace, dates: None, decimal: None, deleted, now };
    let mut reader = Rates::new(Path::new("r.csv"), options);
    reader.feed(format!("prefix,rate,from\n{rows}").as_bytes());
    let mut list = reader.finish().expect(rows).at(now, day(today.saturating_sub(100)));
    list.check(tables).ok()?;
    list.complete(tables);
    let (summary, change) = (list.summary(tables), list.change(tables).expect(rows));
    if summary.added + summary.changed + summary.removed > 0 {
        tables.apply(&change).expect(rows);
    }
    Some(summary)
}

fn rate(tables: &Tables, number: &str, on: u64) -> Option<(String, String)> {
    let price = tables.decks()["buy"].price(number.parse().expect("digits"), day(on))?;
    Some((price.prefix.to_string(), price.rate.to_string()))
}

#[test]
fn ended_rates_count_as_changed_or_removed_and_expire_with_their_calls() {
    for replace in [false, true] {
        let mut tables = tables_of(DECK);
        import(&mut tables, 1, "31,1,\n32,1,\n33,1,\n", false);
        let ChangeSummary { added, changed, removed, same, .. } =
            import(&mut tables, 5, "31,1,\n32,2,\n34,1,\n", true).unwrap();
        assert_eq!([added, changed, removed, same], [1; 4]);
        import(&mut tables, 104, "31,2,\n32,2,\n34,1,\n", replace);
        assert!(rate(&tables, "33", 4).is_some());
        assert_eq!(import(&mut tables, 105, "31,3,\n32,2,\n34,1,\n", replace).unwrap().removed, 0);
        assert_eq!([rate(&tables, "32", 4), rate(&tables, "33", 4)], [None, None]);
    }
}

#[test]
fn weekly_full_lists_add_only_their_changes() {
    let mut tables = tables_of(DECK);
    for week in 1..=5 {
        let from = show_short(day(week * 7));
        import(&mut tables, week * 7 + 1, &format!("31,1,{from}\n32,{week},{from}\n"), true);
    }
    assert_eq!(tables.decks()["buy"].len(), 1 + 5);
    assert_eq!([13, 14, 35].map(|on| rate(&tables, "32", on).unwrap().1), ["1", "2", "5"]);
}

#[test]
fn a_sheet_without_terms_for_short_calls_keeps_those_of_the_deck() {
    let terms = "grace_seconds = 2, short_call_seconds = 6, short_call_fee = \"0.01\"";
    let tables = tables_of(&format!("{DECK}rate = [{{ prefix = \"31\", rate = \"1\", {terms} }}]\n"));
    let list = read(&tables, "r.csv", b"Code,Rate,Grace\n31,2,0\n", &[]).unwrap();
    let terms: Vec<_> =
        list.prices().map(|price| (price.short_calls.grace_seconds, price.short_calls.seconds)).collect();
    assert_eq!(terms, [(2, 6), (0, 6)]);
}

/// A rate for some of the prefixes, the days until the sheet takes effect if it is dated, and whether it is a full
/// list.
fn sheet() -> impl Strategy<Value = ([Option<u8>; 4], Option<u64>, bool)> {
    let rates = prop::array::uniform4(prop::option::weighted(0.7, 1..4u8));
    (rates.prop_filter("no rows", |rates| rates.iter().any(Option::is_some)), prop::option::of(0..6u64), any::<bool>())
}

proptest! {
    #[test]
    fn a_sheet_applies_from_its_date_and_never_changes_the_past(sheets in prop::collection::vec(sheet(), 1..7)) {
        let mut tables = tables_of(DECK);
        import(&mut tables, 0, "31,1,\n", false);
        for (today, (rates, delay, replace)) in (3..).step_by(3).zip(sheets) {
            let from = delay.map_or_else(String::new, |days| show_short(day(today + days)));
            let rows = PREFIXES.iter().zip(rates).filter_map(|(prefix, rate)| Some(format!("{prefix},{},{from}\n", rate?)));
            let (before, begin) = (tables.clone(), today + delay.unwrap_or(0));
            if import(&mut tables, today, &rows.collect::<String>(), replace).is_none() {
                prop_assert!(delay.is_none() && !replace, "only an undated amendment can conflict with the deck");
                continue;
            }
            for (prefix, wanted) in PREFIXES.into_iter().zip(rates) {
                for on in 0..begin {
                    prop_assert_eq!(rate(&tables, prefix, on), rate(&before, prefix, on), "{} on day {}", prefix, on);
                }
                let own = rate(&tables, prefix, begin).filter(|(own, _)| own == prefix).map(|(_, rate)| rate);
                prop_assert!(own == wanted.map(|rate| rate.to_string()) || wanted.is_none() && !replace);
            }
        }
    }
}
