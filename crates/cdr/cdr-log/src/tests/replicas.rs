//! Copies of an outbox on another node: what they hold, and what becomes of them.

use super::super::backlog::REPLICATION_TIMEOUT;
use super::super::op::{KeyValueOp, ROW_KEY_RANGE_START, row_key};
use super::super::outbox::reader::ReaderCursor;
use super::super::outbox::replicas::MAX_REPLICA_ROWS;

use super::super::wire::{ReplicaVersion, ReplicationBatch};
use super::*;
use placement::NodeId;
use std::path::Path;

/// The node whose rows are copied.
const NODE: NodeId = 2;

fn among_others(dir: &Path, memory: &MemoryFolder) -> Outbox {
    let options = Options { is_standalone: false, memory: Some(memory.clone()), ..options(dir) };
    Outbox::open(options).expect("opens")
}

fn origin() -> OriginNode {
    OriginNode { node: "lon-1".into(), site: "lon".into() }
}

/// Copies one outbox to another, part by part, as over a mesh that loses nothing.
struct Copying<'a> {
    from: &'a Outbox,
    to: &'a Outbox,
    mark: ReplicaVersion,
}

impl<'a> Copying<'a> {
    fn begin(from: &'a Outbox, to: &'a Outbox, term: u64) -> Self {
        let mark = ReplicaVersion { incarnation: 1, term, number: 0, is_whole: false };
        let mut copying = Self { from, to, mark };
        let mut rest = Some(from.begin_replica());
        while let Some(rows) = rest.take() {
            let (changes, next) = from.read_replica_backfill_page(rows).expect("reads");
            copying.mark.is_whole = next.is_none();
            copying.send(changes);
            rest = next;
        }
        from.lock_state().backlog.mark_transfer_complete();
        copying
    }

    fn send(&mut self, changes: Vec<KeyValueOp>) {
        self.mark.number += 1;
        let rows = self.from.lock_state().replicated_row_count();
        let part = ReplicationBatch { mark: self.mark, alive: T0 + 60_000, rows, changes };
        assert_eq!(self.to.apply_replication_batch(NODE, origin(), part).expect("kept"), Some(self.mark));
    }

    /// Sends what is new.
    fn go_on(&mut self) {
        let (changes, count, _) = self.from.lock_state().backlog.oldest_batch(usize::MAX);
        self.send(changes);
        self.from.lock_state().backlog.drop_confirmed(count);
    }
}

/// The replica of the node: the key and value of each row.
fn kept(outbox: &Outbox) -> Vec<(Vec<u8>, Vec<u8>)> {
    let state = outbox.lock_state();
    state.iter_replica_rows(NODE, b"").map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

/// The open and finished rows of an outbox.
fn own(outbox: &Outbox) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (mut rows, passed) = {
        let state = outbox.lock_state();
        let open = state.log.table_entries_from(ROW_KEY_RANGE_START).take_while(|(key, _)| key.starts_with(b"o"));
        let open: Vec<_> = open.map(|(key, value)| (key.to_vec(), value.to_vec())).collect();
        (open, state.first_unexported_row())
    };
    let finished = outbox.read_finished_rows(&mut ReaderCursor::starting_at(passed), u64::MAX, |row| {
        rows.push((row_key(row.number).to_vec(), row.bytes.clone()));
        true
    });
    finished.expect("reads");
    rows
}

fn copy(outbox: &Outbox, node: NodeId) -> Option<super::super::outbox::replicas::ReplicaInfo> {
    outbox.lock_state().replicas.replica_info(node).cloned()
}

#[test]
fn replica_equals_the_outbox_after_any_row_change() {
    let dir = tempfile::tempdir().expect("a folder");
    let stores = [MemoryFolder::default(), MemoryFolder::default()];
    let [ours, theirs] = stores.each_ref().map(|memory| among_others(dir.path(), memory));
    for call in 0..2_000 {
        ours.put_open_row(&row(call, 1)).expect("kept");
    }
    let mut copying = Copying::begin(&ours, &theirs, 1);
    assert!(copying.mark.number > 1, "it takes several parts");
    assert_eq!(kept(&theirs), own(&ours));
    for call in 0..100 {
        ours.put_closed_row(&row(call, 1)).expect("kept");
        ours.put_closed_row(&failed_attempt(5_000 + call, 1)).expect("kept");
    }
    assert_ne!(kept(&theirs), own(&ours));
    copying.go_on();
    assert_eq!(kept(&theirs), own(&ours));
    assert_eq!(ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 200);
    copying.go_on();
    assert_eq!(kept(&theirs), own(&ours), "what is in a file is in the copy no more");
    let before = own(&ours);
    // Many wait, so that they take several parts as well.
    for call in 100..1_500 {
        ours.put_closed_row(&row(call, 1)).expect("kept");
    }
    // A new copy replaces what is there, and what the holder has confirmed outlives its machine.
    Copying::begin(&ours, &theirs, 2);
    stores[1].lose_unsynced();
    drop(theirs);
    let theirs = among_others(dir.path(), &stores[1]);
    assert_eq!(kept(&theirs), own(&ours));
    assert_ne!(before, own(&ours));
    assert_eq!(copy(&theirs, NODE).map(|copy| copy.version.term), Some(2));
}

/// The disk has refused rows: the others have them all the same.
#[test]
fn rows_that_are_only_in_memory_are_replicated() {
    let dir = tempfile::tempdir().expect("a folder");
    let stores = [MemoryFolder::default(), MemoryFolder::default()];
    let [ours, theirs] = stores.each_ref().map(|memory| among_others(dir.path(), memory));
    for call in 0..3 {
        ours.put_open_row(&row(call, 1)).expect("kept");
    }
    stores[0].set_free_bytes(Some(100));
    ours.put_closed_row(&row(0, 1)).expect("kept in memory");
    assert!(!ours.can_store_new_call());
    ours.put_closed_row(&row(1, 1)).expect("kept in memory");
    let mut copying = Copying::begin(&ours, &theirs, 1);
    copying.go_on();
    let calls = |kind: u8| {
        let there = kept(&theirs).into_iter().filter(|(key, _)| key[0] == kind);
        there.map(|(_, value)| FinishedRow::decode(&value).expect("a row").row.call.call).collect::<Vec<_>>()
    };
    assert_eq!((calls(b'o'), calls(b'r')), (vec![2], vec![0, 1]));
    stores[0].set_free_bytes(None);
    ours.sync_with_heartbeat().expect("it is taken");
    assert!(ours.can_store_new_call());
    assert_eq!(kept(&theirs), own(&ours));
}

#[test]
fn replication_batches_are_accepted_only_in_order() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let theirs = among_others(dir.path(), &memory);
    let mark = |term, number| ReplicaVersion { incarnation: 1, term, number, is_whole: true };
    let part = |mark, changes| ReplicationBatch { mark, alive: T0, rows: 1, changes };
    let put = |key: &[u8]| vec![KeyValueOp::Put(key.to_vec(), vec![1])];
    let keep = |mark, key: &[u8]| theirs.apply_replication_batch(NODE, origin(), part(mark, put(key))).expect("kept");
    assert_eq!(keep(mark(1, 2), b"o2"), None, "the first one is not there");
    assert_eq!(keep(mark(1, 1), b"o1"), Some(mark(1, 1)));
    assert_eq!(keep(mark(1, 3), b"o3"), Some(mark(1, 1)));
    assert_eq!(keep(mark(1, 2), b"o2"), Some(mark(1, 2)));
    assert_eq!(keep(mark(1, 1), b"o9"), Some(mark(1, 2)), "it was there");
    assert_eq!(keep(mark(2, 1), b"o4"), Some(mark(2, 1)), "a newer copy");
    assert_eq!(keep(mark(1, 3), b"o9"), Some(mark(2, 1)), "of the older one");
    for strange in [&b"h"[..], b"t234567890123456", b"k1", b""] {
        assert_eq!(keep(mark(2, 2), strange), None, "nothing but rows");
    }
    let keys: Vec<_> = kept(&theirs).into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, [b"o1", b"o2", b"o4"]);
    assert_eq!(theirs.drop_replica(NODE, mark(1, 9)).expect("let go"), Some(mark(2, 1)));
    assert_eq!(kept(&theirs).len(), 3, "that was about an older one");
    assert_eq!(theirs.drop_replica(NODE, mark(2, 0)).expect("let go"), None);
    assert!(kept(&theirs).is_empty() && copy(&theirs, NODE).is_none());
}

/// The files of a node are not written for hours: its rows lie in memory here.
#[test]
fn only_the_node_with_too_many_rows_loses_its_replica() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let theirs = among_others(dir.path(), &memory);
    let keep = |node, number, rows| {
        let mark = ReplicaVersion { incarnation: 1, term: 1, number, is_whole: true };
        let part = ReplicationBatch { mark, alive: T0, rows, changes: Vec::new() };
        theirs.apply_replication_batch(node, origin(), part).expect("kept") == Some(mark)
    };
    let many = MAX_REPLICA_ROWS / 10 * 9;
    let some = MAX_REPLICA_ROWS / 5;
    assert!(keep(2, 1, many) && keep(3, 1, some));
    assert!(!keep(2, 2, many) && keep(3, 2, some));
    assert!(keep(2, 2, 1_000), "its files are written again");
}

/// A part that could not be forced to the disk comes again, and is not confirmed before it is there.
#[test]
fn batch_is_confirmed_only_once_it_is_durable() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let theirs = among_others(dir.path(), &memory);
    let mark = ReplicaVersion { incarnation: 1, term: 1, number: 1, is_whole: true };
    let part =
        || ReplicationBatch { mark, alive: T0, rows: 1, changes: vec![KeyValueOp::Put(b"o1".to_vec(), vec![1])] };
    memory.refuse_syncs(true);
    theirs.apply_replication_batch(NODE, origin(), part()).expect_err("not forced");
    theirs.apply_replication_batch(NODE, origin(), part()).expect_err("not yet either");
    memory.refuse_syncs(false);
    assert_eq!(theirs.apply_replication_batch(NODE, origin(), part()).expect("forced"), Some(mark));
    memory.lose_unsynced();
    drop(theirs);
    assert_eq!(kept(&among_others(dir.path(), &memory)), [(b"o1".to_vec(), vec![1])]);
}

#[test]
fn row_is_exported_only_after_replication_or_its_timeout() {
    let dir = tempfile::tempdir().expect("a folder");
    let stores = [MemoryFolder::default(), MemoryFolder::default()];
    let [ours, theirs] = stores.each_ref().map(|memory| among_others(dir.path(), memory));
    ours.put_closed_row(&row(1, 1)).expect("kept");
    assert_eq!(ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 0, "nobody has a copy yet");
    let mut copying = Copying::begin(&ours, &theirs, 1);
    ours.put_closed_row(&row(2, 1)).expect("kept");
    assert_eq!(
        (ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), all(dir.path()).len()),
        (1, 1)
    );
    copying.go_on();
    assert_eq!(
        (ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), all(dir.path()).len()),
        (1, 2)
    );
    ours.put_closed_row(&row(3, 1)).expect("kept");
    let now = supervise::now().mono;
    let bounds = [now, now + REPLICATION_TIMEOUT + Duration::from_secs(1)]
        .map(|at| ours.lock_state().backlog.first_row_awaiting_replication(at));
    assert_eq!(bounds, [2, u64::MAX]);
    // The node was removed: what the copy has is written where that is, the rest here.
    ours.put_closed_row(&row(4, 1)).expect("kept");
    copying.go_on();
    ours.put_closed_row(&row(5, 1)).expect("kept");
    ours.lock_state().is_disowned = true;
    assert_eq!(ours.export_all(ExportThrottle::unthrottled()).expect("exports"), 1);
    let calls: Vec<String> = all(dir.path()).iter().map(|row| row["call_id"].clone()).collect();
    assert_eq!(calls, ["7.1.1", "7.1.2", "7.1.5"]);
}

/// Takes over the rows. The process may die once the finished rows are taken.
fn inherit(outbox: &Outbox, dies: bool) -> u64 {
    let copy = copy(outbox, NODE).expect("a copy");
    let open = outbox.index_removed_node_open_rows(NODE).expect("reads");
    let mut taken = 0;
    for kind in [b"r", b"o"].into_iter().take(if dies { 1 } else { 2 }) {
        let (page, next) = outbox.lock_state().read_removed_node_row_page(NODE, kind, kind).expect("reads");
        assert!(next.is_none(), "they fit in one page");

        taken += outbox.lock_state().take_over_removed_node_rows(&copy, page, &open).expect("takes");
    }
    taken
}

#[test]
fn removed_nodes_rows_are_exported_once_under_its_name_unless_taken_over() {
    let dir = tempfile::tempdir().expect("a folder");
    let stores = [MemoryFolder::default(), MemoryFolder::default()];
    let [ours, theirs] = stores.each_ref().map(|memory| among_others(dir.path(), memory));
    // 1 and 2 are up, 3 is up and not decided, 4 is over, 5 has failed once, 6 is over while the copy is made.
    for call in [1, 2, 3, 4, 6] {
        ours.put_open_row(&row(call, 1)).expect("kept");
    }
    ours.put_closed_row(&row(4, 1)).expect("kept");
    ours.put_closed_row(&failed_attempt(5, 1)).expect("kept");
    let mut copying = Copying::begin(&ours, &theirs, 1);
    let open_6 = own(&ours)
        .into_iter()
        .find(|(_, value)| postcard::from_bytes::<CdrRow>(value).is_ok_and(|row| row.call.call == 6));
    let (key, value) = open_6.expect("it is open");
    ours.put_closed_row(&row(6, 1)).expect("kept");
    copying.go_on();
    copying.send(vec![KeyValueOp::Put(key, value)]);
    drop(ours);

    assert_eq!(inherit(&theirs, true), 3);
    stores[1].lose_unsynced();
    drop(theirs);
    let theirs = among_others(dir.path(), &stores[1]);
    assert_eq!(inherit(&theirs, false), 7, "the death of the machine took the rows and the mark together");
    assert_eq!(inherit(&theirs, false), 0);
    for call in [1, 2, 3, 5] {
        assert_eq!(theirs.lock_state().resolve_orphaned_rows(row(call, 1).call, call != 2).expect("resolved"), 1);
    }
    theirs.mark_replica_taken_over(NODE, copy(&theirs, NODE).expect("a copy")).expect("noted");
    theirs.export_all(ExportThrottle::unthrottled()).expect("exports");
    let rows = all(dir.path());
    let mut rows: Vec<_> = rows.iter().map(|row| ["id", "final", "node", "site", "reason"].map(|c| &*row[c])).collect();
    rows.sort_unstable();
    assert_eq!(
        rows,
        [
            ["7.1.1-1", "true", "lon-1", "lon", "process_died"],
            ["7.1.3-1", "true", "lon-1", "lon", "process_died"],
            ["7.1.4-1", "true", "lon-1", "lon", ""],
            ["7.1.5-1", "false", "lon-1", "lon", ""],
            ["7.1.5-2", "true", "lon-1", "lon", "process_died"],
            ["7.1.6-1", "true", "lon-1", "lon", ""],
        ]
    );
    // A node that comes late with an older replica learns that there was a newer one.
    drop(theirs);
    let theirs = among_others(dir.path(), &stores[1]);
    assert!(copy(&theirs, NODE).is_some_and(|copy| copy.is_taken) && kept(&theirs).is_empty());
}

/// Most nodes are lost for good, and those that are left begin another cluster.
#[test]
fn replicas_of_a_lost_cluster_are_exported_after_a_grace_period() {
    let dir = tempfile::tempdir().expect("a folder");
    let stores = [MemoryFolder::default(), MemoryFolder::default()];
    let [ours, theirs] = stores.each_ref().map(|memory| among_others(dir.path(), memory));
    ours.lock_state().record_owner("old", NODE, 7).expect("noted");
    theirs.lock_state().record_owner("old", 1, 3).expect("noted");
    ours.put_closed_row(&row(1, 1)).expect("kept");
    Copying::begin(&ours, &theirs, 1);
    drop((ours, theirs));

    let [ours, theirs] = stores.each_ref().map(|memory| among_others(dir.path(), memory));
    let empty = placement::Cluster::default();
    let left = |outbox: &Outbox| outbox.lock_state().replicas.replicas_to_take_over(&empty);
    let incarnations = ["old", "new"].map(|cluster| theirs.lock_state().ownership.last_incarnation(cluster));
    assert_eq!(incarnations, [3, 0]);
    theirs.lock_state().record_owner("new", 1, 1).expect("moved");
    assert!(copy(&theirs, NODE).is_none(), "the number is free for another node");
    let of_old = left(&theirs);
    assert!(matches!(&of_old[..], [(_, copy)] if copy.origin == origin()), "{of_old:?}");
    let (former, copy_of_old) = &of_old[0];
    assert!(!theirs.lock_state().ownership.has_rejoin_grace_expired(*former), "it may still come");
    // It does, and has its rows itself.
    ours.lock_state().record_owner("new", NODE, 1).expect("moved");
    let own = ours.lock_state().replica_version_of(*former);
    assert!(own.is_some_and(|own| own.takeover_rank() > copy_of_old.version.takeover_rank()));
    // It does not: an hour later its rows are written here, in another process.
    drop(theirs);
    let theirs = among_others(dir.path(), &stores[1]);
    theirs.lock_state().record_owner("new", 1, 2).expect("noted");
    assert_eq!(left(&theirs), of_old);
    // Yet another cluster is begun before that, with a copy of another node that has the same number there.
    ours.put_closed_row(&row(2, 1)).expect("kept");
    Copying::begin(&ours, &theirs, 1);
    drop((ours, theirs));
    let [ours, theirs] = stores.each_ref().map(|memory| among_others(dir.path(), memory));
    ours.lock_state().record_owner("newer", 9, 1).expect("noted");
    theirs.lock_state().record_owner("newer", 1, 1).expect("noted");
    let of_both = left(&theirs);
    assert!(of_both.len() == 2 && of_both.contains(&of_old[0]), "{of_both:?}");
    // The node that had that ID in either cluster still has its own rows.
    for (former, copy) in &of_both {
        let own = ours.lock_state().replica_version_of(*former);
        assert!(own.is_some_and(|own| own.takeover_rank() > copy.version.takeover_rank()), "{former:x}");
    }
    let (page, _) = theirs.lock_state().read_removed_node_row_page(*former, b"r", b"r").expect("reads");
    let open = theirs.index_removed_node_open_rows(*former).expect("reads");
    let taken = theirs.lock_state().take_over_removed_node_rows(copy_of_old, page, &open).expect("takes");
    assert_eq!(taken, 1);
    theirs.export_all(ExportThrottle::unthrottled()).expect("exports");
    let written = all(dir.path());
    assert_eq!((written.len(), &*written[0]["node"], &*written[0]["call_id"]), (1, "lon-1", "7.1.1"));
}

/// A node continues as its own cluster, admits others, and restarts some time later.
#[test]
fn copies_of_members_stay_theirs_after_a_rescue() {
    let dir = tempfile::tempdir().expect("a folder");
    let stores = [MemoryFolder::default(), MemoryFolder::default()];
    let [ours, theirs] = stores.each_ref().map(|memory| among_others(dir.path(), memory));
    theirs.lock_state().record_owner("old", 1, 3).expect("noted");
    theirs.lock_state().record_owner("rescued", 1, 3).expect("noted");
    ours.put_closed_row(&row(1, 1)).expect("kept");
    Copying::begin(&ours, &theirs, 1);
    drop(theirs);
    let theirs = among_others(dir.path(), &stores[1]);
    theirs.lock_state().record_owner("rescued", 1, 4).expect("noted");
    assert!(copy(&theirs, NODE).is_some(), "its node writes them itself");
}

#[test]
fn node_with_an_outdated_disk_recovers_from_its_replica() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let stores = [MemoryFolder::default(), MemoryFolder::default()];
    let [ours, theirs] = stores.each_ref().map(|memory| among_others(dirs[0].path(), memory));
    for call in 1..=3 {
        ours.put_open_row(&row(call, 1)).expect("kept");
    }
    ours.put_closed_row(&row(9, 1)).expect("kept");
    ours.sync_written_entries().expect("synced");
    let image = stores[0].boot_image();
    // 1 ends, 4 begins, and 5 is over but in no file yet.
    let mut copying = Copying::begin(&ours, &theirs, 1);
    ours.put_closed_row(&row(1, 1)).expect("kept");
    copying.go_on();
    assert_eq!(ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 2);
    ours.put_open_row(&row(4, 1)).expect("kept");
    ours.put_closed_row(&row(5, 1)).expect("kept");
    copying.go_on();
    drop(ours);

    let ours = among_others(dirs[1].path(), &image);
    let orphans = ours.lock_state().load_orphans_and_set_end_times().expect("reads");
    assert_eq!(orphans, 3);
    // A call of the present life has nothing to do with it.
    ours.put_open_row(&row(7, 1)).expect("kept");
    let kept_of = |incarnation, after| {
        theirs.lock_state().replica_page_for_restore(NODE, incarnation, after, ROW_KEY_RANGE_START)
    };
    assert_eq!(kept_of(2, 0), None, "of an earlier life than the disk is");
    assert_eq!(kept_of(1, T0 + 60_000), None, "the disk knows as much");
    let page = kept_of(1, T0).expect("it is later");
    assert_eq!((page.alive, page.next), (T0 + 60_000, None));
    let alive = Wall(supervise::now().wall.0 + 60_000);
    assert_eq!(ours.restore_from_replica(alive, page.rows, 0).expect("stored"), (3, 1));
    let waiting = ours.lock_state().orphans.len();
    assert_eq!(waiting, 3);
    ours.put_closed_row(&row(7, 1)).expect("kept");
    // Another node has taken 3 over.
    let dropped = ours.lock_state().resolve_orphaned_rows(row(3, 1).call, false).expect("dropped");
    assert_eq!(dropped, 1);
    assert_eq!(ours.close_orphans().expect("closed"), 2);
    ours.export_all(ExportThrottle::unthrottled()).expect("exports");
    let rows = all(dirs[1].path());
    let mut rows: Vec<_> = rows.iter().map(|row| ["id", "reason", "billed_seconds"].map(|c| &*row[c])).collect();
    rows.sort_unstable();
    assert_eq!(
        rows,
        [
            ["7.1.2-1", "process_died", "64"],
            ["7.1.4-1", "process_died", "64"],
            ["7.1.5-1", "", "4"],
            ["7.1.7-1", "", "4"],
            ["7.1.9-1", "", "4"],
        ]
    );
}

/// Else what another node has kept of the life before would be taken for what was, and the calls of a short one would
/// have no record.
#[test]
fn clock_set_back_does_not_make_the_disk_look_outdated() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let open = || {
        Outbox::open(Options { is_standalone: false, memory: Some(memory.clone()), ..options(dir.path()) })
            .expect("opens")
    };
    let until = |outbox: &Outbox| outbox.lock_state().recovery.until.0;
    open().lock_state().write_heartbeat(Wall(500_000)).expect("memory");
    let short = open();
    short.lock_state().write_heartbeat(Wall(80_000)).expect("memory");
    assert_eq!(short.lock_state().last_heartbeat().expect("memory"), Wall(80_000), "by this its calls are charged");
    let next = open();
    assert_eq!(until(&next), 500_000);
    next.lock_state().record_owner("one", 1, 3).expect("noted");
    next.lock_state().write_heartbeat(Wall(90_000)).expect("memory");
    assert_eq!(until(&open()), 90_000, "the others know this life");
}

/// Opens a feed whose sink collects rows.
fn feeder(outbox: &Arc<Outbox>) -> (crate::feed::SinkFeeder, super::feeds::Collector) {
    let sink = super::feeds::Collector::default();
    let feeder = crate::feed::SinkFeeder::open(Arc::clone(outbox), super::feeds::options(), Box::new(sink.clone()));
    (feeder.expect("opens"), sink)
}

#[test]
fn a_sink_backlog_stays_replicated_and_the_successor_delivers_it_without_exporting_it_again() {
    for is_rebuilt in [false, true] {
        let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
        let [ours, theirs] = dirs.each_ref().map(|dir| Arc::new(among_others(dir.path(), &MemoryFolder::default())));
        ours.lock_state().sink_backlog_limit = 25;
        theirs.lock_state().backlog.note_no_holder(false);
        let (mut own_feed, _) = feeder(&ours);
        let (mut successors_feed, successors_sink) = feeder(&theirs);
        let mut copying = Copying::begin(&ours, &theirs, 1);
        (0..40).for_each(|call| ours.put_closed_row(&row(call, 1)).expect("kept"));
        copying.go_on();
        assert_eq!(ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 40);
        assert_eq!(ours.lock_state().count_rows_beyond_replica(0), 15);
        assert_eq!(ours.lock_state().replicated_row_count(), 25);
        // Two batches of ten.
        assert_eq!((own_feed.deliver_batch(), own_feed.deliver_batch()), (Ok(true), Ok(true)));
        ours.put_closed_row(&row(40, 1)).expect("kept");
        copying.go_on();
        if is_rebuilt {
            Copying::begin(&ours, &theirs, 2);
        }

        let copy = copy(&theirs, NODE).expect("a replica");
        let (page, _) = theirs.lock_state().read_removed_node_row_page(NODE, b"r", b"r").expect("reads");

        theirs
            .lock_state()
            .take_over_removed_node_rows(&copy, page, &crate::removed_nodes::RemovedNodeOpenRowKeys::default())
            .expect("moved");
        while successors_feed.deliver_batch().expect("delivers") {}
        let ids = (20..=40).map(|call| format!("{}-1", row(call, 1).call));
        assert_eq!(successors_sink.ids(), ids.collect::<Vec<_>>());
        assert_eq!(theirs.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 1);
    }
}

#[test]
fn removing_a_sink_releases_its_backlog() {
    let dir = tempfile::tempdir().expect("a folder");
    let [ours, theirs] = [(); 2].map(|()| Arc::new(among_others(dir.path(), &MemoryFolder::default())));
    ours.lock_state().sink_backlog_limit = 100;
    drop(feeder(&ours));
    let mut copying = Copying::begin(&ours, &theirs, 1);
    (0..5).for_each(|call| ours.put_closed_row(&row(call, 1)).expect("kept"));
    copying.go_on();
    ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    for (removed, rows) in [("another", 5), ("db", 0)] {
        ours.lock_state().remove_sinks(|sink| sink == removed).expect("written");
        copying.go_on();
        assert_eq!(kept(&theirs).iter().filter(|(key, _)| crate::op::row_number(key).is_some()).count(), rows);
    }
}

#[test]
fn successor_derives_events_from_exported_rows_that_were_not_committed() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let [ours, theirs] = dirs.each_ref().map(|dir| Arc::new(among_others(dir.path(), &MemoryFolder::default())));
    ours.lock_state().sink_backlog_limit = 100;
    theirs.lock_state().backlog.note_no_holder(false);
    let [mut consumer, mut successor] = [&ours, &theirs].map(|outbox| crate::EventConsumer::new(Arc::clone(outbox)));
    consumer.open_at(0).expect("opens");
    successor.open_at(0).expect("opens");
    let mut copying = Copying::begin(&ours, &theirs, 1);
    (0..5).for_each(|call| ours.put_closed_row(&row(call, 1)).expect("kept"));
    copying.go_on();
    assert_eq!(ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 5);
    let [replicated, _] = [2, 3].map(|rows| {
        assert_eq!(consumer.read_rows(rows).expect("reads").len(), rows);
        consumer.advance_past_read().expect("not committed")
    });
    consumer.commit_position(replicated).expect("written");
    copying.go_on();

    let copy = copy(&theirs, NODE).expect("a replica");
    let (page, _) = theirs.lock_state().read_removed_node_row_page(NODE, b"r", b"r").expect("reads");

    theirs
        .lock_state()
        .take_over_removed_node_rows(&copy, page, &crate::removed_nodes::RemovedNodeOpenRowKeys::default())
        .expect("moved");
    theirs.sync_with_heartbeat().expect("the group sync");
    let ids: Vec<_> = successor.read_rows(10).expect("reads").iter().map(|row| row.id().to_owned()).collect();
    assert_eq!(ids, [2, 3, 4].map(|call| format!("{}-1", row(call, 1).call)));
    consumer.delete_cursor().expect("closes");
    assert_eq!(ours.lock_state().replicated_row_count(), 0);
}

#[test]
fn successor_rebuilds_exactly_the_files_that_had_no_mirror() {
    for is_new_replica in [false, true] {
        let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
        let [mut ours, theirs] = dirs.each_ref().map(|dir| among_others(dir.path(), &MemoryFolder::default()));
        ours.options.node = origin().node.into();
        ours.options.site = origin().site.into();
        ours.lock_state().sink_backlog_limit = 1_000;
        ours.lock_state().note_csv_files_mirrored("lon-1~1", "").expect("written");
        theirs.lock_state().backlog.note_no_holder(false);
        let mut copying = Copying::begin(&ours, &theirs, 1);
        for calls in [0..2, 2..600, 600..603] {
            calls.for_each(|call| ours.put_closed_row(&super::prices::priced(call)).expect("kept"));
            copying.go_on();
            ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
        }
        let ids = mirror::list_file_ids(&ours.csv_directory()).expect("lists");
        ours.lock_state().note_csv_files_mirrored("lon-1~1", &ids[0]).expect("written");
        ours.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
        copying.go_on();
        if is_new_replica {
            Copying::begin(&ours, &theirs, 2);
        }
        theirs.rebuild_csv_files_from_replica(NODE, &copy(&theirs, NODE).expect("a replica")).expect("written");
        let (folder, series) = mirror::CsvMirrors::new(dirs[1].path()).list_rebuilt_series().expect("lists").remove(0);
        assert_eq!((&*series, &mirror::list_file_ids(&folder).expect("lists")[..]), ("lon-1~1", &ids[1..]));
        for (_, name) in ids[1..].iter().filter_map(|id| id.split_once('/')) {
            assert!(std::fs::read(folder.join(name)).ok() == std::fs::read(ours.csv_directory().join(name)).ok());
        }
        let (page, _) = theirs.lock_state().read_removed_node_row_page(NODE, b"r", b"r").expect("reads");
        assert!(page[0].found.row.extension.is_exported, "a collector must not get the rows again");
        ours.lock_state().note_csv_files_mirrored("lon-1~1", &ids[2]).expect("written");
        assert_eq!(ours.lock_state().replicated_row_count(), 0);
    }
}

#[test]
fn exported_rows_count_as_at_risk_and_stay_replicated_until_they_are_posted() {
    let dir = tempfile::tempdir().expect("a folder");
    let [ours, theirs] = [(); 2].map(|()| among_others(dir.path(), &MemoryFolder::default()));
    ours.lock_state().sink_backlog_limit = 100;
    ours.lock_state().begin_posting(0, false).expect("written");
    (0..5).for_each(|call| ours.put_closed_row(&row(call, 1)).expect("kept"));
    assert_eq!(ours.lock_state().unreplicated_backlog(), 5);
    let mut copying = Copying::begin(&ours, &theirs, 1);
    assert_eq!(ours.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 5);
    for (posted, rows) in [(0, 5), (3, 2), (5, 0)] {
        ours.lock_state().note_posted(posted).expect("written");
        copying.go_on();
        assert_eq!(kept(&theirs).iter().filter(|(key, _)| crate::op::row_number(key).is_some()).count(), rows);
    }
}

#[test]
fn replica_from_an_outdated_disk_charges_nothing_if_its_node_was_already_removed() {
    for was_removed in [false, true] {
        let dir = tempfile::tempdir().expect("a folder");
        let memory = MemoryFolder::default();
        let ours = among_others(dir.path(), &MemoryFolder::default());
        let start = || among_others(dir.path(), &memory);
        ours.put_open_row(&row(1, 1)).expect("kept");
        ours.put_closed_row(&row(2, 1)).expect("kept");
        Copying::begin(&ours, &start(), 1);
        start().lock_state().note_disk_outdated(|_| was_removed).expect("stored");

        let restarted = start();
        let (finished, _) = restarted.lock_state().read_removed_node_row_page(NODE, b"r", b"r").expect("reads");
        assert_eq!(finished[0].found.is_booked, was_removed);
        assert_eq!(inherit(&restarted, false), 2);
        restarted.close_orphans().expect("closed");
        assert_eq!(restarted.unexported_row_count(), 1 + u64::from(!was_removed));
    }
}
