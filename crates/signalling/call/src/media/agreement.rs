//! Compares SDP with the negotiated session. An offer or answer that changes nothing for the other party need not be
//! forwarded to it.

use crate::effect::{Effect, MediaSide};
use crate::media::Media;
use crate::media::services::same_format;
use bytes::Bytes;
use sip::sdp::{MediaDescription as Description, MediaDirection, SdpError, SessionDescription, negotiated, resumed};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

/// The negotiated parameters of one stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NegotiatedStreamParams {
    /// Whether leg A and leg B each send media.
    flows: [bool; 2],
    /// The names of the common codecs, sorted alphabetically.
    codecs: Vec<Box<str>>,
    /// The media addresses of leg A and leg B. Only set if the media bypasses the relay, because otherwise neither
    /// party sees the other's address.
    places: [Option<SocketAddr>; 2],
}

impl Media {
    /// The negotiated parameters of each stream; `None` for a rejected one.
    pub(crate) fn terms(&self) -> Vec<Option<NegotiatedStreamParams>> {
        let (Some(offer), Some(answer)) = (self.received(self.offerer), self.received(self.offerer.other())) else {
            return Vec::new();
        };
        let place = |session: &SessionDescription, stream| {
            session.media(stream).and_then(|media| media.rtp_address()).filter(|_| self.bypasses())
        };
        // A transcoded leg's codec does not concern the other party.
        let audio = self.recoding().and_then(|services| self.current_audio(services));
        let is_transcoded = audio.is_some_and(|audio| audio.transcoded.is_some());
        let term = |stream| {
            let agreed = negotiated(&offer, &answer, stream)?;
            let mut codecs: Vec<Box<str>> = agreed.payloads.iter().map(|common| common.answer.name.into()).collect();
            codecs.retain(|_| !is_transcoded);
            codecs.sort_unstable();
            codecs.dedup();
            let (mut flows, mut places) =
                ([agreed.a_to_b, agreed.b_to_a], [place(&offer, stream), place(&answer, stream)]);
            if self.offerer == MediaSide::B {
                flows.reverse();
                places.reverse();
            }
            Some(NegotiatedStreamParams { flows, codecs, places })
        };
        (0..offer.media_count()).map(term).collect()
    }

    /// Whether an offer changes nothing for the other side: it only refreshes the session, or changes an address that
    /// the relay hides.
    pub(crate) fn is_no_news(&self, side: MediaSide, body: &Bytes) -> bool {
        self.is_unchanged(side, body, |a, b| a.formats().eq(b.formats()) && a.payloads().eq(b.payloads()))
    }

    /// Like [`Self::is_no_news`], for the offer of a takeover, which omits the codecs that were not negotiated.
    pub(crate) fn is_repetition(&self, side: MediaSide, body: &Bytes) -> bool {
        self.is_unchanged(side, body, |before, now| now.payloads().all(|kept| before.payloads().any(|it| it == kept)))
    }

    fn is_unchanged(
        &self,
        side: MediaSide,
        body: &Bytes,
        keeps_codecs: fn(Description<'_>, Description<'_>) -> bool,
    ) -> bool {
        let (Some(before), Ok(now)) = (self.received(side), SessionDescription::from_bytes(body.clone())) else {
            return false;
        };
        self.is_same_for_peer(&before, &self.align_offer(side, &now).unwrap_or(now), keeps_codecs)
    }

    /// Whether two SDPs of a party differ at most in addresses and keys that the relay hides, and as `keeps_codecs` allows.
    pub(super) fn is_same_for_peer(
        &self,
        before: &SessionDescription,
        now: &SessionDescription,
        keeps_codecs: fn(Description<'_>, Description<'_>) -> bool,
    ) -> bool {
        // Keys that terminate here do not concern the other side.
        let passes_keys = !self.is_secured();
        let is_same = |(a, b): (Description<'_>, Description<'_>)| {
            (a.kind(), a.is_rtp(), a.is_rejected(), a.direction())
                == (b.kind(), b.is_rtp(), b.is_rejected(), b.direction())
                && keeps_codecs(a, b)
                && (!passes_keys || (a.proto() == b.proto() && a.cryptos().eq(b.cryptos())))
                && (!self.bypasses() || a.rtp_address() == b.rtp_address())
        };
        before.media_count() == now.media_count() && before.medias().zip(now.medias()).all(is_same)
    }

    /// Whether a party that was last sent the SDP `before` can exchange audio in the current session without being told
    /// of it: our address, direction, preferred codec and keys are the same.
    pub(crate) fn keeps_audio(&self, side: MediaSide, before: Bytes) -> bool {
        let (Ok(before), Some(now)) = (SessionDescription::from_bytes(before), self.sent(side)) else { return false };
        let (Some((_, a)), Some((_, b))) = (before.live_audio(), now.live_audio()) else { return false };
        let [old, new] = [a, b].map(|audio| audio.payloads().find(|payload| !payload.is_auxiliary()));
        old.zip(new).is_some_and(|(old, new)| old.number == new.number && same_format(&old, &new))
            && (a.rtp_address(), a.direction(), a.proto()) == (b.rtp_address(), b.direction(), b.proto())
            && a.cryptos().eq(b.cryptos())
    }

    /// Answers an offer that repeats the negotiated session, without involving the other side.
    pub(crate) fn renew(&mut self, out: &mut VecDeque<Effect>, side: MediaSide, body: &Bytes) -> Option<Bytes> {
        if !self.is_secured() {
            // The offer is known to match.
            let _ = self.repeated(out, side, body);
            return self.last(side);
        }
        // The offer may have new keys.
        let (offer, other) = (SessionDescription::from_bytes(body.clone()).ok()?, self.received(side.other())?);
        let offer = self.align_offer(side, &offer).unwrap_or(offer);
        self.exchange(out, side, &offer, other.body()).ok()
    }

    /// Offers `from`'s current SDP to a party that sent an offerless re-INVITE. If `from` had only accepted that
    /// party's hold, the offer resumes the call (RFC 6337 §5.3).
    pub(crate) fn offer_as_before(&mut self, from: MediaSide) -> Option<Bytes> {
        let received = self.received(from)?;
        let received = if self.offerer == from { received } else { resumed(received) };
        self.offer_read(from, Arc::new(received)).ok()
    }

    /// Like [`Self::offer_as_before`], if `from` is only asked afterwards. After a refresh or a takeover it is unknown
    /// who made a stream inactive, so the offer always lets the other party resume it.
    pub(crate) fn offer_unasked(&mut self, from: MediaSide) -> Result<Bytes, SdpError> {
        let received = self.received(from).ok_or(SdpError::NoOffer)?;
        let holds = received.live_audio().is_some_and(|(_, audio)| audio.direction() == MediaDirection::SendOnly);
        self.offer_read(from, Arc::new(if holds { received } else { resumed(received) }))
    }

    /// Builds the SDP answer when `from` accepts an offer without sending SDP (RFC 3261 §13.2.1). It uses `from`'s last
    /// SDP, without any hold that `from` had only accepted. `None` if `from` has never sent SDP.
    pub(crate) fn answer_as_before(
        &mut self,
        out: &mut VecDeque<Effect>,
        from: MediaSide,
    ) -> Result<Option<Bytes>, SdpError> {
        let Some(received) = self.received(from) else {
            self.close_offer();
            return Ok(None);
        };
        let received = if self.offerer == from { received } else { resumed(received) };
        self.answer(out, from, received.body(), true, true).map(Some)
    }
}
