//! The log with which a node replaces those of all members, to resolve diverged histories.

use crate::blocking::blocking;
use crate::command::{ChangeEntry, Command, RequestId, RevisionEntry};
use crate::history::RevisionInfo;
use crate::raft::{self, RaftContext};
use crate::raft_types::EntryId;
use crate::replica::{LogPayload, put_lineage};
use crate::store::KeyValueBatch;
use crate::{Authorship, Revision, TableStoreError};
use placement::Cluster;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The comment of the empty revision that records a resolution.
pub(crate) const RESOLUTION_COMMENT: &str = "resolved diverged histories";

/// The start of the log that replaces all others.
#[derive(Debug)]
pub(crate) struct NewLog {
    pub(crate) first_entry: EntryId,
    /// The members and shards of the diverged histories.
    pub(crate) superseded: Vec<Cluster>,
    /// Their newest revisions.
    pub(crate) revisions: BTreeSet<Revision>,
    pub(crate) by: Authorship,
}

/// Makes this node the only voter of a new log. Raft must be stopped first.
pub(crate) async fn start_new_log(
    core: &RaftContext,
    new_log: NewLog,
    next_id: impl Fn() -> RequestId,
) -> Result<(), TableStoreError> {
    let NewLog { first_entry, superseded, revisions, by } = new_log;
    let replica = Arc::clone(&core.replica);
    let me = first_entry.leader_id.node_id;
    let mut cluster = Cluster::clone(&replica.publisher.cluster());
    for other in &superseded {
        cluster.supersede(other);
    }
    let address = cluster.member(me).map(|member| member.mesh.to_string());
    let address = address.ok_or_else(|| TableStoreError::Membership("this node is not a member".into()))?;
    let mut lineage = Arc::unwrap_or_clone(replica.summary().lineage);
    lineage.add_mark(first_entry, Some(next_id()));

    let mut batch = KeyValueBatch::default();
    raft::forgetting(&mut batch);
    core.start_log_at(&mut batch, &cluster, first_entry, &address)?;
    put_lineage(&mut batch, Some(&lineage), first_entry.index)?;
    let base = replica.publisher.guard().revision;
    let record =
        Command::Change(ChangeEntry { base, revisions: build_revisions(&next_id, base, &revisions, &by), side: None });
    let job = move || {
        replica.write_and_reload(batch)?;
        replica.apply(vec![(first_entry, LogPayload::Command(record))]).map(drop)
    };
    blocking(&core.replica, job).await
}

/// The empty revision that shows the resolution in the history. It is repeated while its number is among `taken`,
/// because a running node notices new tables by their number.
fn build_revisions(
    next_id: impl Fn() -> RequestId,
    base: Revision,
    taken: &BTreeSet<Revision>,
    by: &Authorship,
) -> Vec<RevisionEntry> {
    let mut entries = Vec::new();
    for revision in base + 1.. {
        let info = RevisionInfo {
            revision,
            at: supervise::now().wall,
            who: by.who.clone(),
            token: by.token.clone(),
            comment: RESOLUTION_COMMENT.to_owned(),
            added: 0,
            changed: 0,
            deleted: 0,
            rollback_to: None,
            digest: None,
        };
        entries.push(RevisionEntry { id: next_id(), info, change: schema::Change::default() });
        if !taken.contains(&revision) {
            break;
        }
    }
    entries
}
