//! Decides when the postponed calls of one conversation move: those that attended transfers or a bridge have linked.
//!
//! Their fenced node may still carry the conversation, and moving one call would silence it. So they wait until two of
//! their parties could talk elsewhere, and then all move. They may be postponed on different nodes, each of which
//! reaches this decision from the others' replies.

use super::census::ask_all;
use crate::calls::Calls;
use crate::replication::wire::{LinkedPostponedCall, NodeIncarnation, TakeoverClaimsReply};
use ::call::CallId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The fewest reachable parties for which a takeover is worth losing the others.
pub(super) const MIN_TAKEOVER_REACHABLE_PARTIES: u32 = 2;
/// The most calls listed in one query. Each may have 64 links.
const LINKED_CALLS_PER_QUERY: usize = 256;

/// What a postponed call should do about its conversation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LinkedCallTakeoverVerdict {
    Wait,
    /// Enough parties are reachable, including all of its own, which can tell whether the conversation has ended.
    Lead,
    /// Another of the calls runs on a node that is not fenced.
    Follow,
    /// No node has reported one of the calls. It may be between two nodes.
    Unknown,
}

/// The latest replies about linked calls.
#[derive(Default)]
pub(super) struct LinkedCallReports {
    postponed: BTreeMap<CallId, LinkedPostponedCall>,
    running: BTreeSet<CallId>,
}

impl LinkedCallReports {
    /// Asks about the calls that are linked to this node's `own`. Each refresh reaches one link further.
    pub(super) async fn refresh(&mut self, here: &Arc<Calls>, own: &[LinkedPostponedCall]) {
        let known = own.iter().chain(self.postponed.values());
        let wanted =
            Vec::from_iter(BTreeSet::from_iter(known.flat_map(|it| it.links.iter().copied().chain([it.call]))));
        *self = Self::default();
        for calls in wanted.chunks(LINKED_CALLS_PER_QUERY) {
            let mut replies = ask_all(here, calls).await;
            replies.push(here.takeover.known(here, NodeIncarnation::of(&here.cluster), calls));
            for TakeoverClaimsReply { taken, linked, .. } in replies {
                self.running.extend(taken);
                self.postponed.extend(linked.into_iter().map(|it| (it.call, it)));
            }
        }
    }

    pub(super) fn verdict(&self, own: &LinkedPostponedCall) -> LinkedCallTakeoverVerdict {
        let (mut seen, mut unvisited) = (BTreeSet::from([own.call]), vec![own]);
        let (mut reachable, mut has_missing, mut is_complete) = (0_u32, false, true);
        while let Some(call) = unvisited.pop() {
            reachable = reachable.saturating_add(call.reachable);
            has_missing |= call.missing > 0;
            for link in call.links.iter().filter(|link| seen.insert(**link)) {
                match self.postponed.get(link) {
                    Some(other) => unvisited.push(other),
                    None if self.running.contains(link) => return LinkedCallTakeoverVerdict::Follow,
                    None => is_complete = false,
                }
            }
        }
        let may_lead = own.missing == 0 && own.reachable > 0;
        match is_complete {
            _ if may_lead && reachable >= MIN_TAKEOVER_REACHABLE_PARTIES => LinkedCallTakeoverVerdict::Lead,
            true if may_lead && !has_missing => LinkedCallTakeoverVerdict::Lead,
            true => LinkedCallTakeoverVerdict::Wait,
            false => LinkedCallTakeoverVerdict::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LinkedCallTakeoverVerdict::{Follow, Lead, Unknown, Wait};
    use super::*;

    const RUNNING_CALL: u64 = 8;
    const LOST_CALL: u64 = 9;

    /// Takes the reachable and the missing parties of each call, and its links by index.
    fn verdicts(calls: &[(u32, u32, &[u64])]) -> Vec<LinkedCallTakeoverVerdict> {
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
}
