//! Decides which side has diverged when a member's tables differ from the leader's: the member, unless most others
//! differ from the leader too.

use placement::NodeId;
use primitives::clock::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a member's tables must differ from the Raft leader's before the leader treats either side as diverged. By
/// then all other members have reported their tables, which shows which side is wrong.
const TABLES_DIVERGENCE_GRACE: Duration = Duration::from_millis(1000);

/// The leader's verdict on whether a member's tables have diverged from its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DivergenceVerdict {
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
pub(crate) struct DivergenceDetector {
    alike: BTreeSet<NodeId>,
    other: BTreeMap<NodeId, Instant>,
}

impl DivergenceDetector {
    /// Processes a member's report of its tables. `is_same` is `None` if they cannot be compared now.
    pub(crate) fn judge(&mut self, now: Instant, node: NodeId, is_same: Option<bool>) -> DivergenceVerdict {
        match is_same {
            None if self.other.contains_key(&node) => DivergenceVerdict::Open,
            None => DivergenceVerdict::Alike,
            Some(true) => {
                self.other.remove(&node);
                self.alike.insert(node);
                DivergenceVerdict::Alike
            }
            Some(false) => {
                self.alike.remove(&node);
                let since = *self.other.entry(node).or_insert(now);
                match self.other.len() > self.alike.len() + 1 {
                    _ if now.since(since) < TABLES_DIVERGENCE_GRACE => DivergenceVerdict::Open,
                    true => DivergenceVerdict::LeaderDiverged,
                    false => DivergenceVerdict::Diverged,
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
    fn sole_differing_member_counts_as_diverged_after_the_grace_period() {
        let mut agreement = DivergenceDetector::default();
        assert_eq!(agreement.judge(at(0), 2, Some(false)), DivergenceVerdict::Open);
        assert_eq!(agreement.judge(at(100), 3, Some(true)), DivergenceVerdict::Alike);
        assert_eq!(
            agreement.judge(at(200), 2, None),
            DivergenceVerdict::Open,
            "it cannot be compared, and differed before"
        );
        assert_eq!(agreement.judge(at(1000), 2, Some(false)), DivergenceVerdict::Diverged);
        assert_eq!(agreement.judge(at(1200), 2, Some(true)), DivergenceVerdict::Alike, "it has taken the right ones");
        assert_eq!(agreement.judge(at(1400), 2, None), DivergenceVerdict::Alike);
    }

    #[test]
    fn leader_that_differs_from_most_members_counts_as_diverged() {
        let mut agreement = DivergenceDetector::default();
        for node in [2, 3] {
            assert_eq!(agreement.judge(at(0), node, Some(false)), DivergenceVerdict::Open);
        }
        assert_eq!(agreement.judge(at(1000), 2, Some(false)), DivergenceVerdict::LeaderDiverged);
        agreement.retain(|node| node == 2);
        assert_eq!(
            agreement.judge(at(1200), 2, Some(false)),
            DivergenceVerdict::Diverged,
            "of two the leader is right"
        );
    }
}
