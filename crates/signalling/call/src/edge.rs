//! Legs that depend on the socket of another node, their edge node.
//!
//! A NAT passes datagrams only from the address that the party has sent to (RFC 4787 §5), and a connection ends at the
//! node that accepted it. When a call leaves a node that keeps running, such legs keep signalling through that node.
//! Media always moves: the party opens its NAT for the new relay by sending to it.

use crate::call::Call;
use crate::context::LocalListeners;
use crate::core::leg::Leg;
use crate::core::trunk_rules;
use crate::effect::{MediaSide, SIDES};
use crate::id::CallId;
use crate::identity::source::TrunkOrUser;
use crate::state::State;
use crate::takeover::reached_party::ReachedParty;
use crate::takeover::restore::restore_leg;
use bytes::Bytes;
use primitives::clock::Instant;
use routing::AttemptTarget;
use schema::Trunk;
use sip::dialog::Dialog;
use sip::{Flow, Message, MessageBuilder, Method, Transport, status};
use std::time::Duration;

/// How a call depends on the sockets of another node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum EdgeNodeDependence {
    /// In-dialog requests go through the other node's socket. The call survives a restart of that node.
    Established,
    /// The call is moving between nodes, or is being set up over a connection of the other node. Stopping that node now
    /// would harm the call.
    InProgress,
}

/// A party that a node must reach in order to take its call over.
#[derive(Clone, Debug)]
pub struct PartyToReachOnTakeover {
    /// It is behind NAT or accepts no connections, so only the node of its flow may reach it.
    pub is_tied: bool,
    /// Its dialog, which an unanswered call may not have established yet.
    pub dialog: Dialog,
    /// Its flow on the call's previous node.
    pub flow: Flow,
    /// The flow that might reach it from this node.
    pub direct_flow: Option<Flow>,
    /// Its Contact in the call.
    pub contact: Box<str>,
    /// Its SIP user or trunk, if it registers.
    pub registrant: Option<AttemptTarget>,
}

/// A tag that no dialog has.
const NONEXISTENT_DIALOG_TAG: &str = "unknown";

impl PartyToReachOnTakeover {
    fn of_leg(leg: &Leg, locals: &LocalListeners, registrant: Option<TrunkOrUser>, is_certified: bool) -> Self {
        let is_tied = leg.is_behind_nat || registrant.is_some() || !leg.accepts_connections(is_certified);
        let mut moved = Leg { flow: Flow { edge: 0, ..leg.flow }, ..leg.clone() };
        moved.adapt_after_takeover(locals, 0, false);
        Self {
            is_tied,
            dialog: leg.dialog.clone(),
            flow: leg.flow,
            direct_flow: if is_tied { leg.direct_flow(locals, is_certified) } else { Some(moved.flow) },
            contact: leg.dialog.remote_target().into(),
            registrant: registrant.map(|party| match party {
                TrunkOrUser::User(user) => AttemptTarget::User(user),
                TrunkOrUser::Trunk(trunk) => AttemptTarget::Registered(trunk),
            }),
        }
    }
}

impl Call {
    /// The other calls of this call's conversation, through attended transfers or a bridge. Listeners are left out.
    #[must_use]
    pub fn linked_calls(&self) -> Vec<CallId> {
        let legs = SIDES
            .into_iter()
            .filter(|side| self.core.is_linked_to_other_call(*side))
            .filter_map(|side| self.core.leg(side));
        let transferred =
            legs.filter(|leg| !leg.has_hung_up).filter_map(|leg| CallId::in_tag(leg.dialog.remote_tag().as_bytes()));
        transferred.chain(self.core.media.speaking_members()).collect()
    }

    /// The number of legs of an answered call that lead to a peer or a service, rather than to its
    /// [`Self::linked_calls`].
    #[must_use]
    pub fn party_count(&self) -> u32 {
        let row = |side| self.state.answered_call()?.cdr_fields_of_leg(side);
        let is_link = |side| {
            self.core.is_linked_to_other_call(side) || row(side).is_some_and(|row| *row.trunk == *Trunk::BRIDGE_NAME)
        };
        SIDES.into_iter().map(|side| u32::from(!is_link(side))).sum()
    }

    fn remote_leg(&self, side: MediaSide) -> Option<&Leg> {
        self.core.leg(side).filter(|leg| !leg.has_hung_up && !leg.flow.is_between_calls())
    }

    /// A party that registers may hide its NAT: PJSIP, and any phone with STUN, puts its public address in Via and
    /// Contact.
    fn may_be_behind_nat(&self, side: MediaSide) -> bool {
        self.core.leg(side).is_some_and(|leg| leg.is_behind_nat) || self.core.registered_party(0, side).is_some()
    }

    /// The parties that this node should reach before it takes over a restored call.
    #[must_use]
    pub fn parties_to_reach_on_takeover(&self, locals: &LocalListeners) -> Vec<PartyToReachOnTakeover> {
        let core = &self.core;
        if !self.is_answered() {
            return self.unanswered_call_parties_to_reach(locals).unwrap_or_default();
        }
        let party = |side| {
            let leg = self.remote_leg(side).filter(|leg| !leg.is_internal_media_endpoint())?;
            let is_certified = core.has_certificate_name(side);
            let locals = locals.filter_for_trunk(core.trunk_on_side(side).map(|trunk| &**trunk));
            let party = PartyToReachOnTakeover::of_leg(leg, &locals, core.registered_party(0, side), is_certified);
            // Behind NAT, the connection may be another device's, whose response says nothing about the party.
            let inbound = if leg.is_behind_nat { None } else { core.flow_over_any_inbound_tls(side, &locals) };
            Some(PartyToReachOnTakeover { direct_flow: party.direct_flow.or(inbound), ..party })
        };
        SIDES.into_iter().filter_map(party).collect()
    }

    /// The caller of a restored, unanswered call, and the callees that have responded or else all that were called.
    fn unanswered_call_parties_to_reach(&self, locals: &LocalListeners) -> Option<Vec<PartyToReachOnTakeover>> {
        let core = &self.core;
        let interrupted = self.interrupted_operations.as_ref()?;
        let mut legs = Vec::from_iter(
            interrupted
                .setup
                .as_ref()?
                .0
                .early_dialogs
                .iter()
                .map(|part| restore_leg(part.clone(), Duration::ZERO, Instant::ORIGIN)),
        );
        if legs.is_empty() {
            legs.extend(interrupted.invites.iter().filter(|effects| !effects.given_up).filter_map(|effects| {
                let invite = Message::parse(effects.bytes.clone()).ok()?;
                let ringing = Message::parse(
                    MessageBuilder::response(&invite, status::RINGING, None, NONEXISTENT_DIALOG_TAG).finish(),
                )
                .ok()?;
                Some(Leg {
                    attempt: effects.attempt,
                    ..Leg::from_dialog((Dialog::uac(&invite, &ringing)?, effects.flow, false))
                })
            }));
        }
        let callee = |leg: Leg| {
            let target = core.resources.egress_target_of_attempt(leg.attempt)?;
            Some((leg, TrunkOrUser::from_attempt_target(target), !matches!(target, AttemptTarget::Trunk(_))))
        };
        let caller = core.caller.as_ref()?;
        let calling = self.caller_dialog(&caller.tag).zip(core.setup.invite.as_ref()).map(|(dialog, invite)| {
            (
                Leg::new(dialog, caller.flow, caller.may_use_any_address, invite, locals),
                caller.source.clone(),
                caller.source.registers_with_us(),
            )
        });
        let all = calling.into_iter().chain(legs.into_iter().filter_map(callee));
        let party = |(leg, source, registers): (Leg, TrunkOrUser, bool)| {
            let locals = locals.filter_for_trunk(source.trunk().map(|trunk| &**trunk));
            PartyToReachOnTakeover::of_leg(
                &leg,
                &locals,
                registers.then(|| source.clone()),
                source.has_certificate_name(),
            )
        };
        Some(
            all.filter(|(leg, ..)| !leg.flow.is_between_calls() && !leg.is_internal_media_endpoint())
                .map(party)
                .collect(),
        )
    }

    /// Notes for [`Self::take_over`] where the callees of an unanswered call are reachable.
    pub fn note_reached_parties(&mut self, reached: &[ReachedParty]) {
        if let Some(interrupted) = &mut self.interrupted_operations {
            interrupted.reached = reached.to_vec();
        }
    }

    fn caller_dialog(&self, tag: &str) -> Option<Dialog> {
        if self.core.is_placed_by_api() {
            return None;
        }
        Dialog::uas(self.core.setup.invite.as_ref()?, tag)
    }

    /// For a restored call whose caller had no dialog: the one that it has if the previous node went on with the call,
    /// and one that it cannot have. The caller is then the first of the [`Self::parties_to_reach_on_takeover`].
    #[must_use]
    pub fn possible_and_bogus_caller_dialogs(&self) -> Option<[Dialog; 2]> {
        let caller = self.core.caller.as_ref().filter(|it| !it.has_dialog && !it.flow.is_between_calls())?;
        Some([self.caller_dialog(&caller.tag)?, self.caller_dialog(NONEXISTENT_DIALOG_TAG)?])
    }

    /// Each remote party of a restored call, with its flow on the previous node and the one that a takeover would use.
    #[must_use]
    pub fn party_flows_before_and_after_takeover(&self, locals: &LocalListeners) -> Vec<(MediaSide, Flow, Flow)> {
        let flows = |side| {
            let leg = self.remote_leg(side)?;
            let mut moved = leg.clone();
            moved.adapt_after_takeover(
                &locals.filter_for_trunk(self.core.trunk_on_side(side).map(|trunk| &**trunk)),
                0,
                false,
            );
            Some((side, leg.flow, moved.flow))
        };
        SIDES.into_iter().filter_map(flows).collect()
    }

    /// An UPDATE without an offer (RFC 3311), whose response shows whether a party still has the restored call. Its
    /// CSeq lies between the previous node's and the takeover's, so a party that accepts it must be taken over.
    pub fn build_session_probe(&mut self, side: MediaSide, via: &str, contact: &str) -> Option<Bytes> {
        let mut dialog = self.core.leg(side)?.dialog.clone();
        dialog.take_over(0);
        Some(trunk_rules::apply_to_sent_request(
            &mut self.core,
            dialog.request(Method::Update, via, Some(contact), 70).finish(),
        ))
    }

    /// When an answered call reaches its duration limit, on whichever node it runs. `None` with an emergency service.
    #[must_use]
    pub fn duration_deadline(&self) -> Option<Instant> {
        let call = self.state.answered_call()?;
        if self.has_emergency_exemption() { None } else { Some(call.until) }
    }

    /// Prepares an answered call for moving off `node`: legs that need that node's sockets keep signalling through it,
    /// depending on whether it `is_running`. Call it before [`Self::take_over`] on another node, or before writing the
    /// checkpoint for a hand-over.
    pub fn prepare_to_leave_node(&mut self, node: u64, is_running: bool) {
        if !self.is_answered() {
            return;
        }
        for side in [MediaSide::A, MediaSide::B] {
            let is_certified = self.core.has_certificate_name(side);
            let may_be_behind_nat = self.may_be_behind_nat(side);
            let Some(leg) = self.core.leg_pairs.first_mut().map(|path| path.leg_mut(side)) else { return };
            if leg.flow.edge != 0 || leg.flow.is_between_calls() {
                continue;
            }
            let through = Flow { edge: node, ..leg.flow };
            // A new connection to a party behind NAT would be blocked too.
            let is_tied = leg.is_behind_nat || !leg.accepts_connections(is_certified);
            if is_running && is_tied {
                leg.flow = through;
            } else if is_running || (may_be_behind_nat && through.transport == Transport::Udp) {
                // A party may silently filter by source address, and its NAT mapping survives a crash of the node.
                leg.previous_node_flow = Some(Box::new(through));
            }
        }
    }

    /// How the call depends on the sockets of `node`, if it does.
    #[must_use]
    pub fn dependence_on_node(&self, node: u64) -> Option<EdgeNodeDependence> {
        if self.has_ended() {
            return None;
        }
        let core = &self.core;
        let legs = core.leg_pairs.iter().flat_map(|path| &path.legs);
        let of_legs = legs.flat_map(|leg| std::iter::once(leg.flow).chain(leg.previous_node_flow.as_deref().copied()));
        let servers =
            core.transactions.servers.iter().filter(|server| server.awaits_final_response()).map(|server| server.to);
        let clients =
            core.transactions.clients.iter().filter(|client| client.awaits_final_response()).map(|client| client.to);
        // The 2xx and the callee's ACK wait for the standby, so only the caller's ACK proves that both have been sent.
        let is_in_setup = !self.is_answered_or_ended() || matches!(self.state, State::Answering(_));
        let dependence = |flow: Flow| {
            // UDP requests are retransmitted until the node is back, but transactions on a connection are lost with it.
            let is_at_risk = self.takeover_progress.is_some() || (flow.transport.is_reliable() && is_in_setup);
            if is_at_risk { EdgeNodeDependence::InProgress } else { EdgeNodeDependence::Established }
        };
        of_legs.chain(servers).chain(clients).filter(|flow| flow.edge == node).map(dependence).max()
    }
}
