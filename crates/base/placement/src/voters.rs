//! Selects the Raft voters: three nodes, or five where possible, spread so that losing one site does not lose the
//! quorum. All other nodes are learners.
//!
//! The count is always odd: with two voters, losing either would stop the cluster, and a fourth adds no fault
//! tolerance. So two nodes have one voter, and the set grows and shrinks by two. Otherwise, one seat changes at a time.

#[cfg(test)]
mod tests;

use super::{Cluster, Liveness, Member, NodeId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a voter must be gone before it is replaced.
pub const VOTER_REPLACEMENT_DELAY: Duration = Duration::from_secs(300);

/// Returns the next voter set, or `None` if `current` is right or cannot be changed safely.
///
/// `live` are the reachable nodes that have the log. Only they are promoted, and they must form a quorum of both the
/// current and the next set. `gone_for` returns how long a node has been fenced, if it is. A voter that was removed, or
/// fenced for [`VOTER_REPLACEMENT_DELAY`], is replaced if there is a candidate; two such voters out of five are dropped
/// if there is none. A removed voter's seat is kept for a learner that is catching up. A merely unreachable voter keeps its seat. A draining node also keeps its seat, but is never
/// promoted.
#[must_use]
pub fn voters(
    cluster: &Cluster,
    current: &BTreeSet<NodeId>,
    live: &BTreeSet<NodeId>,
    gone_for: impl Fn(NodeId) -> Option<Duration>,
) -> Option<BTreeSet<NodeId>> {
    let fit = |member: &&Member| member.liveness == Liveness::Up && live.contains(&member.id);
    let candidates: BTreeSet<NodeId> =
        cluster.members().values().filter(fit).map(|member| member.id).filter(|id| !current.contains(id)).collect();
    let lost: BTreeSet<NodeId> = current
        .iter()
        .copied()
        .filter(|voter| {
            cluster.member(*voter).is_none() || gone_for(*voter).is_some_and(|gone| gone >= VOTER_REPLACEMENT_DELAY)
        })
        .collect();
    let election = VoterSelection { cluster, current, live, candidates, lost };
    let quorate = |set: &BTreeSet<NodeId>| set.intersection(live).count() * 2 > set.len();
    election.next().filter(|next| next != current && quorate(current) && quorate(next))
}

struct VoterSelection<'a> {
    cluster: &'a Cluster,
    current: &'a BTreeSet<NodeId>,
    live: &'a BTreeSet<NodeId>,
    candidates: BTreeSet<NodeId>,
    /// Voters that may be replaced.
    lost: BTreeSet<NodeId>,
}

impl VoterSelection<'_> {
    fn next(&self) -> Option<BTreeSet<NodeId>> {
        let (seats, wanted) = (self.current.len(), self.wanted());
        if let Some(set) = self.replaced() {
            return Some(set);
        }
        if seats < wanted {
            return self.resized((seats + 1) | 1);
        }
        let removed = self.lost.iter().filter(|voter| self.cluster.member(**voter).is_none()).count();
        let has_surplus_seat = removed > self.count_future_candidates();
        if seats > wanted && (has_surplus_seat || self.lost.len() > 1 || seats % 2 == 0 || seats > 5) {
            return self.resized(seats - 1 - seats % 2);
        }
        self.improved()
    }

    /// The desired number of Raft voters. Five are chosen only if they tolerate a site failure as well as three would,
    /// which is not the case if one site holds three of the five.
    fn wanted(&self) -> usize {
        let pool: BTreeSet<NodeId> = self.current.difference(&self.lost).chain(&self.candidates).copied().collect();
        let sites = self.sites(&pool);
        match pool.len() {
            5.. if crowd(&sites, 5) <= 2 || crowd(&sites, 3) >= 2 => 5,
            3.. => 3,
            _ => 1,
        }
    }

    /// The learners that cannot be promoted yet, typically because they are still receiving the tables.
    fn count_future_candidates(&self) -> usize {
        let learners = self.cluster.members().values().filter(|member| !self.current.contains(&member.id));
        learners.filter(|member| member.liveness != Liveness::Draining).count()
    }

    /// Voters by site.
    fn sites(&self, set: &BTreeSet<NodeId>) -> BTreeMap<&str, usize> {
        let mut sites = BTreeMap::new();
        for member in set.iter().filter_map(|id| self.cluster.member(*id)) {
            *sites.entry(&*member.site).or_default() += 1;
        }
        sites
    }

    /// Ranks a voter set; lower is better. Prefers fewer seats in the fullest site, then more sites, then more
    /// witnesses, whose only job is to vote.
    fn rank(&self, set: &BTreeSet<NodeId>) -> (usize, Reverse<usize>, Reverse<usize>) {
        let sites = self.sites(set);
        let witnesses = set.iter().filter(|id| self.cluster.member(**id).is_some_and(|member| member.witness)).count();
        (sites.values().copied().max().unwrap_or(0), Reverse(sites.len()), Reverse(witnesses))
    }

    /// The best-ranked set; ties go to the first.
    fn best(&self, sets: impl Iterator<Item = BTreeSet<NodeId>>) -> Option<BTreeSet<NodeId>> {
        sets.min_by_key(|set| self.rank(set))
    }

    fn with(set: &BTreeSet<NodeId>, node: NodeId) -> BTreeSet<NodeId> {
        set.iter().copied().chain([node]).collect()
    }

    fn without(set: &BTreeSet<NodeId>, node: NodeId) -> BTreeSet<NodeId> {
        set.iter().copied().filter(|voter| *voter != node).collect()
    }

    fn resized(&self, size: usize) -> Option<BTreeSet<NodeId>> {
        let mut set = self.current.clone();
        while set.len() < size {
            let free = self.candidates.difference(&set);
            set = self.best(free.map(|node| Self::with(&set, *node)))?;
        }
        while set.len() > size {
            let lost = set.intersection(&self.lost).last().copied();
            set = match lost {
                Some(lost) => Self::without(&set, lost),
                None => {
                    // Remove unreachable voters first, because the remaining ones must form a quorum.
                    let silent = |node: &&NodeId| !self.live.contains(node);
                    let silent: Vec<&NodeId> = set.iter().rev().filter(silent).collect();
                    let leaving = if silent.is_empty() { set.iter().rev().collect() } else { silent };
                    self.best(leaving.into_iter().map(|node| Self::without(&set, *node)))?
                }
            };
        }
        Some(set)
    }

    /// Replaces one lost voter with the best candidate, starting with removed nodes.
    fn replaced(&self) -> Option<BTreeSet<NodeId>> {
        let lost = self.lost.iter().min_by_key(|voter| self.cluster.member(**voter).is_some())?;
        let rest = Self::without(self.current, *lost);
        self.best(self.candidates.iter().map(|node| Self::with(&rest, *node)))
    }

    /// Swaps one voter if that improves the spread. Unreachable voters are kept, since they may return at any moment.
    fn improved(&self) -> Option<BTreeSet<NodeId>> {
        let leaving = self.current.iter().rev().filter(|voter| self.live.contains(voter));
        let swaps = leaving.flat_map(|out| {
            let rest = Self::without(self.current, *out);
            self.candidates.iter().map(move |node| Self::with(&rest, *node))
        });
        self.best(swaps).filter(|set| self.rank(set) < self.rank(self.current))
    }
}

/// The smallest possible number of voters in the site with the most voters, when `voters` seats are spread over
/// `sites`.
fn crowd(sites: &BTreeMap<&str, usize>, voters: usize) -> usize {
    (1..=voters).find(|most| sites.values().map(|count| count.min(most)).sum::<usize>() >= voters).unwrap_or(voters)
}
