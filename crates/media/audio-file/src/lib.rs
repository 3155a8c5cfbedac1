//! Decodes the audio files that users upload: WAV, MP3, M4A (AAC-LC, ALAC), Ogg (Vorbis, Opus) and FLAC.
//!
//! The format is recognised by the content. The size and duration are limited here, but a crafted header can still make
//! a decoder allocate gigabytes, so a node calls this crate only in a child process.

use prompts::{MAX_DURATION, Sound};
use std::io::Cursor;
use symphonia::core::codecs::audio::well_known::CODEC_ID_OPUS;
use symphonia::core::codecs::audio::{AudioCodecParameters, AudioDecoder, AudioDecoderOptions};
use symphonia::core::errors::Error as Failure;
use symphonia::core::formats::probe::Hint;
use symphonia::core::formats::{FormatOptions, TrackType};
use symphonia::core::io::{MediaSourceStream, MediaSourceStreamOptions};
use symphonia::core::meta::MetadataOptions;
use symphonia::core::packet::Packet;
use transcoder::OpusDecoder;

/// The rate at which Opus is decoded, in hertz, and the samples of its longest packet (120 ms, RFC 6716 §3.2.5).
const OPUS_RATE: u32 = 16_000;
const OPUS_SAMPLES: usize = 1920;
/// The packets that may fail to decode. The first frames of an MP3 file that was cut refer to data before the cut.
const MAX_SKIPPED: usize = 3;

/// Why a file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The audio is out of range, or the WAV file is unusable.
    #[error(transparent)]
    Sound(#[from] prompts::Error),
    /// The container is not recognised.
    #[error("it is not a complete WAV, MP3, M4A, Ogg or FLAC file")]
    Format,
    /// The container has no audio that can be decoded.
    #[error("its audio is not one stream of MP3, AAC-LC, ALAC, Vorbis, Opus or FLAC in mono or stereo")]
    Codec,
    /// The system lacks libopus.
    #[error("it contains Opus audio, but libopus is not installed")]
    NoOpus,
    /// A part of the audio cannot be decoded.
    #[error("it is damaged or incomplete")]
    Damaged,
    /// Decoding was stopped at [`MAX_DURATION`].
    #[error("it lasts more than {} s", MAX_DURATION.as_secs())]
    TooLong,
}

impl Error {
    /// How to fix the file.
    #[must_use]
    pub const fn hint(&self) -> &'static str {
        match self {
            Self::Sound(prompts::Error::Empty) => "record it again",
            Self::Sound(prompts::Error::TooLong(_)) | Self::TooLong => "shorten it",
            Self::Sound(_) | Self::Format | Self::Codec | Self::NoOpus | Self::Damaged => {
                "export the recording again as MP3 or 16-bit WAV"
            }
        }
    }
}

/// Decodes a file, mixes its channels and resamples it for telephony.
///
/// # Errors
/// Fails if the file has another format, is damaged, or exceeds a limit.
pub fn decode(file: &[u8]) -> Result<Sound, Error> {
    match Sound::from_wav(file) {
        Err(prompts::Error::NotWav(_)) => decode_compressed(file),
        read => Ok(read?),
    }
}

fn decode_compressed(file: &[u8]) -> Result<Sound, Error> {
    let source = MediaSourceStream::new(Box::new(Cursor::new(file)), MediaSourceStreamOptions::default());
    let mut container = symphonia::default::get_probe()
        .probe(&Hint::new(), source, FormatOptions::default(), MetadataOptions::default())
        .map_err(|_| Error::Format)?;
    let track = container.default_track(TrackType::Audio).ok_or(Error::Codec)?;
    let parameters = track.codec_params.as_ref().and_then(|it| it.audio()).ok_or(Error::Codec)?;
    let (id, mut decoder) = (track.id, Decoder::new(parameters)?);
    let (mut mono, mut rate, mut skipped) = (Vec::new(), None, 0);
    let unreadable = |error| if matches!(error, Failure::ResetRequired) { Error::Codec } else { Error::Damaged };
    while let Some(packet) = container.next_packet().map_err(unreadable)? {
        if packet.track_id != id {
            continue;
        }
        match decoder.append(&packet, &mut mono) {
            None if skipped < MAX_SKIPPED => skipped += 1,
            None => return Err(Error::Damaged),
            Some(own) if rate.is_some_and(|rate| rate != own) => return Err(Error::Codec),
            Some(own) if mono.len() as u64 > u64::from(own) * MAX_DURATION.as_secs() => return Err(Error::TooLong),
            Some(own) => rate = Some(own),
        }
    }
    Ok(Sound::from_samples(mono, rate.ok_or(Error::Damaged)?)?)
}

/// Symphonia reads Opus packets from their container, but cannot decode them.
enum Decoder {
    Opus(OpusDecoder),
    Other(Box<dyn AudioDecoder>),
}

impl Decoder {
    fn new(parameters: &AudioCodecParameters) -> Result<Self, Error> {
        if parameters.codec != CODEC_ID_OPUS {
            let made = symphonia::default::get_codecs().make_audio_decoder(parameters, &AudioDecoderOptions::default());
            return made.map(Self::Other).map_err(|_| Error::Codec);
        }
        // More channels are several Opus streams in each packet (RFC 7845 §5.1.1).
        if parameters.channels.as_ref().is_some_and(|channels| channels.count() > 2) {
            return Err(Error::Codec);
        }
        OpusDecoder::new(OPUS_RATE).map(Self::Opus).ok_or(Error::NoOpus)
    }

    /// Appends a packet's samples and returns their rate in hertz; `None` if the packet is damaged.
    fn append(&mut self, packet: &Packet, mono: &mut Vec<f32>) -> Option<u32> {
        match self {
            Self::Opus(decoder) => {
                let mut samples = [0; OPUS_SAMPLES];
                let count = decoder.decode(&packet.data, &mut samples)?;
                mono.extend(samples[..count].iter().map(|sample| f32::from(*sample) / 32_768.0));
                Some(OPUS_RATE)
            }
            Self::Other(decoder) => {
                let (audio, mut samples) = (decoder.decode(packet).ok()?, Vec::<f32>::new());
                audio.copy_to_vec_interleaved(&mut samples);
                let channels = audio.spec().channels().count().max(1);
                mono.extend(samples.chunks_exact(channels).map(|frame| frame.iter().sum::<f32>() / channels as f32));
                Some(audio.spec().rate())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Half a second of 440 Hz with a peak of 4096; see `samples/README.md`.
    const TONES: [(&str, &[u8]); 6] = [
        ("MP3", include_bytes!("../samples/tone.mp3")),
        ("AAC", include_bytes!("../samples/tone.m4a")),
        ("ALAC", include_bytes!("../samples/lossless.m4a")),
        ("Vorbis", include_bytes!("../samples/tone.ogg")),
        ("Opus", include_bytes!("../samples/tone.opus")),
        ("FLAC", include_bytes!("../samples/tone.flac")),
    ];

    #[test]
    fn every_format_keeps_pitch_level_and_length() {
        for (name, file) in TONES {
            if name == "Opus" && OpusDecoder::new(OPUS_RATE).is_none() {
                assert_eq!(decode(file), Err(Error::NoOpus));
                continue;
            }
            let sound = decode(file).expect(name);
            assert!((490..560).contains(&sound.duration().as_millis()), "{name}: {sound:?}");
            // A µ-law byte is a sign and an inverted logarithmic magnitude, which is 80 for 4096.
            let quarter_second = &sound.ulaw()[2000..6000];
            let crossings = quarter_second.windows(2).filter(|pair| (pair[0] ^ pair[1]) >= 0x80).count();
            let peak = quarter_second.iter().map(|byte| !byte & 0x7f).max().unwrap();
            assert!(crossings.abs_diff(220) <= 2 && peak.abs_diff(80) <= 4, "{name}: {crossings}, {peak}");
            assert_eq!(decode(&sound.to_wav()), Ok(sound));
        }
    }

    #[test]
    fn unusable_files_are_refused_with_the_reason() {
        assert_eq!(decode(b""), Err(prompts::Error::Empty.into()));
        assert_eq!(decode(b"<html>Please sign in to download this file</html>"), Err(Error::Format));
        assert_eq!(decode(&vec![0; prompts::MAX_FILE_BYTES + 1]), Err(prompts::Error::TooLarge.into()));
        assert_eq!(decode(include_bytes!("../samples/long.flac")), Err(Error::TooLong));
        for (name, file) in TONES {
            assert!(decode(&file[..100]).is_err(), "{name}");
        }
    }
}
