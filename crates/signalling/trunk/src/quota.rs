//! Cluster-wide channel and CPS limits of one trunk.
//!
//! One [`QuotaLeader`] per trunk, on the owner of the trunk's shard, allocates channels and call starts (CPS tokens) to
//! one [`QuotaMember`] per node. Calls use their node's quota without a request; a member asks only when it has run
//! out. Both are pure: they return messages to send and read no clock. Their host must guarantee that:
//!
//! - A leader is created once per [`QuotaLeaderTerm`]. A restarted node or recreated leader has a greater term.
//! - Joins, fencings and leader changes are committed in one order, and every node sees them in that order. So a former
//!   leader does not know members that joined after it was replaced. A member is created once the tables contain its
//!   own incarnation's join.
//! - A node is fenced only when it can no longer use any quota. A new leader is notified again of each fencing not
//!   older than [`FAILED_NODE_QUOTA_HOLD_TIME`], and waits out failed nodes whose usage it does not know.

pub mod leader;
pub mod member;
mod message;
mod wire;

pub use leader::QuotaLeader;
pub use member::{AcquireOutcome, QuotaMember, QuotaWaitTicket};
pub use message::{ChannelsAndCpsTokens, QuotaLeaderNotice, QuotaLeaderReply, QuotaMemberRequest};

use schema::Trunk;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Retransmission interval of unanswered messages.
pub const QUOTA_MESSAGE_RETRY_INTERVAL: Duration = Duration::from_millis(150);
/// The longest that the cluster takes to fence a failed node and to move its shards, with round trips of 150 ms and a
/// Raft election. Until then, a node's silence says nothing about the limits.
pub const MAX_FAILOVER_TIME: Duration = Duration::from_secs(6);
/// How long calls wait for a response from the node that allocates a trunk's limits (the trunk's leader) before it
/// counts as unreachable. It exceeds [`MAX_FAILOVER_TIME`], because a node that still sends but receives nothing is fenced
/// only after its links have timed out.
pub const QUOTA_LEADER_TIMEOUT: Duration = Duration::from_secs(8);
/// The interval at which a node retries an unreachable leader of a trunk's limits.
pub const QUOTA_LEADER_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest that a call waits for its node to be granted a channel or call start on a trunk. It covers
/// [`MAX_FAILOVER_TIME`], the successor's recount and the calls that wait ahead, so that a node failure alone rejects no
/// call.
pub const MAX_QUOTA_WAIT: Duration = Duration::from_secs(10);
/// The most calls on one node that may wait for a trunk's quota at the same time.
pub const MAX_CALLS_AWAITING_QUOTA: usize = 4096;
/// How long a node may use the CPS tokens (permissions to start a call) that it was granted, counted from when it
/// requested them.
pub const CPS_TOKEN_LIFETIME: Duration = Duration::from_millis(500);
/// The delay between spending a CPS token and reporting it to the leader.
pub const SPENT_CPS_TOKEN_REPORT_DELAY: Duration = Duration::from_millis(50);
/// The idle time after which a node returns unused channels.
pub const IDLE_CHANNEL_RETURN_DELAY: Duration = Duration::from_secs(5);
/// How long a node's share of a trunk's limits still counts as in use after the node is declared failed. The trunk's
/// leader then asks all nodes twice for their usage. It thereby waits for whichever node took over the calls, even if
/// that node is unreachable.
pub const FAILED_NODE_QUOTA_HOLD_TIME: Duration = Duration::from_secs(1);
/// How long a node's request for channels or call starts waits if an unreachable node holds what it needs. In that time
/// the unreachable node may be declared failed or become reachable again.
pub const UNREACHABLE_QUOTA_HOLDER_WAIT: Duration = MAX_FAILOVER_TIME;
/// Limits the spare quota that a node holds in order to save requests: at most the trunk's limit divided by this value.
const SPARE_QUOTA_DIVISOR: u32 = 16;
/// The most spare channels or CPS tokens that a node may hold, however high the trunk's limit.
const MAX_SPARE_QUOTA: u32 = 64;

/// Which limit refused a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub enum CapacityRefusal {
    /// Every channel is in use.
    Channels,
    /// The CPS limit is exceeded.
    Rate,
    /// The leader of the limits is unreachable, or has not decided within [`MAX_QUOTA_WAIT`].
    Leader,
    /// [`MAX_CALLS_AWAITING_QUOTA`] calls are already waiting.
    Crowded,
}

/// The limits of a trunk over the whole cluster, `None` for no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Limits {
    /// Concurrent calls.
    pub channels: Option<u32>,
    /// New calls per second.
    pub cps: Option<u32>,
}

impl Limits {
    /// The limits of a trunk row, where 0 means unlimited.
    #[must_use]
    pub fn of(trunk: &Trunk) -> Self {
        let limit = |figure: u32| (figure > 0).then_some(figure);
        Self { channels: limit(trunk.channels), cps: limit(trunk.cps) }
    }

    /// Whether the trunk has neither a channel nor a CPS limit, so that no node has to allocate them.
    #[must_use]
    pub const fn is_none(&self) -> bool {
        self.channels.is_none() && self.cps.is_none()
    }

    /// The most channels and CPS tokens that one node may hold in reserve under these limits.
    fn stock(self) -> ChannelsAndCpsTokens {
        let share = |limit: Option<u32>| (limit.unwrap_or(0) / SPARE_QUOTA_DIVISOR).min(MAX_SPARE_QUOTA);
        ChannelsAndCpsTokens { channels: share(self.channels), starts: share(self.cps) }
    }
}

/// Identifies one period of leadership over a trunk's limits. A greater term supersedes a smaller one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash, Serialize, Deserialize)]
pub struct QuotaLeaderTerm {
    /// The epoch of the trunk's shard, which increases when the shard changes owner.
    pub epoch: u64,
    /// The incarnation (restart counter) of the leader's node. It is part of the term because a restarted node has
    /// forgotten its grants.
    pub incarnation: u64,
}

/// One incarnation of a node, that is, one run of its process, as listed in the tables.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NodeIncarnation {
    /// The node's ID.
    pub node: u64,
    /// The incarnation, which increases with each start of the node's process.
    pub incarnation: u64,
    /// False while the node is presumed dead but not yet fenced. Its replies are not waited for.
    pub alive: bool,
}
