//! The SDP of a leg whose preconditions (RFC 3312) end at this node.

use crate::effect::{MediaSide, SIDES};
use crate::media::Media;
use schema::Preconditions;
use sip::sdp::SessionDescription;
use sip::sdp::preconditions::{PreconditionStatus, are_in, replaced};

impl Media {
    /// Whether we negotiate preconditions with the party on `side` ourselves.
    pub(crate) fn has_local_preconditions(&self, side: MediaSide) -> bool {
        self.preconditions.is_some_and(|legs| legs[side.index()] == Preconditions::Local)
    }

    /// `sdp` with the preconditions for the party on `to`, whose `offer` it may answer; `None` if it needs no change.
    pub(super) fn with_preconditions(
        &self,
        to: MediaSide,
        sdp: &SessionDescription,
        offer: Option<&SessionDescription>,
    ) -> Option<SessionDescription> {
        if self.bypasses_relay() {
            return None;
        }
        if self.preconditions?[to.index()] == Preconditions::Off {
            return replaced(sdp, PreconditionStatus::Omitted);
        }
        let received = self.last_received_description(to);
        let status = offer.map(PreconditionStatus::Answer).or_else(|| received.as_ref().map(PreconditionStatus::Offer));
        replaced(sdp, status.unwrap_or(PreconditionStatus::FirstOffer))
    }

    /// Continues with a party the preconditions that it uses, without the other party.
    pub(crate) fn precondition_mode_from_last_sdp(&self, side: MediaSide) -> Preconditions {
        let is_used = self.legs[side.index()].remote.as_deref().is_some_and(are_in);
        if is_used { Preconditions::Local } else { Preconditions::Off }
    }

    /// Recognises after a takeover that a party's preconditions were kept from the other party.
    pub(crate) fn restore_preconditions(&mut self) {
        let legs = SIDES.map(|side| self.precondition_mode_from_last_sdp(side));
        let was_sent = |side: MediaSide| self.legs[side.index()].local.last().is_none_or(|sent| are_in(sent));
        let is_kept =
            SIDES.into_iter().any(|side| legs[side.index()] == Preconditions::Local && !was_sent(side.other()));
        self.preconditions = is_kept.then_some(legs);
    }
}
