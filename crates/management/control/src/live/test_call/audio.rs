//! The audio of a test call: sends a tone in G.711, and judges both directions by what comes back.

use api::{IncomingAudio, OutgoingAudio, TestAudio};
use audio_codec::pcma::{PcmaDecoder, PcmaEncoder};
use audio_codec::pcmu::{PcmuDecoder, PcmuEncoder};
use audio_codec::{Decoder as _, Encoder as _};
use std::f64::consts::TAU;
use std::time::Duration;

/// The audio per packet.
pub(super) const PACKET: Duration = Duration::from_millis(20);
const SAMPLES: u32 = 160;
/// The payload types of G.711 (RFC 3551 §6).
const PCMU: u8 = 0;
const PCMA: u8 = 8;
const HEADER_BYTES: usize = 12;
const SSRC: u32 = 0x7465_7374;
/// The tone's phase step per sample. No signalling, fax or test line uses 1450 Hz, so only an echo contains it.
const TONE: f64 = TAU * 1450.0 / 8000.0;
/// The tone's amplitude: about -18 dBov, the level of speech.
const AMPLITUDE: f64 = 5800.0;
/// The level in dBov above which a packet holds sound. Comfort noise and idle lines stay below it.
const AUDIBLE_DBOV: f64 = -50.0;
/// The share of a packet's energy that must be at the tone's frequency in an echo.
const PURITY: f64 = 0.7;
/// The number of packets that count as sound or as an echo. Fewer may be a click.
const ENOUGH: u64 = 5;
/// The number of packets after which the far end's RTCP must mention our stream.
const SETTLED: u32 = 100;

/// Both streams of a test call.
#[derive(Default)]
pub(super) struct Audio {
    /// The negotiated payload type.
    codec: Option<u8>,
    /// The version of our SDP (RFC 3264 §8).
    version: u32,
    sent: u32,
    received: u64,
    audible: u64,
    echoed: u64,
    peak_dbov: Option<f64>,
    /// The far end's count of our lost packets.
    reported_lost: Option<u32>,
    /// The far end sent a report that should have mentioned our stream, but did not.
    is_unreported: bool,
}

impl Audio {
    pub(super) fn new() -> Self {
        Self { version: 1, ..Self::default() }
    }

    /// The version of our SDP, and the payload types of its `m=` line.
    pub(super) fn formats(&self) -> (u32, String) {
        (self.version, self.codec.map_or_else(|| format!("{PCMA} {PCMU}"), |codec| codec.to_string()))
    }

    /// Uses the first G.711 codec among the peer's payload types.
    pub(super) fn choose(&mut self, mut offered: impl Iterator<Item = u8>) {
        if let Some(codec) = offered.find(|number| [PCMA, PCMU].contains(number))
            && self.codec.replace(codec) != Some(codec)
        {
            self.version += 1;
        }
    }

    /// The next RTP packet of the tone (RFC 3550 §5.1).
    pub(super) fn next_packet(&mut self) -> Vec<u8> {
        let (codec, timestamp) = (self.codec.unwrap_or(PCMA), self.sent * SAMPLES);
        let sample = |at: u32| (AMPLITUDE * (TONE * f64::from(at)).sin()) as i16;
        let samples: Vec<i16> = (timestamp..timestamp + SAMPLES).map(sample).collect();
        let mut packet =
            [&[0x80, codec][..], &self.sent.to_be_bytes()[2..], &timestamp.to_be_bytes(), &SSRC.to_be_bytes()].concat();
        packet.resize(HEADER_BYTES + samples.len(), 0);
        // G.711 has one byte per sample, so the payload always fits.
        let _ = match codec {
            PCMA => PcmaEncoder::new().encode_into(&samples, &mut packet[HEADER_BYTES..]),
            _ => PcmuEncoder::new().encode_into(&samples, &mut packet[HEADER_BYTES..]),
        };
        self.sent += 1;
        packet
    }

    /// Evaluates an RTP or RTCP packet, told apart as in RFC 5761 §4.
    pub(super) fn receive(&mut self, packet: &[u8]) {
        match packet {
            [first, ..] if first >> 6 != 2 => {}
            [_, 192..=223, ..] => self.read_report(packet),
            [_, second, ..] => {
                self.received += 1;
                self.measure(second & 0x7f, payload(packet).unwrap_or_default());
            }
            [] | [_] => {}
        }
    }

    fn measure(&mut self, codec: u8, payload: &[u8]) {
        let mut samples = vec![0; payload.len()];
        let decoded = match codec {
            PCMA => PcmaDecoder::new().decode_into(payload, &mut samples),
            PCMU => PcmuDecoder::new().decode_into(payload, &mut samples),
            _ => return,
        };
        if decoded.is_err() || samples.is_empty() {
            return;
        }
        let (mut energy, mut sine, mut cosine, mut count) = (0.0, 0.0, 0.0, 0.0);
        for sample in samples.into_iter().map(f64::from) {
            energy += sample * sample;
            sine += sample * (TONE * count).sin();
            cosine += sample * (TONE * count).cos();
            count += 1.0;
        }
        let dbov = 20.0 * ((energy / count).sqrt().max(1.0) / 32768.0).log10();
        self.peak_dbov = Some(self.peak_dbov.map_or(dbov, |peak| peak.max(dbov)));
        if dbov > AUDIBLE_DBOV {
            self.audible += 1;
            self.echoed += u64::from(2.0 * (sine * sine + cosine * cosine) / count > PURITY * energy);
        }
    }

    /// Looks for our stream in the sender or receiver report that begins a compound packet (RFC 3550 §6.4).
    fn read_report(&mut self, packet: &[u8]) {
        let (count, start) = match packet {
            [first, 200, ..] => (first & 0x1f, 28),
            [first, 201, ..] => (first & 0x1f, 8),
            _ => return,
        };
        let mut blocks = packet.get(start..).unwrap_or_default().chunks_exact(24).take(count.into());
        match blocks.find(|block| block[..4] == SSRC.to_be_bytes()) {
            // The count has 24 bits, and duplicates can make it negative.
            Some(block) => {
                let lost = i32::from_be_bytes([block[5], block[6], block[7], 0]) >> 8;
                self.reported_lost = Some(u32::try_from(lost).unwrap_or(0));
            }
            // A border controller may have changed the SSRC, so a report on any stream is no evidence against ours.
            None => self.is_unreported |= count == 0 && self.sent >= SETTLED,
        }
    }

    /// The verdict on both directions. `trusts_rtcp` says whether the reports came from the far end.
    pub(super) fn result(&self, trusts_rtcp: bool) -> TestAudio {
        let reported_lost = self.reported_lost.filter(|_| trusts_rtcp);
        TestAudio {
            incoming: match self.received {
                _ if self.audible >= ENOUGH => IncomingAudio::Sound,
                0 => IncomingAudio::Nothing,
                _ => IncomingAudio::Silence,
            },
            packets_received: self.received,
            peak_dbov: self.peak_dbov.map(f64::round),
            outgoing: match reported_lost {
                _ if self.echoed >= ENOUGH => OutgoingAudio::Echoed,
                Some(_) => OutgoingAudio::Reported,
                None if self.is_unreported && trusts_rtcp => OutgoingAudio::Missing,
                None => OutgoingAudio::Unconfirmed,
            },
            packets_sent: self.sent.into(),
            reported_lost,
        }
    }
}

/// The payload of an RTP packet, without CSRCs, header extension and padding.
fn payload(packet: &[u8]) -> Option<&[u8]> {
    let first = *packet.first()?;
    let mut rest = packet.get(HEADER_BYTES + 4 * usize::from(first & 0x0f)..)?;
    if first & 0x10 != 0 {
        let words = u16::from_be_bytes([*rest.get(2)?, *rest.get(3)?]);
        rest = rest.get(4 + 4 * usize::from(words)..)?;
    }
    let padding = if first & 0x20 == 0 { 0 } else { usize::from(*rest.last()?) };
    rest.get(..rest.len().checked_sub(padding)?)
}
