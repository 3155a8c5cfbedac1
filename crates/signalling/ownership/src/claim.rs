//! Classifies a checkpoint that is offered to this node.

use crate::conversation::MIN_TAKEOVER_REACHABLE_PARTIES;
use crate::input::Input;
use std::time::Duration;

/// A call whose last checkpoint or keepalive is this much older than its node's last heartbeat has ended, and the
/// request to delete its checkpoint was lost.
const MAX_TAKEOVER_CHECKPOINT_AGE: Duration = Duration::from_secs(15);
/// An unanswered call is not routed again after this time without an update, because it may have been answered or
/// cancelled meanwhile.
pub const MAX_UNANSWERED_TAKEOVER_AGE: Duration = Duration::from_secs(6);

/// What is known about the node that had a call.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum FormerNode {
    /// It is draining, and has found that the parties respond.
    Draining,
    /// It is fenced. It may be dead, or only partitioned and still serving the call.
    Silent,
    /// Its SIP port is closed, or it was removed. Its kernel may still forward audio.
    Down,
    /// It reaches no party, is this node, or is in a cluster whose protocol cannot postpone a takeover.
    NotServing,
}

/// The facts about an offered checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Claim {
    /// The node that had the call.
    pub former: FormerNode,
    /// Whether the call was answered.
    pub is_answered: bool,
    /// The time since the call was last known to be up.
    pub age: Duration,
    /// For how long its node sent heartbeats after that.
    pub overdue: Duration,
    /// The parties that this node must [await](FormerNode::awaits_party).
    pub awaited_parties: usize,
    /// The legs that lead to a peer or a service, rather than to a linked call.
    pub parties: u32,
    /// Whether the call shares its conversation with others.
    pub is_linked: bool,
}

impl FormerNode {
    /// Whether a takeover waits for a party that has not responded yet. One that `is_tied` to the former node by NAT or
    /// a connection is awaited even if that node is down, because its kernel may still forward the audio.
    #[must_use]
    pub const fn awaits_party(self, is_answered: bool, is_tied: bool) -> bool {
        match self {
            Self::Silent => true,
            Self::Down => is_answered && is_tied,
            Self::Draining | Self::NotServing => false,
        }
    }
}

impl Claim {
    /// The input for a call that this node does not have yet.
    #[must_use]
    pub fn classify(&self) -> Input {
        if self.overdue > MAX_TAKEOVER_CHECKPOINT_AGE {
            return Input::ClaimStale;
        }
        if !self.is_answered {
            let is_outdated = self.age > MAX_UNANSWERED_TAKEOVER_AGE;
            return match (self.former == FormerNode::Silent, is_outdated) {
                (true, false) => Input::ClaimSetup,
                (true, true) => Input::ClaimOutdatedSetup,
                (false, false) => Input::ClaimFinal,
                (false, true) => Input::ClaimLostSetup,
            };
        }
        let awaits_links = self.is_linked && self.parties < MIN_TAKEOVER_REACHABLE_PARTIES;
        match self.former {
            FormerNode::Silent | FormerNode::Down if self.awaited_parties > 0 || awaits_links => Input::ClaimPostponed,
            FormerNode::Silent | FormerNode::Draining => Input::ClaimTentative,
            FormerNode::Down | FormerNode::NotServing => Input::ClaimFinal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRESH: Claim = Claim {
        former: FormerNode::Silent,
        is_answered: true,
        age: Duration::from_secs(1),
        overdue: Duration::ZERO,
        awaited_parties: 0,
        parties: 2,
        is_linked: false,
    };

    #[test]
    fn takeover_is_final_only_if_the_former_node_is_known_not_to_serve_the_call() {
        let classify = |former| Claim { former, ..FRESH }.classify();
        assert_eq!(classify(FormerNode::Silent), Input::ClaimTentative);
        assert_eq!(classify(FormerNode::Draining), Input::ClaimTentative);
        assert_eq!(classify(FormerNode::Down), Input::ClaimFinal);
        assert_eq!(classify(FormerNode::NotServing), Input::ClaimFinal);
    }

    #[test]
    fn takeover_waits_for_a_missing_party_and_for_linked_calls() {
        assert_eq!(Claim { awaited_parties: 1, ..FRESH }.classify(), Input::ClaimPostponed);
        assert_eq!(Claim { is_linked: true, parties: 1, ..FRESH }.classify(), Input::ClaimPostponed);
        assert_eq!(Claim { is_linked: true, ..FRESH }.classify(), Input::ClaimTentative);
        assert!(FormerNode::Down.awaits_party(true, true) && !FormerNode::Down.awaits_party(true, false));
    }

    #[test]
    fn old_setup_is_ended_only_if_its_node_is_gone() {
        let old = Claim { is_answered: false, age: Duration::from_secs(7), ..FRESH };
        assert_eq!(old.classify(), Input::ClaimOutdatedSetup);
        assert_eq!(Claim { former: FormerNode::Down, ..old }.classify(), Input::ClaimLostSetup);
        assert_eq!(Claim { age: FRESH.age, ..old }.classify(), Input::ClaimSetup);
        assert_eq!(Claim { overdue: Duration::from_secs(16), ..old }.classify(), Input::ClaimStale);
    }
}
