//! One node's database, compared with the reference store.

use super::{START_MS, after_hours, all_pages, everything, row, rows, time};
use crate::block;
use crate::database::Database;
use crate::day::day_of;
use crate::privacy::NumberErasure;
use cdr::{
    Cdr, Column, Dimension, Filter, MemoryStore, OutcomeFilter, Period, Search, Sink, SortOrder, Store, TotalsQuery,
};
use primitives::clock::Wall;
use tempfile::TempDir;

/// A database with sealed segments and tails. Every row is written twice, and the database is reopened in between.
fn filled(rows: &[Cdr], per_segment: usize) -> (TempDir, Database, MemoryStore) {
    let (folder, mut reference) = (tempfile::tempdir().unwrap(), MemoryStore::default());
    let database = Database::open(folder.path()).unwrap();
    for batch in rows.chunks(per_segment) {
        database.days().into_iter().for_each(|(day, state)| database.close(day, state).unwrap());
        database.append(batch).unwrap();
    }
    drop(database);
    let database = Database::open(folder.path()).unwrap();
    database.append(rows).unwrap();
    reference.write(rows).unwrap();
    (folder, database, reference)
}

fn number(number: &str) -> Search {
    Search { filter: Filter { number: Some(number.to_owned()), ..Filter::default() }, ..everything() }
}

#[test]
fn any_text_survives_encoding_and_damage_is_detected() {
    let long = "é".repeat(200);
    let odd = [(Column::CallerIn, &*long), (Column::CallerOut, &format!("{}è", &long[2..])), (Column::Reason, "a\0\n")];
    let rows = [row(1, START_MS), Cdr::default(), Cdr::default().with(&odd)];
    let packed = block::pack(&rows.iter().collect::<Vec<_>>());
    assert_eq!(block::unpack(&packed).unwrap(), rows);
    assert_eq!(block::unpack(&block::pack(&[])).unwrap(), []);
    assert!(block::unpack(&packed[..packed.len() - 9]).is_err());
}

#[test]
fn decoding_skips_only_rows_that_lack_a_needed_value() {
    let accounts =
        [("acme", "acme"), ("acme", ""), ("", "acme"), ("ac", "acme"), ("acme-2", "acme"), ("b", "b"), ("b", "")];
    let row = |(caller, payer)| Cdr::default().with(&[(Column::IngressAccount, caller), (Column::Payer, payer)]);
    let encoded = block::encode(&(10..).zip(accounts.map(row)).collect::<Vec<_>>()).unwrap();
    let needed = block::RequiredColumnValue { columns: &[Column::Payer], value: "acme" };
    let offsets: Vec<u16> = block::decode(&encoded, &[needed]).unwrap().into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(offsets, [10, 12, 13, 14]);
}

#[test]
fn every_filter_gives_the_pages_of_the_reference_store() {
    let rows = rows(1_000, 50);
    let (_folder, database, reference) = filled(&rows, 300);
    let (text, of) = (|text: &str| Some(text.to_owned()), |column| Some(rows[357].get(column).to_owned()));
    let any = Filter::default;
    for filter in [
        any(),
        Filter { since: Some(rows[200].ended()), until: Some(rows[700].ended()), ..any() },
        Filter { number: of(Column::CallerIn), ..any() },
        Filter { number: text(&format!("0{}", &rows[357].get(Column::CalledIn)[6..])), ..any() },
        Filter { prefix: text("+2"), outcome: Some(OutcomeFilter::Failed), ..any() },
        Filter { prefix: of(Column::Prefix), ..any() },
        Filter { payer: text("shop"), ..any() },
        Filter { vendor: text("vendor-3"), sip_code: Some(503), ..any() },
        Filter { account: of(Column::Payer), trunk: of(Column::EgressTrunk), ..any() },
        Filter { ingress_trunk: of(Column::IngressTrunk), egress_trunk: of(Column::EgressTrunk), ..any() },
        Filter { destination: text("Toll-free"), ..any() },
        Filter { user: text("alice"), ..any() },
        Filter { call_id: of(Column::CallId), ..any() },
        Filter { call_id: of(Column::EgressCallId), ..any() },
    ] {
        for order in [SortOrder::Newest, SortOrder::Oldest] {
            let whole = Search { filter: filter.clone(), order, ..everything() };
            let expected = reference.search(&whole).unwrap().rows;
            assert!(!expected.is_empty(), "{filter:?}");
            let paged = Search { limit: expected.len().div_ceil(4), ..whole };
            assert_eq!(database.search(&paged).unwrap(), reference.search(&paged).unwrap(), "{paged:?}");
            // The smallest budget cuts pages short.
            assert!(all_pages(paged, |page| database.search_within(page, 1).unwrap()) == expected, "{filter:?}");
        }
    }
}

#[test]
fn totals_equal_those_of_the_reference_store_in_any_time_zone() {
    let (_folder, database, reference) = filled(&rows(600, 75), 250);
    let payer = vec![(Dimension::Payer, "shop".to_owned())];
    for (by, only) in [
        (vec![Dimension::Destination, Dimension::Currency], vec![]),
        (vec![Dimension::EgressTrunk], vec![]),
        (vec![Dimension::IngressTrunk], payer.clone()),
        (vec![Dimension::Destination], payer),
        (vec![Dimension::Destination, Dimension::EgressTrunk], vec![]),
        (vec![Dimension::Payer, Dimension::Vendor], vec![]),
        (vec![Dimension::Payer], vec![(Dimension::Vendor, "vendor-3".to_owned())]),
        (vec![Dimension::Vendor], vec![(Dimension::Destination, "Toll-free".to_owned())]),
    ] {
        for (period, zone, since) in [
            (None, "UTC", 0),
            (Some(Period::Day), "Asia/Kathmandu", START_MS + 7_777_777),
            (Some(Period::Hour), "Asia/Kolkata", START_MS),
            (Some(Period::Month), "America/St_Johns", START_MS),
        ] {
            let (by, only, timezone) = (by.clone(), only.clone(), Some(zone.to_owned()));
            let query =
                TotalsQuery { since: Wall(since), until: Wall(START_MS + 190_400_123), only, by, period, timezone };
            let expected = reference.totals(&query).unwrap();
            assert!(!expected.groups.is_empty() && database.totals(&query).unwrap() == expected, "{query:?}");
        }
    }
}

#[test]
fn rows_that_arrive_after_a_summary_are_counted_once() {
    let (_folder, database, reference) = filled(&rows(140, 20), 10);
    let (_, state) = database.days().pop_first().unwrap();
    assert_eq!((state.summarised, state.segments, state.rows - state.sealed), (12, 13, 10));
    let by = vec![Dimension::Payer, Dimension::Destination];
    let query = TotalsQuery { until: after_hours(24), by, ..TotalsQuery::default() };
    assert_eq!(database.totals(&query), reference.totals(&query));
}

#[test]
fn a_row_that_another_node_finished_on_another_day_is_stored_once() {
    let first = row(1, after_hours(24).0 - 10);
    let second = first.with(&[(Column::Ended, &time(after_hours(24).0 + 10))]);
    for versions in [[first.clone(), second.clone()], [second, first]] {
        let (_folder, database, _) = filled(&versions, 1);
        assert_eq!(database.search(&everything()).unwrap().rows, versions[..1]);
    }
}

#[test]
fn a_full_tail_is_sealed_and_can_be_copied_from_any_row() {
    let rows = rows(4_200, 1);
    let (_folder, database, _) = filled(&rows, 4_200);
    let (day, state) = database.days().pop_first().unwrap();
    assert_eq!((state.rows, state.sealed, state.segments), (4_200, 4_096, 1));
    let (mut copied, next) = database.rows_from(day, state.copy, 4_000).unwrap();
    copied.extend(database.rows_from(day, state.copy, next).unwrap().0);
    assert!(copied.len() == 200 && rows[4_000..].iter().all(|row| copied.contains(row)));
}

#[test]
fn erasure_and_masking_remove_numbers_and_keep_totals() {
    let rows = rows(400, 40);
    let (_folder, database, reference) = filled(&rows, 150);
    let (caller, called) = (rows[7].get(Column::CallerIn), rows[357].get(Column::CalledIn));
    let erasures = [caller, called].map(|number| NumberErasure::new(number, after_hours(50)).unwrap());
    database.merge_erasures(&erasures).unwrap();
    assert_eq!(database.search(&number(caller)).unwrap().rows, [], "before the files are rewritten");
    database.apply_erasures().unwrap();
    assert_eq!(database.pending_erasures(), 0);
    let late = row(1_000, START_MS).with(&[(Column::CalledOut, called)]);
    let later_call = row(1_001, after_hours(60).0).with(&[(Column::CallerIn, caller)]);
    let query =
        TotalsQuery { until: after_hours(99), by: vec![Dimension::Payer, Dimension::Vendor], ..Default::default() };
    assert_eq!(database.totals(&query), reference.totals(&query));
    database.append(&[late, later_call.clone()]).unwrap();
    assert_eq!(database.search(&number(caller)).unwrap().rows, [later_call]);
    assert!(!format!("{:?}", database.search(&everything())).contains(called));
    let other_party = database.search(&number(rows[7].get(Column::CalledIn))).unwrap().rows;
    assert_eq!((other_party[0].get(Column::CallerOut), other_party[0].get(Column::IngressCallId)), ("erased", ""));

    let totals = database.totals(&query);
    database.mask(day_of(Wall(START_MS))).unwrap();
    assert_eq!(database.totals(&query), totals);
    database.append(&[row(1_002, START_MS)]).unwrap();
    for row in database.search(&everything()).unwrap().rows {
        let is_masked = row.get(Column::CalledE164).ends_with("xxxx") || row.get(Column::CalledE164) == "erased";
        assert!(is_masked == (row.ended() < after_hours(24)) || row.id() == rows[357].id(), "{row:?}");
    }
    assert!(!format!("{:?}", database.search(&everything())).contains(rows[57].get(Column::CalledIn)));
    let shop = Search { filter: Filter { payer: Some("shop".to_owned()), ..Filter::default() }, ..everything() };
    assert_eq!(database.search(&shop).unwrap().rows.len(), 8, "the rebuilt index is complete");
    assert!(NumberErasure::new("112", Wall(START_MS)).is_err());
}

#[test]
fn full_list_of_erasures_refuses_or_widens_but_never_forgets() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::in_memory(&kv_store::MemoryStore::default(), folder.path()).unwrap();
    let number = |index: u64| (440_000_000_000 + index).to_string();
    let erasure = |index, at| NumberErasure::new(&number(index), at).unwrap();
    database.merge_erasures(&Vec::from_iter((0..100_000).map(|index| erasure(index, Wall(START_MS + index))))).unwrap();
    let is_erased = |index, started| {
        let redaction = crate::RedactionRules { erasures: database.erasures(), ..Default::default() };
        redaction.is_mentioned(&number(index), Wall(started))
    };
    let (soon, late) = (after_hours(24 * 89), after_hours(24 * 500));
    for (now, first_day) in [(late, 0), (soon, crate::day::day_of(soon))] {
        let refusal = database.erase(erasure(100_000, now), now, first_day).unwrap_err();
        assert!(refusal.to_string().contains("at most 100000 numbers"), "{refusal}");
    }
    database.erase(erasure(100_000, late), late, crate::day::day_of(soon)).unwrap();
    assert!([0, 1, 100_000, 200_000].into_iter().all(|index| is_erased(index, START_MS - 1)));
    assert!(is_erased(1, START_MS) && !is_erased(200_000, START_MS));

    let checksum = database.erasures().checksum();
    database.merge_erasures(&[erasure(0, Wall(START_MS)), erasure(100_000, soon)]).unwrap();
    assert_eq!(database.erasures().checksum(), checksum, "a node that was down brings back no implied erasure");
}
