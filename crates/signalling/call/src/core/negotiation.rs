//! The offer/answer state of one leg (RFC 3264 §4, RFC 3261 §14, RFC 3311 §5, RFC 6337 §4).
//!
//! A dialog has one exchange at a time. An exchange begins with an INVITE, or with an UPDATE or PRACK that has an
//! offer, and is identified by that request's transaction. The state knows nothing of the call's other leg, so it
//! rejects a request only for a reason that its sender can see.

use primitives::clock::Instant;

/// The exchange in progress on a leg.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Negotiation {
    /// Either side may begin an exchange.
    #[default]
    Idle,
    /// The party's request awaits our answer or, if it is an INVITE without SDP, our offer.
    PartyRequest { transaction: u32 },
    /// Our request awaits the party's response. An INVITE lasts until our ACK, which may carry the answer.
    OwnRequest { transaction: u32 },
    /// The offer of the initial INVITE was answered only in an unreliable response (RFC 6337 §3.1.1). We must not
    /// offer. A party that does has evidently accepted that answer.
    Previewed { transaction: u32 },
    /// Our offer was in a response, and the party's ACK or PRACK brings the answer.
    AwaitingAnswer,
    /// The party has rejected our request with 491, or with 500 and Retry-After. Until this time only the party may
    /// begin an exchange (RFC 3261 §14.1).
    BackingOff { until: Instant },
}

/// What happens on a leg.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NegotiationEvent {
    /// The party's request was admitted.
    RequestReceived {
        transaction: u32,
    },
    RequestSent {
        transaction: u32,
    },
    /// An unreliable provisional response, in either direction, has the answer.
    AnswerPreviewed {
        transaction: u32,
    },
    /// Our 2xx or reliable provisional response to an INVITE without SDP has an offer.
    OfferSentInResponse,
    /// The party's ACK, or its PRACK with SDP, has arrived.
    AnswerReceived,
    /// The request was answered reliably, was rejected or has timed out.
    Finished {
        transaction: u32,
    },
    BackOffBegun {
        until: Instant,
    },
    TimePassed {
        now: Instant,
    },
}

/// The treatment of a party's request that would begin an exchange.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Accept,
    /// The request has overtaken the ACK or PRACK with the party's answer, and waits for that (RFC 5407 §3.1.5).
    AwaitAnswer,
    /// 491: the request has crossed ours (RFC 3261 §14.2, RFC 3311 §5.2).
    RejectAsGlare,
    /// 500 with Retry-After: the party's own earlier request is unanswered (RFC 3261 §14.2, RFC 3311 §5.2).
    RejectAsOverlap,
}

impl Negotiation {
    /// Decides on the party's request in `transaction`. One that was admitted earlier stays admitted.
    pub(crate) const fn admit_request(self, transaction: u32) -> Admission {
        match self {
            Self::Idle | Self::Previewed { .. } | Self::BackingOff { .. } => Admission::Accept,
            Self::PartyRequest { transaction: open } if open == transaction => Admission::Accept,
            Self::PartyRequest { .. } => Admission::RejectAsOverlap,
            Self::OwnRequest { .. } => Admission::RejectAsGlare,
            Self::AwaitingAnswer => Admission::AwaitAnswer,
        }
    }

    /// Whether we may begin an exchange.
    pub(crate) const fn is_idle(self) -> bool {
        matches!(self, Self::Idle)
    }

    /// The transaction of the exchange in progress.
    pub(crate) const fn active_transaction(self) -> Option<u32> {
        match self {
            Self::PartyRequest { transaction } | Self::OwnRequest { transaction } | Self::Previewed { transaction } => {
                Some(transaction)
            }
            Self::Idle | Self::AwaitingAnswer | Self::BackingOff { .. } => None,
        }
    }

    /// When the state needs a [`NegotiationEvent::TimePassed`].
    pub(crate) const fn poll_timeout(self) -> Option<Instant> {
        if let Self::BackingOff { until } = self { Some(until) } else { None }
    }

    /// Applies an event. One that concerns another transaction, such as a rejected request, changes nothing.
    pub(crate) fn apply_event(&mut self, event: NegotiationEvent) {
        use NegotiationEvent as Event;
        let open = self.active_transaction();
        *self = match (*self, event) {
            (_, Event::RequestReceived { transaction }) => Self::PartyRequest { transaction },
            (_, Event::RequestSent { transaction }) => Self::OwnRequest { transaction },
            (_, Event::AnswerPreviewed { transaction }) if open == Some(transaction) => Self::Previewed { transaction },
            (_, Event::Finished { transaction }) if open == Some(transaction) => Self::Idle,
            (Self::Idle | Self::PartyRequest { .. }, Event::OfferSentInResponse) => Self::AwaitingAnswer,
            (Self::AwaitingAnswer, Event::AnswerReceived) => Self::Idle,
            (Self::Idle, Event::BackOffBegun { until }) => Self::BackingOff { until },
            (Self::BackingOff { until }, Event::TimePassed { now }) if now >= until => Self::Idle,
            (unchanged, _) => unchanged,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::Admission::{Accept, AwaitAnswer, RejectAsGlare, RejectAsOverlap};
    use super::NegotiationEvent::{
        AnswerPreviewed, AnswerReceived, BackOffBegun, Finished, OfferSentInResponse, RequestReceived, RequestSent,
        TimePassed,
    };
    use super::*;

    const RECEIVED: NegotiationEvent = RequestReceived { transaction: 1 };
    const SENT: NegotiationEvent = RequestSent { transaction: 1 };
    const FINISHED: NegotiationEvent = Finished { transaction: 1 };
    const OTHER_FINISHED: NegotiationEvent = Finished { transaction: 2 };

    /// The treatment of a new request of the party after these events, and whether we may offer.
    fn after(events: &[NegotiationEvent]) -> (Admission, bool) {
        let mut negotiation = Negotiation::default();
        for event in events {
            negotiation.apply_event(*event);
        }
        (negotiation.admit_request(9), negotiation.is_idle())
    }

    #[test]
    fn request_is_rejected_only_during_an_exchange() {
        assert_eq!(after(&[]), (Accept, true));
        assert_eq!(after(&[RECEIVED]), (RejectAsOverlap, false));
        assert_eq!(after(&[SENT]), (RejectAsGlare, false));
        assert_eq!(after(&[RECEIVED, FINISHED]), (Accept, true));
        assert_eq!(after(&[SENT, FINISHED]), (Accept, true));
    }

    #[test]
    fn rejection_of_another_request_leaves_the_exchange_open() {
        assert_eq!(after(&[RECEIVED, OTHER_FINISHED]), (RejectAsOverlap, false));
        assert_eq!(after(&[SENT, OTHER_FINISHED, AnswerReceived]), (RejectAsGlare, false));
    }

    #[test]
    fn waiting_request_stays_admitted() {
        assert_eq!(Negotiation::PartyRequest { transaction: 1 }.admit_request(1), Accept);
    }

    #[test]
    fn offer_in_a_response_is_open_until_its_answer() {
        assert_eq!(after(&[RECEIVED, OfferSentInResponse, FINISHED]), (AwaitAnswer, false));
        assert_eq!(after(&[RECEIVED, OfferSentInResponse, FINISHED, AnswerReceived]), (Accept, true));
    }

    #[test]
    fn unreliable_answer_allows_only_the_party_to_offer() {
        let previewed = AnswerPreviewed { transaction: 1 };
        assert_eq!(after(&[SENT, previewed]), (Accept, false));
        assert_eq!(after(&[SENT, previewed, FINISHED]), (Accept, true));
        assert_eq!(after(&[SENT, FINISHED, previewed]), (Accept, true));
    }

    #[test]
    fn back_off_ends_with_its_time_or_with_the_partys_exchange() {
        let until = Instant::from_micros(5);
        let begun = BackOffBegun { until };
        assert_eq!(after(&[begun, TimePassed { now: Instant::from_micros(4) }]), (Accept, false));
        assert_eq!(after(&[begun, TimePassed { now: until }]), (Accept, true));
        assert_eq!(after(&[begun, RECEIVED, FINISHED]), (Accept, true));
    }
}
