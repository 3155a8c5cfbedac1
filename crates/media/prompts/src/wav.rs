//! Converts WAV files to [`Sound`] and back.

use crate::{MAX_DURATION, MAX_FILE_BYTES, Sound};
use audio_codec::pcma::PcmaDecoder;
use audio_codec::pcmu::PcmuDecoder;
use std::f64::consts::PI;

const FORMAT_PCM: u16 = 1;
const FORMAT_FLOAT: u16 = 3;
const FORMAT_ALAW: u16 = 6;
const FORMAT_ULAW: u16 = 7;
const FORMAT_EXTENSIBLE: u16 = 0xfffe;
/// The zero crossings on each side of the resampling filter, and the values that are tabulated per crossing.
const RESAMPLER_ZERO_CROSSINGS: usize = 16;
const RESAMPLER_STEPS_PER_CROSSING: usize = 512;

/// Why an audio file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The file has another format, which is named if it is recognised.
    #[error("it is {0}, but a WAV file is needed here")]
    NotWav(&'static str),
    /// A part of the file is missing or inconsistent.
    #[error("the WAV file is damaged or incomplete")]
    Damaged,
    /// The samples are compressed or have an unusual size.
    #[error("its WAV encoding ({tag:#06x}, {bits} bits) is not PCM, floating point, A-law or µ-law")]
    Encoding {
        /// The format tag.
        tag: u16,
        /// The bits per sample.
        bits: u16,
    },
    /// The sample rate, in hertz, is out of range.
    #[error("its sample rate is {0} Hz, but must be from 8000 to 192000")]
    Rate(u32),
    /// The file has no samples.
    #[error("it contains no audio")]
    Empty,
    /// The audio lasts this many seconds, which is more than [`MAX_DURATION`].
    #[error("it lasts {0} s, but the limit is {limit} s", limit = MAX_DURATION.as_secs())]
    TooLong(u64),
    /// The file is larger than [`MAX_FILE_BYTES`].
    #[error("it is larger than {} MB", MAX_FILE_BYTES >> 20)]
    TooLarge,
}

impl Error {
    /// What [`Self::NotWav`] says of a format that is not recognised.
    pub const UNKNOWN_FORMAT: &'static str = "in an unknown format";

    /// How to fix the file.
    #[must_use]
    pub const fn hint(&self) -> &'static str {
        match self {
            Self::Empty => "record it again",
            Self::TooLong(_) => "shorten it; music on hold repeats",
            Self::NotWav(_) | Self::Damaged | Self::Encoding { .. } | Self::Rate(_) | Self::TooLarge => {
                "convert it, for example with `ffmpeg -i FILE -ac 1 -ar 16000 NEW.wav`"
            }
        }
    }
}

/// The `fmt ` chunk.
struct WavFormat {
    tag: u16,
    channels: usize,
    rate: u32,
    bits: u16,
}

impl Sound {
    /// Reads a WAV file. Its channels are mixed, and it is resampled to 16 kHz, or to 8 kHz if its rate is lower.
    ///
    /// # Errors
    /// Fails if the file has another format, is damaged, or exceeds a limit.
    pub fn from_wav(file: &[u8]) -> Result<Self, Error> {
        let (format, data) = chunks(file)?;
        let frames = data.len() / (format.channels * usize::from(format.bits / 8));
        Self::check_length(frames, format.rate)?;
        if matches!(format, WavFormat { tag: FORMAT_ULAW, channels: 1, rate: 8000 | 16_000, .. }) {
            return Ok(Self { ulaw: data.into(), is_wideband: format.rate == 16_000 });
        }
        let samples = decode(&format, data);
        let mix = |frame: &[f32]| frame.iter().sum::<f32>() / frame.len() as f32;
        Self::from_samples(samples.chunks_exact(format.channels).map(mix).collect(), format.rate)
    }

    /// Converts mono samples from -1 to 1 at `rate` hertz, like [`Self::from_wav`].
    ///
    /// # Errors
    /// Fails if the rate or the length is out of range.
    pub fn from_samples(mono: Vec<f32>, rate: u32) -> Result<Self, Error> {
        Self::check_length(mono.len(), rate)?;
        let is_wideband = rate >= 16_000;
        Ok(Self::encoded(&resample(mono, rate, if is_wideband { 16_000 } else { 8000 }), is_wideband))
    }

    fn check_length(frames: usize, rate: u32) -> Result<(), Error> {
        match (frames as u64).div_ceil(rate.max(1).into()) {
            0 => Err(Error::Empty),
            _ if !(8000..=192_000).contains(&rate) => Err(Error::Rate(rate)),
            seconds if seconds > MAX_DURATION.as_secs() => Err(Error::TooLong(seconds)),
            _ => Ok(()),
        }
    }

    /// Writes a WAV file from which [`Self::from_wav`] reads the same sound.
    #[must_use]
    pub fn to_wav(&self) -> Vec<u8> {
        let (length, rate) = (self.ulaw.len() as u32, self.rate());
        let words = |words: &[u32]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
        let (size, format) = (
            words(&[36 + length + length % 2]),
            words(&[16, 1 << 16 | u32::from(FORMAT_ULAW), rate, rate, 8 << 16 | 1]),
        );
        let padding = &[0][..self.ulaw.len() % 2];
        [&b"RIFF"[..], &size, b"WAVEfmt ", &format, b"data", &words(&[length]), &self.ulaw, padding].concat()
    }
}

/// The format and the sample data of a file.
fn chunks(file: &[u8]) -> Result<(WavFormat, &[u8]), Error> {
    if file.len() > MAX_FILE_BYTES {
        return Err(Error::TooLarge);
    }
    let [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'A', b'V', b'E', chunks @ ..] = file else {
        return Err(Error::NotWav(match file {
            [] => return Err(Error::Empty),
            [b'I', b'D', b'3', ..] | [0xff, 0xe0..=0xff, ..] => "an MP3 file",
            [b'O', b'g', b'g', b'S', ..] => "an Ogg file",
            [b'f', b'L', b'a', b'C', ..] => "a FLAC file",
            [_, _, _, _, b'f', b't', b'y', b'p', ..] => "an MP4 file",
            _ => Error::UNKNOWN_FORMAT,
        }));
    };
    let (mut rest, mut format) = (chunks, None);
    loop {
        let (&[a, b, c, d, size @ ..], body) = rest.split_first_chunk::<8>().ok_or(Error::Damaged)?;
        let size = u32::from_le_bytes(size) as usize;
        match &[a, b, c, d] {
            // A program that writes to a pipe cannot go back to fill in the length.
            b"data" if size >= 0x7fff_0000 => return Ok((format.ok_or(Error::Damaged)?, body)),
            b"data" => return format.zip(body.get(..size)).ok_or(Error::Damaged),
            b"fmt " => format = Some(read_format(body.get(..size).ok_or(Error::Damaged)?)?),
            _ => {}
        }
        rest = body.get(size.next_multiple_of(2)..).ok_or(Error::Damaged)?;
    }
}

fn read_format(chunk: &[u8]) -> Result<WavFormat, Error> {
    let word = |at: usize| {
        chunk.get(at..).and_then(<[u8]>::first_chunk).map(|bytes| u16::from_le_bytes(*bytes)).ok_or(Error::Damaged)
    };
    let tag = if word(0)? == FORMAT_EXTENSIBLE { word(24)? } else { word(0)? };
    let (channels, rate, bits) = (usize::from(word(2)?), u32::from(word(6)?) << 16 | u32::from(word(4)?), word(14)?);
    match (tag, bits) {
        _ if channels == 0 => Err(Error::Damaged),
        (FORMAT_PCM, 8 | 16 | 24 | 32) | (FORMAT_FLOAT, 32) | (FORMAT_ALAW | FORMAT_ULAW, 8) => {
            Ok(WavFormat { tag, channels, rate, bits })
        }
        _ => Err(Error::Encoding { tag, bits }),
    }
}

/// All samples of all channels, from -1 to 1.
fn decode(format: &WavFormat, data: &[u8]) -> Vec<f32> {
    let companded = |decoder: &mut dyn audio_codec::Decoder| {
        let mut linear = vec![0; data.len()];
        decoder.decode_into(data, &mut linear).expect("one sample per byte");
        linear.into_iter().map(|sample| f32::from(sample) / 32_768.0).collect()
    };
    let sample = |bytes: &[u8]| match *bytes {
        [a, b, c, d] if format.tag == FORMAT_FLOAT => f32::from_le_bytes([a, b, c, d]).clamp(-1.0, 1.0),
        // The lowest bytes of longer samples are far below the noise of µ-law.
        [.., low, high] => f32::from(i16::from_le_bytes([low, high])) / 32_768.0,
        [unsigned] => f32::from(unsigned) / 128.0 - 1.0,
        [] => 0.0,
    };
    match format.tag {
        FORMAT_ALAW => companded(&mut PcmaDecoder::new()),
        FORMAT_ULAW => companded(&mut PcmuDecoder::new()),
        _ => data.chunks_exact(usize::from(format.bits / 8)).map(sample).collect(),
    }
}

/// Lowers the sample rate with a windowed sinc filter.
fn resample(samples: Vec<f32>, from: u32, to: u32) -> Vec<f32> {
    if from == to {
        return samples;
    }
    let weight = |step: usize| {
        let x = PI * step as f64 / RESAMPLER_STEPS_PER_CROSSING as f64;
        let window = 0.42
            + 0.5 * (x / RESAMPLER_ZERO_CROSSINGS as f64).cos()
            + 0.08 * (2.0 * x / RESAMPLER_ZERO_CROSSINGS as f64).cos();
        (if step == 0 { 1.0 } else { x.sin() / x } * window) as f32
    };
    let filter: Vec<f32> = (0..=RESAMPLER_ZERO_CROSSINGS * RESAMPLER_STEPS_PER_CROSSING).map(weight).collect();
    // The cutoff is 10 % below half the new rate, so that the filter's slope does not alias.
    let (stride, scale) = (f64::from(from) / f64::from(to), 0.9 * f64::from(to) / f64::from(from));
    let reach = RESAMPLER_ZERO_CROSSINGS as f64 / scale;
    let sample = |index: usize| {
        let centre = index as f64 * stride;
        let (first, end) = ((centre - reach).ceil() as usize, ((centre + reach) as usize + 1).min(samples.len()));
        let weighted = |at: usize| {
            samples[at] * filter[((at as f64 - centre).abs() * scale * RESAMPLER_STEPS_PER_CROSSING as f64) as usize]
        };
        (first..end).map(weighted).sum::<f32>() * scale as f32
    };
    (0..(samples.len() as f64 / stride).ceil() as usize).map(sample).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use audio_codec::Decoder as _;

    fn wav(tag: u16, bits: u16, channels: u16, rate: u32, data: &[u8]) -> Vec<u8> {
        let format = [tag, channels, rate as u16, (rate >> 16) as u16, 0, 0, 0, bits].map(u16::to_le_bytes).concat();
        let size = (data.len() as u32).to_le_bytes();
        [&b"RIFF\0\0\0\0WAVELIST\x03\0\0\0abc\0fmt \x10\0\0\0"[..], &format, b"data", &size, data].concat()
    }

    fn tone(hz: f64, rate: u32, encode: impl Fn(f64) -> Vec<u8>) -> Vec<u8> {
        (0..rate / 2)
            .flat_map(|index| encode(0.5 * (2.0 * PI * hz * f64::from(index) / f64::from(rate)).sin()))
            .collect()
    }

    fn peak(sound: &Sound) -> i16 {
        let mut samples = vec![0; sound.ulaw.len()];
        PcmuDecoder::new().decode_into(&sound.ulaw, &mut samples).unwrap();
        *samples[500..3000].iter().max().unwrap()
    }

    #[test]
    fn common_encodings_keep_their_level_and_length() {
        let pcm = |bytes: usize, channels: usize| {
            move |x: f64| ((x * 2e9) as i32).to_le_bytes()[4 - bytes..].repeat(channels)
        };
        for file in [
            wav(FORMAT_PCM, 16, 1, 8000, &tone(440.0, 8000, pcm(2, 1))),
            wav(FORMAT_PCM, 16, 2, 44_100, &tone(440.0, 44_100, pcm(2, 2))),
            wav(FORMAT_PCM, 24, 1, 48_000, &tone(440.0, 48_000, pcm(3, 1))),
            wav(FORMAT_PCM, 8, 1, 11_025, &tone(440.0, 11_025, |x| vec![(128.0 + x * 120.0) as u8])),
            wav(FORMAT_FLOAT, 32, 1, 22_050, &tone(440.0, 22_050, |x| (x as f32 * 0.93).to_le_bytes().to_vec())),
        ] {
            let sound = Sound::from_wav(&file).unwrap();
            assert!((14_500..16_000).contains(&peak(&sound)), "{sound:?}: {}", peak(&sound));
            assert!(sound.duration().as_millis().abs_diff(500) <= 1, "{sound:?}");
            assert_eq!(Sound::from_wav(&sound.to_wav()), Ok(sound));
        }
        let too_high = Sound::from_wav(&wav(FORMAT_PCM, 16, 1, 48_000, &tone(9000.0, 48_000, pcm(2, 1)))).unwrap();
        assert!(peak(&too_high) < 30, "aliasing: {}", peak(&too_high));
    }

    #[test]
    fn unusable_files_are_refused_with_the_reason() {
        let good = wav(FORMAT_PCM, 16, 1, 8000, &[1; 100]);
        assert_eq!(Sound::from_wav(b"ID3\x04"), Err(Error::NotWav("an MP3 file")));
        assert_eq!(Sound::from_wav(&wav(0x31, 0, 1, 8000, &[0; 65])), Err(Error::Encoding { tag: 0x31, bits: 0 }));
        assert_eq!(Sound::from_wav(&wav(FORMAT_PCM, 16, 1, 4000, &[0; 8])), Err(Error::Rate(4000)));
        assert_eq!(Sound::from_wav(&wav(FORMAT_PCM, 16, 1, 8000, &[])), Err(Error::Empty));
        assert_eq!(Sound::from_wav(&wav(FORMAT_ULAW, 8, 1, 8000, &vec![0; 2_400_001])), Err(Error::TooLong(301)));
        assert!((0..good.len()).all(|length| Sound::from_wav(&good[..length]).is_err()));
        for (at, value) in (0..56).flat_map(|at| [0, 7, 0x7f, 0xff].map(|value| (at, value))) {
            let mut changed = good.clone();
            changed[at] = value;
            assert!(Sound::from_wav(&changed).is_err() || changed.starts_with(b"RIFF"), "no panic");
        }
    }

    #[test]
    fn every_built_in_sound_is_audible() {
        for name in crate::BUILT_IN_NAMES {
            let sound = crate::built_in(name).unwrap();
            assert!(peak(&sound) > 1000 && sound.duration().as_millis() > 1000, "{name}: {sound:?}");
        }
    }
}
