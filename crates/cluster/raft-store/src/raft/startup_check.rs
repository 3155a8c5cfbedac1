//! Recognises a node that has gone back in time, such as a machine that was reverted to an image.
//!
//! Raft assumes that voters keep what they wrote, so a reverted sole voter, or a reverted majority, would elect itself
//! and overrule newer changes. A starting node therefore stands for election only if no member that it reaches has
//! committed more. If one has and no leader appears, that member sends its snapshot, even if it is a learner.

use super::comparison::LogComparison;
use super::inbox::PeerMessageReceiver;
use super::log::Log;
use super::messages::read_id;
use super::network::{Network, snapshot_sender};
use super::{EntryId, Raft, Vote};
use crate::{MessageClass, RpcKind, TableStoreError};
use bytes::Bytes;
use parking_lot::Mutex;
use placement::NodeId;
use proto::{FrameBody, RaftAccepted, SnapshotWantedRequest};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How often a node that is behind asks the members again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// One of several voters is normally behind because it was down. It waits this long for another to be elected.
const LEADER_WAIT: Duration = Duration::from_secs(6);
const SNAPSHOT_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The check of one start of Raft.
pub(super) struct StartupCheck {
    pub(super) raft: Raft,
    pub(super) network: Network,
    pub(super) log: Log,
    pub(super) inbox: Arc<PeerMessageReceiver>,
}

/// The member whose committed log goes furthest beyond this node's log.
struct NewerMember {
    node: NodeId,
    applied: EntryId,
    /// The highest term of this node and all members that replied.
    highest_term: u64,
}

impl StartupCheck {
    /// Whether a node must compare its log with others before it may stand.
    pub(super) fn is_needed(network: &Network) -> bool {
        let has_others = network.replica.publisher.cluster().members().keys().any(|node| *node != network.me);
        has_others && network.replica.summary().applied.is_some()
    }

    /// Runs until this node may stand for election, or follows a leader.
    pub(super) async fn run(self) {
        self.network.transport.wait_until_ready().await;
        let began = Instant::now();
        let mut is_reported = false;
        while let Some(newer) = self.find_newer_member().await {
            if !self.inbox.is_checking() {
                return;
            }
            if self.is_sole_voter() || began.elapsed() >= LEADER_WAIT {
                if !is_reported {
                    is_reported = true;
                    self.report(&newer);
                }
                self.request_snapshot(&newer).await;
            }
            tokio::time::sleep(RECHECK_INTERVAL).await;
        }
        if self.inbox.end_check(&self.raft) && self.is_sole_voter() {
            // If Raft has failed, the next request reports it.
            let _ = self.raft.trigger().elect(false).await;
        }
    }

    fn is_sole_voter(&self) -> bool {
        self.raft.voter_ids().eq([self.network.me])
    }

    async fn find_newer_member(&self) -> Option<NewerMember> {
        let comparisons = self.network.compare_with_members().await;
        let (last, vote) = self.log.end();
        let own_applied = self.network.replica.summary().applied;
        let mut highest_term = vote.map_or(0, |vote| vote.leader_id.term);
        let mut newest = None;
        for (node, LogComparison { status, has_diverged }) in comparisons {
            highest_term = highest_term.max(status.term);
            if has_diverged || status.fingerprint.is_none() {
                continue;
            }
            let Some(applied) = status.applied.map(read_id) else { continue };
            // A later term with a shorter log belongs to another history, which cannot be appended to this one.
            let is_longer = own_applied.is_none_or(|own| applied.index > own.index);
            if is_longer && Some(applied) > last.max(own_applied) {
                newest = newest.max(Some((applied, node)));
            }
        }
        newest.map(|(applied, node)| NewerMember { node, applied, highest_term })
    }

    fn report(&self, newer: &NewerMember) {
        let replica = &self.network.replica;
        tracing::error!(
            member = newer.node,
            its_entry = newer.applied.index,
            own_entry = replica.summary().applied.map_or(0, |id| id.index),
            "tables: another node has newer tables and there is no leader, so this node may have been restored from an image; copying the newer tables"
        );
    }

    async fn request_snapshot(&self, newer: &NewerMember) {
        // A new term keeps this node from reusing one in which it led before it was reverted.
        let request = SnapshotWantedRequest { term: newer.highest_term + 1 }.to_body();
        let member = self.network.connect(newer.node);
        let asked = member.exchange(RpcKind::SnapshotWanted, MessageClass::Urgent, request, SNAPSHOT_REQUEST_TIMEOUT);
        if let Err(error) = asked.await {
            tracing::debug!(%error, "tables: failed to request the newer tables; retrying");
        }
    }
}

/// The snapshots that this node sends without being the leader, by recipient.
#[derive(Default)]
pub(super) struct RequestedSnapshots(Mutex<BTreeMap<NodeId, JoinHandle<()>>>);

impl RequestedSnapshots {
    /// Starts sending a snapshot, unless one is under way. A leader sends its own, so with `has_leader` nothing is sent.
    pub(super) fn serve(
        &self,
        network: &Network,
        from: NodeId,
        body: &[u8],
        has_leader: bool,
    ) -> Result<Bytes, TableStoreError> {
        let Some(request) = SnapshotWantedRequest::from_body(body) else {
            return Err(TableStoreError::Message { from, what: "it is not valid protobuf".into() });
        };
        let mut transfers = self.0.lock();
        transfers.retain(|_, transfer| !transfer.is_finished());
        if !has_leader && !transfers.contains_key(&from) {
            // Raft installs only a leader's snapshot. Acting as one is safe here, because all of it is committed.
            let vote = Vote::new_committed(request.term, network.me);
            let peer = network.connect(from);
            let transfer = tokio::spawn(async move {
                if let Err(error) = snapshot_sender::send(&peer, vote).await {
                    tracing::warn!(to = from, %error, "tables: failed to send the tables to a node that is behind");
                }
            });
            transfers.insert(from, transfer);
        }
        Ok(RaftAccepted {}.to_body())
    }

    pub(super) fn cancel_all(&self) {
        for transfer in self.0.lock().values() {
            transfer.abort();
        }
    }
}
