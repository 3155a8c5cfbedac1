//! The Raft leader's own lease, and the changes of leadership that the mesh starts.

use super::ControlLoop;
use crate::lease::{LeaseRenewalInput, LeaseResponse};
use crate::liveness::PeerState;
use crate::proto::{Extension, control_request};
use crate::timing::{LEADER_LEASE, MAX_LEASE};
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::BTreeSet;
use std::time::Duration;

/// The round trip to a quorum above which the leader extends its lease. Raft sends a heartbeat only after the response
/// to the last one, so [`LEADER_LEASE`] has to outlast two round trips.
const LEASE_EXTENSION_RTT_THRESHOLD: Duration = Duration::from_millis(200);
/// The first protocol version with [`Extension`].
const LEASE_EXTENSION_MIN_PROTOCOL: u32 = 20;

impl ControlLoop {
    /// Renews the lease of this node while it is the Raft leader. The rules are the same as for other nodes, but the
    /// lease lasts only as long as no other leader can be elected, or as all possible successors have promised to wait.
    pub(super) fn renew_here(&mut self, incarnation: u64) {
        // This lease is too short to skip a renewal.
        self.deferred_renewal = self.is_raft_late.then_some(incarnation);
        let now = self.core.now();
        let Some(age) = self.leads.and_then(|_| self.core.tables.quorum_age()) else { return };
        let promised = self.extended_at().filter(|_| age < raft_store::NO_VOTE_AFTER_HEARTBEAT_PERIOD);
        let extension = promised.map_or(Duration::ZERO, |at| (at + MAX_LEASE).since(now));
        let lease = LEADER_LEASE.saturating_sub(age).max(extension);
        if let LeaseResponse::Granted { version } = self.duties.renew(now, self.me, incarnation, MAX_LEASE) {
            self.holder.handle_input(now, LeaseRenewalInput::Granted { stamp: now, incarnation, version, lease });
        }
    }

    /// The latest request for an extension that every possible successor has granted.
    fn extended_at(&self) -> Option<Instant> {
        self.extensions.first_key_value()?;
        self.successors().iter().map(|node| self.extensions.get(node).copied()).min()?
    }

    /// The other members of the Raft group. A learner can become a voter within one lease.
    fn successors(&self) -> BTreeSet<NodeId> {
        let tables = &self.core.tables;
        tables.voters().into_iter().chain(tables.learners()).filter(|node| *node != self.me).collect()
    }

    /// Asks for a full lease if the quorum is far away. That delays the takeover of this node's calls by a lease.
    pub(super) fn request_extension(&self, now: Instant) {
        let voters = self.core.tables.voters();
        let near = self.liveness.figures(now).filter(|(node, figures)| {
            voters.contains(node)
                && figures.state == PeerState::Up
                && figures.rtt.is_none_or(|rtt| rtt <= LEASE_EXTENSION_RTT_THRESHOLD)
        });
        if self.leads.is_none() || near.count() >= voters.len() / 2 {
            return;
        }
        for node in
            self.successors().into_iter().filter(|node| self.protocol_with(*node) >= LEASE_EXTENSION_MIN_PROTOCOL)
        {
            self.send(node, control_request::Frame::Extend(Extension { sent_us: now.as_micros() }));
        }
    }

    /// Starts an election without Raft's random delay once the leader is dead. Only the first live voter stands, so
    /// that the votes do not split. If it fails, Raft's own timeouts apply.
    pub(super) fn replace_leader(&self) {
        let tables = self.core.tables.clone();
        let is_live = |node: &NodeId| *node == self.me || self.liveness.state(*node) == Some(PeerState::Up);
        if tables.voters().into_iter().find(is_live) == Some(self.me) {
            supervise::spawn(async move { tables.campaign().await });
        }
    }

    /// See [`crate::Handle::resign`].
    pub(super) fn resign(&self, successors: &[NodeId]) {
        let (tables, voters) = (self.core.tables.clone(), self.core.tables.voters());
        let is_fit = |node: &NodeId| voters.contains(node) && self.liveness.state(*node) == Some(PeerState::Up);
        if let Some(node) = successors.iter().copied().find(is_fit).filter(|_| self.leader == Some(self.me)) {
            tracing::info!(node, name = self.core.name(node), "cluster: transferring leadership to a healthier node");
            supervise::spawn(async move { tables.hand_over_to(node).await });
        }
    }
}
