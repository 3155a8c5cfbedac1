//! Paces the chunks of large changes by what the links deliver.
//!
//! Raft replicates entries in order, so an urgent entry waits for all chunks ahead of it. The leader therefore appends
//! only as many as its members store within a few round trips. The limit follows the delay of each chunk, as in
//! delay-based congestion control.

use crate::LeadershipStatus;
use parking_lot::Mutex;
use placement::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The most bytes under way, which fills 50 Mbit/s at a round trip of 150 ms.
const MAX_WINDOW_BYTES: usize = 1 << 20;
/// After this long without a chunk, the window no longer describes the links.
const WINDOW_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The queueing delay that chunks may cause in the leader's log, beyond twice the delay of a lone chunk.
const LOG_QUEUEING_ALLOWANCE: Duration = Duration::from_millis(200);
/// Chunks no longer wait for a member that has stored nothing for this long. That is longer than a takeover, so the
/// links are free for it.
const MEMBER_SILENCE_TIMEOUT: Duration = Duration::from_secs(3);

/// Limits the bytes that are under way, to keep their queueing delay within an allowance.
pub(crate) struct DelayWindow {
    allowance: Duration,
    /// Makes the chunks enter in the order in which they came.
    turn: tokio::sync::Mutex<()>,
    state: watch::Sender<WindowState>,
}

#[derive(Default)]
struct WindowState {
    limit_bytes: usize,
    used_bytes: usize,
    shortest_delay: Option<Duration>,
    last_delivery: Option<Instant>,
}

/// A chunk's place in a [`DelayWindow`], which is freed on drop.
pub(crate) struct WindowPermit<'w> {
    window: &'w DelayWindow,
    bytes: usize,
    admitted: Instant,
}

impl DelayWindow {
    pub(crate) fn new(allowance: Duration) -> Self {
        Self { allowance, turn: tokio::sync::Mutex::new(()), state: watch::Sender::default() }
    }

    /// Waits until a chunk of this size fits. An empty window admits any chunk.
    pub(crate) async fn admit(&self, bytes: usize) -> WindowPermit<'_> {
        let _turn = self.turn.lock().await;
        let has_room = |state: &WindowState| state.used_bytes == 0 || state.used_bytes + bytes <= state.limit_bytes;
        // The sender outlives this wait.
        let _ = self.state.subscribe().wait_for(has_room).await;
        self.state.send_modify(|state| {
            if state.used_bytes == 0 && state.last_delivery.is_some_and(|at| at.elapsed() > WINDOW_IDLE_TIMEOUT) {
                *state = WindowState::default();
            }
            state.used_bytes += bytes;
        });
        WindowPermit { window: self, bytes, admitted: Instant::now() }
    }
}

impl WindowPermit<'_> {
    /// Adapts the window to this chunk's delay. In one round, it grows by a quarter or shrinks by half.
    pub(crate) fn record_delivery(self) {
        let delay = self.admitted.elapsed();
        self.window.state.send_modify(|state| {
            let shortest = state.shortest_delay.map_or(delay, |shortest| shortest.min(delay));
            state.shortest_delay = Some(shortest);
            state.last_delivery = Some(Instant::now());
            // Raft sends one batch at a time, so even on a free link a chunk may wait for the batch before its own.
            if delay <= 2 * shortest + self.window.allowance {
                state.limit_bytes = (state.limit_bytes.max(self.bytes) + self.bytes / 4).min(MAX_WINDOW_BYTES);
            } else {
                state.limit_bytes = state.limit_bytes.saturating_sub(self.bytes / 2);
            }
        });
    }
}

impl Drop for WindowPermit<'_> {
    fn drop(&mut self) {
        self.window.state.send_modify(|state| state.used_bytes -= self.bytes);
    }
}

/// The leader's limit on the chunks in its log that a member has not stored yet, for all imports together.
pub(crate) struct LogPacer {
    pub(crate) window: DelayWindow,
    /// The members that have stopped storing entries, each with its last one. They count again once that changes.
    silent: Mutex<BTreeMap<NodeId, Option<u64>>>,
}

impl LogPacer {
    pub(crate) fn new() -> Self {
        Self { window: DelayWindow::new(LOG_QUEUEING_ALLOWANCE), silent: Mutex::default() }
    }

    /// Waits until every member that makes progress has stored the entry at `index`, or this node no longer leads.
    ///
    /// A quorum is not enough. The slowest member would fall behind, and a takeover may need its vote, or give it
    /// shards that it learns of only after its backlog.
    pub(crate) async fn wait_for_members(&self, mut status: watch::Receiver<LeadershipStatus>, index: u64) {
        loop {
            let mut lagging = status.borrow().matched.clone();
            lagging.retain(|(node, matched)| *matched < Some(index) && !self.is_silent(*node, *matched));
            if lagging.is_empty() {
                return;
            }
            let has_changed = |now: &LeadershipStatus| lagging.iter().any(|member| !now.matched.contains(member));
            let waited = tokio::time::timeout(MEMBER_SILENCE_TIMEOUT, status.wait_for(has_changed)).await;
            match waited.map(|changed| changed.is_ok_and(|now| now.me)) {
                Ok(true) => {}
                Ok(false) => return,
                Err(_) => self.silent.lock().extend(lagging),
            }
        }
    }

    /// Whether a member whose log ends at `matched` has stopped storing entries.
    pub(crate) fn is_silent(&self, node: NodeId, matched: Option<u64>) -> bool {
        self.silent.lock().get(&node) == Some(&matched)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{StreamExt, stream};

    const CHUNK_BYTES: usize = 32 << 10;
    const CHUNKS: u32 = 400;

    /// Sends chunks over a link with an unlimited queue. Returns the share of its speed that is used, and the longest
    /// delay.
    async fn send_over_link(bits_per_second: f64, round_trip: Duration) -> (f64, Duration) {
        let window = DelayWindow::new(LOG_QUEUEING_ALLOWANCE);
        let chunk_time = Duration::from_secs_f64(CHUNK_BYTES as f64 * 8.0 / bits_per_second);
        let began = Instant::now();
        let busy_until = Mutex::new(began);
        let send = |_| async {
            let permit = window.admit(CHUNK_BYTES).await;
            let admitted = Instant::now();
            let sent = admitted.max(*busy_until.lock()) + chunk_time;
            *busy_until.lock() = sent;
            tokio::time::sleep_until(sent + round_trip).await;
            permit.record_delivery();
            admitted.elapsed()
        };
        let delays: Vec<Duration> = stream::iter(0..CHUNKS).map(send).buffer_unordered(64).collect().await;
        ((chunk_time * CHUNKS).div_duration_f64(began.elapsed()), delays.into_iter().max().unwrap_or_default())
    }

    #[tokio::test(start_paused = true)]
    async fn window_fills_a_link_and_keeps_its_queue_short() {
        for bits_per_second in [2e6, 3e6, 10e6] {
            let (share, longest_delay) = send_over_link(bits_per_second, Duration::from_millis(90)).await;
            assert!(share > 0.8, "{share} of {bits_per_second} bit/s");
            assert!(longest_delay < Duration::from_millis(900), "{longest_delay:?} at {bits_per_second} bit/s");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn chunks_wait_for_a_slow_member_and_only_once_for_a_silent_one() {
        let with_logs = |second, third| LeadershipStatus {
            me: true,
            matched: vec![(1, Some(20)), (2, Some(second)), (3, Some(third))],
            ..LeadershipStatus::default()
        };
        let pacer = LogPacer::new();
        let status = watch::Sender::new(with_logs(5, 5));
        let step = Duration::from_secs(2);
        let began = Instant::now();
        let catch_up = async {
            for second in 6..=10 {
                tokio::time::sleep(step).await;
                status.send_replace(with_logs(second, 5));
            }
        };
        tokio::join!(catch_up, pacer.wait_for_members(status.subscribe(), 10));
        assert_eq!(began.elapsed(), 5 * step + MEMBER_SILENCE_TIMEOUT);
        pacer.wait_for_members(status.subscribe(), 10).await;
        assert_eq!(began.elapsed(), 5 * step + MEMBER_SILENCE_TIMEOUT);
        assert!(pacer.is_silent(3, Some(5)) && !pacer.is_silent(3, Some(6)));
    }
}
