//! Decodes the audio files that users upload: WAV, MP3, M4A (AAC, ALAC), Ogg (Vorbis, Opus) and FLAC.
//!
//! The format is recognised by the content. All formats but WAV need the system's `ffmpeg`.

mod ffmpeg;
mod mp3;

pub use ffmpeg::has_ffmpeg;
use prompts::{MAX_DURATION, Sound};

/// Why a file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The audio is out of range, or the WAV file is unusable.
    #[error(transparent)]
    Sound(#[from] prompts::Error),
    /// The container is not recognised.
    #[error("it is not a WAV, MP3, M4A, Ogg or FLAC file")]
    Format,
    /// The system lacks `ffmpeg`.
    #[error("formats other than WAV need `ffmpeg`, which is not installed")]
    NoFfmpeg,
    /// The child process could not be started.
    #[error("`ffmpeg` failed to start ({0})")]
    Start(std::io::ErrorKind),
    /// A part of the audio cannot be decoded.
    #[error("it is damaged or incomplete, or its codec is not supported")]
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
            Self::NoFfmpeg | Self::Start(_) => "use a WAV file, or have the package `ffmpeg` installed",
            Self::Sound(_) | Self::Format | Self::Damaged => "export the recording again as MP3 or 16-bit WAV",
        }
    }
}

/// Decodes a file, mixes its channels and resamples it for telephony. Blocks for up to two minutes.
///
/// # Errors
/// Fails if the file has another format, is damaged, or exceeds a limit.
pub fn decode(file: &[u8]) -> Result<Sound, Error> {
    match Sound::from_wav(file) {
        Err(prompts::Error::NotWav(prompts::Error::UNKNOWN_FORMAT)) => Err(Error::Format),
        Err(prompts::Error::NotWav(_)) => decode_compressed(file),
        // Dictation devices write ADPCM, and PBXs GSM.
        Err(prompts::Error::Encoding { .. }) if has_ffmpeg() => decode_compressed(file),
        read => Ok(read?),
    }
}

fn decode_compressed(file: &[u8]) -> Result<Sound, Error> {
    let mp3_millis = mp3::min_millis(file);
    let checks =
        if mp3_millis.is_some() { ffmpeg::FFMPEG_SKIP_BAD_FRAMES_ARGS } else { ffmpeg::FFMPEG_STOP_AT_ERROR_ARGS };
    let samples = ffmpeg::decode(file, MAX_DURATION.as_secs() + 1, checks)?;
    let millis = samples.len() as u64 * 1000 / u64::from(ffmpeg::SAMPLE_RATE_HZ);
    if u128::from(millis) > MAX_DURATION.as_millis() {
        return Err(Error::TooLong);
    }
    // `ffmpeg` does not report that these formats end early.
    if after_ogg_pages(file).is_none()
        || flac_millis(file).or(mp3_millis).is_some_and(|declared| declared > millis + 10)
    {
        return Err(Error::Damaged);
    }
    Ok(Sound::from_samples(samples, ffmpeg::SAMPLE_RATE_HZ)?)
}

/// Skips any Ogg pages (RFC 3533 §6); `None` if the last one is incomplete.
fn after_ogg_pages(mut file: &[u8]) -> Option<&[u8]> {
    while file.starts_with(b"OggS") {
        let (count, rest) = file.get(26..)?.split_first()?;
        let (lengths, segments) = rest.split_at_checked(usize::from(*count))?;
        file = segments.get(lengths.iter().copied().map(usize::from).sum::<usize>()..)?;
    }
    Some(file)
}

/// The duration that a FLAC file declares (RFC 9639 §8.2), which is 0 if the encoder did not know it.
fn flac_millis(file: &[u8]) -> Option<u64> {
    let fields = u64::from_be_bytes(*file.strip_prefix(b"fLaC")?.get(14..)?.first_chunk()?);
    let (rate, samples) = (fields >> 44, fields & 0xf_ffff_ffff);
    (samples * 1000).checked_div(rate)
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
            if !has_ffmpeg() {
                assert_eq!(decode(file), Err(Error::NoFfmpeg));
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
        let refusal = |error| Some(if has_ffmpeg() { error } else { Error::NoFfmpeg });
        let long = include_bytes!("../samples/long.flac");
        assert_eq!(decode(long).err(), refusal(Error::TooLong));
        for (name, file) in TONES.into_iter().chain([("FLAC, cut between frames", &long[..])]) {
            assert_eq!(decode(&file[..file.len() * 9 / 10]).err(), refusal(Error::Damaged), "{name}");
        }
    }

    #[test]
    fn mp3_is_judged_by_its_decoded_length() {
        let tone = TONES[0].1;
        let millis = |parts: &[&[u8]]| decode(&parts.concat()).map(|sound| sound.duration().as_millis());
        for (suffix, least) in [(tone, 1000), (b"LYRICSBEGININD0000210000021LYRICS200", 490), (&[0; 700], 490)] {
            assert_eq!(millis(&[tone, suffix]).is_ok_and(|millis| millis >= least), has_ffmpeg());
        }
        let half = tone.len() / 2;
        assert!(millis(&[&tone[..half], &vec![0; half]]).is_err(), "an unfinished download");
    }

    #[test]
    fn a_playlist_does_not_read_other_files() {
        let other = concat!(env!("CARGO_MANIFEST_DIR"), "/samples/tone.mp3");
        let playlist = format!("#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXTINF:1,\n{other}\n#EXT-X-ENDLIST\n");
        assert_eq!(decode(playlist.as_bytes()), Err(Error::Format));
        assert!(ffmpeg::decode(playlist.as_bytes(), 1, ffmpeg::FFMPEG_STOP_AT_ERROR_ARGS).is_err());
    }
}
