//! Everything that is sent to one party: the other party's audio, forwarded or transcoded, its digits, and clips.
//!
//! One source feeds the stream at a time. In order of precedence they are digits, a clip, live audio and the other
//! party's audio. In a bridge, the mixer reads the last three and sends their mix with the other calls.

use crate::clip::{ClipPlayer, MAX_PLAYBACK_LAG, PlaybackRequest};
use crate::codec::{Encoder, NARROWBAND_HZ, WIDEBAND_HZ};
use crate::digits::{DigitPhase, DigitQueue, DigitSendStep, DigitSource};
use crate::packetizer::Packetizer;
use crate::reception::PacketOrder;
use crate::sender::{OutgoingRtpHeader, RtpSender, RtpTimestampAnchor};
use crate::tap::FrameSamples;
use crate::tones::{self, DtmfDetectorEvent};
use crate::transcoder::{IncomingStreamDecoder, PrecedingAudioGap};
use crate::{
    Codec, Digit, DigitMethod, Encoding, EngineOutput, EnginePlan, OutputSink, PayloadContent, PayloadFormat,
    ReceivedRtpPacket, SharedPlayoutBuffer, TelephoneEventFormat,
};
use primitives::clock::Instant;
use std::sync::Arc;
use std::time::Duration;

/// The interval between the packets of an RFC 4733 event, and the assumed length of a forwarded packet.
const DEFAULT_PTIME_MS: u32 = 20;
/// The level of sent events, in -dBm0.
const DTMF_EVENT_VOLUME: u8 = 10;

/// The source of the last packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastSentPacketSource {
    Idle,
    /// The other party's packets, whose timestamps and sequence numbers are shifted by these offsets. The latter is
    /// unknown after a packet that was not forwarded.
    Forwarded {
        timestamp: u32,
        sequence: Option<u16>,
    },
    Transcoded,
    /// An RFC 4733 event with this timestamp.
    Event(u32),
    Tones,
    Clip,
    Live,
}

/// The processing towards one party.
pub(crate) struct SendPath {
    pub(crate) sender: RtpSender,
    feed: LastSentPacketSource,
    method: DigitMethod,
    /// The RTP clock rate of the receiver's audio.
    clock_hz: u32,
    detects_tones: bool,
    /// `None` if audio cannot be encoded for the receiver.
    packetizer: Option<Packetizer>,
    transcoder: Option<IncomingStreamDecoder>,
    digits: DigitQueue,
    player: Option<ClipPlayer>,
    /// Live audio, and when its next frame is due.
    live: Option<(Arc<SharedPlayoutBuffer>, Instant)>,
    /// The mixer supplies the audio.
    pub(crate) is_mixed: bool,
}

impl SendPath {
    pub(crate) fn new(now: Instant, seed: u64, plan: &EnginePlan, to: usize) -> Self {
        let mut path = Self {
            sender: RtpSender::new(now, seed),
            feed: LastSentPacketSource::Idle,
            method: DigitMethod::default(),
            clock_hz: 0,
            detects_tones: false,
            packetizer: None,
            transcoder: None,
            digits: DigitQueue::default(),
            player: None,
            live: None,
            is_mixed: false,
        };
        path.set_plan(plan, to);
        path.sender.position.clock_hz = path.clock_hz;
        path
    }

    pub(crate) fn set_plan(&mut self, plan: &EnginePlan, to: usize) {
        let (receiver, source) = (&plan.legs[to], &plan.legs[1 - to]);
        let source_rate = source.encoding.map_or(NARROWBAND_HZ, |encoding| encoding.codec.sample_rate(WIDEBAND_HZ));
        self.packetizer = receiver.encoding.map(|encoding| Packetizer::new(encoding, source_rate));
        (self.method, self.clock_hz, self.detects_tones) = (receiver.digits, receiver.clock_hz(), source.detects_tones);
        self.transcoder = None;
        self.feed = match self.feed {
            // An event keeps its timestamp, or the receiver would count it twice.
            LastSentPacketSource::Event(_) => self.feed,
            // A new offset would turn the jitter of the next packet into a hole in the audio.
            LastSentPacketSource::Forwarded { timestamp, .. } if self.sender.position.clock_hz == self.clock_hz => {
                LastSentPacketSource::Forwarded { timestamp, sequence: None }
            }
            LastSentPacketSource::Idle
            | LastSentPacketSource::Forwarded { .. }
            | LastSentPacketSource::Transcoded
            | LastSentPacketSource::Tones
            | LastSentPacketSource::Clip
            | LastSentPacketSource::Live => LastSentPacketSource::Idle,
        };
    }

    pub(crate) fn handle_packet(
        &mut self,
        now: Instant,
        packet: &ReceivedRtpPacket<'_>,
        format: Option<PayloadFormat>,
        order: PacketOrder,
        out: &mut OutputSink<'_>,
    ) {
        if order == PacketOrder::First {
            self.sender.start_at(packet.sequence);
            if let LastSentPacketSource::Forwarded { .. } = self.feed {
                self.feed = LastSentPacketSource::Idle;
            }
        }
        self.transcoder.iter_mut().for_each(|transcoder| transcoder.note(order));
        let Some(format) = format else { return self.skip_sequence(order) };
        let can_encode = self.packetizer.is_some();
        match (format.content, format.forward_as) {
            (PayloadContent::Events, _) => {
                self.skip_sequence(order);
                self.digits.handle_event(now, packet, format.clock_hz);
                self.send_digits(now, out);
            }
            (PayloadContent::Audio(_), _) if self.is_mixed && !self.detects_tones => self.skip_sequence(order),
            (PayloadContent::Audio(codec), forward_as)
                if can_encode && (forward_as.is_none() || self.detects_tones) =>
            {
                if order != PacketOrder::Late {
                    self.transcode(now, packet, codec, out);
                }
            }
            (PayloadContent::Auxiliary, _) if self.feed == LastSentPacketSource::Transcoded => {}
            (_, Some(number)) => self.forward(now, packet, (number, format.clock_hz), order, out),
            (PayloadContent::Auxiliary, None) => self.skip_sequence(order),
            (PayloadContent::Audio(_) | PayloadContent::Opaque, None) => out(EngineOutput::Undecodable),
        }
    }

    /// Applies the request in an AMR payload that this path's receiver has sent.
    pub(crate) fn follow_mode_request(&mut self, payload: &[u8]) {
        if let Some(Packetizer { encoder: Some(Encoder::Amr(encoder)), .. }) = &mut self.packetizer {
            encoder.follow_request(payload);
        }
    }

    pub(crate) fn handle_info(&mut self, now: Instant, digit: Digit, out: &mut OutputSink<'_>) {
        self.digits.start(now, DigitSource::Info, digit.code);
        self.digits.extend(now, DigitSource::Info, digit.duration_ms);
        self.digits.end(DigitSource::Info);
        self.send_digits(now, out);
    }

    pub(crate) fn note_relayed_event(&mut self, at: Instant, code: u8, timestamp: u32) {
        self.digits.note_relayed_event(at, code, timestamp);
    }

    pub(crate) fn play(&mut self, now: Instant, playback: Option<PlaybackRequest>) {
        if let Some((playback, packetizer)) = playback.as_ref().zip(self.packetizer.as_ref()) {
            self.sender.start_at((playback.offset.as_millis() / u128::from(packetizer.encoding.frame_ms())) as u16);
        }
        self.player = playback.map(|playback| ClipPlayer::new(now, playback));
        if self.feed == LastSentPacketSource::Clip {
            self.feed = LastSentPacketSource::Idle;
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant, out: &mut OutputSink<'_>) {
        self.digits.expire(now);
        self.send_digits(now, out);
        if self.is_mixed {
            return;
        }
        while self.player.as_ref().is_some_and(|player| player.due <= now) {
            if self.send_clip_frame(now, out).is_none() {
                self.player = None;
            }
        }
        self.send_live_frames(now, out);
    }

    pub(crate) fn poll_timeout(&self) -> Instant {
        let live = self.live.as_ref().map(|(_, due)| *due);
        let frames = [self.player.as_ref().map(|player| player.due), live].into_iter().filter(|_| !self.is_mixed);
        frames.chain([self.digits.poll_timeout()]).flatten().fold(self.sender.report_due, Instant::min)
    }

    pub(crate) fn play_live(&mut self, now: Instant, playout: Option<Arc<SharedPlayoutBuffer>>) {
        self.live = playout.map(|playout| (playout, now));
        self.skip_live();
    }

    /// Notes a gap in the live or mixed audio.
    pub(crate) fn skip_live(&mut self) {
        if self.feed == LastSentPacketSource::Live {
            self.feed = LastSentPacketSource::Idle;
        }
    }

    /// Whether Tandem's own audio replaces the other party's.
    pub(crate) fn is_playing(&self) -> bool {
        self.player.is_some() || self.live.is_some() || self.is_mixed
    }

    /// Whether music or ringback is playing, so that the other party does not expect to be heard.
    pub(crate) fn is_repeating(&self) -> bool {
        self.player.as_ref().is_some_and(ClipPlayer::repeats)
    }

    /// Whether a digit replaces the audio. The pause after a tone must be silent, but not that after an event.
    fn is_dialling(&self) -> bool {
        if self.method == DigitMethod::Tones { self.digits.is_sending() } else { self.digits.is_pressed() }
    }

    /// Closes the gap that a packet leaves in the sequence numbers if it is not forwarded.
    fn skip_sequence(&mut self, order: PacketOrder) {
        if let (LastSentPacketSource::Forwarded { sequence, .. }, false) = (&mut self.feed, order == PacketOrder::Late)
        {
            *sequence = None;
        }
    }

    fn forward(
        &mut self,
        now: Instant,
        packet: &ReceivedRtpPacket<'_>,
        format: (u8, u32),
        order: PacketOrder,
        out: &mut OutputSink<'_>,
    ) {
        let (payload_type, clock_hz) = format;
        if self.is_dialling() || self.is_playing() {
            return self.skip_sequence(order);
        }
        let (timestamp, sequence, is_new) = match self.feed {
            LastSentPacketSource::Forwarded { timestamp, sequence } => (timestamp, sequence, false),
            LastSentPacketSource::Idle
            | LastSentPacketSource::Transcoded
            | LastSentPacketSource::Event(_)
            | LastSentPacketSource::Tones
            | LastSentPacketSource::Clip
            | LastSentPacketSource::Live => (self.sender.resume_at(now).wrapping_sub(packet.timestamp), None, true),
        };
        let offset = sequence.unwrap_or_else(|| self.sender.sequence.wrapping_sub(packet.sequence));
        let number = packet.sequence.wrapping_add(offset);
        if order == PacketOrder::Late && (sequence.is_none() || !self.sender.may_fill(number)) {
            return;
        }
        if sequence.is_none() {
            self.sender.close_gaps();
        }
        self.feed = LastSentPacketSource::Forwarded { timestamp, sequence: Some(offset) };
        let timestamp = packet.timestamp.wrapping_add(timestamp);
        if order != PacketOrder::Late {
            self.sender.position = RtpTimestampAnchor { at: now, timestamp, length_ms: DEFAULT_PTIME_MS, clock_hz };
        }
        self.sender.send_as(
            number,
            OutgoingRtpHeader { payload_type, marker: packet.marker || is_new, timestamp },
            packet.payload,
            out,
        );
    }

    fn transcode(&mut self, now: Instant, packet: &ReceivedRtpPacket<'_>, codec: Codec, out: &mut OutputSink<'_>) {
        let is_replaced = self.is_dialling() || self.is_playing();
        let Some(packetizer) = &mut self.packetizer else { return };
        if self.transcoder.as_ref().is_none_or(|transcoder| transcoder.codec != codec) {
            self.transcoder = IncomingStreamDecoder::new(codec, packetizer.rate, self.detects_tones);
        }
        let Some(transcoder) = &mut self.transcoder else { return out(EngineOutput::Undecodable) };
        let (rate, digits) = (transcoder.rate, &mut self.digits);
        let found = &mut |detected| match detected {
            DtmfDetectorEvent::Start(code) => digits.start(now, DigitSource::Tones, code),
            DtmfDetectorEvent::Continues(duration_ms) => digits.extend(now, DigitSource::Tones, duration_ms),
            DtmfDetectorEvent::End => digits.end(DigitSource::Tones),
        };
        let Some((gap, samples)) = transcoder.decode(packet, found) else { return out(EngineOutput::Undecodable) };
        if !is_replaced {
            match gap {
                PrecedingAudioGap::Pause(0) if self.feed == LastSentPacketSource::Transcoded => {}
                PrecedingAudioGap::Pause(pause) if self.feed == LastSentPacketSource::Transcoded => {
                    packetizer.skip(now, rate, pause, &mut self.sender, out);
                }
                PrecedingAudioGap::Pause(_) | PrecedingAudioGap::Restart => {
                    packetizer.restart(self.sender.resume_at(now))
                }
            }
            self.feed = LastSentPacketSource::Transcoded;
            packetizer.push(now, rate, samples, &mut self.sender, out);
        }
        if self.detects_tones {
            self.send_digits(now, out);
        }
    }

    /// Sends whatever is due of the waiting digits.
    fn send_digits(&mut self, now: Instant, out: &mut OutputSink<'_>) {
        match (self.method, self.packetizer.as_ref().map(|packetizer| packetizer.encoding.frame_ms())) {
            (DigitMethod::Events(format), _) => {
                while let Some(step) = self.digits.poll_step(now, DEFAULT_PTIME_MS) {
                    self.send_event(now, step, format, out);
                }
            }
            (DigitMethod::Tones, Some(frame_ms)) => {
                while let Some(step) = self.digits.poll_step(now, frame_ms) {
                    self.send_tone(now, step, out);
                }
            }
            // Tones cannot be generated in this party's codec, which leaves INFO.
            (DigitMethod::Info, _) | (DigitMethod::Tones, None) => {
                while let Some(digit) = self.digits.take_complete() {
                    digit.key().into_iter().for_each(|_| out(EngineOutput::Digit(digit)));
                }
            }
        }
    }

    fn send_event(
        &mut self,
        now: Instant,
        step: DigitSendStep,
        format: TelephoneEventFormat,
        out: &mut OutputSink<'_>,
    ) {
        // The final packet is sent three times (RFC 4733 §2.5.1.4).
        let (end, copies) = match step.phase {
            DigitPhase::Pressed => (0, 1),
            DigitPhase::Released => (0x80, 3),
            DigitPhase::Pause => return,
        };
        let timestamp = match self.feed {
            LastSentPacketSource::Event(timestamp) if step.offset_ms > 0 => timestamp,
            LastSentPacketSource::Event(_)
            | LastSentPacketSource::Idle
            | LastSentPacketSource::Forwarded { .. }
            | LastSentPacketSource::Transcoded
            | LastSentPacketSource::Tones
            | LastSentPacketSource::Clip
            | LastSentPacketSource::Live => self.sender.resume_at(now),
        };
        self.feed = LastSentPacketSource::Event(timestamp);
        let ticks = |ms: u32, clock_hz: u32| u64::from(ms) * u64::from(clock_hz) / 1000;
        let duration = u16::try_from(ticks(step.offset_ms + DEFAULT_PTIME_MS, format.clock_hz)).unwrap_or(u16::MAX);
        let [high, low] = duration.to_be_bytes();
        let reached = timestamp.wrapping_add(ticks(step.offset_ms, self.clock_hz) as u32);
        self.sender.position =
            RtpTimestampAnchor { at: now, timestamp: reached, length_ms: DEFAULT_PTIME_MS, clock_hz: self.clock_hz };
        let header = OutgoingRtpHeader { payload_type: format.number, marker: step.offset_ms == 0, timestamp };
        for _ in 0..copies {
            self.sender.send(header, &[step.code, end | DTMF_EVENT_VOLUME, high, low], out);
        }
    }

    fn send_tone(&mut self, now: Instant, step: DigitSendStep, out: &mut OutputSink<'_>) {
        let Some(packetizer) = &mut self.packetizer else { return };
        if std::mem::replace(&mut self.feed, LastSentPacketSource::Tones) != LastSentPacketSource::Tones
            || step.offset_ms == 0
        {
            packetizer.restart(self.sender.resume_at(now));
        }
        let (rate, mut samples) = (packetizer.rate, vec![0; packetizer.frame()]);
        if step.phase != DigitPhase::Pause {
            tones::generate(step.code, rate, (step.offset_ms * rate / 1000) as usize, &mut samples);
        }
        packetizer.push(now, rate, &samples, &mut self.sender, out);
    }

    fn send_live_frames(&mut self, now: Instant, out: &mut OutputSink<'_>) {
        let is_interrupted = self.is_dialling() || self.player.is_some() || self.packetizer.is_none();
        while let Some((playout, due)) = self.live.as_mut().filter(|(_, due)| *due <= now) {
            if now.since(*due) > MAX_PLAYBACK_LAG {
                (*due, self.feed) = (now, LastSentPacketSource::Idle);
            }
            *due = *due + Duration::from_millis(DEFAULT_PTIME_MS.into());
            if !is_interrupted {
                let samples = crate::from_ulaw(&playout.next_frame());
                self.send_live(now, &samples, out);
            }
        }
    }

    /// Sends a frame of live or mixed audio, unless a digit replaces it.
    pub(crate) fn send_live(&mut self, now: Instant, samples: &[i16], out: &mut OutputSink<'_>) {
        let is_dialling = self.is_dialling();
        let Some(packetizer) = self.packetizer.as_mut().filter(|_| !is_dialling) else { return };
        if std::mem::replace(&mut self.feed, LastSentPacketSource::Live) != LastSentPacketSource::Live {
            packetizer.restart(self.sender.resume_at(now));
        }
        packetizer.push(now, NARROWBAND_HZ, samples, &mut self.sender, out);
    }

    /// The next frame of the live audio, for the mixer.
    pub(crate) fn take_live_frame(&mut self, now: Instant) -> Option<FrameSamples> {
        let (playout, due) = self.live.as_mut()?;
        *due = now;
        crate::from_ulaw(&playout.next_frame()).try_into().ok()
    }

    /// The next frame of the clip, for the mixer.
    pub(crate) fn take_clip_frame(&mut self, now: Instant) -> Option<FrameSamples> {
        let codec = Codec::Pcmu;
        let ulaw =
            Encoding { codec, number: 0, ptime_ms: DEFAULT_PTIME_MS as u16, max_bitrate: codec.max_bitrate(None) };
        let samples = self.player.as_mut()?.next_frame(now, &ulaw).map(crate::from_ulaw);
        self.player.take_if(|_| samples.is_none());
        samples?.try_into().ok()
    }

    /// Sends the clip's next frame. Returns `None` if the playback is over.
    fn send_clip_frame(&mut self, now: Instant, out: &mut OutputSink<'_>) -> Option<()> {
        let is_dialling = self.is_dialling();
        let (player, packetizer) = (self.player.as_mut()?, self.packetizer.as_mut()?);
        let payload = player.next_frame(now, &packetizer.encoding)?;
        if !is_dialling {
            if std::mem::replace(&mut self.feed, LastSentPacketSource::Clip) != LastSentPacketSource::Clip {
                packetizer.restart(self.sender.resume_at(now));
            }
            packetizer.send(now, payload, &mut self.sender, out);
        }
        Some(())
    }
}
