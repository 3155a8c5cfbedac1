//! The codecs that the engine can decode and encode.

use crate::amr::{self, AmrBand, AmrFormat};
use crate::{g729, opus};
use audio_codec::g722::{G722Decoder, G722Encoder};
use audio_codec::pcma::{PcmaDecoder, PcmaEncoder};
use audio_codec::pcmu::{PcmuDecoder, PcmuEncoder};

/// The sample rate of G.711, in hertz.
pub(crate) const NARROWBAND_HZ: u32 = 8000;
/// The sample rate of G.722, and the highest at which the engine processes audio.
pub(crate) const WIDEBAND_HZ: u32 = 16_000;
/// The longest audio in one received packet, in milliseconds (RFC 3551 §4.2).
const MAX_PACKET_MS: usize = 200;
/// The most samples that one packet decodes to.
pub(crate) const MAX_PACKET_SAMPLES: usize = MAX_PACKET_MS * WIDEBAND_HZ as usize / 1000;
/// The largest payload that the engine encodes, in bytes.
pub(crate) const MAX_ENCODED_BYTES: usize = 1200;

/// An audio codec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// G.711 A-law.
    Pcma,
    /// G.711 µ-law.
    Pcmu,
    /// G.722 at 64 kbit/s.
    G722,
    /// Opus (RFC 7587), through the system's libopus.
    Opus,
    /// G.729 Annex A, through the system's bcg729.
    G729,
    /// AMR or AMR-WB (RFC 4867), through the system's opencore-amr and vo-amrwbenc.
    Amr(AmrFormat),
}

/// The value of a parameter in an `a=fmtp` line.
fn parameter<'f>(fmtp: Option<&'f str>, name: &str) -> Option<&'f str> {
    let mut pairs = fmtp?.split(';').filter_map(|pair| pair.split_once('='));
    pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

impl Codec {
    /// The codecs that any call may use, cheapest first.
    pub const STANDARD: [Self; 4] = [Self::Pcma, Self::Pcmu, Self::G722, Self::Opus];
    /// The codecs that a trunk has to enable, because their use may need a licence.
    pub const LICENSED: [Self; 5] = [
        Self::Amr(AmrFormat { band: AmrBand::Wide, is_octet_aligned: false }),
        Self::Amr(AmrFormat { band: AmrBand::Wide, is_octet_aligned: true }),
        Self::Amr(AmrFormat { band: AmrBand::Narrow, is_octet_aligned: false }),
        Self::Amr(AmrFormat { band: AmrBand::Narrow, is_octet_aligned: true }),
        Self::G729,
    ];

    /// The codec with this SDP encoding name, in any case, and these format parameters. `None` also for AMR with CRCs,
    /// robust sorting or interleaving.
    #[must_use]
    pub fn described(name: &str, fmtp: Option<&str>) -> Option<Self> {
        let codec =
            Self::STANDARD.into_iter().chain(Self::LICENSED).find(|codec| codec.name().eq_ignore_ascii_case(name))?;
        let Self::Amr(format) = codec else { return Some(codec) };
        let is_set = |name: &str| parameter(fmtp, name).is_some_and(|value| value != "0");
        let is_plain = !["crc", "robust-sorting", "interleaving"].into_iter().any(is_set);
        is_plain.then(|| Self::Amr(AmrFormat { is_octet_aligned: is_set("octet-align"), ..format }))
    }

    /// The format parameters with which the engine offers the codec.
    #[must_use]
    pub const fn fmtp(self) -> Option<&'static str> {
        match self {
            Self::Opus => Some("useinbandfec=1"),
            Self::G729 => Some("annexb=no"),
            Self::Amr(AmrFormat { is_octet_aligned: true, .. }) => Some("octet-align=1"),
            Self::Pcma | Self::Pcmu | Self::G722 | Self::Amr(_) => None,
        }
    }

    /// The highest bit rate that a party with these format parameters accepts: its `maxaveragebitrate` for Opus
    /// (RFC 7587 §6.1), and that of the highest mode in its `mode-set` for AMR (RFC 4867 §8.1).
    #[must_use]
    pub fn max_bitrate(self, fmtp: Option<&str>) -> Option<u32> {
        let Self::Amr(format) = self else { return parameter(fmtp, "maxaveragebitrate")?.parse().ok() };
        parameter(fmtp, "mode-set")?.split(',').filter_map(|mode| format.band.bitrate(mode.trim().parse().ok()?)).max()
    }

    /// The SDP encoding name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pcma => "PCMA",
            Self::Pcmu => "PCMU",
            Self::G722 => "G722",
            Self::Opus => "opus",
            Self::G729 => "G729",
            Self::Amr(AmrFormat { band: AmrBand::Narrow, .. }) => "AMR",
            Self::Amr(AmrFormat { band: AmrBand::Wide, .. }) => "AMR-WB",
        }
    }

    /// The RTP clock rate in hertz. That of G.722 is half its sample rate (RFC 3551 §4.5.2).
    #[must_use]
    pub const fn clock_hz(self) -> u32 {
        match self {
            Self::Pcma | Self::Pcmu | Self::G722 | Self::G729 => 8000,
            Self::Amr(_) => self.sample_rate(NARROWBAND_HZ),
            Self::Opus => 48_000,
        }
    }

    /// The static payload type (RFC 3551 §6).
    #[must_use]
    pub const fn static_number(self) -> Option<u8> {
        match self {
            Self::Pcma => Some(8),
            Self::Pcmu => Some(0),
            Self::G722 => Some(9),
            Self::G729 => Some(18),
            Self::Opus | Self::Amr(_) => None,
        }
    }

    /// Whether this process can use the codec. The first call loads its library, if it has one.
    #[must_use]
    pub fn is_available(self) -> bool {
        match self {
            Self::Pcma | Self::Pcmu | Self::G722 => true,
            Self::Opus => opus::is_available(),
            Self::G729 => g729::is_available(),
            Self::Amr(format) => format.band.is_available(),
        }
    }

    /// The sample rate in hertz. Opus works at any rate, so it uses `preferred`, which saves resampling.
    pub(crate) const fn sample_rate(self, preferred: u32) -> u32 {
        match self {
            Self::Pcma | Self::Pcmu | Self::G729 | Self::Amr(AmrFormat { band: AmrBand::Narrow, .. }) => NARROWBAND_HZ,
            Self::G722 | Self::Amr(AmrFormat { band: AmrBand::Wide, .. }) => WIDEBAND_HZ,
            Self::Opus => preferred,
        }
    }
}

/// How audio is encoded for a party.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding {
    /// The codec.
    pub codec: Codec,
    /// The payload type.
    pub number: u8,
    /// The requested audio per packet in milliseconds. The nearest length that the codec supports is used.
    pub ptime_ms: u16,
    /// The party's [`Codec::max_bitrate`], in bits per second.
    pub max_bitrate: Option<u32>,
}

impl Encoding {
    /// The audio per packet in milliseconds.
    pub(crate) fn frame_ms(&self) -> u32 {
        match (self.codec, u32::from(self.ptime_ms).clamp(10, 120) / 10 * 10) {
            // RFC 6716 §2.1.4.
            (Codec::Opus, 30) => 20,
            (Codec::Opus, 50) => 40,
            (Codec::Opus, ms) => ms.min(60),
            (Codec::Amr(_), ms) => (ms / 20).max(1) * 20,
            (Codec::Pcma | Codec::Pcmu | Codec::G722 | Codec::G729, ms) => ms,
        }
    }
}

/// The decoder of one stream.
pub(crate) enum Decoder {
    Waveform(Box<dyn audio_codec::Decoder>),
    Opus(opus::OpusDecoder),
    G729(g729::G729Decoder),
    Amr(amr::AmrDecoder),
}

impl Decoder {
    /// Creates a decoder; `None` if the codec is unavailable. `rate` is the result of [`Codec::sample_rate`].
    pub(crate) fn new(codec: Codec, rate: u32) -> Option<Self> {
        Some(match codec {
            Codec::Pcma => Self::Waveform(Box::new(PcmaDecoder::new())),
            Codec::Pcmu => Self::Waveform(Box::new(PcmuDecoder::new())),
            Codec::G722 => Self::Waveform(Box::new(G722Decoder::new())),
            Codec::G729 => Self::G729(g729::G729Decoder::new()?),
            Codec::Amr(format) => Self::Amr(amr::AmrDecoder::new(format)?),
            Codec::Opus => Self::Opus(opus::OpusDecoder::new(rate)?),
        })
    }

    /// Decodes a payload and returns the number of samples; `None` if it is corrupt or too long for `samples`.
    pub(crate) fn decode(&mut self, payload: &[u8], samples: &mut [i16]) -> Option<usize> {
        match self {
            Self::Waveform(decoder) => decoder.decode_into(payload, samples).ok(),
            Self::Opus(decoder) => decoder.decode(payload, samples),
            Self::G729(decoder) => decoder.decode(payload, samples),
            Self::Amr(decoder) => decoder.decode(payload, samples),
        }
    }
}

/// The encoder of one stream.
pub(crate) enum Encoder {
    Waveform(Box<dyn audio_codec::Encoder>),
    Opus(opus::OpusEncoder),
    G729(g729::G729Encoder),
    Amr(amr::AmrEncoder),
}

impl Encoder {
    /// Creates an encoder; `None` if the codec is unavailable. `rate` is the result of [`Codec::sample_rate`].
    pub(crate) fn new(encoding: &Encoding, rate: u32) -> Option<Self> {
        Some(match encoding.codec {
            Codec::Pcma => Self::Waveform(Box::new(PcmaEncoder::new())),
            Codec::Pcmu => Self::Waveform(Box::new(PcmuEncoder::new())),
            Codec::G722 => Self::Waveform(Box::new(G722Encoder::new())),
            Codec::G729 => Self::G729(g729::G729Encoder::new()?),
            Codec::Amr(format) => Self::Amr(amr::AmrEncoder::new(format, encoding.max_bitrate)?),
            Codec::Opus => Self::Opus(opus::OpusEncoder::new(rate, encoding.max_bitrate)?),
        })
    }

    /// Encodes one frame of [`Encoding::frame_ms`] into `buffer` and returns the payload.
    pub(crate) fn encode<'b>(&mut self, samples: &[i16], buffer: &'b mut [u8; MAX_ENCODED_BYTES]) -> Option<&'b [u8]> {
        let length = match self {
            Self::Waveform(encoder) => encoder.encode_into(samples, buffer).ok(),
            Self::Opus(encoder) => encoder.encode(samples, buffer),
            Self::G729(encoder) => encoder.encode(samples, buffer),
            Self::Amr(encoder) => encoder.encode(samples, buffer),
        };
        buffer.get(..length?)
    }
}
