//! The identity of a data directory: written once and checked on every use.

use crate::blocking::blocking;
use crate::leader_op::LeaderOp;
use crate::shared::SharedState;
use crate::store::{self, ColumnFamilyId, KeyValueBatch, KeyValueEngine};
use crate::{DataDirIdentity, TableStoreError, client, raft};
use placement::{Cluster, ClusterChange, ClusterChangeOutcome, Member, NodeId};
use rand::RngCore;
use std::sync::Arc;

const IDENTITY_KEY: &[u8] = b"identity";

pub(crate) fn read(engine: &KeyValueEngine) -> Result<Option<DataDirIdentity>, TableStoreError> {
    store::read(engine, ColumnFamilyId::Meta, IDENTITY_KEY)
}

/// Records in the data directory that this node is the first member of a new cluster, in one atomic write. Existing
/// table rows are kept.
pub(crate) async fn found(shared: &SharedState, me: &Member) -> Result<(NodeId, u64), TableStoreError> {
    if let Some(identity) = &*shared.identity.lock() {
        return Err(taken(identity, format!("a new cluster of {}", me.name)));
    }
    let mut secret = [0; 32];
    shared.random.lock().fill_bytes(&mut secret);
    let id = new_id(shared);
    let mut cluster = Cluster::default();
    let founding = ClusterChange::Found { id: id.clone(), secret, founder: me.clone() };
    let ClusterChangeOutcome::Done { node, incarnation } = cluster.apply(&founding) else {
        return Err(TableStoreError::Fault("failed to create an empty cluster".into()));
    };
    let mut batch = KeyValueBatch::default();
    shared.core.founding(&mut batch, &cluster, node, &me.mesh)?;
    keep(shared, batch, DataDirIdentity { cluster: id, node, name: me.name.to_string() }).await?;
    Ok((node, incarnation))
}

/// A unique cluster ID.
fn new_id(shared: &SharedState) -> String {
    let mut random = shared.random.lock();
    format!("{:016x}{:016x}", random.next_u64(), random.next_u64())
}

/// Turns this node into a single-node cluster, keeping even the Raft log entries that were not committed. Raft must be
/// stopped first.
pub(crate) async fn rescue(shared: &SharedState) -> Result<DataDirIdentity, TableStoreError> {
    let identity = shared.identity.lock().clone().ok_or(TableStoreError::NotFounded)?;
    if shared.core.replica.summary().applied.is_none() {
        let why = "the leader has not sent its copy yet; the previous tables are saved in a file in `data_dir`";
        return Err(TableStoreError::Diverged(why.to_owned()));
    }
    shared.core.apply_rest().await?;
    let cluster = shared.core.replica.publisher.cluster();
    let mesh = cluster.member(identity.node).map(|me| me.mesh.to_string());
    let mesh = mesh.ok_or_else(|| TableStoreError::Membership("this node is not a member of its cluster".into()))?;
    let identity = DataDirIdentity { cluster: new_id(shared), ..identity };
    let rescued = cluster.rescued(identity.node, identity.cluster.clone());
    let mut batch = KeyValueBatch::default();
    raft::forgetting(&mut batch);
    shared.core.founding(&mut batch, &rescued, identity.node, &mesh)?;
    keep(shared, batch, identity.clone()).await?;
    shared.core.replica.conflicts.clear();
    Ok(identity)
}

/// Assigns the directory to a node that a cluster has admitted.
pub(crate) async fn join_as(shared: &SharedState, identity: DataDirIdentity) -> Result<(), TableStoreError> {
    let there = shared.identity.lock().clone();
    match there {
        Some(there) if there == identity => return Ok(()),
        Some(there) => return Err(taken(&there, named(&identity))),
        None => {}
    }
    let revision = shared.core.replica.publisher.guard().revision;
    if revision > 0 {
        let found = format!("a standalone node with tables at revision {revision}");
        return Err(TableStoreError::Identity { found, asked: named(&identity) });
    }
    keep(shared, KeyValueBatch::default(), identity).await
}

/// Returns the data directory's identity, or an error if the directory does not belong to this member.
pub(crate) fn check(shared: &SharedState, me: &Member) -> Result<DataDirIdentity, TableStoreError> {
    let identity = shared.identity.lock().clone().ok_or(TableStoreError::NotFounded)?;
    if *identity.name != *me.name {
        return Err(taken(&identity, format!("node {}", me.name)));
    }
    let cluster = shared.core.replica.publisher.cluster();
    if !cluster.id.is_empty() && cluster.id != identity.cluster {
        return Err(taken(&identity, format!("a node of cluster {}", cluster.id)));
    }
    Ok(identity)
}

/// Whether the member record of a standalone node still has another release's protocol version. That can happen because
/// such a node does not rejoin when it is upgraded.
pub(crate) fn is_outdated(shared: &SharedState) -> bool {
    let protocol = shared.options.alone.as_ref().map(|me| me.protocol);
    protocol.is_some_and(|protocol| known(shared).is_some_and(|known| known.protocol != protocol))
}

/// This node's member record.
fn known(shared: &SharedState) -> Option<Member> {
    let node = shared.identity.lock().as_ref()?.node;
    shared.core.replica.publisher.cluster().member(node).cloned()
}

/// Records a standalone node's current protocol version.
pub(crate) async fn renew(shared: &SharedState) -> Result<(), TableStoreError> {
    let Some((known, me)) = known(shared).zip(shared.options.alone.as_ref()) else { return Ok(()) };
    let me = Member { protocol: me.protocol, ..known };
    client::ask(shared, LeaderOp::Cluster(ClusterChange::Start(me)), None).await.map(drop)
}

async fn keep(
    shared: &SharedState,
    mut batch: KeyValueBatch,
    identity: DataDirIdentity,
) -> Result<(), TableStoreError> {
    batch.put(ColumnFamilyId::Meta, IDENTITY_KEY, store::encode(&identity)?);
    let replica = Arc::clone(&shared.core.replica);
    blocking(&shared.core.replica, move || replica.write_and_reload(batch)).await?;
    *shared.identity.lock() = Some(identity);
    Ok(())
}

fn taken(identity: &DataDirIdentity, asked: String) -> TableStoreError {
    TableStoreError::Identity { found: named(identity), asked }
}

fn named(identity: &DataDirIdentity) -> String {
    format!("node {} ({}) of cluster {}", identity.name, identity.node, identity.cluster)
}
