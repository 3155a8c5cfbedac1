//! Generates and detects DTMF tones (ITU-T Q.23, Q.24).

use std::f32::consts::TAU;

/// The four row frequencies and the four column frequencies, in hertz.
const DTMF_FREQUENCIES_HZ: [f32; 8] = [697.0, 770.0, 852.0, 941.0, 1209.0, 1336.0, 1477.0, 1633.0];
/// The RFC 4733 event code of each key, row by row.
const KEYPAD_EVENT_CODES: [u8; 16] = [1, 2, 3, 12, 4, 5, 6, 13, 7, 8, 9, 14, 10, 0, 11, 15];
/// The amplitude of each generated frequency: -10 dBm0.
const DTMF_TONE_AMPLITUDE: f32 = 7200.0;

/// The analysis window at 8 kHz: short enough for a frequency error of 1.5 %, long enough to separate the rows.
const DTMF_DETECTOR_WINDOW_SAMPLES: usize = 102;
/// The time between the starts of two windows, in milliseconds.
const DTMF_DETECTOR_HOP_MS: u32 = 5;
/// The consecutive windows with the same key that make a digit. Tones of 40 ms are accepted, those of 23 ms are not.
const DIGIT_START_WINDOWS: u32 = 5;
/// The consecutive windows with the same key from which the audio is muted. What leaks before is too short to count.
const DTMF_MUTE_START_WINDOWS: u32 = 2;
/// The consecutive windows without the key that end a digit. A pause of 40 ms does, an interruption of 10 ms does not.
const DIGIT_END_WINDOWS: u32 = 7;
/// The lowest amplitude of each frequency: -36 dBm0.
const DTMF_DETECTOR_MIN_AMPLITUDE: f32 = 360.0;

/// Fills `samples` with the tone of a digit at `rate` hertz, starting `offset` samples into it.
pub(crate) fn generate(code: u8, rate: u32, offset: usize, samples: &mut [i16]) {
    let Some(key) = KEYPAD_EVENT_CODES.iter().position(|key| *key == code) else { return samples.fill(0) };
    for (index, sample) in (offset..).zip(samples) {
        // The frequencies are whole numbers, so the tone repeats every second.
        let seconds = (index % rate as usize) as f32 / rate as f32;
        let wave = |frequency: f32| (TAU * (frequency * seconds).fract()).sin();
        *sample = (DTMF_TONE_AMPLITUDE * (wave(DTMF_FREQUENCIES_HZ[key / 4]) + wave(DTMF_FREQUENCIES_HZ[4 + key % 4])))
            as i16;
    }
}

/// A change that the detector found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DtmfDetectorEvent {
    /// The tone of the digit with this code began.
    Start(u8),
    /// The tone has lasted this many milliseconds so far.
    Continues(u32),
    /// The tone ended.
    End,
}

/// The DTMF detector of one stream.
pub(crate) struct DtmfDetector {
    window: usize,
    hop: usize,
    coefficients: [f32; 8],
    /// The samples of windows that are not complete yet.
    pending: Vec<i16>,
    /// The key in the last window, and for how many consecutive windows it was there.
    run: (Option<u8>, u32),
    digit: Option<DetectedDtmfTone>,
}

struct DetectedDtmfTone {
    code: u8,
    windows: u32,
    misses: u32,
}

impl DtmfDetector {
    pub(crate) fn new(rate: u32) -> Self {
        Self {
            window: DTMF_DETECTOR_WINDOW_SAMPLES * rate as usize / 8000,
            hop: (DTMF_DETECTOR_HOP_MS * rate / 1000) as usize,
            coefficients: DTMF_FREQUENCIES_HZ.map(|frequency| 2.0 * (TAU * frequency / rate as f32).cos()),
            pending: Vec::new(),
            run: (None, 0),
            digit: None,
        }
    }

    /// Whether a digit's tone is present.
    pub(crate) const fn is_sounding(&self) -> bool {
        self.digit.is_some()
    }

    /// Analyses the next audio and reports digits to `found`. Returns whether the audio contains part of a tone.
    pub(crate) fn analyse(&mut self, samples: &[i16], found: &mut impl FnMut(DtmfDetectorEvent)) -> bool {
        self.pending.extend_from_slice(samples);
        let (mut start, mut has_tone) = (0, self.is_sounding());
        while let Some(window) = self.pending.get(start..start + self.window) {
            let key = self.key_in(window);
            self.step(key, found);
            has_tone |= key.is_some() && self.run.1 >= DTMF_MUTE_START_WINDOWS;
            start += self.hop;
        }
        self.pending.drain(..start);
        has_tone
    }

    /// Ends any digit, because the sender has stopped sending audio.
    pub(crate) fn pause(&mut self, found: &mut impl FnMut(DtmfDetectorEvent)) {
        self.pending.clear();
        self.run = (None, 0);
        if self.digit.take().is_some() {
            found(DtmfDetectorEvent::End);
        }
    }

    fn step(&mut self, key: Option<u8>, found: &mut impl FnMut(DtmfDetectorEvent)) {
        self.run = (key, if self.run.0 == key { self.run.1.saturating_add(1) } else { 1 });
        if let Some(digit) = &mut self.digit {
            digit.windows = digit.windows.saturating_add(1);
            digit.misses = if key == Some(digit.code) { 0 } else { digit.misses + 1 };
            if digit.misses == 0 {
                found(DtmfDetectorEvent::Continues(
                    digit.windows.saturating_add(1).saturating_mul(DTMF_DETECTOR_HOP_MS),
                ));
            } else if digit.misses >= DIGIT_END_WINDOWS {
                self.digit = None;
                found(DtmfDetectorEvent::End);
            }
        }
        if let (None, (Some(code), windows @ DIGIT_START_WINDOWS..)) = (&self.digit, self.run) {
            self.digit = Some(DetectedDtmfTone { code, windows, misses: 0 });
            found(DtmfDetectorEvent::Start(code));
        }
    }

    /// The key whose two frequencies make up a window, found with the Goertzel algorithm.
    fn key_in(&self, window: &[i16]) -> Option<u8> {
        let (mut last, mut before, mut energy) = ([0.0_f32; 8], [0.0_f32; 8], 0.0);
        for sample in window.iter().copied().map(f32::from) {
            (before, last) = (last, std::array::from_fn(|at| self.coefficients[at] * last[at] - before[at] + sample));
            energy += sample * sample;
        }
        // Scaled so that a sine at one of the frequencies has the window's whole energy.
        let length = window.len() as f32;
        let energies: [f32; 8] = std::array::from_fn(|at| {
            (last[at] * last[at] + before[at] * before[at] - self.coefficients[at] * last[at] * before[at]) * 2.0
                / length
        });
        let strongest = |group: &[f32]| {
            let (at, peak) = group.iter().copied().enumerate().max_by(|a, b| a.1.total_cmp(&b.1))?;
            let is_alone = group.iter().filter(|other| **other * 6.3 > peak).count() == 1;
            (is_alone && peak >= DTMF_DETECTOR_MIN_AMPLITUDE * DTMF_DETECTOR_MIN_AMPLITUDE * length / 2.0)
                .then_some((at, peak))
        };
        let ((row, low), (column, high)) = (strongest(&energies[..4])?, strongest(&energies[4..])?);
        // Q.24 allows a twist of 8 dB one way and 4 dB the other; 2 dB more cover the short window.
        let is_balanced = low < high * 10.0 && high < low * 4.0;
        (is_balanced && low + high > 0.75 * energy).then_some(KEYPAD_EVENT_CODES[row * 4 + column])
    }
}
