//! Asks the relay about the audio of calls whose end this node may miss; see [`::call::Call::watch_audio`].

use super::Takeover;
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
pub(super) struct AudioWatch {
    is_due: AtomicBool,
    is_running: AtomicBool,
    partition: Mutex<SuspectedPartition>,
}

#[derive(Clone, Copy, Default)]
struct SuspectedPartition {
    /// The number of nodes that are silent for an unknown reason.
    silent_nodes: usize,
    /// Until when that counts as a partition.
    until: Instant,
}

impl Takeover {
    /// Notes that a call has begun to wait for reports.
    pub(crate) fn mark_audio_watch_due(&self) {
        self.audio.is_due.store(true, Ordering::Release);
    }

    pub(crate) fn connectivity(&self, now: Instant) -> NodeConnectivity {
        let partition = *self.audio.partition.lock();
        if !self.cluster.holds_lease(now) || self.cluster.has_lost_uplink() {
            NodeConnectivity::CutOff
        } else if partition.silent_nodes > 0 && now < partition.until {
            NodeConnectivity::Partitioned
        } else {
            NodeConnectivity::Whole
        }
    }

    pub(super) fn start_audio_watch_if_needed(self: &Arc<Self>, now: Instant) {
        let silent_nodes = self.silent_nodes.count_possibly_running_nodes();
        let mut partition = self.audio.partition.lock();
        if silent_nodes > partition.silent_nodes {
            partition.until = now + PARTITION_AUDIO_WATCH_PERIOD;
        }
        partition.silent_nodes = silent_nodes;
        drop(partition);
        let is_needed = self.connectivity(now) != NodeConnectivity::Whole || self.audio.is_due.load(Ordering::Acquire);
        if !is_needed || self.audio.is_running.swap(true, Ordering::AcqRel) {
            return;
        }
        self.audio.is_due.store(false, Ordering::Release);
        let takeover = Arc::clone(self);
        supervise::spawn(async move {
            while supervise::catch_panic("takeover", takeover.request_audio_reports()).await == Some(true) {}
            takeover.audio.is_running.store(false, Ordering::Release);
        });
    }

    /// Returns whether any call is watched.
    async fn request_audio_reports(&self) -> bool {
        tokio::time::sleep(AUDIO_WATCH_INTERVAL).await;
        let watches_all = self.connectivity(supervise::now().mono) != NodeConnectivity::Whole;
        let mut calls = self.calls.list_calls();
        calls.retain(|(_, call)| {
            watches_all
                || call.slot.may_have_been_taken_over(self.cluster.incarnation())
                || call.slot.lock_for_turn().call().is_some_and(::call::Call::needs_silence_reports)
        });
        let sessions = Vec::from_iter(calls.into_iter().filter_map(|(_, call)| call.slot.relay_session()));
        for batch in sessions.chunks(AUDIO_WATCH_REQUESTS_PER_BATCH) {
            batch.iter().for_each(|session| self.effects.media.relay.report_quiet(*session));
            tokio::time::sleep(AUDIO_WATCH_BATCH_PAUSE).await;
        }
        !sessions.is_empty()
    }
}
