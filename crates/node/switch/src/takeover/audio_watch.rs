//! Asks the relay about the audio of calls whose end this node may miss; see [`::call::Call::watch_audio`].

use crate::calls::Calls;
use primitives::clock::Instant;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// The requests between two pauses, which leave room in the relay's queues for new calls.
const REQUESTS_PER_BATCH: usize = 256;
const BATCH_PAUSE: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(crate) struct AudioWatch {
    is_due: AtomicBool,
    is_running: AtomicBool,
}

impl AudioWatch {
    /// Notes that a call has begun to wait for reports.
    pub(crate) fn wake(&self) {
        self.is_due.store(true, Ordering::Release);
    }

    pub(super) fn follow(&self, here: &Arc<Calls>, now: Instant) {
        if !is_cut_off(here, now) && !self.is_due.load(Ordering::Acquire)
            || self.is_running.swap(true, Ordering::AcqRel)
        {
            return;
        }
        self.is_due.store(false, Ordering::Release);
        let here = Arc::clone(here);
        supervise::spawn(async move {
            while supervise::catch_panic("takeover", request_reports(&here)).await == Some(true) {}
            here.takeover.audio.is_running.store(false, Ordering::Release);
        });
    }
}

fn is_cut_off(here: &Calls, now: Instant) -> bool {
    !here.cluster.holds_lease(now) || here.cluster.has_lost_uplink()
}

/// Returns whether any call is watched.
async fn request_reports(here: &Calls) -> bool {
    tokio::time::sleep(REPORT_INTERVAL).await;
    let (is_cut_off, mut calls) = (is_cut_off(here, supervise::now().mono), here.directory.some(usize::MAX));
    calls.retain(|(_, call)| {
        is_cut_off
            || call.slot.is_in_doubt(here.cluster.incarnation())
            || call.slot.turn().call().is_some_and(::call::Call::watches_audio)
    });
    let sessions = Vec::from_iter(calls.into_iter().filter_map(|(_, call)| call.slot.media()));
    for batch in sessions.chunks(REQUESTS_PER_BATCH) {
        batch.iter().for_each(|session| here.effects.media.relay.report_quiet(*session));
        tokio::time::sleep(BATCH_PAUSE).await;
    }
    !sessions.is_empty()
}
