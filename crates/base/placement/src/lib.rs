//! Cluster membership and shard ownership. This state is replicated alongside the configuration, but only the cluster
//! changes it: documents, revisions and rollbacks do not affect it.
//!
//! Each call, registration and trunk leader belongs to a shard. The shard's owner handles it, and its standby in
//! another site takes over on failure. Every change of owner increments the shard's epoch, so an epoch never has two
//! owners.

mod balance;
mod change;
mod member;
mod observers;
mod shard;
#[cfg(test)]
mod testing;
mod voters;

pub use balance::{MAX_REBALANCE_MOVES, balance};
pub use change::{ChangeRejectReason, ClusterChange, ClusterChangeOutcome, MAX_MOVES_PER_CHANGE, ShardMove};
pub use member::{
    Liveness, MAX_ADDRESS_BYTES, MAX_MEMBERS, MAX_NAME_BYTES, MAX_SIP_ADDRESSES, Member, MemberListeners, NodeId,
    PROTOCOL_VERSION,
};
pub use observers::{MAX_FAILURE_OBSERVERS, observers};
pub use shard::{MAX_PAST_OWNERS, SHARD_COUNT, Shard, shard_of};
pub use voters::{VOTER_REPLACEMENT_DELAY, voters};

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A node name, site name or address: a short shared string.
pub type Name = Arc<str>;

/// The replicated state of the cluster. A clone is cheap enough for every change: some tens of kilobytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "UncheckedCluster")]
pub struct Cluster {
    /// The permanent cluster ID; empty until the cluster is founded.
    pub id: String,
    /// The key with which all nodes sign their digest challenges.
    pub secret: [u8; 32],
    /// The version of the cluster state, incremented on every change.
    pub version: u64,
    members: BTreeMap<NodeId, Member>,
    shards: Vec<Shard>,
    last_id: NodeId,
    /// The fenced members that were draining.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    fenced_drains: BTreeSet<NodeId>,
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            id: String::new(),
            secret: [0; 32],
            version: 0,
            members: BTreeMap::new(),
            shards: vec![Shard::default(); usize::from(SHARD_COUNT)],
            last_id: 0,
            fenced_drains: BTreeSet::new(),
        }
    }
}

impl Cluster {
    /// The nodes by ID.
    #[must_use]
    pub const fn members(&self) -> &BTreeMap<NodeId, Member> {
        &self.members
    }

    /// The node with this ID.
    #[must_use]
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// The cluster without the given node, for decisions that must precede its removal.
    #[must_use]
    pub fn without(&self, id: NodeId) -> Self {
        let mut rest = self.clone();
        rest.members.remove(&id);
        rest
    }

    /// The cluster that a surviving node forms when most others are lost. It has a new `id`, so any node that does
    /// return is treated as foreign. All other nodes are fenced and can be removed.
    #[must_use]
    pub fn rescued(&self, me: NodeId, id: String) -> Self {
        let mut rest = Self { id, version: self.version + 1, fenced_drains: BTreeSet::new(), ..self.clone() };
        for member in rest.members.values_mut() {
            member.liveness = match member.liveness {
                _ if member.id != me => Liveness::Fenced,
                Liveness::Fenced => Liveness::Fenced,
                Liveness::Up | Liveness::Draining => Liveness::Up,
            };
        }
        rest
    }

    /// Advances this state past that of a diverged history which it replaces, because running nodes rely on versions,
    /// incarnations and epochs never going back. A node that the two disagree about is fenced, and rejoins.
    pub fn supersede(&mut self, other: &Self) {
        self.version = self.version.max(other.version) + 1;
        self.last_id = self.last_id.max(other.last_id);
        for member in self.members.values_mut() {
            let Some(theirs) = other.member(member.id) else { continue };
            let is_fenced_there = theirs.incarnation == member.incarnation && theirs.liveness == Liveness::Fenced;
            if theirs.incarnation > member.incarnation || is_fenced_there {
                member.incarnation = theirs.incarnation;
                member.liveness = Liveness::Fenced;
            }
        }
        for (shard, theirs) in self.shards.iter_mut().zip(&other.shards) {
            if theirs.epoch >= shard.epoch && theirs != shard {
                shard.give(shard.owner);
                shard.epoch = theirs.epoch + 1;
            }
        }
    }

    /// Whether a node is a former member. False for a node that joins after this state.
    #[must_use]
    pub fn was_removed(&self, id: NodeId) -> bool {
        (1..=self.last_id).contains(&id) && !self.members.contains_key(&id)
    }

    /// The node with this name.
    #[must_use]
    pub fn member_named(&self, name: &str) -> Option<&Member> {
        self.members.values().find(|member| &*member.name == name)
    }

    /// The shards by their number.
    #[must_use]
    pub fn shards(&self) -> &[Shard] {
        &self.shards
    }

    /// One shard; numbers past the last wrap around.
    #[must_use]
    pub fn shard(&self, shard: u16) -> &Shard {
        &self.shards[usize::from(shard % SHARD_COUNT)]
    }

    /// A shard's owner in the given epoch, where calls with that epoch in their ID started. `None` if the epoch is too
    /// old.
    #[must_use]
    pub fn owner_at(&self, shard: u16, epoch: u32) -> Option<NodeId> {
        self.shard(shard).owner_at(epoch)
    }
}

/// A deserialised [`Cluster`] before validation, which is needed because snapshots come from peers.
#[derive(Deserialize)]
struct UncheckedCluster {
    id: String,
    secret: [u8; 32],
    version: u64,
    members: BTreeMap<NodeId, Member>,
    shards: Vec<Shard>,
    last_id: NodeId,
    #[serde(default)]
    fenced_drains: BTreeSet<NodeId>,
}

impl TryFrom<UncheckedCluster> for Cluster {
    type Error = String;

    fn try_from(stored: UncheckedCluster) -> Result<Self, String> {
        let UncheckedCluster { id, secret, version, members, shards, last_id, fenced_drains } = stored;
        if shards.len() != usize::from(SHARD_COUNT) || shards.iter().any(|shard| shard.past.len() > MAX_PAST_OWNERS) {
            return Err(format!(
                "a cluster must have {SHARD_COUNT} shards with at most {MAX_PAST_OWNERS} earlier owners each"
            ));
        }
        if members.len() > MAX_MEMBERS || members.iter().any(|(id, member)| *id != member.id || *id > last_id) {
            return Err(format!("a cluster must have at most {MAX_MEMBERS} members, each under its own ID"));
        }
        members.values().try_for_each(Member::check)?;
        Ok(Self { id, secret, version, members, shards, last_id, fenced_drains })
    }
}
