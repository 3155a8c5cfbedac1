//! Converts a stream between 8 and 16 kHz.

use crate::codec::{NARROWBAND_HZ, WIDEBAND_HZ};
use std::f32::consts::PI;
use std::sync::LazyLock;

/// The length of the low-pass filter at 16 kHz. It delays the audio by 2 ms.
const RESAMPLER_FILTER_TAPS: usize = 64;
/// The filter passes 3.4 kHz, and attenuates by more than 70 dB whatever would alias below that.
const RESAMPLER_CUTOFF_HZ: f32 = 3900.0;

/// The filter, and its two phases for upsampling.
static LOW_PASS_FILTER: LazyLock<([f32; RESAMPLER_FILTER_TAPS], [[f32; RESAMPLER_FILTER_TAPS / 2]; 2])> =
    LazyLock::new(|| {
        let tap = |index: usize| {
            let x = index as f32 - (RESAMPLER_FILTER_TAPS - 1) as f32 / 2.0;
            let turn = 2.0 * PI * x / RESAMPLER_FILTER_TAPS as f32;
            let blackman = 0.42 + 0.5 * turn.cos() + 0.08 * (2.0 * turn).cos();
            (2.0 * PI * RESAMPLER_CUTOFF_HZ / WIDEBAND_HZ as f32 * x).sin() / (PI * x) * blackman
        };
        (std::array::from_fn(tap), [1, 0].map(|phase| std::array::from_fn(|index| 2.0 * tap(2 * index + phase))))
    });

/// The filter state of one stream.
#[derive(Default)]
pub(crate) struct Resampler {
    /// The input that the filter still needs.
    input: Vec<f32>,
}

impl Resampler {
    /// Converts `samples` from the rate `from` to the rate `to`, and appends them to `output`.
    pub(crate) fn convert(&mut self, (from, to): (u32, u32), samples: &[i16], output: &mut Vec<i16>) {
        if from == to {
            return output.extend_from_slice(samples);
        }
        let (filter, phases) = &*LOW_PASS_FILTER;
        let (window, step) =
            if from == NARROWBAND_HZ { (RESAMPLER_FILTER_TAPS / 2, 1) } else { (RESAMPLER_FILTER_TAPS, 2) };
        if self.input.is_empty() {
            self.input.resize(window - step, 0.0);
        }
        self.input.extend(samples.iter().copied().map(f32::from));
        let (start, steps) = (output.len(), (self.input.len() + step - window) / step);
        if step == 1 {
            output.resize(start + 2 * steps, 0);
            for (pair, input) in output[start..].chunks_exact_mut(2).zip(self.input.windows(RESAMPLER_FILTER_TAPS / 2))
            {
                pair.copy_from_slice(&[dot(&phases[0], input) as i16, dot(&phases[1], input) as i16]);
            }
        } else {
            output
                .extend((0..steps).map(|index| dot(filter, &self.input[2 * index..][..RESAMPLER_FILTER_TAPS]) as i16));
        }
        self.input.drain(..steps * step);
    }
}

/// The dot product of two slices whose length is a multiple of 8. The separate sums let the compiler use SIMD,
/// and inlining lets it unroll the filters.
#[inline(always)]
pub(crate) fn dot(one: &[f32], other: &[f32]) -> f32 {
    let (mut sums, other) = ([0.0; 8], &other[..one.len()]);
    for block in 0..one.len() / 8 {
        for (lane, sum) in sums.iter_mut().enumerate() {
            *sum += one[8 * block + lane] * other[8 * block + lane];
        }
    }
    let [a, b, c, d, e, f, g, h] = sums;
    ((a + e) + (c + g)) + ((b + f) + (d + h))
}
