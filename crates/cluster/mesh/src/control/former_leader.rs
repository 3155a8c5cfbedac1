//! Tracks which leader this node last followed and since when, so that as a new leader it can reason about its
//! predecessor's lease.

use crate::timing::{LEASE_MARGIN, MAX_LEASE};
use placement::NodeId;
use primitives::clock::Instant;

/// Tracks which other node was most recently seen as Raft leader.
#[derive(Debug, Default)]
pub(super) struct FormerLeader(Option<ObservedLeader>);

#[derive(Clone, Copy, Debug)]
struct ObservedLeader {
    node: NodeId,
    term: u64,
    since: Instant,
}

impl FormerLeader {
    /// Records the other node that leads in this term, if any is known.
    pub(super) fn see(&mut self, now: Instant, leader: Option<NodeId>, term: u64) {
        let Some(node) = leader else { return };
        if self.0.is_none_or(|seen| (seen.node, seen.term) != (node, term)) {
            self.0 = Some(ObservedLeader { node, term, since: now });
        }
    }

    /// Promises to wait for a full lease that the leader has started by now, as for one from its own predecessor.
    pub(super) fn extend(&mut self, now: Instant) {
        if let Some(seen) = &mut self.0 {
            seen.since = now;
        }
    }

    /// Returns the previous Raft leader if a new leader need not wait for that node's lease to expire. This requires
    /// that the node granted its last lease to itself: the log (`by_the_log`) shows no leader in between, and the node
    /// led long enough for any lease from its own predecessor to expire.
    pub(super) fn node(&self, now: Instant, by_the_log: Option<NodeId>) -> Option<NodeId> {
        let ObservedLeader { node, since, .. } = self.0?;
        (by_the_log == Some(node) && now.since(since) >= MAX_LEASE + LEASE_MARGIN).then_some(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_leader_is_one_that_led_for_long_and_was_the_last_by_the_log() {
        let at = |ms: u64| Instant::from_micros(ms * 1000);
        let mut former = FormerLeader::default();
        assert_eq!(former.node(at(5000), Some(1)), None, "nobody was seen");
        former.see(at(100), Some(1), 4);
        former.see(at(900), None, 4);
        former.see(at(1000), Some(1), 4);
        assert_eq!(former.node(at(1299), Some(1)), None, "it may have been granted a lease before");
        assert_eq!(former.node(at(1300), Some(1)), Some(1));
        assert_eq!(former.node(at(1300), Some(2)), None, "another has led since");
        assert_eq!(former.node(at(1300), None), None, "the log does not say");
        former.see(at(2000), Some(1), 6);
        assert_eq!(former.node(at(3000), Some(1)), None, "somebody may have led in term 5");
        former.extend(at(9000));
        assert_eq!([10_199, 10_200].map(|ms| former.node(at(ms), Some(1))), [None, Some(1)], "it has a full lease");
    }
}
