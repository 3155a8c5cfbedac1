//! The tones: which frequency and phase belong to which number, and their encoded samples.

use std::sync::Arc;

use super::g711;
use crate::Codec;

/// The number of distinct frequencies: 300 Hz to 3,369 Hz, the telephone band, in steps of 3 Hz.
const TONE_FREQUENCY_COUNT: u64 = 1024;
/// The number of samples per second. Every frequency is a whole number of hertz, so one second of a tone loops
/// seamlessly.
pub(super) const SAMPLES_PER_SECOND: usize = 8000;
/// The longest packet that can be compared: 60 ms.
pub(super) const MAX_PACKET_SAMPLES: usize = 480;

/// The test tone for one direction of one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tone {
    frequency: u64,
    start: usize,
}

impl Tone {
    /// The tone with this number. Neighbours differ in frequency; numbers 1,024 apart differ in phase.
    #[must_use]
    pub fn new(number: u64) -> Self {
        let start = usize::try_from(number / TONE_FREQUENCY_COUNT * 2503 % SAMPLES_PER_SECOND as u64).unwrap_or(0);
        Self { frequency: number % TONE_FREQUENCY_COUNT, start }
    }

    /// The offset at which the tone starts within its one-second loop, in samples.
    pub(super) fn start(self) -> usize {
        self.start
    }
}

/// A cache of encoded tones.
#[derive(Default)]
pub(super) struct ToneCache {
    a_law: Vec<Option<Arc<[u8]>>>,
    mu_law: Vec<Option<Arc<[u8]>>>,
}

impl ToneCache {
    /// One loop of `tone`, extended by the longest packet's length.
    pub(super) fn samples(&mut self, tone: Tone, codec: Codec) -> Arc<[u8]> {
        let (tables, encode): (_, fn(i16) -> u8) = match codec {
            Codec::Pcma => (&mut self.a_law, g711::a_law),
            Codec::Pcmu => (&mut self.mu_law, g711::mu_law),
        };
        let at = usize::try_from(tone.frequency).unwrap_or(0);
        if tables.len() <= at {
            tables.resize(at + 1, None);
        }
        Arc::clone(tables[at].get_or_insert_with(|| {
            let hertz = 300.0 + 3.0 * tone.frequency as f64;
            let angle = |sample: usize| {
                std::f64::consts::TAU * hertz * (sample % SAMPLES_PER_SECOND) as f64 / SAMPLES_PER_SECOND as f64
            };
            (0..SAMPLES_PER_SECOND + MAX_PACKET_SAMPLES)
                .map(|sample| encode((angle(sample).sin() * 10_000.0) as i16))
                .collect()
        }))
    }
}
