//! The media engine: transcoding, DTMF conversion, playback and mixing for the audio stream of one call.
//!
//! Decrypted packets and the time go in; RTP, RTCP and digits come out. The engine has no sockets, threads or clock.
//! Unless it only listens, it sends one RTP stream of its own to each party, whatever the source of the audio, so a
//! party sees no change of SSRC and no jump in sequence numbers. None of its state is replicated: after a takeover a
//! new engine starts new streams from the same [`EnginePlan`].

mod amr;
mod budget;
mod clip;
mod codec;
mod conceal;
mod digits;
mod fork;
mod frames;
mod g729;
mod mixer;
mod native;
mod opus;
mod packetizer;
mod path;
mod plan;
mod playout;
mod reception;
mod resample;
mod room;
mod sender;
mod tap;
mod tones;
mod transcoder;

pub use amr::{AmrBand, AmrFormat};
pub use budget::CpuBudget;
pub use clip::{Clip, PlaybackRequest};
pub use codec::{Codec, Encoding};
pub use digits::Digit;
pub use fork::RecorderForkStream;
pub use mixer::BridgeAudioFrame;
pub use plan::{
    BridgeLink, DigitMethod, EnginePlan, NegotiatedLeg, PayloadContent, PayloadFormat, RoomLeg, TelephoneEventFormat,
    UnpausedRecordings,
};
pub use playout::SharedPlayoutBuffer;
pub use room::{InterNodeRoomFrame, Rooms};
pub use tap::{FRAME_SAMPLES, TapFrame, from_ulaw, to_ulaw};

use mixer::Mixer;
use path::SendPath;
use primitives::clock::{Instant, Now};
use reception::{PacketOrder, RtpReceiveState, is_event};
use room::RoomSeat;
use std::sync::Arc;
use tap::AudioTap;

/// An RTP packet received from a party.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedRtpPacket<'a> {
    /// The payload type, 0–127.
    pub payload_type: u8,
    /// The marker bit.
    pub marker: bool,
    /// The sequence number.
    pub sequence: u16,
    /// The RTP timestamp.
    pub timestamp: u32,
    /// The synchronisation source.
    pub ssrc: u32,
    /// The payload, without header extensions and padding.
    pub payload: &'a [u8],
}

/// Something for one party.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineOutput<'a> {
    /// An unencrypted RTP packet.
    Rtp(&'a [u8]),
    /// An unencrypted compound RTCP packet.
    Rtcp(&'a [u8]),
    /// A digit to send in a SIP INFO request.
    Digit(Digit),
    /// A packet for this party was dropped, because its payload is corrupt or in a codec that cannot be converted.
    Undecodable,
}

/// The receiver of one party's output.
type OutputSink<'s> = dyn FnMut(EngineOutput<'_>) + 's;

/// The engine of one call. Parties are identified by their index in [`EnginePlan::legs`], 0 or 1. Each method that takes
/// `out` calls it with the index of the receiving party and its output.
pub struct Engine {
    plan: EnginePlan,
    /// The statistics of the stream received from each party.
    receptions: [RtpReceiveState; 2],
    /// The processing towards each party.
    paths: [SendPath; 2],
    /// A moment on both clocks, from which the wall time in RTCP is derived.
    origin: Now,
    tap: Option<Box<AudioTap>>,
    mixer: Option<Box<Mixer>>,
    seat: Option<RoomSeat>,
    seed: u64,
    /// A clip was played under a passive plan. The engine's streams then continue, because their sequence numbers may
    /// have overtaken the parties' own.
    keeps_streams: bool,
}

impl Engine {
    /// Creates an engine. `seed` determines the SSRCs and initial numbers, and must differ between calls and nodes.
    #[must_use]
    pub fn new(now: Now, seed: u64, plan: EnginePlan) -> Self {
        let paths = [0, 1].map(|to| SendPath::new(now.mono, primitives::splitmix::mix(seed) ^ to as u64, &plan, to));
        Self {
            plan,
            receptions: Default::default(),
            paths,
            origin: now,
            tap: None,
            mixer: None,
            seat: None,
            seed,
            keeps_streams: false,
        }
    }

    /// The current plan.
    #[must_use]
    pub const fn plan(&self) -> &EnginePlan {
        &self.plan
    }

    /// Whether the engine sends nothing, so that the parties' RTP and RTCP must be relayed as if it did not exist.
    #[must_use]
    pub fn is_passive(&self) -> bool {
        self.plan.is_passive && !self.keeps_streams && !self.paths.iter().any(SendPath::is_playing)
    }

    /// Applies a new plan. The streams to the parties continue.
    pub fn set_plan(&mut self, plan: EnginePlan) {
        if plan != self.plan {
            self.tap.iter_mut().filter(|_| self.plan.is_paused).for_each(|tap| tap.resume(&self.plan));
        }
        if plan.legs != self.plan.legs {
            self.paths.iter_mut().enumerate().for_each(|(to, path)| path.set_plan(&plan, to));
        }
        self.plan = plan;
        self.seat.take_if(|seat| self.plan.room.as_ref().is_none_or(|room| room.name != seat.name));
        self.mixer.iter_mut().for_each(|mixer| mixer.set_plan(&self.plan));
        if self.mixer.take_if(|_| !self.plan.mixes()).is_some() {
            self.paths.iter_mut().for_each(|path| path.is_mixed = false);
        }
    }

    /// Enters the plan's room, if it has one. Call it after each new plan.
    pub fn enter_room(&mut self, rooms: &Arc<Rooms>) {
        if let Some(room) = &self.plan.room {
            self.seat.get_or_insert_with(|| RoomSeat::new(rooms, &room.name));
        }
    }

    /// Whether the next [`Self::handle_timeout`] must start the mixer.
    fn lacks_mixer(&self) -> bool {
        self.mixer.is_none() && self.plan.mixes()
    }

    /// Processes audio from a linked call. A frame of any other call, or of the wrong length, is dropped.
    pub fn handle_link_frame(&mut self, frame: &BridgeAudioFrame) {
        self.mixer.iter_mut().for_each(|mixer| mixer.handle_frame(frame));
    }

    /// The next frame for a linked call. Call it after each [`Self::handle_timeout`] until it returns `None`.
    pub fn poll_link_frame(&mut self) -> Option<BridgeAudioFrame> {
        self.mixer.as_mut()?.outgoing.pop_front()
    }

    /// Processes an RTP packet from party `from`.
    pub fn handle_packet(
        &mut self,
        now: Instant,
        from: usize,
        packet: &ReceivedRtpPacket<'_>,
        mut out: impl FnMut(usize, EngineOutput<'_>),
    ) {
        let format = self.plan.legs[from].format(packet.payload_type);
        let order = self.receptions[from].record(now, packet, format);
        if let Some(tap) = self.tap.as_mut().filter(|_| !self.paths[1 - from].is_repeating()) {
            tap.hear(now, from, packet, &self.plan.legs[from]);
        }
        if let Some(mixer) = &mut self.mixer {
            mixer.parties.hear(now, from, packet, &self.plan.legs[from]);
        }
        if self.is_passive() {
            return self.note_relayed(now, from, packet, format, order);
        }
        if let Some(PayloadFormat { content: PayloadContent::Audio(Codec::Amr(_)), .. }) = format {
            self.paths[from].follow_mode_request(packet.payload);
        }
        self.paths[1 - from].handle_packet(now, packet, format, order, &mut |output| out(1 - from, output));
    }

    /// Follows a relayed stream, so that a stream of the engine can replace it at any time.
    fn note_relayed(
        &mut self,
        now: Instant,
        from: usize,
        packet: &ReceivedRtpPacket<'_>,
        format: Option<PayloadFormat>,
        order: PacketOrder,
    ) {
        if self.paths[1 - from].sender.is_used() {
            self.seed = self.seed.wrapping_add(1);
            self.paths[1 - from] = SendPath::new(now, primitives::splitmix::mix(self.seed), &self.plan, 1 - from);
        }
        if order != PacketOrder::Late {
            self.note_relayed_sequence(from, packet.sequence);
        }
        if let Some(code) = packet.payload.first().filter(|_| is_event(format)) {
            self.note_relayed_event(now, from, *code, packet.timestamp);
        }
    }

    /// Processes a compound RTCP packet from party `from`. The engine does not forward it.
    pub fn handle_rtcp(&mut self, now: Instant, from: usize, packet: &[u8]) {
        self.receptions[from].record_rtcp(now, packet);
    }

    /// Processes a digit that party `from` sent in a SIP INFO request.
    pub fn handle_info(
        &mut self,
        now: Instant,
        from: usize,
        digit: Digit,
        mut out: impl FnMut(usize, EngineOutput<'_>),
    ) {
        self.paths[1 - from].handle_info(now, digit, &mut |output| out(1 - from, output));
    }

    /// Records that an RFC 4733 event of party `from` was relayed without this engine, so that the rest of its
    /// packets and a copy of it in INFO are dropped. `at` is when its last packet arrived.
    pub fn note_relayed_event(&mut self, at: Instant, from: usize, code: u8, timestamp: u32) {
        self.paths[1 - from].note_relayed_event(at, code, timestamp);
    }

    /// Records the last sequence number of party `from` that was relayed without this engine. The stream to the
    /// other party continues after it.
    pub const fn note_relayed_sequence(&mut self, from: usize, sequence: u16) {
        self.paths[1 - from].sender.start_after(sequence);
    }

    /// Plays a clip to party `to` instead of the other party's audio, or stops playing. Call [`Self::handle_timeout`]
    /// when it is due.
    pub fn play(&mut self, now: Instant, to: usize, playback: Option<PlaybackRequest>) {
        self.keeps_streams |= self.plan.is_passive && playback.is_some();
        self.paths[to].play(now, playback);
    }

    /// Like [`Self::play`], for live audio. The party gets a frame every 20 ms, which is silent if `playout` is empty.
    /// A clip interrupts it.
    pub fn play_live(&mut self, now: Instant, to: usize, playout: Option<Arc<SharedPlayoutBuffer>>) {
        self.paths[to].play_live(now, playout);
    }

    /// Sends the packets that are due.
    pub fn handle_timeout(&mut self, now: Instant, mut out: impl FnMut(usize, EngineOutput<'_>)) {
        let wall = self.origin.after(now.since(self.origin.mono)).wall;
        let is_passive = self.is_passive();
        if self.lacks_mixer() {
            self.mixer.insert(Box::new(Mixer::new(Now { mono: now, wall }))).set_plan(&self.plan);
            self.paths.iter_mut().for_each(|path| path.is_mixed = true);
        }
        if let Some(mixer) = &mut self.mixer {
            mixer.handle_timeout(
                now,
                &self.plan,
                &mut self.paths,
                self.seat.as_ref(),
                self.tap.as_deref_mut(),
                &mut out,
            );
        }
        for (to, (path, reception)) in self.paths.iter_mut().zip(&mut self.receptions).enumerate() {
            let mut tap = self.tap.as_mut().filter(|_| path.is_playing() && !path.is_mixed);
            let sink = &mut |output: EngineOutput<'_>| {
                tap.iter_mut().for_each(|tap| tap.hear_played(now, to, output, &self.plan.legs[to]));
                if !is_passive {
                    out(to, output);
                }
            };
            path.handle_timeout(now, sink);
            path.sender.report_if_due(now, wall, reception, sink);
        }
    }

    /// Starts or stops decoding both legs for [`Self::poll_frame`].
    pub fn set_tapped(&mut self, now: Instant, is_tapped: bool) {
        let origin = self.origin.after(now.since(self.origin.mono));
        self.tap = is_tapped.then(|| self.tap.take().unwrap_or_else(|| Box::new(AudioTap::new(origin))));
    }

    /// The tap's next frame, if it is due.
    pub fn poll_frame(&mut self, now: Instant) -> Option<TapFrame> {
        self.tap.as_mut()?.poll_frame(now, &self.plan)
    }

    /// The tap's next buffered frame, even if it is not due. Call it until it returns `None` before the tap stops, which
    /// would discard up to a second of audio.
    pub fn flush_frame(&mut self) -> Option<TapFrame> {
        self.tap.as_mut()?.flush_frame(&self.plan)
    }

    /// When [`Self::handle_timeout`] or [`Self::poll_frame`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Instant {
        let due = self.paths[0].poll_timeout().min(self.paths[1].poll_timeout());
        let due = if self.lacks_mixer() { self.origin.mono } else { due };
        let due = self.mixer.as_ref().map_or(due, |mixer| due.min(mixer.parties.poll_timeout()));
        self.tap.as_ref().map_or(due, |tap| due.min(tap.poll_timeout()))
    }
}
