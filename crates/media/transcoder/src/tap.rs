//! The tap: the decoded audio of both legs on one timeline, for recorders and other listeners.
//!
//! A channel is a leg, not an RTP stream. Timestamps order the audio within a stream, but the clock places each stream,
//! so hold, transfer and SSRC changes leave the channels in step.

use crate::codec::NARROWBAND_HZ;
use crate::reception::{PacketOrder, RtpReceiveState};
use crate::resample::Resampler;
use crate::transcoder::{IncomingStreamDecoder, PrecedingAudioGap};
use crate::{
    EngineOutput, EnginePlan, NegotiatedLeg, PayloadContent, PayloadFormat, ReceivedRtpPacket, UnpausedRecordings,
};
use audio_codec::pcmu::{PcmuDecoder, PcmuEncoder};
use audio_codec::{Decoder as _, Encoder as _};
use primitives::clock::{Instant, Now, Wall};
use std::collections::VecDeque;
use std::time::Duration;

/// The samples per channel in a [`TapFrame`]: 20 ms at 8 kHz.
pub const FRAME_SAMPLES: usize = 160;
const SAMPLE_MICROS: u64 = 1_000_000 / NARROWBAND_HZ as u64;
/// How long a frame waits for late packets, from its start.
const TAP_JITTER_DELAY: Duration = Duration::from_millis(60);
/// After a burst of packets, a channel runs ahead of the clock. Beyond this many samples it catches up by skipping
/// quiet packets, and beyond `TAP_MAX_LEAD_SAMPLES` by skipping any.
const TAP_TARGET_LEAD_SAMPLES: u64 = 800;
const TAP_MAX_LEAD_SAMPLES: u64 = 8000;
/// The highest sample of a quiet packet, about -42 dBFS.
pub(crate) const QUIET_PEAK_AMPLITUDE: u16 = 256;
/// The most packets of a channel that wait for an earlier one.
const MAX_TAP_REORDER_PACKETS: usize = 16;

/// One channel of a [`TapFrame`].
pub(crate) type FrameSamples = [i16; FRAME_SAMPLES];

/// 20 ms of a call's audio at 8 kHz.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TapFrame {
    /// When the frame begins.
    pub at: Wall,
    /// The audio of legs A and B. What Tandem plays to a party is mixed into the other leg's audio.
    pub samples: [[i16; FRAME_SAMPLES]; 2],
    /// The parties of legs A and B, each with those that have joined it, without what is played.
    pub voices: [[i16; FRAME_SAMPLES]; 2],
    /// The audio was received while recording was paused.
    pub is_paused: bool,
    /// The recordings that the pause does not apply to.
    pub unpaused: UnpausedRecordings,
}

/// Encodes samples as G.711 µ-law.
#[must_use]
pub fn to_ulaw(samples: &[i16]) -> Vec<u8> {
    let mut encoded = vec![0; samples.len()];
    // The output has the required length.
    let _ = PcmuEncoder::new().encode_into(samples, &mut encoded);
    encoded
}

/// Decodes G.711 µ-law.
#[must_use]
pub fn from_ulaw(encoded: &[u8]) -> Vec<i16> {
    let mut samples = vec![0; encoded.len()];
    let _ = PcmuDecoder::new().decode_into(encoded, &mut samples);
    samples
}

/// A packet's format, and when it arrived: as a time and as a position.
#[derive(Clone, Copy)]
struct TapPacketArrival {
    format: Option<PayloadFormat>,
    at: Instant,
    position: u64,
}

/// A packet that waits for an earlier one.
struct OutOfOrderPacket {
    arrival: TapPacketArrival,
    header: ReceivedRtpPacket<'static>,
    payload: Vec<u8>,
}

/// The jitter buffer of one leg. Positions are samples since the tap's origin.
#[derive(Default)]
struct TapJitterBuffer {
    reception: RtpReceiveState,
    /// The packets that follow a missing one, in order. Decoders have state, so they cannot go back for it.
    held: VecDeque<OutOfOrderPacket>,
    transcoder: Option<IncomingStreamDecoder>,
    resampler: Resampler,
    decoded: Vec<i16>,
    /// The audio from the start of the next frame.
    waiting: VecDeque<i16>,
    /// The position after the last packet's audio.
    end: u64,
}

impl TapJitterBuffer {
    /// Adds a packet. `next` is the position of the next frame.
    fn hear(&mut self, arrival: TapPacketArrival, packet: &ReceivedRtpPacket<'_>, next: u64) {
        let order = self.reception.order(packet, arrival.format);
        if order == PacketOrder::AfterLoss {
            let is_earlier =
                |held: &OutOfOrderPacket| packet.sequence.wrapping_sub(held.header.sequence).cast_signed() > 0;
            let ReceivedRtpPacket { payload_type, marker, sequence, timestamp, ssrc, payload } = *packet;
            let header = ReceivedRtpPacket { payload_type, marker, sequence, timestamp, ssrc, payload: &[] };
            let index = self.held.partition_point(is_earlier);
            self.held.insert(index, OutOfOrderPacket { arrival, header, payload: payload.to_vec() });
        } else {
            self.release(next, |_| order == PacketOrder::First);
            self.add(arrival, packet, next);
        }
        self.release(next, |channel| channel.held.len() > MAX_TAP_REORDER_PACKETS);
    }

    /// Decodes the held packets that are next in order, and gives up on missing ones while it `is_urgent`.
    fn release(&mut self, next: u64, is_urgent: impl Fn(&Self) -> bool) {
        while let Some(first) = self.held.front()
            && (is_urgent(self) || self.reception.order(&first.header, first.arrival.format) != PacketOrder::AfterLoss)
            && let Some(OutOfOrderPacket { arrival, header, payload }) = self.held.pop_front()
        {
            self.add(arrival, &ReceivedRtpPacket { payload: &payload, ..header }, next);
        }
    }

    fn add(&mut self, arrival: TapPacketArrival, packet: &ReceivedRtpPacket<'_>, next: u64) {
        if let Some(gap) = self.decode(arrival.at, packet, arrival.format) {
            self.place(gap, arrival.position, next);
        }
    }

    /// Takes the frame at position `next`.
    fn take_frame(&mut self, next: u64) -> [i16; FRAME_SAMPLES] {
        self.release(next, |channel| channel.waiting.len() < FRAME_SAMPLES);
        std::array::from_fn(|_| self.waiting.pop_front().unwrap_or(0))
    }

    /// Decodes a packet into `decoded`, and returns what precedes it, with a pause in samples at 8 kHz.
    fn decode(
        &mut self,
        now: Instant,
        packet: &ReceivedRtpPacket<'_>,
        format: Option<PayloadFormat>,
    ) -> Option<PrecedingAudioGap> {
        let order = self.reception.record(now, packet, format);
        self.transcoder.iter_mut().for_each(|transcoder| transcoder.note(order));
        let PayloadContent::Audio(codec) = format.filter(|_| order != PacketOrder::Late)?.content else { return None };
        if self.transcoder.as_ref().is_none_or(|transcoder| transcoder.codec != codec) {
            (self.transcoder, self.resampler) =
                (IncomingStreamDecoder::new(codec, NARROWBAND_HZ, false), Resampler::default());
        }
        let transcoder = self.transcoder.as_mut()?;
        let rate = transcoder.rate;
        let (gap, samples) = transcoder.decode(packet, &mut |_| {})?;
        self.decoded.clear();
        self.resampler.convert((rate, NARROWBAND_HZ), samples, &mut self.decoded);
        Some(match gap {
            PrecedingAudioGap::Pause(samples) => {
                PrecedingAudioGap::Pause(samples * NARROWBAND_HZ as usize / rate as usize)
            }
            PrecedingAudioGap::Restart => PrecedingAudioGap::Restart,
        })
    }

    /// Buffers the decoded audio, which arrived at position `now`. `next` is the position of the next frame.
    fn place(&mut self, gap: PrecedingAudioGap, now: u64, next: u64) {
        let latest = now.max(self.end);
        let follows = match gap {
            PrecedingAudioGap::Pause(pause) => (self.end + pause as u64).min(latest),
            PrecedingAudioGap::Restart => latest,
        };
        // Audio that has missed its frame is delayed, unless that is only the concealment of a loss.
        let concealed =
            self.transcoder.as_ref().map_or(0, IncomingStreamDecoder::concealed_ms) * NARROWBAND_HZ as usize / 1000;
        let start = if follows + concealed as u64 >= next { follows } else { latest.max(next) };
        let (lead, is_quiet) =
            (start.saturating_sub(now), || self.decoded.iter().all(|s| s.unsigned_abs() < QUIET_PEAK_AMPLITUDE));
        if lead > TAP_MAX_LEAD_SAMPLES || (lead > TAP_TARGET_LEAD_SAMPLES && is_quiet()) {
            return;
        }
        self.waiting.resize(start.saturating_sub(next) as usize, 0);
        self.waiting.extend(self.decoded.iter().skip(next.saturating_sub(start) as usize));
        self.end = start + self.decoded.len() as u64;
    }
}

/// The tap of one call.
pub(crate) struct AudioTap {
    origin: Now,
    /// The audio from legs A and B, what is played to them, and the linked calls beside them.
    channels: [TapJitterBuffer; 6],
    /// The position of the next frame.
    next: u64,
    /// The end of the audio that was received during a pause.
    paused_until: u64,
    /// The recordings that may have that audio.
    unpaused: UnpausedRecordings,
}

impl AudioTap {
    pub(crate) fn new(origin: Now) -> Self {
        Self { origin, channels: Default::default(), next: 0, paused_until: 0, unpaused: UnpausedRecordings::default() }
    }

    /// Adds a packet in one of `leg`'s formats to a channel.
    pub(crate) fn hear(&mut self, now: Instant, channel: usize, packet: &ReceivedRtpPacket<'_>, leg: &NegotiatedLeg) {
        let arrival =
            TapPacketArrival { format: leg.format(packet.payload_type), at: now, position: self.position(now) };
        self.channels[channel].hear(arrival, packet, self.next);
    }

    /// Adds what is played to party `to`, whose leg is `leg`.
    pub(crate) fn hear_played(&mut self, now: Instant, to: usize, output: EngineOutput<'_>, leg: &NegotiatedLeg) {
        let EngineOutput::Rtp(bytes) = output else { return };
        let Some((&[_, kind, s0, s1, t0, t1, t2, t3, ..], payload)) = bytes.split_first_chunk::<12>() else { return };
        let (sequence, timestamp) = (u16::from_be_bytes([s0, s1]), u32::from_be_bytes([t0, t1, t2, t3]));
        let packet =
            ReceivedRtpPacket { payload_type: kind & 0x7f, marker: false, sequence, timestamp, ssrc: 0, payload };
        self.hear(now, 2 + to, &packet, leg);
    }

    /// Adds a frame of the mixer: what is `played` to a party, and the `linked` calls that share its channel.
    pub(crate) fn hear_mixed(&mut self, now: Instant, party: usize, played: &FrameSamples, linked: &FrameSamples) {
        let position = self.position(now);
        for (index, samples) in [(2 + party, played), (4 + party, linked)] {
            samples[..].clone_into(&mut self.channels[index].decoded);
            self.channels[index].place(PrecedingAudioGap::Pause(0), position, self.next);
        }
    }

    fn position(&self, now: Instant) -> u64 {
        now.since(self.origin.mono).as_micros() as u64 / SAMPLE_MICROS
    }

    /// The recordings that may have the next frame; `None` if no pause applies to it.
    fn pause(&self, plan: &EnginePlan) -> Option<UnpausedRecordings> {
        let earlier = (self.next < self.paused_until).then(|| self.unpaused.clone());
        earlier
            .into_iter()
            .chain(plan.is_paused.then(|| plan.unpaused.clone()))
            .reduce(UnpausedRecordings::intersection)
    }

    /// Ends the pause of `plan`. The audio in the buffers still belongs to it.
    pub(crate) fn resume(&mut self, plan: &EnginePlan) {
        self.unpaused = self.pause(plan).unwrap_or_default();
        self.channels.iter_mut().for_each(|channel| channel.release(self.next, |_| true));
        self.paused_until = self.channels.iter().fold(0, |end, channel| channel.end.max(end));
    }

    pub(crate) fn poll_timeout(&self) -> Instant {
        self.origin.mono + self.elapsed() + TAP_JITTER_DELAY
    }

    pub(crate) fn poll_frame(&mut self, now: Instant, plan: &EnginePlan) -> Option<TapFrame> {
        (self.poll_timeout() <= now).then(|| {
            let (at, pause) = (self.origin.after(self.elapsed()).wall, self.pause(plan));
            let [a, b, to_a, to_b, with_a, with_b] =
                self.channels.each_mut().map(|channel| channel.take_frame(self.next));
            self.next += FRAME_SAMPLES as u64;
            let add =
                |one: FrameSamples, other: FrameSamples| std::array::from_fn(|at| one[at].saturating_add(other[at]));
            let (a, b) = (add(a, with_a), add(b, with_b));
            let samples = [add(a, to_b), add(b, to_a)];
            TapFrame { at, samples, voices: [a, b], is_paused: pause.is_some(), unpaused: pause.unwrap_or_default() }
        })
    }

    /// The next frame, without waiting until it is due, as long as any audio is buffered.
    pub(crate) fn flush_frame(&mut self, plan: &EnginePlan) -> Option<TapFrame> {
        let has_audio = self.channels.iter().any(|channel| !channel.waiting.is_empty() || !channel.held.is_empty());
        if has_audio { self.poll_frame(self.poll_timeout(), plan) } else { None }
    }

    fn elapsed(&self) -> Duration {
        Duration::from_micros(self.next * SAMPLE_MICROS)
    }
}
