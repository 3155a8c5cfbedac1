//! A revision of many rows is there whole or not at all, wherever its writing ends.

use super::*;
use crate::Storage;
use crate::delta::ComputedDiff;
use crate::history::RevisionInfo;
use crate::store::{change, inverse, load, put_head};
use primitives::clock::Wall;
use schema::{Deck, Ported, Rate, Tables};
use schema::{E164, Row};
use std::sync::Arc;

fn deck(name: &str) -> Row {
    Row::Deck(Arc::new(Deck {
        name: name.into(),
        external_id: None,
        base: None,
        import: None,
        account: None,
        rounding: Default::default(),
        currency: "EUR".parse().expect("a currency"),
    }))
}

fn rate(deck: &str, number: u64, initial: u32) -> Row {
    let prefix = (1_000_000_000 + number).to_string().parse().expect("digits");
    let (rate, connect_fee) = Default::default();
    let destination = schema::DestinationName::NONE;
    let rate = Rate {
        deck: deck.into(),
        prefix,
        qualifier: schema::RateQualifier::NONE,
        rate,
        first_rate: None,
        short_calls: schema::ShortCalls::NONE,
        connect_fee,
        initial,
        next: 1,
        from: None,
        to: None,
        closed: false,
        destination,
    };
    Row::Rate(Arc::new(rate))
}

fn ported(number: u64, lrn: u64) -> Row {
    let of = |number: u64| -> E164 { format!("+{}", 44_700_000_000 + number).parse().expect("a number") };
    Row::Ported(Ported { number: of(number), lrn: schema::RoutingNumber::from(of(lrn)) })
}

fn tables(rows: impl IntoIterator<Item = Row>) -> Tables {
    let mut tables = Tables::default();
    rows.into_iter().for_each(|row| tables.put(row));
    tables
}

/// Many rows, more than a batch of each kind.
fn before() -> Tables {
    let kept = (0..1_500).map(|number| rate("kept", number, 1));
    let gone = (0..50).map(|number| rate("gone", number, 1));
    let ported = (0..1_500).map(|number| ported(number, 7));
    tables([deck("gone"), deck("kept")].into_iter().chain(kept).chain(gone).chain(ported))
}

/// As many, most of which are other ones.
fn after() -> Tables {
    let kept = (0..1_500).filter(|number| number % 3 != 0).map(|number| rate("kept", number, 1 + (number % 2) as u32));
    let new = (0..1_250).map(|number| rate("new", number, 1));
    let ported = (750..2_250).map(|number| ported(number, 8));
    tables([deck("kept"), deck("new")].into_iter().chain(kept).chain(new).chain(ported))
}

fn put_revision(
    engine: &KeyValueEngine,
    batch: &mut KeyValueBatch,
    info: &mut RevisionInfo,
    before: (u64, RowsDigest),
    difference: &dyn TablesDiff,
    touched: &mut IndexRebuildScope,
) -> Result<(u64, RowsDigest), TableStoreError> {
    let (rows, sum) = put_rows(engine, batch, info.revision, before, difference, touched)?;
    info.digest = Some(sum.0);
    put_head(batch, info, rows, sum)?;
    Ok((rows, sum))
}

fn count(tables: &Tables) -> u64 {
    tables.rows().count() as u64
}

/// Writes a revision, to its end or to where the process ends, and answers the bytes of its last batch.
fn write(engine: &KeyValueEngine, revision: Revision, from: &Tables, to: &Tables, ends: bool) -> usize {
    let (who, comment) = Default::default();
    let (at, added, changed, deleted, rollback_to) = (Wall(0), 0, 0, 0, None);
    let mut info = RevisionInfo {
        revision,
        at,
        who,
        token: String::new(),
        comment,
        added,
        changed,
        deleted,
        rollback_to,
        digest: None,
    };
    let (mut batch, mut touched) = (KeyValueBatch::default(), IndexRebuildScope::default());
    let (before, difference) = ((count(from), RowsDigest::of(from)), ComputedDiff(from, to));
    let made = put_revision(engine, &mut batch, &mut info, before, &difference, &mut touched).expect("it is written");
    assert_eq!(made, (count(to), RowsDigest::of(to)));
    let size = batch.size();
    if ends {
        engine.write(batch, false).expect("it is written");
    }
    size
}

/// A store with the first state, in memory and on a disk.
fn stores() -> Vec<(KeyValueEngine, Option<tempfile::TempDir>)> {
    stores_of(&before())
}

/// The same with few rows, where their number does not matter.
fn stores_of(first: &Tables) -> Vec<(KeyValueEngine, Option<tempfile::TempDir>)> {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = KeyValueEngine::open(&Storage::Disk(folder.path().into())).expect("a store");
    let memory = KeyValueEngine::open(&Storage::Memory).expect("memory");
    [(disk, Some(folder)), (memory, None)]
        .into_iter()
        .inspect(|(engine, _)| assert!(write(engine, 1, &Tables::default(), first, true) > 0))
        .collect()
}

/// How many keys of a family begin with these bytes.
fn keys(engine: &KeyValueEngine, family: ColumnFamilyId, prefix: &[u8]) -> usize {
    let mut keys = 0;
    let count = |key: &[u8], _: &[u8]| {
        keys += usize::from(key.starts_with(prefix));
        Ok(true)
    };
    engine.scan(family, prefix, count).expect("it reads");
    keys
}

#[test]
fn multi_batch_revision_reads_back_with_its_change_and_inverse() {
    let (before, after) = (before(), after());
    for (engine, _folder) in stores() {
        assert_eq!(load(&engine).expect("it reads").tables, before);
        let last = write(&engine, 2, &before, &after, true);
        assert!(last < 4 * engine.batch_bytes, "{last} bytes in one batch");
        let loaded = load(&engine).expect("it reads");
        assert_eq!((loaded.revision, loaded.rows), (2, count(&after)));
        assert_eq!(loaded.tables, after);
        let mut tables = before.clone();
        tables.apply_unchecked(&change(&engine, 2).expect("it reads"));
        assert_eq!(tables, after);
        tables.apply_unchecked(&inverse(&engine, 2).expect("it reads"));
        assert_eq!(tables, before);
    }
}

#[test]
fn interrupted_revision_is_rolled_back_and_can_be_retried() {
    let (before, after) = (before(), after());
    for (engine, _folder) in stores() {
        write(&engine, 2, &before, &after, false);
        assert!(keys(&engine, ColumnFamilyId::Rows, &[]) != before.rows().count(), "rows arrived");
        let loaded = load(&engine).expect("it reads");
        assert_eq!((loaded.revision, loaded.rows), (1, count(&before)));
        assert_eq!(loaded.tables, before);
        assert_eq!(keys(&engine, ColumnFamilyId::Changes, &2u64.to_be_bytes()), 0, "nothing of it is left");
        write(&engine, 2, &before, &after, true);
        assert_eq!(load(&engine).expect("it reads").tables, after);
    }
}

/// As when the machine loses its power: of what is not synced nothing is left.
#[test]
fn revision_interrupted_by_a_machine_crash_is_rolled_back() {
    let (before, after) = (before(), after());
    let memory = crate::MemoryStore::default();
    let open = || KeyValueEngine::open(&Storage::MemoryStore(memory.clone())).expect("memory");
    let engine = open();
    write(&engine, 1, &Tables::default(), &before, true);
    engine.write(KeyValueBatch::default(), true).expect("memory");
    write(&engine, 2, &before, &after, false);
    drop(engine);
    let engine = open();
    assert!(keys(&engine, ColumnFamilyId::Rows, &[]) != before.rows().count(), "rows arrived");
    let loaded = load(&engine).expect("it reads");
    assert_eq!((loaded.revision, loaded.rows), (1, count(&before)));
    assert_eq!(loaded.tables, before);
}

#[test]
fn rollback_of_a_revision_can_be_interrupted_too() {
    let (before, after) = (before(), after());
    for (engine, _folder) in stores() {
        write(&engine, 2, &before, &after, false);
        let mut batch = KeyValueBatch::default();
        let piece = change_log::piece(&engine, 2, ChangeDirection::Back, 0).expect("it reads").expect("it is there");
        piece.delete.iter().for_each(|key| delete_row(&mut batch, key));
        piece
            .put
            .iter()
            .for_each(|row| batch.put(ColumnFamilyId::Rows, row.key().to_bytes(), encode(row).expect("JSON")));
        engine.write(batch, false).expect("it is written");
        assert_eq!(load(&engine).expect("it reads").tables, before);
    }
}

#[test]
fn failed_rollback_of_a_revision_is_reported() {
    for (engine, _folder) in stores_of(&tables([deck("kept")])) {
        let mut batch = KeyValueBatch::default();
        batch.put(ColumnFamilyId::Meta, PENDING_REVISION_KEY, encode(&2).expect("JSON"));
        engine.write(batch, false).expect("it is written");
        let error = load(&engine).expect_err("it cannot be");
        assert!(
            matches!(&error, TableStoreError::Broken { what, .. } if what.contains("its undo data is missing")),
            "{error}"
        );
    }
}

#[test]
fn a_small_revision_is_one_batch() {
    let before = tables([deck("kept"), ported(1, 7)]);
    for (engine, _folder) in stores_of(&before) {
        let mut after = before.clone();
        after.put(ported(1, 8));
        write(&engine, 2, &before, &after, false);
        assert_eq!(keys(&engine, ColumnFamilyId::Changes, &2u64.to_be_bytes()), 0);
        assert!(engine.get(ColumnFamilyId::Meta, PENDING_REVISION_KEY).expect("it reads").is_none());
    }
}

#[test]
fn a_revision_behind_others_of_its_batch_writes_no_row_before_them() {
    let (before, after) = (before(), after());
    for (engine, _folder) in stores() {
        let mut batch = KeyValueBatch::default();
        batch.put(ColumnFamilyId::Cluster, b"other".to_vec(), Vec::new());
        let (who, comment) = Default::default();
        let (at, added, changed, deleted, rollback_to) = (Wall(0), 0, 0, 0, None);
        let mut info = RevisionInfo {
            revision: 2,
            at,
            who,
            token: String::new(),
            comment,
            added,
            changed,
            deleted,
            rollback_to,
            digest: None,
        };
        let held = (count(&before), RowsDigest::of(&before));
        let difference = ComputedDiff(&before, &after);
        put_revision(&engine, &mut batch, &mut info, held, &difference, &mut IndexRebuildScope::default())
            .expect("it is written");
        assert_eq!(keys(&engine, ColumnFamilyId::Rows, &[]), before.rows().count(), "none of its rows is there");
        engine.write(batch, false).expect("it is written");
        assert_eq!(load(&engine).expect("it reads").tables, after);
    }
}
