//! Applies log entries to the state.

use super::{APPLIED_KEY, CLUSTER_STATE_KEY, MEMBERS_KEY, Replica, ReplicaState, StagedRevision, put_lineage};
use crate::Revision;
use crate::TableStoreError;
use crate::command::{ChangeEntry, Command, RequestId, RevisionEntry, RevisionRowsLocation};
use crate::delta;
use crate::history::RevisionInfo;
use crate::outcome::{RequestOutcome, RequestResult};
use crate::raft_types::{EntryId, Members};
use crate::store::{self, ColumnFamilyId, KeyValueBatch};
use placement::ClusterChange;
use routing::{IndexRebuildScope, View};
use side_state::{SideCommand as _, SideEffects, SideTransaction};
use std::sync::Arc;

/// The payload of a log entry.
#[derive(Debug)]
pub(crate) enum LogPayload {
    /// A new leader's initial no-op entry.
    Blank,
    Command(Command),
    Members(Members),
}

impl LogPayload {
    /// Whether a failover waits for this entry. It is then applied at normal priority, because the surviving nodes are
    /// busiest at that time.
    pub(crate) const fn is_urgent(&self) -> bool {
        matches!(self, Self::Blank | Self::Members(_) | Self::Command(Command::Cluster { .. }))
    }

    /// Whether applying this log entry reads data that earlier entries wrote to the store.
    fn reads_the_store(&self) -> bool {
        let Self::Command(command) = self else { return false };
        matches!(command, Command::CommitStaged { .. })
            || matches!(command, Command::Change(ChangeEntry { side: Some(side), .. }) if side.reads_records())
    }
}

/// The side effects of one batch of entries.
#[derive(Default)]
struct ApplySideEffects {
    batch: KeyValueBatch,
    /// The rows touched, for updating the view's indexes.
    touched: IndexRebuildScope,
    made: Vec<RevisionInfo>,
    cluster: bool,
    members: bool,
    side: SideEffects,
}

impl Replica {
    /// Applies entries in order and returns one result each. On return, they are written and published.
    pub(crate) fn apply(&self, entries: Vec<(EntryId, LogPayload)>) -> Result<Vec<RequestResult>, TableStoreError> {
        let mut guard = self.state();
        let state = &mut *guard;
        let mut effects = ApplySideEffects::default();
        let mut answers = Vec::with_capacity(entries.len());
        for (id, load) in entries {
            if load.reads_the_store() {
                // Flush first, so that writes from this same batch can be read.
                self.write(state, &mut effects)?;
            }
            if let Some(last) = state.applied.filter(|last| last.leader_id != id.leader_id) {
                state.former = Some(last.leader_id.node_id);
            }
            state.applied = Some(id);
            update_lineage(state, id, &load);
            let revision = state.revision;
            answers.push(match load {
                LogPayload::Blank => Ok(RequestOutcome::Nothing),
                LogPayload::Members(members) => {
                    state.members = members;
                    effects.members = true;
                    Ok(RequestOutcome::Nothing)
                }
                LogPayload::Command(command) => self.command(state, &mut effects, command)?,
            });
            if state.revision != revision {
                self.side_transaction(state, &mut effects.side).after_last_revision()?;
            }
        }
        self.write(state, &mut effects)?;
        self.publish(state, effects);
        self.settle(state);
        Ok(answers)
    }

    /// Writes the effects of applied Raft entries to the store without syncing. No sync is needed, because the entries
    /// themselves are already synced earlier in the same write-ahead log and can be applied again after a crash.
    fn write(&self, state: &mut ReplicaState, effects: &mut ApplySideEffects) -> Result<(), TableStoreError> {
        let batch = &mut effects.batch;
        for (key, value) in effects.side.writes.drain(..) {
            match value {
                Some(value) => batch.put(ColumnFamilyId::Cluster, key, value),
                None => batch.delete(ColumnFamilyId::Cluster, key),
            }
        }
        batch.put(ColumnFamilyId::Cluster, APPLIED_KEY, store::encode(&state.applied)?);
        let changed = if state.is_lineage_stored { None } else { Some(&*state.lineage) };
        put_lineage(batch, changed, state.applied.map_or(0, |id| id.index))?;
        state.is_lineage_stored = true;
        if effects.cluster {
            batch.put(ColumnFamilyId::Cluster, CLUSTER_STATE_KEY, store::encode(&state.cluster)?);
        }
        if effects.members {
            batch.put(ColumnFamilyId::Cluster, MEMBERS_KEY, store::encode(&state.members)?);
        }
        let oldest = (state.revision + 1).saturating_sub(self.kept);
        if state.first < oldest {
            store::forget_revisions(batch, state.first, oldest);
            state.first = oldest;
        }
        self.engine.write(std::mem::take(batch), false)
    }

    fn publish(&self, state: &ReplicaState, effects: ApplySideEffects) {
        if !effects.made.is_empty() {
            let before = self.publisher.view();
            let view = View::rebuild(&before, &state.tables, &effects.touched, state.revision);
            self.publisher.publish_revisions(Arc::new(view), effects.made);
        }
        if effects.side.changes_view {
            self.refresh_view();
        }
        if effects.cluster {
            self.publisher.publish_cluster(&state.cluster);
        }
        if effects.side.wakes_readers {
            self.side.wake_readers();
        }
    }

    fn side_transaction<'t>(
        &'t self,
        state: &'t mut ReplicaState,
        effects: &'t mut SideEffects,
    ) -> SideTransaction<'t> {
        SideTransaction {
            state: &self.side,
            records: &*self.engine,
            tables: &state.tables,
            cluster: &state.cluster,
            entry: state.applied.map_or(0, |id| id.index ^ id.leader_id.term.rotate_left(32)),
            history_hash: &mut state.side_history_hash,
            effects,
        }
    }

    fn command(
        &self,
        state: &mut ReplicaState,
        effects: &mut ApplySideEffects,
        command: Command,
    ) -> Result<RequestResult, TableStoreError> {
        match command {
            Command::Change(ChangeEntry { side: Some(command), .. }) => {
                Ok(Ok(command.apply(&mut self.side_transaction(state, &mut effects.side))?.into()))
            }
            Command::Change(ChangeEntry { base, revisions, side: None }) => {
                let rows =
                    |RevisionEntry { id, info, change }: RevisionEntry| (id, info, RevisionRowsLocation::Here(change));
                commit(self, state, effects, base, revisions.into_iter().map(rows).collect())
            }
            Command::Cluster { id, change } => cluster(state, effects, id, &change),
            Command::Stage { import, piece, body, .. } => {
                let taken = state.imports.stage(&mut effects.batch, import, piece, &body);
                Ok(if taken { Ok(RequestOutcome::Nothing) } else { Err(TableStoreError::Busy) })
            }
            Command::CommitStaged { id, import, pieces, base, info } => {
                commit(self, state, effects, base, vec![(id, info, RevisionRowsLocation::Staged { import, pieces })])
            }
            Command::Discard { import } => {
                state.imports.close(&mut effects.batch, import);
                Ok(Ok(RequestOutcome::Nothing))
            }
        }
    }
}

/// Marks the entries of the [lineage](crate::lineage). All releases must choose the same ones.
fn update_lineage(state: &mut ReplicaState, entry: EntryId, payload: &LogPayload) {
    let request = match payload {
        LogPayload::Blank => None,
        LogPayload::Command(Command::Cluster {
            id,
            change: ClusterChange::Join(_) | ClusterChange::Start(_) | ClusterChange::Fence { .. },
        }) => Some(*id),
        LogPayload::Command(_) | LogPayload::Members(_) => return,
    };
    Arc::make_mut(&mut state.lineage).add_mark(entry, request);
    state.is_lineage_stored = false;
}

/// Applies the revisions of one Raft log entry to the tables, in order. Applies none if the tables are not at the
/// revision that the entry was based on, or if one of its requests was already applied. A retry of such a request gets
/// the stored reply.
fn commit(
    replica: &Replica,
    state: &mut ReplicaState,
    effects: &mut ApplySideEffects,
    base: Revision,
    revisions: Vec<(RequestId, RevisionInfo, RevisionRowsLocation)>,
) -> Result<RequestResult, TableStoreError> {
    if state.revision != base || revisions.iter().any(|(id, ..)| state.answers.get(*id).is_some()) {
        return Ok(Err(TableStoreError::Moved { expected: base, found: state.revision }));
    }
    for (id, info, rows) in revisions {
        if let RevisionRowsLocation::Staged { import, pieces } = &rows {
            let there = state.imports.pieces(*import);
            if there != *pieces {
                return Ok(Err(TableStoreError::Fault(format!("only {there} of {pieces} chunks are present"))));
            }
        }
        make(replica, state, effects, id, info, rows)?;
    }
    Ok(Ok(RequestOutcome::revision(state.revision)))
}

fn make(
    replica: &Replica,
    state: &mut ReplicaState,
    effects: &mut ApplySideEffects,
    id: RequestId,
    mut info: RevisionInfo,
    rows: RevisionRowsLocation,
) -> Result<(), TableStoreError> {
    let engine = &*replica.engine;
    let earlier = state.tables.clone();
    let batch = &mut effects.batch;
    (state.rows, state.sum) = match rows {
        RevisionRowsLocation::Here(change) => {
            replica.roll_back_prepared(&mut replica.prepared.lock())?;
            let delta = delta::make(&mut state.tables, &change);
            store::put_rows(engine, batch, info.revision, (state.rows, state.sum), &delta, &mut effects.touched)?
        }
        RevisionRowsLocation::Staged { import, pieces } => {
            let prepared = replica.take_prepared(state, StagedRevision { import, pieces, base: state.revision })?;
            batch.append(prepared.batch);
            effects.touched.merge(prepared.touched);
            state.tables = prepared.tables;
            state.imports.close(batch, import);
            prepared.totals
        }
    };
    info.digest = Some(state.sum.0);
    store::put_head(batch, &info, state.rows, state.sum)?;
    state.revision = info.revision;
    let deleted_by = (info.deleted > 0).then_some(info.token.as_str());
    replica.side_transaction(state, &mut effects.side).after_revision(&earlier, info.revision, info.at, deleted_by)?;
    state.answers.put(batch, id, &RequestOutcome::revision(info.revision))?;
    effects.made.push(info);
    Ok(())
}

fn cluster(
    state: &mut ReplicaState,
    effects: &mut ApplySideEffects,
    id: RequestId,
    change: &ClusterChange,
) -> Result<RequestResult, TableStoreError> {
    if let Some(outcome) = state.answers.get(id) {
        return Ok(Ok(outcome));
    }
    let outcome = RequestOutcome::Cluster(Arc::make_mut(&mut state.cluster).apply(change));
    state.answers.put(&mut effects.batch, id, &outcome)?;
    effects.cluster = true;
    Ok(Ok(outcome))
}
