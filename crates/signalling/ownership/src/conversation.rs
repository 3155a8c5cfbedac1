//! Decides when the postponed calls of one conversation move: those that attended transfers or a bridge have linked.
//!
//! Their fenced node may still carry the conversation, and moving one call would silence it. So they wait until two of
//! their parties could talk elsewhere, and then all move. They may be postponed on different nodes, each of which
//! reaches this decision from the others' replies.

use crate::input::Input;
use call_record::CallId;
use primitives::clock::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The fewest reachable parties for which a takeover is worth losing the others.
pub(crate) const MIN_TAKEOVER_REACHABLE_PARTIES: u32 = 2;
/// How long a call waits for a linked one that no node reports.
const MISSING_LINKED_CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// For this long, a linked call moves without asking its parties first, like one that was never postponed.
const LINKED_CALL_FAST_TAKEOVER_WINDOW: Duration = Duration::from_secs(1);

/// A postponed call that shares its conversation with others.
#[derive(Debug, PartialEq, Eq)]
pub struct LinkedPostponedCall {
    /// The call.
    pub call: CallId,
    /// The calls that it is linked to.
    pub links: Vec<CallId>,
    /// The number of its parties that its node reaches.
    pub reachable: u32,
    /// The number of those that its node still searches for.
    pub missing: u32,
}

proto::convert!(LinkedPostponedCall, LinkedCall);

/// What a postponed call should do about its conversation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConversationVerdict {
    /// Too few parties are reachable.
    Wait,
    /// Enough parties are reachable, including all of its own, which can tell whether the conversation has ended.
    Lead,
    /// Another of the calls runs on a node that is not fenced.
    Follow,
    /// No node has reported one of the calls. It may be between two nodes.
    Unknown,
}

/// One call's wait for its conversation.
#[derive(Clone, Copy, Debug)]
pub struct ConversationWait {
    /// When the call was postponed.
    since: Instant,
    /// When all linked calls were last reported.
    complete_at: Instant,
    /// A party is a SIP peer, rather than a service such as voicemail.
    has_peer: bool,
}

impl ConversationWait {
    /// Starts the wait. `has_peer` says that a party is a SIP peer, which can be asked whether it has left.
    #[must_use]
    pub const fn new(now: Instant, has_peer: bool) -> Self {
        Self { since: now, complete_at: now, has_peer }
    }

    /// The input for a verdict on a call of which `missing` parties have not been found.
    pub fn input(&mut self, now: Instant, verdict: ConversationVerdict, missing: u32) -> Option<Input> {
        match verdict {
            ConversationVerdict::Follow => Some(Input::ConversationMoved),
            ConversationVerdict::Unknown => {
                let is_overdue = now.since(self.complete_at) >= MISSING_LINKED_CALL_TIMEOUT;
                (missing == 0 && is_overdue).then_some(Input::ConversationMoved)
            }
            ConversationVerdict::Lead if now.since(self.since) < LINKED_CALL_FAST_TAKEOVER_WINDOW => {
                Some(Input::ConversationMoved)
            }
            ConversationVerdict::Lead if self.has_peer => Some(Input::PartiesFound),
            // A service cannot be asked, so its call follows that of the peer.
            ConversationVerdict::Lead | ConversationVerdict::Wait => {
                self.complete_at = now;
                None
            }
        }
    }
}

/// The latest replies about linked calls.
#[derive(Default, Debug)]
pub struct LinkedCallReports {
    postponed: BTreeMap<CallId, LinkedPostponedCall>,
    running: BTreeSet<CallId>,
}

impl LinkedCallReports {
    /// Forgets the replies, and returns the calls to ask about for this node's `own`. Each round reaches one link
    /// further.
    pub fn begin_round(&mut self, own: &[LinkedPostponedCall]) -> Vec<CallId> {
        let mut wanted = BTreeSet::new();
        for call in own.iter().chain(self.postponed.values()) {
            wanted.insert(call.call);
            wanted.extend(&call.links);
        }
        *self = Self::default();
        wanted.into_iter().collect()
    }

    /// Adds one node's reply.
    pub fn add_reply(&mut self, running: Vec<CallId>, postponed: Vec<LinkedPostponedCall>) {
        self.running.extend(running);
        self.postponed.extend(postponed.into_iter().map(|linked| (linked.call, linked)));
    }

    /// The verdict for one of this node's calls.
    #[must_use]
    pub fn verdict(&self, own: &LinkedPostponedCall) -> ConversationVerdict {
        let mut seen = BTreeSet::from([own.call]);
        let mut unvisited = vec![own];
        let mut reachable = 0_u32;
        let mut has_missing = false;
        let mut is_complete = true;
        while let Some(call) = unvisited.pop() {
            reachable = reachable.saturating_add(call.reachable);
            has_missing |= call.missing > 0;
            for link in call.links.iter().filter(|link| seen.insert(**link)) {
                match self.postponed.get(link) {
                    Some(other) => unvisited.push(other),
                    None if self.running.contains(link) => return ConversationVerdict::Follow,
                    None => is_complete = false,
                }
            }
        }
        let may_lead = own.missing == 0 && own.reachable > 0;
        let has_all = is_complete && !has_missing;
        if may_lead && (has_all || reachable >= MIN_TAKEOVER_REACHABLE_PARTIES) {
            ConversationVerdict::Lead
        } else if is_complete {
            ConversationVerdict::Wait
        } else {
            ConversationVerdict::Unknown
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ConversationVerdict::{Follow, Lead, Unknown, Wait};
    use super::*;

    const RUNNING_CALL: u64 = 8;
    const LOST_CALL: u64 = 9;

    /// Takes the reachable and the missing parties of each call, and its links by index.
    fn verdicts(calls: &[(u32, u32, &[u64])]) -> Vec<ConversationVerdict> {
        let id = |call| CallId { call, ..CallId::default() };
        let postponed = (0..).map(id).zip(calls).map(|(call, &(reachable, missing, links))| {
            (call, LinkedPostponedCall { call, links: links.iter().copied().map(id).collect(), reachable, missing })
        });
        let all = LinkedCallReports { postponed: postponed.collect(), running: [id(RUNNING_CALL)].into() };
        all.postponed.values().map(|call| all.verdict(call)).collect()
    }

    #[test]
    fn chain_of_transfers_waits_for_both_ends() {
        assert_eq!(verdicts(&[(1, 0, &[1]), (0, 0, &[0, 2]), (0, 1, &[1])]), [Wait; 3]);
        assert_eq!(verdicts(&[(1, 0, &[1]), (0, 0, &[0, 2]), (1, 0, &[1])]), [Lead, Wait, Lead]);
        assert_eq!(verdicts(&[(0, 0, &[RUNNING_CALL, 1]), (0, 1, &[0])]), [Follow; 2]);
    }

    #[test]
    fn one_missing_party_does_not_hold_up_a_conference() {
        assert_eq!(verdicts(&[(0, 1, &[1, 2]), (1, 0, &[0]), (1, 0, &[0])]), [Wait, Lead, Lead]);
        assert_eq!(verdicts(&[(1, 1, &[1]), (0, 1, &[0])]), [Wait; 2]);
    }

    #[test]
    fn call_does_not_wait_for_one_whose_parties_have_left() {
        assert_eq!(verdicts(&[(1, 0, &[1]), (0, 0, &[0])]), [Lead, Wait]);
    }

    #[test]
    fn unreported_call_may_have_a_missing_party() {
        assert_eq!(verdicts(&[(1, 0, &[LOST_CALL])]), [Unknown]);
    }

    #[test]
    fn unreported_link_holds_a_call_up_only_for_a_while() {
        let at = |seconds: u64| Instant::from_micros(seconds * 1_000_000);
        let mut wait = ConversationWait::new(at(10), true);
        assert_eq!(wait.input(at(10), Lead, 0), Some(Input::ConversationMoved));
        assert_eq!(wait.input(at(11), Lead, 0), Some(Input::PartiesFound));
        assert_eq!(wait.input(at(12), Wait, 0), None);
        assert_eq!(wait.input(at(14), Unknown, 0), None);
        assert_eq!(wait.input(at(15), Unknown, 1), None);
        assert_eq!(wait.input(at(15), Unknown, 0), Some(Input::ConversationMoved));
    }
}
