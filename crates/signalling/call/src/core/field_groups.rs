//! The groups of fields in [`super::CommonState`].

use super::attempt::RouteProgress;
use super::encryption::MediaMismatch;
use super::event::StateMachineEvent;
use super::exchanges::WaitingRequest;
use super::pending::{IncomingReplacesInvite, RelayReachabilityCheck, Transfer, TransferReinvite, Transferor};
use super::reliability::ReliableResponses;
use sip::Message;
use sip::sdp::SessionDescription;
use std::sync::Arc;

/// The caller's INVITE until its final response, and the routes of the leg that is being dialled.
#[derive(Clone, Debug, Default)]
pub(crate) struct SetupState {
    /// The caller's INVITE, until its final response.
    pub(crate) invite: Option<Arc<Message>>,
    /// The SDP offer of the caller's INVITE, parsed on first use and cached because every attempt needs it.
    pub(super) offer: Option<Arc<SessionDescription>>,
    /// The routes left to try; kept until the call is answered.
    pub(crate) route: Option<Box<RouteProgress>>,
    /// Our own reliable provisional responses to the caller, if there have been any.
    pub(crate) reliability: Option<Box<ReliableResponses>>,
    /// Why no destination with compatible media could be called.
    pub(crate) unfit: Option<MediaMismatch>,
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
    pub(crate) unmoved: [bool; 2],
    /// The call's previous node may already have sent the caller a 2xx, so the caller needs a re-INVITE from this node.
    pub(crate) must_move_caller: bool,
    /// After a takeover: one of the call's previous nodes may have had this node's SIP address, so an ACK does not show
    /// which node's 2xx the caller received.
    pub(crate) has_same_address: bool,
}

/// How the call has ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct EndState {
    /// The call has ended and freed its state, and only remains to answer retransmissions.
    pub(crate) rests: bool,
    /// A party has retransmitted its BYE, so our responses to it get lost.
    pub(crate) has_repeated_bye: bool,
    /// The call was ended because credit ran out.
    pub(crate) has_run_dry: bool,
    /// A party ended the call by BYE or CANCEL, or reported that it no longer knows the call.
    pub(crate) is_ended_by_party: bool,
}
