//! Open rows are closed exactly once after a crash or takeover, and downtime is not charged.

use super::*;

#[test]
fn a_final_row_closes_the_open_one() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    outbox.put_open_row(&row(1, 1)).expect("kept");
    outbox.put_closed_row(&row(1, 1)).expect("kept");
    assert_eq!((outbox.unexported_row_count(), outbox.lock_state().replicated_row_count()), (1, 1));
    assert_eq!(
        (outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), outbox.unexported_row_count()),
        (1, 0)
    );
    assert_eq!(all(dir.path()).len(), 1);
    assert_eq!(
        (close_orphans(&outbox), outbox.lock_state().log.table_entries_from(b"o").count()),
        (0, 0),
        "the open row is gone with the finished one"
    );
}

/// Four calls end. The standby confirms the first; the node is fenced before it confirms the others.
#[test]
fn a_deferred_row_is_exported_once_and_only_if_no_other_node_has_the_call() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let id = |call| row(call, 1).call;
    for call in 1..=4 {
        outbox.put_open_row(&row(call, 1)).expect("kept");
        outbox.defer_final_row(Box::new(CdrRow { reason: "bye".into(), ..row(call, 1) })).expect("kept");
    }
    assert_eq!(
        (outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), outbox.unexported_row_count()),
        (0, 4)
    );
    outbox.finalise_deferred_row(id(1)).expect("kept");
    for (call, is_ours) in [(2, false), (3, true)] {
        outbox.abandon_call(id(call));
        // A confirmation that arrives too late.
        outbox.finalise_deferred_row(id(call)).expect("nothing");
        assert_eq!(outbox.lock_state().resolve_orphaned_rows(id(call), is_ours).expect("resolved"), 1);
    }
    assert_eq!(
        (outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), outbox.unexported_row_count()),
        (2, 1)
    );
    outbox.sync_with_heartbeat().expect("synced");
    drop(outbox);
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    assert_eq!(close_orphans(&outbox), 1, "the fourth survives a crash");
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let mut rows: Vec<_> = all(dir.path()).iter().map(|row| format!("{} {}", row["id"], row["reason"])).collect();
    rows.sort();
    assert_eq!(rows, ["7.1.1-1 bye", "7.1.3-1 bye", "7.1.4-1 bye"]);
}

#[test]
fn only_a_deferred_row_shows_that_the_switch_hung_up_under_the_lease() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let [deferred, held] =
        [1, 2].map(|call| CdrRow { ended_by: EndedBy::Switch, reason: "operator".into(), ..row(call, 1) });
    outbox.defer_final_row(Box::new(deferred.clone())).expect("kept");
    outbox.store_provisional_row(&held).expect("kept");
    let flags = [deferred.call, held.call].map(|call| {
        outbox.abandon_call(call);
        outbox.lock_state().orphaned_rows(call)[0].row.extension.is_ended_under_lease
    });
    assert_eq!(flags, [true, false]);
}

/// A call rings on a node that is cut off and fails there, while another node places it again.
#[test]
fn rows_of_an_unanswered_call_wait_until_their_writer_is_known() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let failed =
        |call, attempt, is_final| CdrRow { is_final, answered: None, reason: "no answer".into(), ..row(call, attempt) };
    for call in 1..=3 {
        outbox.store_provisional_row(&failed(call, 1, false)).expect("kept");
        outbox.store_provisional_row(&failed(call, 2, true)).expect("kept");
    }
    // Closed just before the node noticed the cut.
    outbox.defer_final_row(Box::new(failed(4, 1, true))).expect("kept");
    outbox.abandon_call(row(4, 1).call);
    assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 0);
    // The first call resumes here, the second and fourth were taken over, and the third is still held when the process
    // dies.
    outbox.put_closed_row(&failed(1, 1, false)).expect("kept");
    outbox.put_closed_row(&failed(1, 2, true)).expect("kept");
    outbox.abandon_call(row(2, 1).call);
    assert_eq!(outbox.lock_state().takeover_count_of_undecided_call(row(2, 1).call), Some(0));
    for taken in [2, 4] {
        outbox.lock_state().resolve_orphaned_rows(row(taken, 1).call, false).expect("resolved");
    }
    outbox.sync_with_heartbeat().expect("synced");
    drop(outbox);
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    assert_eq!(close_orphans(&outbox), 2);
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let mut rows: Vec<_> = all(dir.path()).iter().map(|row| format!("{} {}", row["id"], row["reason"])).collect();
    rows.sort();
    assert_eq!(rows, ["7.1.1-1 no answer", "7.1.1-2 no answer", "7.1.3-1 no answer", "7.1.3-2 no answer"]);
}

#[test]
fn a_node_that_takes_its_own_call_back_and_dies_again_writes_one_row() {
    let dir = tempfile::tempdir().expect("a folder");
    for takeovers in 0..2 {
        let outbox = Outbox::open(options(dir.path())).expect("opens");
        outbox.lock_state().load_orphans_and_set_end_times().expect("reads");
        outbox.put_open_row(&CdrRow { takeovers, ..row(1, 1) }).expect("kept");
        outbox.sync_with_heartbeat().expect("synced");
    }
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    assert_eq!(close_orphans(&outbox), 1);
}

/// That this process had taken a call over is no sign that it writes another row of it.
#[test]
fn a_deferred_row_of_a_taken_over_call_is_abandoned_like_any_other() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let taken = CdrRow { takeovers: 1, ..row(1, 1) };
    // The call's rows from an earlier incarnation wait as well.
    outbox.put_open_row(&row(1, 1)).expect("kept");
    outbox.abandon_call(taken.call);
    outbox.put_open_row(&taken).expect("kept");
    outbox.defer_final_row(Box::new(taken.clone())).expect("kept");
    assert!(has_retaken(&outbox, taken.call), "so far nobody else can have it");
    outbox.abandon_call(taken.call);
    assert!(!has_retaken(&outbox, taken.call) && has_taken(&outbox, taken.call));
    assert_eq!(outbox.lock_state().resolve_orphaned_rows(taken.call, true).expect("resolved"), 1);
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let rows = all(dir.path());
    assert_eq!((rows.len(), &*rows[0]["takeovers"]), (1, "1"));
}

#[test]
fn a_node_claims_a_call_until_another_node_takes_it_over() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let taken = CdrRow { takeovers: 1, ..row(1, 1) };
    outbox.put_open_row(&taken).expect("kept");
    outbox.abandon_call(taken.call);
    assert!(has_taken(&outbox, taken.call), "who has it now is not known");
    outbox.lock_state().resolve_orphaned_rows(taken.call, false).expect("resolved");
    assert!(!has_taken(&outbox, taken.call), "the other one would leave its record to this node");
    let own = row(2, 1);
    outbox.put_open_row(&own).expect("kept");
    outbox.abandon_call(own.call);
    outbox.lock_state().resolve_orphaned_rows(own.call, false).expect("resolved");
    assert!([taken.call, own.call].iter().all(|call| outbox.lock_state().has_left_cdrs_to_other_node(*call)));
    let is_open = |seconds: u64| {
        let now = supervise::now().wall.0 + seconds * 1_000;
        outbox.lock_state().was_call_just_lost_to_takeover(taken.call, Wall(now))
    };
    assert!(is_open(0) && !is_open(6), "a client that polls the nodes in turn must wait");
    outbox.put_open_row(&taken).expect("kept");
    assert!(has_taken(&outbox, taken.call) && !is_open(0), "it has come back");
}

/// A call ends whenever a file appears: an export that took it along would meet the next one behind its next file.
#[test]
fn export_terminates_while_new_rows_arrive() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    outbox.put_closed_row(&row(1, 1)).expect("kept");
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for call in 2..20 {
                let files_before = usize::try_from(call).expect("few") - 2;
                while files(dir.path()).len() == files_before && !done.load(Ordering::Relaxed) {
                    std::thread::yield_now();
                }
                outbox.put_closed_row(&row(call, 1)).expect("kept");
            }
        });
        assert_eq!(outbox.export_finished_rows(ExportThrottle::throttled()).expect("exports"), 1);
        assert_eq!(files(dir.path()).len(), 1);
        done.store(true, Ordering::Relaxed);
    });
    assert_eq!(
        (outbox.unexported_row_count(), outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports")),
        (18, 18)
    );
}

#[test]
fn a_crash_at_any_moment_leaves_no_open_row_of_a_call_that_is_finished() {
    for moment in ["before the export", "after naming the file", "after the export"] {
        let dir = tempfile::tempdir().expect("a folder");
        let outbox = Outbox::open(options(dir.path())).expect("opens");
        for call in 0..6 {
            outbox.put_open_row(&row(call, 1)).expect("kept");
        }
        // In another order than they began; two go on.
        for call in [3, 0, 5, 1] {
            outbox.put_closed_row(&row(call, 1)).expect("kept");
        }
        match moment {
            "before the export" => {}
            "after naming the file" => outbox.simulate_crash_after_file_rename().expect("stops"),
            _ => assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 4),
        }
        drop(outbox);
        let outbox = Outbox::open(options(dir.path())).expect("opens again");
        assert_eq!(close_orphans(&outbox), 2, "{moment}");
        outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
        let mut ids: Vec<String> = all(dir.path()).iter().map(|row| row["id"].clone()).collect();
        ids.sort_unstable();
        assert_eq!(ids, (0..6).map(|call| format!("7.1.{call}-1")).collect::<Vec<_>>(), "{moment}");
    }
}

#[test]
fn attempt_that_a_takeover_repeats_keeps_its_row_through_a_crash() {
    let dir = tempfile::tempdir().expect("a folder");
    let records = Handle::open(options(dir.path())).expect("opens");
    // The former node's INVITE gets the next free number, and the repeated attempt keeps its own.
    let former = CdrRow { egress_call_id: "former@y".into(), ..failed_attempt(1, 2) };
    records.outbox.put_closed_row(&former).expect("kept");
    let repeated = CdrRow { is_final: true, sip_code: 0, egress_call_id: "repeated@y".into(), ..failed_attempt(1, 1) };
    records.put_teardown(repeated.call, b"dialogs".to_vec(), Some(&repeated), true).expect("kept");
    let undialled = CdrRow { attempt: 0, egress_call_id: "".into(), ..repeated };
    records.put_teardown(undialled.call, b"dialogs".to_vec(), Some(&undialled), true).expect("kept");
    drop(records);

    let records = Handle::open(options(dir.path())).expect("opens again");
    records.outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");

    let rows = all(dir.path());
    let mut legs = Vec::from_iter(rows.iter().map(|row| ["id", "final", "egress_call_id"].map(|name| &*row[name])));
    legs.sort_unstable();
    assert_eq!(legs, [["7.1.1-2", "false", "former@y"], ["7.1.1-3", "true", "repeated@y"]]);
}

#[test]
fn a_call_with_a_failed_attempt_has_one_final_row_whatever_happens() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    // 1 fails over and dies with the process; 2 fails over, is answered and dies; 3 fails and is over in order.
    for call in 1..=3 {
        outbox.put_closed_row(&failed_attempt(call, 1)).expect("kept");
        outbox.put_closed_row(&failed_attempt(call, 2)).expect("kept");
    }
    outbox.put_open_row(&row(2, 3)).expect("kept");
    // A forked attempt that ends after the answer does not make the answered call an unanswered one.
    outbox.put_closed_row(&failed_attempt(2, 4)).expect("kept");
    outbox.put_closed_row(&CdrRow { is_final: true, ..failed_attempt(3, 3) }).expect("kept");
    drop(outbox);
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    assert_eq!(close_orphans(&outbox), 2);
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let rows = all(dir.path());
    let mut ids: Vec<&String> = rows.iter().map(|row| &row["id"]).collect();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), rows.len(), "every id is there once");
    let mut finals: Vec<[&str; 5]> = rows
        .iter()
        .filter(|row| row["final"] == "true")
        .map(|row| ["id", "sip_code", "ended_by", "reason", "answered"].map(|column| row[column].as_str()))
        .collect();
    finals.sort_unstable();
    assert_eq!(
        finals,
        [
            ["7.1.1-3", "500", "switch", "process_died", ""],
            ["7.1.2-3", "200", "switch", "process_died", "2026-01-01T00:00:02.000Z"],
            ["7.1.3-3", "503", "caller", "", ""],
        ]
    );
}

#[test]
fn process_downtime_is_not_charged() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let answered = supervise::now().wall;
    let open = |call| CdrRow { answered: Some(answered), ended: answered, duration_ms: 0, ..row(call, 1) };
    outbox.put_open_row(&open(1)).expect("kept");
    outbox.put_open_row(&CdrRow { answered: Some(Wall(answered.0 + 60_000)), ..open(2) }).expect("kept");
    drop(outbox);
    // No heartbeat was ever written: both ended when they began.
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    close_orphans(&outbox);
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    assert!(all(dir.path()).iter().all(|row| row["billed_seconds"] == "0" && row["answered"] == row["ended"]));
}

/// The final row for an open row whose process was last alive this many milliseconds after it was written.
fn orphaned(row: CdrRow, alive: u64) -> (u64, u64, Box<str>) {
    let mut row = row;
    outbox::close_orphan(&mut row, Wall(T0 + alive));
    (row.ended.0 - T0, row.duration_ms, (&*row.reason).into())
}

#[test]
fn a_call_with_an_unobserved_end_is_charged_by_one_clock_alone() {
    let open = |answered, ended, duration_ms| CdrRow {
        answered: Some(Wall(T0 + answered)),
        ended: Wall(T0 + ended),
        duration_ms,
        ..row(1, 1)
    };
    assert_eq!(orphaned(open(0, 0, 0), 8_000), (8_000, 8_000, "process_died".into()));
    // Taken over after 5 s, from a node whose clock is seven minutes ahead.
    assert_eq!(orphaned(open(420_000, 0, 5_000), 3_000), (428_000, 8_000, "process_died".into()));
    assert_eq!(
        orphaned(open(0, 9_000, 0), 8_000),
        (0, 0, "process_died".into()),
        "written after the last sign of life"
    );
    // The call had ended; only the node that writes its CDR was undecided.
    let ended = CdrRow { reason: "bye".into(), ..open(0, 6_000, 6_000) };
    assert_eq!(orphaned(ended, 600_000), (6_000, 6_000, "bye".into()));
}

#[test]
fn a_call_whose_end_was_not_reported_is_charged_to_its_end_after_a_restart() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    for call in 1..=2 {
        outbox.put_open_row(&row(call, 1)).expect("kept");
        outbox.store_provisional_end_time(&CdrRow { reason: "bye".into(), ..row(call, 1) }).expect("kept");
    }
    outbox.store_provisional_end_time(&CdrRow { reason: "bye".into(), ..row(3, 1) }).expect("it was never open here");
    // Of one it becomes known in time.
    outbox.put_closed_row(&CdrRow { reason: "bye".into(), ..row(1, 1) }).expect("kept");
    outbox.sync_with_heartbeat().expect("synced");
    drop(outbox);
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    assert_eq!(close_orphans(&outbox), 1);
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let rows: Vec<_> =
        all(dir.path()).iter().map(|row| ["id", "reason", "billed_seconds"].map(|c| row[c].clone())).collect();
    assert_eq!(rows, [["7.1.1-1", "bye", "4"], ["7.1.2-1", "bye", "4"]]);
}

/// The disk refuses everything for a while: nothing of it is lost, and no call is charged until the next start.
#[test]
fn a_refused_write_is_retried_and_a_crash_before_that_overcharges_nothing() {
    for dies in [false, true] {
        let dir = tempfile::tempdir().expect("a folder");
        let outbox = Outbox::open(options(dir.path())).expect("opens");
        let now = supervise::now().wall;
        let open = |call| CdrRow { answered: Some(now), ended: now, duration_ms: 0, ..row(call, 1) };
        outbox.put_open_row(&open(1)).expect("kept");
        outbox.sync_with_heartbeat().expect("synced");
        assert!(outbox.can_store_new_call());
        let heal = outbox.break_disk();
        outbox.put_closed_row(&CdrRow { reason: "bye".into(), ..row(1, 1) }).expect("kept in memory");
        outbox.put_closed_row(&CdrRow { reason: "bye".into(), ..row(2, 1) }).expect("kept in memory");
        outbox.writer.write_pending();
        assert!(!outbox.can_store_new_call(), "no new call is taken");
        outbox.sync_with_heartbeat().expect_err("it is refused");
        if !dies {
            heal();
            outbox.sync_with_heartbeat().expect("it is taken");
            assert!(outbox.can_store_new_call());
        }
        drop(outbox);
        if dies {
            heal();
        }
        let outbox = Outbox::open(options(dir.path())).expect("opens again");
        close_orphans(&outbox);
        outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
        let rows: Vec<_> =
            all(dir.path()).iter().map(|row| ["id", "reason", "billed_seconds"].map(|c| row[c].clone())).collect();
        if dies {
            assert!(rows.len() == 1 && rows[0][1] == "process_died", "{rows:?}");
            assert!(["0", "1"].contains(&&*rows[0][2]), "it was up for less than a second: {rows:?}");
        } else {
            assert_eq!(rows, [["7.1.1-1", "bye", "4"], ["7.1.2-1", "bye", "4"]]);
        }
    }
}

/// Its record waits until every other node has been asked, and that may take several lives of this one.
#[test]
fn a_call_is_charged_until_its_own_process_died_however_often_the_node_restarts() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let open = || {
        Outbox::open(Options { is_standalone: false, memory: Some(memory.clone()), ..options(dir.path()) })
            .expect("opens")
    };
    let outbox = open();
    let now = supervise::now().wall;
    outbox.put_open_row(&CdrRow { answered: Some(now), ended: now, duration_ms: 0, ..row(1, 1) }).expect("kept");
    for lived_for in [8_000, 600_000, 1_200_000] {
        open().lock_state().write_heartbeat(Wall(now.0 + lived_for)).expect("memory");
        assert_eq!(open().lock_state().load_orphans_and_set_end_times().expect("reads"), 1);
    }
    let outbox = open();
    assert_eq!(close_orphans(&outbox), 1);
    outbox.export_all(ExportThrottle::unthrottled()).expect("exports");
    assert_eq!(all(dir.path())[0]["duration_ms"], "8000");
}

/// The journal that a node of the first release left when it was killed: calls that were up, one of them taken over,
/// one that had failed at a first carrier, finished rows, one of them of a removed node.
#[test]
fn an_outbox_of_the_first_release_is_read_whole() {
    let dir = tempfile::tempdir().expect("a folder");
    let journal = dir.path().join("outbox").join("journal");
    std::fs::create_dir_all(&journal).expect("made");
    std::fs::write(journal.join("000000000001.journal"), include_bytes!("first-release.journal")).expect("written");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    assert_eq!((outbox.unexported_row_count(), close_orphans(&outbox)), (3, 3));
    assert!(has_taken(&outbox, CallId { shard: 7, epoch: 1, call: 2 }));
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let columns = ["id", "final", "node", "duration_ms", "reason", "sip_code", "egress_trunk"];
    let mut rows: Vec<_> = all(dir.path()).iter().map(|row| columns.map(|column| row[column].clone())).collect();
    rows.sort_unstable();
    assert_eq!(
        rows,
        [
            ["7.1.1-1", "true", "fra-1", "58000", "process_died", "200", "alpha"],
            ["7.1.2-1", "true", "fra-1", "58000", "process_died", "200", "alpha"],
            ["7.1.3-1", "true", "fra-1", "3001", "bye", "200", "alpha"],
            ["7.1.4-1", "false", "fra-1", "0", "no_capacity", "503", "alpha"],
            ["7.1.4-2", "true", "fra-1", "0", "process_died", "500", ""],
            ["7.1.5-1", "true", "lon-1", "3001", "bye", "200", "alpha"],
        ]
    );
}

#[test]
fn a_node_that_took_a_call_over_and_died_closes_its_row_itself() {
    let dir = tempfile::tempdir().expect("a folder");
    let taken = CdrRow { takeovers: 1, ..row(1, 1) };
    {
        let outbox = Outbox::open(options(dir.path())).expect("opens");
        outbox.put_open_row(&taken).expect("kept");
        assert!(has_taken(&outbox, taken.call) && has_retaken(&outbox, taken.call));
        outbox.lock_state().abandon_call(taken.call, taken.ended);
        assert!(!has_retaken(&outbox, taken.call), "another node owns the call now");
        outbox.put_open_row(&taken).expect("kept");
        assert!(has_retaken(&outbox, taken.call), "it has come once more");
    }
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    assert!(has_taken(&outbox, taken.call), "others leave the call's record to this node");
    assert!(!has_retaken(&outbox, taken.call), "so this node must not leave it to itself");
}

#[test]
fn calls_that_were_taken_over_are_remembered_for_days_and_not_for_ever() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = Outbox::open(Options { memory: Some(memory), ..options(dir.path()) }).expect("opens");
    let taken = |call| CdrRow { takeovers: 1, ..row(call, 1) };
    (0..1_100).for_each(|call| outbox.put_open_row(&taken(call)).expect("kept"));
    let now = supervise::now().wall.0;
    let day = 86_400_000;
    for (days, remembered) in [(6, 1_100), (8, 0)] {
        outbox.forget_expired_takeovers(Wall(now + days * day)).expect("kept");
        assert_eq!((0..1_100).filter(|call| has_taken(&outbox, taken(*call).call)).count(), remembered);
    }
}

#[test]
fn both_legs_of_a_transferred_call_have_a_row_when_the_process_dies() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    // 1 dies while both of its legs are counted; of 2 one has ended, of 3 both have.
    for call in 1..=3 {
        outbox.put_open_row(&row(call, 1)).expect("kept");
        outbox.put_open_row(&CdrRow { is_final: false, ..row(call, 1) }).expect("kept");
        outbox.put_open_row(&row(call, 2)).expect("kept");
    }
    for call in 2..=3 {
        outbox.put_closed_row(&CdrRow { is_final: false, ..row(call, 1) }).expect("kept");
    }
    outbox.put_closed_row(&row(3, 2)).expect("kept");
    drop(outbox);
    let outbox = Outbox::open(options(dir.path())).expect("opens again");
    assert_eq!(close_orphans(&outbox), 3);
    assert_eq!(close_orphans(&outbox), 0, "nothing is left");
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let mut rows: Vec<_> = all(dir.path()).iter().map(|row| (row["id"].clone(), row["final"].clone())).collect();
    rows.sort();
    let ids: Vec<_> = rows.iter().map(|(id, is_final)| (&id[id.len() - 3..], is_final == "true")).collect();
    assert_eq!(ids, [("1-1", false), ("1-2", true), ("2-1", false), ("2-2", true), ("3-1", false), ("3-2", true)]);
}

#[test]
fn small_step_of_the_wall_clock_is_not_billed_after_a_crash() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let now = outbox.steady_wall_time();
    outbox.put_open_row(&CdrRow { ended: Wall(now.0 - 700), ..row(1, 1) }).expect("kept");
    outbox.lock_state().write_heartbeat(now).expect("kept");
    assert_eq!(close_orphans(&outbox), 1);
    outbox.export_all(ExportThrottle::unthrottled()).expect("exports");
    assert_eq!(all(dir.path())[0]["duration_ms"], "3001");
}

#[test]
fn a_node_that_is_cut_off_lists_its_ended_calls_outside_the_cdr_files() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let path = dir.path().join(format!("{}.undecided", outbox.options.node));
    (1..=2).for_each(|call| outbox.put_open_row(&CdrRow { reason: "".into(), ..row(call, 1) }).expect("kept"));
    outbox.defer_final_row(Box::new(CdrRow { reason: "bye".into(), ..row(1, 1) })).expect("kept");
    for (is_cut_off, lines) in [(true, Some(2)), (false, None)] {
        outbox.is_cut_off.store(is_cut_off, std::sync::atomic::Ordering::Relaxed);
        assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 0);
        assert_eq!(std::fs::read_to_string(&path).ok().map(|text| text.lines().count()), lines);
    }
}

#[test]
fn hangup_is_still_known_after_its_row_has_become_an_observation() {
    let folder = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(folder.path())).expect("opens");
    let ended = |call, ended_by| CdrRow { reason: "bye".into(), ended_by, ..row(call, 1) };
    for (row, is_hangup) in [(ended(1, EndedBy::Caller), true), (ended(2, EndedBy::Switch), false)] {
        let call = row.call;
        outbox.defer_final_row(Box::new(row)).expect("kept");
        outbox.abandon_call(call);
        assert_eq!(outbox.lock_state().has_undecided_hangup_row(call), is_hangup);
    }
}
