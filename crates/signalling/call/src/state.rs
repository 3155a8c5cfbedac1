//! The states of a call, one per file. Handling an event consumes the state and returns the next one, so no stale data
//! survives a transition.

mod admitting;
mod announcing;
mod answering;
pub(crate) mod arriving;
mod calling;
mod clearing;
mod connected;
mod join;
mod pager_message;
pub(crate) mod placing;
mod transferring;

pub(crate) use admitting::AdmittingState;
pub(crate) use announcing::AnnouncingRejectionState;
pub(crate) use answering::AnsweringState;
pub(crate) use calling::CallingState;
pub(crate) use clearing::ClearingState;
pub(crate) use pager_message::PagerMessage;
pub(crate) use transferring::TransferringState;

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::event::StateMachineEvent;
use crate::records::answered::ConnectedCall;
use primitives::clock::Instant;

/// The state of a call.
#[derive(Clone, Debug)]
pub(crate) enum State {
    /// No request has been received yet.
    Arriving,
    /// An out-of-dialog MESSAGE is being forwarded. It does not create a call.
    PagerMessage(Box<PagerMessage>),
    /// Waiting for the ingress channel, or for an external server before routing.
    Admitting(AdmittingState),
    /// The route is being dialled.
    Calling(Box<CallingState>),
    /// The caller hears why its call is about to be rejected.
    Announcing(Box<AnnouncingRejectionState>),
    /// The 200 was sent to the caller and is waiting for its ACK.
    Answering(AnsweringState),
    /// The call is established.
    Connected(Box<ConnectedCall>),
    /// The call is established and one party is being transferred.
    Transferring(Box<TransferringState>),
    /// The call has ended and is waiting for transactions and media statistics.
    Clearing(Box<ClearingState>),
    /// The call is finished.
    Over,
}

impl State {
    /// Handles one event.
    pub(crate) fn on_event(
        self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> Self {
        match self {
            Self::Arriving => arriving::on_event(core, context, event),
            Self::PagerMessage(state) => state.on_event(core, context, event),
            Self::Admitting(state) => state.on_event(core, context, event),
            Self::Calling(state) => state.on_event(core, context, event),
            Self::Announcing(state) => state.on_event(core, context, event),
            Self::Answering(state) => state.on_event(core, context, event),
            Self::Connected(state) => state.on_event(core, context, event),
            Self::Transferring(state) => state.on_event(core, context, event),
            Self::Clearing(state) => state.on_event(core, context, event),
            Self::Over => Self::Over,
        }
    }

    /// The state of the answered call; `None` until the caller has sent its ACK.
    pub(crate) fn connected_call(&self) -> Option<&ConnectedCall> {
        if let Self::Transferring(state) = self {
            return Some(&state.call);
        }
        if let Self::Connected(call) = self { Some(call) } else { None }
    }

    /// The state of the answered call, which is available even before the caller's ACK.
    pub(crate) fn answered_call(&self) -> Option<&ConnectedCall> {
        if let Self::Answering(state) = self { Some(&state.call) } else { self.connected_call() }
    }

    /// Mutable version of [`Self::answered_call`].
    pub(crate) fn answered_call_mut(&mut self) -> Option<&mut ConnectedCall> {
        match self {
            Self::Answering(state) => Some(&mut state.call),
            Self::Connected(call) => Some(call),
            Self::Transferring(state) => Some(&mut state.call),
            Self::Arriving
            | Self::PagerMessage(_)
            | Self::Admitting(_)
            | Self::Announcing(_)
            | Self::Calling(_)
            | Self::Clearing(_)
            | Self::Over => None,
        }
    }

    /// When the current state's next timer expires, so that the state needs an [`StateMachineEvent::Timer`].
    pub(crate) fn poll_timeout(&self, core: &CommonState) -> Option<Instant> {
        match self {
            Self::Arriving | Self::Over => None,
            Self::PagerMessage(state) => Some(state.until),
            Self::Admitting(state) => Some(state.until),
            Self::Announcing(state) => Some(state.until),
            Self::Calling(state) => state.poll_timeout(),
            Self::Answering(state) => state.poll_timeout(core),
            Self::Connected(state) => state.poll_timeout(core),
            Self::Transferring(state) => state.poll_timeout(core),
            Self::Clearing(state) => state.poll_timeout(core),
        }
    }
}
