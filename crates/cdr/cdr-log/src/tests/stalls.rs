//! A stalled disk holds up no call, closes admission, and loses nothing.

use super::*;
use crate::Handle;
use crate::outbox::writer::MAX_WRITE_WAIT;
use crate::stall::sync_and_watch;
use call_record::CdrOperation;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn calls_begin_and_end_while_a_write_is_stuck() {
    let dir = tempfile::tempdir().expect("a folder");
    let handle = Handle::open(options(dir.path())).expect("opens");
    let stuck_write = handle.outbox.writer.pause_writes();
    let began = std::time::Instant::now();
    for call in 0..1_000 {
        handle.store_cdr(&CdrOperation::Open(Box::new(row(call, 1)))).expect("kept");
        handle.store_cdr(&CdrOperation::Close(Box::new(row(call, 1)))).expect("kept");
    }
    assert!(began.elapsed() < Duration::from_secs(8), "each call has waited for the disk");
    drop(stuck_write);
    assert_eq!(handle.outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 1_000);
}

#[test]
fn ringing_call_without_a_standby_waits_for_a_fast_disk() {
    let dir = tempfile::tempdir().expect("a folder");
    let handle = Handle::open(options(dir.path())).expect("opens");
    let writer = &handle.outbox.writer;
    // On a busy machine, any one write may be slow.
    let has_fast_write = (1..1_000).any(|call| {
        handle.store_cdr(&CdrOperation::Close(Box::new(row(call, 1)))).expect("kept");
        writer.write_pending();
        !writer.is_disk_slow()
    });
    assert!(has_fast_write);

    let _stuck_write = writer.pause_writes();
    let ringing = CdrRow { is_final: true, sip_code: 0, ..failed_attempt(0, 1) };
    handle.put_teardown(ringing.call, b"dialogs".to_vec(), Some(&ringing), true).expect("kept");
    assert!(!writer.is_disk_slow(), "a call with a standby has waited until its timeout");
    let began = std::time::Instant::now();
    handle.put_teardown(ringing.call, b"later dialogs".to_vec(), Some(&ringing), false).expect("kept");
    assert!(began.elapsed() >= MAX_WRITE_WAIT, "its INVITE would leave before its row is written");
}

#[tokio::test(start_paused = true)]
async fn no_call_is_admitted_from_an_overdue_sync_until_a_timely_one() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let handle = Handle::open(Options { memory: Some(memory.clone()), ..options(dir.path()) }).expect("opens");
    memory.set_stalled(true);
    handle.store_cdr(&CdrOperation::Close(Box::new(row(1, 1)))).expect("kept");
    let sync = tokio::spawn(sync_and_watch(Arc::clone(&handle.outbox)));
    tokio::time::sleep(Duration::from_millis(1_900)).await;
    assert!(handle.can_store_new_call());
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(!handle.can_store_new_call());
    memory.set_stalled(false);
    sync.await.expect("ends").expect("ends").expect("synced");
    assert!(!handle.can_store_new_call(), "the next sync may be as slow");
    sync_and_watch(Arc::clone(&handle.outbox)).await.expect("ends").expect("synced");
    assert!(handle.can_store_new_call());
    memory.lose_unsynced();
    drop(handle);
    let handle = Handle::open(Options { memory: Some(memory), ..options(dir.path()) }).expect("opens");
    assert_eq!(handle.unexported_row_count(), 1);
}

#[test]
fn a_new_replica_gets_the_rows_that_wait_for_the_disk() {
    let dir = tempfile::tempdir().expect("a folder");
    let memory = MemoryFolder::default();
    let outbox = Outbox::open(Options { memory: Some(memory.clone()), ..options(dir.path()) }).expect("opens");
    memory.set_stalled(true);
    outbox.put_closed_row(&row(1, 1)).expect("kept");
    outbox.begin_replica();
    let mut state = outbox.lock_state();
    state.backlog.mark_transfer_complete();
    assert_eq!(state.backlog.first_unreplicated_row(), 0, "the row is in the backlog");
}
