//! Log readers other than the CSV export.

use super::super::log::{CSV_READER_NAME, Log};
use super::super::op::KeyValueBatch;
use super::super::outbox::reader::ReaderCursor;
use super::*;

const OTHER_READER: &str = "other";

/// The calls of the rows that this reader gets now, as it would store them elsewhere.
fn read(outbox: &Outbox, reader: &mut ReaderCursor, limit: usize) -> Vec<u64> {
    let bound = outbox.sync_and_get_readable_row_limit(true).expect("there");
    let mut calls = Vec::new();
    let read = outbox.read_finished_rows(reader, bound, |row| {
        let fits = calls.len() < limit;
        calls.extend(fits.then(|| row.decode().expect("a row").row.call.call));
        fits
    });
    read.expect("reads");
    calls
}

fn pass(outbox: &Outbox, next: u64) {
    outbox.lock_state().store_reader_cursor(OTHER_READER, next, KeyValueBatch::default()).expect("kept");
}

fn in_memory(dir: &Path, memory: &MemoryFolder) -> Outbox {
    Outbox::open(Options { memory: Some(memory.clone()), ..options(dir) }).expect("opens")
}

/// A hundred calls, their file, and whatever can go.
fn round(outbox: &Outbox, round: u64) {
    for call in round * 100..(round + 1) * 100 {
        outbox.put_closed_row(&row(call, 1)).expect("kept");
    }
    assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 100);
    outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
}

#[test]
fn stopped_reader_catches_up_and_blocks_no_other() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = in_memory(dir.path(), &memory);
    pass(&outbox, 0);
    (0..6).for_each(|number| round(&outbox, number));
    assert_eq!((outbox.unexported_row_count(), all(dir.path()).len()), (0, 600));
    assert!(memory.segment_lengths().len() > 3, "its rows are kept");
    drop(outbox);
    let outbox = in_memory(dir.path(), &memory);
    let mut reader = ReaderCursor::starting_at(outbox.lock_state().log.reader_cursor(OTHER_READER));
    let mut calls = read(&outbox, &mut reader, 250);
    pass(&outbox, reader.next_row_number());
    // It dies, and had read more than it had stored.
    read(&outbox, &mut reader, 70);
    drop(outbox);
    let outbox = in_memory(dir.path(), &memory);
    let mut reader = ReaderCursor::starting_at(outbox.lock_state().log.reader_cursor(OTHER_READER));
    loop {
        let more = read(&outbox, &mut reader, 99);
        if more.is_empty() {
            break;
        }
        calls.extend(more);
        pass(&outbox, reader.next_row_number());
    }
    assert_eq!(calls, (0..600).collect::<Vec<_>>());
    outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
    assert_eq!(memory.segment_lengths().len(), 1, "nobody needs the others any more");
}

#[test]
fn disk_space_held_for_an_absent_reader_is_bounded() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = in_memory(dir.path(), &memory);
    pass(&outbox, 0);
    (0..60).for_each(|number| round(&outbox, number));
    let bytes: usize = memory.segment_lengths().values().sum();
    assert!((1 << 19..1 << 21).contains(&bytes), "{bytes}");
    let calls = read(&outbox, &mut ReaderCursor::starting_at(0), usize::MAX);
    let first = calls[0];
    assert!(first > 0 && calls == (first..6_000).collect::<Vec<_>>(), "it goes on with the oldest that are there");
}

/// Open rows live on in each new segment, and what is gone does not come back out of an old one.
#[test]
fn segments_are_deleted_while_calls_stay_up() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = in_memory(dir.path(), &memory);
    for call in 10_000..10_050 {
        outbox.put_open_row(&row(call, 1)).expect("kept");
    }
    (0..10).for_each(|number| round(&outbox, number));
    for call in 10_000..10_025 {
        outbox.put_closed_row(&CdrRow { reason: "bye".into(), ..row(call, 1) }).expect("kept");
    }
    (10..20).for_each(|number| {
        for call in number * 100..(number + 1) * 100 {
            outbox.put_closed_row(&row(call, 1)).expect("kept");
        }
        outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
        outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
    });
    assert!(memory.segment_lengths().len() <= 2, "{:?}", memory.segment_lengths());
    memory.lose_unsynced();
    drop(outbox);
    let outbox = in_memory(dir.path(), &memory);
    assert_eq!(close_orphans(&outbox), 25);
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let rows = all(dir.path());
    let died = rows.iter().filter(|row| row["reason"] == "process_died").count();
    assert_eq!((rows.len(), died), (2_050, 25));
}

/// A log from a later release is not mistaken for a damaged one.
#[test]
fn a_log_of_a_later_release_is_refused_and_left_as_it_is() {
    let dir = tempfile::tempdir().expect("a folder");
    drop(Outbox::open(options(dir.path())).expect("opens"));
    let path = dir.path().join("outbox/log/000000000001.log");
    let mut bytes = std::fs::read(&path).expect("there");
    bytes[7] += 1;
    std::fs::write(&path, &bytes).expect("written");
    let error = Outbox::open(options(dir.path())).err().expect("refused").to_string();
    assert!(error.contains("later version"), "{error}");
    assert_eq!(std::fs::read(&path).expect("there"), bytes);
}

/// The disk lost synced data. The readable part is used, and the rest is kept for inspection.
#[test]
fn damage_in_the_middle_of_the_log_is_skipped() {
    let dir = tempfile::tempdir().expect("a folder");
    for calls in [0..10, 10..20_u64] {
        let outbox = Outbox::open(options(dir.path())).expect("opens");
        calls.for_each(|call| outbox.put_closed_row(&row(call, 1)).expect("kept"));
        outbox.sync_written_entries().expect("synced");
        // The next entry reveals that.
        outbox.lock_state().write_heartbeat(Wall(T0)).expect("kept");
    }
    let path = dir.path().join("outbox/log/000000000001.log");
    let mut bytes = std::fs::read(&path).expect("there");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x10;
    std::fs::write(&path, &bytes).expect("written");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let rows = all(dir.path()).len();
    assert!((13..18).contains(&rows), "{rows}");
    assert_eq!(std::fs::read(path.with_extension("damaged")).expect("kept"), bytes);
    assert_eq!(outbox.unexported_row_count(), 0);
}

/// The lost entries had recorded the end of calls.
#[test]
fn damaged_log_revives_no_call() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    pass(&outbox, 0);
    (0..10).for_each(|call| outbox.put_open_row(&row(call, 1)).expect("kept"));
    (0..10).for_each(|call| outbox.put_closed_row(&row(call, 1)).expect("kept"));
    assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 10);
    drop(outbox);
    Outbox::open(options(dir.path())).expect("opens").remove_obsolete_segments(&mut ExportThrottle::unthrottled());
    let path = dir.path().join("outbox/log/000000000001.log");
    let mut bytes = std::fs::read(&path).expect("the other reader needs it");
    let place = bytes.len() * 6 / 10;
    bytes[place] ^= 0x10;
    std::fs::write(&path, &bytes).expect("written");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    assert_eq!(close_orphans(&outbox), 0);
}

/// A node alone has no reader but its files.
#[test]
fn empty_log_has_zero_cursors_and_no_pending_rows() {
    let log = Log::default();
    assert_eq!((log.reader_cursor(CSV_READER_NAME), log.next_row_number(), log.unexported_row_count()), (0, 0, 0));
}
