//! Merges observations into the cluster's CDRs: the rows of calls that other nodes may have recorded too. They come
//! from a crash, a partition, a restored image, a removed node's replica or imported files.
//!
//! What [`cdr::merge`] finds to be new enters this node's log, and is exported and charged like any row. That is
//! exactly-once if the history has all rows of the call, and no other node adds one meanwhile. So this node asks every
//! member, marks the calls as being merged, and asks again: of two nodes that do so at once, at least one sees the
//! other's mark. It then waits until the history has what their logs had at that moment.

use crate::Handle;
use crate::cluster::{ClusterAccess, ObservationMergeState, TakeoverClaims};
use crate::csv_row::CsvRowBuffers;
use crate::finished_row::{FinishedRow, OriginNode};
use crate::op::KeyValueBatch;
use crate::outbox::Outbox;
use crate::outbox::orphans::TAKEOVER_RETENTION;
use crate::outbox::owner::is_former;
use crate::removed_nodes::other_members;
use crate::wire::{self, InterNodeMessage};
use call_record::CallId;
use call_record::CdrRow;
use cdr::{CallIndex, CallOwnership, Cdr, Column};
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::{Instant, Wall};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The most calls in one query.
const MAX_CALLS_PER_MERGE_QUERY: usize = 1_024;
const MERGE_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const MERGE_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const HISTORY_DELIVERY_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The longest wait for the members to deliver their rows to the history.
const HISTORY_DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
const UNMERGED_CALLS_WARNING_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct ObservationMerger {
    /// Weak, because the history refers to the node that owns this log.
    history: Mutex<Option<Weak<dyn CallIndex>>>,
    /// Held during a round. It has the time of the last warning.
    round: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

/// Each member's reply, including this node's.
type TakeoverClaimsByNode = Vec<(NodeId, TakeoverClaims)>;

/// Calls that no other node merges until this is dropped.
struct CallMergeGuard<'o> {
    outbox: &'o Outbox,
    calls: Vec<CallId>,
    replies: TakeoverClaimsByNode,
}

impl Drop for CallMergeGuard<'_> {
    fn drop(&mut self) {
        self.outbox.lock_state().merging.clear();
    }
}

impl CallMergeGuard<'_> {
    fn all_nodes_have_history(&self) -> bool {
        self.replies.iter().all(|(_, reply)| reply.merge.as_ref().is_some_and(|state| state.stored.is_some()))
    }

    fn has_any_node_written_final_row(&self, call: CallId) -> bool {
        self.replies.iter().filter_map(|(_, reply)| reply.merge.as_ref()).any(|state| state.published.contains(&call))
    }
}

impl Handle {
    /// Names the history that observations are compared with, for as long as the caller keeps it.
    pub fn set_history(&self, history: &Arc<dyn CallIndex>) {
        *self.merger.history.lock() = Some(Arc::downgrade(history));
    }

    /// Tells the log whether this node lacks its lease. The rows that it holds back are then listed in a file.
    pub fn set_lease_missing(&self, is_cut_off: bool) {
        self.outbox.is_cut_off.store(is_cut_off, Ordering::Relaxed);
    }

    /// Starts merging this node's orphaned rows in the background, if it has any and is not doing so yet.
    pub fn start_merging_orphans(&self, cluster: Arc<dyn ClusterAccess>) {
        if self.count_calls_with_orphaned_rows() == 0 || !cluster.has_finished_starting() {
            return;
        }
        let Ok(mut warned) = Arc::clone(&self.merger.round).try_lock_owned() else { return };
        let records = self.clone();
        supervise::spawn(async move {
            let merged = supervise::catch_panic("cdr_takeover", records.merge_orphans(&*cluster)).await;
            let now = supervise::now().mono;
            let calls = records.undecided_call_count();
            if let Some(Err(why)) = merged
                && calls > 0
                && warned.is_none_or(|last| now.since(last) >= UNMERGED_CALLS_WARNING_INTERVAL)
            {
                *warned = Some(now);
                tracing::warn!(calls, "cdr: CDRs from before a restart or fencing are delayed: {why}");
            }
            tokio::time::sleep(MERGE_RETRY_INTERVAL).await;
        });
    }

    /// Adds and charges what is new in rows from CDR files. The `history` must [cover](CallIndex::covers) them.
    ///
    /// # Errors
    /// Returns why some rows have to be imported again later.
    pub async fn import_rows(
        &self,
        cluster: &dyn ClusterAccess,
        history: Arc<dyn CallIndex>,
        rows: Vec<Cdr>,
    ) -> Result<(), String> {
        let _round = self.merger.round.lock().await;
        let mut by_call = BTreeMap::<CallId, Vec<FinishedRow>>::new();
        for row in rows {
            let Some(call) = CallId::parse(row.get(Column::CallId).as_bytes()) else {
                tracing::warn!(id = row.id(), "cdr: an added CDR has no valid `call_id`; it is not loaded");
                continue;
            };
            let mut found = FinishedRow::of_columns(call, &row);
            found.row.extension.is_exported = true;
            by_call.entry(call).or_default().push(found);
        }
        for calls in Vec::from_iter(by_call.keys().copied()).chunks(MAX_CALLS_PER_MERGE_QUERY) {
            let claim = self.claim_calls_for_merge(cluster, calls).await?;
            if !claim.all_nodes_have_history() {
                return Err("a node needs an upgrade, or has the history switched off".to_owned());
            }
            let observed = Vec::from_iter(claim.calls.iter().filter_map(|call| by_call.remove_entry(call)));
            let mut known = self.fetch_existing_rows_of_calls(cluster, &claim, &history, &observed).await?;
            for (call, rows) in observed {
                let added = self.rows_to_add(known.remove(&call).unwrap_or_default(), rows);
                self.outbox
                    .lock_state()
                    .append_foreign_rows(KeyValueBatch::default(), &added)
                    .map_err(|error| error.to_string())?;
            }
        }
        crate::run_blocking(Arc::clone(&self.outbox), Outbox::sync_written_entries)
            .await
            .map_err(|it| it.to_string())?
            .map_err(|it| it.to_string())?;
        if by_call.is_empty() { Ok(()) } else { Err(format!("{} of their calls are not over yet", by_call.len())) }
    }

    async fn merge_orphans(&self, cluster: &dyn ClusterAccess) -> Result<(), String> {
        let calls = Vec::from_iter(self.outbox.lock_state().orphans.keys().copied());
        for calls in calls.chunks(MAX_CALLS_PER_MERGE_QUERY) {
            let claim = self.claim_calls_for_merge(cluster, calls).await?;
            let observed =
                Vec::from_iter(claim.calls.iter().map(|call| (*call, self.outbox.lock_state().orphaned_rows(*call))));
            let mut history = None;
            let mut known = BTreeMap::new();
            if claim.all_nodes_have_history() && !self.outbox.options.is_standalone {
                // The history starts after the call path, and stops before it.
                let Some(running) = self.merger.history.lock().as_ref().and_then(Weak::upgrade) else { return Ok(()) };
                known = self.fetch_existing_rows_of_calls(cluster, &claim, history.insert(running), &observed).await?;
            }
            for (call, rows) in observed {
                // A removed node's replica may have added rows meanwhile.
                if self.outbox.lock_state().orphaned_rows(call).len() != rows.len() {
                    continue;
                }
                let known = known.remove(&call).unwrap_or_default();
                let is_covered =
                    |history: &Arc<dyn CallIndex>| rows.iter().all(|row| history.covers(&self.columns_of_row(row)));
                let is_certain = known.iter().any(Cdr::is_final) || history.as_ref().is_some_and(is_covered);
                let rows =
                    if is_certain { rows } else { certainly_new(rows, claim.has_any_node_written_final_row(call)) };
                let added = self.rows_to_add(known, rows);
                self.outbox.lock_state().replace_orphans(call, &added).map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    /// The rows that the observations of one call add to its `known` ones.
    fn rows_to_add(&self, mut known: Vec<Cdr>, observed: Vec<FinishedRow>) -> Vec<FinishedRow> {
        let mut observed = Vec::from_iter(observed.into_iter().map(|found| (self.columns_of_row(&found), found)));
        observed.sort_by_key(|(row, found)| {
            (row.is_correction(), row.is_final().then(|| Reverse(cdr::rank(row))), found.row.attempt)
        });
        let mut added = Vec::new();
        for (columns, found) in observed {
            let lasting = |duration_ms| {
                let row = CdrRow { duration_ms, ended: Wall(found.row.answered?.0 + duration_ms), ..found.row.clone() };
                Some(self.columns_of_row(&FinishedRow { row, ..found.clone() }))
            };
            let ownership =
                if found.row.extension.is_ended_under_lease { CallOwnership::Certain } else { CallOwnership::InDoubt };
            let new = cdr::merge(&known, &columns, ownership, lasting);
            let result = new.as_ref().map_or("known", |row| if row.is_correction() { "corrected" } else { "added" });
            metrics::counter!("tandem_cdr_observations_total", "result" => result).increment(1);
            let Some(new) = new else { continue };
            added.push(if new == columns { found } else { FinishedRow::of_columns(found.row.call, &new) });
            known.push(new);
        }
        added
    }

    fn columns_of_row(&self, found: &FinishedRow) -> Cdr {
        let options = &self.outbox.options;
        CsvRowBuffers::default()
            .build_cdr(&OriginNode { node: (*options.node).into(), site: (*options.site).into() }, found)
    }

    /// Claims those of `calls` that are over on all nodes, and of which no other node has a truer observation.
    async fn claim_calls_for_merge(
        &self,
        cluster: &dyn ClusterAccess,
        calls: &[CallId],
    ) -> Result<CallMergeGuard<'_>, String> {
        let mut claim = CallMergeGuard { outbox: &self.outbox, calls: calls.to_vec(), replies: Vec::new() };
        // The second round also finds a call that has moved to a node after that node's first reply.
        for _ in 0..2 {
            claim.replies = self.ask_all_nodes_for_claims(cluster, &claim.calls).await?;
            let replies = &claim.replies;
            let mut free = Vec::new();
            for (index, call) in claim.calls.iter().enumerate() {
                let rank = |(node, reply): &&(NodeId, TakeoverClaims)| {
                    let rank = reply.merge.as_ref().and_then(|state| state.ranks.get(index)).copied().unwrap_or(0);
                    (rank, rank == 0 && *node == cluster.own_node_id(), *node)
                };
                let is_busy = |reply: &TakeoverClaims| match &reply.merge {
                    Some(state) => state.busy.contains(call),
                    None => reply.taken.contains(call) || reply.undecided.contains(call),
                };
                if replies.iter().any(|(_, reply)| is_busy(reply)) {
                    let is_continued = replies.iter().any(|(_, reply)| is_busy(reply) && reply.taken.contains(call));
                    self.outbox
                        .lock_state()
                        .orphans
                        .get_mut(call)
                        .into_iter()
                        .flatten()
                        .for_each(|it| it.is_continued = is_continued);
                } else if replies.iter().max_by_key(rank).is_some_and(|(node, _)| *node == cluster.own_node_id()) {
                    free.push(*call);
                }
            }
            self.outbox.lock_state().merging = free.iter().copied().collect();
            claim.calls = free;
            if claim.calls.is_empty() {
                break;
            }
        }
        Ok(claim)
    }

    /// All rows that the observed calls have, in any log or in the history.
    async fn fetch_existing_rows_of_calls(
        &self,
        cluster: &dyn ClusterAccess,
        claim: &CallMergeGuard<'_>,
        history: &Arc<dyn CallIndex>,
        observed: &[(CallId, Vec<FinishedRow>)],
    ) -> Result<BTreeMap<CallId, Vec<Cdr>>, String> {
        let deadline = supervise::now().mono + HISTORY_DELIVERY_TIMEOUT;
        let mut known = BTreeMap::<_, Vec<_>>::new();
        if observed.is_empty() {
            return Ok(known);
        }
        for (node, state) in claim.replies.iter().filter_map(|(node, reply)| Some((*node, reply.merge.as_ref()?))) {
            let mut stored = state.stored;
            while stored < Some(state.written) {
                if supervise::now().mono >= deadline {
                    return Err("the CDR history is behind".to_owned());
                }
                tokio::time::sleep(HISTORY_DELIVERY_POLL_INTERVAL).await;
                stored = self.ask_for_claims(cluster, node, &[]).await?.merge.and_then(|state| state.stored);
            }
        }
        let history = Arc::clone(history);
        let rows = Vec::from_iter(observed.iter().flat_map(|(_, rows)| rows).map(|row| self.columns_of_row(row)));
        let found = supervise::on_own_thread("cdr_merge", move || history.rows_of_calls(&rows)).await;
        for row in found.ok_or("the CDR history has failed")?.map_err(|error| error.to_string())? {
            if let Some(call) = CallId::parse(row.get(Column::CallId).as_bytes()) {
                known.entry(call).or_default().push(row);
            }
        }
        Ok(known)
    }

    async fn ask_all_nodes_for_claims(
        &self,
        cluster: &dyn ClusterAccess,
        calls: &[CallId],
    ) -> Result<TakeoverClaimsByNode, String> {
        let mut replies = Vec::new();
        for node in self.other_members(cluster).into_iter().chain([cluster.own_node_id()]) {
            replies.push((node, self.ask_for_claims(cluster, node, calls).await?));
        }
        Ok(replies)
    }

    async fn ask_for_claims(
        &self,
        cluster: &dyn ClusterAccess,
        node: NodeId,
        calls: &[CallId],
    ) -> Result<TakeoverClaims, String> {
        if node == cluster.own_node_id() {
            return Ok(self.own_claims(cluster, calls));
        }
        let query = InterNodeMessage::Where { calls: calls.to_vec() }.encode(cluster.body_encoding_for(node));
        cluster.ask_node(node, query, MERGE_QUERY_TIMEOUT).await.as_deref().and_then(wire::decode).ok_or_else(|| {
            let name =
                cluster.replicated_state().member(node).map(|member| member.name.to_string()).unwrap_or_default();
            format!(
                "node {name} does not respond; if `tandem cluster status` shows a quorum here and {name} is permanently \
                 lost, run `tandem cluster remove`"
            )
        })
    }

    fn other_members(&self, cluster: &dyn ClusterAccess) -> Vec<NodeId> {
        if self.outbox.options.is_standalone { Vec::new() } else { other_members(cluster) }
    }

    /// This node's reply to another that is about to merge these calls.
    pub(crate) fn answer_merge_query(&self, cluster: &dyn ClusterAccess, calls: &[CallId]) -> TakeoverClaims {
        let merging =
            Vec::from_iter(calls.iter().copied().filter(|call| self.outbox.lock_state().merging.contains(call)));
        let mut claims = self.own_claims(cluster, calls);
        claims.merge.iter_mut().for_each(|state| state.busy.extend(&merging));
        claims
    }

    fn own_claims(&self, cluster: &dyn ClusterAccess, calls: &[CallId]) -> TakeoverClaims {
        let replicated = cluster.replicated_state();
        let mut merge = ObservationMergeState::default();
        let is_inheriting = self
            .outbox
            .lock_state()
            .replicas
            .replicas_to_take_over(&replicated)
            .iter()
            .any(|(node, _)| !is_former(*node));
        let may_find_rows = is_inheriting || !self.has_asked_nodes_for_replicas(self.other_members(cluster));
        for call in calls.iter().copied() {
            let has_call = cluster.has_call(call);
            let state = self.outbox.lock_state();
            let is_busy = may_find_rows
                || has_call
                || state.has_open_final_row(call)
                || state.replicas.may_removed_node_replica_hold_call(&replicated, call);
            merge.busy.extend(is_busy.then_some(call));
            merge.published.extend(state.has_written_final_row(call).then_some(call));
            let observations = state.orphaned_rows(call);
            drop(state);
            merge.ranks.push(observations.iter().map(|row| cdr::rank(&self.columns_of_row(row))).max().unwrap_or(0));
        }
        // Last, so that it covers the rows of every call that was not busy.
        merge.written = self.next_row_number();
        merge.stored = self.outbox.lock_state().history_cursor();
        TakeoverClaims { merge: Some(merge), ..cluster.takeover_claims(calls) }
    }
}

/// Those of a call's orphaned rows that cannot have been charged, judging only by what the members remember.
fn certainly_new(mut rows: Vec<FinishedRow>, is_published: bool) -> Vec<FinishedRow> {
    let Some(last) = rows.iter().map(|found| &found.row).max_by_key(|row| row.ended).cloned() else { return rows };
    if Duration::from_millis(supervise::now().wall.0.saturating_sub(last.ended.0)) >= TAKEOVER_RETENTION {
        metrics::counter!("tandem_cdr_observations_total", "result" => "too_old").increment(rows.len() as u64);
        let call = last.call;
        let payer = last.deal.as_ref().map_or("", |rating| &rating.payer);
        tracing::warn!(%call, payer, last.duration_ms, "cdr: a call from before a failure is older than the history; it is not charged");
        rows.clear();
    } else if is_published {
        // A leg that a transfer has replaced here is in no later checkpoint.
        rows.retain(|found| !found.row.is_final && found.row.answered.is_some() && found.row.ended < last.ended);
    }
    rows
}
