//! The receiving half of transcoding: decodes a stream, conceals its losses and removes its DTMF tones.
//!
//! There is no jitter buffer. Each packet is processed when it arrives, and the receiving party's buffer absorbs the
//! jitter of both legs, as it does in a relayed call.

use crate::codec::{Decoder, MAX_PACKET_SAMPLES};
use crate::conceal::Concealer;
use crate::reception::PacketOrder;
use crate::tones::{DtmfDetector, DtmfDetectorEvent};
use crate::{Codec, ReceivedRtpPacket};

/// The longest loss that is concealed, in milliseconds. A longer one is passed on as a pause.
const MAX_CONCEALED_MS: usize = 120;
/// The longest pause that is taken from the sender's timestamps. After a longer one the stream starts again.
const MAX_RTP_TIMESTAMP_PAUSE_MS: usize = 60_000;
/// The shortest pause that ends an in-band digit.
const INBAND_DIGIT_END_PAUSE_MS: usize = 30;

/// What precedes a packet's audio.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PrecedingAudioGap {
    /// The audio follows the previous packet's, after a pause of this many samples.
    Pause(usize),
    /// The audio has no known relation to the previous packet's.
    Restart,
}

/// The decoder and the timeline of one incoming stream.
pub(crate) struct IncomingStreamDecoder {
    pub(crate) codec: Codec,
    /// The sample rate of the decoded audio, in hertz.
    pub(crate) rate: u32,
    decoder: Decoder,
    concealer: Concealer,
    detector: Option<DtmfDetector>,
    /// The timestamp that follows the last decoded audio.
    expected: Option<u32>,
    /// Audio is missing since the last decoded packet.
    has_loss: bool,
    /// The samples that were concealed before the last decoded packet.
    concealed: usize,
    samples: Vec<i16>,
}

impl IncomingStreamDecoder {
    /// Creates a transcoder for a receiver at `preferred_rate`; `None` if the codec is unavailable.
    pub(crate) fn new(codec: Codec, preferred_rate: u32, detects_tones: bool) -> Option<Self> {
        let rate = codec.sample_rate(preferred_rate);
        // The G.722 decoder adapts to the signal, and is wrong for a while after a loss.
        let fade_ms = if codec == Codec::G722 { 20 } else { 4 };
        Some(Self {
            codec,
            rate,
            decoder: Decoder::new(codec, rate)?,
            concealer: Concealer::new(rate, fade_ms),
            detector: detects_tones.then(|| DtmfDetector::new(rate)),
            expected: None,
            has_loss: false,
            concealed: 0,
            samples: vec![0; MAX_PACKET_SAMPLES + MAX_CONCEALED_MS * rate as usize / 1000],
        })
    }

    /// Records a packet's place in the stream. Must be called for every packet, also those that are not audio.
    pub(crate) fn note(&mut self, order: PacketOrder) {
        self.has_loss |= order == PacketOrder::AfterLoss;
        self.expected.take_if(|_| order == PacketOrder::First);
    }

    /// Decodes a packet. Returns what precedes its audio, and the audio including any concealed loss; `None` if the
    /// payload is corrupt.
    pub(crate) fn decode(
        &mut self,
        packet: &ReceivedRtpPacket<'_>,
        found: &mut impl FnMut(DtmfDetectorEvent),
    ) -> Option<(PrecedingAudioGap, &[i16])> {
        let (rate, clock_hz) = (u64::from(self.rate), u64::from(self.codec.clock_hz()));
        let per_ms = self.rate as usize / 1000;
        let ticks = self.expected.map(|expected| packet.timestamp.wrapping_sub(expected));
        let missing = ticks.map(|ticks| (u64::from(ticks) * rate / clock_hz) as usize);
        let (gap, concealed) = match missing {
            Some(missing @ 1..) if self.has_loss && missing <= MAX_CONCEALED_MS * per_ms => {
                self.conceal(packet.payload, missing);
                (PrecedingAudioGap::Pause(0), missing)
            }
            Some(missing) if missing <= MAX_RTP_TIMESTAMP_PAUSE_MS * per_ms => (PrecedingAudioGap::Pause(missing), 0),
            Some(_) | None => (PrecedingAudioGap::Restart, 0),
        };
        let (lost, rest) = self.samples.split_at_mut(concealed);
        // A corrupt packet is concealed like a lost one.
        self.has_loss = true;
        let count = self.decoder.decode(packet.payload, &mut rest[..MAX_PACKET_SAMPLES])?;
        let audio = &mut rest[..count];
        (self.has_loss, self.concealed) = (false, concealed);
        self.expected = Some(packet.timestamp.wrapping_add((count as u64 * clock_hz / rate) as u32));
        // The detector sees only received audio, so that a loss does not split a digit in two.
        let has_tone = self.detector.as_mut().is_some_and(|detector| {
            if !matches!(gap, PrecedingAudioGap::Pause(samples) if samples < INBAND_DIGIT_END_PAUSE_MS * per_ms) {
                detector.pause(found);
            }
            detector.analyse(audio, found)
        });
        if has_tone {
            lost.fill(0);
            audio.fill(0);
        }
        self.concealer.receive(audio);
        Some((gap, &self.samples[..concealed + count]))
    }

    /// How much of the last decoded audio is concealment.
    pub(crate) const fn concealed_ms(&self) -> usize {
        self.concealed * 1000 / self.rate as usize
    }

    fn conceal(&mut self, next: &[u8], missing: usize) {
        let gap = &mut self.samples[..missing];
        let is_recovered = match &mut self.decoder {
            Decoder::Opus(decoder) => decoder.recover(next, gap) == Some(missing),
            Decoder::G729(decoder) => decoder.conceal(gap) == missing,
            Decoder::Amr(decoder) => decoder.conceal(gap) == missing,
            Decoder::Waveform(_) => false,
        };
        if !is_recovered {
            self.concealer.conceal(gap);
        }
    }
}
