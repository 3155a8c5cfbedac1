//! A call's media state: the SDP received from and sent to each side, and the relay between them.
//!
//! One offer at a time is forwarded to the other leg, rewritten so that both sides send to the relay, or unchanged if
//! the media bypasses the relay. Whether a leg may have an offer is the subject of [`crate::core::negotiation`].

mod agreement;
mod at_relay;
mod bridge;
mod bypass;
mod dropped_codecs;
mod early;
mod engine_plan;
mod handover;
mod handshake;
mod interruption;
mod key_generator;
mod key_lines;
mod keying;
mod layout;
mod leg;
pub(crate) mod local_sdp;
mod members;
mod pause;
mod playback;
mod port_needs;
mod preconditions;
mod recoding;
mod recording;
mod relay_config;
mod services;
mod takeover;
mod voicemail;

pub(crate) use at_relay::has_live_stream;
pub(crate) use bridge::{ANNOUNCEMENT_PADDING, BridgeMember, MailboxSession, RecordingPauseReportState};
pub(crate) use key_generator::MediaKeyGenerator;
pub(crate) use keying::{KeyExchangeProperties, MediaSecurity, has_fingerprint, has_usable_keys, uses_dtls_srtp};
pub(crate) use members::{BridgeCallState, JOIN_ANY_PARTY_WILDCARD, build_dismissal};
pub(crate) use port_needs::party_media_address;
pub(crate) use recoding::lacks_common_codec;
pub use recording::RecordingState;
pub(crate) use recording::{CDR_REASON_RECORDING_FAILED, Recording};
pub(crate) use services::{MediaServices, Profile, codecs_of};

use crate::effect::{Effect, MediaSide, RelayStreamUpdate};
use crate::media::keying::SdpKeying;
use crate::media::leg::LegMedia;
use crate::media::recoding::LastExchangedSdp;
use bytes::Bytes;
use schema::Preconditions;
use serde::{Deserialize, Serialize};
use sip::sdp::{
    DtlsLeg, LocalDescription, MediaDirection, MediaProtocol, MediaSectionHandling, RelayMediaAddress, SdpError,
    SdpRewritePlan, SessionDescription, following, media_count,
};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The codecs that a trunk allows, in order. `None` allows all.
pub(crate) type AllowedCodecs = Option<Arc<[Arc<str>]>>;

/// Our addresses towards leg A and leg B, for each stream.
pub(crate) type RelayStreamAddresses = SmallVec<[[SocketAddr; 2]; 1]>;

/// The most streams relayed per call. Further streams are rejected.
const MAX_RELAYED_STREAMS: usize = 8;

/// An SDP offer that has been forwarded and may still be answered.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct PendingSdpOffer {
    from: MediaSide,
    /// The offer as received, parsed once for all forks that answer it.
    session: Arc<SessionDescription>,
    /// A reliable provisional response carried an SDP answer to this offer. UPDATE is now allowed, and other forks may
    /// still answer (RFC 3262 §5).
    has_reliable_answer: bool,
    /// The SDP sent to the other side before this offer, which applies again if that side rejects the offer. Not
    /// checkpointed: a takeover sends new SDP anyway.
    #[serde(skip)]
    previous_sent_sdp: Option<Bytes>,
    /// An answer was already applied to the relay, so a repetition needs no update.
    #[serde(skip)]
    is_applied_to_relay: bool,
    /// The offer was just received from a party, rather than being an earlier SDP that we repeat.
    #[serde(skip)]
    is_received: bool,
}

impl PendingSdpOffer {
    const fn new(from: MediaSide, session: Arc<SessionDescription>, previous_sent_sdp: Option<Bytes>) -> Self {
        Self {
            from,
            session,
            has_reliable_answer: false,
            previous_sent_sdp,
            is_applied_to_relay: false,
            is_received: false,
        }
    }
}

/// The media of a call.
#[derive(Clone, Debug, Serialize, Deserialize, Default)]
pub(crate) struct Media {
    /// The relay's addresses for each stream; empty if the media bypasses the relay.
    pub(crate) ports: RelayStreamAddresses,
    /// Legs A and B.
    #[serde(with = "leg")]
    pub(crate) legs: [LegMedia; 2],
    offer: Option<PendingSdpOffer>,
    /// The side that made the last negotiated offer.
    offerer: MediaSide,
    /// The codec in use, of the audio if there is any.
    codec: Arc<str>,
    /// Cache of an SDP body that was parsed before being processed as an offer.
    #[serde(skip)]
    cached_sdp: Option<Arc<SessionDescription>>,
    /// Pending relay updates for an unanswered offer.
    #[serde(skip)]
    early_relay_updates: Vec<RelayStreamUpdate>,
    /// The call was taken over, and this node's relay has not yet been configured with a negotiated session.
    #[serde(skip)]
    resumes_after_takeover: bool,
    /// A party belongs to a carrier, so that neither may learn the other from SDP or SIP.
    #[serde(skip)]
    pub(crate) hides_peers: bool,
    /// How legs A and B use preconditions; `None` if they pass end to end. A takeover reads it from the SDP.
    #[serde(skip)]
    pub(crate) preconditions: Option<[Preconditions; 2]>,
    /// The SRTP state; `None` if keys pass end to end. A checkpoint stores it after the other fields.
    #[serde(skip)]
    pub(crate) security: Option<Box<MediaSecurity>>,
    /// The media services, if the call has any. A checkpoint stores them in its extension block.
    #[serde(skip)]
    pub(crate) services: Option<Box<MediaServices>>,
}

/// Copies a body, so that it does not keep its datagram's buffer alive.
fn copy_body(body: &Bytes) -> Bytes {
    Bytes::copy_from_slice(body)
}

impl Media {
    pub(crate) fn new(seeds: [u64; 2]) -> Self {
        Self { legs: seeds.map(LegMedia::new), ..Self::default() }
    }

    /// The media of a call that has ended.
    pub(crate) fn for_ended_call(&self) -> Self {
        Self { hides_peers: self.hides_peers, ..Self::default() }
    }

    /// Sets the relay ports.
    pub(crate) fn set_relay_ports(&mut self, ports: RelayStreamAddresses) {
        self.ports = ports;
    }

    /// Sets the codecs that may be offered to legs A and B.
    pub(crate) fn set_allowed_codecs(&mut self, codecs: [AllowedCodecs; 2]) {
        [self.legs[0].codecs, self.legs[1].codecs] = codecs;
    }

    /// Whether the media bypasses the relay.
    pub(crate) fn bypasses_relay(&self) -> bool {
        self.ports.is_empty()
    }

    /// Whether a side's SDP has an address or a key that its previous one lacked, and that passes end to end.
    pub(crate) fn changes_address_or_key(&self, side: MediaSide, body: &Bytes) -> bool {
        let (Some(before), Ok(now)) =
            (self.last_received_description(side), SessionDescription::from_bytes(body.clone()))
        else {
            return false;
        };
        before.medias().zip(now.medias()).any(|(before, now)| {
            let has_new_key = key_lines::usable_crypto_lines(&now)
                .any(|new| key_lines::usable_crypto_lines(&before).all(|old| old.keys != new.keys));
            (self.bypasses_relay() && before.rtp_address() != now.rtp_address())
                || (has_new_key && !self.may_terminate_srtp())
        })
    }

    pub(crate) const fn codec(&self) -> &Arc<str> {
        &self.codec
    }

    /// Resets the SDP state for a new dialog with the callee.
    pub(crate) fn reset_callee_leg(&mut self, seed: u64) {
        self.legs[MediaSide::B.index()] = LegMedia::new(seed);
        if let Some(offer) = &mut self.offer {
            offer.has_reliable_answer = false;
            offer.previous_sent_sdp = None;
            if offer.from == MediaSide::B {
                self.offer = None;
            }
        }
    }

    /// Makes a new offer from the last SDP received from side `from`, and returns it rewritten for the other side.
    /// `None` if `from` has sent no SDP or the rewrite fails.
    pub(crate) fn reoffer_last_received_sdp(&mut self, from: MediaSide) -> Option<Bytes> {
        let received = self.last_received_description(from)?;
        self.process_parsed_offer(from, Arc::new(received)).ok()
    }

    /// The side whose offer is waiting for an answer.
    pub(crate) fn side_with_open_offer(&self) -> Option<MediaSide> {
        self.offer.as_ref().filter(|offer| !offer.has_reliable_answer).map(|offer| offer.from)
    }

    /// The last SDP sent to a side.
    pub(crate) fn last_sent_sdp(&self, side: MediaSide) -> Option<Bytes> {
        let leg = &self.legs[side.index()];
        let sent = leg.local.last().or(leg.last_bypass_sdp.as_deref()).cloned();
        sent.or_else(|| {
            Some(self.end_to_end_keying().prepare_sdp_for_forwarding(self.legs[side.other().index()].remote.as_ref()?))
        })
    }

    /// Parses SDP and caches the result, in case it is the next offer.
    pub(crate) fn parse_and_cache_sdp(&mut self, body: Bytes) -> Result<Arc<SessionDescription>, SdpError> {
        let known = self.cached_sdp.take().filter(|read| *read.body() == body);
        let session = known.map_or_else(|| SessionDescription::from_bytes(body).map(Arc::new), Ok)?;
        self.cached_sdp = Some(Arc::clone(&session));
        Ok(session)
    }

    /// Clears the parse cache, which would otherwise keep a whole datagram alive.
    pub(crate) fn clear_sdp_cache(&mut self) {
        self.cached_sdp = None;
    }

    /// Processes an offer from `from` and returns the SDP for the other side.
    pub(crate) fn process_offer(&mut self, from: MediaSide, body: &Bytes) -> Result<Bytes, SdpError> {
        let session = self.parse_and_cache_sdp(body.clone())?;
        self.clear_sdp_cache();
        let aligned = self.reorder_dtls_offer_streams(from, &session).map_or_else(|| Arc::clone(&session), Arc::new);
        let effects = self.process_parsed_offer(from, aligned)?;
        if let (Some(offer), Some(security)) = (&mut self.offer, &mut self.security) {
            offer.is_received = true;
            security.received = Some(session);
        }
        Ok(effects)
    }

    /// Processes an offer like [`Self::process_offer`], for SDP that is already parsed and whose `m=` lines match the
    /// call's streams.
    pub(crate) fn process_parsed_offer(
        &mut self,
        from: MediaSide,
        session: Arc<SessionDescription>,
    ) -> Result<Bytes, SdpError> {
        let to = from.other();
        let former =
            if self.bypasses_relay() { self.last_bypass_sdp(to) } else { self.legs[to.index()].local.last().cloned() };
        let effects = self.write_offer_with_allowed_codecs(from.other(), &session)?;
        self.prepare_relay_for_offer(from, &session);
        self.offer = Some(PendingSdpOffer::new(from, session, former));
        Ok(effects)
    }

    /// Processes an answer from `from` and returns the SDP for the offerer. `is_final` closes the offer; `reliable`
    /// allows the next offer.
    pub(crate) fn process_answer(
        &mut self,
        effects: &mut VecDeque<Effect>,
        from: MediaSide,
        body: &Bytes,
        reliable: bool,
        is_final: bool,
    ) -> Result<Bytes, SdpError> {
        let offer = self.offer.as_ref().filter(|offer| offer.from != from).ok_or(SdpError::NoOffer)?;
        let offerer = offer.from;
        let offered = offer.session.clone();
        let answered = offer.is_applied_to_relay;
        // The relay must see an offer before its answer, which a local party gives at once.
        effects.extend(std::iter::from_fn(|| self.poll_early_relay_update()));
        // A new offer updates the relay even if it repeats the last one, because its sender may now be behind another
        // NAT.
        let is_repeated = answered
            && self.legs[from.index()].remote.as_ref() == Some(body)
            && self.legs[offerer.index()].remote.as_ref() == Some(offered.body());
        let description = if is_repeated {
            self.last_sent_sdp(offerer).ok_or(SdpError::NoOffer)?
        } else {
            self.complete_exchange(effects, offerer, &offered, body)?
        };
        if let Some(offer) = &mut self.offer {
            offer.has_reliable_answer |= reliable;
            offer.is_applied_to_relay = true;
        }
        if is_final {
            self.take_pending_offer();
        }
        Ok(description)
    }

    fn complete_exchange(
        &mut self,
        effects: &mut VecDeque<Effect>,
        offerer: MediaSide,
        offer: &SessionDescription,
        body: &Bytes,
    ) -> Result<Bytes, SdpError> {
        let answer = self.read_answer(offerer.other(), offer, body)?;
        self.check_answer_keys(offerer.other(), &answer)?;
        let description = self.write_answer(offerer, offer, &answer)?;
        self.configure_relay_and_engine(effects, offerer, (offer, &answer));
        self.set_received_sdp(offerer, offer, false);
        self.set_received_sdp(offerer.other(), &answer, true);
        self.offerer = offerer;
        Ok(description)
    }

    /// Closes the open offer when no final SDP answer will arrive. An early answer stays in effect; without one, the
    /// previous session applies again.
    pub(crate) fn close_offer(&mut self) {
        if let Some(PendingSdpOffer { from, has_reliable_answer: false, previous_sent_sdp: Some(former), .. }) =
            self.take_pending_offer()
        {
            if self.bypasses_relay() {
                self.write_bypass_sdp(from.other(), former);
            } else {
                self.legs[from.other().index()].local.take_back(&former);
            }
        }
    }

    fn take_pending_offer(&mut self) -> Option<PendingSdpOffer> {
        if let Some(security) = &mut self.security {
            security.received = None;
        }
        self.offer.take()
    }

    /// Whether this SDP offer from side `from` may still be answered.
    pub(crate) fn awaits_answer(&self, from: MediaSide, session: &SessionDescription) -> bool {
        self.offer.as_ref().is_some_and(|offer| offer.from == from && offer.session.body() == session.body())
    }

    /// Reopens an earlier SDP offer from side `from`, so that a fork that has seen only this offer can answer it after
    /// another fork has answered later offers.
    pub(crate) fn reopen_offer(&mut self, from: MediaSide, session: Arc<SessionDescription>) {
        self.offer = Some(PendingSdpOffer::new(from, session, None));
    }

    /// Whether SDP has been negotiated with both sides.
    pub(crate) fn has_sdp_from_both_sides(&self) -> bool {
        self.legs.iter().all(|leg| leg.remote.is_some())
    }

    /// Rewrites one side's answer for the side that made `offer`.
    fn write_answer(
        &mut self,
        to: MediaSide,
        offer: &SessionDescription,
        answer: &SessionDescription,
    ) -> Result<Bytes, SdpError> {
        let is_received = self.offer.as_ref().is_some_and(|open| open.from == to && open.is_received);
        let received = if is_received { self.security.as_ref().and_then(|it| it.received.clone()) } else { None };
        self.write_answer_in_offered_stream_order(to, offer, answer, received.as_deref())
    }

    /// Like [`Self::write_answer`]. `received` is the offer as its sender wrote it, whose `m=` lines a DTLS leg gets.
    fn write_answer_in_offered_stream_order(
        &mut self,
        to: MediaSide,
        offer: &SessionDescription,
        answer: &SessionDescription,
        received: Option<&SessionDescription>,
    ) -> Result<Bytes, SdpError> {
        let plan = SdpRewritePlan { offer: Some(offer), is_anonymous: self.hides_peers, ..SdpRewritePlan::default() };
        let mut keyed = self.build_answer_keying(to, offer, answer);
        if let (Some(peer), Some(received)) = (&mut keyed.dtls, received) {
            peer.layout = Some(received.clone());
        }
        let recoded = self
            .per_leg_services()
            .and_then(|services| services.rewrite_answer_formats(to, offer, answer, &self.last_exchanged_sdp(to)));
        let recoded = self.with_hold_music_direction(to.other(), recoded.as_ref().unwrap_or(answer)).or(recoded);
        let recoded = self.with_preconditions(to, recoded.as_ref().unwrap_or(answer), Some(offer)).or(recoded);
        self.write_sdp(to, recoded.as_ref().unwrap_or(answer), &plan, &keyed)
    }

    fn last_exchanged_sdp(&self, side: MediaSide) -> LastExchangedSdp {
        LastExchangedSdp { sent: self.last_sent_description(side), received: self.last_received_description(side) }
    }

    /// Writes an offer for the party on `to`, with the codecs that it may be offered.
    pub(crate) fn write_offer_with_allowed_codecs(
        &mut self,
        to: MediaSide,
        session: &SessionDescription,
    ) -> Result<Bytes, SdpError> {
        self.write_offer(to, session, &self.legs[to.index()].codecs.clone(), false)
    }

    /// Rewrites one side's offer for the other side, with the formats that the call's services can convert.
    fn write_offer(
        &mut self,
        to: MediaSide,
        session: &SessionDescription,
        codecs: &AllowedCodecs,
        repeats: bool,
    ) -> Result<Bytes, SdpError> {
        let histories = || [to, to.other()].map(|side| self.last_exchanged_sdp(side));
        match self
            .per_leg_services()
            .and_then(|services| services.rewrite_offer_formats(to, session, codecs, &histories()))
        {
            Some(recoded) => {
                self.write_offer_with_codecs(to, &recoded, &recoding::allow_recoded_formats(codecs, &recoded), repeats)
            }
            None => self.write_offer_with_codecs(to, session, codecs, repeats),
        }
    }

    /// Writes an offer with those of its formats that are in `codecs`, keeping all of the receiver's existing m= lines
    /// (RFC 3264 §8).
    fn write_offer_with_codecs(
        &mut self,
        to: MediaSide,
        session: &SessionDescription,
        codecs: &AllowedCodecs,
        repeats: bool,
    ) -> Result<Bytes, SdpError> {
        // In a bridge a hold concerns only its own leg. It continues if the offer only `repeats` the session.
        let own_hold =
            || Some(self.last_sent_description(to)?.live_audio()?.1.direction()).filter(|it| repeats && !it.sends());
        let direction = self.has_speaking_member().then(|| own_hold().unwrap_or(MediaDirection::SendRecv));
        let reordered = self.put_decodable_codec_first(session);
        let session = reordered.as_ref().unwrap_or(session);
        let with_music = self.with_hold_music_direction(to.other(), session);
        let session = with_music.as_ref().unwrap_or(session);
        let with_preconditions = self.with_preconditions(to, session, None);
        let session = with_preconditions.as_ref().unwrap_or(session);
        let keyed = self.build_offer_keying(to, session)?;
        let local = &self.legs[to.index()].local;
        let plan = SdpRewritePlan {
            codecs: codecs.as_deref(),
            direction,
            is_anonymous: self.hides_peers,
            ..SdpRewritePlan::default()
        };
        let former = local.last().filter(|last| media_count(last) > session.media_count()).cloned();
        match former.map(SessionDescription::from_bytes) {
            Some(Ok(former)) => self.write_sdp(to, &following(session.clone(), &former), &plan, &keyed),
            Some(Err(_)) | None => self.write_sdp(to, session, &plan, &keyed),
        }
    }

    /// Writes the SDP for the leg on side `to`.
    fn write_sdp(
        &mut self,
        to: MediaSide,
        session: &SessionDescription,
        plan: &SdpRewritePlan<'_>,
        keyed: &SdpKeying,
    ) -> Result<Bytes, SdpError> {
        match self.ports.first() {
            Some(first) => rewrite_sdp(
                &mut self.legs[to.index()].local,
                &self.ports,
                first[to.index()].ip(),
                to,
                session,
                plan,
                keyed,
            ),
            None => Ok(self.write_bypass_sdp(to, copy_body(&keyed.prepare_sdp_for_forwarding(session.body())))),
        }
    }

    /// The last SDP sent to a party whose media bypasses the relay; `None` before its first exchange is complete.
    fn last_bypass_sdp(&self, to: MediaSide) -> Option<Bytes> {
        self.legs[to.index()].remote.as_ref().and_then(|_| self.last_sent_sdp(to))
    }

    /// Returns `body` for a party whose media bypasses the relay, with the origin that it expects.
    fn write_bypass_sdp(&mut self, to: MediaSide, body: Bytes) -> Bytes {
        let Some(previous) = self.last_bypass_sdp(to) else { return body };
        let body = bypass::continue_origin(&previous, &body).unwrap_or(body);
        if body != previous {
            self.legs[to.index()].last_bypass_sdp = Some(Box::new(body.clone()));
        }
        body
    }
}

/// Rewrites SDP for the leg on side `to`, whose first relay port has `address`.
fn rewrite_sdp(
    local: &mut LocalDescription,
    ports: &[[SocketAddr; 2]],
    address: IpAddr,
    to: MediaSide,
    session: &SessionDescription,
    plan: &SdpRewritePlan<'_>,
    keyed: &SdpKeying,
) -> Result<Bytes, SdpError> {
    let targets: SmallVec<[MediaSectionHandling; 4]> = session
        .medias()
        .enumerate()
        .map(|(index, media)| match (media.protocol(), ports.get(index)) {
            _ if keyed.rejects_stream(index) => MediaSectionHandling::Reject,
            (MediaProtocol::Connection, _) => MediaSectionHandling::Pass,
            (_, None) => MediaSectionHandling::Reject,
            // DTLS-SRTP must terminate on this node.
            (MediaProtocol::DtlsSrtp, _) if !keyed.terminates_srtp(index) => MediaSectionHandling::Reject,
            (
                MediaProtocol::Rtp | MediaProtocol::Srtp | MediaProtocol::DtlsSrtp | MediaProtocol::Datagrams,
                Some(ports),
            ) => MediaSectionHandling::Relay(RelayMediaAddress { rtp: ports[to.index()], rtcp: None }),
        })
        .collect();
    let keying = &keyed.streams;
    let beside = &keyed.session;
    let dtls_leg = keyed.dtls.as_ref().map(|peer| DtlsLeg {
        layout: peer.layout.as_ref(),
        audio: peer.received.as_ref().and_then(handshake::dtls_audio_stream),
        video: peer.received.as_ref().and_then(handshake::bundled_video_stream).map(|(_, video)| video),
        is_webrtc: peer.is_webrtc,
        bundles: peer.bundles,
    });
    local.write(session, address, &SdpRewritePlan { media: &targets, keying, session: beside, dtls_leg, ..*plan })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inspected_sdp_is_not_parsed_again_when_offered() {
        let body = |port: u16| Bytes::from(format!("v=0\r\nc=IN IP4 192.0.2.1\r\nm=audio {port} RTP/AVP 8\r\n"));
        let mut media = Media::new([1, 2]);
        let offered = |media: &Media| media.offer.as_ref().map(|offer| Arc::clone(&offer.session));
        let read = media.parse_and_cache_sdp(body(4000)).expect("it reads");
        media.process_offer(MediaSide::A, &body(4000)).expect("it is passed on");
        assert!(offered(&media).is_some_and(|session| Arc::ptr_eq(&session, &read)));
        media.parse_and_cache_sdp(body(4000)).expect("it reads");
        media.process_offer(MediaSide::A, &body(5000)).expect("it is passed on");
        assert_eq!(offered(&media).map(|session| session.body().clone()), Some(body(5000)));
    }
}
