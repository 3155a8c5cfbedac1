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
pub(crate) use keying::{KeyExchangeProperties, MediaSecurity, is_certified, is_keyed, is_shaken};
pub(crate) use members::{BridgeCallState, JOIN_ANY_PARTY_WILDCARD, dismissal};
pub(crate) use port_needs::place;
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
    settled: bool,
    /// The SDP sent to the other side before this offer, which applies again if that side rejects the offer. Not
    /// checkpointed: a takeover sends new SDP anyway.
    #[serde(skip)]
    former: Option<Bytes>,
    /// An answer was already applied to the relay, so a repetition needs no update.
    #[serde(skip)]
    answered: bool,
    /// The offer was just received from a party, rather than being an earlier SDP that we repeat.
    #[serde(skip)]
    is_received: bool,
}

impl PendingSdpOffer {
    const fn new(from: MediaSide, session: Arc<SessionDescription>, former: Option<Bytes>) -> Self {
        Self { from, session, settled: false, former, answered: false, is_received: false }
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
    read: Option<Arc<SessionDescription>>,
    /// Pending relay updates for an unanswered offer.
    #[serde(skip)]
    early: Vec<RelayStreamUpdate>,
    /// The call was taken over, and this node's relay has not yet been configured with a negotiated session.
    #[serde(skip)]
    resumes: bool,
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
fn compact(body: &Bytes) -> Bytes {
    Bytes::copy_from_slice(body)
}

impl Media {
    pub(crate) fn new(seeds: [u64; 2]) -> Self {
        Self { legs: seeds.map(LegMedia::new), ..Self::default() }
    }

    /// The media of a call that has ended.
    pub(crate) fn emptied(&self) -> Self {
        Self { hides_peers: self.hides_peers, ..Self::default() }
    }

    /// Sets the relay ports.
    pub(crate) fn anchor(&mut self, ports: RelayStreamAddresses) {
        self.ports = ports;
    }

    /// Sets the codecs that may be offered to legs A and B.
    pub(crate) fn allow(&mut self, codecs: [AllowedCodecs; 2]) {
        [self.legs[0].codecs, self.legs[1].codecs] = codecs;
    }

    /// Whether the media bypasses the relay.
    pub(crate) fn bypasses(&self) -> bool {
        self.ports.is_empty()
    }

    /// Whether a side's SDP has an address or a key that its previous one lacked, and that passes end to end.
    pub(crate) fn moves(&self, side: MediaSide, body: &Bytes) -> bool {
        let (Some(before), Ok(now)) = (self.received(side), SessionDescription::from_bytes(body.clone())) else {
            return false;
        };
        before.medias().zip(now.medias()).any(|(before, now)| {
            let has_new_key =
                key_lines::lines(&now).any(|new| key_lines::lines(&before).all(|old| old.keys != new.keys));
            (self.bypasses() && before.rtp_address() != now.rtp_address()) || (has_new_key && !self.is_secured())
        })
    }

    pub(crate) const fn codec(&self) -> &Arc<str> {
        &self.codec
    }

    /// Resets the SDP state for a new dialog with the callee.
    pub(crate) fn renew_callee(&mut self, seed: u64) {
        self.legs[MediaSide::B.index()] = LegMedia::new(seed);
        if let Some(offer) = &mut self.offer {
            (offer.settled, offer.former) = (false, None);
            if offer.from == MediaSide::B {
                self.offer = None;
            }
        }
    }

    /// Makes a new offer from the last SDP received from side `from`, and returns it rewritten for the other side.
    /// `None` if `from` has sent no SDP or the rewrite fails.
    pub(crate) fn offer_again(&mut self, from: MediaSide) -> Option<Bytes> {
        let received = self.received(from)?;
        self.offer_read(from, Arc::new(received)).ok()
    }

    /// The side whose offer is waiting for an answer.
    pub(crate) fn open_offer(&self) -> Option<MediaSide> {
        self.offer.as_ref().filter(|offer| !offer.settled).map(|offer| offer.from)
    }

    /// The last SDP sent to a side.
    pub(crate) fn last(&self, side: MediaSide) -> Option<Bytes> {
        let leg = &self.legs[side.index()];
        let sent = leg.local.last().or(leg.passed.as_deref()).cloned();
        sent.or_else(|| Some(self.passing().pass(self.legs[side.other().index()].remote.as_ref()?)))
    }

    /// Parses SDP and caches the result, in case it is the next offer.
    pub(crate) fn read(&mut self, body: Bytes) -> Result<Arc<SessionDescription>, SdpError> {
        let known = self.read.take().filter(|read| *read.body() == body);
        let session = known.map_or_else(|| SessionDescription::from_bytes(body).map(Arc::new), Ok)?;
        self.read = Some(Arc::clone(&session));
        Ok(session)
    }

    /// Clears the parse cache, which would otherwise keep a whole datagram alive.
    pub(crate) fn put_away(&mut self) {
        self.read = None;
    }

    /// Processes an offer from `from` and returns the SDP for the other side.
    pub(crate) fn offer(&mut self, from: MediaSide, body: &Bytes) -> Result<Bytes, SdpError> {
        let session = self.read(body.clone())?;
        self.put_away();
        let aligned = self.align_offer(from, &session).map_or_else(|| Arc::clone(&session), Arc::new);
        let out = self.offer_read(from, aligned)?;
        if let (Some(offer), Some(security)) = (&mut self.offer, &mut self.security) {
            (offer.is_received, security.received) = (true, Some(session));
        }
        Ok(out)
    }

    /// Processes an offer like [`Self::offer`], for SDP that is already parsed and whose `m=` lines match the call's
    /// streams.
    pub(crate) fn offer_read(&mut self, from: MediaSide, session: Arc<SessionDescription>) -> Result<Bytes, SdpError> {
        let to = from.other();
        let former = if self.bypasses() { self.last_passed(to) } else { self.legs[to.index()].local.last().cloned() };
        let out = self.offer_to(from.other(), &session)?;
        self.expect(from, &session);
        self.offer = Some(PendingSdpOffer::new(from, session, former));
        Ok(out)
    }

    /// Processes an answer from `from` and returns the SDP for the offerer. `is_final` closes the offer; `reliable`
    /// allows the next offer.
    pub(crate) fn answer(
        &mut self,
        out: &mut VecDeque<Effect>,
        from: MediaSide,
        body: &Bytes,
        reliable: bool,
        is_final: bool,
    ) -> Result<Bytes, SdpError> {
        let offer = self.offer.as_ref().filter(|offer| offer.from != from).ok_or(SdpError::NoOffer)?;
        let (offerer, offered, answered) = (offer.from, offer.session.clone(), offer.answered);
        // The relay must see an offer before its answer, which a local party gives at once.
        out.extend(std::iter::from_fn(|| self.poll_early()));
        // A new offer updates the relay even if it repeats the last one, because its sender may now be behind another
        // NAT.
        let is_repeated = answered
            && self.legs[from.index()].remote.as_ref() == Some(body)
            && self.legs[offerer.index()].remote.as_ref() == Some(offered.body());
        let description = if is_repeated {
            self.last(offerer).ok_or(SdpError::NoOffer)?
        } else {
            self.exchange(out, offerer, &offered, body)?
        };
        if let Some(offer) = &mut self.offer {
            offer.settled |= reliable;
            offer.answered = true;
        }
        if is_final {
            self.take_offer();
        }
        Ok(description)
    }

    fn exchange(
        &mut self,
        out: &mut VecDeque<Effect>,
        offerer: MediaSide,
        offer: &SessionDescription,
        body: &Bytes,
    ) -> Result<Bytes, SdpError> {
        let answer = self.read_answer(offerer.other(), offer, body)?;
        self.check_keys(offerer.other(), &answer)?;
        let description = self.write_answer(offerer, offer, &answer)?;
        self.update_media(out, offerer, (offer, &answer));
        self.set_received(offerer, offer, false);
        self.set_received(offerer.other(), &answer, true);
        self.offerer = offerer;
        Ok(description)
    }

    /// Closes the open offer when no final SDP answer will arrive. An early answer stays in effect; without one, the
    /// previous session applies again.
    pub(crate) fn close_offer(&mut self) {
        if let Some(PendingSdpOffer { from, settled: false, former: Some(former), .. }) = self.take_offer() {
            if self.bypasses() {
                self.pass_to(from.other(), former);
            } else {
                self.legs[from.other().index()].local.take_back(&former);
            }
        }
    }

    fn take_offer(&mut self) -> Option<PendingSdpOffer> {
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
    pub(crate) fn reopen(&mut self, from: MediaSide, session: Arc<SessionDescription>) {
        self.offer = Some(PendingSdpOffer::new(from, session, None));
    }

    /// Whether SDP has been negotiated with both sides.
    pub(crate) fn is_agreed(&self) -> bool {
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
        self.write_answer_in_layout(to, offer, answer, received.as_deref())
    }

    /// Like [`Self::write_answer`]. `received` is the offer as its sender wrote it, whose `m=` lines a DTLS leg gets.
    fn write_answer_in_layout(
        &mut self,
        to: MediaSide,
        offer: &SessionDescription,
        answer: &SessionDescription,
        received: Option<&SessionDescription>,
    ) -> Result<Bytes, SdpError> {
        let plan = SdpRewritePlan { offer: Some(offer), is_anonymous: self.hides_peers, ..SdpRewritePlan::default() };
        let mut keyed = self.key_answer(to, offer, answer);
        if let (Some(peer), Some(received)) = (&mut keyed.dtls, received) {
            peer.layout = Some(received.clone());
        }
        let recoded = self.recoding().and_then(|services| services.answer(to, offer, answer, &self.history(to)));
        let recoded = self.with_music(to.other(), recoded.as_ref().unwrap_or(answer)).or(recoded);
        let recoded = self.with_preconditions(to, recoded.as_ref().unwrap_or(answer), Some(offer)).or(recoded);
        self.write_sdp(to, recoded.as_ref().unwrap_or(answer), &plan, &keyed)
    }

    fn history(&self, side: MediaSide) -> LastExchangedSdp {
        LastExchangedSdp { sent: self.sent(side), received: self.received(side) }
    }

    /// Writes an offer for the party on `to`, with the codecs that it may be offered.
    pub(crate) fn offer_to(&mut self, to: MediaSide, session: &SessionDescription) -> Result<Bytes, SdpError> {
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
        let histories = || [to, to.other()].map(|side| self.history(side));
        match self.recoding().and_then(|services| services.offer(to, session, codecs, &histories())) {
            Some(recoded) => self.write_formats(to, &recoded, &recoding::widened(codecs, &recoded), repeats),
            None => self.write_formats(to, session, codecs, repeats),
        }
    }

    /// Writes an offer with those of its formats that are in `codecs`, keeping all of the receiver's existing m= lines
    /// (RFC 3264 §8).
    fn write_formats(
        &mut self,
        to: MediaSide,
        session: &SessionDescription,
        codecs: &AllowedCodecs,
        repeats: bool,
    ) -> Result<Bytes, SdpError> {
        // In a bridge a hold concerns only its own leg. It continues if the offer only `repeats` the session.
        let own_hold = || Some(self.sent(to)?.live_audio()?.1.direction()).filter(|it| repeats && !it.sends());
        let direction = self.has_company().then(|| own_hold().unwrap_or(MediaDirection::SendRecv));
        let reordered = self.decodable_first(session);
        let session = reordered.as_ref().unwrap_or(session);
        let with_music = self.with_music(to.other(), session);
        let session = with_music.as_ref().unwrap_or(session);
        let with_preconditions = self.with_preconditions(to, session, None);
        let session = with_preconditions.as_ref().unwrap_or(session);
        let keyed = self.key_offer(to, session)?;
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
            Some(first) => {
                rewrite(&mut self.legs[to.index()].local, &self.ports, first[to.index()].ip(), to, session, plan, keyed)
            }
            None => Ok(self.pass_to(to, compact(&keyed.pass(session.body())))),
        }
    }

    /// The last SDP sent to a party whose media bypasses the relay; `None` before its first exchange is complete.
    fn last_passed(&self, to: MediaSide) -> Option<Bytes> {
        self.legs[to.index()].remote.as_ref().and_then(|_| self.last(to))
    }

    /// Returns `body` for a party whose media bypasses the relay, with the origin that it expects.
    fn pass_to(&mut self, to: MediaSide, body: Bytes) -> Bytes {
        let Some(previous) = self.last_passed(to) else { return body };
        let body = bypass::continue_origin(&previous, &body).unwrap_or(body);
        if body != previous {
            self.legs[to.index()].passed = Some(Box::new(body.clone()));
        }
        body
    }
}

/// Rewrites SDP for the leg on side `to`, whose first relay port has `address`.
fn rewrite(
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
            _ if keyed.refuses(index) => MediaSectionHandling::Reject,
            (MediaProtocol::Connection, _) => MediaSectionHandling::Pass,
            (_, None) => MediaSectionHandling::Reject,
            // DTLS-SRTP must terminate on this node.
            (MediaProtocol::DtlsSrtp, _) if !keyed.is_own(index) => MediaSectionHandling::Reject,
            (
                MediaProtocol::Rtp | MediaProtocol::Srtp | MediaProtocol::DtlsSrtp | MediaProtocol::Datagrams,
                Some(ports),
            ) => MediaSectionHandling::Relay(RelayMediaAddress { rtp: ports[to.index()], rtcp: None }),
        })
        .collect();
    let (keying, beside) = (&keyed.streams, &keyed.session);
    let dtls_leg = keyed.dtls.as_ref().map(|peer| DtlsLeg {
        layout: peer.layout.as_ref(),
        audio: peer.received.as_ref().and_then(handshake::audio),
        video: peer.received.as_ref().and_then(handshake::video).map(|(_, video)| video),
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
        let read = media.read(body(4000)).expect("it reads");
        media.offer(MediaSide::A, &body(4000)).expect("it is passed on");
        assert!(offered(&media).is_some_and(|session| Arc::ptr_eq(&session, &read)));
        media.read(body(4000)).expect("it reads");
        media.offer(MediaSide::A, &body(5000)).expect("it is passed on");
        assert_eq!(offered(&media).map(|session| session.body().clone()), Some(body(5000)));
    }
}
