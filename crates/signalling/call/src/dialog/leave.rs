//! Detaches a party from a call that continues with another party in its place.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::exchanges::Obstacle;
use crate::core::negotiation::Negotiation;
use crate::core::transactions::RequestPurpose;
use crate::dialog::ack;
use crate::effect::{CheckpointKind, Effect, MediaSide};
use sip::{Method, status};
use smallvec::SmallVec;

impl CommonState {
    /// Ends the requests that are pending between the parties, because the one on `side` is being replaced. An offer or
    /// REFER of the remaining party waits for the new one.
    pub(crate) fn drop_pending_requests(&mut self, context: &NodeContextWithTime<'_>, side: MediaSide) {
        if let Some(Negotiation::PartyRequest { transaction }) = self.leg(side.other()).map(|leg| leg.negotiation) {
            self.defer_request(context, transaction, Obstacle::OtherLegBusy);
        }
        self.reject_pending_requests(context, |core, server| {
            server.request.as_ref()?.to_tag()?;
            let is_waiting = core.waiting_request(server.id).is_some_and(|waiting| waiting.obstacle.is_some());
            if server.side != side && is_waiting {
                return None;
            }
            Some(if matches!(server.method, Method::Invite | Method::Update) {
                status::REQUEST_TERMINATED
            } else {
                status::TEMPORARILY_UNAVAILABLE
            })
        });
        self.cancel_reinvites(context);
    }

    /// Detaches the transactions of a leg that ended while the call continues, so that they cannot affect its
    /// replacement, and releases its channel.
    pub(crate) fn release_departed_leg(&mut self, context: &NodeContextWithTime<'_>, side: MediaSide) {
        for client in &mut self.transactions.clients {
            if client.side == side && client.purpose.is_in_answered_dialog() {
                client.purpose = RequestPurpose::FireAndForget;
            }
        }
        // The other leg's 2xx needs an ACK, although the SDP answer for it will not arrive.
        let dropped =
            self.transactions.answers.iter().filter(|answer| answer.side == side && !answer.machine.is_over());
        let late: SmallVec<[u32; 1]> = dropped.filter_map(|answer| answer.late_offer_transaction).collect();
        self.transactions.answers.retain(|answer| answer.side != side);
        for client in late {
            ack::acknowledge_2xx(self, context, client, 0, b"");
        }
        // A party that joined through Replaces holds no channel, so nothing is released for it.
        match self.leg_pairs[0].leg(side).attempt {
            0 => self.resources.release_ingress_channel(&mut self.effects),
            attempt => self.resources.release_egress_channel(&mut self.effects, attempt),
        }
    }

    /// Whether the party on `side` is about to be replaced, so that the call outlasts its BYE.
    pub(crate) fn is_party_being_replaced(&self, side: MediaSide) -> bool {
        self.change.transfer.as_ref().is_some_and(|it| it.replaced_side == side)
            || self.change.replacement.as_ref().is_some_and(|it| it.side == side)
    }

    /// Marks a party that is about to be replaced as gone.
    pub(crate) fn mark_party_departed(&mut self, context: &NodeContextWithTime<'_>, side: MediaSide) {
        if let Some(transfer) = &mut self.change.transfer {
            transfer.early_sdp = None;
        }
        // The re-INVITE for a forwarded Replaces goes on.
        if self.change.replacement.as_ref().is_none_or(|pending| pending.former_media.is_none()) {
            self.drop_pending_requests(context, side);
            self.change.reinvite.take_if(|reinvite| reinvite.side == side);
            if self.change.reinvite.is_none_or(|reinvite| reinvite.at.is_some()) {
                self.media.close_offer();
            }
        }
        let party = self.party_on_side(side);
        self.release_departed_leg(context, side);
        let leg = self.leg_pairs[0].leg_mut(side);
        leg.has_hung_up = true;
        leg.joined_party = party.map(Box::new);
        leg.timer = None;
        self.media.allow_early_media_of_new_party(side);
        self.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
}
