//! The cluster's timing constants. All nodes must agree on those of the lease, so none is configurable.

use primitives::clock::Instant;
use std::time::Duration;

/// The longest lease, from the moment at which the renewal was sent. A new leader assumes that every node has one.
pub const MAX_LEASE: Duration = Duration::from_millis(1000);
/// The shortest lease that a node requests, and the shortest silence after which a peer in another site is dead.
pub const MIN_LEASE: Duration = Duration::from_millis(450);
/// How long the leader's own lease lasts, from when it sent the message that a quorum confirmed. It ends 200 ms before
/// any node votes for another leader, so a new leader need not wait for its predecessor's self-granted lease.
pub const LEADER_LEASE: Duration = Duration::from_millis(500);
const _: () = assert!(
    LEADER_LEASE.as_millis() + LEASE_MARGIN.as_millis() <= raft_store::NO_VOTE_AFTER_HEARTBEAT_PERIOD.as_millis()
);
/// How often a lease is renewed.
pub const LEASE_RENEW_INTERVAL: Duration = Duration::from_millis(200);
/// The extra time that other nodes wait after a node's lease has expired before they take over its work. It covers
/// clock drift and any action that the node had already started. A shorter lease has a proportional margin.
pub const LEASE_MARGIN: Duration = Duration::from_millis(200);
/// How long a shard's new owner waits for a running previous owner to confirm that it has stopped serving the shard.
/// After this time the previous owner must have stopped anyway: either it has learnt of the move, or its lease has
/// expired, because a renewal takes effect only on a node that knows of the move.
pub const SHARD_HANDOVER_TIMEOUT: Duration = Duration::from_millis(1200);

/// The next multiple of `period`. Heartbeats and renewals that are due together share one wakeup and one TCP segment.
pub(crate) fn next_tick(now: Instant, period: Duration) -> Instant {
    let period = u64::try_from(period.as_micros()).unwrap_or(u64::MAX);
    Instant::from_micros((now.as_micros() + 1).next_multiple_of(period))
}

/// The safety delays that keep two nodes from serving the same shard. All nodes must use the same values, so they are
/// not in node.toml. A simulation shortens them to prove that it detects the resulting violations.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShardTakeoverDelays {
    /// How long after it was last granted the longest lease a node may be fenced.
    pub fence: Duration,
    /// How long a shard's new owner waits for a live previous owner that has not reported that it stopped serving the
    /// shard.
    pub handover: Duration,
}

impl Default for ShardTakeoverDelays {
    fn default() -> Self {
        Self { fence: MAX_LEASE + LEASE_MARGIN, handover: SHARD_HANDOVER_TIMEOUT }
    }
}

/// A peer's heartbeat interval and failure timeouts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeartbeatTiming {
    /// How often a heartbeat is sent.
    pub beat: Duration,
    /// The silence after which the peer is suspect.
    pub suspect: Duration,
    /// The silence after which the peer is dead.
    pub dead: Duration,
}

/// The heartbeat interval and failure timeouts between nodes of one site.
pub const SAME_SITE_TIMING: HeartbeatTiming = HeartbeatTiming {
    beat: Duration::from_millis(100),
    suspect: Duration::from_millis(300),
    dead: Duration::from_millis(500),
};
/// The heartbeat interval and failure timeouts between sites, where a third node must also confirm a node failure.
/// On a fast and steady link, a failure is confirmed sooner.
pub const CROSS_SITE_TIMING: HeartbeatTiming = HeartbeatTiming {
    beat: Duration::from_millis(200),
    suspect: Duration::from_millis(600),
    dead: Duration::from_millis(1000),
};

/// In a cluster with more members than this, only the Raft voters monitor every node all the time.
pub const LARGE_CLUSTER_THRESHOLD: usize = 7;
/// The heartbeat interval of the other nodes of such a cluster, while no failure is suspected. It is shorter than the
/// HTTP/2 keepalive interval, whose pings it replaces.
pub const SLOW_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(1500);
/// How long such a node monitors every node after a sign of a failure.
pub const FULL_MONITORING_PERIOD: Duration = Duration::from_millis(2000);

/// The timeout for a peer's first heartbeat, also after a long stall of ours. It allows for establishing the links.
pub const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_millis(3000);
/// The extra silence required before a peer in another site is declared dead if there is no third node to confirm that.
pub const UNCONFIRMED_DEATH_EXTRA_DELAY: Duration = Duration::from_millis(1000);
/// How often per failure timeout third nodes are asked about a silent peer, and its SIP address is probed.
pub const PROBES_PER_FAILURE_TIMEOUT: u32 = 5;
/// How long a third node's report on a silent peer stays valid.
pub const OBSERVER_REPORT_TTL: Duration = Duration::from_millis(500);
/// A timer that fires this late indicates that this process, or its clock, stalled.
pub const PROCESS_STALL_THRESHOLD: Duration = Duration::from_millis(150);
/// After this process has stalled for this long, its links to other nodes are assumed lost.
pub const LONG_PROCESS_STALL_THRESHOLD: Duration = Duration::from_millis(1000);
