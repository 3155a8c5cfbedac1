//! What a call remembers of the gaps in its audio. The relay's own count is lost with its node, and arrives too late
//! for a CDR row that a transfer closes.

use crate::input::{AudioGaps, MediaStats};
use crate::record::AudioRecord;
use crate::stored::StoredGaps;
use primitives::clock::Instant;
use std::time::Duration;

/// The gaps since the answer or the last transfer. Arrays are indexed by side. A plain call has no log.
#[derive(Clone, Debug, Default)]
pub(crate) struct AudioGapLog {
    /// The last report of this node's relay, and its time.
    pub(crate) gaps: [AudioGaps; 2],
    pub(crate) reported_at: Instant,
    /// The gaps on former nodes, in milliseconds.
    pub(crate) carried_ms: [u32; 2],
    /// Whether the side has been counted in the metrics.
    pub(crate) is_counted: [bool; 2],
    /// The interruptions by takeovers, in milliseconds.
    pub(crate) interrupted_ms: u32,
    /// The last [`crate::Input::MediaSurvivesCrash`].
    pub(crate) survives_crash: bool,
    /// The time up to which the last takeover's interruption has been added.
    interrupted_until: Option<Instant>,
    /// The relay's statistics when the latest transfer began.
    pub(crate) stats_at_transfer: Option<Box<MediaStats>>,
    /// The attempts whose rows were open at the last transfer, and the judgement of their audio.
    pub(crate) quality_before_transfer: Vec<(u32, CdrAudioQuality)>,
}

/// The audio fields of a CDR row.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct CdrAudioQuality {
    pub(crate) mos: f32,
    pub(crate) jitter_ms: f32,
    pub(crate) loss_percent: f32,
    pub(crate) record: Option<Box<AudioRecord>>,
}

impl AudioGapLog {
    /// The judgement for the CDR row of an attempt that was answered before the last transfer.
    pub(crate) fn audio_quality_of_attempt(&self, attempt: u32) -> Option<CdrAudioQuality> {
        self.quality_before_transfer
            .iter()
            .find(|(former, _)| *former == attempt)
            .map(|(_, judgement)| judgement.clone())
    }

    /// A side's gaps on this node, in milliseconds.
    pub(crate) fn silent_ms(&self, side: usize, now: Instant) -> u32 {
        let AudioGaps { ended_ms, open_ms } = self.gaps[side];
        let since_ms = if open_ms > 0 { millis(now.since(self.reported_at)) } else { 0 };
        ended_ms.saturating_add(open_ms).saturating_add(since_ms)
    }

    /// Notes that the call has moved to this node. Its former node carried the audio until `failed`, or still does.
    pub(crate) fn note_takeover(&mut self, now: Instant, failed: Option<Instant>) {
        let until = failed.unwrap_or(now).min(now);
        self.carried_ms = [0, 1].map(|side| self.carried_ms[side].saturating_add(self.silent_ms(side, until)));
        self.gaps = Default::default();
        self.interrupted_until = failed;
    }

    /// Extends a takeover's interruption until now, when a party has responded to its re-INVITE or failed to.
    pub(crate) fn extend_interruption(&mut self, now: Instant) {
        if let Some(until) = self.interrupted_until.as_mut().filter(|until| **until < now) {
            self.interrupted_ms = self.interrupted_ms.saturating_add(millis(now.since(std::mem::replace(until, now))));
        }
    }

    pub(crate) fn to_stored(&self, now: Instant) -> StoredGaps {
        let [a_ms, b_ms] = [0, 1].map(|side| self.carried_ms[side].saturating_add(self.silent_ms(side, now)));
        let [is_a_silent, is_b_silent] = self.gaps.map(|gaps| gaps.open_ms > 0);
        StoredGaps {
            a_ms,
            b_ms,
            is_a_silent,
            is_b_silent,
            interrupted_ms: self.interrupted_ms,
            survives_crash: self.survives_crash,
        }
    }

    /// The reverse of [`Self::to_stored`], for a checkpoint that was `written` then.
    pub(crate) fn from_stored(stored: StoredGaps, written: Instant) -> Box<Self> {
        let StoredGaps { a_ms, b_ms, is_a_silent, is_b_silent, interrupted_ms, survives_crash } = stored;
        let gaps = [(a_ms, is_a_silent), (b_ms, is_b_silent)].map(|(ms, is_silent)| match is_silent {
            true => AudioGaps { ended_ms: 0, open_ms: ms },
            false => AudioGaps { ended_ms: ms, open_ms: 0 },
        });
        let is_counted = gaps.map(is_serious);
        Box::new(Self { gaps, reported_at: written, is_counted, interrupted_ms, survives_crash, ..Self::default() })
    }
}

/// Whether reported gaps count in the metrics: one is open, or several short ones add up to 10 s.
pub(crate) const fn is_serious(gaps: AudioGaps) -> bool {
    gaps.open_ms > 0 || gaps.ended_ms >= 10_000
}

pub(crate) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
