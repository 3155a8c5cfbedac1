//! Finding a call in the cluster: what a node reports about a call, and what the reports of all members mean together.

use crate::input::Input;
use crate::state::State;
use placement::NodeId;
use proto::{CallHolding, HoldingState, WireConvert};
use serde::{Deserialize, Serialize};

/// A node's report on a call that another node asks about. Nodes before protocol 14 read it by position.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum LocalCallStatus {
    /// The node has nothing, or only state from before the asking node took the call over.
    Nothing,
    /// The node holds a checkpoint, or has begun a takeover that it may give back.
    Checkpoint,
    /// The node has taken the call over, but a party is still ringing or has not moved yet.
    Unsettled,
    /// The node has connected both parties. Holds the hashes of the legs' Call-IDs.
    Connected([u64; 2]),
    /// The node took the call over and no longer has it.
    Ended,
    /// The node has taken the call over, and runs a release that reports no details.
    Taken,
}

impl WireConvert<CallHolding> for LocalCallStatus {
    fn into_wire(self) -> CallHolding {
        let state = match self {
            Self::Nothing => HoldingState::Nothing,
            Self::Checkpoint => HoldingState::Checkpoint,
            Self::Unsettled => HoldingState::Unsettled,
            Self::Connected(_) => HoldingState::Connected,
            Self::Ended => HoldingState::Ended,
            Self::Taken => HoldingState::Taken,
        };
        let legs = if let Self::Connected(legs) = self { legs.to_vec() } else { Vec::new() };
        CallHolding { state: state.into(), legs }
    }

    fn from_wire(CallHolding { state, legs }: CallHolding) -> Option<Self> {
        Some(match HoldingState::try_from(state).ok()? {
            HoldingState::Nothing => Self::Nothing,
            HoldingState::Checkpoint => Self::Checkpoint,
            HoldingState::Unsettled => Self::Unsettled,
            HoldingState::Connected => Self::Connected(legs.try_into().ok()?),
            HoldingState::Ended => Self::Ended,
            HoldingState::Taken => Self::Taken,
        })
    }
}

/// Orders the copies of one call. If two nodes were both fenced or restarted, the later copy wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CallVersion {
    /// How often the call had been taken over when the node had it.
    pub takeovers: u32,
    /// The node.
    pub node: NodeId,
}

/// A call that a node has started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RunningCall {
    /// Its state on that node.
    pub state: State,
    /// The version of this copy.
    pub version: CallVersion,
    /// Whether it has ended.
    pub has_ended: bool,
    /// The hashes of its legs' Call-IDs, if both parties are connected and no request is open.
    pub legs: Option<[u64; 2]>,
}

/// Everything that one node has of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Holdings {
    /// Whether the node has its lease.
    pub is_leased: bool,
    /// The call itself.
    pub running: Option<RunningCall>,
    /// The node has postponed the call.
    pub is_postponed: bool,
    /// The node stores a replica that the asking node has not sent since it rejoined, or has queued the takeover.
    pub has_checkpoint: bool,
    /// The node has written the final CDR after a takeover, or waits only for its standby to do so.
    pub has_final_cdr: bool,
    /// The version of an undecided CDR.
    pub undecided_cdr: Option<CallVersion>,
    /// The legs that the node had connected or closed, if the call has ended recently.
    pub past_legs: Option<[u64; 2]>,
}

impl Holdings {
    /// The report for a node that has the call in the version `asker`.
    #[must_use]
    pub fn report(&self, asker: CallVersion) -> LocalCallStatus {
        if self.is_postponed {
            return LocalCallStatus::Checkpoint;
        }
        // A CDR that is final cannot yield to the asker's, whichever takeover was later.
        let has_cdr = self.has_final_cdr || self.undecided_cdr.is_some_and(|own| own > asker);
        let mut has_had_call = has_cdr;
        // A node that has handed the call over has no claim of its own: it waits for the same answer as the asker.
        if let Some(call) = self.running.filter(|call| !call.state.has_left()) {
            let is_later = call.version > asker;
            if call.state.is_tentative() && call.version.node != asker.node {
                return LocalCallStatus::Checkpoint;
            }
            let is_owner = self.is_leased && (call.state.bills() || call.state == State::Finished);
            if !call.has_ended && is_owner {
                return call.legs.map_or(LocalCallStatus::Unsettled, LocalCallStatus::Connected);
            }
            if !call.has_ended && is_later {
                return LocalCallStatus::Unsettled;
            }
            // An owner is about to finalise the CDR of a call that has ended.
            has_had_call = is_later || (call.has_ended && (is_owner || has_cdr));
        }
        if self.has_checkpoint {
            LocalCallStatus::Checkpoint
        } else if has_had_call {
            self.past_legs.map_or(LocalCallStatus::Ended, LocalCallStatus::Connected)
        } else {
            LocalCallStatus::Nothing
        }
    }
}

/// What became of a call, according to all members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Location {
    /// Another node has connected the legs whose Call-IDs have these hashes. The call may since have ended there.
    Connected([u64; 2]),
    /// A node has the call, and has not connected both parties yet.
    Unsettled,
    /// A node on an older release has taken the call over, and reports no details.
    Taken,
    /// A node took the call over, and it has ended there, possibly without reaching both parties.
    Over,
    /// No node has taken the call over, and none can any more.
    Unclaimed,
    /// A node may yet take the call over or give it back, or has not responded.
    Undecided,
}

impl Location {
    /// Combines one round of reports. `None` stands for a member that may have the call and has not responded.
    #[must_use]
    pub fn of(reports: &[Option<LocalCallStatus>]) -> Self {
        for report in reports {
            if let Some(LocalCallStatus::Connected(legs)) = report {
                return Self::Connected(*legs);
            }
        }
        let has = |status| reports.contains(&Some(status));
        if has(LocalCallStatus::Unsettled) {
            Self::Unsettled
        } else if has(LocalCallStatus::Taken) {
            Self::Taken
        } else if has(LocalCallStatus::Checkpoint) || reports.contains(&None) {
            Self::Undecided
        } else if has(LocalCallStatus::Ended) {
            Self::Over
        } else {
            Self::Unclaimed
        }
    }

    /// Whether the result relies on no node having the call. Members are asked in turn, and a call may move from one
    /// that has not been asked to one that has, so a second round must confirm it.
    #[must_use]
    pub const fn needs_second_round(self) -> bool {
        matches!(self, Self::Over | Self::Unclaimed)
    }

    /// The result of this round and a `second` one together.
    #[must_use]
    pub fn confirmed_by(self, second: Self) -> Self {
        if second.needs_second_round() && self != second { Self::Undecided } else { second }
    }

    /// The input for the asking node; `None` while it must wait.
    #[must_use]
    pub const fn input(self) -> Option<Input> {
        match self {
            Self::Connected(_) | Self::Taken => Some(Input::ConnectedElsewhere),
            Self::Unsettled => Some(Input::TakenElsewhere),
            Self::Over => Some(Input::EndedElsewhere),
            Self::Unclaimed => Some(Input::Unclaimed),
            Self::Undecided => None,
        }
    }

    /// Whether the leg with this hash is known not to be connected at any other node.
    #[must_use]
    pub fn lacks_leg(self, leg: u64) -> bool {
        match self {
            Self::Over | Self::Unclaimed => true,
            Self::Connected(legs) => !legs.contains(&leg),
            Self::Unsettled | Self::Taken | Self::Undecided => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LocalCallStatus::{Checkpoint, Connected, Ended, Nothing, Taken, Unsettled};
    use super::*;

    const FORMER: CallVersion = CallVersion { takeovers: 0, node: 3 };
    const SUCCESSOR: CallVersion = CallVersion { takeovers: 1, node: 2 };

    fn running(state: State, version: CallVersion) -> Holdings {
        let call = RunningCall { state, version, has_ended: false, legs: Some([1, 2]) };
        Holdings { is_leased: true, running: Some(call), ..Holdings::default() }
    }

    #[test]
    fn call_resumes_only_if_every_member_has_nothing_of_it() {
        assert_eq!(Location::of(&[Some(Nothing), Some(Nothing)]), Location::Unclaimed);
        assert_eq!(Location::of(&[Some(Nothing), None]), Location::Undecided);
        assert_eq!(Location::of(&[Some(Checkpoint), Some(Nothing)]), Location::Undecided);
        assert_eq!(Location::of(&[Some(Nothing), Some(Ended)]), Location::Over);
        assert_eq!(Location::Undecided.confirmed_by(Location::Unclaimed), Location::Undecided);
    }

    #[test]
    fn call_that_has_ended_on_one_node_may_go_on_at_another() {
        assert_eq!(Location::of(&[Some(Ended), Some(Connected([1, 2])), None]), Location::Connected([1, 2]));
        assert_eq!(Location::of(&[Some(Ended), Some(Checkpoint), Some(Unsettled)]), Location::Unsettled);
        assert_eq!(Location::of(&[Some(Ended), Some(Taken)]), Location::Taken);
        assert_eq!(Location::of(&[Some(Ended), Some(Checkpoint)]), Location::Undecided);
        assert_eq!(Location::of(&[Some(Ended), None]), Location::Undecided);
    }

    #[test]
    fn former_node_keeps_the_call_until_the_takeover_is_committed() {
        assert_eq!(running(State::Tentative, SUCCESSOR).report(FORMER), Checkpoint);
        assert_eq!(running(State::Owner, SUCCESSOR).report(FORMER), Connected([1, 2]));
    }

    #[test]
    fn later_of_two_fenced_copies_wins() {
        assert_eq!(running(State::InDoubt, SUCCESSOR).report(FORMER), Unsettled);
        assert_eq!(running(State::InDoubt, FORMER).report(SUCCESSOR), Nothing);
    }

    #[test]
    fn bye_goes_only_to_a_leg_that_the_new_owner_does_not_have() {
        assert!(!Location::Connected([1, 2]).lacks_leg(1) && Location::Connected([1, 2]).lacks_leg(3));
        assert!(Location::Over.lacks_leg(1) && !Location::Taken.lacks_leg(1));
    }
}
