//! The groups of fields in [`super::CommonState`].

use super::attempt::RouteProgress;
use super::encryption::MediaMismatch;
use super::event::StateMachineEvent;
use super::exchanges::WaitingRequest;
use super::pending::{IncomingReplacesInvite, RelayReachabilityCheck, Transfer, TransferReinvite, Transferor};
use super::reliability::ReliableResponses;
use crate::core::bye::CheckedBye;
use crate::core::caller::{PreTakeoverEarlyDialog, PreTakeoverInvite};
use primitives::clock::Instant;
use sip::Message;
use sip::dialog::Dialog;
use sip::sdp::SessionDescription;
use std::sync::Arc;

/// The caller's INVITE until its final response, and the routes of the leg that is being dialled.
#[derive(Clone, Debug, Default)]
pub(crate) struct SetupState {
    /// The caller's INVITE, until its final response.
    pub(crate) invite: Option<Arc<Message>>,
    /// The SDP offer of the caller's INVITE, parsed on first use and cached because every attempt needs it.
    pub(crate) offer: Option<Arc<SessionDescription>>,
    /// The routes left to try; kept until the call is answered.
    pub(crate) route: Option<Box<RouteProgress>>,
    /// Our own reliable provisional responses to the caller, if there have been any.
    pub(crate) reliability: Option<Box<ReliableResponses>>,
    /// Why no destination with compatible media could be called.
    pub(crate) media_mismatch: Option<MediaMismatch>,
    /// How often the call was held back, because it may be one of ours that a vendor has returned.
    pub(crate) held_steps: u8,
    /// That suspicion has changed its route.
    pub(crate) may_be_loop: bool,
}

/// The signalling by which one party replaces another.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartyChange {
    /// The transfer in progress, or the one that a restored call is about to resume.
    pub(crate) transfer: Option<Box<Transfer>>,
    /// The transferor's leg, until its dialog ends.
    pub(crate) transferor: Option<Box<Transferor>>,
    /// The INVITE with Replaces in progress.
    pub(crate) replacement: Option<Box<IncomingReplacesInvite>>,
    /// The pending re-INVITE that sends one party the SDP of its new peer, for example after a transfer.
    pub(crate) reinvite: Option<TransferReinvite>,
    /// Set only on a node with several networks. Not checkpointed, because a takeover chooses new ports.
    pub(crate) port_check: Option<RelayReachabilityCheck>,
}

/// Events that wait for the relay or for the other leg.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeferredEvents {
    /// An event with an SDP offer, deferred until the relay ports for that offer are allocated.
    pub(crate) delayed: Option<Box<StateMachineEvent>>,
    /// The parties' requests that have had to wait, oldest first.
    pub(crate) waiting: Vec<WaitingRequest>,
}

/// What follows from the nodes that had the call before.
#[derive(Clone, Debug, Default)]
pub(crate) struct TakeoverHistory {
    /// The number of takeovers by another node.
    pub(crate) count: u32,
    /// The age of the checkpoint from which the call was restored, in tenths of a second.
    pub(super) staleness: u32,
    /// For legs A and B, whether the re-INVITE of a takeover or of a media restart is due or unanswered.
    pub(crate) is_leg_unmoved: [bool; 2],
    /// The call's previous node may already have sent the caller a 2xx, so the caller needs a re-INVITE from this node.
    pub(crate) must_move_caller: bool,
    /// After a takeover: one of the call's previous nodes may have had this node's SIP address, so an ACK does not show
    /// which node's 2xx the caller received.
    pub(crate) has_same_address: bool,
    /// The takeover may still be given back, so nothing but the parties is moved.
    pub(crate) is_tentative: bool,
    /// Another node may have used higher CSeq numbers in the call's dialogs.
    pub(crate) may_be_out_of_sequence: bool,
    /// The call is ended only to collect its BYEs, so none of them can wait for a response.
    pub(crate) is_given_up: bool,
    /// Boxed, because few calls have any.
    pub(crate) unsettled: Option<Box<UnsettledDialogs>>,
}

/// The dialogs whose state another node may have changed.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnsettledDialogs {
    /// The previous node's early dialogs with callees that have not been tried yet.
    pub(crate) former_callees: Vec<PreTakeoverEarlyDialog>,
    /// Its current INVITE, if that has no known dialog and the node may have received an answer since.
    pub(crate) former_invite: Option<PreTakeoverInvite>,
    /// The early dialogs that may still become a leg of the call, including those that are being tried.
    pub(crate) adoptable: Vec<Dialog>,
    /// The INVITEs of another node that this one has cancelled.
    pub(crate) recalled: Vec<RecalledInvite>,
    /// When to ask the caller whether it still has the previous node's dialog.
    pub(crate) caller_probe_at: Option<Instant>,
    /// The BYEs that wait to learn whether their parties have left.
    pub(crate) checked_byes: Vec<CheckedBye>,
}

/// An INVITE of another node that this one has cancelled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecalledInvite {
    pub(crate) client: u32,
    pub(crate) attempt: u32,
}

impl TakeoverHistory {
    pub(crate) fn find_cancelled_invite_of_other_node(&self, client: u32) -> Option<RecalledInvite> {
        self.unsettled.as_ref()?.recalled.iter().copied().find(|invite| invite.client == client)
    }

    /// Keeps an early dialog of the previous node, until it is known whether its callee has answered.
    pub(crate) fn add_former_callee(&mut self, early: PreTakeoverEarlyDialog) {
        let unsettled = self.unsettled.get_or_insert_default();
        unsettled.adoptable.push(early.leg.dialog.clone());
        unsettled.former_callees.push(early);
    }

    /// Whether `response` belongs to a dialog that may still become a leg of the call.
    pub(crate) fn is_adoptable_dialog(&self, response: &Message) -> bool {
        self.unsettled.iter().flat_map(|unsettled| &unsettled.adoptable).any(|dialog| dialog.matches(response))
    }

    pub(crate) fn remove_adoptable_dialog(&mut self, dialog: &Dialog) {
        if let Some(unsettled) = &mut self.unsettled {
            unsettled.adoptable.retain(|it| it.call_id() != dialog.call_id() || it.remote_tag() != dialog.remote_tag());
        }
    }

    pub(crate) fn byes_awaiting_dialog_check(&self) -> &[CheckedBye] {
        self.unsettled.as_ref().map_or(&[], |unsettled| &unsettled.checked_byes)
    }
}

/// How the call has ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct EndState {
    /// The call has ended and freed its state, and only remains to answer retransmissions.
    pub(crate) is_state_freed: bool,
    /// A party has retransmitted its BYE, so our responses to it get lost.
    pub(crate) has_repeated_bye: bool,
    /// The call was ended because credit ran out.
    pub(crate) has_run_dry: bool,
    /// A party ended the call by BYE or CANCEL, or reported that it no longer knows the call.
    pub(crate) is_ended_by_party: bool,
}
