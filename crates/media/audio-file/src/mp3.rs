//! Reads the first frame of an MP3 file, whose header may declare the length of the audio.

/// The least audio that the file must have, in milliseconds: 0 without a Xing header, and `None` for other formats.
pub(crate) fn min_millis(file: &[u8]) -> Option<u64> {
    /// Decoders drop the encoder's delay and padding.
    const MP3_PADDING_FRAMES: u64 = 4;
    let frame = after_id3_tag(file)?;
    let [0xff, format, rates, ..] = *frame else { return None };
    // Layer III of MPEG 1, 2 and 2.5.
    let (frame_samples, divisor) = match format & 0xfe {
        0xfa => (1152, 1),
        0xf2 => (576, 2),
        0xe2 => (576, 4),
        _ => return None,
    };
    let rate = [44_100_u64, 48_000, 32_000].get(usize::from((rates >> 2) & 3))? / divisor;
    // The header follows up to 32 bytes of side information. Its lowest flag announces the frame count.
    let xing = frame.windows(12).take(40).find(|bytes| matches!(&bytes[..4], b"Xing" | b"Info") && bytes[7] & 1 == 1);
    let frames = xing.and_then(<[u8]>::last_chunk).map_or(0, |count| u32::from_be_bytes(*count));
    Some(u64::from(frames).saturating_sub(MP3_PADDING_FRAMES) * frame_samples * 1000 / rate)
}

fn after_id3_tag(file: &[u8]) -> Option<&[u8]> {
    if !file.starts_with(b"ID3") {
        return Some(file);
    }
    let length = file.get(6..10)?.iter().fold(0, |length, byte| (length << 7) | usize::from(*byte));
    file.get(10 + length..)
}
