//! Packet loss concealment for G.711 and G.722, which have none of their own.
//!
//! A gap is filled by repeating the last pitch period and fading out, as in G.711 Appendix I. The engine notices a gap
//! only when the next packet arrives, so it adds no delay.

use crate::resample::dot;

/// The audio kept for the pitch search, in milliseconds: the longest period and the window that is compared.
const CONCEALMENT_HISTORY_MS: usize = 35;
const PITCH_SEARCH_WINDOW_MS: usize = 20;
/// The repeated audio keeps its level this long, and then fades to silence at `CONCEALMENT_FADE_END_MS`.
const CONCEALMENT_FADE_START_MS: usize = 10;
const CONCEALMENT_FADE_END_MS: usize = 60;

/// The concealment state of one stream.
pub(crate) struct Concealer {
    /// Samples per millisecond.
    per_ms: usize,
    history: Vec<i16>,
    /// The continuation of the last concealed gap, from which the next audio fades in.
    tail: Vec<i16>,
    /// The length of that fade in samples.
    fade: usize,
}

impl Concealer {
    /// Creates the state for audio at `rate` hertz. The audio after a gap fades in over `fade_ms`.
    pub(crate) fn new(rate: u32, fade_ms: usize) -> Self {
        let per_ms = rate as usize / 1000;
        Self { per_ms, history: vec![0; CONCEALMENT_HISTORY_MS * per_ms], tail: Vec::new(), fade: fade_ms * per_ms }
    }

    /// Records received audio, after blending its start with a concealed gap before it.
    pub(crate) fn receive(&mut self, samples: &mut [i16]) {
        let length = self.tail.len().min(samples.len());
        for (index, (sample, concealed)) in samples.iter_mut().zip(self.tail.drain(..)).enumerate() {
            let weight = (index + 1) as f32 / length as f32;
            *sample = (f32::from(*sample) * weight + f32::from(concealed) * (1.0 - weight)) as i16;
        }
        self.remember(samples);
    }

    /// Fills `gap` with a continuation of the audio so far.
    pub(crate) fn conceal(&mut self, gap: &mut [i16]) {
        let history: Vec<f32> = self.history.iter().copied().map(f32::from).collect();
        let (period, end) = (self.pitch_period(&history), history.len());
        // Spreads the step at the start of each repetition over a quarter period, so that it does not click.
        let (step, ramp) = (history[end - 1] - history[end - 1 - period], period / 4);
        let sample = |index: usize| {
            let phase = index % period;
            let correction = step * ramp.saturating_sub(phase + 1) as f32 / ramp as f32;
            let left = (CONCEALMENT_FADE_END_MS * self.per_ms).saturating_sub(index) as f32;
            let gain = (left / ((CONCEALMENT_FADE_END_MS - CONCEALMENT_FADE_START_MS) * self.per_ms) as f32).min(1.0);
            ((history[end - period + phase] + correction) * gain) as i16
        };
        gap.iter_mut().enumerate().for_each(|(index, slot)| *slot = sample(index));
        self.tail = (gap.len()..gap.len() + self.fade).map(sample).collect();
        self.remember(gap);
    }

    fn remember(&mut self, samples: &[i16]) {
        let new = &samples[samples.len().saturating_sub(self.history.len())..];
        let kept = self.history.len() - new.len();
        self.history.copy_within(new.len().., 0);
        self.history[kept..].copy_from_slice(new);
    }

    /// The lag, from 5 to 15 ms, at which the audio is most similar to its last 20 ms.
    fn pitch_period(&self, history: &[f32]) -> usize {
        let window = PITCH_SEARCH_WINDOW_MS * self.per_ms;
        let start = history.len() - window;
        let similarity = |lag: usize| {
            let earlier = &history[start - lag..][..window];
            (dot(&history[start..], earlier) / dot(earlier, earlier).max(1.0).sqrt(), lag)
        };
        (5 * self.per_ms..=start).map(similarity).max_by(|a, b| a.0.total_cmp(&b.0)).map_or(start, |(_, lag)| lag)
    }
}
