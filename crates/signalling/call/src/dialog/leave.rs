//! Detaches a party from a call that continues with another party in its place.

use crate::context::Env;
use crate::core::Core;
use crate::core::leg::Leg;
use crate::core::transactions::Purpose;
use crate::dialog::ack;
use crate::effect::{Effect, MediaSide, Point};
use crate::media::Recording;
use sip::Method;
use smallvec::SmallVec;

impl Core {
    /// Rejects and cancels the requests pending between the parties, because one of them is being replaced.
    pub(crate) fn drop_pending(&mut self, env: &Env<'_>) {
        let status = |method| if matches!(method, Method::Invite | Method::Update) { 491 } else { 480 };
        self.refuse_each(env, |_, server| server.request.as_ref()?.to_tag().map(|_| status(server.method)));
        self.cancel_reinvites(env);
        if self.reinvite.is_none() {
            self.media.close_offer();
        }
    }

    /// Detaches the transactions of a leg that ended while the call continues, so that they cannot affect its
    /// replacement.
    pub(crate) fn forget_leg(&mut self, env: &Env<'_>, side: MediaSide) {
        for client in &mut self.tx.clients {
            if client.side == side && client.purpose.is_within() {
                client.purpose = Purpose::FireAndForget;
            }
        }
        // The other leg's 2xx needs an ACK, although the SDP answer for it will not arrive.
        let dropped = self.tx.answers.iter().filter(|answer| answer.side == side && !answer.machine.is_over());
        let late: SmallVec<[u32; 1]> = dropped.filter_map(|answer| answer.late).collect();
        self.tx.answers.retain(|answer| answer.side != side);
        for client in late {
            ack::acknowledge(self, env, client, 0, b"");
        }
    }

    /// Puts a new party's `leg` on `side`, and returns the leg that it replaces. Every way of joining an answered call
    /// ends here. `recording` is one that the call's media does not have yet.
    pub(crate) fn join(&mut self, env: &Env<'_>, side: MediaSide, leg: Leg, recording: Option<Recording>) -> Leg {
        let old = std::mem::replace(self.paths[0].leg_mut(side), leg);
        self.media.admit(&mut self.out, side, recording);
        self.forget_leg(env, side);
        self.give_back(&old);
        // Checkpoint, so that after a takeover the parties match the CDR rows.
        self.out.push_back(Effect::Checkpoint(Point::C4));
        old
    }

    /// Releases a leg's channel.
    pub(crate) fn give_back(&mut self, leg: &Leg) {
        // A party that joined through Replaces holds no channel, so nothing is released for it.
        if leg.attempt == 0 {
            self.resources.leave(&mut self.out);
        } else {
            self.resources.release_egress(&mut self.out, leg.attempt);
        }
    }

    /// Marks a party that is about to be replaced as gone.
    pub(crate) fn depart(&mut self, env: &Env<'_>, side: MediaSide) {
        self.forget_leg(env, side);
        let party = self.party(side);
        let leg = self.paths[0].leg_mut(side);
        (leg.gone, leg.guest) = (true, party.map(Box::new));
        leg.timer = None;
        let leg = leg.clone();
        self.give_back(&leg);
        self.media.make_way(side);
        self.out.push_back(Effect::Checkpoint(Point::C4));
    }
}
