//! The log itself: what its changes come to, whatever happens to its files.

use super::super::folder::SegmentDir;
use super::super::log::{CSV_READER_NAME, EntryIter, Log, SEGMENT_HEADER};
use super::super::op::{KeyValueBatch, KeyValueOp, row_key};
use super::super::outbox::reader::ReaderCursor;
use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Debug)]
enum TestAction {
    Write(Vec<KeyValueOp>),
    Settle,
    /// The disk refuses changes until the next sync.
    Fail,
    /// The process dies, and another one opens the same directory.
    Reopen,
}

/// Some are as short as no row's, some lie below another one as the rows of a copy do, most are like those of rows.
fn key_of(kind: u8, number: u8) -> Vec<u8> {
    let like_a_row = |number: u8| [&[kind][..], &u64::from(number).to_be_bytes()].concat();
    match number {
        3 => vec![kind],
        8..10 => [like_a_row(6), like_a_row(number)].concat(),
        _ => like_a_row(number),
    }
}

/// Keys that mean nothing to an outbox that is opened, few enough to meet again.
const KEY_PREFIXES: &[u8] = b"aouxz";

fn key() -> impl Strategy<Value = Vec<u8>> {
    (prop::sample::select(KEY_PREFIXES), 0..12_u8).prop_map(|(kind, number)| key_of(kind, number))
}

fn op() -> impl Strategy<Value = KeyValueOp> {
    prop_oneof![
        6 => (key(), prop::collection::vec(any::<u8>(), 0..400)).prop_map(|(key, value)| KeyValueOp::Put(key, value)),
        3 => key().prop_map(KeyValueOp::Delete),
        1 => (key(), key()).prop_map(|(one, other)| KeyValueOp::DeleteRange(one.clone().min(other.clone()), one.max(other))),
    ]
}

fn step() -> impl Strategy<Value = TestAction> {
    prop_oneof![
        8 => prop::collection::vec(op(), 1..6).prop_map(TestAction::Write),
        3 => Just(TestAction::Settle),
        1 => Just(TestAction::Fail),
        1 => Just(TestAction::Reopen),
    ]
}

fn change(model: &mut Model, op: &KeyValueOp) {
    match op.clone() {
        KeyValueOp::Put(key, value) => drop(model.insert(key, value)),
        KeyValueOp::Delete(key) => drop(model.remove(&key)),
        KeyValueOp::DeleteRange(from, to) => model.retain(|key, _| !(from.clone()..to.clone()).contains(key)),
    }
}

/// The entries from a key on, except the outbox's internal ones.
fn from(log: &Log, key: &[u8]) -> Model {
    let there = log.table_entries_from(key).filter(|(key, _)| KEY_PREFIXES.contains(&key[0]));
    there.map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

fn in_memory(dir: &Path, memory: &MemoryFolder) -> Outbox {
    Outbox::open(Options { memory: Some(memory.clone()), ..options(dir) }).expect("opens")
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]
    #[test]
    fn log_behaves_like_a_map_across_crashes(steps in prop::collection::vec(step(), 1..40)) {
        let (dir, memory) = (tempfile::tempdir().expect("a folder"), MemoryFolder::default());
        let (mut outbox, mut model) = (in_memory(dir.path(), &memory), Model::new());
        for step in steps {
            match step {
                TestAction::Write(ops) => {
                    ops.iter().for_each(|op| change(&mut model, op));
                    outbox.lock_state().write_batch(KeyValueBatch(ops)).expect("kept");
                }
                TestAction::Settle => {
                    outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
                    memory.lose_unsynced();
                }
                TestAction::Fail => {
                    memory.set_free_bytes(Some(7));
                    outbox.lock_state().write_batch(KeyValueBatch(vec![KeyValueOp::Delete(b"z".to_vec())])).expect("kept");
                    model.remove(&b"z"[..]);
                    memory.set_free_bytes(None);
                }
                TestAction::Reopen => {
                    // A process that dies before that loses what no disk has.
                    outbox.sync_written_entries().expect("synced");
                    drop(outbox);
                    outbox = in_memory(dir.path(), &memory);
                }
            }
            let state = outbox.lock_state();
            for kind in KEY_PREFIXES {
                let there = from(&state.log, &[*kind]);
                let expected: Model = model.range(vec![*kind]..).map(|(key, value)| (key.clone(), value.clone())).collect();
                prop_assert_eq!(there, expected);
                for number in [0, 5, 11] {
                    let key = key_of(*kind, number);
                    prop_assert_eq!(state.log.get(&key), model.get(&key).map(Vec::as_slice));
                }
            }
        }
    }
}

/// Whatever a machine that died has left of the last entry, and whatever is damaged.
#[test]
fn a_segment_is_read_up_to_the_first_entry_that_is_not_whole() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = in_memory(dir.path(), &memory);
    let mut expected = vec![Model::new()];
    for number in 0..5 {
        let mut batch = KeyValueBatch::default();
        batch.put([b'o', number], vec![number; usize::from(number) * 40]);
        batch.delete([b'o', number - number.min(1)]);
        batch.put([b'o', 9], [number]);
        outbox.lock_state().write_batch(batch).expect("kept");
        expected.push(from(&outbox.lock_state().log, b"a"));
    }
    let bytes = SegmentDir::Memory(memory).read_segment(1, 0, u64::MAX).expect("there");
    let mut entries = EntryIter::new(&bytes[SEGMENT_HEADER.len()..]);
    let mut ends = vec![SEGMENT_HEADER.len()];
    while entries.next().is_some() {
        ends.push(SEGMENT_HEADER.len() + entries.offset());
    }
    assert_eq!(ends.last(), Some(&bytes.len()));
    let whole = |at: usize| ends.iter().filter(|end| **end <= at).count().saturating_sub(1);
    for cut in 0..bytes.len() {
        let mut zeroed = bytes.clone();
        let mut flipped = bytes.clone();
        zeroed[cut..].fill(0);
        flipped[cut] ^= 0x10;
        for damaged in [&bytes[..cut], &zeroed, &flipped] {
            let folder = SegmentDir::Memory(MemoryFolder::default());
            folder.create_segment(1, 0).expect("memory").append_bytes(damaged).expect("memory");
            let Ok(log) = Log::open(&folder, Arc::default()) else {
                assert_eq!(cut, SEGMENT_HEADER.len() - 1, "a later version of the format");
                continue;
            };
            // One whose last bytes are zeros anyway is whole without them.
            let read = log.get(&[b'o', 9]).map_or(0, |value| usize::from(value[0]) + 1);
            assert!((whole(cut)..=whole(cut) + 1).contains(&read), "cut at {cut}: {read}");
            assert_eq!(from(&log, b"a"), expected[read], "cut at {cut}");
        }
    }
}

/// Changes that came while one was refused are not written before it.
#[test]
fn nothing_is_appended_after_a_failed_write() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let put = |key: &str, value: &str| {
        let mut batch = KeyValueBatch::default();
        batch.put(key, value);
        outbox.lock_state().write_batch(batch).expect("kept");
    };
    put("o1", "open");
    outbox.sync_written_entries().expect("synced");
    let heal = outbox.break_disk();
    let mut batch = KeyValueBatch::default();
    batch.delete("o1");
    batch.put("t1", "closed");
    outbox.lock_state().write_batch(batch).expect("kept");
    put("o2", "later");
    outbox.writer.write_pending();
    assert!(!outbox.can_store_new_call() && outbox.sync_written_entries().is_err());
    heal();
    // As another process finds it now.
    let folder = SegmentDir::open(dir.path().join("outbox/log")).expect("there");
    let found = from(&Log::open(&folder, Arc::default()).expect("reads"), b"a");
    assert_eq!(found, Model::from([(b"o1".to_vec(), b"open".to_vec())]));
    outbox.sync_written_entries().expect("synced");
    assert!(outbox.can_store_new_call());
    drop(outbox);
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    let there = ["o1", "t1", "o2"].map(|key| outbox.lock_state().log.get(key.as_bytes()).map(<[u8]>::to_vec));
    assert_eq!(there, [None, Some(b"closed".to_vec()), Some(b"later".to_vec())]);
}

/// A reader goes on over segments that end and go under it, and misses no row that is needed.
#[test]
fn a_reader_misses_nothing_while_segments_come_and_go() {
    const ROWS: u64 = 4_000;
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    for call in 0..ROWS {
        outbox.put_closed_row(&row(call, 1)).expect("kept");
        if call % 100 == 99 {
            outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
        }
    }
    let segments = || std::fs::read_dir(dir.path().join("outbox/log")).expect("there").count();
    assert!(segments() > 20);
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            for _ in 0..100 {
                let mut reader = ReaderCursor::starting_at(outbox.lock_state().first_unexported_row());
                let mut rows = Vec::new();
                let read = outbox.read_finished_rows(
                    &mut reader,
                    ROWS,
                    |&crate::recent_rows::LoggedRow { number, .. }| {
                        rows.push(number);
                        true
                    },
                );
                read.expect("reads");
                // Those that a file has may have gone meanwhile.
                let needed: Vec<u64> = (outbox.lock_state().first_unexported_row()..ROWS).collect();
                assert!(rows.ends_with(&needed) && rows.is_sorted(), "from {:?} on", needed.first());
            }
        });
        for passed in (100..ROWS).step_by(100) {
            outbox.lock_state().store_reader_cursor(CSV_READER_NAME, passed, KeyValueBatch::default()).expect("kept");
            outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
        }
        reader.join().expect("it misses nothing");
    });
    assert!(segments() < 5, "{}", segments());
}

#[test]
fn disk_is_synced_only_if_there_are_unsynced_writes() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = in_memory(dir.path(), &memory);
    outbox.put_closed_row(&row(1, 1)).expect("kept");
    outbox.sync_written_entries().expect("synced");
    memory.refuse_syncs(true);
    outbox.sync_written_entries().expect("there is nothing new");
    outbox.put_closed_row(&row(2, 1)).expect("kept");
    outbox.sync_written_entries().expect_err("it is refused");
    assert!(!outbox.can_store_new_call());
    // Linux reports the error only once: the next sync of the same file would succeed.
    memory.refuse_syncs(false);
    outbox.sync_written_entries().expect("it is written anew");
    assert!(outbox.can_store_new_call());
    memory.lose_unsynced();
    drop(outbox);
    assert_eq!(in_memory(dir.path(), &memory).unexported_row_count(), 2);
}

/// Room is kept behind the entries, where a reader does not see it.
#[test]
fn a_segment_has_room_for_the_ends_of_calls() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    for call in 0..50 {
        outbox.put_open_row(&row(call, 1)).expect("kept");
    }
    outbox.sync_with_heartbeat().expect("synced");
    let (segment, wanted) = {
        let state = outbox.lock_state();
        (state.log.last_segment().expect("one").1, state.needed_free_bytes())
    };
    assert!(wanted > (1 << 20) + 50 * 1_000 && segment.preallocated_bytes >= segment.bytes + wanted, "{segment:?}");
    let length = std::fs::metadata(dir.path().join("outbox/log/000000000001.log")).expect("there").len();
    assert_eq!(length, segment.bytes);
}

#[test]
fn node_with_an_almost_full_disk_starts_but_rejects_calls() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    memory.set_free_bytes(Some(1 << 20));
    let outbox = in_memory(dir.path(), &memory);
    outbox.sync_with_heartbeat().expect("there is room for that");
    assert!(!outbox.can_store_new_call());
    outbox.put_closed_row(&row(1, 1)).expect("kept");
    memory.set_free_bytes(Some(0));
    outbox.put_closed_row(&row(2, 1)).expect("kept in memory");
    outbox.sync_with_heartbeat().expect_err("it is full");
    memory.set_free_bytes(None);
    outbox.sync_with_heartbeat().expect("it is stored");
    assert!(outbox.can_store_new_call());
    drop(outbox);
    assert_eq!(in_memory(dir.path(), &memory).unexported_row_count(), 2);
}

/// The log itself may be what fills it.
#[test]
fn a_full_disk_reclaims_unneeded_data() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = in_memory(dir.path(), &memory);
    for call in 0..400 {
        outbox.put_closed_row(&row(call, 1)).expect("kept");
        if [99, 199, 299].contains(&call) {
            outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
        }
    }
    assert_eq!(memory.segment_lengths().len(), 4, "their rows are in no file");
    memory.set_free_bytes(Some(2_048));
    assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 400);
    outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
    assert_eq!(memory.segment_lengths().len(), 1, "though there is no room for another one");
}

/// The disk takes what is written, and is not done with forcing it.
#[test]
fn no_call_is_taken_while_too_much_waits_for_the_disk() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = in_memory(dir.path(), &memory);
    let write = |_| {
        let mut batch = KeyValueBatch::default();
        batch.put("z", vec![7; 1 << 20]);
        outbox.lock_state().write_batch(batch).expect("kept");
    };
    (0..31).for_each(write);
    assert!(outbox.can_store_new_call());
    (0..2).for_each(write);
    assert!(!outbox.can_store_new_call());
    outbox.sync_written_entries().expect("synced");
    assert!(outbox.can_store_new_call());
}

#[test]
fn a_retracted_row_is_never_read() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = in_memory(dir.path(), &memory);
    (0..3).for_each(|call| outbox.put_closed_row(&row(call, 1)).expect("kept"));
    let mut batch = KeyValueBatch::default();
    batch.delete(row_key(1));
    outbox.lock_state().write_batch(batch).expect("kept");
    assert_eq!(outbox.unexported_row_count(), 2);
    drop(outbox);
    let outbox = in_memory(dir.path(), &memory);
    assert_eq!(
        (outbox.unexported_row_count(), outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports")),
        (2, 2)
    );
    let calls: Vec<String> = all(dir.path()).iter().map(|row| row["call_id"].clone()).collect();
    assert_eq!((calls, outbox.unexported_row_count()), (vec!["7.1.0".to_owned(), "7.1.2".to_owned()], 0));
}
