//! Manages the relay sessions of calls, and converts between call and relay types.

mod reservations;

use crate::calls::call_ref::CallRef;
use crate::calls::message::CallMessage;
use crate::calls::slot::CallSlot;
use crate::destinations::DestinationAddressGuard;
use crate::random;
use crate::transport::resolver::Resolver;
use ::call::Input;
use ::call::effect::{self, MediaEngineRequest, MediaSide, RelayPortRequests, RelayStreamUpdate};
use ::call::input::{AudioGaps, MediaSideStats, MediaStats};
use dtls::KeyExchangeError;
use parking_lot::Mutex;
use prompts::Sound;
use relay::{
    EventSink, FinalSessionStats, MediaEngineCommand, NegotiatedPayloadType, NegotiationStage, PayloadKind,
    PortRequest, RemoteAddress, SessionEvent, Side, SrtpProtection, StreamProtocol, StreamSdpUpdate,
};
use sip::{Transport, sdp};
use smallvec::SmallVec;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use transcoder::{Clip, PlaybackRequest};

/// An arbitrary port for DNS lookups of media hosts. With a port, only address records are queried: see
/// [`MediaRelayControl::resolve_media_host`].
const DNS_PLACEHOLDER_PORT: u16 = 9;

/// The interface through which calls use the media relay.
#[derive(Clone)]
pub(crate) struct MediaRelayControl {
    pub(crate) relay: relay::Handle,
    pub(crate) resolver: Resolver,
    pub(crate) guard: Arc<DestinationAddressGuard>,
    /// Whether SRTP keys may be sent over unencrypted signalling.
    pub(crate) clear_keys: bool,
    pub(crate) clips: Arc<AudioClipCache>,
    pub(crate) recordings: Arc<tokio::sync::SetOnce<Arc<recordings::Store>>>,
    pub(crate) voicemail: Arc<crate::calls::voicemail::Voicemail>,
    /// The second in which a failed allocation was last logged. Under a flood every call fails the same way.
    refusal_logged: Arc<AtomicU64>,
    reservations: Arc<reservations::PortReservations>,
}

/// The engine's clip of each sound that has been played, so that all calls share its encoded frames.
#[derive(Default)]
pub(crate) struct AudioClipCache(Mutex<Vec<(Sound, Arc<Clip>)>>);

impl AudioClipCache {
    fn clip_for_sound(&self, sound: Sound) -> Arc<Clip> {
        let mut clips = self.0.lock();
        if let Some((_, clip)) = clips.iter().find(|(known, _)| Arc::ptr_eq(known.ulaw(), sound.ulaw())) {
            return Arc::clone(clip);
        }
        // Samples that only their entry and its clip refer to belong to a replaced or deleted announcement.
        clips.retain(|(known, _)| Arc::strong_count(known.ulaw()) > 2);
        let clip = Arc::new(Clip::new(Arc::clone(sound.ulaw()), sound.is_wideband()));
        clips.push((sound, Arc::clone(&clip)));
        clip
    }
}

impl MediaRelayControl {
    /// Creates the interface. The store for recordings is set later, once it is open.
    pub(crate) fn new(
        relay: relay::Handle,
        resolver: Resolver,
        guard: Arc<DestinationAddressGuard>,
        clear_keys: bool,
    ) -> Self {
        let (clips, recordings, voicemail, refusal_logged) = Default::default();
        Self {
            relay,
            resolver,
            guard,
            clear_keys,
            clips,
            recordings,
            voicemail,
            refusal_logged,
            reservations: Arc::default(),
        }
    }

    /// Allocates the `wanted` relay ports for a call, in its existing relay session or in a new one. `tap` supplies the
    /// packet capture for a new session. Only an emergency call gets the relay's reserved ports. Returns `None` if the
    /// allocation fails.
    pub(crate) fn allocate_ports(
        &self,
        id: ::call::CallId,
        me: &CallRef,
        wanted: &RelayPortRequests,
        is_emergency: bool,
        tap: impl FnOnce() -> Option<relay::RtcpTap>,
    ) -> Option<relay::StreamRtpAddresses> {
        let ports = to_relay_port_requests(wanted);
        let holds_some = ports.iter().flatten().any(|port| port.held.is_some());
        let session = if holds_some { me.slot.relay_session() } else { None };
        let given = match session {
            _ if !(is_emergency || self.relay.has_spare(&ports) && self.may_allocate(id, wanted)) => {
                Err(relay::Error::PortsExhausted)
            }
            Some(session) => self.relay.reallocate(session, &ports),
            None => {
                let allocated = self.relay.allocate_for(&ports, event_sink_for_call(me.clone()), tap());
                allocated.map(|allocation| {
                    me.slot.set_relay_session(allocation.id);
                    allocation.local
                })
            }
        };
        self.release_port_reservation(id);
        match given {
            Ok(local) => Some(local),
            Err(error) => {
                let second = supervise::now().wall.0 / 1_000;
                if self.refusal_logged.swap(second, Relaxed) != second {
                    tracing::warn!(%error, "media: failed to allocate ports for a call");
                }
                metrics::counter!("tandem_relay_refused_total").increment(1);
                None
            }
        }
    }

    /// Passes a call's negotiated or offered SDP parameters to the relay.
    pub(crate) fn update_media(&self, slot: &CallSlot, media_update: &RelayStreamUpdate) {
        let Some(session) = slot.relay_session() else { return };
        let mut update = to_relay_update(media_update);
        self.guard.remove_forbidden_addresses(&mut update);
        if self.relay.update(session, update).is_err() {
            metrics::counter!("tandem_queue_full_total", "queue" => "relay").increment(1);
        }
        if let Some(effect::UnresolvedMediaAddress { host: Some(host), port }) = media_update.unknown.clone() {
            let media = self.clone();
            let side = to_relay_side(media_update.side);
            let source = media_update.host;
            supervise::spawn(async move { media.resolve_media_host(session, side, (host, port), source).await });
        }
    }

    /// Passes a call's request to its media engine.
    pub(crate) fn send_media_engine_request(&self, slot: &CallSlot, request: MediaEngineRequest) {
        let Some(session) = slot.relay_session() else { return };
        let command = match request {
            MediaEngineRequest::Configure(plan) => MediaEngineCommand::Configure(plan),
            MediaEngineRequest::Info { from, digit } => MediaEngineCommand::Info { from: to_relay_side(from), digit },
            MediaEngineRequest::Play { to, playback } => {
                let with_clip = |effect::Playback { sound, offset, repeats }| PlaybackRequest {
                    clip: self.clips.clip_for_sound(sound),
                    offset,
                    repeats,
                };
                MediaEngineCommand::Play { to: to_relay_side(to), playback: playback.map(with_clip) }
            }
        };
        self.relay.command_engine(session, command);
    }

    /// Resolves a host name from an SDP (RFC 8866 §5.7). If that fails, the relay latches onto the party's audio.
    async fn resolve_media_host(
        &self,
        session: relay::SessionId,
        side: Side,
        (host, port): (Arc<str>, u16),
        source: Option<IpAddr>,
    ) {
        // With a port, only address records are queried.
        let targets =
            self.resolver.targets(&host, Some(DNS_PLACEHOLDER_PORT), Some(Transport::Udp), random::seed()).await;
        match targets {
            Ok(targets) => {
                let addresses = targets.iter().map(|target| target.address.ip());
                let addresses = addresses.filter(|ip| self.guard.permits_media((*ip, port), source)).collect();
                self.relay.locate(session, side, host, addresses);
            }
            Err(why) => tracing::debug!(%host, %why, "media: failed to resolve an address in SDP"),
        }
    }

    /// Starts monitoring the audio when the call is answered.
    pub(crate) fn start_audio_monitoring(&self, slot: &CallSlot) {
        if let Some(session) = slot.relay_session() {
            self.relay.watch(session);
        }
    }

    /// Requests the statistics so far.
    pub(crate) fn request_statistics(&self, slot: &CallSlot) {
        if let Some(session) = slot.relay_session() {
            self.relay.measure(session);
        }
    }

    /// Starts measuring anew, because another party has answered on that side.
    pub(crate) fn restart_statistics(&self, slot: &CallSlot, replaced: MediaSide) {
        if let Some(session) = slot.relay_session() {
            self.relay.transfer(session, to_relay_side(replaced));
        }
    }

    /// Releases a call's ports and returns whether it had any.
    pub(crate) fn release_ports(&self, slot: &CallSlot) -> bool {
        let Some(session) = slot.take_relay_session() else { return false };
        self.relay.release(session);
        true
    }
}

/// The sink that forwards a session's events to its call. It runs on the packet thread, so it only queues them.
fn event_sink_for_call(call: CallRef) -> EventSink {
    Box::new(move |event| {
        let input = match event {
            // The first stream is the audio; the call ignores the others.
            SessionEvent::FirstPacket { side, stream: 0 } => Input::MediaHeard(to_media_side(side)),
            SessionEvent::FirstPacket { .. } => return,
            SessionEvent::Silence { quiet } => Input::MediaSilent { quiet },
            SessionEvent::Gaps(gaps) => {
                Input::MediaGaps(gaps.map(|it| AudioGaps { ended_ms: it.ended_ms, open_ms: it.open_ms }))
            }
            SessionEvent::SurvivesCrash(survives) => Input::MediaSurvivesCrash(survives),
            SessionEvent::Missing => Input::MediaMissing,
            SessionEvent::Quiet(quiet) => {
                call.cast(CallMessage::Quiet(quiet));
                return;
            }
            SessionEvent::Unreadable { side } => Input::MediaUnreadable(to_media_side(side)),
            SessionEvent::Progress { side, stream, progress } => {
                Input::MediaProgress { side: to_media_side(side), stream: stream.into(), progress }
            }
            SessionEvent::Secured { side, stream, ours, theirs } => {
                Input::MediaSecured { side: to_media_side(side), stream: stream.into(), ours, theirs }
            }
            SessionEvent::Renews { side, stream } => {
                Input::MediaRenews { side: to_media_side(side), stream: stream.into() }
            }
            SessionEvent::Insecure { side, reason, .. } => {
                tracing::info!(%reason, "media: ICE or DTLS failed");
                Input::MediaInsecure { side: to_media_side(side), reason: dtls_failure_reason(&reason) }
            }
            SessionEvent::Digit { to, digit } => Input::MediaDigit { to: to_media_side(to), digit },
            SessionEvent::Measured(stats) => Input::MediaMeasured(Box::new(to_media_stats(&stats))),
            SessionEvent::Released(stats) => Input::MediaFreed(Box::new(to_media_stats(&stats))),
        };
        call.cast(CallMessage::Input(Box::new(input)));
    })
}

/// Why a DTLS handshake produced no keys, for the CDR.
const fn dtls_failure_reason(reason: &KeyExchangeError) -> &'static str {
    match reason {
        KeyExchangeError::Unreachable => "no ICE check has arrived",
        KeyExchangeError::WrongPassword => "ICE checks with another password",
        KeyExchangeError::NoHandshake | KeyExchangeError::Stalled | KeyExchangeError::Refused(_) => "no DTLS handshake",
        KeyExchangeError::WrongCertificate => "another certificate than in the SDP",
        KeyExchangeError::NoSuite => "no SRTP in the DTLS handshake",
        KeyExchangeError::Gone => "the ICE checks have ended",
        KeyExchangeError::Closed => "the DTLS connection was closed",
    }
}

fn to_media_side(side: Side) -> MediaSide {
    match side {
        Side::A => MediaSide::A,
        Side::B => MediaSide::B,
    }
}

/// Converts a call's side to the relay's type.
pub(crate) const fn to_relay_side(side: MediaSide) -> Side {
    match side {
        MediaSide::A => Side::A,
        MediaSide::B => Side::B,
    }
}

/// Converts a call's port requests to the relay's type.
fn to_relay_port_requests(wanted: &RelayPortRequests) -> SmallVec<[[PortRequest; 2]; 1]> {
    wanted.iter().map(|sides| sides.map(|port| PortRequest { peer: port.peer, held: port.held })).collect()
}

/// Converts one side of one stream to a relay update.
fn to_relay_update(update: &RelayStreamUpdate) -> StreamSdpUpdate {
    let payload = |p: &::call::effect::NegotiatedPayloadType| NegotiatedPayloadType {
        number: p.number,
        forward_as: p.forward_as,
        kind: if p.is_event { PayloadKind::TelephoneEvent } else { PayloadKind::Audio },
        clock_hz: p.clock_rate,
    };
    StreamSdpUpdate {
        stream: u8::try_from(update.stream).unwrap_or(u8::MAX),
        side: to_relay_side(update.side),
        stage: match update.stage {
            effect::NegotiationStage::Agreed => NegotiationStage::Agreed,
            effect::NegotiationStage::Offered { to_new } => NegotiationStage::Offered { to_new },
        },
        // A dual-stack socket shows IPv4 as `::ffff:192.0.2.1`.
        host: update.host.map(|host| host.to_canonical()),
        remote: match &update.unknown {
            Some(unknown) => RemoteAddress::Unknown { host: unknown.host.clone(), port: unknown.port },
            None => update.remote.into(),
        },
        rtcp: update.rtcp,
        rtcp_mux: update.rtcp_mux,
        receives: update.receives,
        sends: update.sends,
        protocol: match update.protocol {
            sdp::MediaProtocol::Rtp => StreamProtocol::Rtp,
            sdp::MediaProtocol::Srtp => StreamProtocol::Srtp,
            // The relay forwards all other protocols, including those with a handshake, as opaque datagrams.
            sdp::MediaProtocol::Datagrams | sdp::MediaProtocol::DtlsSrtp | sdp::MediaProtocol::Connection => {
                StreamProtocol::Datagrams
            }
        },
        protection: match &update.protection {
            effect::MediaEncryption::Clear => SrtpProtection::Clear,
            effect::MediaEncryption::Passed => SrtpProtection::Passed,
            effect::MediaEncryption::Awaited => SrtpProtection::Awaited,
            effect::MediaEncryption::Keys { ours, theirs } => {
                SrtpProtection::Keys { ours: ours.clone(), theirs: theirs.clone() }
            }
        },
        handshake: update.handshake.clone(),
        bundle: update.bundle,
        resumes: update.resumes,
        progress: update.progress.clone(),
        payloads: update.payloads.iter().map(payload).collect(),
    }
}

fn to_media_stats(stats: &FinalSessionStats) -> MediaStats {
    let side = |side: Side| {
        stats
            .side(side)
            .map(|it| to_side_stats(it, stats.gaps[side.index()], stats.muted_ms[side.index()]))
            .unwrap_or_default()
    };
    MediaStats { a: side(Side::A), b: side(Side::B), monitored_ms: stats.monitored_ms, stalled_ms: stats.stalled_ms }
}

fn to_side_stats(side: &relay::SideStats, gaps: relay::AudioGaps, muted_ms: u32) -> MediaSideStats {
    MediaSideStats {
        packets: side.packets,
        bytes: side.bytes,
        lost: side.lost,
        jitter_ms: side.jitter_ms,
        mos: side.mos,
        missed_percent: side.missed_percent,
        unsent: side.dropped.of(relay::DropReason::Send),
        silent_ms: gaps.ended_ms.saturating_add(gaps.open_ms),
        muted_seconds: u16::try_from(muted_ms.saturating_add(500) / 1000).unwrap_or(u16::MAX),
        acknowledges_nothing: side.acknowledges_nothing,
        downstream_loss_percent: side.downstream_loss_percent,
        downstream_jitter_ms: side.downstream_jitter_ms,
        round_trip_ms: side.round_trip_ms,
        digits: side.digits,
        dscp: side.dscp,
        payload_type: side.payload,
    }
}
