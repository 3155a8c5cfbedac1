//! Outboxes of earlier releases, as their nodes left them when they were killed: `tests/outboxes` has one of each
//! format that was on a disk.

use super::super::log::{EntryIter, SEGMENT_HEADER};
use super::super::outbox::migration::LegacyOutbox;
use super::*;
use std::collections::BTreeSet;
use std::fs;

const RELEASES: [&str; 2] = ["11ed34b", "ced70b9"];

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("made");
    for entry in fs::read_dir(from).expect("a folder") {
        let entry = entry.expect("readable");
        match entry.path().is_dir() {
            true => copy(&entry.path(), &to.join(entry.file_name())),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name())).expect("copied")),
        }
    }
}

/// A node's directory with the outbox of an earlier release.
fn left_by(release: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a folder");
    let outboxes = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/outboxes"));
    copy(&outboxes.join(release), &dir.path().join("outbox"));
    dir
}

/// The resulting rows by ID, with how each ended and its duration.
fn finish(dir: &Path) -> BTreeSet<[String; 4]> {
    let outbox = Outbox::open(options(dir)).expect("opens");
    close_orphans(&outbox);
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let rows = all(dir);
    let reported: BTreeSet<_> =
        rows.iter().map(|row| ["id", "final", "reason", "duration_ms"].map(|c| row[c].clone())).collect();
    assert_eq!(reported.len(), rows.len(), "a row is there twice");
    reported
}

#[test]
fn outbox_of_each_release_is_migrated_completely() {
    for release in RELEASES {
        let dir = left_by(release);
        let outbox = Outbox::open(options(dir.path())).expect("opens");
        let folder = dir.path().join("outbox");
        let left: Vec<_> =
            fs::read_dir(&folder).expect("there").map(|entry| entry.expect("entry").file_name()).collect();
        assert_eq!(left, ["log"], "{release}: what was taken over is gone");
        let (kept, homes) = {
            let state = outbox.lock_state();
            let copies = state
                .replicas
                .replicated_nodes()
                .into_iter()
                .map(|node| (node, state.iter_replica_rows(node, b"").count()));
            (copies.collect::<Vec<_>>(), state.log.get(b"i").is_some())
        };
        assert!(matches!(kept[..], [(1 | 2, 4..)]), "{release}: the copy of the other node: {kept:?}");
        assert_eq!(homes, release != RELEASES[0], "the first one did not note whose it was");
        let finished = outbox.unexported_row_count();
        drop(outbox);
        let rows = finish(dir.path());
        let died = rows.iter().filter(|[_, is_final, reason, _]| is_final == "true" && reason == "process_died");
        // Four calls were up for ten seconds and more; those that were over were in no file yet.
        let long = died.filter(|[.., duration]| duration.parse::<u64>().is_ok_and(|ms| (10_000..20_000).contains(&ms)));
        assert_eq!((long.count(), rows.len() as u64), (4, 4 + finished), "{release}: {rows:?}");
        assert!(finished > 0, "{release}");
    }
}

/// The first start of this release is killed whenever.
#[test]
fn interrupted_migration_loses_and_duplicates_nothing() {
    for release in RELEASES {
        let dir = left_by(release);
        let expected = {
            drop(Outbox::open(options(dir.path())).expect("opens"));
            let log = fs::read(dir.path().join("outbox/log/000000000001.log")).expect("there");
            (finish(dir.path()), log)
        };
        let (expected, log) = expected;
        let mut entries = EntryIter::new(&log[SEGMENT_HEADER.len()..]);
        let mut ends = vec![0];
        while entries.next().is_some() {
            ends.push(entries.offset());
        }
        // With the last entry nothing of the former outbox is there any more.
        let ends = &ends[..ends.len() - 1];
        assert!(ends.len() > 3, "{release}");
        let torn = ends.iter().skip(1).map(|end| end - 5);
        for (place, cut) in ends.iter().copied().chain(torn).enumerate() {
            let dir = left_by(release);
            let folder = dir.path().join("outbox");
            if place % 2 == 1 {
                // It had made the changes of the journal.
                drop(LegacyOutbox::open(&folder).expect("opens"));
            }
            fs::create_dir_all(folder.join("log")).expect("made");
            fs::write(folder.join("log/000000000001.log"), &log[..SEGMENT_HEADER.len() + cut]).expect("written");
            assert_eq!(finish(dir.path()), expected, "{release}, killed after {cut} bytes");
        }
    }
}

/// This release died, the one before took its place for an hour, and now this one is there again.
#[test]
fn a_call_is_not_charged_for_the_uptime_of_an_earlier_release() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let now = supervise::now().wall;
    outbox.put_open_row(&CdrRow { answered: Some(now), ended: now, duration_ms: 0, ..row(1, 1) }).expect("kept");
    outbox.lock_state().write_heartbeat(Wall(now.0 + 8_000)).expect("kept");
    drop(outbox);
    let beat = postcard::to_allocvec(&(now.0 + 3_600_000)).expect("written");
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("short").to_le_bytes();
    let content = [&[0][..], &length(b"h"), b"h", &length(&beat), &beat].concat();
    let record = [&length(&content)[..], &crc32fast::hash(&content).to_le_bytes(), &content].concat();
    let journal = dir.path().join("outbox/journal");
    fs::create_dir_all(&journal).expect("made");
    fs::write(journal.join("000000000001.journal"), record).expect("written");
    let charged: Vec<_> = finish(dir.path()).into_iter().map(|[.., duration]| duration).collect();
    assert_eq!(charged, ["8000"]);
}

/// The node went back to the release before for a while, which left another outbox.
#[test]
fn rows_added_after_a_downgrade_are_migrated_too() {
    let dir = left_by(RELEASES[0]);
    let rows = finish(dir.path()).len();
    let another = left_by(RELEASES[1]);
    copy(&another.path().join("outbox"), &dir.path().join("outbox"));
    let both = finish(dir.path()).len();
    assert_eq!(both, rows + finish(another.path()).len());
}

/// The node was killed with two finished calls that were not yet exported, and one active call.
#[test]
fn cdr_logs_of_format_versions_2_and_3_open_with_their_prices() {
    ["28cfe83", "5f502b7"].into_iter().for_each(opens_with_its_prices);
}

fn opens_with_its_prices(release: &str) {
    let dir = left_by(release);
    finish(dir.path());
    let mut rows: Vec<_> =
        all(dir.path()).iter().map(|row| format!("{} {}", row["reason"], row["sell_amount"])).collect();
    rows.sort();
    let amount = &all(dir.path())[0]["sell_amount"];
    assert_eq!(amount.parse::<f64>(), Ok(0.06), "one minute at 0.06");
    assert_eq!(rows, ["bye", "bye", "process_died"].map(|reason| format!("{reason} {amount}")));
}
