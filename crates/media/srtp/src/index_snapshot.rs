//! A snapshot of the packet indices under a key, so that another node can continue the streams.

use crate::streams::{Stream, Streams};
use crate::window::{ROLLOVER_PACKETS, ReplayWindow};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// The minimum interval for measuring a packet rate.
const MIN_PACKET_RATE_WINDOW_MS: u64 = 5_000;
/// Maximum streams reported; a call normally uses one.
const MAX_INDEX_SNAPSHOT_STREAMS: usize = 4;

/// The packet indices of a [`crate::Protector`] or an [`crate::Unprotector`], compact enough for a call's checkpoint.
///
/// A receiver that resumes from it picks the roll-over counter that puts the first packet nearest to the extrapolated
/// index. That is correct if the snapshot is at most ten minutes old, whether or not audio was sent, so take one every
/// five minutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexSnapshot {
    /// When the snapshot was taken.
    at: Wall,
    /// SRTCP packets so far.
    reports: u32,
    streams: SmallVec<[StreamIndexSnapshot; 1]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StreamIndexSnapshot {
    ssrc: u32,
    /// The roll-over counter and sequence number of the stream's latest packet.
    index: u64,
    shift: u16,
    /// Packets per second.
    rate: u16,
}

impl IndexSnapshot {
    pub(crate) fn of(now: Wall, reports: u32, streams: &mut Streams) -> Self {
        let reached =
            streams.iter_mut().filter(|stream| stream.is_resumable()).take(MAX_INDEX_SNAPSHOT_STREAMS).map(|stream| {
                let index = stream.rtp.highest();
                stream.look(now);
                stream.is_reported = true;
                StreamIndexSnapshot { ssrc: stream.ssrc, index, shift: stream.shift, rate: stream.rate }
            });
        Self { at: now, reports, streams: reached.collect() }
    }

    /// Whether no packet has been processed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty() && self.reports == 0
    }

    /// Whether a stream has started since the last snapshot. A node resuming without it would restart its index.
    pub(crate) fn lacks_one(streams: &Streams) -> bool {
        streams
            .iter()
            .filter(|stream| stream.is_resumable())
            .take(MAX_INDEX_SNAPSHOT_STREAMS)
            .any(|stream| !stream.is_reported)
    }

    /// Whether a stream has used half of its sequence numbers since the last snapshot. Video does that within minutes,
    /// at a rate that cannot be extrapolated.
    pub(crate) fn is_outrun(streams: &Streams) -> bool {
        let is_ahead =
            |stream: &Stream| stream.looked.is_some_and(|(_, at)| stream.rtp.highest() >= at + ROLLOVER_PACKETS / 2);
        streams.iter().filter(|stream| stream.is_resumable()).take(MAX_INDEX_SNAPSHOT_STREAMS).any(is_ahead)
    }

    /// The streams, extrapolated to `now`.
    pub(crate) fn streams(&self, now: Wall) -> Streams {
        let passed_ms = now.0.saturating_sub(self.at.0);
        let stream = |reached: &StreamIndexSnapshot| {
            let ahead = passed_ms.saturating_mul(reached.rate.into()) / 1000;
            Stream {
                rtp: ReplayWindow::after(reached.index),
                expected: Some(reached.index.saturating_add(ahead)),
                is_renewed: true,
                rate: reached.rate,
                ..Stream::new(reached.ssrc)
            }
        };
        self.streams.iter().map(stream).collect()
    }
}

impl Stream {
    /// Whether the stream has started and is sent under its original SSRC.
    const fn is_resumable(&self) -> bool {
        self.rtp.highest() > 0 && self.sent_as == self.ssrc
    }

    /// Updates the packet rate from the time since the last sample.
    fn look(&mut self, now: Wall) {
        let index = self.rtp.highest();
        if let Some((ms, before)) = self.looked {
            let passed_ms = now.0.saturating_sub(ms);
            if passed_ms < MIN_PACKET_RATE_WINDOW_MS {
                return;
            }
            let rate = index.saturating_sub(before).saturating_mul(1000) / passed_ms;
            self.rate = u16::try_from(rate).unwrap_or(u16::MAX);
        }
        self.looked = Some((now.0, index));
    }
}
