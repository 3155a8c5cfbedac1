//! The announcements that need no upload. `prompts/README.md` has the origin and licence of the spoken ones.

use crate::Sound;
use std::f32::consts::TAU;
use std::sync::OnceLock;

/// The names of the built-in announcements.
pub const BUILT_IN_NAMES: [&str; 8] = [
    "no-credit",
    "unknown-number",
    "not-allowed",
    "low-balance",
    "hold-music",
    "ringback",
    "ringback-uk",
    "ringback-us",
];

const SAMPLE_RATE_HZ: f32 = 8000.0;

/// The built-in announcement with this name, or the phrase after `say:`. No row can have such a name.
#[must_use]
pub fn built_in(name: &str) -> Option<Sound> {
    static SOUND_CACHE: [OnceLock<Sound>; BUILT_IN_NAMES.len()] = [const { OnceLock::new() }; BUILT_IN_NAMES.len()];
    if let Some(text) = name.strip_prefix("say:") {
        return crate::phrase::phrase(text);
    }
    let spoken = |file: &[u8]| Sound::from_wav(file).expect("a test reads every built-in prompt");
    let create = || match name {
        "no-credit" => spoken(include_bytes!("../prompts/no-credit.wav")),
        "unknown-number" => spoken(include_bytes!("../prompts/unknown-number.wav")),
        "not-allowed" => spoken(include_bytes!("../prompts/not-allowed.wav")),
        "low-balance" => spoken(include_bytes!("../prompts/low-balance.wav")),
        "hold-music" => music(),
        // The national ringing tones of ITU-T E.180 Supplement 2.
        "ringback-uk" => cadence(&[400.0, 450.0], &[400, 200, 400, 2000]),
        "ringback-us" => cadence(&[440.0, 480.0], &[2000, 4000]),
        _ => cadence(&[425.0], &[1000, 4000]),
    };
    Some(SOUND_CACHE[BUILT_IN_NAMES.iter().position(|known| *known == name)?].get_or_init(create).clone())
}

/// One cycle of a tone that is alternately on and off for these milliseconds.
fn cadence(frequencies: &[f32], periods_ms: &[usize]) -> Sound {
    let tone = |index: usize| {
        frequencies.iter().map(|hz| 0.15 * (TAU * hz * index as f32 / SAMPLE_RATE_HZ).sin()).sum::<f32>()
    };
    let period = |(at, ms): (usize, &usize)| (0..ms * 8).map(move |index| if at % 2 == 0 { tone(index) } else { 0.0 });
    Sound::encoded(&periods_ms.iter().enumerate().flat_map(period).collect::<Vec<_>>(), false)
}

/// A slow arpeggio over four chords that loops without a seam.
fn music() -> Sound {
    /// C, A minor, F and G, in semitones from A4.
    const MUSIC_CHORDS: [[i8; 4]; 4] = [[-9, -5, -2, 3], [-12, -5, 0, 3], [-9, -4, 0, 5], [-10, -7, -2, 2]];
    const ARPEGGIO_PATTERN: [usize; 8] = [0, 1, 2, 3, 2, 1, 2, 1];
    const MUSIC_BEAT_SAMPLES: usize = 3200;
    let mut samples = vec![0.0; MUSIC_CHORDS.len() * ARPEGGIO_PATTERN.len() * MUSIC_BEAT_SAMPLES];
    let (length, notes) =
        (samples.len(), MUSIC_CHORDS.iter().flat_map(|chord| ARPEGGIO_PATTERN.map(|note| chord[note])));
    for (beat, note) in notes.enumerate() {
        let hz = 440.0 * (f32::from(note) / 12.0).exp2();
        for index in 0..3 * MUSIC_BEAT_SAMPLES {
            let (seconds, left) = (index as f32 / SAMPLE_RATE_HZ, 1.0 - index as f32 / (3 * MUSIC_BEAT_SAMPLES) as f32);
            let level = 0.15 * (seconds * 100.0).min(1.0) * left * left * left;
            let phase = TAU * hz * seconds;
            samples[(beat * MUSIC_BEAT_SAMPLES + index) % length] +=
                level * (phase.sin() + 0.3 * left * (2.0 * phase).sin());
        }
    }
    Sound::encoded(&samples, false)
}
