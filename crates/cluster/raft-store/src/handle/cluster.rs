//! The handle's cluster operations: leadership, membership and messages from other nodes.

use super::Handle;
use crate::leader_op::LeaderOp;
use crate::shared::{ActorMessage, Request};
use crate::{
    DataDirIdentity, LeadershipStatus, RpcKind, TableStoreError, TablesDigest, client, identity, leader, preparation,
};
use bytes::Bytes;
use placement::{ChangeRejectReason, Cluster, ClusterChange, ClusterChangeOutcome, Member, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};

impl Handle {
    /// The replicated cluster state. Never waits.
    #[must_use]
    #[inline]
    pub fn cluster(&self) -> Arc<Cluster> {
        self.shared.core.replica.publisher.cluster()
    }

    /// Reports each new [`Handle::view`].
    #[must_use]
    pub fn view_watch(&self) -> watch::Receiver<()> {
        self.shared.core.replica.publisher.view_changed.subscribe()
    }

    /// Watches the [`Cluster::version`] of the state returned by [`Handle::cluster`].
    #[must_use]
    pub fn cluster_watch(&self) -> watch::Receiver<u64> {
        self.shared.core.replica.publisher.cluster_watch()
    }

    /// Changes the cluster state, from any node. Retries automatically and never applies a change twice.
    /// Undraining a fenced node returns [`ChangeRejectReason::Fenced`], and takes effect when that node rejoins.
    ///
    /// # Errors
    /// [`TableStoreError::NoQuorum`], [`TableStoreError::Busy`], [`TableStoreError::Write`].
    pub async fn change_cluster(&self, change: ClusterChange) -> Result<ClusterChangeOutcome, TableStoreError> {
        let outcome = self.ask(LeaderOp::Cluster(change.clone())).await?.of_cluster()?;
        let (
            &ClusterChange::Drain { node, draining: false },
            ClusterChangeOutcome::Stale(ChangeRejectReason::Fenced(_)),
        ) = (&change, &outcome)
        else {
            return Ok(outcome);
        };
        self.read_index().await?;
        if let Some(undrain) = self.cluster().undrain_fenced(node) {
            self.ask(LeaderOp::Cluster(undrain)).await?;
        }
        // The node may have rejoined meanwhile, and resumed its drain.
        self.ask(LeaderOp::Cluster(change)).await?.of_cluster()
    }

    /// Like [`Handle::change_cluster`], but only while this node is leader. It is never forwarded to a new leader,
    /// which may have made conflicting decisions, such as granting a lease. The change may have been applied despite an
    /// error.
    ///
    /// # Errors
    /// As [`Handle::change_cluster`]; [`TableStoreError::NoQuorum`] if this node is not the leader.
    pub async fn change_cluster_as_leader(
        &self,
        change: ClusterChange,
    ) -> Result<ClusterChangeOutcome, TableStoreError> {
        let (id, ask) = (self.shared.next_id(), Arc::new(LeaderOp::Cluster(change)));
        leader::serve(&self.shared, id, ask, None).await?.outcome.of_cluster()
    }

    /// Handles a message from another node and returns the reply.
    ///
    /// # Errors
    /// [`TableStoreError::Message`], [`TableStoreError::NotFounded`], [`TableStoreError::Stopped`].
    pub async fn serve(&self, from: NodeId, call: RpcKind, body: Bytes) -> Result<Bytes, TableStoreError> {
        if call == RpcKind::Forward {
            return client::serve(&self.shared, from, body).await;
        }
        if call == RpcKind::PrepareCommit {
            return preparation::serve(&self.shared.core.replica, from, &body).await;
        }
        if call == RpcKind::HistoryReport {
            return self.report_history(from, &body).await;
        }
        let taken = self.shared.running()?.take(from, call, body).await;
        if let Err(TableStoreError::Diverged(why)) = &taken {
            self.renew(why);
        }
        taken
    }

    /// A summary of this node's tables, which other nodes compare with theirs to detect divergence.
    #[must_use]
    pub fn content(&self) -> TablesDigest {
        self.shared.core.replica.summary().content
    }

    /// Whether another node's summary of the tables matches this node's at the same Raft log entry; `None` if that is
    /// not known.
    #[must_use]
    pub fn is_same(&self, other: &TablesDigest) -> Option<bool> {
        self.shared.core.replica.is_same(other)
    }

    /// Whether the local tables are believed to match the cluster's. Otherwise they must not be used for calls.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let replica = &self.shared.core.replica;
        replica.is_whole() && !replica.conflicts.is_excluded()
    }

    /// Discards faulty tables and resynchronises from the leader, unless they belong to another history.
    pub fn renew(&self, why: &str) {
        if !self.shared.core.replica.set_whole(false) {
            return;
        }
        let actor = self.shared.actor.load_full();
        let sent = actor.is_some_and(|actor| actor.send_message(ActorMessage(Request::Renew(why.to_owned()))).is_ok());
        if !sent {
            // The divergence is detected again once the actor is running to repair it.
            self.shared.core.replica.set_whole(true);
        }
    }

    /// This node's Raft status.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<LeadershipStatus> {
        self.shared.core.leadership.subscribe()
    }

    /// Whether this node is the Raft leader and a quorum has recently confirmed that, within Raft's leader lease. Only
    /// then may it grant leases to nodes.
    pub async fn leads(&self) -> bool {
        match self.shared.running() {
            Ok(running) => running.is_confirmed().await,
            Err(_) => false,
        }
    }

    /// How long ago this node, as Raft leader, sent the last message that a quorum acknowledged; `None` if it is not
    /// the leader. For [`NO_VOTE_PERIOD`](crate::NO_VOTE_AFTER_HEARTBEAT_PERIOD) after that message, no other leader
    /// can be elected unless this node transfers leadership.
    #[must_use]
    pub fn quorum_age(&self) -> Option<Duration> {
        self.shared.running().ok()?.quorum_age()
    }

    /// Stands for election as soon as the voters may vote, unless a leader sends a message first. The pre-vote keeps
    /// this from deposing a leader that a quorum still follows.
    pub async fn campaign(&self) {
        if let Ok(running) = self.shared.running() {
            running.campaign().await;
        }
    }

    /// Whether another node has acted as this node's leader within
    /// [`NO_VOTE_PERIOD`](crate::NO_VOTE_AFTER_HEARTBEAT_PERIOD).
    #[must_use]
    pub fn was_just_led(&self) -> bool {
        self.shared.running().is_ok_and(|running| running.was_just_led())
    }

    /// The node that was Raft leader before the latest leader, according to the log entries applied here. No other
    /// leader committed an entry between those two.
    #[must_use]
    pub fn former_leader(&self) -> Option<NodeId> {
        self.shared.core.replica.summary().former
    }

    /// Creates a single-node cluster with a random ID and secret. Returns the node's ID and its incarnation, which
    /// identifies this period of its membership.
    ///
    /// # Errors
    /// [`TableStoreError::Identity`] if the directory already belongs to a cluster; [`TableStoreError::Write`].
    pub async fn found(&self, me: Member) -> Result<(NodeId, u64), TableStoreError> {
        let founded = identity::found(&self.shared, &me).await?;
        self.shared.run().await?;
        Ok(founded)
    }

    /// Rejoins the cluster with an existing data directory, starting a new incarnation (membership period). Returns the
    /// node ID and incarnation.
    ///
    /// # Errors
    /// [`TableStoreError::NotFounded`], [`TableStoreError::Identity`], [`TableStoreError::Membership`] if the cluster
    /// rejects the node, [`TableStoreError::NoQuorum`].
    pub async fn start(&self, me: Member) -> Result<(NodeId, u64), TableStoreError> {
        let identity = identity::check(&self.shared, &me)?;
        if !self.is_whole() {
            return Err(TableStoreError::Behind);
        }
        // The request names the preceding incarnation, so that only one of several pending starts takes effect.
        let incarnation = self.cluster().member(identity.node).map_or(0, |known| known.incarnation);
        let me = Member { id: identity.node, incarnation, ..me };
        match self.change_cluster(ClusterChange::Start(me)).await? {
            ClusterChangeOutcome::Done { node, incarnation } => Ok((node, incarnation)),
            // This node's tables are behind; it can retry once they have caught up.
            ClusterChangeOutcome::Stale(ChangeRejectReason::Incarnation(_)) => Err(TableStoreError::Behind),
            ClusterChangeOutcome::Stale(stale) => Err(TableStoreError::Membership(stale.to_string())),
        }
    }

    /// Turns this node into a single-node cluster after most voters are permanently lost. Raft log entries that only
    /// those voters had are lost; local uncommitted entries are kept. Returns the new identity.
    ///
    /// # Errors
    /// [`TableStoreError::Diverged`] if the node has no data, [`TableStoreError::NotFounded`],
    /// [`TableStoreError::Membership`], [`TableStoreError::Write`], [`TableStoreError::Stopped`].
    pub async fn rescue(&self) -> Result<DataDirIdentity, TableStoreError> {
        let (to, answer) = oneshot::channel();
        let actor = self.shared.actor.load_full().ok_or(TableStoreError::Stopped)?;
        actor.send_message(ActorMessage(Request::Rescue(to))).map_err(|_| TableStoreError::Stopped)?;
        answer.await.map_err(|_| TableStoreError::Stopped)?
    }

    /// Joins a cluster that has admitted this node with [`ClusterChange::Join`], and waits for the leader as a learner.
    ///
    /// # Errors
    /// [`TableStoreError::Identity`] if the directory belongs to another node; [`TableStoreError::Write`].
    pub async fn join_as(&self, identity: DataDirIdentity) -> Result<(), TableStoreError> {
        identity::join_as(&self.shared, identity).await?;
        self.shared.run().await
    }

    /// The identity of the data directory; `None` before creating or joining a cluster.
    #[must_use]
    pub fn identity(&self) -> Option<DataDirIdentity> {
        self.shared.identity.lock().clone()
    }

    /// Adds a Raft learner, from any node. Returns once that is committed.
    ///
    /// # Errors
    /// [`TableStoreError::NoQuorum`], [`TableStoreError::Membership`].
    pub async fn add_learner(&self, node: NodeId, address: String) -> Result<(), TableStoreError> {
        self.ask(LeaderOp::AddLearner { node, address }).await.map(drop)
    }

    /// Sets the voters to exactly these nodes; other voters become learners. Each must already be a learner or voter.
    ///
    /// # Errors
    /// [`TableStoreError::NoQuorum`], [`TableStoreError::Membership`].
    pub async fn set_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), TableStoreError> {
        self.ask(LeaderOp::SetVoters(voters)).await.map(drop)
    }

    /// Removes a learner. The node must not be a voter.
    ///
    /// # Errors
    /// [`TableStoreError::NoQuorum`], [`TableStoreError::Membership`].
    pub async fn remove_learner(&self, node: NodeId) -> Result<(), TableStoreError> {
        self.ask(LeaderOp::RemoveLearner(node)).await.map(drop)
    }

    /// The current voters.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.shared.running().map(|running| running.voters()).unwrap_or_default()
    }

    /// Whether Raft is in joint consensus, because a voter change is in progress or its leader failed midway.
    #[must_use]
    pub fn is_changing_voters(&self) -> bool {
        self.shared.running().is_ok_and(|running| running.is_changing_voters())
    }

    /// The current learners.
    #[must_use]
    pub fn learners(&self) -> BTreeSet<NodeId> {
        self.shared.running().map(|running| running.learners()).unwrap_or_default()
    }

    /// Waits until this node's view includes every change acknowledged on any node before this call.
    ///
    /// # Errors
    /// [`TableStoreError::NoQuorum`].
    pub async fn read_index(&self) -> Result<(), TableStoreError> {
        // Customers' reads cause this too, so it must not take a slot of the provider's changes.
        client::ask(&self.shared, LeaderOp::ReadIndex, None).await.map(drop)
    }

    /// Transfers leadership to this voter. Returns whether another node then leads.
    pub async fn hand_over_to(&self, node: NodeId) -> bool {
        match self.shared.running() {
            Ok(running) => running.hand_over_to(node).await,
            Err(_) => false,
        }
    }

    /// Transfers Raft leadership to the voter with the longest log, before a planned stop of this node. The tables'
    /// actor calls this automatically when it stops.
    pub async fn hand_over(&self) {
        if let Ok(running) = self.shared.running() {
            running.hand_over().await;
        }
    }
}
