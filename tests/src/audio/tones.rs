//! Generates and recognises pure tones and DTMF, which stay identifiable through any codec.

use std::f64::consts::TAU;

use super::{FRAME_SAMPLES, SAMPLE_RATE};

/// The frequencies of the keypad's rows and columns, in hertz (ITU-T Q.23).
const DTMF_ROWS_HZ: [u32; 4] = [697, 770, 852, 941];
const DTMF_COLUMNS_HZ: [u32; 4] = [1209, 1336, 1477, 1633];
const KEYPAD: &str = "123A456B789C*0#D";
/// The amplitude of a generated tone.
const TONE_AMPLITUDE: f64 = 7_000.0;

/// Sample number `index` of the sum of these tones.
pub fn tone_sample(frequencies: &[u32], index: usize) -> i16 {
    frequencies
        .iter()
        .map(|hz| TONE_AMPLITUDE * (TAU * f64::from(*hz) * index as f64 / SAMPLE_RATE as f64).sin())
        .sum::<f64>() as i16
}

/// A tone of this many milliseconds.
pub fn tone(hz: u32, ms: usize) -> Vec<i16> {
    (0..ms * SAMPLE_RATE / 1000).map(|index| tone_sample(&[hz], index)).collect()
}

/// The two frequencies of a key.
pub fn key_frequencies(key: char) -> [u32; 2] {
    let place = KEYPAD.find(key).expect("a key of the keypad");
    [DTMF_ROWS_HZ[place / 4], DTMF_COLUMNS_HZ[place % 4]]
}

/// The share of the energy in `samples` that is at `hz`, from 0 to 1; 0 for silence. It is measured per 20 ms, so that
/// a lost packet does not cancel the phase of the rest.
pub fn tone_share(samples: &[i16], hz: u32) -> f64 {
    let at_tone = |frame: &[i16]| {
        let (mut sine, mut cosine) = (0.0, 0.0);
        for (index, sample) in frame.iter().enumerate() {
            let phase = TAU * f64::from(hz) * index as f64 / SAMPLE_RATE as f64;
            sine += f64::from(*sample) * phase.sin();
            cosine += f64::from(*sample) * phase.cos();
        }
        2.0 * (sine * sine + cosine * cosine) / frame.len() as f64
    };
    let energy: f64 = samples.iter().map(|sample| f64::from(*sample).powi(2)).sum();
    if super::peak(samples) < 300 { 0.0 } else { samples.chunks(FRAME_SAMPLES).map(at_tone).sum::<f64>() / energy }
}

/// The DTMF digits in `samples`. One frame of 20 ms is enough, so that even the remnant of a removed tone counts.
pub fn tone_digits(samples: &[i16]) -> String {
    let key_in = |frame: &[i16]| {
        let strongest = |group: [u32; 4]| group.iter().position(|hz| tone_share(frame, *hz) > 0.35);
        KEYPAD.chars().nth(4 * strongest(DTMF_ROWS_HZ)? + strongest(DTMF_COLUMNS_HZ)?)
    };
    let mut keys: Vec<_> = samples.chunks_exact(FRAME_SAMPLES).map(key_in).collect();
    keys.dedup();
    keys.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tones_and_digits_are_distinguished() {
        assert!(tone_share(&tone(440, 200), 440) > 0.95 && tone_share(&tone(440, 200), 1000) < 0.05);
        let press = |key| (0..800).map(move |index| tone_sample(&key_frequencies(key), index)).chain([0; 480]);
        let samples: Vec<i16> = "1#55D".chars().flat_map(press).chain(tone(697, 100)).collect();
        assert_eq!(tone_digits(&samples), "1#55D");
    }
}
