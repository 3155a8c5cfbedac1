//! Rolls back operations that were in progress at the checkpoint: outstanding INVITEs and transfers.

use super::reinvite::MissedAck;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::SignedIdentityHeader;
use crate::core::event::StateMachineEvent;
use crate::core::exchanges::Obstacle;
use crate::core::field_groups::RecalledInvite;
use crate::core::large_requests::RequestTransportHistory;
use crate::core::reroute::{rebind_flow_to_this_node, response_flow_after_takeover};
use crate::core::transactions::{CancelState, ClientTransaction, RequestPurpose};
use crate::dialog::{abandoned_invite, ack, replaces};
use crate::effect::SIDES;
use crate::identity::source::TrunkOrUser;
use crate::setup::final_response;
use crate::stored::{StoredExchange, StoredOnwardDialog, WaitingCall};
use crate::takeover::extension::Extension;
use crate::takeover::format::{InviteSnapshot, SetupSnapshot, TransferSnapshot};
use crate::takeover::reached_party::ReachedParty;
use crate::transfer::{progress, refused};
use bytes::Bytes;
use primitives::clock::Instant;
use sip::{Flow, Message, MessageBuilder, Method, q850, status};
use smallvec::SmallVec;
use std::sync::Arc;

/// The ACK that the callee may still be waiting for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwedCalleeAck {
    pub(crate) invite_cseq: u32,
    /// It must wait for the caller's SDP answer.
    pub(crate) awaits_answer: bool,
}

/// The operations that were in progress at the checkpoint, which a restored call must roll back or restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct InterruptedOperations {
    pub(crate) invites: Vec<InviteSnapshot>,
    /// The transfer that was in progress, if any.
    pub(crate) transfer: Option<TransferSnapshot>,
    /// The early dialogs of that transfer's INVITEs.
    pub(crate) onward_dialogs: Vec<StoredOnwardDialog>,
    /// The state of call setup, if the call was not answered yet.
    pub(crate) setup: Option<Box<(SetupSnapshot, Vec<SignedIdentityHeader>, Extension)>>,
    /// Our 2xx to each side, if it waits for its ACK.
    pub(crate) answers: [Option<Bytes>; 2],
    /// Set if the 200 to the caller was unacknowledged at the checkpoint, so that we may still owe the callee an ACK.
    pub(crate) owed_ack: Option<OwedCalleeAck>,
    /// The offer/answer state of the legs that were not idle.
    pub(crate) exchanges: Vec<StoredExchange>,
    /// The setup is too old to restart.
    pub(crate) is_overdue: bool,
    /// Another call or a phone that was about to replace a party of this answered one.
    pub(crate) waiting: Option<Box<WaitingCall>>,
    /// Set if the parties had not confirmed an earlier takeover: when the call was last known to be up.
    pub(crate) last_known_up: Option<Instant>,
    /// Since when the node has been looking for a party, if that has delayed the takeover.
    pub(crate) postponed_since: Option<Instant>,
    /// The parties that have responded to this node meanwhile.
    pub(crate) reached: Vec<ReachedParty>,
}

impl InterruptedOperations {
    /// Rolls back the operations that were in progress at the checkpoint, on the node that wrote the checkpoint or on
    /// another.
    pub(crate) fn roll_back(self, core: &mut CommonState, context: &NodeContextWithTime<'_>, place: RestoreLocation) {
        if self.transfer.is_some() {
            for out in self.invites.iter().filter(|out| !out.given_up) {
                if let Ok(invite) = Message::parse(out.bytes.clone()) {
                    refused::record_interrupted(core, context, out.side, out.attempt, &invite);
                }
            }
        }
        // On the same node, the retransmitted INVITE shows whether its callee has answered.
        if place == RestoreLocation::Elsewhere {
            for stored in &self.onward_dialogs {
                if let Some(dialog) = stored.restore_on_this_node(core, context) {
                    core.takeover.add_former_callee(dialog);
                }
            }
        }
        // A transfer that is dialled again needs the channels of its cancelled INVITEs.
        let is_resumed = core.change.transfer.is_some() || core.programs.is_some();
        release_spare_egress(
            core,
            if is_resumed { &[] } else { &self.invites },
            self.setup.as_deref().and_then(|(setup, ..)| setup.current_attempt_number()),
        );
        // Another call is asked again instead, because a CANCEL would stop its callee ringing.
        for out in self.invites.into_iter().filter(|out| !(is_resumed && out.flow.is_between_calls())) {
            cancel_outstanding_invite(core, context, out, place, false);
        }
        for exchange in &self.exchanges {
            // A takeover sends the ACK before its re-INVITE, and discards the open offer itself.
            if place == RestoreLocation::Here {
                if let Some(MissedAck { invite_cseq: invite, body: sdp }) = exchange.owed_ack(core) {
                    ack::acknowledge_lost(core, context, exchange.side(), invite, &sdp);
                }
                core.media.close_offer();
            }
            exchange.resume_request(core, context, place == RestoreLocation::Elsewhere);
        }
        self.waiting.and_then(|waiting| waiting.restore_pending_replaces_invite(core, context, place));
        let Some(TransferSnapshot { subscription }) = self.transfer else { return };
        core.free_spare_ports();
        match &mut core.change.transfer {
            Some(resumed) => resumed.subscription = subscription,
            None => subscription
                .into_iter()
                .for_each(|to| progress::send_notify(core, context, to, status::SERVICE_UNAVAILABLE)),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.invites.is_empty()
            && self.exchanges.is_empty()
            && matches!(
                self,
                Self { transfer: None, setup: None, answers: [None, None], waiting: None, last_known_up: None, .. }
            )
    }
}

/// Where a restored call continues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RestoreLocation {
    /// On the node that wrote the checkpoint.
    Here,
    /// On another node. Messages sent to the old node's address are lost.
    Elsewhere,
}

/// Releases channels that no leg, outstanding INVITE or current attempt needs.
pub(crate) fn release_spare_egress(core: &mut CommonState, invites: &[InviteSnapshot], attempt: Option<u32>) {
    let legs = core.leg_pairs.iter().flat_map(|path| &path.legs).map(|leg| leg.attempt);
    let kept: SmallVec<[u32; 3]> = legs.chain(invites.iter().map(|out| out.attempt)).chain(attempt).collect();
    let sequence_gap = core.resources.held_egress_channels().iter().map(|channel| channel.attempt);
    let sequence_gap: SmallVec<[u32; 1]> = sequence_gap.filter(|attempt| !kept.contains(attempt)).collect();
    for attempt in sequence_gap {
        core.resources.release_egress_channel(&mut core.effects, attempt);
    }
}

/// Restores an outstanding INVITE to a callee as abandoned, in order to cancel it. On the same node, retransmitting the
/// INVITE elicits the last response, after which CANCEL, or ACK and BYE, can be sent. On another node that response
/// would go to the old node, so CANCEL is sent at once. With `keeps_channel`, its end does not release its channel.
pub(crate) fn cancel_outstanding_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    out: InviteSnapshot,
    place: RestoreLocation,
    keeps_channel: bool,
) {
    let flow = match place {
        RestoreLocation::Here => out.flow,
        RestoreLocation::Elsewhere => rebind_flow_to_this_node(out.flow, context.locals),
    };
    let trunk = core.resources.egress_target_of_attempt(out.attempt).and_then(|target| target.as_origin().trunk());
    let transports =
        RequestTransportHistory::new(context, trunk.filter(|trunk| !trunk.registers()), &flow, &out.bytes, true);
    let mut client = ClientTransaction::new(context, out.branch, Method::Invite, out.side, flow, out.bytes);
    client.purpose = RequestPurpose::Abandoned;
    client.attempt = if keeps_channel { 0 } else { out.attempt };
    client.transports = transports;
    client.cancelling = CancelState::Wanted;
    // The original INVITE may have carried credentials.
    client.summary = client.summary.proving(true);
    let request = client.request.as_ref().and_then(sip::SentRequest::message);
    // A synthetic 100 stops retransmission and allows CANCEL.
    if place == RestoreLocation::Elsewhere
        && let Some(request) = request
        && let Ok(trying) = Message::parse(MessageBuilder::response(&request, status::TRYING, None, "").finish())
    {
        let _ = client.handle_response(context.now.mono, &trying);
    }
    let id = client.id;
    core.transactions.clients.push(Box::new(client));
    if place == RestoreLocation::Elsewhere {
        let recalled = RecalledInvite { client: id, attempt: out.attempt };
        core.takeover.unsettled.get_or_insert_default().recalled.push(recalled);
        abandoned_invite::send_cancel(core, context, id, None);
    }
}

impl WaitingCall {
    /// Lets that call or phone wait on this node, until the callee has answered or the parties have moved here.
    pub(crate) fn restore_pending_replaces_invite(
        &self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        place: RestoreLocation,
    ) -> Option<()> {
        let invite = Message::parse(Bytes::from(self.invite.clone())).ok()?;
        core.media.close_offer();
        let request = if let Some(sender) = &self.sender {
            let heard: Flow = postcard::from_bytes(&self.flow).ok()?;
            let flow = if place == RestoreLocation::Here {
                heard
            } else {
                response_flow_after_takeover(context, heard, &invite)
            };
            let side = SIDES[usize::from(sender.is_leg_b)];
            let source = TrunkOrUser::from_stored_name(context.view, &sender.name, sender.is_user);
            let invite = Arc::new(invite.from_source(heard.remote));
            replaces::begin_replacement(core, context, (side, Some(source)), invite, &flow)
                .map(StateMachineEvent::Request)
        } else {
            replaces::receive_invite(core, context, Arc::new(invite), &Flow::between_calls())
        };
        if let Some(StateMachineEvent::Request(request)) = request {
            core.defer_request(context, request.server, Obstacle::OtherLegBusy);
        }
        self.has_caller_left
            .then(|| final_response::reject_invite(core, context, status::REQUEST_TERMINATED, q850::NORMAL_CLEARING))
    }
}
