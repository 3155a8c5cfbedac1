//! Keeps registrations with their shards. A new owner fetches the shard's rows from all other nodes and sends a full
//! copy to the standby. A node that was unreachable, including one that phones registered through, is later sent the
//! updates it missed.

use super::Registrar;
use super::contacts::{PendingAorReplication, is_over};
use super::sync_plan::{ReadyAorTransfers, RegistrationSyncPlan};
use super::wire::{AorReplicas, RegistrationMeshMessage};
use crate::cluster::WireFormat as _;
use mesh::MessageKind;
use parking_lot::Mutex;
use placement::{Liveness, NodeId, shard_of};
use primitives::clock::Now;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The timeout for transferring one page of registrations to or from another node.
const AOR_PAGE_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// The most AoRs per message when a node is sent the registration updates that it missed.
const MAX_CATCH_UP_AORS: usize = 256;
/// The most shards whose leftover registrations are dropped at a time after the shards have moved to other nodes. It is
/// limited because each of their rows must be read.
const MAX_SHARDS_PER_AOR_CLEANUP: usize = 16;

/// Transfers registrations between nodes when shards move, and sends other nodes the updates that they missed.
#[derive(Default)]
pub(super) struct RegistrationShardSync {
    plan: Mutex<RegistrationSyncPlan>,
    /// Held by the single task that transfers registrations between nodes. Remaining or new work is done after the next
    /// check.
    transfer_lock: Arc<tokio::sync::Mutex<()>>,
    /// Held by the task that sends other nodes the registration updates that they missed.
    update_lock: Arc<tokio::sync::Mutex<()>>,
}

/// The pending registration updates for each reachable node, with their change counters from
/// [`super::RegisteredContacts`].
type MissedAorUpdates = BTreeMap<NodeId, Vec<(PendingAorReplication, u64)>>;

impl RegistrationShardSync {
    /// Checks whether shards have moved, and transfers their registrations in the background.
    pub(super) fn follow_shard_changes(self: &Arc<Self>, registrar: &Arc<Registrar>) {
        self.send_missed_updates(registrar);
        let me = registrar.cluster.own_node_id();
        let replicated = registrar.cluster.replicated_state();
        let now = supervise::now().mono;
        let mut work = self.plan.lock();
        let has_changed = work.follow_placement(&replicated, me, now);
        if work.stop_waiting_for_gone_nodes(&replicated, |node| registrar.cluster.is_up(node), now) || has_changed {
            work.fetched_shards().for_each(|(shard, epoch)| registrar.contacts.mark_shard_fetched(shard, epoch));
        }
        if work.start_maintenance_if_due(now) {
            let forgotten =
                work.shards_to_drop(now, registrar.cluster.holds_lease(now)).take(MAX_SHARDS_PER_AOR_CLEANUP);
            forgotten.for_each(|shard| registrar.contacts.drop_shard(shard, me));
            registrar.contacts.publish_metrics(&replicated, me);
        }
        let actions = work.ready_transfers(|node| registrar.cluster.is_up(node));
        drop(work);
        if actions == ReadyAorTransfers::default() {
            return;
        }
        let Ok(turn) = Arc::clone(&self.transfer_lock).try_lock_owned() else { return };
        let keeper = Arc::clone(self);
        let registrar = Arc::clone(registrar);
        supervise::spawn(async move {
            supervise::catch_panic("registration", keeper.perform_transfers(&registrar, actions)).await;
            drop(turn);
        });
    }

    /// Postpones dropping the registrations of the shards that `copies` belong to, because this node may be their new
    /// standby without knowing it yet. Registrations of phones that registered through this node are kept anyway, and
    /// postpone nothing.
    pub(super) fn postpone_dropping_shards(&self, copies: &AorReplicas, me: NodeId) {
        let now = supervise::now();
        let sent = Now { wall: copies.at, ..now };
        let rows = copies.iter().filter(|(name, row, _)| !row.is_some_and(|row| is_over(me, name, row, sent)));
        let shards: BTreeSet<u16> = rows.map(|(name, ..)| shard_of(name)).collect();
        let mut work = self.plan.lock();
        shards.into_iter().for_each(|shard| work.note_rows_received(shard, now.mono));
    }

    /// Sends all nodes the registration updates that they missed, concurrently, so that many phones on one node do not
    /// delay a standby's updates.
    fn send_missed_updates(&self, registrar: &Arc<Registrar>) {
        let Ok(turn) = Arc::clone(&self.update_lock).try_lock_owned() else { return };
        let missed = sendable_missed_updates(registrar);
        if missed.is_empty() {
            return;
        }
        let registrar = Arc::clone(registrar);
        supervise::spawn(async move {
            let mut sends = JoinSet::new();
            for (node, lacks) in missed {
                let registrar = Arc::clone(&registrar);
                sends.spawn(async move { send_missed_to(&registrar, node, &lacks).await });
            }
            supervise::catch_panic("registration", sends.join_all()).await;
            drop(turn);
        });
    }

    /// Performs the given transfers of registrations, with all nodes concurrently, so that the slowest node delays no
    /// other. Failures are retried next time.
    async fn perform_transfers(&self, registrar: &Arc<Registrar>, actions: ReadyAorTransfers) {
        let mut asked = JoinSet::new();
        for (node, shards) in actions.fetches {
            let registrar = Arc::clone(registrar);
            asked.spawn(async move { (node, fetch_shards(&registrar, node, &shards).await, shards) });
        }
        while let Some(fetched) = asked.join_next().await {
            let Ok((node, Some(news), shards)) = fetched else { continue };
            let mut work = self.plan.lock();
            work.mark_fetched(node, &shards, &news, &registrar.cluster.replicated_state());
            work.fetched_shards().for_each(|(shard, epoch)| registrar.contacts.mark_shard_fetched(shard, epoch));
        }
        let mut sends = JoinSet::new();
        for (node, shards) in actions.copies {
            let registrar = Arc::clone(registrar);
            // Changes from now on are marked again.
            self.plan.lock().note_copy_started(node, &shards);
            sends.spawn(async move { (node, copy_shards(&registrar, node, &shards).await, shards) });
        }
        while let Some(copied) = sends.join_next().await {
            if let Ok((node, false, shards)) = copied {
                self.plan.lock().note_copy_failed(node, &shards);
            }
        }
    }
}

async fn send_missed_to(registrar: &Registrar, node: NodeId, lacks: &[(PendingAorReplication, u64)]) {
    for page in lacks.chunks(MAX_CATCH_UP_AORS) {
        let copies = registrar.contacts.export_replicas(page.iter().map(|((_, aor), _)| &**aor), supervise::now());
        if ask_node(registrar, node, RegistrationMeshMessage::Copy(copies)).await.is_some() {
            page.iter().for_each(|(lack, number)| registrar.contacts.clear_missing_replica(lack, *number));
        }
    }
}

/// The pending registration updates that can be sent now, by node. Updates that no node needs are discarded.
fn sendable_missed_updates(registrar: &Registrar) -> MissedAorUpdates {
    let mut missed = MissedAorUpdates::new();
    let cluster = &registrar.cluster;
    if !cluster.holds_lease(supervise::now().mono) {
        // Other nodes may have taken over the shards without this node knowing.
        return missed;
    }
    let me = cluster.own_node_id();
    let replicated = cluster.replicated_state();
    for (lack, number) in registrar.contacts.missing_replicas() {
        match recipient_of_update(&lack, &replicated, me) {
            Some(node) if cluster.is_up(node) => missed.entry(node).or_default().push((lack, number)),
            Some(_) => {}
            None => registrar.contacts.clear_missing_replica(&lack, number),
        }
    }
    missed
}

/// The node to which a pending registration update must be sent. If another node owns the AoR's shard, it is that
/// owner, because this node accepted the REGISTER while isolated. Returns `None` if no node needs the update: the shard
/// has no owner or standby (a new one gets a full copy), or the node that the phones registered through has failed.
fn recipient_of_update(
    (edge, aor): &PendingAorReplication,
    cluster: &placement::Cluster,
    me: NodeId,
) -> Option<NodeId> {
    let shard = cluster.shard(shard_of(aor));
    let incarnations = |edge: NodeId| cluster.member(edge).is_some_and(|member| member.liveness != Liveness::Fenced);
    let hearer = match edge {
        Some(edge) => Some(*edge).filter(|edge| incarnations(*edge)),
        None if shard.owner == Some(me) => shard.backup,
        None => shard.owner,
    };
    hearer.filter(|node| *node != me)
}

/// Fetches and merges another node's registrations for these shards. Returns the shards that changed, or `None` if the
/// transfer was incomplete.
async fn fetch_shards(registrar: &Registrar, node: NodeId, shards: &[u16]) -> Option<BTreeSet<u16>> {
    let mut after = None;
    let mut news = BTreeSet::new();
    loop {
        let question = RegistrationMeshMessage::Fetch { shards: shards.to_vec(), after };
        let page = AorReplicas::decode(&ask_node(registrar, node, question).await?)?;
        match registrar.contacts.merge_replicas(&page, supervise::now()) {
            Ok(of) => news.extend(of),
            Err(_) => metrics::counter!("tandem_registrations_unprotected_total").increment(1),
        }
        after = page.rows.last().map(|(name, _)| name.clone());
        if !page.more || after.is_none() {
            return Some(news);
        }
    }
}

/// Sends a standby all of this node's registrations in these shards, and returns whether it received them.
async fn copy_shards(registrar: &Registrar, node: NodeId, shards: &[u16]) -> bool {
    let mut after: Option<Box<str>> = None;
    loop {
        let page = registrar.contacts.export_page(shards, after.as_deref(), supervise::now());
        let more = page.more;
        after = page.rows.last().map(|(name, _)| name.clone());
        if after.is_none() {
            return true;
        }
        if ask_node(registrar, node, RegistrationMeshMessage::Copy(page)).await.is_none() {
            return false;
        }
        if !more {
            return true;
        }
    }
}

async fn ask_node(registrar: &Registrar, node: NodeId, question: RegistrationMeshMessage) -> Option<bytes::Bytes> {
    registrar.cluster.ask_node(node, MessageKind::Registration, question, AOR_PAGE_TRANSFER_TIMEOUT).await
}
