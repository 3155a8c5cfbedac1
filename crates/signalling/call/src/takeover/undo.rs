//! Rolls back operations that were in progress at the checkpoint: outstanding INVITEs and transfers.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::SignedIdentityHeader;
use crate::core::event::StateMachineEvent;
use crate::core::exchanges::Obstacle;
use crate::core::field_groups::RecalledInvite;
use crate::core::large_requests::RequestTransportHistory;
use crate::core::reroute::{moved, way_back};
use crate::core::transactions::{CancelState, ClientTransaction, RequestPurpose};
use crate::dialog::{abandoned_invite, ack, replaces};
use crate::effect::SIDES;
use crate::identity::source::TrunkOrUser;
use crate::setup::final_response;
use crate::stored::{StoredExchange, WaitingCall};
use crate::takeover::extension::Extension;
use crate::takeover::format::{InviteSnapshot, SetupSnapshot, TransferSnapshot};
use crate::takeover::reached_party::ReachedParty;
use crate::transfer::{progress, refused};
use bytes::Bytes;
use primitives::clock::Instant;
use sip::{Flow, Message, MessageBuilder, Method};
use smallvec::SmallVec;
use std::sync::Arc;

/// The operations that were in progress at the checkpoint, which a restored call must roll back or restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct InterruptedOperations {
    pub(crate) invites: Vec<InviteSnapshot>,
    /// The transfer that was in progress, if any.
    pub(crate) transfer: Option<TransferSnapshot>,
    /// The state of call setup, if the call was not answered yet.
    pub(crate) setup: Option<Box<(SetupSnapshot, Vec<SignedIdentityHeader>, Extension)>>,
    /// Our 2xx to each side, if it waits for its ACK.
    pub(crate) answers: [Option<Bytes>; 2],
    /// Set if the 200 to the caller was unacknowledged at the checkpoint, so that we may still owe the callee an ACK.
    /// Holds the CSeq of the INVITE to the callee, and whether that ACK must wait for the caller's SDP answer.
    pub(crate) owed: Option<(u32, bool)>,
    /// The offer/answer state of the legs that were not idle.
    pub(crate) exchanges: Vec<StoredExchange>,
    /// The setup is too old to restart.
    pub(crate) is_overdue: bool,
    /// Another call or a phone that was about to replace a party of this answered one.
    pub(crate) waiting: Option<Box<WaitingCall>>,
    /// Set if the parties had not confirmed an earlier takeover: when the call was last known to be up.
    pub(crate) heard: Option<Instant>,
    /// Since when the node has been looking for a party, if that has delayed the takeover.
    pub(crate) postponed: Option<Instant>,
    /// The parties that have responded to this node meanwhile.
    pub(crate) reached: Vec<ReachedParty>,
}

impl InterruptedOperations {
    /// Rolls back the operations that were in progress at the checkpoint, on the node that wrote the checkpoint or on
    /// another.
    pub(crate) fn take_back(self, core: &mut CommonState, env: &NodeContextWithTime<'_>, place: RestoreLocation) {
        if self.transfer.is_some() {
            for out in self.invites.iter().filter(|out| !out.given_up) {
                if let Ok(invite) = Message::parse(out.bytes.clone()) {
                    refused::record_interrupted(core, env, out.side, out.attempt, &invite);
                }
            }
        }
        // A transfer that is dialled again needs the channels of its cancelled INVITEs.
        let is_resumed = core.change.transfer.is_some() || core.programs.is_some();
        release_spare_egress(
            core,
            if is_resumed { &[] } else { &self.invites },
            self.setup.as_deref().and_then(|(setup, ..)| setup.attempt()),
        );
        // Another call is asked again instead, because a CANCEL would stop its callee ringing.
        for out in self.invites.into_iter().filter(|out| !(is_resumed && out.flow.is_between_calls())) {
            recall(core, env, out, place, false);
        }
        for exchange in &self.exchanges {
            // A takeover sends the ACK before its re-INVITE, and discards the open offer itself.
            if place == RestoreLocation::Here {
                if let Some((invite, sdp)) = exchange.owed_ack(core) {
                    ack::acknowledge_lost(core, env, exchange.side(), invite, &sdp);
                }
                core.media.close_offer();
            }
            exchange.resume_request(core, env, place == RestoreLocation::Elsewhere);
        }
        self.waiting.and_then(|waiting| waiting.resume(core, env, place));
        let Some(TransferSnapshot { subscription }) = self.transfer else { return };
        core.free_spare_ports();
        match &mut core.change.transfer {
            Some(resumed) => resumed.subscription = subscription,
            None => subscription.into_iter().for_each(|to| progress::notify(core, env, to, 503)),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.invites.is_empty()
            && self.exchanges.is_empty()
            && matches!(
                self,
                Self { transfer: None, setup: None, answers: [None, None], waiting: None, heard: None, .. }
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
    let legs = core.paths.iter().flat_map(|path| &path.legs).map(|leg| leg.attempt);
    let kept: SmallVec<[u32; 3]> = legs.chain(invites.iter().map(|out| out.attempt)).chain(attempt).collect();
    let spare = core.resources.acquired_targets().iter().map(|(attempt, _)| *attempt);
    let spare: SmallVec<[u32; 1]> = spare.filter(|attempt| !kept.contains(attempt)).collect();
    for attempt in spare {
        core.resources.release_egress(&mut core.out, attempt);
    }
}

/// Restores an outstanding INVITE to a callee as abandoned, in order to cancel it. On the same node, retransmitting the
/// INVITE elicits the last response, after which CANCEL, or ACK and BYE, can be sent. On another node that response
/// would go to the old node, so CANCEL is sent at once. With `keeps_channel`, its end does not release its channel.
pub(crate) fn recall(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    out: InviteSnapshot,
    place: RestoreLocation,
    keeps_channel: bool,
) {
    let flow = match place {
        RestoreLocation::Here => out.flow,
        RestoreLocation::Elsewhere => moved(out.flow, env.locals),
    };
    let trunk = core.resources.acquired_target(out.attempt).and_then(|target| target.as_origin().trunk());
    let transports =
        RequestTransportHistory::new(env, trunk.filter(|trunk| !trunk.registers()), &flow, &out.bytes, true);
    let mut client = ClientTransaction::new(env, out.branch, Method::Invite, out.side, flow, out.bytes);
    client.purpose = RequestPurpose::Abandoned;
    client.attempt = if keeps_channel { 0 } else { out.attempt };
    client.transports = transports;
    client.cancelling = CancelState::Wanted;
    // The original INVITE may have carried credentials.
    client.outline = client.outline.proving(true);
    let request = client.request.as_ref().and_then(sip::SentRequest::message);
    if let Some(heard) = request.filter(|_| place == RestoreLocation::Elsewhere).and_then(|request| {
        // Feed in a synthetic 100, which stops retransmission and allows CANCEL.
        Message::parse(MessageBuilder::response(&request, 100, None, "").finish()).ok()
    }) {
        let _ = client.handle_response(env.now.mono, &heard);
    }
    let id = client.id;
    core.tx.clients.push(Box::new(client));
    if place == RestoreLocation::Elsewhere {
        let recalled = RecalledInvite { client: id, attempt: out.attempt };
        core.takeover.unsettled.get_or_insert_default().recalled.push(recalled);
        abandoned_invite::send_cancel(core, env, id, None);
    }
}

impl WaitingCall {
    /// Lets that call or phone wait on this node, until the callee has answered or the parties have moved here.
    pub(crate) fn resume(
        &self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        place: RestoreLocation,
    ) -> Option<()> {
        let invite = Message::parse(Bytes::from(self.invite.clone())).ok()?;
        core.media.close_offer();
        let request = if let Some(sender) = &self.sender {
            let heard: Flow = postcard::from_bytes(&self.flow).ok()?;
            let flow = if place == RestoreLocation::Here { heard } else { way_back(env, heard, &invite) };
            let (side, source) =
                (SIDES[usize::from(sender.is_leg_b)], TrunkOrUser::named(env.view, &sender.name, sender.is_user));
            let invite = Arc::new(invite.from_source(heard.remote));
            replaces::admit(core, env, (side, Some(source)), invite, &flow).map(StateMachineEvent::Request)
        } else {
            replaces::receive(core, env, Arc::new(invite), &Flow::between_calls())
        };
        if let Some(StateMachineEvent::Request(request)) = request {
            core.defer_request(env, request.server, Obstacle::OtherLegBusy);
        }
        self.has_caller_left.then(|| final_response::refuse(core, env, 487, 16))
    }
}
