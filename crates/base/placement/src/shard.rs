//! Shards: the units of placement, each about a thousandth of the total.

use super::NodeId;
use serde::{Deserialize, Serialize};

/// The number of shards. It can never change, because every call ID contains a shard number.
pub const SHARD_COUNT: u16 = 1024;

/// The number of previous owners kept per shard, so that messages for their calls can be routed.
pub const MAX_PAST_OWNERS: usize = 8;

/// A shard's ownership.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Shard {
    /// The node responsible for the shard.
    pub owner: Option<NodeId>,
    /// The standby that takes over; in a different site from the owner if possible.
    pub backup: Option<NodeId>,
    /// The shard's ownership number, incremented on every change of owner.
    pub epoch: u32,
    /// Earlier owners with their epochs, the newest last.
    pub past: Vec<(u32, NodeId)>,
}

impl Shard {
    /// The owner in the given epoch.
    #[must_use]
    pub fn owner_at(&self, epoch: u32) -> Option<NodeId> {
        if epoch == self.epoch {
            return self.owner;
        }
        self.past.iter().rev().find(|(then, _)| *then == epoch).map(|(_, owner)| *owner)
    }

    /// The owners from `epoch` onwards, oldest first. A call from that epoch is on one of them, because a node takes a
    /// call over only while it owns the shard, and keeps the call when the shard moves on.
    pub fn owners_since(&self, epoch: u32) -> impl Iterator<Item = NodeId> + '_ {
        let all = self.past.iter().copied().chain(self.owner.map(|owner| (self.epoch, owner)));
        all.filter(move |(then, _)| *then >= epoch).map(|(_, owner)| owner)
    }

    /// Sets a new owner, starts a new epoch and records the previous owner.
    pub(super) fn give(&mut self, owner: Option<NodeId>) {
        if let Some(former) = self.owner {
            if self.past.len() == MAX_PAST_OWNERS {
                self.past.remove(0);
            }
            self.past.push((self.epoch, former));
        }
        self.owner = owner;
        self.epoch += 1;
    }
}

/// Hashes a name to its shard. This must never change, because nodes on different releases must agree.
#[must_use]
pub fn shard_of(name: &str) -> u16 {
    // FNV-1a, then a finaliser, since names differ mostly in their last characters.
    let mut hash = name
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
    hash ^= hash >> 33;
    hash = hash.wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash ^= hash >> 33;
    u16::try_from(hash % u64::from(SHARD_COUNT)).unwrap_or(0)
}
