//! State that the control loop publishes for non-blocking reads.

use crate::handover::ShardHandover;
use crate::liveness::PeerState;
use arc_swap::ArcSwap;
use parking_lot::RwLock;
use placement::NodeId;
use primitives::clock::{Instant, Wall};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Another member, as this node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// The member's node ID.
    pub id: NodeId,
    /// The member's name.
    pub name: String,
    /// The member's site.
    pub site: String,
    /// The member's liveness state.
    pub state: PeerState,
    /// The member's newest known incarnation (membership period).
    pub incarnation: u64,
    /// The time since the member's last heartbeat.
    pub silent: Duration,
    /// Whether messages can be sent to the member now.
    pub linked: bool,
    /// The node that forwards messages to the member while the direct link is down.
    pub via: Option<NodeId>,
    /// The protocol version negotiated in the last hello; 0 if it is not linked.
    pub protocol: u32,
    /// The smoothed round-trip time, if one was measured.
    pub rtt: Option<Duration>,
    /// By how many milliseconds the member's wall clock is ahead of this node's, as far as a round trip can tell.
    pub clock_ms: Option<i64>,
    /// The member's wall clock when this was published, whatever this node's own shows.
    pub time: Option<Wall>,
}

impl Peer {
    /// Whether the peer is reachable, directly or through a third node.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.is_heard() || self.via.is_some()
    }

    /// Whether the peer's heartbeats arrive directly.
    #[must_use]
    pub fn is_heard(&self) -> bool {
        self.state == PeerState::Up
    }
}

/// The published lease, shard and peer state.
#[derive(Debug)]
pub(crate) struct PublishedStatus {
    lease_until: AtomicU64,
    handover: RwLock<Option<ShardHandover>>,
    peers: ArcSwap<Vec<Peer>>,
    changes: watch::Sender<u64>,
}

impl Default for PublishedStatus {
    fn default() -> Self {
        Self {
            lease_until: AtomicU64::new(0),
            handover: RwLock::new(None),
            peers: ArcSwap::default(),
            changes: watch::channel(0).0,
        }
    }
}

impl PublishedStatus {
    /// When the lease ends; the clock's origin if there is no lease.
    pub(crate) fn lease_until(&self) -> Instant {
        Instant::from_micros(self.lease_until.load(Ordering::Acquire))
    }

    pub(crate) fn set_lease_until(&self, until: Instant) {
        self.lease_until.store(until.as_micros(), Ordering::Release);
    }

    pub(crate) fn acts_for(&self, shard: u16, now: Instant, leased: bool) -> bool {
        leased && self.handover.read().as_ref().is_some_and(|handover| handover.acts_for(shard, now, leased))
    }

    /// The shards that this node may serve if it holds its lease.
    pub(crate) fn acting(&self, now: Instant) -> Vec<u16> {
        self.handover.read().as_ref().map_or_else(Vec::new, |handover| handover.acting(now).collect())
    }

    /// The state machine that tracks which shards this node may serve. Only the control loop writes it.
    pub(crate) const fn handover(&self) -> &RwLock<Option<ShardHandover>> {
        &self.handover
    }

    pub(crate) fn peers(&self) -> Arc<Vec<Peer>> {
        self.peers.load_full()
    }

    pub(crate) fn set_peers(&self, peers: Vec<Peer>) {
        self.peers.store(Arc::new(peers));
    }

    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub(crate) fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }
}
