//! Shard rebalancing: computes the next moves from the current placement.
//!
//! The plan depends only on the cluster state, and every move brings it closer to the goal. It can therefore be applied
//! in small log entries, by successive leaders, and it terminates. In order of priority: shards whose owner is gone;
//! shards without a suitable standby; shards of draining nodes; balancing owners; balancing standbys. A share within
//! 10% of the mean is left alone.

#[cfg(test)]
mod tests;

use super::{Cluster, Liveness, MAX_MOVES_PER_CHANGE, Member, NodeId, SHARD_COUNT, ShardMove};
use std::collections::BTreeSet;

/// Maximum number of shards moved from live nodes in one log entry.
pub const MAX_REBALANCE_MOVES: usize = 64;

/// Returns the next moves towards an even distribution; empty if there is nothing to move or no node can own shards.
/// Urgent moves are made all at once: shards whose owner is gone, then those without a standby. Other moves are limited
/// to [`MAX_REBALANCE_MOVES`].
///
/// Repeated application terminates. Owners are then within 10% of the mean over the eligible members. Each standby is
/// in another site if one has an eligible node, and otherwise on another node. Standbys are spread, overall and per
/// owner, as far as the sites allow, so that a failed node's shards go to all survivors.
#[must_use]
pub fn balance(cluster: &Cluster) -> Vec<ShardMove> {
    let Some(mut plan) = RebalancePlan::of(cluster) else { return Vec::new() };
    let is_gone = |node: Option<&Member>| node.is_none_or(|member| member.liveness == Liveness::Fenced);
    plan.limit = MAX_MOVES_PER_CHANGE;
    plan.give_up(cluster, is_gone);
    if plan.changed.is_empty() {
        plan.protect(cluster, is_gone);
    }
    plan.limit = MAX_REBALANCE_MOVES;
    plan.protect(cluster, |_| true);
    plan.give_up(cluster, |_| true);
    plan.level_owners();
    plan.level_backups();
    plan.moves(cluster)
}

/// A shard's owner and standby, as indices into the eligible members.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ShardHolders {
    owner: Option<usize>,
    backup: Option<usize>,
}

/// Working state for rebalancing: shard counts per eligible member ("carrier").
struct RebalancePlan {
    carriers: Vec<NodeId>,
    /// The site of each eligible member, as the index of the first member in that site.
    sites: Vec<usize>,
    /// Whether the eligible members span more than one site.
    apart: bool,
    /// The number of possible standbys for each eligible member.
    fitting: Vec<u64>,
    holders: Vec<ShardHolders>,
    owned: Vec<u64>,
    backed: Vec<u64>,
    /// The number of shards for each pair of owner and standby.
    pairs: Vec<u64>,
    changed: BTreeSet<u16>,
    /// Maximum number of shards to change.
    limit: usize,
}

impl RebalancePlan {
    fn of(cluster: &Cluster) -> Option<Self> {
        let members: Vec<&Member> = cluster.members().values().filter(|member| member.carries()).collect();
        let count = members.len();
        let sites: Vec<usize> = members
            .iter()
            .map(|member| members.iter().position(|other| other.site == member.site).unwrap_or_default())
            .collect();
        let mut plan = Self {
            carriers: members.iter().map(|member| member.id).collect(),
            apart: sites.iter().any(|site| *site != 0),
            sites,
            fitting: Vec::new(),
            holders: vec![ShardHolders { owner: None, backup: None }; usize::from(SHARD_COUNT)],
            owned: vec![0; count],
            backed: vec![0; count],
            pairs: vec![0; count * count],
            changed: BTreeSet::new(),
            limit: MAX_REBALANCE_MOVES,
        };
        plan.fitting = (0..count).map(|owner| plan.fitting(owner).count() as u64).collect();
        for (at, shard) in cluster.shards().iter().enumerate() {
            let index = |node: Option<NodeId>| node.and_then(|node| plan.carriers.binary_search(&node).ok());
            let held = ShardHolders { owner: index(shard.owner), backup: index(shard.backup) };
            plan.holders[at] = held;
            plan.count(held, 1);
        }
        (count > 0).then_some(plan)
    }

    fn count(&mut self, held: ShardHolders, by: i64) {
        let add = |count: &mut u64| *count = count.saturating_add_signed(by);
        held.owner.into_iter().for_each(|owner| add(&mut self.owned[owner]));
        held.backup.into_iter().for_each(|backup| add(&mut self.backed[backup]));
        if let (Some(owner), Some(backup)) = (held.owner, held.backup) {
            add(&mut self.pairs[owner * self.carriers.len() + backup]);
        }
    }

    fn pair(&self, owner: usize, backup: usize) -> u64 {
        self.pairs[owner * self.carriers.len() + backup]
    }

    fn assign(&mut self, shard: u16, held: ShardHolders) {
        let former = std::mem::replace(&mut self.holders[usize::from(shard)], held);
        self.count(former, -1);
        self.count(held, 1);
        self.changed.insert(shard);
    }

    fn full(&self) -> bool {
        self.changed.len() >= self.limit
    }

    /// Whether `backup` is a suitable standby for `owner`.
    fn fits(&self, owner: usize, backup: usize) -> bool {
        owner != backup && (!self.apart || self.sites[owner] != self.sites[backup])
    }

    fn fitting(&self, owner: usize) -> impl Iterator<Item = usize> + '_ {
        (0..self.carriers.len()).filter(move |backup| self.fits(owner, *backup))
    }

    /// The load of a candidate standby for `owner`'s shards. It is the sum of two ratios to their means: all shards
    /// that the candidate is standby for (`backed`), and those of this owner (`paired`). Both are scaled by the total
    /// and the owner's shard count to stay integers.
    fn weight(&self, owner: usize, backed: u64, paired: u64) -> u64 {
        let (count, fitting) = (self.carriers.len() as u64, self.fitting[owner]);
        backed * count * self.owned[owner].max(1) + paired * fitting * u64::from(SHARD_COUNT)
    }

    fn lightest_backup(&self, owner: usize, but: Option<usize>) -> Option<usize> {
        self.fitting(owner)
            .filter(|backup| Some(*backup) != but)
            .min_by_key(|backup| self.weight(owner, self.backed[*backup], self.pair(owner, *backup)))
    }

    /// Assigns a new owner, keeping the standby if it is still suitable.
    fn give(&mut self, shard: u16, owner: usize) {
        let kept = self.holders[usize::from(shard)].backup.filter(|backup| self.fits(owner, *backup));
        self.assign(shard, ShardHolders { owner: Some(owner), backup: kept });
        if kept.is_none() {
            let backup = self.lightest_backup(owner, None);
            self.assign(shard, ShardHolders { owner: Some(owner), backup });
        }
    }

    /// Moves shards of ineligible owners to their standby, which has their calls, or else to the least loaded node.
    fn give_up(&mut self, cluster: &Cluster, which: impl Fn(Option<&Member>) -> bool) {
        for shard in 0..SHARD_COUNT {
            let owner = cluster.shard(shard).owner.and_then(|node| cluster.member(node));
            let held = self.holders[usize::from(shard)];
            if held.owner.is_some() || self.full() || !which(owner) {
                continue;
            }
            let least = (0..self.carriers.len()).min_by_key(|index| self.owned[*index]);
            if let Some(taker) = held.backup.or(least) {
                self.give(shard, taker);
            }
        }
    }

    /// Assigns a suitable standby to every shard that lacks one, where possible.
    fn protect(&mut self, cluster: &Cluster, which: impl Fn(Option<&Member>) -> bool) {
        for shard in 0..SHARD_COUNT {
            let former = cluster.shard(shard).backup.and_then(|node| cluster.member(node));
            let ShardHolders { owner: Some(owner), backup } = self.holders[usize::from(shard)] else { continue };
            if self.full() || !which(former) || backup.is_some_and(|backup| self.fits(owner, backup)) {
                continue;
            }
            if let Some(backup) = self.lightest_backup(owner, None) {
                self.assign(shard, ShardHolders { owner: Some(owner), backup: Some(backup) });
            }
        }
    }

    /// Moves shards from the most to the least loaded owner while either is more than 10% from the mean.
    fn level_owners(&mut self) {
        let (count, shards) = (self.carriers.len() as u64, u64::from(SHARD_COUNT));
        let low = (shards / count).min((shards * 9).div_ceil(count * 10));
        let high = shards.div_ceil(count).max(shards * 11 / (count * 10));
        while !self.full() {
            let most = (0..self.carriers.len()).max_by_key(|index| (self.owned[*index], usize::MAX - index));
            let least = (0..self.carriers.len()).min_by_key(|index| self.owned[*index]);
            let (Some(from), Some(to)) = (most, least) else { return };
            if self.owned[from] <= high && self.owned[to] >= low {
                return;
            }
            let Some(shard) = self.handed_on(from, to) else { return };
            self.give(shard, to);
        }
    }

    /// Picks the shard to move. Prefers one that can keep its standby, then the standby that the two owners share most
    /// unevenly.
    fn handed_on(&self, from: usize, to: usize) -> Option<u16> {
        let shared = (0..self.carriers.len()).filter(|backup| self.pair(from, *backup) > 0).max_by_key(|backup| {
            let uneven = self.pair(from, *backup).cast_signed() - self.pair(to, *backup).cast_signed();
            (self.fits(to, *backup), uneven, usize::MAX - backup)
        });
        self.shard_of_pair(from, shared?)
    }

    fn shard_of_pair(&self, owner: usize, backup: usize) -> Option<u16> {
        let held = ShardHolders { owner: Some(owner), backup: Some(backup) };
        (0..SHARD_COUNT).find(|shard| self.holders[usize::from(*shard)] == held)
    }

    /// Moves standbys to less loaded nodes while the gain exceeds 10% of a mean share.
    fn level_backups(&mut self) {
        let mut moved = true;
        while std::mem::take(&mut moved) {
            for pair in 0..self.pairs.len() {
                let (owner, from) = (pair / self.carriers.len(), pair % self.carriers.len());
                while self.pairs[pair] > 0 && !self.full() {
                    let Some(to) = self.lightest_backup(owner, Some(from)) else { break };
                    let heavy = self.weight(owner, self.backed[from] - 1, self.pairs[pair] - 1);
                    let light = self.weight(owner, self.backed[to], self.pair(owner, to));
                    let worth = heavy.saturating_sub(light) * 10 > u64::from(SHARD_COUNT) * self.owned[owner];
                    let Some(shard) = self.shard_of_pair(owner, from).filter(|_| worth) else { break };
                    self.assign(shard, ShardHolders { owner: Some(owner), backup: Some(to) });
                    moved = true;
                }
            }
        }
    }

    fn moves(&self, cluster: &Cluster) -> Vec<ShardMove> {
        let id = |index: Option<usize>| index.map(|index| self.carriers[index]);
        let moves = self.changed.iter().map(|shard| {
            let ShardHolders { owner, backup } = self.holders[usize::from(*shard)];
            ShardMove { shard: *shard, epoch: cluster.shard(*shard).epoch, owner: id(owner), backup: id(backup) }
        });
        let differs = |step: &ShardMove| {
            let now = cluster.shard(step.shard);
            (now.owner, now.backup) != (step.owner, step.backup)
        };
        moves.filter(differs).collect()
    }
}
