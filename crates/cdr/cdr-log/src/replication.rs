//! Replicates this node's CDRs to another node, in another site if one is up: first the existing rows, then each
//! change.
//!
//! One batch (`ReplicationBatch`) is in flight at a time. If the backlog exceeds one batch, the next is sent
//! immediately; otherwise changes are collected for [`REPLICATION_BATCH_DELAY`], because the replica holder syncs each
//! batch to disk. Calls never wait for replication, and a CDR waits at most [`super::backlog::REPLICATION_TIMEOUT`].
//! The holder decides what happens to the replica if this node is lost.

use super::op::{KeyValueOp, ROW_KEY_RANGE_END, ROW_KEY_RANGE_START, file_key, file_number, row_key};
use super::outbox::Outbox;
use super::outbox::reader::ReaderCursor;
use super::outbox::replicas::MAX_REPLICA_ROWS;
use super::wire::{InterNodeMessage, ReplicaVersion, ReplicationBatch};
use super::{Handle, removed_nodes, replica_restore, run_blocking, to_gauge_value};
use crate::error::{Error, storage_error};
use crate::posting::{Ledger, has_caught_up, posted_rows_of};
use crate::wire;
use bytes::Bytes;
use placement::{Cluster as Replicated, Liveness, NodeId};
use primitives::clock::Instant;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long CDR changes are collected into one batch for the replica.
const REPLICATION_BATCH_DELAY: Duration = supervise::BATCH_TICK;
/// How often the other nodes are checked while the replica is up to date.
const REPLICATION_IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The size limit of a batch of CDR changes in bytes, well below the inter-node message limit.
const MAX_REPLICATION_BATCH_BYTES: usize = 256 << 10;
/// The most descriptions of unmirrored files that a new replica gets, so that they fit into its last batch.
const MAX_UNMIRRORED_FILES: usize = 1_000;
/// Maximum batches sent before rechecking which node holds the replica.
const REPLICATION_BATCHES_PER_ROUND: usize = 16;
/// Response timeout, after which the request is resent.
const REPLICA_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The backoff after the node that holds the CDR replica was unreachable or rejected a batch.
const REPLICA_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The interval of heartbeats to the node that holds the CDR replica. If this node is lost, its open CDRs are charged
/// up to the last heartbeat.
const REPLICA_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Once all nodes have been up this long, each CDR replica moves to the preferred node.
const REPLICA_REBALANCE_DELAY: Duration = Duration::from_secs(5);
/// Time allowed for sending the last changes at shutdown.
const REPLICATION_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// The first inter-node protocol version whose nodes do not export again a replicated row that is marked as exported.
const EXPORTED_MARK_MIN_PROTOCOL: u32 = 10;
/// The first version whose nodes accept the descriptions of unmirrored files.
const UNMIRRORED_FILES_MIN_PROTOCOL: u32 = 17;
/// The most exported rows that one node holds for the sinks of all others, even if all replicate to it. The rest of its
/// room is for rows that are not exported yet.
const MAX_SINK_BACKLOG_ROWS: u64 = 500_000;
const _: () = assert!(MAX_SINK_BACKLOG_ROWS <= MAX_REPLICA_ROWS / 2);

/// Starts the replication actor.
pub(crate) async fn spawn(
    records: Handle,
    cluster: Arc<dyn Ledger>,
    supervisor: ActorCell,
) -> Result<ActorCell, Error> {
    let (actor, _) = Actor::spawn_linked(None, Replicator, (records, cluster), supervisor).await?;
    Ok(actor.get_cell())
}

struct Replicator;

/// The periodic timer message.
struct ReplicatorTick;

struct ReplicatorState {
    records: Handle,
    cluster: Arc<dyn Ledger>,
    /// How many times this process has started a new replica of its CDRs.
    term: u64,
    stream: Option<ReplicationStream>,
    /// The nodes that may still hold an outdated replica of this node's CDRs; initially all of them.
    former_holders: Option<BTreeSet<NodeId>>,
    /// Since when all nodes that could hold the CDR replica have been up.
    all_up_since: Option<Instant>,
    not_before: Instant,
    last_sent: Instant,
    tidy_at: Instant,
}

/// The replication stream to the node that holds the replica of this node's CDRs.
struct ReplicationStream {
    node: NodeId,
    /// The last position that the replica holder confirmed.
    confirmed_version: ReplicaVersion,
    /// The existing rows that the new replica still needs; `None` once all are sent.
    backfill: Option<ReplicaBackfillCursor>,
    /// The batch in flight, which must be resent unchanged.
    in_flight: Option<InFlightReplicationBatch>,
}

/// A cursor over the existing CDR rows that still have to be sent to a new replica.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaBackfillCursor {
    from: Vec<u8>,
    finished: ReaderCursor,
}

struct InFlightReplicationBatch {
    version: ReplicaVersion,
    bytes: Bytes,
    /// The number of log entries in the batch.
    entries: usize,
    backfill: Option<ReplicaBackfillCursor>,
    /// More changes were pending than fitted in the batch.
    is_cut: bool,
}

/// The result of sending a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReplicationBatchOutcome {
    /// There was nothing to send, or the node that holds the replica did not accept the batch.
    Nothing,
    /// The batch was confirmed, and it contained everything that was pending when it was sent.
    Done,
    /// The batch was confirmed, but more changes are pending.
    Cut,
}

impl Actor for Replicator {
    type Msg = ReplicatorTick;
    type State = ReplicatorState;
    type Arguments = (Handle, Arc<dyn Ledger>);

    async fn pre_start(
        &self,
        myself: ActorRef<ReplicatorTick>,
        around: Self::Arguments,
    ) -> Result<ReplicatorState, ActorProcessingErr> {
        let (records, cluster) = around;
        myself.send_after(REPLICATION_BATCH_DELAY, || ReplicatorTick);
        let [not_before, last_sent, tidy_at] = [Instant::ORIGIN; 3];
        Ok(ReplicatorState {
            records,
            cluster,
            term: 0,
            stream: None,
            former_holders: None,
            all_up_since: None,
            not_before,
            last_sent,
            tidy_at,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<ReplicatorTick>,
        _: ReplicatorTick,
        state: &mut ReplicatorState,
    ) -> Result<(), ActorProcessingErr> {
        state.run_replication_round().await;
        state.await_changes().await;
        tokio::time::sleep(supervise::until_tick(REPLICATION_BATCH_DELAY)).await;
        let _ = myself.send_message(ReplicatorTick);
        Ok(())
    }

    /// Sends the last changes to the replica at shutdown, so that the node that holds it does not export rows that this
    /// node has already exported.
    async fn post_stop(
        &self,
        _: ActorRef<ReplicatorTick>,
        state: &mut ReplicatorState,
    ) -> Result<(), ActorProcessingErr> {
        let deadline = supervise::now().mono + REPLICATION_SHUTDOWN_TIMEOUT;
        state.not_before = Instant::ORIGIN;
        while supervise::now().mono < deadline && state.send_batch().await != ReplicationBatchOutcome::Nothing {}
        Ok(())
    }
}

impl ReplicatorState {
    fn outbox(&self) -> &Arc<Outbox> {
        &self.records.outbox
    }

    /// Rests while there is nothing to send.
    async fn await_changes(&self) {
        let is_idle = self.outbox().lock_state().backlog.is_replica_up_to_date()
            || self.cluster.replicated_state().members().len() == 1;
        let heartbeat = self.stream.as_ref().map_or(REPLICA_HEARTBEAT_INTERVAL, |_| {
            (self.last_sent + REPLICA_HEARTBEAT_INTERVAL).since(supervise::now().mono + REPLICATION_BATCH_DELAY)
        });
        if is_idle {
            let pause = heartbeat.min(supervise::until_tick(REPLICATION_IDLE_CHECK_INTERVAL));
            let _ = tokio::time::timeout(pause, self.outbox().write_signals.replication.notified()).await;
        }
    }

    async fn run_replication_round(&mut self) {
        let me = self.cluster.own_node_id();
        let incarnation = self.cluster.incarnation();
        let replicated = self.cluster.replicated_state();
        if incarnation == 0 || replicated.id.is_empty() {
            return;
        }
        let settled = self.outbox().lock_state().record_owner(&replicated.id, me, incarnation);
        if let Err(error) = settled {
            return tracing::error!(%error, "cdr: failed to write this node's cluster identity to the CDR log; CDRs are not replicated until this succeeds");
        }
        if has_caught_up(&*self.cluster) {
            replica_restore::ask_remaining_nodes(self.outbox(), &*self.cluster, posted_rows_of(&*self.cluster, me))
                .await;
        }
        self.choose_holder();
        for _ in 0..REPLICATION_BATCHES_PER_ROUND {
            if self.send_batch().await != ReplicationBatchOutcome::Cut {
                break;
            }
        }
        self.drop_outdated_replica().await;
        removed_nodes::follow_removed_nodes(&self.records, &self.cluster);
        metrics::gauge!("tandem_cdr_kept").set(to_gauge_value(self.outbox().lock_state().replicas.total_row_count()));
    }

    /// Selects the node that holds the CDR replica, and starts a new replica if that node has changed.
    fn choose_holder(&mut self) {
        let me = self.cluster.own_node_id();
        let replicated = self.cluster.replicated_state();
        if replicated.was_removed(me) {
            self.outbox().lock_state().is_disowned = true;
        }
        let others = possible_holders(&replicated, me);
        self.former_holders.get_or_insert_with(|| others.clone());
        let peers = self.cluster.reachable_peers();
        let up: BTreeSet<NodeId> = peers.iter().map(|peer| peer.id).filter(|node| others.contains(node)).collect();
        let present = self.stream.as_ref().map(|stream| stream.node);
        let now = supervise::now().mono;
        self.all_up_since = (up == others).then(|| self.all_up_since.unwrap_or(now));
        let is_at_rest = self.all_up_since.is_some_and(|since| now.since(since) >= REPLICA_REBALANCE_DELAY);
        let preferred = if is_at_rest { None } else { present };
        let chosen = pick_holder(&replicated, me, &up, preferred);
        let share = MAX_SINK_BACKLOG_ROWS / others.len().max(1) as u64;
        let is_older = peers.iter().any(|peer| Some(peer.id) == chosen && peer.protocol < EXPORTED_MARK_MIN_PROTOCOL);
        let limit = if is_older { 0 } else { share };
        let is_outdated = {
            let mut state = self.outbox().lock_state();
            let first = state.first_row_needed_in_replica(state.first_unexported_row());
            state.sink_backlog_limit = limit;
            state.backlog.needs_rebuild() || state.first_row_needed_in_replica(state.first_unexported_row()) != first
        };
        if chosen != present || is_outdated {
            self.begin_replica(chosen, !others.is_empty());
        }
    }

    fn begin_replica(&mut self, holder: Option<NodeId>, has_others: bool) {
        let former = self.stream.take().map(|stream| stream.node).filter(|node| Some(*node) != holder);
        if let Some(known) = &mut self.former_holders {
            known.extend(former);
        }
        let Some(node) = holder else { return self.outbox().lock_state().backlog.note_no_holder(has_others) };
        self.term += 1;
        let confirmed_version =
            ReplicaVersion { incarnation: self.cluster.incarnation(), term: self.term, number: 0, is_whole: false };
        let backfill = Some(self.outbox().begin_replica());
        self.stream = Some(ReplicationStream { node, confirmed_version, backfill, in_flight: None });
    }

    /// Sends one batch and waits for confirmation.
    async fn send_batch(&mut self) -> ReplicationBatchOutcome {
        let now = supervise::now().mono;
        if now < self.not_before {
            return ReplicationBatchOutcome::Nothing;
        }
        // Do not overwrite the holder's replica of an earlier incarnation before querying it: it may be the only copy.
        let is_asked = |stream: &mut ReplicationStream| self.records.outbox.has_asked_node_for_replica(stream.node);
        let Some(mut stream) = self.stream.take_if(is_asked) else { return ReplicationBatchOutcome::Nothing };
        if stream.in_flight.is_none() {
            match self.build_next_batch(&stream, now).await {
                Ok(part) => stream.in_flight = part,
                Err(error) => {
                    tracing::error!(%error, "cdr: failed to read CDRs for replication");
                    self.not_before = now + REPLICA_RETRY_INTERVAL;
                }
            }
        }
        let Some(sent) = &stream.in_flight else {
            self.stream = Some(stream);
            return ReplicationBatchOutcome::Nothing;
        };
        let bytes = wire::reencode_for(&sent.bytes, self.cluster.body_encoding_for(stream.node));
        let answer = self.cluster.ask_node(stream.node, bytes, REPLICA_RESPONSE_TIMEOUT).await;
        let kept = answer.as_deref().and_then(wire::decode::<Option<ReplicaVersion>>);
        self.last_sent = now;
        self.on_batch_response(stream, kept)
    }

    /// Handles the response of the node that holds the CDR replica to a batch.
    fn on_batch_response(
        &mut self,
        mut stream: ReplicationStream,
        kept: Option<Option<ReplicaVersion>>,
    ) -> ReplicationBatchOutcome {
        let is_kept = stream
            .in_flight
            .as_ref()
            .is_some_and(|sent| kept.flatten().is_some_and(|kept| kept.contains_batch(sent.version)));
        if let Some(sent) = stream.in_flight.take_if(|_| is_kept) {
            let mut state = self.records.outbox.lock_state();
            state.backlog.drop_confirmed(sent.entries);
            if sent.version.is_whole && !stream.confirmed_version.is_whole {
                state.backlog.mark_transfer_complete();
            }
            drop(state);
            stream.confirmed_version = sent.version;
            stream.backfill = sent.backfill;
            self.stream = Some(stream);
            return if sent.is_cut { ReplicationBatchOutcome::Cut } else { ReplicationBatchOutcome::Done };
        }
        self.not_before = supervise::now().mono + REPLICA_RETRY_INTERVAL;
        match kept {
            // The holder lost the replica or rejected the batch, so start over.
            Some(_) => self.begin_replica(Some(stream.node), true),
            None => self.stream = Some(stream),
        }
        ReplicationBatchOutcome::Nothing
    }

    /// Builds the next batch of CDR changes; `None` if the replica is up to date and no heartbeat is due.
    async fn build_next_batch(
        &self,
        stream: &ReplicationStream,
        now: Instant,
    ) -> Result<Option<InFlightReplicationBatch>, Error> {
        let (mut changes, entries, backfill, is_cut) = match stream.backfill.clone() {
            Some(backfill) => {
                let rows =
                    run_blocking(Arc::clone(self.outbox()), move |outbox| outbox.read_replica_backfill_page(backfill))
                        .await;
                let (changes, next) = rows.map_err(storage_error)??;
                // Changes made during the initial transfer follow its last row.
                (changes, 0, next, true)
            }
            None => {
                let (changes, entries, is_cut) =
                    self.outbox().lock_state().backlog.oldest_batch(MAX_REPLICATION_BATCH_BYTES);
                (changes, entries, None, is_cut)
            }
        };
        if changes.is_empty() && now.since(self.last_sent) < REPLICA_HEARTBEAT_INTERVAL {
            return Ok(None);
        }
        if self
            .cluster
            .replicated_state()
            .member(stream.node)
            .is_none_or(|holder| holder.protocol < UNMIRRORED_FILES_MIN_PROTOCOL)
        {
            changes.retain(|change| !change.changes_unmirrored_file());
        }
        let version = ReplicaVersion {
            number: stream.confirmed_version.number + 1,
            is_whole: backfill.is_none(),
            ..stream.confirmed_version
        };
        let alive = self.outbox().steady_wall_time().0;
        let part =
            ReplicationBatch { mark: version, alive, rows: self.outbox().lock_state().replicated_row_count(), changes };
        let bytes = InterNodeMessage::Part(part).encode(self.cluster.body_encoding_for(stream.node));
        Ok(Some(InFlightReplicationBatch { version, bytes, entries, backfill, is_cut }))
    }

    /// Once the new replica is complete, asks one possible former holder to drop its outdated replica.
    async fn drop_outdated_replica(&mut self) {
        let now = supervise::now().mono;
        let Some(stream) =
            self.stream.as_ref().filter(|stream| stream.confirmed_version.is_whole && now >= self.tidy_at)
        else {
            return;
        };
        let holder = stream.node;
        let mark = ReplicaVersion { term: stream.confirmed_version.term.saturating_sub(1), ..stream.confirmed_version };
        let replicated = self.cluster.replicated_state();
        let former = self.former_holders.get_or_insert_default();
        former.retain(|node| *node != holder && replicated.member(*node).is_some());
        let peers = self.cluster.reachable_peers();
        let outbox = &self.records.outbox;
        let may = |node: &NodeId| peers.iter().any(|peer| peer.id == *node) && outbox.has_asked_node_for_replica(*node);
        let Some(node) = former.iter().copied().find(may) else { return };
        if self
            .cluster
            .ask_node(
                node,
                InterNodeMessage::LetGo(mark).encode(self.cluster.body_encoding_for(node)),
                REPLICA_RESPONSE_TIMEOUT,
            )
            .await
            .is_some()
        {
            former.remove(&node);
        } else {
            self.tidy_at = supervise::now().mono + REPLICA_RETRY_INTERVAL;
        }
    }
}

/// The nodes that may hold the replica. Witnesses store nothing, and draining nodes are about to leave.
fn possible_holders(replicated: &Replicated, me: NodeId) -> BTreeSet<NodeId> {
    let others = replicated.members().values().filter(|member| member.id != me && !member.witness);
    others.filter(|member| member.liveness != Liveness::Draining).map(|member| member.id).collect()
}

/// Picks the node that holds this node's CDR replica, among those that are up. It prefers a node in another site, then
/// the current holder, then the next node by ID, which spreads the replicas evenly. With three or more sites, no two
/// nodes hold each other's replicas, so when two nodes are lost, the CDRs of at least one survive.
fn pick_holder(replicated: &Replicated, me: NodeId, up: &BTreeSet<NodeId>, present: Option<NodeId>) -> Option<NodeId> {
    let site = |node: NodeId| replicated.member(node).map(|member| &member.site);
    let elsewhere: BTreeSet<NodeId> = up.iter().copied().filter(|node| site(*node) != site(me)).collect();
    let fit = if elsewhere.is_empty() { up } else { &elsewhere };
    let next = || fit.range(me..).next().or_else(|| fit.first()).copied();
    present.filter(|node| fit.contains(node)).or_else(next)
}

impl Outbox {
    /// Starts a new replica: the current rows, followed by all later changes.
    pub(crate) fn begin_replica(&self) -> ReplicaBackfillCursor {
        let mut state = self.lock_state();
        state.begin_replica();
        ReplicaBackfillCursor {
            from: ROW_KEY_RANGE_START.to_vec(),
            finished: ReaderCursor::starting_at(state.first_row_needed_in_replica(state.first_unexported_row())),
        }
    }

    /// Returns the next page of rows as changes that overwrite that key range in the replica, and the cursor for the
    /// rest.
    pub(crate) fn read_replica_backfill_page(
        &self,
        mut rest: ReplicaBackfillCursor,
    ) -> Result<(Vec<KeyValueOp>, Option<ReplicaBackfillCursor>), Error> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut next = None;
        let mut take = |key: &[u8], value: &[u8]| {
            let fits = bytes < MAX_REPLICATION_BATCH_BYTES;
            if fits {
                bytes += key.len() + value.len();
                rows.push(KeyValueOp::Put(key.into(), value.into()));
            } else {
                next = Some(key.to_vec());
            }
            fits
        };
        let has_more = {
            let state = self.lock_state();
            let open = state.log.table_entries_from(&rest.from).take_while(|(key, _)| key.starts_with(b"o"));
            open.map(|(key, value)| take(key, value)).any(|fits| !fits)
        };
        if !has_more {
            self.read_finished_rows(&mut rest.finished, u64::MAX, |row| take(&row_key(row.number), &row.bytes))?;
        }
        if next.is_none() {
            let state = self.lock_state();
            let files = state.log.table_entries_from(&file_key(0)).take_while(|(key, _)| file_number(key).is_some());
            rows.extend(files.take(MAX_UNMIRRORED_FILES).map(|(key, value)| KeyValueOp::Put(key.into(), value.into())));
            rows.extend(state.export_cursor_op_for_replica(state.first_unexported_row()));
        }
        let end = next.clone().unwrap_or_else(|| ROW_KEY_RANGE_END.to_vec());
        let changes = std::iter::once(KeyValueOp::DeleteRange(rest.from, end)).chain(rows).collect();
        Ok((changes, next.map(|from| ReplicaBackfillCursor { from, finished: rest.finished })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement::{ClusterChange, Member};

    fn cluster(sites: &[&str]) -> Replicated {
        let mut cluster = Replicated::default();
        for (number, site) in (1..).zip(sites) {
            let at = Member {
                id: 0,
                name: format!("node-{number}").into(),
                site: (*site).into(),
                mesh: "127.0.0.1:7060".into(),
                http: "".into(),
                sip: Vec::new(),
                witness: false,
                incarnation: 0,
                liveness: Liveness::Up,
                protocol: placement::PROTOCOL_VERSION,
            };
            let change = if number == 1 {
                ClusterChange::Found { id: "c".to_owned(), secret: [0; 32], founder: at }
            } else {
                ClusterChange::Join(at)
            };
            cluster.apply(&change);
        }
        assert_eq!(cluster.members().len(), sites.len());
        cluster
    }

    #[test]
    fn from_three_sites_on_no_two_nodes_hold_each_others_copy() {
        for sites in [
            &["fra", "lon", "ams"][..],
            &["fra", "fra", "lon", "lon", "ams"],
            &["fra", "lon", "fra", "ams", "lon"],
            &["fra", "fra", "fra", "lon", "ams"],
        ] {
            let cluster = cluster(sites);
            let all = (1..=sites.len() as u64).collect::<BTreeSet<NodeId>>();
            let of = |me: NodeId| pick_holder(&cluster, me, &possible_holders(&cluster, me), None).expect("somebody");
            assert!(all.iter().all(|me| of(of(*me)) != *me), "{sites:?}");
        }
    }

    #[test]
    fn the_holder_is_in_another_site_and_stays_while_it_is_up() {
        let cluster = cluster(&["fra", "fra", "lon", "lon", "ams"]);
        let all = BTreeSet::from([2, 3, 4, 5]);
        assert_eq!(pick_holder(&cluster, 1, &all, None), Some(3));
        assert_eq!(pick_holder(&cluster, 1, &all, Some(5)), Some(5), "it has the copy");
        assert_eq!(pick_holder(&cluster, 1, &all, Some(2)), Some(3), "another site is there again");
        assert_eq!(pick_holder(&cluster, 1, &BTreeSet::from([2, 5]), Some(3)), Some(5));
        assert_eq!(pick_holder(&cluster, 1, &BTreeSet::from([2]), Some(3)), Some(2), "better than nobody");
        assert_eq!(pick_holder(&cluster, 1, &BTreeSet::new(), Some(3)), None);
        let holders = (1..=5).map(|me| pick_holder(&cluster, me, &(1..=5).filter(|node| *node != me).collect(), None));
        assert_eq!(holders.map(Option::unwrap_or_default).collect::<Vec<_>>(), [3, 3, 5, 5, 1]);
    }
}
