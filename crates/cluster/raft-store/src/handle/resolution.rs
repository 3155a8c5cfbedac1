//! Ends a [conflict](crate::conflicts) between histories: the whole cluster continues with this node's.
//!
//! Every other member saves what it has and yields. This node then starts a new log, far beyond theirs, in which it is
//! the only voter. They get its state as a snapshot, and their votes back as any joining node does.

mod call_charges;
mod report;

pub use report::{BalanceDifference, HistoryDifference, RevisionWithChanges};

use crate::blocking::blocking;
use crate::new_log::{NewLog, RESOLUTION_COMMENT};
use crate::raft_types::{EntryId, Vote};
use crate::saved_tables::save_tables;
use crate::shared::{ActorMessage, Request};
use crate::{Authorship, Handle, MessageClass, RpcKind, TableStoreError, limits, raft};
use bytes::Bytes;
use call_charges::CallCharges;
use futures_util::future::join_all;
use placement::{Cluster, NodeId};
use primitives::clock::Wall;
use proto::{FrameBody, HistoryReportReply, HistoryReportRequest};
use report::HistoryReport;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The distance of the new log from the longest old one, which may grow until its leader learns of the new one.
const NEW_LOG_INDEX_MARGIN: u64 = 100_000;
/// A member may have to save millions of rows first.
const HISTORY_REPORT_TIMEOUT: Duration = Duration::from_secs(45);
/// How long the operator waits for the members to get the snapshot.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(15);
const ADOPTION_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The result of [`Handle::resolve_histories`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Resolution {
    /// What the members of other histories have.
    pub differences: Vec<HistoryDifference>,
    /// The members that have not answered.
    pub missing: Vec<NodeId>,
}

/// Why histories were not resolved.
#[derive(Debug, thiserror::Error)]
pub enum ResolutionError {
    /// There is no conflict.
    #[error("no reachable node has another history than this one, so there is nothing to resolve")]
    Needless,
    /// The other members could continue on their own.
    #[error("most nodes must take part, but these do not answer: {0}")]
    NoMajority(String),
    /// A member has not confirmed that it has saved its state.
    #[error("{node} has not saved its tables, so nothing was replaced: {reason}")]
    NotSaved {
        /// The member's name.
        node: String,
        /// Its error.
        reason: String,
    },
    /// This node's store has failed.
    #[error(transparent)]
    Store(#[from] TableStoreError),
}

impl Handle {
    /// The members whose history has diverged from this node's. Changes are refused while there is one.
    #[must_use]
    pub fn conflicting_members(&self) -> Vec<NodeId> {
        self.shared.core.replica.conflicts.members()
    }

    /// When diverged histories were last resolved, if the history of revisions still shows it.
    #[must_use]
    pub fn last_resolution(&self) -> Option<Wall> {
        let publisher = &self.shared.core.replica.publisher;
        publisher.find_revision(|info| info.rows() == 0 && info.comment == RESOLUTION_COMMENT).map(|info| info.at)
    }

    /// Makes all members continue with this node's history, and returns what the others had. A dry run only lists it.
    ///
    /// # Errors
    /// See [`ResolutionError`]. No member's state has been replaced.
    pub async fn resolve_histories(&self, by: Authorship, dry_run: bool) -> Result<Resolution, ResolutionError> {
        limits::check_signature(&by)?;
        let running = self.shared.running()?;
        let cluster = self.cluster();
        let name = |node: NodeId| cluster.member(node).map_or_else(String::new, |member| member.name.to_string());
        let comparisons = running.compare_with_members().await;
        let present: Vec<NodeId> = comparisons.iter().map(|(node, _)| *node).collect();
        let is_missing = |node: &NodeId| *node != running.me && !present.contains(node);
        let missing: Vec<NodeId> = cluster.members().keys().copied().filter(is_missing).collect();
        let conflicting = self.conflicting_members();
        if conflicting.is_empty() {
            return Err(ResolutionError::Needless);
        }
        if 2 * missing.len() >= cluster.members().len() {
            let names: Vec<String> = missing.into_iter().map(name).collect();
            return Err(ResolutionError::NoMajority(names.join(", ")));
        }

        let mut term = self.leadership().borrow().term;
        let mut index = self.content().entry;
        for (_, comparison) in &comparisons {
            term = term.max(comparison.status.term);
            index = index.max(comparison.status.applied.map_or(0, |applied| applied.index));
        }
        let first_entry = EntryId::new(Vote::new(term + 1, running.me).leader_id, index + NEW_LOG_INDEX_MARGIN);
        let yield_until = if dry_run { None } else { Some(first_entry.index) };
        let request_report = |node: &NodeId| {
            let save = !dry_run && conflicting.contains(node);
            self.request_report(&cluster, *node, HistoryReportRequest { yield_until, save })
        };
        let replies = join_all(present.iter().map(request_report)).await;

        let own_ledger = self.statement().await?;
        let own_history = self.history();
        let own_charges = self.collect_call_charges().await?;
        let mut new_log = NewLog { first_entry, superseded: Vec::new(), revisions: BTreeSet::new(), by };
        let mut differences = Vec::new();
        for (node, reply) in present.iter().copied().zip(replies) {
            let report = reply.map_err(|reason| ResolutionError::NotSaved { node: name(node), reason })?;
            new_log.superseded.push(report.cluster.clone());
            let newest_revision = report.newest_revision();
            let difference = report.subtract(node, &own_history, &own_ledger, &own_charges);
            // A member of this history may be ahead of this node.
            if conflicting.contains(&node) || difference.has_changes() {
                new_log.revisions.insert(newest_revision);
                differences.push(difference);
            }
        }
        if !dry_run {
            self.replace_log(new_log).await?;
            self.wait_for_adoption().await;
        }
        Ok(Resolution { differences, missing })
    }

    async fn request_report(
        &self,
        cluster: &Cluster,
        node: NodeId,
        request: HistoryReportRequest,
    ) -> Result<HistoryReport, String> {
        let address = cluster.member(node).map_or("", |member| &member.mesh);
        let transport = &self.shared.core.transport;
        let body = request.to_body();
        let asked =
            transport.call(node, address, RpcKind::HistoryReport, MessageClass::Snapshot, body, HISTORY_REPORT_TIMEOUT);
        let reply = asked.await.map_err(|error| error.to_string())?;
        let reply = HistoryReportReply::from_body(&reply).ok_or("it runs an older release")?;
        HistoryReport::decode(&reply.report).map_err(|error| error.to_string())
    }

    async fn collect_call_charges(&self) -> Result<CallCharges, TableStoreError> {
        let replica = Arc::clone(&self.shared.core.replica);
        let handle = self.clone();
        let job = move || {
            // No entry may be applied meanwhile.
            let state = replica.state();
            let applied = state.applied.map_or(0, |id| id.index);
            let postings = raft::read_postings(&replica.engine, applied)?;
            Ok(CallCharges::collect(&replica.summary().lineage, postings, &handle.ledger()))
        };
        blocking(&self.shared.core.replica, job).await
    }

    async fn replace_log(&self, new_log: NewLog) -> Result<(), TableStoreError> {
        let (reply, result) = oneshot::channel();
        let actor = self.shared.actor.load_full().ok_or(TableStoreError::Stopped)?;
        let request = ActorMessage(Request::ReplaceLog(Box::new(new_log), reply));
        actor.send_message(request).map_err(|_| TableStoreError::Stopped)?;
        result.await.map_err(|_| TableStoreError::Stopped)?
    }

    /// Waits until changes are accepted again, unless the snapshot is large.
    async fn wait_for_adoption(&self) {
        let began = Instant::now();
        while !self.conflicting_members().is_empty() && began.elapsed() < ADOPTION_TIMEOUT {
            tokio::time::sleep(ADOPTION_POLL_INTERVAL).await;
            if let Ok(running) = self.shared.running() {
                running.compare_with_members().await;
            }
        }
    }

    /// Serves the request of a member that resolves histories.
    pub(super) async fn report_history(&self, from: NodeId, body: &[u8]) -> Result<Bytes, TableStoreError> {
        let Some(request) = HistoryReportRequest::from_body(body) else {
            return Err(TableStoreError::Message { from, what: "it is not valid protobuf".into() });
        };
        let replica = Arc::clone(&self.shared.core.replica);
        let ledger = self.statement().await?;
        let charges = self.collect_call_charges().await?;
        let job = move || {
            let mut report = HistoryReport::collect(&replica, &ledger, charges)?;
            if request.save {
                report.saved_in = save_tables(&replica, ledger)?.map(|path| path.display().to_string());
            }
            report.encode().map_err(|error| TableStoreError::Fault(error.to_string()))
        };
        let report = blocking(&self.shared.core.replica, job).await?;
        if let Some(index) = request.yield_until {
            tracing::warn!(node = from, "tables: continuing with another node's history, as an operator has decided");
            self.shared.core.replica.conflicts.yield_to(from, index);
        }
        Ok(HistoryReportReply { report: report.into() }.to_body())
    }
}
