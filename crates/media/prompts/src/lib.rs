//! The audio of announcements: reading and writing WAV files, and the built-in prompts, tones and music.

mod builtin;
mod phrase;
mod wav;

pub use builtin::{BUILT_IN_NAMES, built_in};
pub use wav::Error;

use audio_codec::Encoder as _;
use audio_codec::pcmu::PcmuEncoder;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The longest audio of one announcement.
pub const MAX_DURATION: Duration = Duration::from_secs(300);
/// The largest audio file that is read, in bytes.
pub const MAX_FILE_BYTES: usize = 64 << 20;

/// Mono audio as µ-law samples at 8 or 16 kHz, which can be played from any position. Clones share the samples.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Sound {
    ulaw: Arc<[u8]>,
    is_wideband: bool,
}

impl Sound {
    fn encoded(samples: &[f32], is_wideband: bool) -> Self {
        let linear: Vec<i16> = samples.iter().map(|sample| (sample * 32_768.0).round() as i16).collect();
        let mut ulaw = vec![0; linear.len()];
        PcmuEncoder::new().encode_into(&linear, &mut ulaw).expect("one byte per sample");
        Self { ulaw: ulaw.into(), is_wideband }
    }

    /// Wraps µ-law samples at 8 kHz.
    #[must_use]
    pub fn from_ulaw(ulaw: Vec<u8>) -> Self {
        Self { ulaw: ulaw.into(), is_wideband: false }
    }

    /// The µ-law samples.
    #[must_use]
    pub const fn ulaw(&self) -> &Arc<[u8]> {
        &self.ulaw
    }

    /// Whether the sample rate is 16 kHz rather than 8 kHz.
    #[must_use]
    pub const fn is_wideband(&self) -> bool {
        self.is_wideband
    }

    const fn rate(&self) -> u32 {
        if self.is_wideband { 16_000 } else { 8000 }
    }

    /// How long the audio plays.
    #[must_use]
    pub fn duration(&self) -> Duration {
        Duration::from_secs(self.ulaw.len() as u64) / self.rate()
    }
}

/// Shows the length and rate: `2.5 s at 8 kHz`.
impl fmt::Debug for Sound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} s at {} kHz", self.duration().as_secs_f32(), self.rate() / 1000)
    }
}
