//! The legs' offer/answer state in a checkpoint.
//!
//! A party whose request stays unanswered rejects every re-INVITE, and one whose 2xx gets no ACK hangs up. A restored
//! call therefore answers the first and acknowledges the second.

use super::reinvite::MissedAck;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::exchanges::Obstacle;
use crate::core::negotiation::{Negotiation, NegotiationEvent};
use crate::core::reroute::response_flow_after_takeover;
use crate::effect::{MediaSide, SIDES};
use crate::stored::StoredExchange;
use bytes::Bytes;
use sip::{Flow, Message, status};
use std::sync::Arc;

impl StoredExchange {
    /// The state of the legs of an answered call; empty while they are idle.
    pub(super) fn of_call(core: &CommonState) -> Vec<Self> {
        if core.setup.invite.is_some() {
            return Vec::new();
        }
        SIDES.into_iter().filter_map(|side| Self::of_leg(core, side)).collect()
    }

    fn of_leg(core: &CommonState, side: MediaSide) -> Option<Self> {
        let leg = core.leg(side)?;
        if leg.has_hung_up || (leg.negotiation.is_idle() && !leg.is_outdated) {
            return None;
        }
        let mut stored = Self { is_leg_b: side == MediaSide::B, is_outdated: leg.is_outdated, ..Self::default() };
        match leg.negotiation {
            Negotiation::PartyRequest { transaction } => {
                let server = core.transactions.servers.iter().find(|server| server.id == transaction)?;
                stored.request = server.request.as_ref()?.bytes().to_vec();
                stored.flow = postcard::to_allocvec(&server.to).ok()?;
            }
            Negotiation::OwnRequest { transaction } => {
                let client = core
                    .transactions
                    .clients
                    .iter()
                    .find(|it| it.id == transaction && it.purpose.is_in_answered_dialog());
                if let Some(invite) = client.and_then(|client| client.request.as_ref()) {
                    stored.own_invite = invite.number();
                    stored.asks_for_offer = invite.message().is_some_and(|invite| !invite.has_sdp());
                }
            }
            // The takeover re-INVITE supersedes an offer in our 2xx, and has its own back-off.
            Negotiation::Idle
            | Negotiation::Previewed { .. }
            | Negotiation::AwaitingAnswer
            | Negotiation::BackingOff { .. } => {}
        }
        (stored.is_outdated || stored.own_invite != 0 || !stored.request.is_empty()).then_some(stored)
    }

    pub(super) const fn side(&self) -> MediaSide {
        if self.is_leg_b { MediaSide::B } else { MediaSide::A }
    }

    /// The CSeq number of our unfinished INVITE, and the body of its ACK.
    pub(super) fn owed_ack(&self, core: &CommonState) -> Option<MissedAck> {
        let answer = if self.asks_for_offer { core.media.last_sent_sdp(self.side()) } else { None };
        if self.own_invite == 0 {
            return None;
        }
        Some(MissedAck { invite_cseq: self.own_invite, body: answer.unwrap_or_default() })
    }

    /// Lets the party's request wait again. `is_elsewhere` means that another node has received it.
    pub(super) fn resume_request(
        &self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        is_elsewhere: bool,
    ) -> Option<()> {
        let request = Message::parse(Bytes::from(self.request.clone())).ok()?;
        let heard: Flow = postcard::from_bytes(&self.flow).ok()?;
        let flow = if is_elsewhere { response_flow_after_takeover(context, heard, &request) } else { heard };
        let has_offer = request.has_sdp();
        let server =
            core.create_server_transaction(context, self.side(), &flow, &Arc::new(request.from_source(heard.remote)));
        if !has_offer || flow.is_between_calls() {
            // A 2xx might never get the ACK that it needs: the request may have been answered since the checkpoint, or
            // the linked call has lost it too. Its sender repeats it after the re-INVITE that is due on its leg.
            core.respond_with_status(context, server, status::REQUEST_PENDING);
            return Some(());
        }
        core.advance_negotiation(0, self.side(), NegotiationEvent::RequestReceived { transaction: server });
        core.defer_request(context, server, Obstacle::OtherLegBusy);
        Some(())
    }
}
