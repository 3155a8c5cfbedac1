//! Recorded audio, and its playback. A clip is encoded once per codec, however many calls play it.

use crate::codec::{Decoder, Encoder, MAX_ENCODED_BYTES, NARROWBAND_HZ, WIDEBAND_HZ};
use crate::resample::Resampler;
use crate::{Codec, Encoding};
use parking_lot::Mutex;
use primitives::clock::Instant;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The most encodings of one clip that are kept. Calls with yet another codec or packet time encode it themselves.
const MAX_CACHED_CLIP_ENCODINGS: usize = 8;
/// A player that is further behind than this skips ahead instead of sending a burst.
pub(crate) const MAX_PLAYBACK_LAG: Duration = Duration::from_millis(200);

/// Mono audio that can be played to a party.
pub struct Clip {
    rate: u32,
    ulaw: Arc<[u8]>,
    encodings: Mutex<Vec<EncodedClip>>,
}

/// A clip's frames in one encoding. The player that is furthest ahead extends them.
struct EncodedClip {
    encoder: ClipEncoder,
    frames: Vec<Box<[u8]>>,
}

impl Clip {
    /// Creates a clip from µ-law samples at 16 kHz if `is_wideband`, and otherwise at 8 kHz.
    #[must_use]
    pub fn new(ulaw: Arc<[u8]>, is_wideband: bool) -> Self {
        Self { rate: if is_wideband { WIDEBAND_HZ } else { NARROWBAND_HZ }, ulaw, encodings: Mutex::default() }
    }

    /// The samples in a frame of this encoding, at the clip's rate.
    fn frame(&self, encoding: &Encoding) -> usize {
        (encoding.frame_ms() * self.rate / 1000) as usize
    }

    /// Copies frame `index` from the shared encoding to `payload`. Returns `false` if it is not at hand, because
    /// encoding everything before it would stall the thread.
    fn shared_frame(&self, encoding: &Encoding, index: usize, payload: &mut Vec<u8>) -> bool {
        let key = Encoding { number: 0, ptime_ms: encoding.frame_ms() as u16, ..*encoding };
        let mut encodings = self.encodings.lock();
        let known = encodings.iter().position(|encoded| encoded.encoder.encoding == key);
        if known.is_none() && index == 0 && encodings.len() < MAX_CACHED_CLIP_ENCODINGS {
            encodings.extend(ClipEncoder::new(self, key).map(|encoder| EncodedClip { encoder, frames: Vec::new() }));
        }
        let Some(encoded) = encodings.iter_mut().find(|encoded| encoded.encoder.encoding == key) else { return false };
        if index == encoded.frames.len() {
            encoded.encoder.encode(self, index, payload);
            encoded.frames.push(payload.as_slice().into());
        }
        encoded.frames.get(index).map(|frame| frame[..].clone_into(payload)).is_some()
    }
}

impl fmt::Debug for Clip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Clip({} samples at {} Hz)", self.ulaw.len(), self.rate)
    }
}

/// Encodes the frames of a clip in order.
struct ClipEncoder {
    encoding: Encoding,
    decoder: Decoder,
    resampler: Resampler,
    encoder: Encoder,
}

impl ClipEncoder {
    fn new(clip: &Clip, encoding: Encoding) -> Option<Self> {
        let encoder = Encoder::new(&encoding, encoding.codec.sample_rate(clip.rate))?;
        Some(Self {
            encoding,
            decoder: Decoder::new(Codec::Pcmu, clip.rate)?,
            resampler: Resampler::default(),
            encoder,
        })
    }

    fn encode(&mut self, clip: &Clip, index: usize, payload: &mut Vec<u8>) {
        // The last frame is filled with silence.
        let (mut samples, mut converted) = (vec![0; clip.frame(&self.encoding)], Vec::new());
        let ulaw = clip.ulaw.chunks(samples.len()).nth(index).unwrap_or_default();
        self.decoder.decode(ulaw, &mut samples);
        self.resampler.convert((clip.rate, self.encoding.codec.sample_rate(clip.rate)), &samples, &mut converted);
        self.encoder.encode(&converted, &mut [0; MAX_ENCODED_BYTES]).unwrap_or_default().clone_into(payload);
    }
}

/// A request to play a clip.
#[derive(Clone, Debug)]
pub struct PlaybackRequest {
    /// The audio.
    pub clip: Arc<Clip>,
    /// The time already played, for example by the call's previous node.
    pub offset: Duration,
    /// Whether the clip starts again when it ends.
    pub repeats: bool,
}

/// A playback in progress. Its position follows the clock, so it continues correctly if the codec changes.
pub(crate) struct ClipPlayer {
    playback: PlaybackRequest,
    started: Instant,
    /// When the next frame is due.
    pub(crate) due: Instant,
    /// The encoder of a player that cannot use the clip's shared encoding.
    own: Option<ClipEncoder>,
    payload: Vec<u8>,
}

impl ClipPlayer {
    pub(crate) const fn new(now: Instant, playback: PlaybackRequest) -> Self {
        Self { playback, started: now, due: now, own: None, payload: Vec::new() }
    }

    pub(crate) const fn repeats(&self) -> bool {
        self.playback.repeats
    }

    /// Returns the frame that is due and moves on to the next; `None` at the end of the clip.
    pub(crate) fn next_frame(&mut self, now: Instant, encoding: &Encoding) -> Option<&[u8]> {
        if now.since(self.due) > MAX_PLAYBACK_LAG {
            self.due = now;
        }
        let PlaybackRequest { clip, offset, repeats } = &self.playback;
        let frames = clip.ulaw.len().div_ceil(clip.frame(encoding));
        let index = ((*offset + self.due.since(self.started)).as_millis() / u128::from(encoding.frame_ms())) as usize;
        let index = if *repeats { index.checked_rem(frames)? } else { (index < frames).then_some(index)? };
        self.due = self.due + Duration::from_millis(encoding.frame_ms().into());
        self.own.take_if(|own| index == 0 || own.encoding != *encoding);
        if self.own.is_none() && !clip.shared_frame(encoding, index, &mut self.payload) {
            self.own = Some(ClipEncoder::new(clip, *encoding)?);
        }
        if let Some(own) = &mut self.own {
            own.encode(clip, index, &mut self.payload);
        }
        Some(&self.payload)
    }
}
