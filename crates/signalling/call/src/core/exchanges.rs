//! Connects each leg's [offer/answer state](super::negotiation) with the call's transactions, and keeps the requests
//! that wait.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::event::IncomingRequest;
use crate::core::leg::Leg;
use crate::core::negotiation::NegotiationEvent;
use crate::effect::MediaSide;
use primitives::clock::Instant;
use std::time::Duration;

/// The longest wait of a request for the other leg. It covers a back-off after 491 and the repeated exchange.
const MAX_OFFER_WAIT: Duration = Duration::from_secs(8);

/// The most requests that wait in one call.
const MAX_WAITING_REQUESTS: usize = 8;

/// The longest Retry-After that delays a re-INVITE.
const MAX_OFFER_RETRY_AFTER: Duration = Duration::from_secs(10);

/// Why a party's request cannot be forwarded now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Obstacle {
    /// Its own leg is not ready for an answer: it lacks its relay ports or an ACK, or is being replaced.
    OwnLegNotReady,
    /// The other party's request waits for this leg, so neither can be forwarded.
    RequestsCross,
    /// The other leg is in an exchange, and will usually be free within a round trip.
    OtherLegBusy,
    /// The other party cannot get an offer for seconds: it has left, has no session yet, or has responded 491. Any wait
    /// is that long for a party that has no audio until its own leg is taken over.
    OtherLegUnavailable,
}

/// A party's request that has had to wait, until its final response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitingRequest {
    pub(crate) server: u32,
    /// `None` while it is being forwarded.
    pub(crate) obstacle: Option<Obstacle>,
    /// `None` for an INVITE with Replaces that may have to wait while a callee rings.
    pub(crate) until: Option<Instant>,
}

impl CommonState {
    /// Applies an event to the leg on `side` of the pair with index `path`.
    pub(crate) fn advance_negotiation(&mut self, path: usize, side: MediaSide, event: NegotiationEvent) {
        if let Some(path) = self.leg_pairs.get_mut(path) {
            path.leg_mut(side).negotiation.apply_event(event);
        }
    }

    /// Applies an event to every leg. An initial INVITE belongs to all its early dialogs.
    pub(crate) fn advance_negotiations(&mut self, event: NegotiationEvent) {
        for leg in self.leg_pairs.iter_mut().flat_map(|path| &mut path.legs) {
            leg.negotiation.apply_event(event);
        }
    }

    /// Whether we may send a re-INVITE or an offer on a leg (RFC 3261 §14.1, RFC 3311 §5.1).
    pub(crate) fn may_offer(&self, path: usize, side: MediaSide) -> bool {
        self.leg_pairs.get(path).is_some_and(|path| path.leg(side).negotiation.is_idle())
            && self.transactions.unacknowledged_answer(side).is_none()
    }

    /// Begins the wait after a 491, and returns its end: in 2.1–4 s if we chose the Call-ID, and otherwise within 2 s
    /// (RFC 3261 §14.1). `retry_after` is a longer wait that the party has asked for, in seconds.
    pub(crate) fn back_off_after_glare(
        &mut self,
        now: Instant,
        path: usize,
        side: MediaSide,
        retry_after: Option<u32>,
    ) -> Instant {
        let owns_call_id = self.leg_pairs.get(path).is_some_and(|path| path.leg(side).attempt > 0);
        let random = Duration::from_millis(self.rng.next_u64() % 1_900 + if owns_call_id { 2_100 } else { 0 });
        let asked = Duration::from_secs(retry_after.unwrap_or(0).into()).min(MAX_OFFER_RETRY_AFTER);
        let until = now + random.max(asked);
        self.advance_negotiation(path, side, NegotiationEvent::BackOffBegun { until });
        until
    }

    /// When a back-off ends, or a request has waited too long.
    pub(crate) fn negotiation_timeout(&self) -> Option<Instant> {
        let legs = self.leg_pairs.iter().flat_map(|path| &path.legs);
        let blocked = self.deferred.waiting.iter().filter(|waiting| waiting.obstacle.is_some());
        legs.filter_map(|leg| leg.negotiation.poll_timeout()).chain(blocked.filter_map(|waiting| waiting.until)).min()
    }

    /// The request of transaction `server`, unless it has been answered or its dialog is gone.
    pub(crate) fn unanswered_request(&self, server: u32) -> Option<IncomingRequest> {
        let transaction = self.transactions.servers.iter().find(|transaction| transaction.id == server)?;
        let side = transaction.side;
        let message = transaction.request.clone()?;
        // An INVITE with Replaces has no tag, and is for the first pair of legs.
        let is_its = |leg: &Leg| message.to_tag().is_none_or(|tag| leg.dialog.local_tag() == tag);
        let path = self.leg_pairs.iter().position(|path| is_its(path.leg(side)))?;
        Some(IncomingRequest { server, side, path, message })
    }

    /// Keeps the request of transaction `server` until `obstacle` is gone. A repeated wait keeps its first deadline.
    pub(crate) fn defer_request(&mut self, context: &NodeContextWithTime<'_>, server: u32, obstacle: Obstacle) {
        let is_unsent_replacement =
            self.change.replacement.as_ref().is_some_and(|it| it.server == server && it.former_media.is_none());
        let until = if is_unsent_replacement { None } else { Some(context.now.mono + MAX_OFFER_WAIT) };
        match self.deferred.waiting.iter_mut().find(|waiting| waiting.server == server) {
            Some(waiting) => {
                waiting.obstacle = Some(obstacle);
                waiting.until = waiting.until.or(until);
            }
            None => self.deferred.waiting.push(WaitingRequest { server, obstacle: Some(obstacle), until }),
        }
    }

    /// Whether the request of transaction `server` may wait, if its leg has not admitted it. A leg admits only one.
    pub(crate) fn can_defer_request(&self, server: u32) -> bool {
        self.deferred.waiting.len() < MAX_WAITING_REQUESTS || self.waiting_request(server).is_some()
    }

    /// The entry of a request that waits or has waited.
    pub(crate) fn waiting_request(&self, server: u32) -> Option<&WaitingRequest> {
        self.deferred.waiting.iter().find(|waiting| waiting.server == server)
    }

    /// Ends the exchange and the wait of a party's request that has got its final response.
    pub(super) fn finish_party_request(&mut self, server: u32) {
        self.advance_negotiations(NegotiationEvent::Finished { transaction: server });
        self.deferred.waiting.retain(|waiting| waiting.server != server);
    }

    /// Removes the relay updates for a party that has left, which an exchange has added from effect number `first` on.
    pub(crate) fn drop_relay_updates_for_departed(&mut self, side: MediaSide, first: usize) {
        if self.leg(side).is_some_and(|leg| leg.has_hung_up) {
            let effects = self.effects.split_off(first);
            self.effects.extend(effects.into_iter().filter(|effect| !effect.configures_relay_for_side(side)));
        }
    }

    /// Whether another change of party, a re-INVITE of ours or an ACK is pending, so that no transfer can start.
    pub(crate) fn blocks_transfer(&self) -> bool {
        let is_acknowledged = self.transactions.answers.iter().all(|answer| answer.machine.is_over());
        let is_replacing = self.change.replacement.as_ref().is_some_and(|pending| pending.former_media.is_some());
        is_replacing || self.change.transferor.is_some() || self.change.reinvite.is_some() || !is_acknowledged
    }

    /// Whether another call is waiting to take the caller's place once the callee has answered.
    pub(crate) fn has_waiting_replacement(&self) -> bool {
        self.setup.invite.is_some() && self.change.replacement.is_some()
    }

    /// Whether the caller has hung up since that call began to wait.
    pub(crate) fn has_caller_left(&self) -> bool {
        let own = self.caller.as_ref().map(|caller| caller.server);
        self.has_waiting_replacement()
            && !self.transactions.servers.iter().any(|server| Some(server.id) == own && server.awaits_final_response())
    }
}
