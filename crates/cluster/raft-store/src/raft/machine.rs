//! Raft's state machine: passes committed log entries to this node's replica of the tables, on a thread that may block.

use super::{Entry, EntryId, Members, Types};
use crate::TableStoreError;
use crate::blocking::{blocking, blocking_urgent};
use crate::outcome::RequestResult;
use crate::priority::LowThreadPriorityGuard;
use crate::replica::{LogPayload, ReceivedSnapshot, Replica};
use futures_util::{Stream, StreamExt};
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StoredMembership};
use std::io;
use std::sync::Arc;

/// The most log entries applied with one disk write and one new view of the tables.
const MAX_APPLY_ENTRIES: usize = 1024;

/// The adapter that presents this node's replica of the tables to openraft as its state machine.
#[derive(Clone)]
pub(crate) struct StateMachine(pub(super) Arc<Replica>);

/// Snapshot data.
#[derive(Debug)]
pub(crate) enum SnapshotSource {
    /// The snapshot is this node's current state. It is read only when it is sent, and may have advanced by then.
    Here,
    /// A received snapshot.
    Received(ReceivedSnapshot),
}

impl StateMachine {
    /// Describes the current state as a Raft snapshot. No copy is made, since the state is already in the store.
    fn snapshot(&self) -> Option<SnapshotOf<Types, SnapshotSource>> {
        let summary = self.0.summary();
        let last_log_id = summary.applied?;
        let meta = SnapshotMeta { last_log_id: Some(last_log_id), last_membership: summary.members };
        Some(Snapshot { meta, snapshot: SnapshotSource::Here })
    }

    async fn apply_all(&self, entries: Vec<(EntryId, LogPayload)>) -> io::Result<Vec<RequestResult>> {
        let replica = Arc::clone(&self.0);
        let is_urgent = entries.iter().any(|(_, load)| load.is_urgent());
        let job = move || {
            let _low = (!is_urgent && replica.engine.blocks()).then(LowThreadPriorityGuard::begin);
            replica.apply(entries)
        };
        blocking_urgent(&self.0, job).await.map_err(io::Error::other)
    }
}

/// [`blocking`] with the error type of openraft's storage traits.
pub(super) async fn on_blocking<T: Send + 'static>(
    replica: &Replica,
    job: impl FnOnce() -> Result<T, TableStoreError> + Send + 'static,
) -> io::Result<T> {
    blocking(replica, job).await.map_err(io::Error::other)
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotSource;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<EntryId>, Members), io::Error> {
        let summary = self.0.summary();
        Ok((summary.applied, summary.members))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut together = entries.ready_chunks(MAX_APPLY_ENTRIES);
        while let Some(chunk) = together.next().await {
            let (mut loads, mut responders) = (Vec::with_capacity(chunk.len()), Vec::with_capacity(chunk.len()));
            for item in chunk {
                let (entry, responder) = item?;
                loads.push(load(entry));
                responders.push(responder);
            }
            let answers = self.apply_all(loads).await?;
            for (responder, answer) in responders.into_iter().zip(answers) {
                if let Some(responder) = responder {
                    responder.send(answer);
                }
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, snapshot: SnapshotSource) -> Result<(), io::Error> {
        let SnapshotSource::Received(received) = snapshot else { return Ok(()) };
        let replica = Arc::clone(&self.0);
        on_blocking(&self.0, move || replica.install_snapshot(received)).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<Types, SnapshotSource>>, io::Error> {
        Ok(self.snapshot())
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = SnapshotSource;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, SnapshotSource>, io::Error> {
        self.snapshot().ok_or_else(|| io::Error::other("nothing is applied yet"))
    }
}

pub(super) fn load(entry: Entry) -> (EntryId, LogPayload) {
    let id = entry.log_id;
    let load = match entry.payload {
        EntryPayload::Blank => LogPayload::Blank,
        EntryPayload::Normal(command) => LogPayload::Command(command),
        EntryPayload::Membership(members) => LogPayload::Members(StoredMembership::new(Some(id), members)),
    };
    (id, load)
}
