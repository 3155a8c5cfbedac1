//! One Raft instance on a store: started with an identity, and stopped before the store is closed.
//!
//! Its methods return boxed futures. An unboxed future is compiled in each crate that awaits it, so every dependent
//! crate would recompile openraft and run its own copy instead of the one optimised here.

#[cfg(test)]
mod tests;

use super::comparison::{self, LogComparison};
use super::inbox::PeerMessageReceiver;
use super::log::{self, Log, LogWriterThread};
use super::machine::{self, StateMachine};
use super::network::Network;
use super::startup_check::{RequestedSnapshots, StartupCheck};
use super::timeouts::ELECTION_TIMEOUT_RANGE_MS;
use super::{EntryId, Members, Raft, Types, Vote};
use crate::TableStoreError;
use crate::command::Command;
use crate::outcome::RequestOutcome;
use crate::raft_types::HEARTBEAT_INTERVAL;
use crate::replica::{self, Replica};
use crate::store::KeyValueBatch;
use crate::{LeadershipStatus, RpcKind, Transport};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, Fatal, LinearizableReadError, RaftError};
use openraft::{BasicNode, ChangeMembers, Config, Membership, RaftLogReader, RaftMetrics, ReadPolicy, SnapshotPolicy};
use parking_lot::Mutex;
use placement::{Cluster, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The number of Raft log entries between compactions. `RETAINED_ENTRIES` is how many are kept for lagging nodes.
const LOG_ENTRIES_PER_COMPACTION: u64 = 5000;
const RETAINED_ENTRIES: u64 = 1000;
/// The growth of the Raft log, in bytes, that triggers an early compaction, as after an import. The next constant is
/// the number of entries that such a compaction keeps.
const EARLY_COMPACTION_BYTES: usize = 64 << 20;
const EARLY_COMPACTION_RETAINED_ENTRIES: u64 = 64;
/// A write pending this long means that the disk has stalled.
const DISK_STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a leadership transfer.
const LEADERSHIP_TRANSFER_TIMEOUT: Duration = Duration::from_millis(1500);

/// A running Raft instance.
pub(crate) struct RaftInstance {
    pub(crate) me: NodeId,
    raft: Raft,
    log: Log,
    network: Network,
    inbox: Arc<PeerMessageReceiver>,
    startup_check: Option<JoinHandle<()>>,
    requested_snapshots: RequestedSnapshots,
    writing: Mutex<Option<LogWriterThread>>,
    watching: JoinHandle<()>,
    /// The log entry that started a change of voters (joint consensus), if that change was still incomplete at the last
    /// check.
    halved: Mutex<Option<EntryId>>,
    /// The last term in which this node gave up leadership because its disk stalled.
    given_away: AtomicU64,
}

/// The dependencies of a Raft instance.
#[derive(Clone)]
pub(crate) struct RaftContext {
    pub(crate) replica: Arc<Replica>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) leadership: watch::Sender<LeadershipStatus>,
}

impl RaftContext {
    /// Starts Raft for a node that is, or is to be, a member.
    pub(crate) fn start(&self, me: NodeId) -> BoxFuture<'_, Result<RaftInstance, TableStoreError>> {
        Box::pin(async move {
            let replica = Arc::clone(&self.replica);
            let (log, writing) = Log::open(Arc::clone(&replica.engine))?;
            // The missing entries may add other voters.
            let is_behind = log.is_behind(replica.summary().applied);
            let network = Network { me, replica: Arc::clone(&replica), transport: Arc::clone(&self.transport) };
            let needs_check = StartupCheck::is_needed(&network);
            let config = Arc::new(Config { enable_elect: !is_behind && !needs_check, ..config()? });
            let machine = StateMachine(Arc::clone(&replica));
            let raft = Raft::new(me, config, network.clone(), log.clone(), machine).await;
            let raft = raft.map_err(|fatal| TableStoreError::Write(fatal.to_string()))?;
            let watched = raft.clone();
            let watched_network = network.clone();
            let leadership = self.leadership.clone();
            let watching = supervise::spawn(async move {
                while supervise::catch_panic("raft_status", watch_metrics(&watched, &watched_network, &leadership))
                    .await
                    .is_none()
                {}
            });
            if is_behind {
                tracing::warn!(
                    "tables: this node is missing committed changes and is waiting for the leader; if all other nodes are permanently lost, run `tandem cluster rescue`"
                );
            } else if !needs_check && is_sole_voter(&raft, me).await {
                // The only voter need not wait for an election timeout. If Raft has already failed, the next request
                // reports it.
                let _ = raft.trigger().elect(false).await;
            }
            let inbox = Arc::new(PeerMessageReceiver::new(replica, log.clone(), needs_check));
            let mut startup_check = None;
            if needs_check {
                let check = StartupCheck {
                    raft: raft.clone(),
                    network: network.clone(),
                    log: log.clone(),
                    inbox: Arc::clone(&inbox),
                };
                startup_check = Some(supervise::spawn(check.run()));
            }
            Ok(RaftInstance {
                me,
                raft,
                log,
                network,
                inbox,
                startup_check,
                requested_snapshots: RequestedSnapshots::default(),
                writing: Mutex::new(Some(writing)),
                watching,
                halved: Mutex::default(),
                given_away: AtomicU64::new(0),
            })
        })
    }

    /// Applies the rest of the local log, whether committed or not.
    pub(crate) fn apply_rest(&self) -> BoxFuture<'_, Result<(), TableStoreError>> {
        Box::pin(async move {
            let (mut log, writing) = Log::open(Arc::clone(&self.replica.engine))?;
            let next = self.replica.summary().applied.map_or(0, |id| id.index + 1);
            let entries =
                log.try_get_log_entries(next..).await.map_err(|error| TableStoreError::Write(error.to_string()))?;
            let loads = entries.into_iter().map(machine::load).collect();
            let replica = Arc::clone(&self.replica);
            let job = move || {
                drop(writing);
                replica.apply(loads).map(drop)
            };
            machine::on_blocking(&self.replica, job).await.map_err(|error| TableStoreError::Write(error.to_string()))
        })
    }

    /// Writes the initial state that makes this node the leader of a single-node cluster.
    pub(crate) fn founding(
        &self,
        batch: &mut KeyValueBatch,
        cluster: &Cluster,
        me: NodeId,
        mesh: &str,
    ) -> Result<(), TableStoreError> {
        self.start_log_at(batch, cluster, EntryId::new(Vote::new(1, me).leader_id, 1), mesh)
    }

    /// Writes a log that begins after the entry `id`, whose leader is this node and the only voter.
    pub(crate) fn start_log_at(
        &self,
        batch: &mut KeyValueBatch,
        cluster: &Cluster,
        id: EntryId,
        mesh: &str,
    ) -> Result<(), TableStoreError> {
        let me = id.leader_id.node_id;
        let vote = Vote::new(id.leader_id.term, me);
        let node = BTreeMap::from([(me, BasicNode::new(mesh))]);
        let membership = Membership::new(vec![BTreeSet::from([me])], node);
        let membership = membership.map_err(|error| TableStoreError::Fault(error.to_string()))?;
        replica::founding(batch, cluster, id, &Members::new(Some(id), membership))?;
        log::founding(batch, id, &vote)
    }
}

fn config() -> Result<Config, TableStoreError> {
    let config = Config {
        cluster_name: "tandem".into(),
        heartbeat_interval: HEARTBEAT_INTERVAL.as_millis() as u64,
        election_timeout_min: ELECTION_TIMEOUT_RANGE_MS.0,
        election_timeout_max: ELECTION_TIMEOUT_RANGE_MS.1,
        install_snapshot_timeout: 120_000,
        max_payload_entries: 256,
        replication_lag_threshold: LOG_ENTRIES_PER_COMPACTION,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(LOG_ENTRIES_PER_COMPACTION),
        max_in_snapshot_log_to_keep: RETAINED_ENTRIES,
        purge_batch_size: RETAINED_ENTRIES / 4,
        enable_pre_vote: Some(true),
        // A resynchronising node has discarded its log and needs it again from the start.
        allow_log_reversion: Some(true),
        // A restarted leader does not know its commit index, so it must be elected again.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    config.validate().map_err(|error| TableStoreError::Fault(error.to_string()))
}

impl RaftInstance {
    /// Runs the periodic checks of this Raft instance.
    pub(crate) fn look(self: &Arc<Self>) {
        self.inbox.look(&self.raft);
        self.complete_voters();
        self.give_way(DISK_STALL_TIMEOUT);
    }

    /// Compares the logs of all other members with this node's. Returns the results of those that have answered.
    pub(crate) fn compare_with_members(&self) -> BoxFuture<'_, Vec<(NodeId, LogComparison)>> {
        Box::pin(self.network.compare_with_members())
    }

    /// Looks for members with another history. A follower asks only its leader, which asks all.
    pub(crate) fn find_conflicts(&self) -> BoxFuture<'static, ()> {
        let network = self.network.clone();
        let is_following = self.was_just_led() && network.replica.conflicts.members().is_empty();
        let leader = metrics_of(&self.raft).current_leader;
        Box::pin(async move {
            match leader {
                Some(leader) if is_following && leader != network.me => {
                    // After a failure, the next round asks again.
                    let _ = network.connect(leader).compare_logs().await;
                }
                Some(_) | None => drop(network.compare_with_members().await),
            }
        })
    }

    /// Refuses a message from a member with another history.
    async fn admit(&self, from: NodeId, call: RpcKind) -> Result<(), TableStoreError> {
        let conflicts = &self.network.replica.conflicts;
        if conflicts.admit_message(from) {
            return Ok(());
        }
        if matches!(call, RpcKind::Append | RpcKind::Snapshot) && !self.has_leader().await {
            conflicts.record_refused_leader();
        }
        Err(TableStoreError::NoQuorum(format!("node {from} has another history")))
    }

    async fn has_leader(&self) -> bool {
        self.was_just_led() || self.is_confirmed().await
    }

    /// Transfers Raft leadership if other nodes have stored log entries that this leader's disk has failed to write for
    /// `long`. Followers would keep accepting a leader with a stalled disk, although it cannot apply entries and so
    /// cannot act on failures.
    fn give_way(self: &Arc<Self>, long: Duration) {
        let now = metrics_of(&self.raft);
        let stuck = self.log.stuck_at(long).filter(|_| now.current_leader == Some(self.me));
        let others_write = stuck.is_some_and(|first| now.cluster_committed.is_some_and(|last| last.index >= first));
        if others_write && self.given_away.swap(now.current_term, Ordering::Relaxed) != now.current_term {
            tracing::error!("tables: this node's disk has stalled; transferring Raft leadership to another node");
            let running = Arc::clone(self);
            tokio::spawn(async move { running.hand_over().await });
        }
    }

    /// Completes a change of the Raft voters if the previous leader failed halfway through it. Until it is complete
    /// (during joint consensus), every entry also needs the agreement of the old voters, which may be a single node.
    fn complete_voters(&self) {
        let now = metrics_of(&self.raft);
        let step = *now.membership_config.log_id();
        let configs = now.membership_config.get_joint_config();
        let half = if now.current_leader == Some(self.me) && configs.len() > 1 { step } else { None };
        let before = std::mem::replace(&mut *self.halved.lock(), half);
        // A change that is still progressing finishes within one check interval.
        let Some(voters) = configs.last().filter(|_| half.is_some() && before == half).cloned() else { return };
        let raft = self.raft.clone();
        tokio::spawn(async move {
            if let Err(error) = raft.change_membership(ChangeMembers::ReplaceAllVoters(voters), true).await {
                tracing::warn!(%error, "tables: failed to complete a change of the Raft voters; commits still need a majority of both the old and the new voters");
            }
        });
    }

    /// Writes an entry and returns its index and outcome. [`TableStoreError::NoQuorum`] means that this node is not, or
    /// no longer, the leader, and the outcome is unknown.
    pub(crate) fn write(&self, command: Command) -> BoxFuture<'_, Result<(u64, RequestOutcome), TableStoreError>> {
        Box::pin(async move {
            let written = self.raft.client_write(command).await.map_err(|error| self.blame(write_failure(error)))?;
            Ok((written.log_id.index, written.data?))
        })
    }

    /// Replaces a Raft error with a disk error if a disk write has failed. Raft itself reports only that it has
    /// stopped, not why.
    fn blame(&self, error: TableStoreError) -> TableStoreError {
        if let TableStoreError::NoQuorum(what) = &error
            && self.log.is_failed()
        {
            return TableStoreError::Write(what.clone());
        }
        error
    }

    /// Returns when this node is known to lead and has applied everything that earlier leaders have committed.
    pub(crate) fn barrier(&self) -> BoxFuture<'_, Result<(), TableStoreError>> {
        Box::pin(async move {
            let leased = self.raft.get_read_linearizer(ReadPolicy::LeaseRead).await;
            let linearizer = match leased {
                Ok(linearizer) => linearizer,
                // A leader's lease starts only with the first replies from its followers.
                Err(_) => {
                    let confirmed = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
                    confirmed.map_err(|error| self.blame(read_failure(error)))?
                }
            };
            linearizer.await_ready(&self.raft).await.map_err(fatal_failure)?;
            Ok(())
        })
    }

    /// The index that a linearisable read must wait for.
    pub(crate) fn read_index(&self) -> BoxFuture<'_, Result<u64, TableStoreError>> {
        Box::pin(async move {
            let read = self.raft.get_read_log_id(ReadPolicy::ReadIndex).await.map_err(read_failure)?;
            Ok(read.0.index())
        })
    }

    /// Age of the last message from this leader that a quorum acknowledged; `None` if it is not the leader. For
    /// `NO_VOTE_PERIOD` after that message, no other leader is elected unless this one transfers leadership.
    pub(crate) fn quorum_age(&self) -> Option<Duration> {
        let now = metrics_of(&self.raft);
        if now.current_leader != Some(self.me) {
            return None;
        }
        if now.membership_config.voter_ids().eq([self.me]) {
            return Some(Duration::ZERO);
        }
        now.last_quorum_acked.map(|acked| openraft::Instant::elapsed(&acked.into_inner()))
    }

    /// Whether a quorum has confirmed this leader recently.
    pub(crate) fn is_confirmed(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move { self.raft.get_read_log_id(ReadPolicy::LeaseRead).await.is_ok() })
    }

    pub(crate) fn campaign(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.inbox.campaign(&self.raft))
    }

    pub(crate) fn was_just_led(&self) -> bool {
        self.inbox.was_just_led()
    }

    pub(crate) fn add_learner(&self, node: NodeId, address: String) -> BoxFuture<'_, Result<u64, TableStoreError>> {
        Box::pin(async move {
            let added = self.raft.add_learner(node, BasicNode::new(address), false).await;
            Ok(added.map_err(write_failure)?.log_id.index)
        })
    }

    pub(crate) fn set_voters(&self, voters: BTreeSet<NodeId>) -> BoxFuture<'_, Result<u64, TableStoreError>> {
        Box::pin(async move {
            if self.voters() == voters {
                return self.read_index().await;
            }
            let changed = self.raft.change_membership(ChangeMembers::ReplaceAllVoters(voters), true).await;
            Ok(changed.map_err(write_failure)?.log_id.index)
        })
    }

    pub(crate) fn remove_learner(&self, node: NodeId) -> BoxFuture<'_, Result<u64, TableStoreError>> {
        Box::pin(async move {
            let gone = ChangeMembers::RemoveNodes(BTreeSet::from([node]));
            Ok(self.raft.change_membership(gone, true).await.map_err(write_failure)?.log_id.index)
        })
    }

    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        self.raft.voter_ids().collect()
    }

    pub(crate) fn is_changing_voters(&self) -> bool {
        metrics_of(&self.raft).membership_config.get_joint_config().len() > 1
    }

    pub(crate) fn learners(&self) -> BTreeSet<NodeId> {
        self.raft.learner_ids().collect()
    }

    /// The fatal error that stopped Raft, if any.
    pub(crate) fn failed(&self) -> Option<String> {
        metrics_of(&self.raft).running_state.err().map(|fatal| fatal.to_string())
    }

    pub(crate) fn take(
        &self,
        from: NodeId,
        call: RpcKind,
        body: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, TableStoreError>> {
        Box::pin(async move {
            if call == RpcKind::LogStatus {
                return comparison::report_log_status(&self.network, &self.log, from, &body);
            }
            self.admit(from, call).await?;
            if call == RpcKind::SnapshotWanted {
                self.requested_snapshots.serve(&self.network, from, &body, self.has_leader().await)
            } else {
                self.inbox.take(&self.raft, from, call, body).await
            }
        })
    }

    /// Compacts the log if a few large entries have made it grow.
    pub(crate) fn compact(&self) -> BoxFuture<'_, Result<(), TableStoreError>> {
        Box::pin(async move {
            if self.log.grown() < EARLY_COMPACTION_BYTES {
                return Ok(());
            }
            let now = metrics_of(&self.raft);
            let index = |id: Option<EntryId>| id.map_or(0, |id| id.index);
            let (cut, applied) = (index(now.snapshot), index(now.last_applied));
            if cut < applied {
                self.raft.trigger().snapshot().await.map_err(fatal_failure)?;
            }
            let upto = cut.saturating_sub(EARLY_COMPACTION_RETAINED_ENTRIES);
            self.raft.trigger().purge_log(upto).await.map_err(fatal_failure)
        })
    }

    /// Transfers leadership to the voter with the longest log, and waits for the transfer.
    pub(crate) fn hand_over(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let now = metrics_of(&self.raft);
            let is_voter = |node: NodeId| now.membership_config.voter_ids().any(|voter| voter == node);
            let others = now.replication.iter().flatten().filter(|(node, _)| **node != self.me && is_voter(**node));
            let target = others.max_by_key(|(_, matched)| **matched).map(|(node, _)| *node);
            if let Some(target) = target {
                self.hand_over_to(target).await;
            }
        })
    }

    /// Transfers leadership to a voter and waits. Returns whether another node leads.
    pub(crate) fn hand_over_to(&self, target: NodeId) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if self.raft.trigger().transfer_leader(target).await.is_err() {
                return false;
            }
            let wait = self.raft.wait(Some(LEADERSHIP_TRANSFER_TIMEOUT));
            let other = wait.metrics(|now| now.current_leader.is_some_and(|leader| leader != self.me), "another leads");
            let is_taken = other.await.is_ok();
            if !is_taken {
                tracing::warn!(
                    to = target,
                    "tables: the transfer of Raft leadership timed out; the other nodes will hold an election"
                );
            }
            is_taken
        })
    }

    /// Stops all tasks and threads of the instance.
    pub(crate) fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(error) = self.raft.shutdown().await {
                tracing::error!(%error, "tables: Raft stopped with an error");
            }
            self.watching.abort();
            if let Some(check) = &self.startup_check {
                check.abort();
            }
            self.requested_snapshots.cancel_all();
            let writing = self.writing.lock().take();
            if let Some(writing) = writing
                && self.log.blocks()
                && let Err(error) = tokio::task::spawn_blocking(move || writing.stop()).await
            {
                tracing::error!(%error, "tables: the Raft log stopped with an error");
            }
        })
    }
}

/// Returns a copy of Raft's metrics. Always use this instead of borrowing them: their lock blocks readers while a
/// writer waits, so calling Raft while holding a borrow can deadlock.
fn metrics_of(raft: &Raft) -> RaftMetrics<Types> {
    raft.metrics().borrow_watched().clone()
}

/// Publishes Raft's status to subscribers and metrics.
async fn watch_metrics(raft: &Raft, network: &Network, leadership: &watch::Sender<LeadershipStatus>) {
    let mut metrics = raft.metrics();
    loop {
        let now = metrics.borrow_and_update().clone();
        let now = describe(&now, network);
        metrics::gauge!("tandem_raft_term").set(now.term as f64);
        metrics::gauge!("tandem_raft_leader").set(if now.me { 1.0 } else { 0.0 });
        metrics::gauge!("tandem_raft_log_lag").set(now.committed.saturating_sub(now.applied) as f64);
        metrics::gauge!("tandem_raft_log_last").set(now.log as f64);
        leadership.send_if_modified(|before| {
            let other = *before != now;
            *before = now;
            other
        });
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

fn describe(metrics: &RaftMetrics<Types>, network: &Network) -> LeadershipStatus {
    let members = &metrics.membership_config;
    let leader = metrics.current_leader.filter(|_| metrics.running_state.is_ok());
    let index = |id: Option<EntryId>| id.map_or(0, |id| id.index);
    let matched = metrics.replication.iter().flatten();
    LeadershipStatus {
        leader: leader.map(|leader| (leader, network.address_of(leader, members))),
        term: metrics.current_term,
        me: leader == Some(network.me),
        log: metrics.last_log_index.unwrap_or(0),
        committed: index(metrics.cluster_committed.max(metrics.local_committed)),
        applied: index(metrics.last_applied),
        matched: matched.map(|(node, id)| (*node, id.map(|id| id.index))).collect(),
    }
}

/// Asks Raft itself, because its metrics are empty just after the start.
async fn is_sole_voter(raft: &Raft, me: NodeId) -> bool {
    let is_sole = raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([me])).await;
    is_sole.unwrap_or(false)
}

fn write_failure(error: RaftError<Types, ClientWriteError<Types>>) -> TableStoreError {
    match error {
        RaftError::Fatal(fatal) => fatal_failure(fatal),
        RaftError::APIError(ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_)) => {
            TableStoreError::NoQuorum("the node is no longer the leader".into())
        }
        // The request is repeated, and succeeds a round trip later.
        RaftError::APIError(ClientWriteError::ChangeMembershipError(ChangeMembershipError::UncommittedLeaderLog(
            _,
        ))) => TableStoreError::NoQuorum("the leader has only just been elected".into()),
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
            TableStoreError::Membership(error.to_string())
        }
        RaftError::APIError(ClientWriteError::PreconditionFailed(error)) => {
            TableStoreError::Membership(error.to_string())
        }
    }
}

fn read_failure(error: RaftError<Types, LinearizableReadError<Types>>) -> TableStoreError {
    match error {
        RaftError::Fatal(fatal) => fatal_failure(fatal),
        RaftError::APIError(_) => TableStoreError::NoQuorum("no majority confirms the leader".into()),
    }
}

fn fatal_failure(fatal: Fatal<Types>) -> TableStoreError {
    match fatal {
        Fatal::StorageError(error) => TableStoreError::Write(error.to_string()),
        Fatal::Panicked | Fatal::Stopped => TableStoreError::NoQuorum(fatal.to_string()),
    }
}
