//! The offer/answer state machine of one leg (RFC 3264, RFC 6337). It only counts a body's media and does not otherwise
//! inspect it.
//!
//! A late offer needs no special handling: an INVITE without a body leaves the state unchanged, the 200 carries the
//! offer, and the ACK the answer.

use super::align::media_count;
use super::{MAX_EARLY_ANSWERS_PER_OFFER, SdpError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// Which side has an offer pending.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum OfferState {
    /// No offer is open.
    #[default]
    Stable,
    /// We made an offer and wait for its answer.
    LocalOffer,
    /// The other side made an offer that we have to answer.
    RemoteOffer,
}

/// How an answer from the other side relates to earlier answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SdpAnswerRepetition {
    /// The first answer to this offer.
    New,
    /// The same answer again, as a 200 repeats that of a 183.
    Repeated,
    /// A different answer from the previous one, or one from another fork; the media must be updated.
    Changed,
}

/// An SDP answer that came before the final response, and the fork that sent it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct EarlyAnswer {
    tag: Box<str>,
    body: Bytes,
}

/// The offer/answer state of one leg. Bodies are shared, not copied. It is stored in the call's checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct OfferAnswer {
    state: OfferState,
    /// Our negotiated SDP.
    local: Option<Bytes>,
    /// The peer's negotiated SDP.
    remote: Option<Bytes>,
    /// The offer that is pending or may still get early answers.
    offer: Option<Bytes>,
    /// Answers of forks before the final response.
    early: SmallVec<[EarlyAnswer; 1]>,
}

impl OfferAnswer {
    /// Creates the state for a leg without an offer.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Which side has an offer pending.
    #[must_use]
    pub const fn state(&self) -> OfferState {
        self.state
    }

    /// Our active SDP, once negotiated.
    #[must_use]
    pub const fn local(&self) -> Option<&Bytes> {
        self.local.as_ref()
    }

    /// The peer's active SDP, once negotiated.
    #[must_use]
    pub const fn remote(&self) -> Option<&Bytes> {
        self.remote.as_ref()
    }

    /// The pending offer, from either side.
    #[must_use]
    pub fn open_offer(&self) -> Option<&Bytes> {
        self.offer.as_ref().filter(|_| self.state != OfferState::Stable)
    }

    /// The early answer of one fork.
    #[must_use]
    pub fn early(&self, tag: &str) -> Option<&Bytes> {
        self.early.iter().find(|early| &*early.tag == tag).map(|early| &early.body)
    }

    /// Records an offer of ours.
    ///
    /// # Errors
    /// [`SdpError::Glare`] if the other side's offer is open, [`SdpError::Unanswered`] if one of ours is.
    pub fn local_offer(&mut self, body: Bytes) -> Result<(), SdpError> {
        match self.state {
            OfferState::Stable => self.open(OfferState::LocalOffer, body),
            OfferState::LocalOffer => return Err(SdpError::Unanswered),
            OfferState::RemoteOffer => return Err(SdpError::Glare),
        }
        Ok(())
    }

    /// Records an offer from the other side.
    ///
    /// # Errors
    /// [`SdpError::Glare`] (491) if ours is open, [`SdpError::Unanswered`] (500 with Retry-After) if an earlier one of
    /// theirs is.
    pub fn remote_offer(&mut self, body: Bytes) -> Result<(), SdpError> {
        match self.state {
            OfferState::Stable => self.open(OfferState::RemoteOffer, body),
            OfferState::LocalOffer => return Err(SdpError::Glare),
            OfferState::RemoteOffer => return Err(SdpError::Unanswered),
        }
        Ok(())
    }

    /// Records our answer to the other side's offer, sent in a 2xx, an ACK or a reliable provisional response.
    ///
    /// # Errors
    /// [`SdpError::NoOffer`], or [`SdpError::MediaCount`] if the answer and the offer have different numbers of `m=`
    /// lines.
    pub fn local_answer(&mut self, body: Bytes) -> Result<(), SdpError> {
        let offer = self.offer_in(OfferState::RemoteOffer)?;
        same_count(&offer, &body)?;
        self.settle(body, offer);
        self.offer = None;
        self.early.clear();
        Ok(())
    }

    /// Handles the final answer to our offer from the fork with this To tag: in a 2xx, an ACK, or a 2xx to PRACK or
    /// UPDATE. Another fork may answer after one has answered reliably; the last answer wins.
    ///
    /// # Errors
    /// [`SdpError::NoOffer`], or [`SdpError::MediaCount`].
    pub fn remote_answer(&mut self, tag: &str, body: Bytes) -> Result<SdpAnswerRepetition, SdpError> {
        let answered = self.note(tag, &body)?;
        self.finish(body);
        Ok(answered)
    }

    /// Handles an answer in a provisional response from the fork with this To tag. An unreliable one previews the
    /// answer in the 2xx. A `reliable` one (RFC 3262 §5) completes the exchange, so that UPDATE may follow, although
    /// other forks may still answer.
    ///
    /// # Errors
    /// [`SdpError::NoOffer`], [`SdpError::MediaCount`], or [`SdpError::TooManyForks`].
    pub fn early_answer(&mut self, tag: &str, body: Bytes, reliable: bool) -> Result<SdpAnswerRepetition, SdpError> {
        let answered = self.note(tag, &body)?;
        let Some(offer) = self.offer.clone() else { return Ok(answered) };
        if !self.early.iter().any(|early| &*early.tag == tag) && self.early.len() == MAX_EARLY_ANSWERS_PER_OFFER {
            return Err(SdpError::TooManyForks);
        }
        self.early.retain(|early| &*early.tag != tag);
        self.early.push(EarlyAnswer { tag: tag.into(), body: body.clone() });
        if reliable {
            self.settle(offer, body);
        }
        Ok(answered)
    }

    /// Handles a 2xx without a body to the request that carried our offer: the early answer of the fork with this To
    /// tag becomes final. Does nothing if we have no offer pending.
    ///
    /// # Errors
    /// [`SdpError::NoOffer`] if this fork never answered our offer, so the call has no media.
    pub fn confirm(&mut self, tag: &str) -> Result<(), SdpError> {
        match self.early(tag).cloned() {
            Some(body) => self.finish(body),
            // The offer may still be stored after another fork answered it reliably. That answer does not apply to this
            // fork.
            None if self.offer.is_some() && self.state != OfferState::RemoteOffer => return Err(SdpError::NoOffer),
            None => {}
        }
        Ok(())
    }

    /// The pending offer was rejected or its request failed; the previously negotiated SDP stays active (RFC 6337
    /// §3.4).
    pub fn reject(&mut self) {
        self.state = OfferState::Stable;
        self.offer = None;
        self.early.clear();
    }

    /// Whether an offer/answer exchange has completed, so that both sides have a negotiated SDP.
    #[must_use]
    pub const fn is_agreed(&self) -> bool {
        self.local.is_some() && self.remote.is_some()
    }

    fn open(&mut self, state: OfferState, body: Bytes) {
        self.state = state;
        self.offer = Some(body);
        self.early.clear();
    }

    fn offer_in(&self, state: OfferState) -> Result<Bytes, SdpError> {
        self.offer.clone().filter(|_| self.state == state).ok_or(SdpError::NoOffer)
    }

    /// Validates an answer to our offer and compares it with earlier ones.
    fn note(&self, tag: &str, body: &Bytes) -> Result<SdpAnswerRepetition, SdpError> {
        if self.state == OfferState::Stable && self.offer.is_none() {
            // A 2xx that repeats the answer after the exchange ended is a retransmission, not an error.
            let repeated = self.remote.as_ref() == Some(body);
            return if repeated { Ok(SdpAnswerRepetition::Repeated) } else { Err(SdpError::NoOffer) };
        }
        let offer = self.offer.as_ref().filter(|_| self.state != OfferState::RemoteOffer).ok_or(SdpError::NoOffer)?;
        same_count(offer, body)?;
        Ok(match self.early(tag) {
            Some(early) if early == body => SdpAnswerRepetition::Repeated,
            Some(_) => SdpAnswerRepetition::Changed,
            None if self.early.is_empty() => SdpAnswerRepetition::New,
            None => SdpAnswerRepetition::Changed,
        })
    }

    /// Completes the exchange after the final answer to our offer.
    fn finish(&mut self, answer: Bytes) {
        if let Some(offer) = self.offer.take() {
            self.settle(offer, answer);
        }
        self.early.clear();
    }

    fn settle(&mut self, local: Bytes, remote: Bytes) {
        self.state = OfferState::Stable;
        self.local = Some(local);
        self.remote = Some(remote);
    }
}

/// Checks that offer and answer have the same number of `m=` lines.
fn same_count(offer: &[u8], answer: &[u8]) -> Result<(), SdpError> {
    let count = |body| u16::try_from(media_count(body)).unwrap_or(u16::MAX);
    let (offer, answer) = (count(offer), count(answer));
    if offer == answer { Ok(()) } else { Err(SdpError::MediaCount { offer, answer }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(name: &str, media: usize) -> Bytes {
        format!("v=0\r\ns={name}\r\n{}", "m=audio 4000 RTP/AVP 0\r\n".repeat(media)).into()
    }

    #[test]
    fn an_offer_and_its_answer_are_agreed() {
        let mut leg = OfferAnswer::new();
        leg.remote_offer(body("o", 1)).unwrap();
        assert_eq!((leg.state(), leg.is_agreed()), (OfferState::RemoteOffer, false));
        leg.local_answer(body("a", 1)).unwrap();
        assert_eq!(
            (leg.state(), leg.local(), leg.remote()),
            (OfferState::Stable, Some(&body("a", 1)), Some(&body("o", 1)))
        );
        assert_eq!(leg.open_offer(), None);
    }

    #[test]
    fn glare_is_distinguished_from_a_second_offer() {
        let mut leg = OfferAnswer::new();
        leg.local_offer(body("o", 1)).unwrap();
        assert_eq!(leg.remote_offer(body("x", 1)).map_err(|error| error.status()), Err(491));
        assert_eq!(leg.local_offer(body("x", 1)), Err(SdpError::Unanswered));
        let mut leg = OfferAnswer::new();
        leg.remote_offer(body("o", 1)).unwrap();
        assert_eq!(leg.remote_offer(body("x", 1)).map_err(|error| error.status()), Err(500));
        assert_eq!(leg.local_offer(body("x", 1)), Err(SdpError::Glare));
    }

    #[test]
    fn an_answer_needs_an_offer_and_as_many_media() {
        let mut leg = OfferAnswer::new();
        assert_eq!(leg.local_answer(body("a", 1)), Err(SdpError::NoOffer));
        assert_eq!(leg.remote_answer("t", body("a", 1)), Err(SdpError::NoOffer));
        leg.local_offer(body("o", 2)).unwrap();
        assert_eq!(leg.local_answer(body("a", 2)), Err(SdpError::NoOffer));
        assert_eq!(leg.remote_answer("t", body("a", 1)), Err(SdpError::MediaCount { offer: 2, answer: 1 }));
        assert_eq!(leg.state(), OfferState::LocalOffer);
        assert_eq!(leg.remote_answer("t", body("a", 2)), Ok(SdpAnswerRepetition::New));
    }

    #[test]
    fn a_refused_offer_leaves_what_was_agreed() {
        let mut leg = OfferAnswer::new();
        leg.local_offer(body("o", 1)).unwrap();
        leg.remote_answer("t", body("a", 1)).unwrap();
        leg.local_offer(body("hold", 1)).unwrap();
        assert_eq!(leg.open_offer(), Some(&body("hold", 1)));
        leg.reject();
        assert_eq!(
            (leg.state(), leg.local(), leg.remote()),
            (OfferState::Stable, Some(&body("o", 1)), Some(&body("a", 1)))
        );
        leg.remote_offer(body("again", 1)).unwrap();
    }

    #[test]
    fn a_late_offer_is_answered_in_the_ack() {
        let mut leg = OfferAnswer::new();
        assert_eq!(leg.confirm("t"), Ok(()));
        leg.remote_offer(body("offer in 200", 1)).unwrap();
        leg.local_answer(body("answer in ACK", 1)).unwrap();
        assert!(leg.is_agreed());
    }

    #[test]
    fn a_preview_leaves_the_offer_open_and_the_2xx_decides() {
        let mut leg = OfferAnswer::new();
        leg.local_offer(body("o", 1)).unwrap();
        assert_eq!(leg.early_answer("one", body("1", 1), false), Ok(SdpAnswerRepetition::New));
        assert_eq!(leg.early_answer("one", body("1", 1), false), Ok(SdpAnswerRepetition::Repeated));
        assert_eq!(leg.early_answer("two", body("2", 1), false), Ok(SdpAnswerRepetition::Changed));
        assert_eq!((leg.state(), leg.remote()), (OfferState::LocalOffer, None));
        assert_eq!(leg.remote_answer("one", body("1", 1)), Ok(SdpAnswerRepetition::Repeated));
        assert_eq!((leg.state(), leg.remote(), leg.early("two")), (OfferState::Stable, Some(&body("1", 1)), None));
    }

    #[test]
    fn a_2xx_without_a_body_takes_the_early_answer_of_its_fork() {
        let mut leg = OfferAnswer::new();
        leg.local_offer(body("o", 1)).unwrap();
        leg.early_answer("one", body("1", 1), true).unwrap();
        assert_eq!((leg.state(), leg.remote()), (OfferState::Stable, Some(&body("1", 1))));
        leg.early_answer("two", body("2", 1), true).unwrap();
        assert_eq!(leg.confirm("three"), Err(SdpError::NoOffer));
        leg.confirm("two").unwrap();
        assert_eq!((leg.local(), leg.remote()), (Some(&body("o", 1)), Some(&body("2", 1))));
        assert_eq!(leg.remote_answer("two", body("2", 1)), Ok(SdpAnswerRepetition::Repeated));
        assert_eq!(leg.remote_answer("two", body("9", 1)), Err(SdpError::NoOffer));
    }

    #[test]
    fn an_update_may_follow_a_reliable_early_answer() {
        let mut leg = OfferAnswer::new();
        leg.local_offer(body("o", 1)).unwrap();
        leg.early_answer("one", body("1", 1), true).unwrap();
        leg.remote_offer(body("update", 1)).unwrap();
        leg.local_answer(body("answer", 1)).unwrap();
        leg.confirm("one").unwrap();
        assert_eq!((leg.local(), leg.remote()), (Some(&body("answer", 1)), Some(&body("update", 1))));
    }

    #[test]
    fn forks_are_limited() {
        let mut leg = OfferAnswer::new();
        leg.local_offer(body("o", 1)).unwrap();
        for fork in 0..MAX_EARLY_ANSWERS_PER_OFFER {
            leg.early_answer(&fork.to_string(), body("a", 1), false).unwrap();
        }
        assert_eq!(leg.early_answer("one more", body("a", 1), false), Err(SdpError::TooManyForks));
        assert_eq!(leg.early_answer("0", body("b", 1), false), Ok(SdpAnswerRepetition::Changed));
    }
}
