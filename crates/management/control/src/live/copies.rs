//! The life cycle of every kind of stored data: its copies on two nodes, hand-over, backup and expiry.
//! `docs/internals/copies.md` has the design.

mod cdr_files;
mod logs;
mod recording_repair;

use super::node_query::{NodeQuery, NodeReply, REPLICA_QUERY_MIN_PROTOCOL};
use super::{Control, backup};
use crate::MetricSample;
use crate::storage::inventory::{NodeDataInventories, ReplicaAudit, STORED_DATA_KINDS, keepers};
use crate::storage::policy::RetentionCutoffs;
use api::DataCount;
use backups::{Backup, CallArchive, ManifestDay};
use placement::{Cluster, Liveness, Member, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use supervise::{ServiceSpec, blocking, until_tick};
use tokio::time::{Instant, sleep};

/// The pause between two rounds of repair.
const REPLICA_REPAIR_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two requests for the other nodes' inventories.
const INVENTORY_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often inventories are saved while no node comes or goes, and how often a lasting failure is logged.
const INVENTORY_SAVE_AND_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// For how long a node may be down before its copies are made again. A reboot should not cause that.
const NODE_DOWN_GRACE: Duration = Duration::from_secs(600);
/// The timeout of a request that waits for another node's disk.
const PEER_DISK_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a stopping node may take to copy its last data.
const SHUTDOWN_REPLICATION_TIMEOUT: Duration = Duration::from_secs(3);

/// One kind of stored data on this node.
trait ReplicatedDataSet: Sized + Send + 'static {
    /// Its name in [`STORED_DATA_KINDS`].
    const KIND: &'static str;

    /// The state before the first round.
    fn open(control: &Control) -> Self;

    /// Does a bounded part of the work of giving every item a second copy, and returns where the copies are; `None` if
    /// that is not known yet. On a drained node, this is the hand-over.
    fn repair(&mut self, round: &ReplicaRepairRound) -> impl Future<Output = io::Result<Option<ReplicaAudit>>> + Send;

    /// Completes when the next round should not wait for its time.
    fn has_work(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Prepares for the node's stop, and returns whether that needs a last round.
    fn flush(&mut self, _control: &Control) -> impl Future<Output = bool> + Send {
        std::future::ready(false)
    }

    /// The service that deletes what has expired by the cluster's time and settings; `None` if nothing does. It is
    /// apart from the rounds, because it may take hours, and a standalone node needs it too.
    fn expiry(control: &Arc<Control>) -> Option<ServiceSpec>;

    /// Adds the whole cluster's data of this kind to a backup. It blocks.
    fn back_up<'j>(job: &'j backup::BackupWorker, calls: &mut CallArchive<'j>);

    /// Like [`Self::restore`], for data that belongs to rows rather than days. `revision` is the one that has restored
    /// the backup's tables, or 0.
    fn restore_undated(_job: &backup::BackupWorker, _backup: &Backup<'_>, _revision: u64) -> io::Result<()> {
        Ok(())
    }

    /// Stores a day of what [`Self::back_up`] has added, unless it has expired. It blocks, and can be repeated.
    fn restore(
        _job: &backup::BackupWorker,
        _backup: &Backup<'_>,
        _day: &ManifestDay,
        _cutoffs: RetentionCutoffs,
    ) -> io::Result<()> {
        Ok(())
    }
}

/// The functions of one [`ReplicatedDataSet`].
struct DataSetLifeCycle {
    copies: fn(&Arc<Control>) -> ServiceSpec,
    expiry: fn(&Arc<Control>) -> Option<ServiceSpec>,
    backup: backup::BackupHandlers,
}

const fn life_cycle<D: ReplicatedDataSet>() -> DataSetLifeCycle {
    DataSetLifeCycle {
        copies: service::<D>,
        expiry: D::expiry,
        backup: backup::BackupHandlers {
            back_up: D::back_up,
            restore: D::restore,
            restore_undated: D::restore_undated,
        },
    }
}

/// Every kind of stored data, in the order in which it is restored.
static REPLICATED_DATA_SETS: [DataSetLifeCycle; STORED_DATA_KINDS.len()] = [
    life_cycle::<logs::HistoryDataSet>(),
    life_cycle::<cdr_files::CdrFilesDataSet>(),
    life_cycle::<recording_repair::RecordingsDataSet>(),
    life_cycle::<recording_repair::VoicemailDataSet>(),
    life_cycle::<logs::EventsDataSet>(),
    life_cycle::<logs::SinksDataSet>(),
];

/// The cluster at the start of a round.
struct ReplicaRepairRound {
    control: Arc<Control>,
    cluster: Arc<Cluster>,
    /// The nodes that can take a copy, the best first.
    keepers: Vec<NodeId>,
    /// The nodes whose copies need no replacement: the keepers and, unless this node is drained, those that have been
    /// down for less than [`NODE_DOWN_GRACE`].
    trusted: Vec<NodeId>,
    /// This node is drained and has no calls left.
    is_drained: bool,
}

impl ReplicaRepairRound {
    /// `None` on a witness, and while a member runs an older release. `last_seen` has when each node was last a keeper.
    fn begin(control: &Arc<Control>, last_seen: &mut BTreeMap<NodeId, Instant>) -> Option<Self> {
        let (parts, cluster, now) = (&control.parts, control.parts.cluster.replicated_state(), Instant::now());
        let me = cluster.member(parts.cluster.own_node_id()).filter(|me| !me.witness && is_supported(&cluster))?;
        let is_drained = me.liveness == Liveness::Draining
            && !parts.cluster.owns_any_shard(me.id)
            && parts.calls.active_call_count() == 0;
        let running = keepers(&cluster, me, |node| !parts.cluster.is_dead(node));
        last_seen.extend(running.iter().map(|node| (*node, now)));
        let mut trusted = keepers(&cluster, me, |node| !is_drained || running.contains(&node));
        trusted.retain(|node| last_seen.entry(*node).or_insert(now).elapsed() < NODE_DOWN_GRACE);
        Some(Self { control: Arc::clone(control), cluster, keepers: running, trusted, is_drained })
    }

    /// An empty result of this round.
    const fn audit(&self) -> ReplicaAudit {
        ReplicaAudit { holdings: Vec::new(), is_final: self.is_drained }
    }

    async fn ask<T>(&self, node: NodeId, question: NodeQuery, read: fn(NodeReply) -> Option<T>) -> io::Result<T> {
        let member = self.cluster.member(node).ok_or(io::ErrorKind::NotFound)?;
        let answer = self.control.peers.one_within(member, &question, read, PEER_DISK_REQUEST_TIMEOUT).await;
        answer.map_err(|why| io::Error::other(format!("{}: {why}", member.name)))
    }
}

fn is_supported(cluster: &Cluster) -> bool {
    cluster.members().values().all(|member| member.protocol >= REPLICA_QUERY_MIN_PROTOCOL)
}

/// What a complete backup has beside the tables and credentials.
pub(super) fn backup_parts() -> Vec<backup::BackupHandlers> {
    REPLICATED_DATA_SETS.iter().map(|set| set.backup).collect()
}

/// The services that expire each kind of data and, in a cluster, those that copy it and collect the inventories.
pub(super) fn services(control: &Arc<Control>, data_dir: &Path) -> Vec<ServiceSpec> {
    let mut all = Vec::from_iter(REPLICATED_DATA_SETS.iter().filter_map(|set| (set.expiry)(control)));
    if control.parts.cluster.mesh().is_some() {
        all.push(ServiceSpec::new(
            "inventories",
            (Arc::clone(control), data_dir.join("inventories")),
            |state| async move {
                collect(&state.0, &state.1).await;
            },
        ));
        all.extend(REPLICATED_DATA_SETS.iter().map(|set| (set.copies)(control)));
    }
    all
}

fn service<D: ReplicatedDataSet>(control: &Arc<Control>) -> ServiceSpec {
    ServiceSpec::graceful(
        &format!("copies:{}", D::KIND),
        SHUTDOWN_REPLICATION_TIMEOUT,
        Arc::clone(control),
        move |control, shutdown| async move {
            let mut worker = ReplicaRepairWorker { data: D::open(&control), last_seen: BTreeMap::new(), warned: None };
            tokio::select! {
                biased;
                () = shutdown.requested() => {}
                () = worker.run(&control) => {}
            }
            if worker.data.flush(&control).await {
                worker.round(&control).await;
            }
        },
    )
}

struct ReplicaRepairWorker<D> {
    data: D,
    last_seen: BTreeMap<NodeId, Instant>,
    warned: Option<Instant>,
}

impl<D: ReplicatedDataSet> ReplicaRepairWorker<D> {
    async fn run(&mut self, control: &Arc<Control>) {
        loop {
            let has_succeeded = self.round(control).await;
            tokio::select! {
                biased;
                () = sleep(until_tick(REPLICA_REPAIR_INTERVAL)) => {}
                () = self.data.has_work(), if has_succeeded => tokio::task::yield_now().await,
            }
        }
    }

    async fn round(&mut self, control: &Arc<Control>) -> bool {
        let result = match ReplicaRepairRound::begin(control, &mut self.last_seen) {
            Some(round) => self.data.repair(&round).await.map(Some),
            None => Ok(None),
        };
        if let Err(error) = &result {
            warn(&mut self.warned, D::KIND, error);
        }
        let has_succeeded = matches!(result, Ok(Some(_)));
        control.local.change_inventory(|own| match result {
            Ok(Some(Some(audit))) => drop(own.audits.insert(D::KIND.to_owned(), audit)),
            Ok(_) | Err(_) => drop(own.audits.remove(D::KIND)),
        });
        has_succeeded
    }
}

fn warn(last: &mut Option<Instant>, kind: &str, error: &io::Error) {
    if last.is_none_or(|at| at.elapsed() >= INVENTORY_SAVE_AND_LOG_INTERVAL) {
        *last = Some(Instant::now());
        tracing::warn!(kind, %error, "copies: failed to check or copy stored data; retrying");
    }
}

/// Polls the other nodes. Their inventories are saved, because that of a dead node decides whether it may be removed.
async fn collect(control: &Control, file: &Path) {
    let path = file.to_owned();
    let stored: Option<(String, NodeDataInventories)> = blocking(move || state_file::load(&path)).await;
    if let Some((_, mut stored)) = stored.filter(|(id, _)| *id == control.parts.cluster.replicated_state().id) {
        stored.0.remove(&control.parts.cluster.own_node_id());
        stored.0.into_values().for_each(|inventory| control.local.inventories.lock().merge(inventory));
    }
    let mut saved = (BTreeSet::new(), Instant::now());
    loop {
        sleep(until_tick(INVENTORY_POLL_INTERVAL)).await;
        let running = control.refresh_inventories().await;
        if running != saved.0 || saved.1.elapsed() >= INVENTORY_SAVE_AND_LOG_INTERVAL {
            let (path, id) = (file.to_owned(), control.parts.cluster.replicated_state().id.clone());
            let all = control.local.inventories.lock().clone();
            if blocking(move || state_file::save(&path, &(id, all))).await.is_ok() {
                saved = (running, Instant::now());
            }
        }
    }
}

impl Control {
    /// Fetches the other nodes' inventories. Returns the nodes that responded, and this one.
    pub(super) async fn refresh_inventories(&self) -> BTreeSet<NodeId> {
        let (me, cluster) = (self.parts.cluster.own_node_id(), self.parts.cluster.replicated_state());
        let mut running = BTreeSet::from([me]);
        let of =
            cluster.members().keys().copied().filter(|node| *node != me && !self.parts.cluster.is_up(*node)).collect();
        let read = |answer| if let NodeReply::Inventories { inventories } = answer { Some(inventories) } else { None };
        let replies = self.peers.ask(&NodeQuery::Inventories { of }, read).await.replies;
        let mut known = self.local.inventories.lock();
        for (node, inventories) in replies {
            running.insert(node);
            for inventory in inventories {
                // A node that restarts without a quorum keeps its incarnation, and counts from 0 again.
                if inventory.node == node {
                    known.0.insert(node, inventory);
                } else {
                    known.merge(inventory);
                }
            }
        }
        known.0.retain(|node, _| *node == me || cluster.member(*node).is_some());
        running
    }

    /// The data that only `member` has, and whether there may be more. Nothing is reported for a cluster of one node.
    pub(super) fn sole_copies(&self, member: &Member, is_running: impl Fn(NodeId) -> bool) -> (Vec<DataCount>, bool) {
        let cluster = self.parts.cluster.replicated_state();
        if cluster.members().len() < 2 || !is_supported(&cluster) {
            return (Vec::new(), false);
        }
        self.local.inventories.lock().sole_copies(&cluster, member, is_running)
    }

    pub(super) fn copy_samples(&self) -> [MetricSample; STORED_DATA_KINDS.len()] {
        let (cluster, replicated) = (&self.parts.cluster, self.parts.cluster.replicated_state());
        let own =
            replicated.member(cluster.own_node_id()).map(|me| self.sole_copies(me, |node| !cluster.is_dead(node)).0);
        STORED_DATA_KINDS.map(|kind| {
            let items = own.iter().flatten().find(|count| count.kind == kind).map_or(0, |count| count.items);
            MetricSample::new("tandem_sole_copies", &[("kind", kind)], items as f64)
        })
    }
}
