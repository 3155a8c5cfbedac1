//! Asks the relay about the audio of calls whose end this node may miss; see [`::call::Call::watch_audio`].

use crate::calls::Calls;
use ::call::NodeConnectivity;
use parking_lot::Mutex;
use primitives::clock::Instant;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const AUDIO_WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The requests between two pauses, which leave room in the relay's queues for new calls.
const AUDIO_WATCH_REQUESTS_PER_BATCH: usize = 256;
const AUDIO_WATCH_BATCH_PAUSE: Duration = Duration::from_millis(5);
/// How long calls are watched after a site has gone silent. By then, the media timeout has ended those that lost a
/// party.
const PARTITION_AUDIO_WATCH_PERIOD: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(crate) struct AudioWatch {
    is_due: AtomicBool,
    is_running: AtomicBool,
    /// The number of nodes that are silent for an unknown reason, and until when that counts as a partition.
    partition: Mutex<(usize, Instant)>,
}

impl AudioWatch {
    /// Notes that a call has begun to wait for reports.
    pub(crate) fn wake(&self) {
        self.is_due.store(true, Ordering::Release);
    }

    pub(crate) fn connectivity(&self, here: &Calls, now: Instant) -> NodeConnectivity {
        let (silent_nodes, until) = *self.partition.lock();
        if !here.cluster.holds_lease(now) || here.cluster.has_lost_uplink() {
            NodeConnectivity::CutOff
        } else if silent_nodes > 0 && now < until {
            NodeConnectivity::Partitioned
        } else {
            NodeConnectivity::Whole
        }
    }

    fn count_silent_nodes(&self, count: usize, now: Instant) {
        let (known, until) = &mut *self.partition.lock();
        if count > std::mem::replace(known, count) {
            *until = now + PARTITION_AUDIO_WATCH_PERIOD;
        }
    }

    pub(super) fn follow(&self, here: &Arc<Calls>, now: Instant) {
        self.count_silent_nodes(here.takeover.health.silent_nodes(), now);
        if self.connectivity(here, now) == NodeConnectivity::Whole && !self.is_due.load(Ordering::Acquire)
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

/// Returns whether any call is watched.
async fn request_reports(here: &Calls) -> bool {
    tokio::time::sleep(AUDIO_WATCH_INTERVAL).await;
    let watches_all = here.takeover.audio.connectivity(here, supervise::now().mono) != NodeConnectivity::Whole;
    let mut calls = here.directory.some(usize::MAX);
    calls.retain(|(_, call)| {
        watches_all
            || call.slot.is_in_doubt(here.cluster.incarnation())
            || call.slot.turn().call().is_some_and(::call::Call::watches_audio)
    });
    let sessions = Vec::from_iter(calls.into_iter().filter_map(|(_, call)| call.slot.media()));
    for batch in sessions.chunks(AUDIO_WATCH_REQUESTS_PER_BATCH) {
        batch.iter().for_each(|session| here.effects.media.relay.report_quiet(*session));
        tokio::time::sleep(AUDIO_WATCH_BATCH_PAUSE).await;
    }
    !sessions.is_empty()
}
