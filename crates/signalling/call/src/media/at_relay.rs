//! Answers a party's offer from the other party's last SDP.
//!
//! Only the offerer's side of the relay changes. The other side, and the SDP stored for it, change only through an
//! exchange on the other leg, which may be in progress meanwhile.

use crate::effect::{Effect, MediaSide};
use crate::media::recoding::lists;
use crate::media::services::same_format;
use crate::media::{Media, compact};
use bytes::Bytes;
use sip::sdp::{MediaDescription, ReplacementStreamFormats, SdpError, SessionDescription, agreeing, recoded, resumed};
use std::collections::VecDeque;
use std::sync::Arc;

/// The state of the party that is not asked.
#[derive(Clone, Copy)]
pub(crate) struct OtherParty {
    pub(crate) is_gone: bool,
    /// An earlier change has not been offered to it yet.
    pub(crate) is_outdated: bool,
}

/// The answer to an offer that was not forwarded.
pub(crate) struct RelayAnswer {
    pub(crate) sdp: Bytes,
    /// The other party needs an offer with the change.
    pub(crate) changes_session: bool,
}

impl Media {
    /// Whether forwarding an offer would give the other party the same SDP as forwarding its sender's last one.
    pub(crate) fn concerns_one_leg(&self, side: MediaSide, body: &Bytes) -> bool {
        if !self.is_no_news(side, body) {
            return false;
        }
        let (Some(before), Ok(now)) = (self.received(side), SessionDescription::from_bytes(body.clone())) else {
            return false;
        };
        if self.bypasses() {
            return lines_besides_origin(&before).eq(lines_besides_origin(&now));
        }
        let now = self.align_offer(side, &now).unwrap_or(now);
        let mut trial = self.clone();
        let Ok(forwarded_before) = trial.offer_to(side.other(), &before) else { return false };
        trial.offer_to(side.other(), &now).is_ok_and(|forwarded_now| forwarded_now == forwarded_before)
    }

    /// Answers the offer `body` of the party on `side`.
    ///
    /// # Errors
    /// Fails if the other party's last SDP does not answer it. Nothing changes then.
    pub(crate) fn answer_at_relay(
        &mut self,
        out: &mut VecDeque<Effect>,
        side: MediaSide,
        body: &Bytes,
        other: OtherParty,
    ) -> Result<RelayAnswer, SdpError> {
        if self.offer.as_ref().is_some_and(|pending| pending.from != side && !pending.answered) {
            return Err(SdpError::NoOffer);
        }
        let received = SessionDescription::from_bytes(compact(body))?;
        let offer = self.align_offer(side, &received).unwrap_or_else(|| received.clone());
        let has_streams = has_live_stream(&offer);
        let changes_session = has_streams && !self.concerns_one_leg(side, body);
        let is_assumed = changes_session || other.is_outdated || !has_streams;
        let answer = if !has_streams {
            // A stream with port 0 is answered with port 0 (RFC 3264 §8.2).
            offer.clone()
        } else if self.bypasses() {
            let answer = self.assume_answer(side, &offer, is_assumed)?;
            self.answer_for_bypass(side, answer, changes_session, other)?
        } else {
            self.assume_answer(side, &offer, is_assumed)?
        };
        let sdp = self.write_answer_in_layout(side, &offer, &answer, Some(&received))?;
        self.set_received(side, &offer, true);
        let mut effects = VecDeque::new();
        if is_assumed {
            self.update_media(&mut effects, side, (&offer, &answer));
        } else {
            self.move_to(&mut effects, self.ports.clone());
        }
        out.extend(effects.into_iter().filter(|effect| !effect.updates_side(side.other())));
        // The other party's answer to an offer that is under way must not bring back the previous address.
        if let Some(pending) = self.offer.as_mut().filter(|pending| pending.from == side) {
            pending.session = Arc::new(offer);
        }
        Ok(RelayAnswer { sdp, changes_session })
    }

    /// The answer that the other party would give. With `is_changed`, it ends a hold that it has only accepted.
    fn assume_answer(
        &self,
        side: MediaSide,
        offer: &SessionDescription,
        is_changed: bool,
    ) -> Result<SessionDescription, SdpError> {
        let before = self.received(side).ok_or(SdpError::NoOffer)?;
        let mut others = self.received(side.other()).ok_or(SdpError::NoOffer)?;
        let fits = |(offered, others): (MediaDescription<'_>, MediaDescription<'_>)| {
            offered.kind() == others.kind()
                && (others.is_rejected() || !offered.is_rejected())
                && (self.is_secured() || answers_keys(&offered, &others))
        };
        if offer.media_count() != others.media_count() || !offer.medias().zip(others.medias()).all(fits) {
            return Err(SdpError::NoOffer);
        }
        // This applies the codec lists and the SRTP policy.
        let forwarded = SessionDescription::from_bytes(self.clone().offer_to(side.other(), offer)?)?;
        let has_answered = self.offerer == side;
        if has_answered && is_changed {
            others = resumed(others);
        }
        if is_changed || !(has_answered || self.bypasses()) {
            // The first codec of the last answer is the one in use.
            others = with_common_formats(&others, &forwarded, if has_answered { &others } else { &before })?;
        }
        agreeing(self.with_music(side, offer).as_ref().unwrap_or(offer), others)
    }

    /// Checks an answer for a party that gets the other party's SDP unchanged. That party numbers its versions (RFC
    /// 3264 §8), so its SDP can change only once it has left.
    fn answer_for_bypass(
        &mut self,
        side: MediaSide,
        answer: SessionDescription,
        changes_session: bool,
        other: OtherParty,
    ) -> Result<SessionDescription, SdpError> {
        let is_same = self.legs[side.other().index()].remote.as_ref() == Some(answer.body());
        if is_same && (other.is_gone || !changes_session) {
            return Ok(answer);
        }
        if !other.is_gone {
            return Err(SdpError::NoOffer);
        }
        let answer = with_next_version(&answer).ok_or(SdpError::NoOffer)?;
        self.set_received(side.other(), &answer, true);
        self.offerer = side;
        Ok(answer)
    }

    /// Answers the `offer` of the party on `side` and the `other_offer` of the other party from each other. Returns
    /// the answers for legs A and B.
    ///
    /// # Errors
    /// Fails if they differ in their streams, or have no codec in common. Nothing changes then.
    pub(crate) fn answer_crossed_offers(
        &mut self,
        out: &mut VecDeque<Effect>,
        side: MediaSide,
        offer: &Bytes,
        other_offer: &Bytes,
    ) -> Result<[Bytes; 2], SdpError> {
        let other = side.other();
        let offer = SessionDescription::from_bytes(offer.clone())?;
        let others = SessionDescription::from_bytes(other_offer.clone())?;
        let has_same_streams = offer.medias().map(|it| it.kind()).eq(others.medias().map(|it| it.kind()));
        let former = self.legs[other.index()].remote.clone().ok_or(SdpError::NoOffer)?;
        if !has_same_streams || self.open_offer().is_some() {
            return Err(SdpError::NoOffer);
        }
        let mut next = self.clone();
        let replacement = next.answer_early_update(other, other_offer, former, Some(Arc::new(offer.clone())))?;
        let to_other = if next.bypasses() {
            let chosen = SessionDescription::from_bytes(replacement.clone())?;
            next.passing().pass(agreeing(&others, with_common_formats(&offer, &chosen, &chosen)?)?.body())
        } else {
            next.last(other).ok_or(SdpError::NoOffer)?
        };
        let to_side = next.answer(out, other, &replacement, true, true)?;
        *self = next;
        Ok(if side == MediaSide::A { [to_side, to_other] } else { [to_other, to_side] })
    }

    /// Closes the INVITE's offer, whose early answer a later exchange has superseded.
    pub(crate) fn close_answered_offer(&mut self) {
        self.take_offer();
    }

    /// Answers the offer `body` of a callee whose `early` answer the other party has not got, or cannot keep.
    /// `standing` is the other party's offer; `None` if the callee has had one of ours. [`Self::last`] is then our
    /// answer. Returns the SDP that replaces `early`.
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
                if !self.is_secured() && standing.medias().any(|stream| stream.cryptos().count() > 1) {
                    return Err(SdpError::NoKeys);
                }
                self.cross(side, &offer, standing)?
            }
            None => {
                let own = Arc::new(self.own_session()?);
                let replacement = self.without_callers_keys(|media| media.cross(side, &offer, own))?;
                self.take_offer();
                replacement
            }
        };
        self.legs[side.index()].remote = Some(replacement.clone());
        Ok(replacement)
    }

    /// Takes from `negotiated`, a copy of this media, only what it has sent to `side`.
    pub(crate) fn keep_sent(&mut self, side: MediaSide, negotiated: Self) {
        self.legs[side.index()].local = negotiated.legs[side.index()].local.clone();
        self.security = negotiated.security;
    }
}

fn lines_besides_origin(sdp: &SessionDescription) -> impl Iterator<Item = &[u8]> {
    sdp.body().split(|byte| *byte == b'\n').filter(|line| !line.starts_with(b"o="))
}

/// Whether `sdp` has a stream whose port is not 0.
pub(crate) fn has_live_stream(sdp: &SessionDescription) -> bool {
    sdp.medias().any(|stream| !stream.is_rejected())
}

/// `sdp` with only those audio formats that `offer` has, in the order of `preferred`.
fn with_common_formats(
    sdp: &SessionDescription,
    offer: &SessionDescription,
    preferred: &SessionDescription,
) -> Result<SessionDescription, SdpError> {
    let (Some((index, audio)), Some((_, offered))) = (sdp.live_audio(), offer.live_audio()) else {
        return Ok(sdp.clone());
    };
    let offered = Vec::from_iter(offered.payloads());
    let preferred = Vec::from_iter(preferred.live_audio().into_iter().flat_map(|(_, audio)| audio.payloads()));
    let mut payloads = Vec::from_iter(audio.payloads().filter(|payload| lists(&offered, payload)));
    payloads.sort_by_key(|payload| {
        let rank = preferred.iter().position(|it| same_format(it, payload));
        (payload.is_auxiliary(), rank.unwrap_or(usize::MAX))
    });
    if payloads.first().is_none_or(|payload| payload.is_auxiliary()) {
        return Err(SdpError::NoCommonCodec);
    }
    if audio.payloads().eq(payloads.iter().copied()) {
        return Ok(sdp.clone());
    }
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

/// `sdp` with the version in its `o=` line raised by one.
fn with_next_version(sdp: &SessionDescription) -> Option<SessionDescription> {
    let text = std::str::from_utf8(sdp.body()).ok()?;
    let (head, origin) = text.split_once("\no=")?;
    let mut fields = origin.splitn(4, ' ');
    let user = fields.next()?;
    let session = fields.next()?;
    let version = fields.next()?.parse::<u64>().ok()?.checked_add(1)?;
    let rest = fields.next()?;
    SessionDescription::from_bytes(format!("{head}\no={user} {session} {version} {rest}").into()).ok()
}
