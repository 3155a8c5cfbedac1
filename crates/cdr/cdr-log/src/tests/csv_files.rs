//! Files of records: each row once, whatever happens while they are written, and in their order.

use super::*;

#[test]
fn a_crash_after_naming_the_file_writes_no_row_twice() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    for call in 0..5 {
        outbox.put_closed_row(&row(call, 1)).expect("kept");
    }
    outbox.simulate_crash_after_file_rename().expect("writes");
    outbox.put_closed_row(&row(5, 1)).expect("kept");
    drop(outbox);
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    assert_eq!(outbox.unexported_row_count(), 1);
    assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 1);
    assert_eq!((files(dir.path()).len(), all(dir.path()).len()), (2, 6));
}

/// The directory sync fails after the rename, and the next export does not write the rows again.
#[test]
fn renamed_file_is_not_written_again() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    (0..5).for_each(|call| outbox.put_closed_row(&row(call, 1)).expect("kept"));
    outbox.simulate_crash_after_file_rename().expect("writes");
    outbox.put_closed_row(&row(5, 1)).expect("kept");
    assert_eq!(
        (outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), all(dir.path()).len()),
        (1, 6)
    );
}

#[test]
fn a_crash_before_naming_the_file_loses_no_row() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    outbox.put_closed_row(&row(1, 1)).expect("kept");
    outbox.simulate_crash_after_file_rename().expect("writes");
    let named = files(dir.path()).remove(0);
    let from = dir.path().join("cdr").join(&named);
    std::fs::rename(&from, from.with_extension("part")).expect("renames");
    drop(outbox);
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    assert_eq!(files(dir.path()).len(), 0, "the half written file is gone");
    assert_eq!(
        (outbox.unexported_row_count(), outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports")),
        (1, 1)
    );
    assert_eq!(all(dir.path()).len(), 1);
}

#[test]
fn no_two_files_are_named_alike_even_within_one_second() {
    let dir = tempfile::tempdir().expect("a folder");
    for call in 0..4 {
        let outbox = Outbox::open(options(dir.path())).expect("opens");
        outbox.put_closed_row(&row(call, 1)).expect("kept");
        assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 1);
    }
    assert_eq!((files(dir.path()).len(), all(dir.path()).len()), (4, 4));
}

#[test]
fn one_row_that_cannot_be_read_holds_up_no_other() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    outbox.put_closed_row(&row(1, 1)).expect("kept");
    outbox.append_unreadable_row().expect("writes");
    outbox.put_closed_row(&row(2, 1)).expect("kept");
    assert_eq!(
        (outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), outbox.unexported_row_count()),
        (2, 0)
    );
    assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 0);
    assert_eq!(all(dir.path()).len(), 2);
}

#[test]
fn more_rows_than_one_file_holds_become_several() {
    let dir = tempfile::tempdir().expect("a folder");
    let rows = outbox::files::MAX_CSV_FILE_ROWS as u64 + 3;
    for calls in [0..rows - 3, rows - 3..rows] {
        let outbox = Outbox::open(options(dir.path())).expect("opens");
        calls.for_each(|call| outbox.put_closed_row(&row(call, 1)).expect("kept"));
    }
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    assert_eq!(outbox.unexported_row_count(), rows, "what waits is known after a restart");
    assert_eq!(
        (outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), outbox.unexported_row_count()),
        (rows, 0)
    );
    assert_eq!(files(dir.path()).len(), 2);
    assert_eq!(all(dir.path()).len() as u64, rows);
    // Each process has begun one.
    let segments = || {
        let entries = std::fs::read_dir(dir.path().join("outbox/log")).expect("there");
        let mut names: Vec<_> = entries.map(|entry| entry.expect("entry").file_name()).collect();
        names.sort_unstable();
        names
    };
    assert_eq!(
        segments(),
        ["000000000002.log", "000000000003.log"],
        "a long export lets go of what was written before its last file"
    );
    outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
    assert_eq!(segments(), ["000000000003.log"]);
}
