//! What the relay has measured of a call's audio.

use crate::effect::MediaSide;
use serde::{Deserialize, Serialize};

/// The time in which a side should have sent audio and none arrived, since the answer, takeover or last transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AudioGaps {
    /// The total of the gaps that have ended, in milliseconds.
    pub ended_ms: u32,
    /// The length of the current gap in milliseconds, or 0.
    pub open_ms: u32,
}

/// Media statistics for the first audio stream of one side.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct MediaSideStats {
    /// Packets received from this side.
    pub packets: u64,
    /// The payload bytes received from this side.
    pub bytes: u64,
    /// Packets lost on the way to us.
    pub lost: u64,
    /// The percentage of its packets that were lost or too late to be played, apart from those in gaps.
    pub missed_percent: f32,
    /// Its packets that the relay failed to send on.
    pub unsent: u32,
    /// Interarrival jitter in milliseconds (RFC 3550 §6.4.1).
    pub jitter_ms: f32,
    /// Estimated listening quality apart from gaps, 1.0–4.5 (ITU-T G.107), 0 if unknown. See
    /// [`MediaStats::mos_including_gaps`].
    pub mos: f32,
    /// The total of its [`AudioGaps`], in milliseconds.
    pub silent_ms: u32,
    /// For how long it sent only RTCP before a hold or the end. It may have been muted, so the MOS ignores this.
    pub muted_seconds: u16,
    /// Its RTCP has acknowledged none of our audio. Some stacks never do, so the MOS ignores this.
    pub acknowledges_nothing: bool,
    /// The loss on the way from us, if its RTCP shows it.
    pub downstream_loss_percent: Option<f32>,
    /// The jitter in its last RTCP report, in milliseconds.
    pub downstream_jitter_ms: Option<f32>,
    /// The round-trip time in milliseconds, if its RTCP shows it.
    pub round_trip_ms: Option<f32>,
    /// The number of its RFC 4733 events.
    pub digits: u32,
    /// The DSCP with which its RTP arrived, if the call used the media engine.
    pub dscp: Option<u8>,
    /// The payload type last seen.
    pub payload_type: Option<u8>,
}

/// Media statistics of a call.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct MediaStats {
    /// Statistics of the media received from leg A.
    pub a: MediaSideStats,
    /// Statistics of the media received from leg B.
    pub b: MediaSideStats,
    /// The time in which gaps were counted, in milliseconds.
    pub monitored_ms: u32,
    /// For how long the relay did not run, in milliseconds. The packets that it held up count as too late.
    pub stalled_ms: u32,
}

impl MediaStats {
    /// The statistics of one side.
    #[must_use]
    pub const fn side_stats(&self, side: MediaSide) -> &MediaSideStats {
        match side {
            MediaSide::A => &self.a,
            MediaSide::B => &self.b,
        }
    }

    pub(crate) const fn has_packets(&self) -> bool {
        self.a.packets > 0 || self.b.packets > 0
    }

    /// The MOS of a side's leg including its gaps; 0 if it is unknown, as in a call without any media.
    #[must_use]
    pub fn mos_including_gaps(&self, side: MediaSide) -> f32 {
        let MediaSideStats { packets, silent_ms, mos, .. } = *self.side_stats(side);
        let is_unheard = packets == 0 && silent_ms > 0 && self.side_stats(side.other()).packets > 0;
        if is_unheard { 1.0 } else { self.lower_mos_for_missing_audio(mos, silent_ms) }
    }

    /// Lowers a known MOS for a time without audio. The cube follows the E-model's result for the same share of lost
    /// G.711 packets to within 0.2.
    pub(crate) fn lower_mos_for_missing_audio(&self, mos: f32, missing_ms: u32) -> f32 {
        if mos == 0.0 || missing_ms == 0 {
            return mos;
        }
        let heard = 1.0 - missing_ms as f32 / self.monitored_ms.max(missing_ms) as f32;
        1.0 + (mos - 1.0) * heard.powi(3)
    }
}
