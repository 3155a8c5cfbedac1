//! Tells whether two nodes have applied the same log.
//!
//! Entry IDs cannot, because a voter that is reverted to an image reuses its terms and indexes. But such a node soon
//! writes an entry with a random request ID, when it rejoins or fences another. The lineage is the list of those
//! entries and of each leader's first one. They are rare, so it reaches much further back than the log.

use crate::command::RequestId;
use crate::raft_types::EntryId;
use primitives::splitmix::mix;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The most marks that are kept. A restart or a failover adds about three.
const MAX_LINEAGE_MARKS: usize = 512;

/// The marked entries among those that a node has applied.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Lineage {
    /// Marks up to this index are unknown.
    pub(crate) start: u64,
    marks: VecDeque<LineageMark>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct LineageMark {
    index: u64,
    hash: u64,
}

impl Lineage {
    /// A lineage that knows nothing up to this index.
    pub(crate) const fn starting_after(start: u64) -> Self {
        Self { start, marks: VecDeque::new() }
    }

    /// Marks an applied entry. `request` is `None` for a leader's first entry.
    pub(crate) fn add_mark(&mut self, entry: EntryId, request: Option<RequestId>) {
        let mut hash = mix(mix(entry.leader_id.term) ^ entry.leader_id.node_id);
        if let Some(request) = request {
            hash = mix(mix(hash ^ request.process) ^ request.number);
        }
        self.marks.push_back(LineageMark { index: entry.index, hash });
        if self.marks.len() > MAX_LINEAGE_MARKS
            && let Some(oldest) = self.marks.pop_front()
        {
            self.start = oldest.index;
        }
    }

    /// The indexes of the marked entries, the oldest first.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = u64> {
        self.marks.iter().map(|mark| mark.index)
    }

    /// The index of the first mark that only one of the two has. A reverted node marks its first entry, so that is where
    /// the histories part.
    pub(crate) fn find_fork(&self, other: &Self) -> Option<u64> {
        let start = self.start.max(other.start);
        let first_missing = |from: &Self, within: &Self| {
            let is_missing = |mark: &&LineageMark| mark.index > start && !within.marks.contains(mark);
            from.marks.iter().find(is_missing).map(|mark| mark.index)
        };
        first_missing(self, other).into_iter().chain(first_missing(other, self)).min()
    }

    /// A hash of the marks after `other_start` and up to `end`. Nodes of one history get the same result from each
    /// other's start and the lower of their applied indexes.
    pub(crate) fn compute_fingerprint(&self, other_start: u64, end: u64) -> u64 {
        let shared = self.marks.iter().filter(|mark| other_start < mark.index && mark.index <= end);
        shared.fold(0, |fingerprint, mark| mix(mix(fingerprint ^ mark.index) ^ mark.hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::Vote;

    /// Marks each index as a request of this process.
    fn extend(lineage: &mut Lineage, indexes: impl IntoIterator<Item = u64>, process: u64) {
        for index in indexes {
            let entry = EntryId::new(Vote::new(1, 1).leader_id, index);
            lineage.add_mark(entry, Some(RequestId { process, number: index }));
        }
    }

    fn agree(one: &Lineage, other: &Lineage, end: u64) -> bool {
        one.compute_fingerprint(other.start, end) == other.compute_fingerprint(one.start, end)
    }

    #[test]
    fn histories_differ_from_their_first_different_mark_on() {
        let mut original = Lineage::default();
        extend(&mut original, [2, 5], 1);
        let mut reverted = original.clone();
        extend(&mut original, [9], 2);
        extend(&mut reverted, [9], 3);
        assert!(agree(&original, &reverted, 8));
        assert!(!agree(&original, &reverted, 9), "although the entries have the same ID");
        assert!(!agree(&original, &reverted, 1_000_000));
    }

    #[test]
    fn only_the_range_that_both_know_is_compared() {
        let mut early = Lineage::default();
        extend(&mut early, 1..=400, 1);
        let mut trimmed = early.clone();
        extend(&mut trimmed, 401..=700, 1);
        let mut upgraded = Lineage::starting_after(300);
        extend(&mut upgraded, 301..=700, 1);
        assert_eq!(trimmed.marks.len(), MAX_LINEAGE_MARKS);
        assert!(agree(&early, &trimmed, 400) && agree(&early, &upgraded, 400) && agree(&trimmed, &upgraded, 700));
    }
}
