//! Cluster state changes, applied identically by every node in Raft log order.
//!
//! Each change names the incarnation or epoch it was based on, and does nothing if that is out of date. A rejected
//! change has no effect, not even on the version.

#[cfg(test)]
mod tests;

use super::{Cluster, Liveness, MAX_MEMBERS, MAX_NAME_BYTES, Member, NodeId, SHARD_COUNT};
use serde::{Deserialize, Serialize};

/// The most shards moved in one change. It is enough to move all shards of a failed node at once, because that node's
/// calls are waiting.
pub const MAX_MOVES_PER_CHANGE: usize = SHARD_COUNT as usize;

/// The protocol that all members need for a drain to outlast a fence. An older node would apply the rejoin differently.
const LASTING_DRAIN_PROTOCOL: u32 = 21;

/// A change to the cluster state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ClusterChange {
    /// The first change of every cluster: its name and secret, and its first node, which owns every shard.
    Found {
        /// The permanent cluster ID; see [`Cluster::id`].
        id: String,
        /// The key that signs digest challenges; see [`Cluster::secret`].
        secret: [u8; 32],
        /// The first node; it gets ID 1 regardless of its `id` field.
        founder: Member,
    },
    /// Adds a node and assigns its ID, ignoring its `id` field.
    Join(Member),
    /// A known node has restarted or is rejoining after being fenced. It gets a new incarnation, and may change its
    /// addresses or site, but not its name. `incarnation` is the last one the node knows, or 0 to skip the check. This
    /// way only one of several uncommitted starts in the log takes effect; otherwise each would end the incarnation
    /// begun by the previous one.
    ///
    /// A `liveness` of [`Liveness::Draining`] asks to resume the drain, if any, that a fence has interrupted.
    Start(Member),
    /// A node's lease has expired, so its shards may be reassigned.
    Fence {
        /// The node to fence.
        node: NodeId,
        /// The incarnation (restart counter) of the node that is to be fenced.
        incarnation: u64,
        /// Whether the node rejoins undrained; see [`Cluster::undrain_fenced`].
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        ends_drain: bool,
    },
    /// Moves up to [`MAX_MOVES_PER_CHANGE`] shards. Stale moves are skipped; if all are stale, the change is rejected.
    Place(Vec<ShardMove>),
    /// Starts or stops draining a node.
    Drain {
        /// The affected node.
        node: NodeId,
        /// Whether to drain it.
        draining: bool,
    },
    /// Permanently removes a node, which must not own any shards.
    Remove(NodeId),
}

/// A shard's new owner and standby.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShardMove {
    /// The shard number.
    pub shard: u16,
    /// The shard's epoch (its count of owner changes) when the move was planned. The move is skipped if the epoch has
    /// changed.
    pub epoch: u32,
    /// The new owner.
    pub owner: Option<NodeId>,
    /// The new standby.
    pub backup: Option<NodeId>,
}

/// The result of a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ClusterChangeOutcome {
    /// The change was applied. For a join or start, includes the node's ID and incarnation.
    Done {
        /// The ID of the affected node, or 0.
        node: NodeId,
        /// That node's incarnation (restart counter), or 0.
        incarnation: u64,
    },
    /// The change was rejected.
    Stale(ChangeRejectReason),
}

/// Why a change was rejected.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum ChangeRejectReason {
    /// There is a cluster already.
    #[error("the cluster already exists")]
    Founded,
    /// Another node has the name.
    #[error(
        "the name {0} belongs to another node of this cluster; give this one a name of its own, or remove the other first"
    )]
    NameTaken(String),
    /// No such node.
    #[error("node {0} is not a member of this cluster; it may have been removed")]
    Unknown(NodeId),
    /// The change names an old incarnation: the node has restarted or rejoined since.
    #[error("node {0} has restarted since the change was proposed")]
    Incarnation(NodeId),
    /// The node still owns shards.
    #[error("node {0} still owns {1} shards")]
    Owns(NodeId, usize),
    /// The node is fenced and can only return through a `Start`.
    #[error("node {0} is fenced (declared failed); it rejoins when it restarts")]
    Fenced(NodeId),
    /// There is no cluster yet.
    #[error("the cluster has not been created yet")]
    Unfounded,
    /// The cluster has the maximum number of members.
    #[error("the cluster already has the maximum of {0} nodes; remove one first")]
    Full(usize),
    /// A node or cluster field is out of bounds.
    #[error("{0}")]
    Malformed(String),
    /// The change has too many moves.
    #[error("{0} shards in one change; at most {MAX_MOVES_PER_CHANGE} may move at once")]
    Steps(usize),
    /// Every shard move is either out of date or targets a node that may not own shards.
    #[error("no shard was moved, because the shards or the nodes have changed since the moves were planned")]
    Moved,
}

impl Cluster {
    /// Applies one change. The result depends only on the state and the change.
    pub fn apply(&mut self, change: &ClusterChange) -> ClusterChangeOutcome {
        match self.try_apply(change) {
            Ok((node, incarnation)) => {
                self.version += 1;
                if self.members.values().any(|member| member.protocol < LASTING_DRAIN_PROTOCOL) {
                    self.fenced_drains.clear();
                }
                ClusterChangeOutcome::Done { node, incarnation }
            }
            Err(stale) => ClusterChangeOutcome::Stale(stale),
        }
    }

    /// The change that ends the drain of a fenced node, if it has one. It repeats the fence, which every release
    /// accepts. If [`ClusterChange::Drain`] did this, a downgraded node would reject the entry and count other
    /// versions.
    #[must_use]
    pub fn undrain_fenced(&self, node: NodeId) -> Option<ClusterChange> {
        let member = self.member(node).filter(|_| self.fenced_drains.contains(&node))?;
        Some(ClusterChange::Fence { node, incarnation: member.incarnation, ends_drain: true })
    }

    fn try_apply(&mut self, change: &ClusterChange) -> Result<(NodeId, u64), ChangeRejectReason> {
        match change {
            ClusterChange::Found { id, secret, founder } => self.found(id, *secret, founder),
            ClusterChange::Join(member) => self.join(member),
            ClusterChange::Start(member) => self.start(member),
            ClusterChange::Fence { node, incarnation, ends_drain } => self.fence(*node, *incarnation, *ends_drain),
            ClusterChange::Place(moves) => self.place(moves),
            ClusterChange::Drain { node, draining } => self.drain(*node, *draining),
            ClusterChange::Remove(node) => self.remove(*node),
        }
    }

    fn found(&mut self, id: &str, secret: [u8; 32], founder: &Member) -> Result<(NodeId, u64), ChangeRejectReason> {
        if !self.id.is_empty() {
            return Err(ChangeRejectReason::Founded);
        }
        if id.is_empty() || id.len() > MAX_NAME_BYTES {
            return Err(ChangeRejectReason::Malformed(format!("a cluster ID must have 1 to {MAX_NAME_BYTES} bytes")));
        }
        founder.check().map_err(ChangeRejectReason::Malformed)?;
        (self.id, self.secret) = (id.to_owned(), secret);
        let founder = self.admit(founder);
        let owner = self.members[&founder].carries().then_some(founder);
        for shard in self.shards.iter_mut().filter(|_| owner.is_some()) {
            shard.give(owner);
        }
        Ok((founder, 1))
    }

    fn join(&mut self, member: &Member) -> Result<(NodeId, u64), ChangeRejectReason> {
        if self.id.is_empty() {
            return Err(ChangeRejectReason::Unfounded);
        }
        member.check().map_err(ChangeRejectReason::Malformed)?;
        if self.member_named(&member.name).is_some() {
            return Err(ChangeRejectReason::NameTaken(member.name.to_string()));
        }
        if self.members.len() >= MAX_MEMBERS {
            return Err(ChangeRejectReason::Full(self.members.len()));
        }
        Ok((self.admit(member), 1))
    }

    /// Adds a validated member under a new ID.
    fn admit(&mut self, member: &Member) -> NodeId {
        self.last_id += 1;
        let member = Member { id: self.last_id, incarnation: 1, liveness: Liveness::Up, ..member.clone() };
        self.members.insert(member.id, member);
        self.last_id
    }

    fn start(&mut self, member: &Member) -> Result<(NodeId, u64), ChangeRejectReason> {
        member.check().map_err(ChangeRejectReason::Malformed)?;
        let known = self.members.get_mut(&member.id).ok_or(ChangeRejectReason::Unknown(member.id))?;
        if known.name != member.name {
            return Err(ChangeRejectReason::NameTaken(member.name.to_string()));
        }
        if member.incarnation != 0 && member.incarnation != known.incarnation {
            return Err(ChangeRejectReason::Incarnation(member.id));
        }
        let resumes_drain = self.fenced_drains.remove(&member.id) && member.liveness == Liveness::Draining;
        let draining = resumes_drain || known.liveness == Liveness::Draining;
        let liveness = if draining { Liveness::Draining } else { Liveness::Up };
        let incarnation = known.incarnation + 1;
        *known = Member { incarnation, liveness, ..member.clone() };
        Ok((member.id, incarnation))
    }

    fn fence(&mut self, node: NodeId, incarnation: u64, ends_drain: bool) -> Result<(NodeId, u64), ChangeRejectReason> {
        let member = self.members.get_mut(&node).ok_or(ChangeRejectReason::Unknown(node))?;
        if member.incarnation != incarnation {
            return Err(ChangeRejectReason::Incarnation(node));
        }
        if ends_drain {
            self.fenced_drains.remove(&node);
        } else if member.liveness == Liveness::Draining {
            self.fenced_drains.insert(node);
        }
        member.liveness = Liveness::Fenced;
        Ok((node, incarnation))
    }

    fn place(&mut self, moves: &[ShardMove]) -> Result<(NodeId, u64), ChangeRejectReason> {
        if moves.len() > MAX_MOVES_PER_CHANGE {
            return Err(ChangeRejectReason::Steps(moves.len()));
        }
        let made = moves.iter().filter(|step| self.step(step)).count();
        if made == 0 { Err(ChangeRejectReason::Moved) } else { Ok((0, 0)) }
    }

    /// Applies a move and returns whether it took effect. It is skipped if its epoch is stale, a node may not own
    /// shards, or nothing would change.
    fn step(&mut self, step: &ShardMove) -> bool {
        let may = |node: Option<NodeId>| node.is_none_or(|node| self.members.get(&node).is_some_and(Member::carries));
        if step.shard >= SHARD_COUNT || !may(step.owner) || !may(step.backup) {
            return false;
        }
        let shard = &mut self.shards[usize::from(step.shard)];
        let backup = step.backup.filter(|backup| Some(*backup) != step.owner);
        if shard.epoch != step.epoch || (shard.owner == step.owner && shard.backup == backup) {
            return false;
        }
        if shard.owner != step.owner {
            shard.give(step.owner);
        }
        shard.backup = backup;
        true
    }

    fn drain(&mut self, node: NodeId, draining: bool) -> Result<(NodeId, u64), ChangeRejectReason> {
        let member = self.members.get_mut(&node).ok_or(ChangeRejectReason::Unknown(node))?;
        member.liveness = match (member.liveness, draining) {
            (Liveness::Fenced, _) => return Err(ChangeRejectReason::Fenced(node)),
            (_, true) => Liveness::Draining,
            (_, false) => Liveness::Up,
        };
        Ok((node, member.incarnation))
    }

    fn remove(&mut self, node: NodeId) -> Result<(NodeId, u64), ChangeRejectReason> {
        if !self.members.contains_key(&node) {
            return Err(ChangeRejectReason::Unknown(node));
        }
        let owned = self.shards.iter().filter(|shard| shard.owner == Some(node)).count();
        if owned > 0 {
            return Err(ChangeRejectReason::Owns(node, owned));
        }
        self.members.remove(&node);
        self.fenced_drains.remove(&node);
        for shard in &mut self.shards {
            shard.backup = shard.backup.filter(|backup| *backup != node);
            shard.past.retain(|(_, owner)| *owner != node);
        }
        Ok((node, 0))
    }
}
