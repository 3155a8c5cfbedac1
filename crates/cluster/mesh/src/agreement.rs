//! Decides which side has diverged when a member's tables differ from the leader's: the member, unless most others
//! differ from the leader too.

use placement::NodeId;
use primitives::clock::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a member's tables must differ from the Raft leader's before the leader treats either side as diverged. By
/// then all other members have reported their tables, which shows which side is wrong.
const PROOF: Duration = Duration::from_millis(1000);

/// The leader's verdict on whether a member's tables have diverged from its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// There is no sign of divergence.
    Alike,
    /// The tables differ, but it is not yet known which side has diverged.
    Open,
    /// The member's tables have diverged.
    Diverged,
    /// The leader's own tables have diverged.
    LeaderDiverged,
}

/// Which members' tables match this leader's.
#[derive(Debug, Default)]
pub(crate) struct Agreement {
    alike: BTreeSet<NodeId>,
    other: BTreeMap<NodeId, Instant>,
}

impl Agreement {
    /// Processes a member's report of its tables. `is_same` is `None` if they cannot be compared now.
    pub(crate) fn judge(&mut self, now: Instant, node: NodeId, is_same: Option<bool>) -> Verdict {
        match is_same {
            None if self.other.contains_key(&node) => Verdict::Open,
            None => Verdict::Alike,
            Some(true) => {
                self.other.remove(&node);
                self.alike.insert(node);
                Verdict::Alike
            }
            Some(false) => {
                self.alike.remove(&node);
                let since = *self.other.entry(node).or_insert(now);
                match self.other.len() > self.alike.len() + 1 {
                    _ if now.since(since) < PROOF => Verdict::Open,
                    true => Verdict::LeaderDiverged,
                    false => Verdict::Diverged,
                }
            }
        }
    }

    /// Drops members that are no longer reachable.
    pub(crate) fn retain(&mut self, is_heard: impl Fn(NodeId) -> bool) {
        self.alike.retain(|node| is_heard(*node));
        self.other.retain(|node, _| is_heard(*node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::at;

    #[test]
    fn who_differs_alone_is_wrong_once_that_is_sure() {
        let mut agreement = Agreement::default();
        assert_eq!(agreement.judge(at(0), 2, Some(false)), Verdict::Open);
        assert_eq!(agreement.judge(at(100), 3, Some(true)), Verdict::Alike);
        assert_eq!(agreement.judge(at(200), 2, None), Verdict::Open, "it cannot be compared, and differed before");
        assert_eq!(agreement.judge(at(1000), 2, Some(false)), Verdict::Diverged);
        assert_eq!(agreement.judge(at(1200), 2, Some(true)), Verdict::Alike, "it has taken the right ones");
        assert_eq!(agreement.judge(at(1400), 2, None), Verdict::Alike);
    }

    #[test]
    fn a_leader_that_differs_from_most_others_is_wrong_itself() {
        let mut agreement = Agreement::default();
        for node in [2, 3] {
            assert_eq!(agreement.judge(at(0), node, Some(false)), Verdict::Open);
        }
        assert_eq!(agreement.judge(at(1000), 2, Some(false)), Verdict::LeaderDiverged);
        agreement.retain(|node| node == 2);
        assert_eq!(agreement.judge(at(1200), 2, Some(false)), Verdict::Diverged, "of two the leader is right");
    }
}
