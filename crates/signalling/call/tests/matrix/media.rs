//! Sends RTP from one party to another, by their SDP and the calls' effects. The media engine is the real one. The
//! relay is a model that follows addresses, directions, payload types and keys.

use super::scene::Scene;
use call::effect::{MediaEncryption, MediaEngineRequest, NegotiationStage, RelayStreamUpdate};
use call::{CallId, Effect};
use primitives::clock::Now;
use sip::sdp::{MediaDescription, SessionDescription};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;
use testkit::{Agent, World};
use transcoder::{Engine, EngineOutput, EnginePlan};

const FRAMES: u8 = 32;
const EVENT_PAYLOAD_TYPE: u8 = 101;

/// How a party numbers its packets.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum RtpNumbering {
    #[default]
    Tidy,
    /// Sequence numbers start again halfway, while timestamps advance.
    SequenceRestart,
    /// RFC 4733 events have their own SSRC, and alternate with audio packets.
    SeparateEvents,
}

struct Packet {
    /// The time of sending, in units of 20 ms.
    tick: u32,
    payload_type: u8,
    marker: bool,
    sequence: u16,
    timestamp: u32,
    ssrc: u32,
    payload: Vec<u8>,
}

/// G.711 frames that each have their own level, and the digits 112.
fn speech_and_digits(codec: u8, rtp: RtpNumbering) -> Vec<Packet> {
    let mut packets = Vec::new();
    let restart = if rtp == RtpNumbering::SequenceRestart { FRAMES / 2 } else { FRAMES };
    for frame in 0..FRAMES {
        let tick = u32::from(frame);
        let sequence = u16::from(frame % restart);
        let payload = vec![0xA0 + frame; 160];
        let marker = sequence == 0;
        let timestamp = tick * 160;
        packets.push(Packet { tick, payload_type: codec, marker, sequence, timestamp, ssrc: 1, payload });
    }
    // Speech is measured before the digits, because the engine may mute it during one.
    let ssrc = if rtp == RtpNumbering::SeparateEvents { 2 } else { 1 };
    let mut sequence = u16::from(restart);
    for (start, code) in (u32::from(FRAMES)..).step_by(10).zip([1, 1, 2]) {
        for part in 0..6_u16 {
            let tick = start + u32::from(part);
            let [high, low] = (160 * (part + 1).min(4)).to_be_bytes();
            let payload = vec![code, if part >= 3 { 0x8A } else { 0x0A }, high, low];
            let marker = part == 0;
            let timestamp = start * 160;
            packets.push(Packet { tick, payload_type: EVENT_PAYLOAD_TYPE, marker, sequence, timestamp, ssrc, payload });
            if rtp == RtpNumbering::SeparateEvents {
                let marker = false;
                let timestamp = tick * 160;
                let payload = vec![0xA0; 160];
                packets.push(Packet { tick, payload_type: codec, marker, sequence, timestamp, ssrc: 1, payload });
            }
            sequence += 1;
        }
    }
    packets
}

/// One call's relay session. Arrays are indexed by side.
#[derive(Default)]
struct RelaySession<'a> {
    sides: [Option<&'a RelayStreamUpdate>; 2],
    plan: Option<&'a EnginePlan>,
    is_playing: [bool; 2],
    is_recorded: bool,
}

impl RelaySession<'_> {
    /// The packets that leave for those that arrive on side `from`. Digits for INFO requests are added to `info`.
    fn forward(&self, now: Now, from: usize, packets: Vec<Packet>, info: &mut String) -> Vec<Packet> {
        let Some(plan) = self.plan.filter(|plan| !plan.is_passive) else {
            let renumber = |packet: Packet| {
                let known = self.sides[from]?.payloads.iter().find(|it| it.number == packet.payload_type)?;
                Some(Packet { payload_type: known.forward_as, ..packet })
            };
            return packets.into_iter().filter_map(renumber).collect();
        };
        let mut engine = Engine::new(now, 1, plan.clone());
        let mut sent = Vec::new();
        let end = packets.last().map_or(0, |last| last.tick + 10);
        let mut packets = packets.into_iter().peekable();
        for tick in 0..end {
            let at = now.mono + Duration::from_millis(20) * tick;
            let mut out = |to: usize, output: EngineOutput<'_>| match output {
                EngineOutput::Rtp(bytes) if to != from => sent.push(parse(tick, bytes)),
                EngineOutput::Digit(digit) => info.extend(digit.key()),
                EngineOutput::Rtp(_) | EngineOutput::Rtcp(_) | EngineOutput::Undecodable => {}
            };
            while let Some(packet) = packets.next_if(|packet| packet.tick == tick) {
                let Packet { payload_type, marker, sequence, timestamp, ssrc, ref payload, .. } = packet;
                let packet = transcoder::ReceivedRtpPacket { payload_type, marker, sequence, timestamp, ssrc, payload };
                engine.handle_packet(at, from, &packet, &mut out);
            }
            engine.handle_timeout(at, &mut out);
        }
        sent
    }
}

fn parse(tick: u32, bytes: &[u8]) -> Packet {
    let word = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
    let payload_type = bytes[1] & 0x7F;
    let marker = bytes[1] > 0x7F;
    let sequence = u16::from_be_bytes([bytes[2], bytes[3]]);
    Packet { tick, payload_type, marker, sequence, timestamp: word(4), ssrc: word(8), payload: bytes[12..].to_vec() }
}

/// What a party has negotiated. Pairs have the value of its own SDP first, and then that of the switch.
struct Endpoint {
    addresses: [SocketAddr; 2],
    keys: [Option<String>; 2],
    /// The payload types in both SDPs.
    formats: Vec<u8>,
    sends: bool,
    receives: bool,
}

impl Endpoint {
    fn of(agent: &Agent) -> Option<Self> {
        let [own, other] =
            [&agent.sent_sdp, &agent.seen.sdp].map(|sdp| SessionDescription::from_bytes(sdp.clone()?).ok());
        let own = own.as_ref()?.live_audio()?.1;
        let other = other.as_ref()?.live_audio()?.1;
        let key = |of: &MediaDescription<'_>, peer: &MediaDescription<'_>| {
            Some(of.cryptos().find(|line| peer.cryptos().any(|it| it.tag == line.tag))?.key.to_owned())
        };
        let shared = other.payloads().filter(|payload| own.payloads().any(|it| it.number == payload.number));
        Some(Self {
            addresses: [own.rtp_address()?, other.rtp_address()?],
            keys: [key(&own, &other), key(&other, &own)],
            formats: shared.map(|payload| payload.number).collect(),
            sends: own.direction().sends() && other.direction().receives(),
            receives: own.direction().receives() && other.direction().sends(),
        })
    }
}

pub(super) fn is_encrypted(agent: &Agent) -> bool {
    Endpoint::of(agent).is_some_and(|endpoint| endpoint.keys[0].is_some())
}

/// What arrives at a party.
pub(super) struct ReceivedMedia {
    /// `speech`, `playback`, or the reason for silence.
    pub(super) audio: &'static str,
    /// `None` if no packets of the other party can arrive.
    pub(super) digits: Option<String>,
}

pub(super) struct Relay<'a> {
    world: &'a World,
    sessions: BTreeMap<CallId, RelaySession<'a>>,
}

impl<'a> Relay<'a> {
    pub(super) fn of(scene: &'a Scene) -> Self {
        let mut sessions = BTreeMap::<_, RelaySession<'_>>::new();
        for (call, effect) in scene.effects_since_takeover() {
            let session = sessions.entry(*call).or_default();
            session.is_recorded |= matches!(effect, Effect::StartRecording { .. });
            if let Effect::UpdateMedia(update) = effect {
                let side = &mut session.sides[update.side.index()];
                if side.is_none() || update.stage == NegotiationStage::Agreed {
                    *side = Some(&**update);
                }
            } else if let Effect::Engine(request) = effect {
                if let MediaEngineRequest::Configure(plan) = &**request {
                    session.plan = plan.as_ref();
                    session.is_playing = session.is_playing.map(|is_playing| is_playing && plan.is_some());
                } else if let MediaEngineRequest::Play { to, playback } = &**request {
                    let repeats = playback.as_ref().is_some_and(|playback| playback.repeats);
                    session.is_playing[to.index()] = repeats && session.plan.is_some();
                }
            } else if matches!(effect, Effect::FreeMedia) {
                sessions.remove(call);
            }
        }
        Self { world: &scene.world, sessions }
    }

    /// Whether any call stores the conversation.
    pub(super) fn recording(&self) -> &'static str {
        let plans = self.sessions.values().filter(|session| session.is_recorded).filter_map(|session| session.plan);
        plans
            .map(|plan| plan.is_paused && plan.unpaused.accounts.is_empty())
            .min()
            .map_or("none", |is_paused| if is_paused { "paused" } else { "running" })
    }

    pub(super) fn send(&self, from: usize, to: usize, rtp: RtpNumbering) -> ReceivedMedia {
        self.deliver(from, to, rtp).unwrap_or_else(|audio| ReceivedMedia { audio, digits: None })
    }

    /// The relay's address on a side. The test kit gives every call the same ports.
    fn address(&self, side: usize) -> SocketAddr {
        SocketAddr::new(self.world.node.address.ip(), [20_000, 20_002][side])
    }

    /// Follows the media upstream from `receiver` to `sender`. Returns the sessions on the way with their incoming
    /// sides, or else what the receiver hears instead.
    fn path(&self, sender: Option<&Endpoint>, receiver: &Endpoint) -> Result<Vec<(CallId, usize)>, &'static str> {
        let mut path: Vec<(CallId, usize)> = Vec::new();
        let [mut to, mut from] = receiver.addresses;
        let mut key = receiver.keys[1].clone();
        while let Some(side) = (0..2).find(|side| self.address(*side) == from) {
            let mut unused = self.sessions.iter().filter(|(call, _)| path.iter().all(|(used, _)| used != *call));
            let (call, session, outgoing) = unused
                .find_map(|(call, it)| Some((*call, it, it.sides[side].filter(|side| side.remote == Some(to))?)))
                .ok_or("wrong address")?;
            match &outgoing.protection {
                MediaEncryption::Keys { ours, .. } if key == Some(ours.to_sdes()) => key = None,
                MediaEncryption::Clear if key.is_none() => {}
                MediaEncryption::Passed if session.plan.is_none() => {}
                MediaEncryption::Keys { .. }
                | MediaEncryption::Clear
                | MediaEncryption::Passed
                | MediaEncryption::Awaited => {
                    return Err("wrong key");
                }
            }
            if outgoing.receives && session.is_playing[side] {
                return Err("playback");
            }
            let incoming = session.sides[1 - side].filter(|it| it.sends && outgoing.receives).ok_or("not relayed")?;
            match &incoming.protection {
                MediaEncryption::Keys { theirs, .. } if key.is_none() => key = Some(theirs.to_sdes()),
                MediaEncryption::Clear | MediaEncryption::Passed => {}
                MediaEncryption::Keys { .. } | MediaEncryption::Awaited => return Err("wrong key"),
            }
            (to, from) = (self.address(1 - side), incoming.remote.ok_or("no source")?);
            path.push((call, 1 - side));
        }
        let sender = sender.filter(|sender| sender.sends && sender.addresses == [from, to]).ok_or("no source")?;
        if sender.keys[0] == key { Ok(path) } else { Err("wrong key") }
    }

    fn deliver(&self, from: usize, to: usize, rtp: RtpNumbering) -> Result<ReceivedMedia, &'static str> {
        let [sender, receiver] = [from, to].map(|party| Endpoint::of(&self.world.agents[party]));
        let receiver = Some(receiver.ok_or("no SDP")?).filter(|receiver| receiver.receives).ok_or("on hold")?;
        let path = self.path(sender.as_ref(), &receiver)?;
        let formats = sender.map(|sender| sender.formats).unwrap_or_default();
        let codec = formats.iter().find(|number| **number != EVENT_PAYLOAD_TYPE).ok_or("no codec")?;
        let mut packets = speech_and_digits(*codec, rtp);
        let mut info = String::new();
        packets.retain(|packet| formats.contains(&packet.payload_type));
        for (call, side) in path.into_iter().rev() {
            packets = self.sessions[&call].forward(self.world.now, side, packets, &mut info);
        }
        packets.retain(|packet| receiver.formats.contains(&packet.payload_type));
        let (mut events, audio): (Vec<_>, Vec<_>) =
            packets.iter().partition(|packet| packet.payload_type == EVENT_PAYLOAD_TYPE);
        events.dedup_by_key(|event| (event.ssrc, event.timestamp));
        let mut digits: String = events.iter().map(|event| char::from(b'0' + event.payload[0])).collect();
        if !info.is_empty() {
            digits.extend(["INFO ", &info]);
        }
        // Conversion between A-law and µ-law can merge neighbouring levels.
        let levels = BTreeSet::from_iter(audio.iter().map(|packet| packet.payload.last())).len();
        let audio = if levels + 3 >= usize::from(FRAMES) { "speech" } else { "frames lost" };
        Ok(ReceivedMedia { audio, digits: Some(digits) })
    }
}
