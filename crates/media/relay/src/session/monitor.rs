//! Monitors the audio of an answered call: decides when each party must send, and reports gaps and statistics.

use super::Session;
use super::continuity::millis;
use super::stream::Stream;
use crate::{AudioGaps, FinalSessionStats, SessionEvent, Side};
use primitives::clock::Instant;
use std::time::Duration;

/// The number of undecryptable packets from a side that indicates a key mismatch. It equals one second of audio.
const SRTP_KEY_MISMATCH_PACKETS: u32 = 50;

/// The state of a session's audio monitoring.
#[derive(Default)]
pub(super) struct AudioMonitor {
    /// The answer, takeover or transfer from which gaps are counted.
    since: Instant,
    /// For each side, the ended gaps in milliseconds and whether one was open, as last reported.
    reported: [(u32, bool); 2],
    stalled_ms: u32,
    /// `None` before the answer, and once the keys have been checked.
    key_check: Option<SrtpKeyMismatchCheck>,
}

/// The packet counts of both sides when the check for a key mismatch started.
#[derive(Clone, Copy)]
struct SrtpKeyMismatchCheck {
    since: Instant,
    received: [u64; 2],
    foreign: [u32; 2],
}

impl Session {
    /// Starts monitoring at the answer.
    pub(super) fn watch(&mut self, now: Instant) {
        self.monitor.since = now;
        self.start_key_check(now);
        self.expect_audio(now);
    }

    /// Starts monitoring a call that was answered on another node.
    pub(super) const fn watch_takeover(&mut self, now: Instant) {
        self.monitor.since = now;
    }

    /// Follows an SDP update. `is_steady` means that both sides were to send in the same stream before and after it.
    pub(super) fn watch_update(&mut self, now: Instant, is_steady: bool) {
        if self.monitor.key_check.is_some() && !is_steady {
            self.start_key_check(now);
        }
        self.expect_audio(now);
    }

    /// Records that another party has answered on `side`. Gaps and statistics are counted anew for its CDR row.
    pub fn handle_transfer(&mut self, now: Instant, side: Side) {
        self.monitor = AudioMonitor { since: now, key_check: self.monitor.key_check, ..AudioMonitor::default() };
        self.streams.iter_mut().for_each(|stream| stream.restart_figures(side));
        self.lost_reported = self.streams.iter().map(Stream::lost).sum();
        self.expect_audio(now);
    }

    /// Records that no socket was read from `since` until `now`, which is the relay's fault and not a party's gap.
    pub fn handle_stall(&mut self, now: Instant, since: Instant) {
        let held_up = self.streams.iter_mut().map(|stream| stream.skip_stall(now, since)).max();
        self.monitor.stalled_ms = self.monitor.stalled_ms.saturating_add(millis(held_up.unwrap_or_default()));
    }

    /// Returns [`SessionEvent::Gaps`] if a gap has ended, or has lasted for `timeout`, which is zero at the release.
    pub fn poll_gaps(&mut self, now: Instant, timeout: Duration) -> Option<SessionEvent> {
        let mut gaps = Side::BOTH.map(|side| self.gaps(now, side));
        // When both sides stop together, neither must be reported as one-way audio for being a moment ahead.
        let is_due = gaps.iter().any(|side| side.open_ms >= millis(timeout));
        for (side, (_, was_open)) in gaps.iter_mut().zip(self.monitor.reported) {
            if !is_due && !was_open {
                side.open_ms = 0;
            }
        }
        let state = gaps.map(|side| (side.ended_ms, side.open_ms > 0));
        (std::mem::replace(&mut self.monitor.reported, state) != state).then_some(SessionEvent::Gaps(gaps))
    }

    /// Returns [`SessionEvent::Unreadable`] if a side has sent only undecryptable packets for the first `timeout` of
    /// the call.
    pub fn poll_unreadable(&mut self, now: Instant, timeout: Duration) -> Option<SessionEvent> {
        let before = self.monitor.key_check.filter(|check| now.since(check.since) >= timeout && self.expects_both())?;
        self.monitor.key_check = None;
        let stream = self.streams.get(self.audio())?;
        let is_unreadable = |at: usize| {
            stream.received()[at] == before.received[at]
                && stream.foreign()[at].saturating_sub(before.foreign[at]) >= SRTP_KEY_MISMATCH_PACKETS
        };
        Side::BOTH.into_iter().find(|side| is_unreadable(side.index())).map(|side| SessionEvent::Unreadable { side })
    }

    /// The statistics as of `now`.
    #[must_use]
    pub fn stats(&self, now: Instant) -> FinalSessionStats {
        FinalSessionStats {
            streams: self.streams.iter().map(Stream::stats).collect(),
            gaps: Side::BOTH.map(|side| self.gaps(now, side)),
            muted_ms: Side::BOTH.map(|side| {
                self.streams.iter().map(|stream| stream.continuity(side).muted_ms(now)).fold(0, u32::saturating_add)
            }),
            monitored_ms: if self.own.is_answered { millis(now.since(self.monitor.since)) } else { 0 },
            stalled_ms: self.monitor.stalled_ms,
            failed: false,
        }
    }

    /// A side's gaps, in whichever streams have carried the audio.
    fn gaps(&self, now: Instant, side: Side) -> AudioGaps {
        let all = self.streams.iter().map(|stream| stream.continuity(side));
        all.fold(AudioGaps::default(), |sum, continuity| AudioGaps {
            ended_ms: sum.ended_ms.saturating_add(continuity.ended_gaps_ms()),
            open_ms: continuity.open_gap(now).map_or(sum.open_ms, millis),
        })
    }

    fn start_key_check(&mut self, since: Instant) {
        let counts =
            |stream: &Stream| SrtpKeyMismatchCheck { since, received: stream.received(), foreign: stream.foreign() };
        self.monitor.key_check = self.streams.get(self.audio()).map(counts);
    }

    fn expect_audio(&mut self, now: Instant) {
        // A fax is half duplex, and may leave an idle audio stream beside it.
        let is_voice = self.own.is_answered && !self.streams.iter().any(Stream::is_fax);
        let audio = self.streams.iter().position(|stream| is_voice && stream.is_live() && !stream.is_video());
        for (index, stream) in self.streams.iter_mut().enumerate() {
            stream.expect_audio(now, audio == Some(index));
        }
    }
}
