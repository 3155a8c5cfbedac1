//! The data that its own crate replicates continuously, so that a round only has to find out how far that has got.

use super::{ReplicaRepairRound, ReplicatedDataSet};
use crate::live::node_query::{NodeQuery, NodeReply};
use crate::live::{Control, backup};
use crate::storage::inventory::ReplicaAudit;
use crate::storage::policy::RetentionCutoffs;
use backups::{Backup, CallArchive, ManifestDay};
use cdr_store::NodeRowCounts;
use events::Cursor;
use placement::NodeId;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use supervise::{ServiceSpec, blocking};

/// Under traffic, the newest items are always on their way. So a log is judged by its end of this many rounds ago.
const LOG_REPLICATION_GRACE_ROUNDS: usize = 10;

fn delayed<T: Clone>(recent: &mut VecDeque<T>, now: T) -> T {
    if recent.len() == LOG_REPLICATION_GRACE_ROUNDS {
        recent.pop_front();
    }
    recent.push_back(now);
    recent[0].clone()
}

#[derive(Default)]
pub(super) struct HistoryDataSet {
    recent: VecDeque<NodeRowCounts>,
    /// The keepers in the last round.
    keepers: BTreeSet<NodeId>,
}

impl ReplicatedDataSet for HistoryDataSet {
    const KIND: &'static str = "history";

    fn open(_: &Control) -> Self {
        Self::default()
    }

    fn expiry(control: &Arc<Control>) -> Option<ServiceSpec> {
        let history = &control.local.history;
        history.is_on().then(|| ServiceSpec::repeating("history_retention", history.retention_job()))
    }

    fn back_up<'j>(job: &'j backup::BackupWorker, calls: &mut CallArchive<'j>) {
        (calls.cdrs, calls.cdrs_since) = (job.cdrs(), job.control.local.policy.cutoffs().history.rows);
    }

    fn restore(
        job: &backup::BackupWorker,
        backup: &Backup<'_>,
        day: &ManifestDay,
        cutoffs: RetentionCutoffs,
    ) -> io::Result<()> {
        if day.end() > cutoffs.history.rows { job.restore_cdrs(backup, day) } else { Ok(()) }
    }

    async fn repair(&mut self, round: &ReplicaRepairRound) -> io::Result<Option<ReplicaAudit>> {
        let (history, mut audit) = (round.control.local.history.clone(), round.audit());
        if !history.is_on() {
            return Ok(Some(audit));
        }
        // Every row is written to two nodes, so the delay hides nothing unless the nodes change.
        let keepers = BTreeSet::from_iter(round.keepers.iter().copied());
        if keepers != self.keepers {
            *self = Self { recent: VecDeque::new(), keepers };
        }
        let reader = history.clone();
        let Some(extent) = blocking(move || reader.extent()).await else { return Ok(None) };
        let extent = delayed(&mut self.recent, extent.clone()).within(&extent);
        let (rows, mut copies) = (extent.rows(), Vec::new());
        for node in history.holders().into_iter().filter(|node| rows > 0 && round.keepers.contains(node)) {
            let read =
                |answer| if let NodeReply::History(reply) = answer { NodeRowCounts::copied(reply) } else { None };
            copies
                .push((node, round.ask(node, NodeQuery::History(Box::new(extent.request())), read).await.unwrap_or(0)));
        }
        let most = copies.iter().map(|(_, copied)| *copied).max().unwrap_or(0);
        audit.add(most, copies.iter().filter(|(_, copied)| *copied == most).map(|(node, _)| *node));
        audit.add(rows.saturating_sub(most), None);
        Ok(Some(audit))
    }
}

#[derive(Default)]
pub(super) struct EventsDataSet {
    recent: VecDeque<Cursor>,
}

impl ReplicatedDataSet for EventsDataSet {
    const KIND: &'static str = "events";

    fn open(_: &Control) -> Self {
        Self::default()
    }

    fn expiry(control: &Arc<Control>) -> Option<ServiceSpec> {
        Some(ServiceSpec::new("event_retention", Arc::clone(control), |control| async move {
            control.events().sweep().await
        }))
    }

    /// Restored events would be delivered again. Their readers get a `gap` instead.
    fn back_up<'j>(_: &'j backup::BackupWorker, _: &mut CallArchive<'j>) {}

    async fn repair(&mut self, round: &ReplicaRepairRound) -> io::Result<Option<ReplicaAudit>> {
        let (local, mut audit) = (&round.control.local, round.audit());
        let (heads, own) = (local.events.heads(), local.events.head());
        local.change_inventory(|inventory| inventory.events = heads.to_string());
        let heads = delayed(&mut self.recent, heads);
        if local.events.is_recording() && heads != Cursor::default() {
            let known = local.inventories.lock();
            let cursor = |node: &NodeId| known.0.get(node)?.events.parse::<Cursor>().ok();
            audit.add(1, round.keepers.iter().copied().filter(|node| cursor(node).is_some_and(|it| it.covers(&heads))));
            audit.is_final &= local.events.is_replicated(own);
        }
        Ok(Some(audit))
    }
}

/// The backlogs of sinks. The node with the replica of the CDR log inherits the rest of them.
pub(super) struct SinksDataSet;

impl ReplicatedDataSet for SinksDataSet {
    const KIND: &'static str = "sinks";

    fn open(_: &Control) -> Self {
        Self
    }

    /// A row waits until its sink has it, or the CDR log is full.
    fn expiry(_: &Arc<Control>) -> Option<ServiceSpec> {
        None
    }

    /// The rows are in the backup of the history.
    fn back_up<'j>(_: &'j backup::BackupWorker, _: &mut CallArchive<'j>) {}

    async fn repair(&mut self, round: &ReplicaRepairRound) -> io::Result<Option<ReplicaAudit>> {
        let (log, mut audit) = (round.control.parts.cdr.clone(), round.audit());
        audit.add(blocking(move || log.unreplicated_backlog()).await, None);
        Ok(Some(audit))
    }
}
