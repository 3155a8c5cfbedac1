//! Builds the relay configuration from offer and answer: each side's address, payload types and protocol.

use crate::effect::{
    Effect, MediaEncryption, MediaSide, NegotiatedPayloadType, NegotiationStage, RelayStreamUpdate, SIDES,
    UnresolvedMediaAddress,
};
use crate::media::keying::StreamProtection;
use crate::media::{Media, handshake};
use sip::sdp::{
    self, CommonCodec, MediaDescription as Description, MediaProtocol, NegotiatedStream, SessionDescription,
    common_codec, negotiated,
};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;

impl Media {
    /// Configures the relay from a negotiated offer and answer. After a takeover, also passes on the previous node's
    /// SRTP state.
    pub(super) fn configure_relay_and_engine(
        &mut self,
        effects: &mut VecDeque<Effect>,
        offerer: MediaSide,
        (offer, answer): (&SessionDescription, &SessionDescription),
    ) {
        let received = if offerer == MediaSide::A { [offer, answer] } else { [answer, offer] };
        let served = self.services.as_deref().and_then(|services| self.plan_engine_audio(services, received));
        if let Some(services) = &mut self.services {
            services.bridge.apply_negotiated_audio(effects, served.as_ref());
            Self::configure_engine(effects, served.as_ref());
        }
        let codec = served
            .as_ref()
            .and_then(|audio| audio.transcoded.as_deref())
            .unwrap_or_else(|| negotiated_codec(offer, answer));
        if *self.codec != *codec {
            self.codec = codec.into();
        }
        let sent = SIDES.map(|side| self.security.as_ref().and_then(|_| self.last_sent_description(side)));
        let resumes = std::mem::take(&mut self.resumes_after_takeover);
        let is_audio = |stream: &usize| {
            [offer, answer]
                .iter()
                .all(|session| session.media(*stream).is_some_and(|media| media.is_audio() && !media.is_rejected()))
        };
        let audio = self.security.as_ref().and_then(|_| (0..self.ports.len()).find(is_audio));
        // The loop is empty if the media bypasses the relay.
        for stream in 0..self.ports.len() {
            let agreed = negotiated(offer, answer, stream);
            let protocol = stream_protocol(offer.media(stream), answer.media(stream));
            for (side, received, offers) in [(offerer, offer, true), (offerer.other(), answer, false)] {
                let is_bundled =
                    sent[side.index()].as_ref().is_some_and(|sent| handshake::bundled_video_stream(sent).is_some())
                        && handshake::bundled_video_stream(received).is_some_and(|(index, _)| index == stream);
                let sent =
                    sent[side.index()].as_ref().and_then(|sent| handshake::find_media_section(sent, stream, audio));
                let received = received.media(stream);
                // rtcp-mux is negotiated end to end only if keys are; otherwise it is per leg.
                let own_mux = sent.zip(received).map(|(sent, received)| sent.rtcp_mux() && received.rtcp_mux());
                let mux = own_mux.unwrap_or_else(|| agreed.as_ref().is_some_and(|agreed| agreed.rtcp_mux));
                let mut update = side_of(received, agreed.as_ref(), offers, mux);
                if let Some(agreed) = agreed.as_ref()
                    && is_bundled
                {
                    update.bundle = audio.and_then(|audio| audio.try_into().ok());
                    update.rtcp_mux = true;
                    update.payloads = agreed.payloads.iter().map(|common| bundled_payload(common, offers)).collect();
                }
                if let Some(served) = served.as_ref().filter(|served| usize::from(served.plan.stream) == stream) {
                    update.payloads = served.relay_payloads(side);
                    update.receives |= served.held_party == Some(side);
                    if !served.plan.links.is_empty() {
                        // What a party sends while it holds, such as music, must stay out of the mix.
                        update.receives = served.receives[side.index()];
                        update.sends = update.receives && served.sends[side.index()];
                    }
                }
                let StreamProtection { protocol, protection, handshake } =
                    self.stream_protection(side, sent, received, protocol);
                // DTLS keys follow the audio if it moves to another stream.
                let progress = match handshake {
                    Some(_) => self.reported_srtp_indices(side, None),
                    None if resumes => self.reported_srtp_indices(side, Some(stream)),
                    None => None,
                };
                let update =
                    RelayStreamUpdate { stream, side, protocol, protection, handshake, resumes, progress, ..update };
                effects.push_back(Effect::UpdateMedia(Box::new(self.without_placeholder_address(update))));
            }
        }
    }

    /// Removes the local party's placeholder address from a relay update.
    pub(super) fn without_placeholder_address(&self, update: RelayStreamUpdate) -> RelayStreamUpdate {
        match self.services.as_ref().filter(|services| services.profile(update.side).is_local()) {
            Some(_) => RelayStreamUpdate { remote: None, rtcp: None, ..update },
            None => update,
        }
    }
}

/// The codec of the first stream that has one, or the format of a fax.
fn negotiated_codec<'a>(offer: &SessionDescription, answer: &'a SessionDescription) -> &'a str {
    let of_stream = |stream: usize| {
        let fax =
            || answer.media(stream).filter(|media| media.kind().eq_ignore_ascii_case("image") && !media.is_rejected());
        let codec = common_codec(offer, answer, stream).map(|codec| codec.name);
        codec.or_else(|| fax()?.formats().next())
    };
    (0..offer.media_count()).find_map(of_stream).unwrap_or_default()
}

/// The protocol of a stream. Some peers offer keys on plain RTP, and encrypt if the answer has keys too.
pub(super) fn stream_protocol(offered: Option<Description<'_>>, answered: Option<Description<'_>>) -> MediaProtocol {
    let (Some(offered), Some(answered)) = (offered, answered) else { return MediaProtocol::Rtp };
    let has_keys = |media: &Description<'_>| media.cryptos().next().is_some();
    let protocol = answered.protocol();
    let is_encrypted = protocol == MediaProtocol::Rtp && has_keys(&answered) && has_keys(&offered);
    if is_encrypted { MediaProtocol::Srtp } else { protocol }
}

/// The relay configuration for one side of one stream, from its SDP and the negotiation. The calling code fills in the
/// side and stream.
fn side_of(
    received: Option<Description<'_>>,
    agreed: Option<&NegotiatedStream<'_>>,
    offers: bool,
    mux: bool,
) -> RelayStreamUpdate {
    let media = if agreed.is_some() { received } else { None };
    let flows = agreed.map_or((false, false), |agreed| (agreed.a_to_b, agreed.b_to_a));
    let (sends, receives) = if offers { flows } else { (flows.1, flows.0) };
    RelayStreamUpdate {
        stream: 0,
        side: MediaSide::A,
        stage: NegotiationStage::Agreed,
        host: None,
        remote: media.and_then(|media| media.rtp_address()),
        unknown: media.as_ref().and_then(unresolved_media_address),
        rtcp: media.and_then(|media| media.rtcp_address(mux)),
        rtcp_mux: mux,
        receives,
        sends,
        protocol: MediaProtocol::Rtp,
        protection: MediaEncryption::Clear,
        handshake: None,
        bundle: None,
        resumes: false,
        progress: None,
        payloads: agreed.map_or_else(SmallVec::new, |agreed| sent_payload_types(&agreed.payloads, offers)),
    }
}

/// The media host, if the SDP does not give its IP address.
fn unresolved_media_address(media: &Description<'_>) -> Option<UnresolvedMediaAddress> {
    let (host, port) = media.unknown_host()?;
    Some(UnresolvedMediaAddress { host: host.map(Arc::from), port })
}

/// The relay configuration for a side whose offer of this stream is not answered yet.
pub(super) fn update_for_pending_offer(
    side: MediaSide,
    stream: usize,
    media: &Description<'_>,
    to_new: bool,
    StreamProtection { protocol, protection, handshake }: StreamProtection,
) -> RelayStreamUpdate {
    RelayStreamUpdate {
        stream,
        side,
        stage: NegotiationStage::Offered { to_new },
        remote: media.rtp_address(),
        unknown: unresolved_media_address(media),
        rtcp: media.rtcp_address(false),
        receives: media.direction().receives(),
        protocol,
        protection,
        handshake,
        ..side_of(None, None, true, false)
    }
}

/// The payload types that a side sends. It should use the numbers in the other side's SDP (RFC 3264 §5.1, §6.1), but
/// some peers use their own.
fn sent_payload_types(agreed: &[CommonCodec<'_>], offers: bool) -> SmallVec<[NegotiatedPayloadType; 8]> {
    let sides = agreed.iter().map(|common| match offers {
        true => (common.answer, common.offer.number),
        false => (common.offer, common.answer.number),
    });
    let payload = |theirs: &sdp::RtpPayloadFormat<'_>, number: u8| {
        let is_event = theirs.name.eq_ignore_ascii_case("telephone-event");
        NegotiatedPayloadType { number, forward_as: theirs.number, clock_rate: theirs.clock, is_event }
    };
    let mut payloads: SmallVec<[NegotiatedPayloadType; 8]> =
        sides.clone().map(|(theirs, _)| payload(&theirs, theirs.number)).collect();
    for (theirs, own) in sides {
        if payloads.iter().all(|known| known.number != own) {
            payloads.push(payload(&theirs, own));
        }
    }
    payloads
}

/// A payload type of bundled video. Only the side's own number counts, because the other's may be that of its audio.
const fn bundled_payload(common: &CommonCodec<'_>, offers: bool) -> NegotiatedPayloadType {
    let (own, theirs) = if offers { (&common.offer, &common.answer) } else { (&common.answer, &common.offer) };
    NegotiatedPayloadType { number: own.number, forward_as: theirs.number, clock_rate: theirs.clock, is_event: false }
}
