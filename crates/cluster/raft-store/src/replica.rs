//! The replicated state machine: rows and their history, the cluster state, and cached replies.
//!
//! Log entries are applied in order and in groups, with one write to the store and one new view of the tables per
//! group. The leader has already validated them; only a wrong base revision is rejected here.

mod apply;
mod imports;
mod prepared;
mod reply_cache;
mod snapshot;
pub(crate) mod spool;

pub(crate) use apply::LogPayload;
pub(crate) use imports::{filled, heads};
pub(crate) use prepared::StagedRevision;
pub(crate) use snapshot::{OutgoingSnapshot, ReceivedSnapshot, SnapshotEncoding, remove};

use crate::Options;
use crate::Revision;
use crate::TableStoreError;
use crate::command::RequestId;
use crate::conflicts::HistoryConflicts;
use crate::history::RevisionInfo;
use crate::lineage::Lineage;
use crate::publisher::ViewPublisher;
use crate::raft_types::{EntryId, Members};
use crate::store::{self, ColumnFamilyId, KeyValueBatch, KeyValueEngine};
use crate::tables_digest::{DigestHistory, RowsDigest, TablesDigest};
use imports::OpenImports;
use parking_lot::{Mutex, MutexGuard, RwLock};
use placement::{Cluster, NodeId};
use prepared::PreparedRevision;
use reply_cache::ReplyCache;
use routing::View;
use schema::{Change, Tables};
use side_state::SideState;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// The key under which the [`Cluster`] state is stored, as JSON.
const CLUSTER_STATE_KEY: &[u8] = b"cluster";
/// The key under which the ID of the last applied Raft log entry is stored.
const APPLIED_KEY: &[u8] = b"applied";
/// The key under which the Raft voters and learners are stored.
const MEMBERS_KEY: &[u8] = b"members";
/// The keys of the [`Lineage`], and of the index up to which it is complete. Older releases update neither.
const LINEAGE_KEY: &[u8] = b"lineage";
const LINEAGE_END_KEY: &[u8] = b"lineage-end";

/// The key in [`ColumnFamilyId::Meta`] under which the reason for a resynchronisation is stored while it lasts.
pub(crate) const RESYNC_REASON_KEY: &[u8] = b"astray";

/// The replicated state, its store and its published views.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) engine: Arc<KeyValueEngine>,
    pub(crate) publisher: ViewPublisher,
    /// The IP addresses of this node's SIP listeners. They are not replicated.
    pub(crate) listeners: RwLock<Vec<std::net::IpAddr>>,
    pub(crate) side: SideState,
    pub(crate) conflicts: HistoryConflicts,
    /// The index of the last Raft log entry whose changes are written to the store and published.
    pub(crate) applied: watch::Sender<u64>,
    /// Recent table digests, for detecting divergence.
    past: Mutex<DigestHistory>,
    /// Whether the tables are believed to match the cluster's. Otherwise the node neither votes nor is an active
    /// member.
    whole: AtomicBool,
    summary: Mutex<ReplicaSummary>,
    state: Mutex<ReplicaState>,
    prepared: Mutex<Option<PreparedRevision>>,
    kept: u64,
}

/// A summary of the replicated state for readers that must not wait, since the full state is locked while a batch of
/// log entries is applied.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaSummary {
    pub(crate) applied: Option<EntryId>,
    pub(crate) members: Members,
    /// The open imports with their staged chunk counts.
    pub(crate) imports: Vec<(RequestId, u32)>,
    pub(crate) former: Option<NodeId>,
    pub(crate) content: TablesDigest,
    pub(crate) lineage: Arc<Lineage>,
}

/// The full replicated state. It is ahead of the published view only while a batch of log entries is applied.
#[derive(Debug, Default)]
pub(crate) struct ReplicaState {
    pub(crate) tables: Tables,
    pub(crate) revision: Revision,
    rows: u64,
    sum: RowsDigest,
    /// The oldest revision in the history.
    first: Revision,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) applied: Option<EntryId>,
    /// The node that was Raft leader before the latest leader; no other leader committed an entry between the two. It
    /// is known once the latest leader's first log entry has been applied.
    former: Option<NodeId>,
    pub(crate) members: Members,
    pub(crate) answers: ReplyCache,
    pub(crate) imports: OpenImports,
    /// See [`side_state::history_hash`].
    side_history_hash: u64,
    lineage: Arc<Lineage>,
    is_lineage_stored: bool,
}

impl Replica {
    /// Loads the state from the store.
    pub(crate) fn open(engine: Arc<KeyValueEngine>, options: &Options) -> Result<Self, TableStoreError> {
        let (state, history) = ReplicaState::load(&engine)?;
        let side = SideState::load(&*engine, state.revision)?;
        let view = side.add_to_view(View::build(&state.tables, state.revision));
        let publisher = ViewPublisher::new(view, history, Arc::clone(&state.cluster), options.revisions_kept);
        let kept = options.revisions_kept.max(1) as u64;
        let applied = watch::channel(state.applied.map_or(0, |id| id.index)).0;
        let (summary, past) = (Mutex::new(state.summary()), Mutex::default());
        let whole = AtomicBool::new(engine.get(ColumnFamilyId::Meta, RESYNC_REASON_KEY)?.is_none());
        let (listeners, state) = (RwLock::default(), Mutex::new(state));
        let prepared = Mutex::default();
        let conflicts = HistoryConflicts::default();
        let replica = Self {
            engine,
            publisher,
            listeners,
            side,
            conflicts,
            applied,
            past,
            whole,
            summary,
            state,
            prepared,
            kept,
        };
        replica.settle(&replica.state());
        Ok(replica)
    }

    /// Reloads the state after the store was reopened, and publishes it if it differs.
    pub(crate) fn reload(&self) -> Result<(), TableStoreError> {
        let mut state = self.state.lock();
        // Loading rolls back its rows.
        *self.prepared.lock() = None;
        self.load_into(&mut state)
    }

    /// Writes and syncs a batch that changes the state outside the log, and publishes the result. Blocks.
    pub(crate) fn write_and_reload(&self, batch: KeyValueBatch) -> Result<(), TableStoreError> {
        let mut state = self.state.lock();
        self.roll_back_prepared(&mut self.prepared.lock())?;
        self.engine.write(batch, true)?;
        self.load_into(&mut state)
    }

    fn load_into(&self, state: &mut ReplicaState) -> Result<(), TableStoreError> {
        let (loaded, history) = ReplicaState::load(&self.engine)?;
        // Another history may have the same revision.
        let has_other_rows = loaded.sum != state.sum;
        *state = loaded;
        self.side.reload(&*self.engine, state.revision)?;
        let is_outdated = has_other_rows || self.publisher.guard().revision != state.revision;
        let view = is_outdated.then(|| Arc::new(self.side.add_to_view(View::build(&state.tables, state.revision))));
        self.publisher.publish_reloaded(view, history);
        self.refresh_view();
        if !state.cluster.id.is_empty() {
            // A resynchronising node keeps its list of members.
            self.publisher.publish_cluster(&state.cluster);
        }
        self.settle(state);
        Ok(())
    }

    /// Publishes the current view again if the side state has changed its part of it.
    fn refresh_view(&self) {
        let view = self.publisher.view();
        if !self.side.is_in_view(&view) {
            self.publisher.publish(Arc::new(self.side.add_to_view(View::clone(&view))));
        }
    }

    /// Announces that the state is written and published.
    fn settle(&self, state: &ReplicaState) {
        let summary = state.summary();
        self.past.lock().note(summary.content);
        *self.summary.lock() = summary;
        self.applied.send_replace(state.applied.map_or(0, |id| id.index));
    }

    /// The current summary. Never waits for a batch in progress.
    pub(crate) fn summary(&self) -> ReplicaSummary {
        self.summary.lock().clone()
    }

    /// Whether another node's summary of the tables matches this node's at the same Raft log entry; `None` if that is
    /// not known.
    pub(crate) fn is_same(&self, other: &TablesDigest) -> Option<bool> {
        self.past.lock().is_same(other)
    }

    /// Whether the tables are believed to match the cluster's.
    pub(crate) fn is_whole(&self) -> bool {
        self.whole.load(Ordering::SeqCst)
    }

    /// Sets whether the tables are believed to match the cluster's, and returns the previous value.
    pub(crate) fn set_whole(&self, is_whole: bool) -> bool {
        self.whole.swap(is_whole, Ordering::SeqCst)
    }

    /// Locks the state. Only for threads that may block.
    pub(crate) fn state(&self) -> MutexGuard<'_, ReplicaState> {
        self.state.lock()
    }

    /// The diff of a past revision, as lines.
    pub(crate) fn show(&self, revision: Revision) -> Result<Vec<String>, TableStoreError> {
        // The undo data has the old rows, so later revisions, which may be imports, need not be undone.
        let (now, mut before) = (self.publisher.view(), Tables::default());
        let undo = self.inverse(revision, now.revision)?;
        now.tables().decks().values().for_each(|deck| before.put(schema::Row::Deck(deck.head.clone())));
        now.tables().plans().values().for_each(|plan| before.put(schema::Row::Plan(plan.head().clone())));
        before.apply_unchecked(&undo);
        if revision > 0 && undo.put.iter().all(|row| before.get(&row.key()).is_some()) {
            return Ok(store::change(&self.engine, revision)?.lines(&before));
        }
        // The deck or plan of some rows has been deleted since.
        let (before, change) = self.change(revision)?;
        Ok(change.lines(&before))
    }

    /// The diffs of the latest revisions, latest first, for as long as they have at most `rows` rows together.
    pub(crate) fn recent_diffs(&self, mut rows: u64) -> Result<Vec<(RevisionInfo, Vec<String>)>, TableStoreError> {
        let now = self.publisher.view();
        let (mut tables, mut diffs) = (now.tables().clone(), Vec::new());
        for info in self.publisher.history().into_iter().rev().filter(|info| info.revision <= now.revision) {
            let Some(left) = rows.checked_sub(info.added + info.changed + info.deleted) else { break };
            tables.apply_unchecked(&self.inverse(info.revision, now.revision)?);
            let lines = store::change(&self.engine, info.revision)?.lines(&tables);
            diffs.push((info, lines));
            rows = left;
        }
        Ok(diffs)
    }

    /// The tables before a past revision, and that revision's change.
    pub(crate) fn change(&self, revision: Revision) -> Result<(Tables, Change), TableStoreError> {
        let now = self.publisher.view();
        // Revision 0 has no change.
        let Some(previous) = revision.checked_sub(1) else { return Ok(Default::default()) };
        let before = self.tables_at(now.tables(), now.revision, previous)?;
        self.known(revision, now.revision)?;
        Ok((before, store::change(&self.engine, revision)?))
    }

    /// The rows that a revision in the history added or changed.
    pub(crate) fn written(&self, revision: Revision) -> Result<Vec<schema::Row>, TableStoreError> {
        Ok(store::change(&self.engine, revision)?.put)
    }

    /// The change that undoes a revision.
    pub(crate) fn inverse(&self, revision: Revision, newest: Revision) -> Result<Change, TableStoreError> {
        self.known(revision, newest)?;
        // Revision 0 has no change.
        let Some(previous) = revision.checked_sub(1) else { return Ok(Change::default()) };
        self.known(previous, newest)?;
        store::inverse(&self.engine, revision)
    }

    /// Reconstructs the tables at revision `to` from those at `newest`.
    pub(crate) fn tables_at(&self, now: &Tables, newest: Revision, to: Revision) -> Result<Tables, TableStoreError> {
        self.known(to, newest)?;
        let mut tables = now.clone();
        for revision in (to + 1..=newest).rev() {
            tables.apply_unchecked(&store::inverse(&self.engine, revision)?);
        }
        Ok(tables)
    }

    /// Checks that a revision is available. The oldest available revision is the one before the oldest retained change.
    pub(crate) fn known(&self, asked: Revision, newest: Revision) -> Result<(), TableStoreError> {
        let oldest = self.publisher.oldest().map_or(newest, |oldest| oldest.saturating_sub(1));
        if (oldest..=newest).contains(&asked) {
            Ok(())
        } else {
            Err(TableStoreError::NoRevision { asked, oldest, newest })
        }
    }
}

impl ReplicaState {
    fn summary(&self) -> ReplicaSummary {
        ReplicaSummary {
            applied: self.applied,
            members: self.members.clone(),
            imports: self.imports.list(),
            former: self.former,
            lineage: Arc::clone(&self.lineage),
            content: TablesDigest {
                entry: self.applied.map_or(0, |id| id.index),
                revision: self.revision,
                // The side state counts as cluster state too.
                cluster: self.cluster.version.wrapping_add(self.side_history_hash),
                digest: self.sum.0,
            },
        }
    }

    fn load(engine: &KeyValueEngine) -> Result<(Self, VecDeque<RevisionInfo>), TableStoreError> {
        let loaded = store::load(engine)?;
        let applied: Option<EntryId> = store::read(engine, ColumnFamilyId::Cluster, APPLIED_KEY)?;
        let state = Self {
            tables: loaded.tables,
            revision: loaded.revision,
            rows: loaded.rows,
            sum: loaded.sum,
            first: loaded.history.front().map_or(loaded.revision + 1, |info| info.revision),
            cluster: store::read(engine, ColumnFamilyId::Cluster, CLUSTER_STATE_KEY)?.unwrap_or_default(),
            applied,
            lineage: Arc::new(load_lineage(engine, applied.map_or(0, |id| id.index))?),
            is_lineage_stored: false,
            members: store::read(engine, ColumnFamilyId::Cluster, MEMBERS_KEY)?.unwrap_or_default(),
            answers: ReplyCache::load(engine)?,
            imports: OpenImports::load(engine)?,
            side_history_hash: side_state::history_hash(engine)?,
            former: None,
        };
        Ok((state, loaded.history))
    }
}

/// Reads the lineage, or begins a new one if an older release has applied entries since it was stored.
fn load_lineage(engine: &KeyValueEngine, applied: u64) -> Result<Lineage, TableStoreError> {
    let end: Option<u64> = store::read(engine, ColumnFamilyId::Cluster, LINEAGE_END_KEY)?;
    match store::read(engine, ColumnFamilyId::Cluster, LINEAGE_KEY)? {
        Some(lineage) if end == Some(applied) => Ok(lineage),
        Some(_) | None => Ok(Lineage::starting_after(applied)),
    }
}

/// Records that the lineage is complete up to the index `end`, and stores it if it has `changed`.
pub(crate) fn put_lineage(
    batch: &mut KeyValueBatch,
    changed: Option<&Lineage>,
    end: u64,
) -> Result<(), TableStoreError> {
    if let Some(lineage) = changed {
        batch.put(ColumnFamilyId::Cluster, LINEAGE_KEY, store::encode(lineage)?);
    }
    batch.put(ColumnFamilyId::Cluster, LINEAGE_END_KEY, store::encode(&end)?);
    Ok(())
}

/// Adds to `batch` the initial state of a new single-node cluster, stored as if it came from a Raft snapshot. The table
/// rows that the node already has are not in the Raft log, and this makes Raft send them to every joining node as a
/// snapshot.
pub(crate) fn founding(
    batch: &mut KeyValueBatch,
    cluster: &Cluster,
    applied: EntryId,
    members: &Members,
) -> Result<(), TableStoreError> {
    batch.put(ColumnFamilyId::Cluster, CLUSTER_STATE_KEY, store::encode(cluster)?);
    batch.put(ColumnFamilyId::Cluster, APPLIED_KEY, store::encode(&Some(applied))?);
    batch.put(ColumnFamilyId::Cluster, MEMBERS_KEY, store::encode(members)?);
    Ok(())
}
