//! The audio of a test call: sends a tone in G.711, and measures both directions by what comes back.
//!
//! Times are durations since the start of the call.

use crate::digits::ReceivedDigits;
use crate::reception::{RTP_TICKS_PER_MS, ReceptionStats, ntp_middle};
use api::{IncomingAudio, OutgoingAudio, TestAudio};
use audio_codec::pcma::{PcmaDecoder, PcmaEncoder};
use audio_codec::pcmu::{PcmuDecoder, PcmuEncoder};
use audio_codec::{Decoder as _, Encoder as _};
use std::f64::consts::TAU;
use std::net::SocketAddr;
use std::time::Duration;

/// The audio per packet.
pub(crate) const PACKET_TIME: Duration = Duration::from_millis(20);
const SAMPLES_PER_PACKET: u32 = 160;
/// The payload types of G.711 (RFC 3551 §6).
const PCMU: u8 = 0;
const PCMA: u8 = 8;
/// Comfort noise (RFC 3389), and the payload type that we offer for RFC 4733 events.
const COMFORT_NOISE_PAYLOAD_TYPE: u8 = 13;
const DTMF_PAYLOAD_TYPE: u8 = 101;
const RTP_HEADER_BYTES: usize = 12;
const SSRC: u32 = 0x7465_7374;
/// The tone's phase step per sample. No signalling, fax or test line uses 1450 Hz, so only an echo contains it.
const TONE_PHASE_STEP: f64 = TAU * 1450.0 / 8000.0;
/// The tone's amplitude: about -18 dBov, the level of speech.
const TONE_AMPLITUDE: f64 = 5800.0;
/// The level in dBov above which a packet holds sound. Comfort noise and idle lines stay below it.
const AUDIBLE_DBOV: f64 = -50.0;
/// The share of a packet's energy that must be at the tone's frequency in an echo.
const MIN_TONE_PURITY: f64 = 0.7;
/// The number of packets that count as sound or as an echo. Fewer may be a click.
const MIN_SOUND_PACKETS: u64 = 5;
/// The number of packets after which the far end's RTCP must mention our stream.
const RTCP_GRACE_PACKETS: u32 = 100;
/// The packets per RTCP report of ours.
const PACKETS_PER_RTCP_REPORT: u32 = 50;

/// The measurements of an answered call. `None` means that there is no evidence.
#[derive(Clone, Debug)]
pub struct Measurements {
    /// Whether sound got through in each direction.
    pub sound: TestAudio,
    /// The loss of incoming and of outgoing packets.
    pub loss_percent: [Option<f64>; 2],
    /// The mean jitter of incoming and of outgoing packets.
    pub jitter_ms: [Option<f64>; 2],
    /// The mean round-trip time by RTCP.
    pub round_trip_ms: Option<f64>,
    /// The longest time without RTP in either direction, or without the echo once that had begun.
    pub gap_ms: u32,
    /// The longest time without RTP that silence suppression may explain.
    pub pause_ms: u32,
    /// How much of the tone is missing between the first and the last echo, and how long that period was.
    pub echo_missing_ms: (u32, u32),
    /// The far end hung up before the time was over.
    pub is_cut_short: bool,
    /// Whether RFC 4733 events were negotiated.
    pub has_events: bool,
    /// The digits that came back, if all were sent.
    pub digits: Option<String>,
}

/// A report block about our stream.
struct RemoteRtcpReport {
    lost: u32,
    /// The packets that we had sent.
    sent: u32,
    jitter_ms: f64,
    round_trip_ms: Option<f64>,
}

/// Both streams of a test call.
#[derive(Default)]
pub(crate) struct Audio {
    /// The negotiated payload type.
    codec: Option<u8>,
    events: Option<u8>,
    /// The version of our SDP (RFC 3264 §8).
    version: u32,
    /// The packets of the tone that precede the DTMF test.
    length: u32,
    sent: u32,
    received: u64,
    reception: ReceptionStats,
    /// The value of `sent` at the last incoming packet, and whether that was silent.
    last_packet: (u32, bool),
    /// The values of `sent` at the first and the last echo.
    echo_period: Option<(u32, u32)>,
    echoed_samples: u32,
    /// The longest gap and pause, in packets.
    gap: u32,
    pause: u32,
    pub(crate) digits: ReceivedDigits,
    audible: u64,
    echoed: u64,
    peak_dbov: Option<f64>,
    /// The far end's reports, at most one per packet sent.
    reports: Vec<RemoteRtcpReport>,
    /// The highest sequence number that the far end has reported, and the value of `sent` when it first did.
    progress: Option<(u32, u32)>,
    /// The most packets that we sent between reports that show no progress.
    outgoing_gap: u32,
    /// The far end sent a report that should have mentioned our stream, but did not.
    is_unreported: bool,
}

impl Audio {
    pub(crate) fn new(talk: Duration) -> Self {
        let length = (talk.as_millis() / PACKET_TIME.as_millis()) as u32;
        Self { version: 1, events: Some(DTMF_PAYLOAD_TYPE), length, ..Self::default() }
    }

    /// Our offer or answer.
    pub(crate) fn sdp(&self, rtp: SocketAddr, rtcp: u16) -> String {
        let (host, port) = (format!("IN IP{} {}", if rtp.is_ipv4() { 4 } else { 6 }, rtp.ip()), rtp.port());
        let codecs = self.codec.map_or_else(|| format!("{PCMA} {PCMU}"), |codec| codec.to_string());
        let events = self.events.map(|it| format!(" {it}\r\na=rtpmap:{it} telephone-event/8000")).unwrap_or_default();
        format!(
            "v=0\r\no=- {port} {} {host}\r\ns=-\r\nc={host}\r\nt=0 0\r\n\
             m=audio {port} RTP/AVP {codecs}{events}\r\na=rtcp:{rtcp}\r\na=ptime:{}\r\n",
            self.version,
            PACKET_TIME.as_millis()
        )
    }

    /// Uses the first G.711 codec among the peer's payload types, and its payload type for `events`.
    pub(crate) fn choose(&mut self, mut offered: impl Iterator<Item = u8>, events: Option<u8>) {
        let chosen = (offered.find(|number| [PCMA, PCMU].contains(number)).or(self.codec), events);
        self.version += u32::from(chosen != (self.codec, self.events));
        (self.codec, self.events) = chosen;
    }

    /// Digits go only to an echo, because a menu would act on them.
    const fn tests_digits(&self) -> bool {
        self.events.is_some() && self.echoed >= MIN_SOUND_PACKETS
    }

    /// Whether the tone and the digits have been sent.
    pub(crate) const fn is_finished(&self) -> bool {
        self.sent >= self.length && (!self.tests_digits() || self.digits.is_finished(self.sent - self.length))
    }

    /// Measures the gaps so far. The packets sent are the clock.
    fn note_gaps(&mut self) {
        let (last, was_silent) = self.last_packet;
        let longest = if was_silent { &mut self.pause } else { &mut self.gap };
        *longest = (*longest).max(self.sent - last);
        if let Some((_, last)) = self.echo_period.filter(|_| self.echoed >= MIN_SOUND_PACKETS) {
            self.gap = self.gap.max(self.sent - last);
        }
    }

    /// The next RTP packet, of the tone or of a digit (RFC 3550 §5.1).
    pub(crate) fn next_packet(&mut self) -> Vec<u8> {
        if self.sent < self.length {
            self.note_gaps();
        }
        let (index, codec, timestamp) = (self.sent, self.codec.unwrap_or(PCMA), self.sent * SAMPLES_PER_PACKET);
        let header = |kind: u8, timestamp: u32| {
            [&[0x80, kind][..], &index.to_be_bytes()[2..], &timestamp.to_be_bytes(), &SSRC.to_be_bytes()].concat()
        };
        self.sent += 1;
        if let Some((kind, (event, age))) =
            self.events.zip(index.checked_sub(self.length).and_then(ReceivedDigits::event))
        {
            return [header(u8::from(age == 0) << 7 | kind, timestamp - age * SAMPLES_PER_PACKET), event.to_vec()]
                .concat();
        }
        let sample = |at: u32| (TONE_AMPLITUDE * (TONE_PHASE_STEP * f64::from(at)).sin()) as i16;
        let samples: Vec<i16> = (timestamp..timestamp + SAMPLES_PER_PACKET).map(sample).collect();
        let mut packet = header(codec, timestamp);
        packet.resize(RTP_HEADER_BYTES + samples.len(), 0);
        // G.711 has one byte per sample, so the payload always fits.
        let _ = match codec {
            PCMA => PcmaEncoder::new().encode_into(&samples, &mut packet[RTP_HEADER_BYTES..]),
            _ => PcmuEncoder::new().encode_into(&samples, &mut packet[RTP_HEADER_BYTES..]),
        };
        packet
    }

    /// A sender report with a CNAME (RFC 3550 §6.1), if one is due after the latest packet.
    pub(crate) fn next_report(&mut self, now: Duration) -> Option<Vec<u8>> {
        if self.sent % PACKETS_PER_RTCP_REPORT != PACKETS_PER_RTCP_REPORT / 5 {
            return None;
        }
        let (block, ntp, samples) = (self.reception.report_block(now), ntp_middle(now), self.sent * SAMPLES_PER_PACKET);
        let first = if block.is_some() { 0x81c8_000c } else { 0x80c8_0006 };
        let report = [first, SSRC, ntp >> 16, ntp << 16, samples, self.sent, samples];
        let name = [0x81ca_0002, SSRC, u32::from_be_bytes([1, 1, b't', 0])];
        Some(report.into_iter().chain(block.into_iter().flatten()).chain(name).flat_map(u32::to_be_bytes).collect())
    }

    /// Evaluates an RTP or RTCP packet, told apart as in RFC 5761 §4.
    pub(crate) fn receive(&mut self, now: Duration, packet: &[u8]) {
        match packet {
            [first, ..] if first >> 6 != 2 => {}
            [_, 192..=223, ..] => self.read_report(now, packet),
            _ => payload(packet).into_iter().for_each(|payload| self.read_rtp(now, packet, payload)),
        }
    }

    fn read_rtp(&mut self, now: Duration, packet: &[u8], payload: &[u8]) {
        let (kind, timestamp) = (packet[1] & 0x7f, word(packet, 4));
        let sampled = [PCMA, PCMU].contains(&kind).then_some(timestamp);
        self.reception.record(now, word(packet, 8), word(packet, 0) as u16, sampled);
        self.received += 1;
        self.last_packet = (self.sent, kind == COMFORT_NOISE_PAYLOAD_TYPE);
        if self.sent <= self.length {
            self.measure(kind, payload);
        } else if let Some(code) = payload.first().filter(|_| kind == DTMF_PAYLOAD_TYPE || Some(kind) == self.events) {
            self.digits.receive(timestamp, *code);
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
            sine += sample * (TONE_PHASE_STEP * count).sin();
            cosine += sample * (TONE_PHASE_STEP * count).cos();
            count += 1.0;
        }
        let dbov = 20.0 * ((energy / count).sqrt().max(1.0) / 32768.0).log10();
        self.peak_dbov = Some(self.peak_dbov.map_or(dbov, |peak| peak.max(dbov)));
        self.last_packet.1 = dbov <= AUDIBLE_DBOV;
        self.audible += u64::from(dbov > AUDIBLE_DBOV);
        if dbov > AUDIBLE_DBOV && 2.0 * (sine * sine + cosine * cosine) / count > MIN_TONE_PURITY * energy {
            // A greeting may touch the tone's frequency, so the echo begins with packets that are close together.
            if self.echoed < MIN_SOUND_PACKETS
                && self.echo_period.is_some_and(|(_, last)| u64::from(self.sent - last) > MIN_SOUND_PACKETS)
            {
                (self.echoed, self.echoed_samples, self.echo_period) = (0, 0, None);
            }
            self.echoed += 1;
            self.echoed_samples = self.echoed_samples.saturating_add(payload.len() as u32);
            self.echo_period.get_or_insert((self.sent, 0)).1 = self.sent;
        }
    }

    /// Looks for our stream in the sender or receiver report that begins a compound packet (RFC 3550 §6.4).
    fn read_report(&mut self, now: Duration, packet: &[u8]) {
        let (count, start) = match packet {
            [first, 200, ..] => (first & 0x1f, 28),
            [first, 201, ..] => (first & 0x1f, 8),
            _ => return,
        };
        if packet[1] == 200 {
            self.reception.sender_report = Some((word(packet, 10), now));
        }
        let mut blocks = packet.get(start..).unwrap_or_default().chunks_exact(24).take(count.into());
        let ours = blocks.find(|block| block[..4] == SSRC.to_be_bytes());
        // Packets after the last one received do not count as lost. Some peers leave the field at 0.
        let highest = ours.map(|block| word(block, 8)).filter(|highest| *highest != 0);
        match self.progress {
            Some((known, since)) if count == 0 || highest == Some(known) => {
                self.outgoing_gap = self.outgoing_gap.max(self.sent - since);
            }
            known => self.progress = highest.map(|highest| (highest, self.sent)).or(known),
        }
        match ours {
            // The count has 24 bits, and duplicates can make it negative.
            Some(block) => {
                let lost = i32::from_be_bytes([block[5], block[6], block[7], 0]) >> 8;
                let round_trip = ntp_middle(now).checked_sub(word(block, 16)).filter(|_| word(block, 16) != 0);
                self.reports.pop_if(|last| last.sent == self.sent);
                self.reports.push(RemoteRtcpReport {
                    lost: u32::try_from(lost).unwrap_or(0),
                    sent: self.sent,
                    jitter_ms: f64::from(word(block, 12)) / RTP_TICKS_PER_MS,
                    round_trip_ms: round_trip.map(|time| f64::from(time.saturating_sub(word(block, 20))) / 65.536),
                });
            }
            // A border controller may have changed the SSRC, so a report on any stream is no evidence against ours.
            None => self.is_unreported |= count == 0 && self.sent >= RTCP_GRACE_PACKETS,
        }
    }

    /// The measurements. `trusts_rtcp` says whether the reports came from the far end.
    pub(crate) fn result(&self, trusts_rtcp: bool) -> Measurements {
        let (reports, ms) = (if trusts_rtcp { &self.reports[..] } else { &[] }, PACKET_TIME.as_millis() as u32);
        let mean = |figure: fn(&RemoteRtcpReport) -> Option<f64>| {
            let count = reports.iter().filter_map(figure).count();
            (count > 0).then(|| reports.iter().filter_map(figure).sum::<f64>() / count as f64)
        };
        let lost = reports.last().map(|last| (f64::from(last.lost) * 100.0 / f64::from(last.sent.max(1))).min(100.0));
        let period =
            self.echo_period.filter(|_| self.echoed >= MIN_SOUND_PACKETS).map_or(0, |(first, last)| last - first + 1);
        Measurements {
            sound: self.sound(trusts_rtcp),
            loss_percent: [self.reception.loss_percent(), lost],
            jitter_ms: [self.reception.jitter_ms(), mean(|report| Some(report.jitter_ms))],
            round_trip_ms: mean(|report| report.round_trip_ms),
            gap_ms: self.gap.max(self.outgoing_gap) * ms,
            pause_ms: self.pause * ms,
            echo_missing_ms: (period.saturating_sub(self.echoed_samples / SAMPLES_PER_PACKET) * ms, period * ms),
            is_cut_short: self.sent < self.length,
            has_events: self.events.is_some(),
            digits: (self.tests_digits() && self.is_finished()).then(|| self.digits.returned()),
        }
    }

    fn sound(&self, trusts_rtcp: bool) -> TestAudio {
        let reported_lost = self.reports.last().filter(|_| trusts_rtcp).map(|last| last.lost);
        TestAudio {
            incoming: match self.received {
                _ if self.audible >= MIN_SOUND_PACKETS => IncomingAudio::Sound,
                0 => IncomingAudio::Nothing,
                _ => IncomingAudio::Silence,
            },
            packets_received: self.received,
            peak_dbov: self.peak_dbov.map(f64::round),
            outgoing: match reported_lost {
                _ if self.echoed >= MIN_SOUND_PACKETS => OutgoingAudio::Echoed,
                Some(_) => OutgoingAudio::Reported,
                None if self.is_unreported && trusts_rtcp => OutgoingAudio::Missing,
                None => OutgoingAudio::Unconfirmed,
            },
            packets_sent: self.sent.into(),
            reported_lost,
        }
    }
}

/// The 32-bit word at a byte offset; 0 beyond the packet's end.
fn word(packet: &[u8], at: usize) -> u32 {
    packet.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u32::from_be_bytes(*bytes))
}

/// The payload of an RTP packet, without CSRCs, header extension and padding.
fn payload(packet: &[u8]) -> Option<&[u8]> {
    let first = *packet.first()?;
    let mut rest = packet.get(RTP_HEADER_BYTES + 4 * usize::from(first & 0x0f)..)?;
    if first & 0x10 != 0 {
        let words = u16::from_be_bytes([*rest.get(2)?, *rest.get(3)?]);
        rest = rest.get(4 + 4 * usize::from(words)..)?;
    }
    let padding = if first & 0x20 == 0 { 0 } else { usize::from(*rest.last()?) };
    rest.get(..rest.len().checked_sub(padding)?)
}
