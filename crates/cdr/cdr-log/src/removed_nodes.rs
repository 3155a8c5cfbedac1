//! Takes over the CDRs of a permanently removed node. The holder of the latest replica exports them under that node's
//! name.
//!
//! Finished rows move into this node's outbox unchanged. Open rows end when their node was last known to be alive, and
//! become [observations](crate::observations). Each row leaves the replica atomically with entering the outbox, so a
//! crash cannot duplicate it.
//!
//! A disk that is restored from an image after the removal brings back a replica that has been taken over since. Its
//! finished rows are therefore not charged.

use super::op::{KeyValueBatch, copied_key, row_number};
use super::outbox::orphans::{OrphanReason, OrphanedRow, note_published, note_taken};
use super::outbox::owner::is_former;
use super::outbox::replicas::ReplicaInfo;
use super::outbox::sinks::REPLICA_EXPORT_CURSOR_KEY;
use super::outbox::{OpenRowId, Outbox, OutboxState, close_orphan, name_of};
use super::wire::{InterNodeMessage, ReplicaVersion};
use super::{Handle, run_blocking, to_gauge_value};
use crate::cluster::ClusterAccess;
use crate::error::{Error, storage_error};
use crate::finished_row::FinishedRow;
use crate::log::number_of;
use crate::posting::{ChargedReplicaRows, Ledger};
use crate::wire;
use placement::{Member, NodeId};
use rustc_hash::{FxHashMap, FxHashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The bytes of a removed node's CDR rows that are processed at a time.
const REMOVED_NODE_PAGE_BYTES: usize = 128 << 10;
/// The timeout for asking another node about a removed node's calls or CDR replica.
const REMOVED_NODE_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The retry interval.
const REMOVED_NODE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The first inter-node protocol version that distinguishes nodes of different previous clusters.
const FORMER_CLUSTERS_MIN_PROTOCOL: u32 = 5;

/// One CDR row of a removed node.
pub(crate) struct RemovedNodeRow {
    key: Vec<u8>,
    /// For a finished row, its number in the removed node's outbox.
    number: Option<u64>,
    pub(crate) found: FinishedRow,
    is_open: bool,
    is_outdated: bool,
}

impl RemovedNodeRow {
    /// Marks a finished row if it is charged already. `writer` is the removed node's name.
    fn mark_posted_if_charged(&mut self, charged: &ChargedReplicaRows, writer: &str) {
        self.found.is_booked |= self.number.is_some_and(|number| charged.is_charged(writer, number, &self.found));
    }
}

/// The keys of a removed node's open rows.
pub(crate) type RemovedNodeOpenRowKeys = FxHashMap<OpenRowId, Vec<u8>>;

/// Finds removed nodes and takes over their CDRs in the background.
pub(crate) fn follow_removed_nodes(records: &Handle, cluster: &Arc<dyn Ledger>) {
    let left = records.outbox.lock_state().replicas.replicas_to_take_over(&cluster.replicated_state());
    metrics::gauge!("tandem_cdr_legacies").set(to_gauge_value(left.len() as u64));
    // Only the other members can tell whether this disk is outdated.
    let is_ready =
        || cluster.has_finished_starting() && records.has_asked_nodes_for_replicas(other_members(&**cluster));
    if left.is_empty() || !is_ready() || records.is_inheriting.swap(true, Ordering::AcqRel) {
        return;
    }
    let records = records.clone();
    let cluster = Arc::clone(cluster);
    supervise::spawn(async move {
        for (node, copy) in left {
            let name = copy.origin.node.clone();
            let take_over = async {
                take_over_replica(
                    &records.outbox,
                    &*cluster,
                    (node, ChargedReplicaRows::of_node(&*cluster, node)),
                    copy,
                )
                .await
            };
            if let Some(Err(error)) = supervise::catch_panic("cdr_takeover", take_over).await {
                tracing::error!(%error, node = &*name, "cdr: failed to take over the CDRs of a removed node; retrying");
            }
        }
        tokio::time::sleep(REMOVED_NODE_RETRY_INTERVAL).await;
        records.is_inheriting.store(false, Ordering::Release);
    });
}

/// Takes over a removed node's CDR rows, unless another node has a newer replica.
async fn take_over_replica(
    outbox: &Arc<Outbox>,
    cluster: &dyn Ledger,
    (node, charged): (NodeId, ChargedReplicaRows),
    copy: ReplicaInfo,
) -> Result<(), Error> {
    // A node of a previous cluster may still join with its own rows. Once it has, the replica can be dropped.
    let (waits, is_looked_into) = {
        let state = outbox.lock_state();
        (is_former(node) && !state.ownership.has_rejoin_grace_expired(node), state.replicas.was_scanned(node))
    };
    let open = match waits && is_looked_into {
        true => RemovedNodeOpenRowKeys::default(),
        false => run_on_disk_thread(outbox, move |outbox| outbox.index_removed_node_open_rows(node)).await?,
    };
    match has_the_last_copy(cluster, node, copy.version).await {
        Some(true) if !waits => {}
        Some(false) => {
            tracing::info!(
                node = &*copy.origin.node,
                "cdr: another node has a newer replica of a removed node's CDRs; discarding the local replica"
            );
            return run_on_disk_thread(outbox, move |outbox| outbox.drop_replica(node, copy.version)).await.map(|_| ());
        }
        Some(true) | None => return Ok(()),
    }
    let replica = copy.clone();
    run_on_disk_thread(outbox, move |outbox| outbox.rebuild_csv_files_from_replica(node, &replica)).await?;
    let mut rows = 0;
    let open = Arc::new(open);
    // Finished rows first, because each also removes the open row of the same call.
    for kind in [b"r", b"o"] {
        let mut from = kind.to_vec();
        loop {
            let (mut page, next) = run_on_disk_thread(outbox, move |outbox| {
                outbox.lock_state().read_removed_node_row_page(node, &from, kind)
            })
            .await?;
            page.iter_mut().for_each(|removed| removed.mark_posted_if_charged(&charged, &copy.origin.node));

            let copy = copy.clone();
            let open = Arc::clone(&open);
            rows += run_on_disk_thread(outbox, move |outbox| {
                outbox.lock_state().take_over_removed_node_rows(&copy, page, &open)
            })
            .await?;
            let Some(next) = next else { break };
            from = next;
        }
    }
    if rows > 0 {
        metrics::counter!("tandem_cdr_inherited_total").increment(rows);
        tracing::warn!(node = &*copy.origin.node, rows, "cdr: took over the CDRs of a removed node");
    }

    if matches!(charged, ChargedReplicaRows::ByRestore(_)) {
        // The node may still join with the same rows.
        cluster.note_inherited((*copy.origin.node).into()).await.map_err(storage_error)?;
    }
    run_on_disk_thread(outbox, move |outbox| outbox.mark_replica_taken_over(node, copy)).await
}

async fn run_on_disk_thread<T: Send + 'static>(
    outbox: &Arc<Outbox>,
    work: impl FnOnce(&Outbox) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    run_blocking(Arc::clone(outbox), work).await.map_err(storage_error)?
}

/// Whether no other node has a newer replica of a removed node's rows; `None` if any node does not respond.
async fn has_the_last_copy(cluster: &dyn ClusterAccess, node: NodeId, mark: ReplicaVersion) -> Option<bool> {
    let mut is_last = true;
    let is_former = is_former(node);
    // An older release would mistake the ID for another node's, so it cannot answer until upgraded.
    let knows = |member: &Member| !is_former || member.protocol >= FORMER_CLUSTERS_MIN_PROTOCOL;
    if !cluster.replicated_state().members().values().all(|member| member.witness || knows(member)) {
        return None;
    }
    for member in other_members(cluster) {
        let query = if is_former {
            InterNodeMessage::FormerReplicaPosition { node }
        } else {
            InterNodeMessage::ReplicaPosition { node }
        };
        let answer = cluster
            .ask_node(member, query.encode(cluster.body_encoding_for(member)), REMOVED_NODE_QUERY_TIMEOUT)
            .await?;
        let other = wire::decode::<Option<ReplicaVersion>>(&answer)?;
        is_last &=
            other.is_none_or(|other| (other.takeover_rank(), member) < (mark.takeover_rank(), cluster.own_node_id()));
    }
    Some(is_last)
}

pub(crate) fn other_members(cluster: &dyn ClusterAccess) -> Vec<NodeId> {
    let me = cluster.own_node_id();
    let replicated = cluster.replicated_state();
    let others = replicated.members().values().filter(|member| member.id != me && !member.witness);
    others.map(|member| member.id).collect()
}

impl Outbox {
    /// Indexes a removed node's open CDR rows by call and attempt. Also records the calls, open or finished, that the
    /// removed node had itself taken over, because their previous owners will ask about them.
    pub(crate) fn index_removed_node_open_rows(&self, node: NodeId) -> Result<RemovedNodeOpenRowKeys, Error> {
        let mut open = RemovedNodeOpenRowKeys::default();
        let mut undecided = FxHashSet::default();
        for kind in [b"o", b"r"] {
            let mut from = kind.to_vec();
            loop {
                let (page, next) = self.lock_state().read_removed_node_row_page(node, &from, kind)?;
                for removed in page {
                    let row = &removed.found.row;
                    undecided.extend((row.takeovers > 0).then_some(row.call));
                    if removed.is_open {
                        open.insert(name_of(row), removed.key);
                    }
                }
                let Some(next) = next else { break };
                from = next;
            }
        }
        self.lock_state().replicas.store_replica_scan_result(node, undecided);
        Ok(open)
    }
}

impl OutboxState {
    /// Reads a page of a removed node's rows with key prefix `kind`, starting at `from`. Also returns the key of the
    /// next page.
    pub(crate) fn read_removed_node_row_page(
        &mut self,
        node: NodeId,
        from: &[u8],
        kind: &[u8; 1],
    ) -> Result<(Vec<RemovedNodeRow>, Option<Vec<u8>>), Error> {
        let mut page = Vec::new();
        let mut strange = Vec::new();
        let mut bytes = 0;
        let mut next = None;
        let exported = self.log.get(&copied_key(node, REPLICA_EXPORT_CURSOR_KEY)).map_or(0, number_of);
        let is_outdated = self.may_replica_be_taken_over_already(node);
        let rows = self.iter_replica_rows(node, from).take_while(|(there, _)| there.starts_with(kind));
        for (there, value) in rows.filter(|(there, _)| *there != REPLICA_EXPORT_CURSOR_KEY) {
            if bytes >= REMOVED_NODE_PAGE_BYTES {
                next = Some(there.to_vec());
                break;
            }
            let key = copied_key(node, there);
            match FinishedRow::decode(value) {
                Ok(mut found) => {
                    let number = row_number(there);
                    found.row.extension.is_exported |= number.is_some_and(|number| number < exported);
                    found.is_booked |= is_outdated;
                    page.push(RemovedNodeRow { key, number, found, is_open: kind == b"o", is_outdated });
                }
                Err(error) => strange.push((key, value.to_vec(), error)),
            }
            bytes += value.len();
        }
        for (key, value, error) in strange {
            self.set_aside_unreadable_value(&key, &value, &error)?;
        }
        Ok((page, next))
    }

    /// Atomically moves a removed node's CDR rows from its replica into this node's own log. Returns their number.
    pub(crate) fn take_over_removed_node_rows(
        &mut self,
        copy: &ReplicaInfo,
        mut page: Vec<RemovedNodeRow>,
        open: &RemovedNodeOpenRowKeys,
    ) -> Result<u64, Error> {
        page.retain(|removed| self.log.get(&removed.key).is_some());
        let mut batch = KeyValueBatch::default();
        let mut finished = Vec::new();
        let mut orphans = Vec::new();
        let count = page.len();
        for RemovedNodeRow { key, mut found, is_open, is_outdated, .. } in page {
            batch.delete(&key);
            found.origin.get_or_insert_with(|| copy.origin.clone());
            if !is_open {
                open.get(&name_of(&found.row)).into_iter().for_each(|key| batch.delete(key));
                finished.push(found);
                continue;
            }
            close_orphan(&mut found.row, copy.last_alive());
            if is_outdated {
                note_published(&mut batch, found.row.call);
            }
            if found.row.takeovers > 0 {
                note_taken(&mut batch, &found.row, supervise::now().wall);
            }
            let key = self.allocate_open_row_keys(1)[0];
            batch.put(key, FinishedRow::encode_unposted(&found.row, found.origin.as_ref())?);
            orphans.push((found.row.call, OrphanedRow::new(key, OrphanReason::Left)));
        }
        self.append_foreign_rows(batch, &finished)?;
        orphans.into_iter().for_each(|(call, orphan)| self.orphans.entry(call).or_default().push(orphan));
        Ok(count as u64)
    }
}
