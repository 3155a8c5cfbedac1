//! Ends the calls that this node had when it crashed, unless another node continues them. The CDR log closes their
//! rows by itself.

use super::reclaim::{self, StoredTeardown, TakeoverStatus};
use crate::calls::Calls;
use crate::calls::slot::CallSlot;
use crate::counters::check_stored;
use ::call::{Call, CallId};
use sip::peek::UnparsedMessagePeek;
use std::sync::Arc;
use std::time::Duration;

/// How many calls are ended at a time.
const CRASHED_CALLS_PER_BATCH: usize = 20;
/// The pause before them, which limits the rate to 2,000 calls per second.
const CRASHED_CALL_BATCH_PAUSE: Duration = Duration::from_millis(10);
/// The interval for asking the other nodes about the calls.
const CRASHED_CALL_LOCATE_INTERVAL: Duration = Duration::from_millis(500);

struct CrashedCall {
    id: CallId,
    takeovers: u32,
    teardown: Vec<u8>,
}

/// Starts ending those calls. Call it just before the SIP sockets are read.
pub(crate) fn end_calls(here: &Arc<Calls>) {
    let (records, mut calls) = (&here.effects.records, Vec::new());
    for teardown in records.take_teardowns() {
        match restore(here, &teardown) {
            Ok((call, invite)) => {
                // Its INVITE may still be retransmitted before it is its turn.
                invite.iter().for_each(|invite| here.takeover.invites.insert(invite));
                calls.push(CrashedCall {
                    id: call.id(),
                    takeovers: records.waiting_takeovers(call.id()).unwrap_or(0),
                    teardown,
                });
            }
            Err(error) => {
                tracing::error!(%error, "call: a call of the previous process is unreadable; its parties get no BYE")
            }
        }
    }
    if calls.is_empty() {
        return;
    }
    tracing::warn!(
        calls = calls.len(),
        "call: ending the calls that were active when the process died, unless they were taken over"
    );
    let here = Arc::clone(here);
    supervise::spawn(async move {
        while !calls.is_empty() {
            // After a panic, the remaining teardowns stay on disk for the next start.
            calls = supervise::catch_panic("takeover", end_decided(&here, calls)).await.unwrap_or_default();
            tokio::time::sleep(CRASHED_CALL_LOCATE_INTERVAL).await;
        }
    });
}

/// Returns the calls whose fate is not known yet.
async fn end_decided(here: &Arc<Calls>, calls: Vec<CrashedCall>) -> Vec<CrashedCall> {
    let (mut statuses, mut undecided) = (Vec::new(), Vec::new());
    if here.cluster.parts() == 1 {
        statuses.resize(calls.len(), TakeoverStatus::Unclaimed);
    } else if here.cluster.holds_lease(supervise::now().mono) {
        for page in calls.chunks(reclaim::CALLS_PER_RECLAIM_QUERY) {
            statuses.extend(reclaim::locate(here, &Vec::from_iter(page.iter().map(|it| (it.id, it.takeovers)))).await);
        }
    } else {
        return calls;
    }
    for (index, (crashed, status)) in calls.into_iter().zip(statuses).enumerate() {
        if matches!(status, TakeoverStatus::Undecided | TakeoverStatus::Unsettled) {
            undecided.push(crashed);
            continue;
        }
        if index % CRASHED_CALLS_PER_BATCH == 0 {
            tokio::time::sleep(CRASHED_CALL_BATCH_PAUSE).await;
        }
        let Ok((mut call, invite)) = restore(here, &crashed.teardown) else { continue };
        if matches!(status, TakeoverStatus::Unclaimed | TakeoverStatus::Over)
            && here.directory.find(crashed.id).is_none()
        {
            let key = invite.as_deref().and_then(UnparsedMessagePeek::of).map(|peek| here.directory.key(&peek.whole()));
            if here.adopt(crashed.id, Arc::new(CallSlot::new(key)), Box::new(call), supervise::now().mono).is_err() {
                metrics::counter!("tandem_takeover_calls_total", "result" => "refused").increment(1);
            }
        } else {
            // Only the legs that the other node has not connected are ended.
            let teardowns = std::iter::from_fn(|| call.poll_effect()).filter_map(StoredTeardown::of).collect();
            here.takeover.reclaim.keep(crashed.id, crashed.takeovers, teardowns);
        }
        check_stored(here.effects.records.delete_teardown(crashed.id));
    }
    undecided
}

fn restore(here: &Calls, teardown: &[u8]) -> Result<(Call, Option<bytes::Bytes>), ::call::Error> {
    here.contexts.with(|cx| Call::tear_down(teardown, cx, supervise::now()))
}
