//! Limits on an isolated node, which has no lease and cannot know whether the others have failed or continue without
//! it.
//!
//! It uses the quota it held at isolation or an even share of the limits, whichever is greater. Surviving nodes
//! meanwhile allocate the full limit, so a partitioned cluster uses at most the limit plus the isolated nodes' shares.
//! Usage is reported as soon as there is a leader.

use super::{AcquireOutcome, QuotaMember};
use crate::bucket::TokenBucket;
use crate::quota::{CapacityRefusal, Limits};
use primitives::clock::Instant;
use schema::WithoutLeader;

/// A node's limits while it is isolated.
#[derive(Clone, Debug)]
pub(super) struct IsolatedNodeLimits {
    /// The channels that the isolated node may use; `None` for no limit.
    channels: Option<u32>,
    starts: Option<TokenBucket>,
}

impl IsolatedNodeLimits {
    fn new(now: Instant, limits: Limits, held: u32, nodes: u32) -> Self {
        let part = |limit: u32| limit.div_ceil(nodes.max(1));
        Self {
            channels: limits.channels.map(|limit| part(limit).max(held)),
            starts: limits.cps.map(|cps| TokenBucket::full(part(cps), now)),
        }
    }

    /// Which limit refuses one more call.
    fn refuses(&mut self, now: Instant, used: u32) -> Option<CapacityRefusal> {
        if self.channels.is_some_and(|channels| used >= channels) {
            return Some(CapacityRefusal::Channels);
        }
        self.starts.as_mut().is_some_and(|starts| !starts.take(now)).then_some(CapacityRefusal::Rate)
    }
}

impl QuotaMember {
    /// Takes a channel for a new call on a node that is cut off from the cluster, within this node's share of the
    /// channel and CPS limits, without waiting. `nodes` is the number of nodes that share the limits, including failed
    /// ones.
    pub fn try_alone(&mut self, now: Instant, nodes: u32) -> AcquireOutcome {
        if self.policy == WithoutLeader::Refuse {
            return AcquireOutcome::Refused(CapacityRefusal::Leader);
        }
        let (limits, held) = (self.limits, self.granted);
        let alone = self.alone.get_or_insert_with(|| IsolatedNodeLimits::new(now, limits, held, nodes));
        if let Some(refusal) = alone.refuses(now, self.used) {
            return AcquireOutcome::Refused(refusal);
        }
        if self.limits.cps.is_some() {
            self.started += 1;
            self.last_start = Some(now);
        }
        // Treat it as an existing call, which the leader must count regardless of its grants.
        self.adopt(now);
        AcquireOutcome::Taken
    }

    /// Channels that this node may use while isolated; `None` if it is not isolated or there is no limit.
    #[must_use]
    pub fn alone(&self) -> Option<u32> {
        self.alone.as_ref()?.channels
    }
}
