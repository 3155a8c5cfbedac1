//! Answers a party's offer from the other party's last SDP.
//!
//! Only the offerer's side of the relay changes. The other side, and the SDP stored for it, change only through an
//! exchange on the other leg, which may be in progress meanwhile.

use crate::effect::{Effect, MediaSide};
use crate::media::recoding::lists_format;
use crate::media::services::same_format;
use crate::media::{Media, bypass, copy_body};
use bytes::Bytes;
use sip::sdp::{
    MediaDescription, MediaDirection, ReplacementStreamFormats, RtpPayloadFormat, SdpError, SessionDescription,
    agreeing, recoded, resumed,
};
use std::collections::VecDeque;
use std::sync::Arc;

/// The answer to an offer that was not forwarded.
pub(crate) struct RelayAnswer {
    pub(crate) sdp: Bytes,
    /// The other party needs an offer with the change.
    pub(crate) changes_session: bool,
}

impl Media {
    /// Whether forwarding an offer would give the other party the same SDP as forwarding its sender's last one. With
    /// the relay, codecs that are not in use do not count: a PBX drops or adds them when it moves its audio.
    pub(crate) fn is_offer_redundant_for_other_leg(&self, side: MediaSide, body: &Bytes) -> bool {
        let (Some(before), Ok(now)) =
            (self.last_received_description(side), SessionDescription::from_bytes(body.clone()))
        else {
            return false;
        };
        if self.bypasses_relay() {
            return bypass::has_same_content(before.body(), body);
        }
        let now = self.reorder_dtls_offer_streams(side, &now).unwrap_or(now);
        let (before, now) = self.reduce_to_codec_in_use(side, &before, &now).unwrap_or((before, now));
        if !self.is_same_for_peer(&before, &now, |before, now| before.payloads().eq(now.payloads())) {
            return false;
        }
        let mut trial = self.clone();
        let Ok(forwarded_before) = trial.write_offer_with_allowed_codecs(side.other(), &before) else { return false };
        trial
            .write_offer_with_allowed_codecs(side.other(), &now)
            .is_ok_and(|forwarded_now| forwarded_now == forwarded_before)
    }

    /// A party's last SDP and its new offer, each with only the codec in use and the auxiliary formats that the party
    /// was sent. `None` if the offer prefers another codec.
    fn reduce_to_codec_in_use(
        &self,
        side: MediaSide,
        before: &SessionDescription,
        now: &SessionDescription,
    ) -> Option<(SessionDescription, SessionDescription)> {
        let sent = self.last_sent_description(side)?;
        let in_use = first_codec(if self.offerer == side { &sent } else { before })?;
        if !same_format(&first_codec(now)?, &in_use) {
            return None;
        }
        let mut kept = Vec::from_iter(sent.live_audio()?.1.payloads().filter(RtpPayloadFormat::is_auxiliary));
        kept.insert(0, in_use);
        // Both are rewritten even if no format is removed, so that their attributes are in the same order.
        let reduce =
            |sdp: &SessionDescription| with_payloads(sdp, common_payloads(&sdp.live_audio()?.1, &kept).ok()?).ok();
        Some((reduce(before)?, reduce(now)?))
    }

    /// Answers the offer `body` of the party on `side`. `is_other_outdated` means that an earlier change has not been
    /// offered to the other party yet.
    ///
    /// # Errors
    /// Fails if the other party's last SDP does not answer it. Nothing changes then.
    pub(crate) fn answer_at_relay(
        &mut self,
        out: &mut VecDeque<Effect>,
        side: MediaSide,
        body: &Bytes,
        is_other_outdated: bool,
    ) -> Result<RelayAnswer, SdpError> {
        if self.offer.as_ref().is_some_and(|pending| pending.from != side && !pending.is_applied_to_relay) {
            return Err(SdpError::NoOffer);
        }
        let received = SessionDescription::from_bytes(copy_body(body))?;
        let offer = self.reorder_dtls_offer_streams(side, &received).unwrap_or_else(|| received.clone());
        let has_streams = has_live_stream(&offer);
        let changes_session = has_streams && !self.is_offer_redundant_for_other_leg(side, body);
        let is_assumed = changes_session || is_other_outdated || !has_streams;
        // A stream with port 0 is answered with port 0 (RFC 3264 §8.2).
        let answer =
            if has_streams { self.predict_other_party_answer(side, &offer, is_assumed)? } else { offer.clone() };
        let sdp = self.write_answer_in_offered_stream_order(side, &offer, &answer, Some(&received))?;
        self.set_received_sdp(side, &offer, true);
        let mut effects = VecDeque::new();
        if is_assumed {
            self.configure_relay_and_engine(&mut effects, side, (&offer, &answer));
        } else {
            self.configure_new_relay(&mut effects, self.ports.clone());
        }
        out.extend(effects.into_iter().filter(|effect| !effect.configures_relay_for_side(side.other())));
        // The other party's answer to an offer that is under way must not bring back the previous address.
        if let Some(pending) = self.offer.as_mut().filter(|pending| pending.from == side) {
            pending.session = Arc::new(offer);
        }
        Ok(RelayAnswer { sdp, changes_session })
    }

    /// The answer that the other party would give. With `is_changed`, it ends a hold that it has only accepted.
    fn predict_other_party_answer(
        &self,
        side: MediaSide,
        offer: &SessionDescription,
        is_changed: bool,
    ) -> Result<SessionDescription, SdpError> {
        let before = self.last_received_description(side).ok_or(SdpError::NoOffer)?;
        let mut others = self.last_received_description(side.other()).ok_or(SdpError::NoOffer)?;
        let fits = |(offered, others): (MediaDescription<'_>, MediaDescription<'_>)| {
            offered.kind() == others.kind()
                && (others.is_rejected() || !offered.is_rejected())
                && (self.may_terminate_srtp() || answers_keys(&offered, &others))
        };
        if offer.media_count() != others.media_count() || !offer.medias().zip(others.medias()).all(fits) {
            return Err(SdpError::NoOffer);
        }
        // This applies the codec lists and the SRTP policy.
        let forwarded =
            SessionDescription::from_bytes(self.clone().write_offer_with_allowed_codecs(side.other(), offer)?)?;
        let has_answered = self.offerer == side;
        if has_answered && is_changed {
            others = resumed(others);
        }
        let others = with_common_formats(&others, &forwarded, if has_answered { &others } else { &before })?;
        agreeing(self.with_hold_music_direction(side, offer).as_ref().unwrap_or(offer), others)
    }

    /// Whether the last exchange was an offer of the party on `side` with `recvonly` audio.
    pub(crate) fn has_offered_to_receive_only(&self, side: MediaSide) -> bool {
        let direction = self.last_received_description(side).and_then(|sdp| Some(sdp.live_audio()?.1.direction()));
        self.offerer == side && direction == Some(MediaDirection::RecvOnly)
    }

    /// Stores the SDP of an outdated party on `side` without a hold that it has only accepted.
    pub(crate) fn assume_hold_released(&mut self, side: MediaSide) {
        if self.offerer != side
            && let Some(sdp) = self.last_received_description(side)
        {
            self.legs[side.index()].remote = Some(resumed(sdp).body().clone());
        }
    }

    /// Answers the `offer` of the party on `side` and the `other_offer` of the other party from each other. Returns
    /// the answers for legs A and B.
    ///
    /// # Errors
    /// Fails if they differ in their streams, or have no codec in common. Nothing changes then.
    pub(crate) fn answer_crossed_offers(
        &mut self,
        effects: &mut VecDeque<Effect>,
        side: MediaSide,
        offer: &Bytes,
        other_offer: &Bytes,
    ) -> Result<[Bytes; 2], SdpError> {
        let other = side.other();
        let offer = SessionDescription::from_bytes(offer.clone())?;
        let others = SessionDescription::from_bytes(other_offer.clone())?;
        let has_same_streams = offer.medias().map(|it| it.kind()).eq(others.medias().map(|it| it.kind()));
        let former = self.legs[other.index()].remote.clone().ok_or(SdpError::NoOffer)?;
        if !has_same_streams || self.side_with_open_offer().is_some() {
            return Err(SdpError::NoOffer);
        }
        let mut next = self.clone();
        let replacement = next.answer_early_update(other, other_offer, former, Some(Arc::new(offer.clone())))?;
        let to_other = next.last_sent_sdp(other).ok_or(SdpError::NoOffer)?;
        let to_side = next.process_answer(effects, other, &replacement, true, true)?;
        *self = next;
        Ok(if side == MediaSide::A { [to_side, to_other] } else { [to_other, to_side] })
    }

    /// Closes the INVITE's offer, whose early answer a later exchange has superseded.
    pub(crate) fn close_answered_offer(&mut self) {
        self.take_pending_offer();
    }

    /// Answers the offer `body` of a callee whose `early` answer the other party has not got, or cannot keep.
    /// `standing` is the other party's offer; `None` if the callee has had one of ours. [`Self::last_sent_sdp`] is then
    /// our answer. Returns the SDP that replaces `early`.
    ///
    /// # Errors
    /// Fails if the two offers have no codec in common, or if only the other party could choose a key.
    pub(crate) fn answer_early_update(
        &mut self,
        side: MediaSide,
        body: &Bytes,
        early: Bytes,
        standing: Option<Arc<SessionDescription>>,
    ) -> Result<Bytes, SdpError> {
        let offer = SessionDescription::from_bytes(body.clone())?;
        // The keys of the early answer remain valid.
        self.legs[side.index()].remote = Some(early);
        let replacement = match standing {
            Some(standing) => {
                if !self.may_terminate_srtp() && standing.medias().any(|stream| stream.cryptos().count() > 1) {
                    return Err(SdpError::NoKeys);
                }
                self.answer_from_standing_offer(side, &offer, standing)?
            }
            None => {
                let own = Arc::new(self.own_offer_template()?);
                let replacement =
                    self.run_with_caller_srtp_optional(|media| media.answer_from_standing_offer(side, &offer, own))?;
                self.take_pending_offer();
                replacement
            }
        };
        self.legs[side.index()].remote = Some(replacement.clone());
        Ok(replacement)
    }

    /// Takes from `negotiated`, a copy of this media, only what it has sent to `side`.
    pub(crate) fn copy_sent_sdp_and_security_from(&mut self, side: MediaSide, negotiated: Self) {
        self.legs[side.index()].local = negotiated.legs[side.index()].local.clone();
        self.security = negotiated.security;
    }
}

/// Whether `sdp` has a stream whose port is not 0.
pub(crate) fn has_live_stream(sdp: &SessionDescription) -> bool {
    sdp.medias().any(|stream| !stream.is_rejected())
}

fn first_codec(sdp: &SessionDescription) -> Option<RtpPayloadFormat<'_>> {
    sdp.live_audio()?.1.payloads().find(|payload| !payload.is_auxiliary())
}

/// `sdp` with only those audio formats that `offer` has. Those of `preferred`, whose first codec is in use, come first.
fn with_common_formats(
    sdp: &SessionDescription,
    offer: &SessionDescription,
    preferred: &SessionDescription,
) -> Result<SessionDescription, SdpError> {
    let Some((_, offered)) = offer.live_audio() else { return Ok(sdp.clone()) };
    let preferred = Vec::from_iter(preferred.live_audio().into_iter().flat_map(|(_, audio)| audio.payloads()));
    let mut formats = Vec::from_iter(offered.payloads());
    formats.sort_by_key(|format| {
        let rank = preferred.iter().position(|it| same_format(it, format));
        (format.is_auxiliary(), rank.unwrap_or(usize::MAX))
    });
    let Some((_, audio)) = sdp.live_audio() else { return Ok(sdp.clone()) };
    let payloads = common_payloads(&audio, &formats)?;
    if audio.payloads().eq(payloads.iter().copied()) {
        return Ok(sdp.clone());
    }
    with_payloads(sdp, payloads)
}

/// The formats of `audio` that are among `formats`, in their order.
fn common_payloads<'a>(
    audio: &MediaDescription<'a>,
    formats: &[RtpPayloadFormat<'_>],
) -> Result<Vec<RtpPayloadFormat<'a>>, SdpError> {
    let mut payloads = Vec::from_iter(audio.payloads().filter(|payload| lists_format(formats, payload)));
    payloads.sort_by_key(|payload| formats.iter().position(|format| same_format(format, payload)));
    if payloads.iter().all(RtpPayloadFormat::is_auxiliary) {
        return Err(SdpError::NoCommonCodec);
    }
    Ok(payloads)
}

/// `sdp` with `payloads` as the formats of its audio.
fn with_payloads(
    sdp: &SessionDescription,
    payloads: Vec<RtpPayloadFormat<'_>>,
) -> Result<SessionDescription, SdpError> {
    let (index, _) = sdp.live_audio().ok_or(SdpError::NoCommonCodec)?;
    let mut streams = Vec::from_iter(sdp.medias().map(|_| None));
    streams[index] = Some(ReplacementStreamFormats { payloads, ptime: None });
    recoded(sdp, &streams)
}

/// Whether a stream's keys, which pass end to end, are a valid answer to those `offered` (RFC 4568 §5.1.2).
fn answers_keys(offered: &MediaDescription<'_>, answered: &MediaDescription<'_>) -> bool {
    let is_offered =
        answered.cryptos().all(|key| offered.cryptos().any(|it| it.tag == key.tag && it.suite == key.suite));
    offered.proto() == answered.proto() && is_offered && answered.cryptos().count() <= 1
}
