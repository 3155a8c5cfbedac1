//! Decides which shards this node may serve ("acts for"): those that it owns and that no previous owner can still be
//! serving.
//!
//! A fenced previous owner has no lease, so its shards are taken at once. A live one may not know of the move yet, so
//! the new owner waits until it sends a release or its lease must have expired. A node sends a release only after its
//! own wait has ended, so the release covers all earlier owners too.

#[cfg(test)]
mod tests;

use crate::timing::ShardTakeoverDelays;
use placement::{Cluster, Liveness, NodeId, SHARD_COUNT, Shard};
use primitives::clock::Instant;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// An input to the handover state machine.
#[derive(Debug)]
pub enum ShardHandoverInput<'a> {
    /// This node's current view of the cluster. Versions may be skipped.
    Cluster(&'a Cluster),
    /// A previous owner has stopped serving these shards.
    Released {
        /// The previous owner.
        from: NodeId,
        /// The released shards, each with its epoch (count of ownership changes) after it passed to the next owner.
        shards: &'a [(u16, u32)],
    },
}

/// An effect of the handover state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Notify the new owner that we have stopped serving these shards. If the message is lost, the new owner waits for
    /// our lease to expire.
    Release {
        /// The new owner.
        to: NodeId,
        /// Each shard with its new epoch.
        shards: Vec<(u16, u32)>,
    },
    /// The set of shards that this node may serve while it holds its lease has changed.
    Changed,
}

/// One shard as this node sees it.
#[derive(Clone, Copy, Debug, Default)]
struct ShardOwnership {
    owner: Option<NodeId>,
    epoch: u32,
    /// The shard's owner before its last change of ownership.
    former: Option<NodeId>,
    /// The time from which no previous owner can still be serving the shard.
    clear_at: Instant,
}

/// A notice, not yet sent, that tells a shard's new owner that this node has stopped serving the shard. If this node
/// was itself still waiting for an even earlier owner to stop, the notice is sent only after that wait.
#[derive(Clone, Copy, Debug)]
struct PendingShardRelease {
    due: Instant,
    to: NodeId,
    epoch: u32,
}

/// The state machine that tracks which shards this node may serve.
#[derive(Debug)]
pub struct ShardHandover {
    me: NodeId,
    wait: Duration,
    shards: Vec<ShardOwnership>,
    seen: bool,
    version: u64,
    owed: BTreeMap<u16, PendingShardRelease>,
    /// The notices that a previous owner has stopped serving a shard, if they arrived before this node learnt of the
    /// ownership change. There is at most one per shard.
    early: BTreeMap<u16, (u32, NodeId)>,
    /// When the next wait for a shard's previous owner ends.
    next_clear: Option<Instant>,
    effects: VecDeque<Effect>,
}

impl ShardHandover {
    /// Creates the state for a newly started process.
    #[must_use]
    pub fn new(me: NodeId, waits: ShardTakeoverDelays) -> Self {
        Self {
            me,
            wait: waits.handover,
            shards: vec![ShardOwnership::default(); usize::from(SHARD_COUNT)],
            seen: false,
            version: 0,
            owed: BTreeMap::new(),
            early: BTreeMap::new(),
            next_clear: None,
            effects: VecDeque::new(),
        }
    }

    /// Whether this node may serve a shard. `leased` is whether it holds its lease. Shard numbers wrap around.
    #[must_use]
    pub fn acts_for(&self, shard: u16, now: Instant, leased: bool) -> bool {
        let ownership = &self.shards[usize::from(shard % SHARD_COUNT)];
        leased && ownership.owner == Some(self.me) && now >= ownership.clear_at
    }

    /// The shards that this node may serve if it holds its lease.
    pub fn acting(&self, now: Instant) -> impl Iterator<Item = u16> + '_ {
        (0..SHARD_COUNT).filter(move |shard| self.acts_for(*shard, now, true))
    }

    /// Processes an input.
    pub fn handle_input(&mut self, now: Instant, input: ShardHandoverInput<'_>) {
        match input {
            ShardHandoverInput::Cluster(cluster) => self.on_cluster(now, cluster),
            ShardHandoverInput::Released { from, shards } => {
                shards
                    .iter()
                    .take(usize::from(SHARD_COUNT))
                    .for_each(|(shard, epoch)| self.on_release(now, from, *shard, *epoch));
                self.wait(now);
            }
        }
        self.handle_timeout(now);
    }

    /// Processes expired timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.next_clear.is_some_and(|at| now >= at) {
            self.wait(now);
            self.effects.push_back(Effect::Changed);
        }
        let mut releases: BTreeMap<NodeId, Vec<(u16, u32)>> = BTreeMap::new();
        self.owed.retain(|shard, owed| {
            if now >= owed.due {
                releases.entry(owed.to).or_default().push((*shard, owed.epoch));
            }
            now < owed.due
        });
        self.effects.extend(releases.into_iter().map(|(to, shards)| Effect::Release { to, shards }));
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.owed.values().map(|owed| owed.due).chain(self.next_clear).min()
    }

    /// Returns the next effect. Drain the effects after each input or timeout.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    fn on_cluster(&mut self, now: Instant, cluster: &Cluster) {
        if self.seen && cluster.version <= self.version {
            return;
        }
        for (shard, state) in (0..SHARD_COUNT).zip(cluster.shards()) {
            if !self.seen || state.epoch != self.shards[usize::from(shard)].epoch {
                self.on_epoch(now, cluster, shard, state);
            }
        }
        (self.seen, self.version) = (true, cluster.version);
        self.wait(now);
        self.effects.push_back(Effect::Changed);
    }

    fn on_epoch(&mut self, now: Instant, cluster: &Cluster, shard: u16, state: &Shard) {
        let before = self.shards[usize::from(shard)];
        let clear = if self.seen { self.all_silent(cluster, &before, state) } else { state.past.is_empty() };
        let clear_at = if clear { before.clear_at } else { now + self.wait };
        let former = state.epoch.checked_sub(1).and_then(|epoch| state.owner_at(epoch));
        let ownership = ShardOwnership { owner: state.owner, epoch: state.epoch, former, clear_at };
        self.shards[usize::from(shard)] = ownership;
        if self.seen && before.owner == Some(self.me) {
            self.owe(now, shard, &before, state);
        }
        if let Some((epoch, from)) = self.early.get(&shard).copied().filter(|(epoch, _)| *epoch <= state.epoch) {
            self.early.remove(&shard);
            self.on_release(now, from, shard, epoch);
        }
    }

    /// Whether every node that has owned the shard since the state `before` has certainly stopped serving it, because
    /// it has been declared failed (fenced) or is this node.
    fn all_silent(&self, cluster: &Cluster, before: &ShardOwnership, state: &Shard) -> bool {
        let silent = |node: NodeId| {
            node == self.me || cluster.member(node).is_some_and(|member| member.liveness == Liveness::Fenced)
        };
        let first_owner = before.epoch == 0 && before.owner.is_none();
        let begin = before.epoch + u32::from(first_owner);
        (begin..state.epoch).all(|epoch| state.owner_at(epoch).is_some_and(silent))
    }

    /// Schedules the notice that this node has stopped serving a shard that it owned until now. The notice is not sent
    /// before this node's own wait for the shard's previous owner has ended.
    fn owe(&mut self, now: Instant, shard: u16, before: &ShardOwnership, state: &Shard) {
        let epoch = before.epoch + 1;
        match state.owner_at(epoch) {
            Some(to) if to != self.me => {
                self.owed.insert(shard, PendingShardRelease { due: before.clear_at.max(now), to, epoch });
            }
            Some(_) | None => {}
        }
    }

    fn on_release(&mut self, now: Instant, from: NodeId, shard: u16, epoch: u32) {
        if shard >= SHARD_COUNT {
            return;
        }
        let ownership = &mut self.shards[usize::from(shard)];
        if epoch > ownership.epoch {
            self.early.insert(shard, (epoch, from));
        } else if epoch == ownership.epoch && ownership.former == Some(from) && ownership.clear_at > now {
            ownership.clear_at = now;
            self.effects.push_back(Effect::Changed);
        }
    }

    fn wait(&mut self, now: Instant) {
        let ours = self.shards.iter().filter(|ownership| ownership.owner == Some(self.me) && ownership.clear_at > now);
        self.next_clear = ours.map(|ownership| ownership.clear_at).min();
    }
}
