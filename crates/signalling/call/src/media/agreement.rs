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
    sends_media: [bool; 2],
    /// The names of the common codecs, sorted alphabetically.
    codecs: Vec<Box<str>>,
    /// The media addresses of leg A and leg B. Only set if the media bypasses the relay, because otherwise neither
    /// party sees the other's address.
    media_addresses: [Option<SocketAddr>; 2],
}

impl Media {
    /// The negotiated parameters of each stream; `None` for a rejected one.
    pub(crate) fn negotiated_stream_params(&self) -> Vec<Option<NegotiatedStreamParams>> {
        let (Some(offer), Some(answer)) =
            (self.last_received_description(self.offerer), self.last_received_description(self.offerer.other()))
        else {
            return Vec::new();
        };
        let place = |session: &SessionDescription, stream| {
            if self.bypasses_relay() { session.media(stream).and_then(|media| media.rtp_address()) } else { None }
        };
        // A transcoded leg's codec does not concern the other party.
        let audio = self.per_leg_services().and_then(|services| self.current_engine_audio_config(services));
        let is_transcoded = audio.is_some_and(|audio| audio.transcoded.is_some());
        let term = |stream| {
            let agreed = negotiated(&offer, &answer, stream)?;
            let mut codecs: Vec<Box<str>> = agreed.payloads.iter().map(|common| common.answer.name.into()).collect();
            codecs.retain(|_| !is_transcoded);
            codecs.sort_unstable();
            codecs.dedup();
            let mut sends_media = [agreed.a_to_b, agreed.b_to_a];
            let mut media_addresses = [place(&offer, stream), place(&answer, stream)];
            if self.offerer == MediaSide::B {
                sends_media.reverse();
                media_addresses.reverse();
            }
            Some(NegotiatedStreamParams { sends_media, codecs, media_addresses })
        };
        (0..offer.media_count()).map(term).collect()
    }

    /// Whether an offer changes nothing for the other side: it only refreshes the session, or changes an address that
    /// the relay hides.
    pub(crate) fn changes_nothing_for_peer(&self, side: MediaSide, body: &Bytes) -> bool {
        self.is_offer_unchanged_for_peer(side, body, |a, b| {
            a.formats().eq(b.formats()) && a.payloads().eq(b.payloads())
        })
    }

    /// Like [`Self::changes_nothing_for_peer`], for the offer of a takeover, which omits the codecs that were not
    /// negotiated.
    pub(crate) fn is_repeated_takeover_offer(&self, side: MediaSide, body: &Bytes) -> bool {
        self.is_offer_unchanged_for_peer(side, body, |before, now| {
            now.payloads().all(|kept| before.payloads().any(|it| it == kept))
        })
    }

    fn is_offer_unchanged_for_peer(
        &self,
        side: MediaSide,
        body: &Bytes,
        keeps_codecs: fn(Description<'_>, Description<'_>) -> bool,
    ) -> bool {
        let (Some(before), Ok(now)) =
            (self.last_received_description(side), SessionDescription::from_bytes(body.clone()))
        else {
            return false;
        };
        self.is_same_for_peer(&before, &self.reorder_dtls_offer_streams(side, &now).unwrap_or(now), keeps_codecs)
    }

    /// Whether two SDPs of a party differ at most in addresses and keys that the relay hides, and as `keeps_codecs`
    /// allows.
    pub(super) fn is_same_for_peer(
        &self,
        before: &SessionDescription,
        now: &SessionDescription,
        keeps_codecs: fn(Description<'_>, Description<'_>) -> bool,
    ) -> bool {
        // Keys that terminate here do not concern the other side.
        let passes_keys = !self.may_terminate_srtp();
        let is_same = |(a, b): (Description<'_>, Description<'_>)| {
            (a.kind(), a.is_rtp(), a.is_rejected(), a.direction())
                == (b.kind(), b.is_rtp(), b.is_rejected(), b.direction())
                && keeps_codecs(a, b)
                && (!passes_keys || (a.proto() == b.proto() && a.cryptos().eq(b.cryptos())))
                && (!self.bypasses_relay() || a.rtp_address() == b.rtp_address())
        };
        before.media_count() == now.media_count() && before.medias().zip(now.medias()).all(is_same)
    }

    /// Whether a party that was last sent the SDP `before` can exchange audio in the current session without being told
    /// of it: our address, direction, preferred codec and keys are the same.
    pub(crate) fn keeps_audio_without_reinvite(&self, side: MediaSide, before: Bytes) -> bool {
        let (Ok(before), Some(now)) = (SessionDescription::from_bytes(before), self.last_sent_description(side)) else {
            return false;
        };
        let (Some((_, a)), Some((_, b))) = (before.live_audio(), now.live_audio()) else { return false };
        let [old, new] = [a, b].map(|audio| audio.payloads().find(|payload| !payload.is_auxiliary()));
        old.zip(new).is_some_and(|(old, new)| old.number == new.number && same_format(&old, &new))
            && (a.rtp_address(), a.direction(), a.proto()) == (b.rtp_address(), b.direction(), b.proto())
            && a.cryptos().eq(b.cryptos())
    }

    /// Answers an offer that repeats the negotiated session, without involving the other side.
    pub(crate) fn answer_repeated_offer(
        &mut self,
        effects: &mut VecDeque<Effect>,
        side: MediaSide,
        body: &Bytes,
    ) -> Option<Bytes> {
        if !self.may_terminate_srtp() {
            // The offer is known to match.
            let _ = self.apply_answer_to_own_offer(effects, side, body);
            return self.last_sent_sdp(side);
        }
        // The offer may have new keys.
        let offer = SessionDescription::from_bytes(body.clone()).ok()?;
        let other = self.last_received_description(side.other())?;
        let offer = self.reorder_dtls_offer_streams(side, &offer).unwrap_or(offer);
        self.complete_exchange(effects, side, &offer, other.body()).ok()
    }

    /// Offers `from`'s current SDP to a party that sent an offerless re-INVITE. If `from` had only accepted that
    /// party's hold, the offer resumes the call (RFC 6337 §5.3).
    pub(crate) fn offer_current_sdp(&mut self, from: MediaSide) -> Option<Bytes> {
        let received = self.last_received_description(from)?;
        let received = if self.offerer == from { received } else { resumed(received) };
        self.process_parsed_offer(from, Arc::new(received)).ok()
    }

    /// Like [`Self::offer_current_sdp`], if `from` is only asked afterwards. After a refresh or a takeover it is
    /// unknown who made a stream inactive, so the offer always lets the other party resume it.
    pub(crate) fn offer_current_sdp_resuming_inactive(&mut self, from: MediaSide) -> Result<Bytes, SdpError> {
        let received = self.last_received_description(from).ok_or(SdpError::NoOffer)?;
        let holds = received.live_audio().is_some_and(|(_, audio)| audio.direction() == MediaDirection::SendOnly);
        self.process_parsed_offer(from, Arc::new(if holds { received } else { resumed(received) }))
    }

    /// Builds the SDP answer when `from` accepts an offer without sending SDP (RFC 3261 §13.2.1). It uses `from`'s last
    /// SDP, without any hold that `from` had only accepted. `None` if `from` has never sent SDP.
    pub(crate) fn answer_with_last_sdp(
        &mut self,
        effects: &mut VecDeque<Effect>,
        from: MediaSide,
    ) -> Result<Option<Bytes>, SdpError> {
        let Some(received) = self.last_received_description(from) else {
            self.close_offer();
            return Ok(None);
        };
        let received = if self.offerer == from { received } else { resumed(received) };
        self.process_answer(effects, from, received.body(), true, true).map(Some)
    }
}
