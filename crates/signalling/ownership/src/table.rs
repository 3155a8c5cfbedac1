//! The transitions. `docs/internals/takeover.md` has the same rows, with their reasons.

#![allow(clippy::wildcard_enum_match_arm, reason = "an input without a row changes nothing; a test lists them all")]

use crate::action::Action;
use crate::input::{Input, Lease};
use crate::state::State;

/// The result of an input.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Transition {
    /// The call's state afterwards.
    pub state: State,
    /// What the node must do.
    pub action: Option<Action>,
}

const fn enter(state: State) -> Option<Transition> {
    Some(Transition { state, action: None })
}

const fn enter_and(state: State, action: Action) -> Option<Transition> {
    Some(Transition { state, action: Some(action) })
}

impl State {
    /// The transition for an input. `None` if the input changes nothing.
    #[must_use]
    pub fn next(self, input: Input, lease: Lease) -> Option<Transition> {
        let is_leased = lease == Lease::Held;
        if !is_leased && matches!(input, Input::OfferReceived | Input::OwnCheckpointReceived) {
            return enter_and(self, Action::RefuseOffer);
        }
        match self {
            Self::Absent => absent(input),
            Self::Standby | Self::SecondStandby | Self::Offered | Self::OfferInDoubt => replica(self, input),
            Self::Searching | Self::Asking | Self::Due | Self::GivenBack | Self::Waiting | Self::PartiesGone => {
                postponed(self, input).or_else(|| postponed_call(self, input, is_leased))
            }
            Self::SetupSearching | Self::SetupAsking | Self::SetupDue | Self::SetupOutdated => {
                postponed(self, input).or_else(|| postponed_setup(self, input, is_leased))
            }
            Self::Owner | Self::Kept | Self::Pinned | Self::Tentative | Self::Finished => {
                running(self, input, is_leased)
            }
            Self::InDoubt | Self::TentativeInDoubt => in_doubt(self, input, is_leased),
            Self::Leaving | Self::LeavingEnded | Self::HandedOver | Self::Left => departing(self, input, is_leased),
            Self::Ceded | Self::Crashed => dropped(self, input),
        }
    }

    /// Applies an input, and returns what the node must do.
    pub fn handle(&mut self, input: Input, lease: Lease) -> Option<Action> {
        let transition = self.next(input, lease)?;
        *self = transition.state;
        transition.action
    }
}

fn absent(input: Input) -> Option<Transition> {
    match input {
        Input::Replicated => enter(State::Standby),
        Input::ReplicatedSecond => enter(State::SecondStandby),
        Input::Restarted => enter(State::Crashed),
        Input::OfferReceived | Input::OwnCheckpointReceived => enter_and(State::Absent, Action::Examine),
        Input::ClaimFinal => enter_and(State::Owner, Action::TakeOver),
        Input::ClaimTentative => enter_and(State::Tentative, Action::TakeOver),
        Input::ClaimPostponed => enter_and(State::Searching, Action::Search),
        Input::ClaimSetup => enter_and(State::SetupSearching, Action::Search),
        Input::ClaimOutdatedSetup => enter_and(State::SetupOutdated, Action::Store),
        Input::ClaimLostSetup => enter_and(State::Absent, Action::EndParties),
        Input::ClaimStale => enter_and(State::Absent, Action::DropReplica),
        _ => None,
    }
}

fn replica(state: State, input: Input) -> Option<Transition> {
    use State::{Absent, OfferInDoubt, Offered, SecondStandby, Standby};
    match (state, input) {
        (Standby | SecondStandby, Input::Released) => enter_and(Absent, Action::DropReplica),
        (_, Input::Fenced | Input::HangupReported | Input::TakenElsewhere) => enter_and(Absent, Action::DropReplica),
        (SecondStandby, Input::PrimaryLost) => enter(Standby),
        (Standby, Input::OwnerLost) => enter_and(Offered, Action::Offer),
        (Standby | OfferInDoubt, Input::ShardMovedOn) => enter_and(state, Action::AskMembers),
        (Offered | OfferInDoubt, Input::OfferAccepted) => enter_and(Absent, Action::DropReplica),
        (Offered, Input::OfferRefused) => enter(Standby),
        (Offered, Input::OfferUnanswered) => enter(OfferInDoubt),
        (OfferInDoubt, Input::OwnerLost) => enter_and(OfferInDoubt, Action::RepeatOffer),
        (OfferInDoubt, Input::SuccessorFenced) => enter(Standby),
        _ => None,
    }
}

/// The rows that all postponed states share.
fn postponed(state: State, input: Input) -> Option<Transition> {
    match input {
        Input::OfferReceived | Input::OwnCheckpointReceived => enter_and(state, Action::IgnoreOffer),
        Input::Fenced => enter_and(State::Absent, Action::Forget),
        Input::HangupReported => enter_and(State::Absent, Action::Release),
        Input::OperatorHangup => enter_and(State::Absent, Action::EndParties),
        _ => None,
    }
}

fn postponed_call(state: State, input: Input, is_leased: bool) -> Option<Transition> {
    use State::{Absent, Asking, Due, GivenBack, Owner, PartiesGone, Searching, Tentative, Waiting};
    match (state, input) {
        (Searching, Input::PartiesFound) => enter_and(Asking, Action::AskParties),
        (Asking, Input::PartiesPresent) => enter(Due),
        (Asking, Input::PartiesLeft) => enter_and(PartiesGone, Action::StandDown),
        (Searching | GivenBack, Input::SearchExpired) => enter_and(Waiting, Action::StandDown),
        (Searching | GivenBack | Waiting | PartiesGone, Input::FormerHasCall | Input::FormerHasCdr) => {
            enter_and(Absent, Action::Release)
        }
        (Searching | Asking | Due | GivenBack | Waiting, Input::DurationLimit) => enter_and(Absent, Action::EndParties),
        // The remaining rows start the call.
        _ if !is_leased => None,
        (Due, Input::Leased | Input::FormerHasCall) => enter_and(Tentative, Action::TakeOver),
        (Searching | Due | GivenBack, Input::FormerGone) => enter_and(Owner, Action::TakeOver),
        (Searching | Asking | Due | GivenBack, Input::PartyHungUp) => enter_and(Owner, Action::TakeOver),
        (Searching, Input::ConversationMoved) => enter_and(Owner, Action::TakeOver),
        (Searching | Due | GivenBack | Waiting | PartiesGone, Input::FormerLostCall) => {
            enter_and(Owner, Action::TakeOver)
        }
        (Searching | Due | GivenBack | Waiting | PartiesGone, Input::FormerLostCallLongAgo) => {
            enter_and(Owner, Action::TakeOverAndEnd)
        }
        _ => None,
    }
}

fn postponed_setup(state: State, input: Input, is_leased: bool) -> Option<Transition> {
    use State::{Absent, Owner, SetupAsking, SetupDue, SetupOutdated, SetupSearching};
    match (state, input) {
        (SetupSearching, Input::PartiesFound) => enter_and(SetupAsking, Action::AskParties),
        (SetupAsking, Input::PartiesPresent) => enter(SetupDue),
        (SetupAsking, Input::PartiesLeft) => enter(SetupSearching),
        (SetupSearching | SetupAsking | SetupDue, Input::SetupExpired) => enter_and(SetupOutdated, Action::StandDown),
        (SetupSearching | SetupDue | SetupOutdated, Input::FormerHasCall | Input::FormerHasCdr) => {
            enter_and(Absent, Action::Release)
        }
        // The remaining rows contact the parties.
        _ if !is_leased => None,
        (SetupDue, Input::Leased) => enter_and(Owner, Action::TakeOver),
        (SetupSearching | SetupDue, Input::FormerGone | Input::FormerLostCall) => enter_and(Owner, Action::TakeOver),
        (SetupOutdated, Input::FormerGone | Input::FormerLostCall | Input::FormerLostCallLongAgo) => {
            enter_and(Absent, Action::EndParties)
        }
        _ => None,
    }
}

fn running(state: State, input: Input, is_leased: bool) -> Option<Transition> {
    use State::{
        Absent, Ceded, Finished, GivenBack, InDoubt, Kept, Leaving, Owner, Pinned, Tentative, TentativeInDoubt,
    };
    match (state, input) {
        (_, Input::OfferReceived | Input::OwnCheckpointReceived) => enter_and(state, Action::IgnoreOffer),
        (Owner | Kept | Pinned | Tentative, Input::HangupReported | Input::OperatorHangup) => {
            enter_and(state, Action::EndCall)
        }
        (Owner | Kept | Pinned, Input::Closed) => enter(Finished),
        (Owner | Kept | Pinned, Input::Fenced) => enter(InDoubt),
        (Tentative, Input::Fenced) => enter(TentativeInDoubt),
        (Finished, Input::Fenced) => enter_and(Absent, Action::Abandon),
        (Owner | Kept | Pinned, Input::Superseded | Input::OwnerUnknown) if !is_leased => {
            enter_and(Ceded, Action::Cede)
        }
        (Tentative, Input::Committed) => enter(Owner),
        (Tentative, Input::PartyStayed) if is_leased => enter_and(GivenBack, Action::GiveBack),
        (Owner | Kept, Input::Drain) if is_leased => enter_and(state, Action::ProbeParties),
        (Owner | Kept, Input::PartiesFound) if is_leased => enter_and(Leaving, Action::HandOver),
        (Owner | Kept | Pinned, Input::UrgentDrain) if is_leased => enter_and(Leaving, Action::HandOver),
        (Owner, Input::PartyMissing) => enter(Kept),
        (Kept | Pinned, Input::DrainBegan) => enter(Owner),
        _ => None,
    }
}

fn in_doubt(state: State, input: Input, is_leased: bool) -> Option<Transition> {
    use State::{Absent, Ceded, InDoubt, Owner, Tentative, TentativeInDoubt};
    match (state, input) {
        (_, Input::OwnCheckpointReceived) => enter_and(state, Action::IgnoreOffer),
        (_, Input::OfferReceived) => enter_and(state, Action::RefuseOfferAndCede),
        (_, Input::HangupReported | Input::OperatorHangup) => enter_and(state, Action::EndCall),
        (InDoubt, Input::Unclaimed) if is_leased => enter_and(Owner, Action::Resume),
        (TentativeInDoubt, Input::Unclaimed) if is_leased => enter_and(Tentative, Action::Resume),
        (_, Input::TakenElsewhere | Input::ConnectedElsewhere | Input::EndedElsewhere) => {
            enter_and(Ceded, Action::Cede)
        }
        (_, Input::Superseded) if !is_leased => enter_and(Ceded, Action::Cede),
        (_, Input::OwnerUnknown) => enter_and(Ceded, Action::Cede),
        (TentativeInDoubt, Input::Committed) => enter(InDoubt),
        (InDoubt, Input::Closed) => enter_and(Absent, Action::Abandon),
        _ => None,
    }
}

fn departing(state: State, input: Input, is_leased: bool) -> Option<Transition> {
    use State::{Absent, Ceded, HandedOver, InDoubt, Leaving, LeavingEnded, Left, Owner, Pinned};
    match (state, input) {
        (HandedOver, Input::OfferReceived) => enter_and(HandedOver, Action::RefuseOfferAndCede),
        (HandedOver, Input::OwnCheckpointReceived) => enter_and(HandedOver, Action::IgnoreOffer),
        (_, Input::OfferReceived | Input::OwnCheckpointReceived) => enter_and(state, Action::RefuseOffer),
        (Leaving | LeavingEnded, Input::HangupReported | Input::OperatorHangup) => enter_and(state, Action::EndCall),
        (Leaving, Input::PartyHungUp) => enter(LeavingEnded),
        (Leaving | LeavingEnded, Input::OfferRefused) => enter(Owner),
        (Leaving | LeavingEnded, Input::OfferUnanswered) => enter_and(state, Action::AskMembers),
        (Leaving | LeavingEnded, Input::OfferAccepted) => enter_and(HandedOver, Action::WatchHandover),
        (
            HandedOver,
            Input::TakenElsewhere | Input::TakenWhileAudible | Input::ConnectedElsewhere | Input::EndedElsewhere,
        ) => enter_and(Left, Action::Leave),
        (HandedOver, Input::Unclaimed) if is_leased => enter_and(Pinned, Action::Resume),
        (HandedOver, Input::Fenced | Input::Isolated) => enter(InDoubt),
        (HandedOver, Input::OwnerUnknown) => enter_and(Ceded, Action::Cede),
        (Left, Input::OverlapOver) => enter_and(Absent, Action::Abandon),
        _ => None,
    }
}

fn dropped(state: State, input: Input) -> Option<Transition> {
    use State::{Absent, Ceded, Crashed};
    match (state, input) {
        (Ceded, Input::Unclaimed | Input::ConnectedElsewhere | Input::EndedElsewhere) => {
            enter_and(Absent, Action::SendTeardowns)
        }
        (Ceded, Input::OwnerUnknown) => enter(Absent),
        (Crashed, Input::Unclaimed | Input::EndedElsewhere) => enter_and(Absent, Action::TearDown),
        (Crashed, Input::ConnectedElsewhere) => enter_and(Ceded, Action::Cede),
        _ => None,
    }
}
