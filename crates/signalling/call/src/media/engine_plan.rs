//! Derives the media engine's configuration from the SDP of both legs, and decides whether the engine is needed.
//!
//! Nothing about the formats is stored separately, so a node that takes the call over derives the same plan.

use crate::effect::{Effect, MediaEngineRequest, MediaSide, NegotiatedPayloadType as RelayPayload, SIDES};
use crate::media::bridge::{AudioServicesBridge, BridgeMember, PlaybackPurpose};
use crate::media::recoding::{DEFAULT_PTIME_MS, is_live_audio, lists_format};
use crate::media::services::{MediaServices, Profile, is_event, same_format};
use crate::media::{Media, handshake, relay_config};
use schema::Dtmf;
use sip::sdp::{MediaDescription as Stream, MediaProtocol, RtpPayloadFormat, SessionDescription};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::mem::discriminant;
use transcoder::{
    BridgeLink, Codec, Digit, DigitMethod, Encoding, EnginePlan, NegotiatedLeg, PayloadContent, PayloadFormat, RoomLeg,
    TelephoneEventFormat,
};

/// The audio of a call with services.
pub(super) struct EngineAudioConfig {
    pub(super) plan: EnginePlan,
    /// The codecs of legs A and B, such as `PCMA/opus`, if they differ.
    pub(super) transcoded: Option<String>,
    /// The party that the other has put on hold with music.
    pub(super) held_party: Option<MediaSide>,
    /// Whether the parties of legs A and B accept audio from us, and whether they may send any.
    pub(super) receives: [bool; 2],
    pub(super) sends: [bool; 2],
    /// Whether anything is converted, played or recorded.
    needs_engine: bool,
}

impl EngineAudioConfig {
    /// Whether a party prefers a codec that the engine cannot decode.
    pub(super) fn has_undecodable_codec(&self) -> bool {
        self.plan.legs.iter().filter_map(|leg| leg.formats.first()).any(|format| match format.content {
            PayloadContent::Audio(codec) => !codec.is_available(),
            PayloadContent::Events | PayloadContent::Auxiliary | PayloadContent::Opaque => true,
        })
    }

    /// The payload types of a side, for the relay's statistics and renumbering.
    pub(super) fn relay_payloads(&self, side: MediaSide) -> SmallVec<[RelayPayload; 8]> {
        let payload = |format: &PayloadFormat| RelayPayload {
            number: format.number,
            forward_as: format.forward_as.unwrap_or(format.number),
            clock_rate: format.clock_hz,
            is_event: format.content == PayloadContent::Events,
        };
        self.plan.legs[side.index()].formats.iter().map(payload).collect()
    }
}

impl AudioServicesBridge {
    /// Follows a new SDP negotiation, which also ends any early media of ours.
    pub(super) fn apply_negotiated_audio(&mut self, effects: &mut VecDeque<Effect>, audio: Option<&EngineAudioConfig>) {
        self.has_audio = audio.is_some();
        self.is_opaque = audio.is_some_and(EngineAudioConfig::has_undecodable_codec);
        (self.held_party, self.receives) = audio.map_or((None, [true; 2]), |audio| (audio.held_party, audio.receives));
        self.stop_playback(effects, MediaSide::A, &[PlaybackPurpose::Early]);
        self.playing.iter_mut().flatten().for_each(|playing| playing.is_sent &= self.has_audio);
    }
}

/// One leg's audio stream in the SDP that we sent and in the party's.
struct LegAudioNegotiation<'a> {
    profile: &'a Profile,
    sent: Stream<'a>,
    received: Stream<'a>,
    /// The party's formats that we also listed, its preferred codec first.
    accepted: Vec<RtpPayloadFormat<'a>>,
}

impl<'a> LegAudioNegotiation<'a> {
    fn new(profile: &'a Profile, sent: Stream<'a>, received: Stream<'a>) -> Option<Self> {
        let ours: Vec<_> = sent.payloads().collect();
        let mut accepted: Vec<_> = received.payloads().filter(|payload| lists_format(&ours, payload)).collect();
        accepted.sort_by_key(RtpPayloadFormat::is_auxiliary);
        accepted.first().is_some_and(|first| !first.is_auxiliary()).then_some(Self {
            profile,
            sent,
            received,
            accepted,
        })
    }

    fn codec(&self) -> &RtpPayloadFormat<'a> {
        &self.accepted[0]
    }

    /// The codec of a format, if the engine may use it. One trunk's licence covers a codec that both legs share.
    fn convertible_codec(&self, other: &Self, payload: &RtpPayloadFormat<'_>) -> Option<Codec> {
        let shared =
            || if lists_format(&other.accepted, payload) { other.profile.convertible_codec(payload) } else { None };
        self.profile.convertible_codec(payload).or_else(shared)
    }

    /// What the party may send. It should use our payload types (RFC 3264 §5.1), but some peers use their own.
    fn receivable_formats(&self, other: &Self) -> Vec<PayloadFormat> {
        let preferred = self.sent.payloads().filter(|payload| same_format(payload, self.codec()));
        let mut formats: Vec<PayloadFormat> = Vec::new();
        for payload in preferred.chain(self.sent.payloads()).chain(self.received.payloads()) {
            let content = match self.convertible_codec(other, &payload) {
                Some(codec) => PayloadContent::Audio(codec),
                None if is_event(&payload) => PayloadContent::Events,
                None if payload.is_auxiliary() => PayloadContent::Auxiliary,
                None => PayloadContent::Opaque,
            };
            let same =
                || other.accepted.iter().filter(|theirs| same_format(theirs, &payload)).map(|theirs| theirs.number);
            let forward_as = same().min_by_key(|number| *number != payload.number);
            if formats.iter().all(|known| known.number != payload.number) {
                formats.push(PayloadFormat { number: payload.number, clock_hz: payload.clock, content, forward_as });
            }
        }
        formats
    }

    fn send_encoding(&self, other: &Self) -> Option<Encoding> {
        let (payload, codec) =
            self.accepted.iter().find_map(|payload| Some((payload, self.convertible_codec(other, payload)?)))?;
        let requested = self.received.ptime().filter(|ms| *ms > 0).unwrap_or(DEFAULT_PTIME_MS);
        let ptime_ms = requested.min(self.received.maxptime().filter(|ms| *ms > 0).unwrap_or(u16::MAX));
        Some(Encoding { codec, number: payload.number, ptime_ms, max_bitrate: codec.max_bitrate(payload.fmtp) })
    }

    /// The configured method or, failing that, the best that the party supports.
    fn digit_method(&self) -> DigitMethod {
        let events = self.received.payloads().filter(is_event).min_by_key(|events| events.clock != self.codec().clock);
        match (self.profile.dtmf_method(), events) {
            // The engine hands the call those digits that it would send in INFO.
            _ if self.profile.is_interrupted => DigitMethod::Info,
            (Some(Dtmf::Info), _) => DigitMethod::Info,
            (Some(Dtmf::Inband), _) => DigitMethod::Tones,
            (Some(Dtmf::Rfc4733) | None, Some(RtpPayloadFormat { number, clock, .. })) => {
                DigitMethod::Events(TelephoneEventFormat { number, clock_hz: clock })
            }
            (Some(Dtmf::Rfc4733) | None, None) if self.profile.sends_info => DigitMethod::Info,
            (Some(Dtmf::Rfc4733) | None, None) => DigitMethod::Tones,
        }
    }
}

/// The engine's link to another call of the bridge.
fn bridge_link_of(member: &BridgeMember) -> BridgeLink {
    BridgeLink {
        own_call: member.own_call.to_bits(),
        call: member.other_call.to_bits(),
        leg: member.side.index(),
        is_listener: member.is_listener,
    }
}

impl Media {
    /// The audio between the parties with this SDP, leg A's first; `None` if there is none that the engine could read.
    pub(super) fn plan_engine_audio(
        &self,
        services: &MediaServices,
        received: [&SessionDescription; 2],
    ) -> Option<EngineAudioConfig> {
        let live = |stream: usize| Some([received[0].media(stream)?, received[1].media(stream)?]);
        let mut streams = (0..self.ports.len()).filter_map(|stream| Some((stream, live(stream)?)));
        let (stream, [a, b]) = streams.find(|(_, both)| both.iter().all(is_live_audio))?;
        if self.security.is_none() && relay_config::stream_protocol(Some(a), Some(b)) != MediaProtocol::Rtp {
            return None;
        }
        let sent = [self.last_sent_description(MediaSide::A)?, self.last_sent_description(MediaSide::B)?];
        let [to_a, to_b] = sent.each_ref().map(|sent| handshake::find_media_section(sent, stream, Some(stream)));
        let [of_a, of_b] = &services.profiles;
        let legs = [LegAudioNegotiation::new(of_a, to_a?, a)?, LegAudioNegotiation::new(of_b, to_b?, b)?];
        let digits = legs.each_ref().map(LegAudioNegotiation::digit_method);
        let converts = (services.converts_digits() || services.has_interrupted_party())
            && discriminant(&digits[0]) != discriminant(&digits[1]);
        let leg = |index: usize| NegotiatedLeg {
            formats: legs[index].receivable_formats(&legs[1 - index]),
            encoding: legs[index].send_encoding(&legs[1 - index]),
            digits: digits[index],
            detects_tones: converts && digits[index] == DigitMethod::Tones,
        };
        let differ =
            !lists_format(&legs[0].accepted, legs[1].codec()) || !lists_format(&legs[1].accepted, legs[0].codec());
        let transcoded = differ.then(|| format!("{}/{}", legs[0].codec().name, legs[1].codec().name));
        let has_two_clocks =
            matches!(digits, [DigitMethod::Events(a), DigitMethod::Events(b)] if a.clock_hz != b.clock_hz);
        let has_info = services.profiles.iter().any(|profile| profile.sends_info) && digits != [DigitMethod::Info; 2];
        let hears_music = |to: &MediaSide| {
            let listener = &legs[to.index()];
            let holder = &legs[to.other().index()];
            let is_held = listener.received.direction().receives() && !holder.received.direction().receives();
            is_held && holder.profile.hold.is_some() && listener.send_encoding(holder).is_some()
        };
        let bridge = &services.bridge;
        let links = Vec::from_iter(services.bridge.members.iter().map(bridge_link_of));
        let has_only_listeners = links.iter().all(|link| link.is_listener);
        let held_party = if has_only_listeners { SIDES.into_iter().find(hears_music) } else { None };
        let warns = SIDES.into_iter().any(|to| bridge.playback_purpose(to) == Some(PlaybackPurpose::Warning));
        let plays = held_party.is_some()
            || services.has_local_party()
            || services.has_interrupted_party()
            || warns
            || !links.is_empty();
        let is_passive =
            !(plays || differ || converts || has_info || (has_two_clocks && services.negotiates_per_leg()));
        let needs_engine = !is_passive || bridge.has_recording_or_members();
        let pause = bridge.unpaused_recordings();
        let stream = u8::try_from(stream).ok()?;
        let is_paused = pause.is_some();
        let unpaused = pause.unwrap_or_default();
        let shares_clips = [of_b, of_a].map(|speaker| speaker.is_local() && !speaker.is_stream);
        let receives = legs.each_ref().map(|leg| leg.received.direction().receives() && leg.sent.direction().sends());
        let room = services.profiles.iter().enumerate().find_map(|(leg, profile)| {
            // A participant that holds the call may be sending music.
            Some(RoomLeg { name: profile.room.clone()?, leg, is_muted: profile.is_room_muted || !receives[1 - leg] })
        });
        let is_echo = of_a.is_echo || of_b.is_echo;
        let plan = EnginePlan {
            stream,
            legs: [leg(0), leg(1)],
            is_passive,
            is_paused,
            unpaused,
            links,
            shares_clips,
            room,
            is_echo,
        };
        let sends = legs.map(|leg| leg.sent.direction().receives());
        Some(EngineAudioConfig { plan, transcoded, held_party, receives, sends, needs_engine })
    }

    /// The audio of the negotiated session.
    pub(super) fn current_engine_audio_config(&self, services: &MediaServices) -> Option<EngineAudioConfig> {
        self.plan_engine_audio(
            services,
            [&self.last_received_description(MediaSide::A)?, &self.last_received_description(MediaSide::B)?],
        )
    }

    /// Has the local party on `side` exchange its audio with the conference room `name`.
    pub(crate) fn join_conference_room(
        &mut self,
        effects: &mut VecDeque<Effect>,
        side: MediaSide,
        name: &str,
        is_muted: bool,
    ) {
        let Some(profile) = self.services.as_mut().map(|it| &mut it.profiles[side.index()]) else { return };
        if (profile.room.as_deref(), profile.is_room_muted) != (Some(name), is_muted) {
            profile.room = Some(name.to_owned());
            profile.is_room_muted = is_muted;
            self.reconfigure_engine(effects);
        }
    }

    pub(crate) fn is_in_room(&self) -> bool {
        self.services.iter().flat_map(|services| &services.profiles).any(|profile| profile.room.is_some())
    }

    /// Switches the engine on or off for this audio.
    pub(super) fn configure_engine(effects: &mut VecDeque<Effect>, audio: Option<&EngineAudioConfig>) {
        let plan = audio.filter(|audio| audio.needs_engine).map(|audio| audio.plan.clone());
        effects.push_back(Effect::Engine(Box::new(MediaEngineRequest::Configure(plan))));
    }

    /// Has the engine send a digit that `from` sent in INFO. Returns `false`, and changes nothing, if the request
    /// should be handled like any other. `was_rejected` means that the other party has rejected the forwarded request;
    /// the digit is then converted even without a configured method, if that party receives RFC 4733.
    pub(crate) fn convert_info_to_digit(
        &mut self,
        effects: &mut VecDeque<Effect>,
        from: MediaSide,
        digit: Digit,
        was_rejected: bool,
    ) -> bool {
        let is_configured = |services: &MediaServices| {
            services.converts_digits()
                || services.profile(from).sends_info
                || services.profile(from.other()).is_interrupted
        };
        if !was_rejected && !self.services.as_deref().is_some_and(is_configured) {
            return false;
        }
        let mut services = self.services.clone().unwrap_or_default();
        let is_first = !std::mem::replace(&mut services.profiles[from.index()].sends_info, true);
        let receives_events =
            |audio: &EngineAudioConfig| matches!(audio.plan.legs[from.other().index()].digits, DigitMethod::Events(_));
        let audio = self.current_engine_audio_config(&services).filter(|audio| !audio.plan.is_passive);
        let Some(audio) = audio.filter(|audio| !was_rejected || receives_events(audio)) else { return false };
        self.services = Some(services);
        if is_first {
            Self::configure_engine(effects, Some(&audio));
        }
        effects.push_back(Effect::Engine(Box::new(MediaEngineRequest::Info { from, digit })));
        true
    }
}
