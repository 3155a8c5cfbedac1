//! Read-only queries that the node makes on a call.

use crate::call::Call;
use crate::effect::MetricEvent;
use crate::records::answered::{ConnectedCall, answered_legs};
use crate::state::State;
use ledger::credit::Money;
use primitives::clock::Instant;
use schema::{Name, Trunk};
use smallvec::SmallVec;
use std::net::SocketAddr;
use std::sync::Arc;

impl Call {
    /// The trunks on which the call holds channels, ingress and egress, with one entry per channel.
    pub fn trunks_with_channels(&self) -> impl Iterator<Item = &Arc<Trunk>> {
        self.core.resources.trunks_with_channels()
    }

    /// Whether a party is being mixed in a conference room.
    #[must_use]
    pub fn is_in_room(&self) -> bool {
        self.core.media.is_in_room()
    }

    /// The accounts against whose `channels` the call counts, possibly repeated: those of its parties, and those that
    /// placed, forwarded or transferred it, even if their own party has left.
    pub fn accounts_with_channels(&self) -> impl Iterator<Item = &Name> {
        let has_ended = matches!(self.state, State::Clearing(_) | State::Over);
        let caller = if has_ended { None } else { self.core.caller.as_ref() };
        // After a takeover, only its CDR state names the account of a menu.
        let callees = caller.and(self.state.answered_call()).into_iter().flat_map(ConnectedCall::called_leg_rows);
        let menus = callees.filter(|callee| Trunk::names_counted_party(&callee.trunk)).map(|callee| &callee.account);
        self.core
            .resources
            .accounts()
            .chain(menus)
            .chain(caller.and_then(|caller| caller.source.to_routing_origin().account()))
    }

    /// The pools that the call needs besides those of its [`Self::accounts_with_channels`], possibly repeated.
    pub fn channel_pools(&self) -> impl Iterator<Item = &Name> {
        self.core.resources.pools.pool_names()
    }

    /// Those of [`Self::channel_pools`] in which an attempt needs a channel before it is sent.
    pub fn channel_pools_for_attempt(&self, attempt: u32) -> impl Iterator<Item = &Name> {
        self.core.resources.pools.pool_names_for_attempt(attempt)
    }

    /// The accounts for which the call is above their paid channels.
    #[must_use]
    pub fn bursting_accounts(&self) -> &[Name] {
        self.core.resources.pools.bursting_accounts()
    }

    /// Replaces [`Self::bursting_accounts`]. Each pays its `burst_price` from the next answer on.
    pub fn set_bursting_accounts(&mut self, accounts: Vec<Name>) {
        self.core.resources.pools.set_bursting_accounts(accounts);
    }

    /// The credit reserved for each leg: attempt number, paying account or bundle, and amount.
    #[must_use]
    pub fn credit_reservations(&self) -> Vec<(u32, Arc<str>, Money)> {
        let callees = self.state.answered_call().into_iter().flat_map(ConnectedCall::called_leg_rows);
        let meters = callees.flat_map(|callee| callee.meters.iter().map(|meter| (callee.attempt, meter)));
        meters
            .flat_map(|(attempt, meter)| {
                meter.reservations().map(move |(book, amount)| (attempt, book.clone(), amount))
            })
            .collect()
    }

    /// The part of one of the [`Self::credit_reservations`] that the leg had certainly spent at its last checkpoint.
    #[must_use]
    pub fn spent_credit(&self, attempt: u32, account: &str) -> Money {
        let callees = self.state.answered_call().into_iter().flat_map(ConnectedCall::called_leg_rows);
        let mut meters = callees.filter(|callee| callee.attempt == attempt).flat_map(|callee| callee.meters.iter());
        meters.find_map(|meter| meter.spent_from(account)).unwrap_or_default()
    }

    /// The caller's INVITE, until its final response. Messages of its transaction belong to this call.
    #[must_use]
    pub fn pending_caller_invite(&self) -> Option<&[u8]> {
        self.core.setup.invite.as_ref().map(|invite| &**invite.bytes())
    }

    /// The abandoned attempts that may still be answered and then charged. They keep their credit reservations although
    /// their CDR rows are closed.
    pub fn chargeable_abandoned_attempts(&self) -> impl Iterator<Item = u32> {
        let pending = self.core.transactions.clients.iter().filter(|client| client.awaits_final_response());
        pending.filter_map(|client| client.abandoned.as_ref()?.holds_credit.then_some(client.attempt))
    }

    /// The latest actions that the API has requested, the oldest first.
    #[must_use]
    pub fn api_actions(&self) -> &[proto::CallAction] {
        self.core.actions.as_ref().map_or(&[], |actions| &actions.all)
    }

    /// Why the call would ignore [`crate::Input::Action`].
    #[must_use]
    pub fn api_action_refusal_reason(&self) -> Option<&'static str> {
        if self.has_ended() { Some("call ended") } else { self.core.actions.as_ref()?.refusal_reason() }
    }

    /// Whether the call's media passes through its node.
    #[must_use]
    pub const fn is_relayed(&self) -> bool {
        self.core.resources.has_relay_ports()
    }

    /// Whether the relay only forwards the parties' packets, and so sends nothing once they have moved.
    #[must_use]
    pub const fn is_relayed_without_media_services(&self) -> bool {
        self.is_relayed() && self.core.media.services.is_none()
    }

    /// When the leg of the call's final CDR row was answered.
    #[must_use]
    pub fn answered_at(&self) -> Option<Instant> {
        self.state.answered_call()?.callee.answered_mono
    }

    /// Whether this is an emergency call.
    #[must_use]
    pub fn is_emergency(&self) -> bool {
        self.core.is_emergency()
    }

    /// Like [`Self::is_emergency`], but `false` for a test number.
    #[must_use]
    pub fn has_emergency_exemption(&self) -> bool {
        self.core.has_emergency_exemption()
    }

    /// Whether the call is established with no transaction or re-INVITE in progress, so that its checkpoint is
    /// complete. This is unrelated to call hold.
    #[must_use]
    pub fn has_complete_checkpoint(&self) -> bool {
        self.is_connected() && self.core.transactions.is_empty() && self.core.change.reinvite.is_none()
    }

    /// Whether the call is answered and no response is outstanding, so that it can move to another node now.
    #[must_use]
    pub fn is_ready_to_move(&self) -> bool {
        self.has_stable_session() && !self.core.transactions.has_unfinished()
    }

    /// Whether the call is connected and no change of its session is under way.
    fn has_stable_session(&self) -> bool {
        let core = &self.core;
        let settled = core.change.reinvite.is_none()
            && core.leg_pairs.iter().flat_map(|path| &path.legs).all(|leg| !leg.is_outdated)
            && core.change.transferor.is_none()
            && core.change.transfer.is_none()
            && core.media.side_with_open_offer().is_none();
        self.is_connected() && settled
    }

    /// The Call-IDs of both legs, while the call [is quiet](Self::is_ready_to_move) in them. A cancelled INVITE does
    /// not count: after a takeover, its response goes to the former node.
    #[must_use]
    pub fn call_ids_if_idle(&self) -> Option<[&str; 2]> {
        if !self.has_stable_session() || self.core.transactions.has_unfinished_except_abandoned() {
            return None;
        }
        let path = self.core.leg_pairs.first()?;
        Some(path.legs.each_ref().map(|leg| leg.dialog.call_id()))
    }

    /// The number of RTP/RTCP port pairs that the call needs on a node that takes it over.
    #[must_use]
    pub fn relay_port_pair_count(&self) -> usize {
        self.core.media.ports.len() * 2
    }

    /// How many times the call has been taken over by another node.
    #[must_use]
    pub const fn takeover_count(&self) -> u32 {
        self.core.takeover.count
    }

    /// Whether a party ended the call, rather than a timeout or a limit.
    #[must_use]
    pub const fn is_ended_by_party(&self) -> bool {
        self.core.end.is_ended_by_party
    }

    /// Whether the call is connected and no takeover is in progress.
    pub(crate) const fn is_connected(&self) -> bool {
        matches!(self.state, State::Connected(_)) && self.takeover_progress.is_none()
    }

    /// Whether the call is answered and has not ended.
    #[must_use]
    pub const fn is_answered(&self) -> bool {
        matches!(self.state, State::Answering(_) | State::Connected(_) | State::Transferring(_))
    }

    /// Returns the metrics events for a call that moved to this node (`here`) or away from it: one per active answered
    /// leg.
    pub fn metric_events_for_move(&self, here: bool) -> SmallVec<[MetricEvent; 2]> {
        let core = &self.core;
        let legs = self.state.connected_call().into_iter().flat_map(move |call| answered_legs(core, call));
        legs.map(|(_, trunk, direction)| MetricEvent::Carried { trunk, direction, here }).collect()
    }

    /// The addresses of the parties that [`Self::take_over`] will send SIP messages to.
    #[must_use]
    pub fn takeover_peer_addresses(&self) -> SmallVec<[SocketAddr; 2]> {
        match self.core.leg_pairs.first() {
            Some(path) => {
                let legs = path.legs.iter().filter(|leg| !leg.has_hung_up && !leg.flow.is_between_calls());
                legs.map(|leg| leg.address_for_other_nodes()).collect()
            }
            None => {
                let invites = self
                    .interrupted_operations
                    .iter()
                    .flat_map(|interrupted| &interrupted.invites)
                    .map(|effects| effects.flow.remote);
                let caller = self.core.caller.iter().filter(|caller| !caller.flow.is_between_calls());
                caller.map(|caller| caller.flow.remote).chain(invites).collect()
            }
        }
    }
}
