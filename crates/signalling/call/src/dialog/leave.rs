//! Detaches a party from a call that continues with another party in its place.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::exchanges::Obstacle;
use crate::core::negotiation::Negotiation;
use crate::core::transactions::RequestPurpose;
use crate::dialog::ack;
use crate::effect::{CheckpointKind, Effect, MediaSide};
use sip::Method;
use smallvec::SmallVec;

impl CommonState {
    /// Ends the requests that are pending between the parties, because the one on `side` is being replaced. An offer or
    /// REFER of the remaining party waits for the new one.
    pub(crate) fn drop_pending(&mut self, env: &NodeContextWithTime<'_>, side: MediaSide) {
        if let Some(Negotiation::PartyRequest { transaction }) = self.leg(side.other()).map(|leg| leg.negotiation) {
            self.defer_request(env, transaction, Obstacle::OtherLegBusy);
        }
        self.refuse_each(env, |core, server| {
            server.request.as_ref()?.to_tag()?;
            let is_waiting = core.waiting_request(server.id).is_some_and(|waiting| waiting.obstacle.is_some());
            if server.side != side && is_waiting {
                return None;
            }
            Some(if matches!(server.method, Method::Invite | Method::Update) { 487 } else { 480 })
        });
        self.cancel_reinvites(env);
    }

    /// Detaches the transactions of a leg that ended while the call continues, so that they cannot affect its
    /// replacement, and releases its channel.
    pub(crate) fn forget_leg(&mut self, env: &NodeContextWithTime<'_>, side: MediaSide) {
        for client in &mut self.tx.clients {
            if client.side == side && client.purpose.is_within() {
                client.purpose = RequestPurpose::FireAndForget;
            }
        }
        // The other leg's 2xx needs an ACK, although the SDP answer for it will not arrive.
        let dropped = self.tx.answers.iter().filter(|answer| answer.side == side && !answer.machine.is_over());
        let late: SmallVec<[u32; 1]> = dropped.filter_map(|answer| answer.late).collect();
        self.tx.answers.retain(|answer| answer.side != side);
        for client in late {
            ack::acknowledge(self, env, client, 0, b"");
        }
        // A party that joined through Replaces holds no channel, so nothing is released for it.
        match self.paths[0].leg(side).attempt {
            0 => self.resources.leave(&mut self.out),
            attempt => self.resources.release_egress(&mut self.out, attempt),
        }
    }

    /// Whether the party on `side` is about to be replaced, so that the call outlasts its BYE.
    pub(crate) fn is_leaving(&self, side: MediaSide) -> bool {
        self.change.transfer.as_ref().is_some_and(|it| it.by == side)
            || self.change.replacement.as_ref().is_some_and(|it| it.side == side)
    }

    /// Marks a party that is about to be replaced as gone.
    pub(crate) fn depart(&mut self, env: &NodeContextWithTime<'_>, side: MediaSide) {
        if let Some(transfer) = &mut self.change.transfer {
            transfer.early = None;
        }
        // The re-INVITE for a forwarded Replaces goes on.
        if self.change.replacement.as_ref().is_none_or(|pending| pending.former.is_none()) {
            self.drop_pending(env, side);
            self.change.reinvite.take_if(|reinvite| reinvite.side == side);
            if self.change.reinvite.is_none_or(|reinvite| reinvite.at.is_some()) {
                self.media.close_offer();
            }
        }
        let party = self.party(side);
        self.forget_leg(env, side);
        let leg = self.paths[0].leg_mut(side);
        (leg.gone, leg.guest) = (true, party.map(Box::new));
        leg.timer = None;
        self.media.make_way(side);
        self.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
}
