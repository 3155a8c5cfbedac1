//! Messages between members and leaders, as plain serde data.
//!
//! Messages may be lost, duplicated, delayed or reordered. A [`QuotaMemberRequest`] reports *all* that its member holds
//! and has a sequence number. Only the reply to the latest request counts, and only once. So the leader can replace its
//! record with the latest request, and nothing is counted twice.

use super::{CapacityRefusal, QuotaLeaderTerm};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A number of channels and CPS tokens (call starts).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ChannelsAndCpsTokens {
    /// Channels.
    pub channels: u32,
    /// CPS tokens, each allowing one call to start.
    pub starts: u32,
}

impl ChannelsAndCpsTokens {
    pub(super) const fn is_none(self) -> bool {
        self.channels == 0 && self.starts == 0
    }

    pub(super) const fn less(self, by: Self) -> Self {
        Self { channels: self.channels.saturating_sub(by.channels), starts: self.starts.saturating_sub(by.starts) }
    }

    pub(super) const fn plus(self, by: Self) -> Self {
        Self { channels: self.channels.saturating_add(by.channels), starts: self.starts.saturating_add(by.starts) }
    }

    pub(super) fn min(self, other: Self) -> Self {
        Self { channels: self.channels.min(other.channels), starts: self.starts.min(other.starts) }
    }
}

/// A node's message to the leader of a trunk's limits, stating how many channels and CPS tokens the node holds and how
/// many more it needs. A retransmission differs only in `round`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QuotaMemberRequest {
    /// The term of the addressed leader.
    pub term: QuotaLeaderTerm,
    /// The requesting node.
    pub node: u64,
    /// The requesting node's incarnation, which increases with each start of its process.
    pub incarnation: u64,
    /// The request's sequence number, which increases with each new request since the node started.
    pub sequence: u64,
    /// The latest query round ([`QuotaLeaderNotice::Ask`]) that the node has seen from this leader.
    pub round: u64,
    /// The quota that the node holds: used and free channels, and unspent CPS tokens. Any quota not included returns to
    /// the leader.
    pub held: ChannelsAndCpsTokens,
    /// Channels in use, for listings.
    pub used: u32,
    /// The number of calls started since the node's process started, excluding those without a limit.
    pub started: u64,
    /// The time since the last call counted in `started` began.
    pub last_start: Option<Duration>,
    /// Quota needed by waiting calls.
    pub need: ChannelsAndCpsTokens,
    /// The spare quota requested in addition to `need`.
    pub stock: ChannelsAndCpsTokens,
}

/// From the leader to a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QuotaLeaderReply {
    /// The sending leader's term (its period of leadership). A node ignores replies with a lower term than the highest
    /// that it has seen.
    pub term: QuotaLeaderTerm,
    /// The leader's node.
    pub leader: u64,
    /// The incarnation (restart counter) of the node that the reply is for.
    pub incarnation: u64,
    /// The content.
    pub notice: QuotaLeaderNotice,
}

/// A leader's notice to a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum QuotaLeaderNotice {
    /// The decision on a quota request. Each request gets exactly one.
    Answer {
        /// The request's sequence number.
        sequence: u64,
        /// Quota granted in addition to what the request reported.
        granted: ChannelsAndCpsTokens,
        /// The limit that was reached, if less quota was granted than the request needed.
        short: Option<CapacityRefusal>,
        /// The number of the leader's latest round of queries when it made this decision. If the node has seen a notice
        /// from a later round, that notice's `over` value applies instead of this one's.
        round: u64,
        /// Whether the nodes hold more channels than the limit allows, so freed ones must not be reused. `None` while
        /// the leader is still counting the members' quota.
        over: Option<bool>,
    },
    /// The request was received but is not decided yet.
    Wait {
        /// The request's sequence number.
        sequence: u64,
    },
    /// A query: the member must send a request that reports its quota.
    Ask {
        /// Increases with each query and is echoed in the request.
        round: u64,
        /// Idle quota must be returned.
        recall: bool,
        /// Whether the nodes hold more channels than the limit allows; `false` if the leader does not know.
        over: bool,
    },
}
