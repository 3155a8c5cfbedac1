//! The distributed registrar. Each AoR belongs to its shard's owner, with a replica on the standby in another site. A
//! REGISTER is forwarded to the owner from any node, and calls query the owner. The nodes that an AoR's phones
//! registered through also hold replicas, for use when they are isolated.

use super::contacts::{AorWriteEpoch, aor_in, hops_of};
use super::wire::{AorReplicas, RegistrationMeshMessage};
use super::{Registrar, grant};
use crate::cluster::{Cluster, ShardOwner, WireFormat as _};
use crate::hops::NextHops;
use ::registrar::{Aor, Binding};
use mesh::MessageKind;
use placement::{NodeId, shard_of};
use sip::Flow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The timeout for looking up an AoR at its shard's owner or standby, short enough for call setup.
const AOR_LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout when an AoR's owner asks other nodes for their bindings. It is short enough that the node that queried
/// the owner is still waiting.
const PEER_BINDINGS_QUERY_TIMEOUT: Duration = Duration::from_millis(250);
/// How long the 200 to a REGISTER waits for the standby to store its replica.
const AOR_REPLICATION_TIMEOUT: Duration = Duration::from_millis(500);

/// The next hops for a call to an AoR; `None` if another node must be asked for them.
pub(crate) fn local_next_hops(registrar: &Registrar, aor: &str) -> Option<NextHops> {
    let now = supervise::now();
    let cluster = &registrar.cluster;
    let shard = shard_of(aor);
    let ours = match cluster.shard_owner(shard, now.mono) {
        // A newly acquired shard's local rows may be missing or stale. If several nodes are without quorum, each has
        // only the REGISTERs it received.
        ShardOwner::Ours | ShardOwner::Unavailable => {
            is_shard_fetched(registrar, shard) || cluster.is_isolated() && !cluster.has_other_call_nodes()
        }
        ShardOwner::Of(owner) => {
            !cluster.is_up(owner) && cluster.replicated_state().shard(shard).backup == Some(cluster.own_node_id())
        }
    };
    ours.then(|| reachable_hops(registrar, registrar.contacts.find_bindings(aor, now)))
}

/// Looks up the next hops for a call to an AoR at the node that owns it, or at its standby if the owner does not
/// respond.
pub(crate) async fn find_next_hops(registrar: &Arc<Registrar>, aor: &str) -> NextHops {
    reachable_hops(registrar, look_up(registrar, aor).await)
}

/// Looks up an AoR's bindings at the node that owns it. Each comes with the flow that reaches its phone, or `None` if
/// the node that the phone registered through is gone.
pub(super) async fn find_bindings(registrar: &Arc<Registrar>, aor: &str) -> Vec<(Binding, Option<Flow>)> {
    let found = without_revoked_bindings(registrar, look_up(registrar, aor).await);
    let contacts = found.iter().flat_map(|aor| aor.contacts(supervise::now().mono));
    contacts.map(|binding| (binding.clone(), registrar.cluster.usable_flow(binding.flow))).collect()
}

async fn look_up(registrar: &Arc<Registrar>, aor: &str) -> Option<Aor> {
    let cluster = &registrar.cluster;
    let replicated = registrar.cluster.replicated_state();
    let shard = replicated.shard(shard_of(aor));
    let is_ours = shard.owner.is_none_or(|owner| owner == cluster.own_node_id())
        || cluster.shard_owner(shard_of(aor), supervise::now().mono) == ShardOwner::Ours;
    let holders = if is_ours { [None, None] } else { [shard.owner, shard.backup] };
    for node in holders.into_iter().flatten() {
        if node == cluster.own_node_id() {
            return registrar.contacts.find_bindings(aor, supervise::now());
        }
        let question = RegistrationMeshMessage::Lookup(aor.into());
        let answer = cluster.ask_node(node, MessageKind::Registration, question, AOR_LOOKUP_TIMEOUT).await;
        if let Some(copies) = answer.and_then(|answer| AorReplicas::decode(&answer)) {
            return aor_in(&copies, supervise::now());
        }
    }
    // Without owner and standby, fall back to the nodes that its phones registered through.
    fetch_from_all_nodes(registrar, aor).await;
    registrar.contacts.find_bindings(aor, supervise::now())
}

/// Whether this node has fetched the registrations of one of its shards from all other nodes.
pub(super) fn is_shard_fetched(registrar: &Registrar, shard: u16) -> bool {
    let alone = registrar.cluster.mesh().is_none();
    alone || registrar.contacts.is_shard_fetched(shard, registrar.cluster.replicated_state().shard(shard).epoch)
}

/// Fetches an AoR from all other nodes if its shard has just moved here or has lost its nodes. Nodes that do not
/// respond in time are skipped.
pub(super) async fn fetch_from_all_nodes(registrar: &Arc<Registrar>, aor: &str) {
    if is_shard_fetched(registrar, shard_of(aor)) {
        return;
    }
    let me = registrar.cluster.own_node_id();
    let replicated = registrar.cluster.replicated_state();
    let mut asked = JoinSet::new();
    let others = replicated.members().values().filter(|member| member.id != me && !member.witness);
    for node in others.map(|member| member.id).filter(|node| registrar.cluster.is_up(*node)) {
        let question = RegistrationMeshMessage::Held(aor.into());
        let registrar = Arc::clone(registrar);
        asked.spawn(async move {
            registrar.cluster.ask_node(node, MessageKind::Registration, question, PEER_BINDINGS_QUERY_TIMEOUT).await
        });
    }
    while let Some(answer) = asked.join_next().await {
        let copies = answer.ok().flatten().and_then(|answer| AorReplicas::decode(&answer));
        let adopted = copies.map(|copies| registrar.contacts.merge_replicas(&copies, supervise::now()));
        if adopted.is_some_and(|news| news.is_ok_and(|news| !news.is_empty())) {
            registrar.contacts.queue_aor_for_replication(aor);
        }
    }
}

/// `aor` without the bindings whose password is no longer valid, but which have not been revoked yet.
fn without_revoked_bindings(registrar: &Registrar, aor: Option<Aor>) -> Option<Aor> {
    let view = registrar.contexts.tables.view();
    let mut aor = aor?;
    let was_empty = aor.is_empty();
    aor.retain_grants(&grant::valid_credential_hashes(&view, aor.name()));
    (was_empty || !aor.is_empty()).then_some(aor)
}

/// Converts an AoR's bindings to next hops that this node can use. If the node that a phone registered through is gone,
/// this node tries the phone's address directly.
fn reachable_hops(registrar: &Registrar, aor: Option<Aor>) -> NextHops {
    let Some(aor) = without_revoked_bindings(registrar, aor) else { return NextHops::new() };
    let mut hops = hops_of(&aor, supervise::now(), |flow| registrar.cluster.usable_flow(*flow).is_some());
    // A NAT mapping outlives a restart of its node: retransmissions go through that node again as soon as it is back.
    let kept = |flow: Flow| registrar.cluster.usable_flow(flow).or((!flow.transport.is_reliable()).then_some(flow));
    hops.iter_mut().for_each(|hop| hop.flow = hop.flow.and_then(kept));
    hops
}

/// Writes into a flow which node holds its socket, so that any node can use the binding.
pub(super) fn with_edge_node(cluster: &Cluster, flow: Flow) -> Flow {
    Flow { edge: if flow.edge == 0 { cluster.own_node_id() } else { flow.edge }, ..flow }
}

/// The shard epoch and owner incarnation with which a REGISTER's changes to this AoR are versioned.
pub(super) fn write_epoch(cluster: &Cluster, aor: &str) -> AorWriteEpoch {
    let replicated = cluster.replicated_state();
    let shard = replicated.shard(shard_of(aor));
    // An isolated node also writes for other owners. It uses the previous epoch, so that the owner's writes always win.
    let is_owner = shard.owner == Some(cluster.own_node_id());
    AorWriteEpoch {
        epoch: if is_owner { shard.epoch } else { shard.epoch.saturating_sub(1) },
        incarnation: cluster.incarnation(),
    }
}

/// Replicates an AoR's bindings to the standby of its shard, if there is one. If the standby does not confirm in time,
/// the registration still succeeds but is counted as unreplicated, and the standby is updated once it is reachable.
pub(super) async fn replicate_to_standby(registrar: &Registrar, aor: &str) {
    if !registrar.cluster.may_serve_shard(shard_of(aor), supervise::now().mono) {
        // This node is isolated and another may serve the AoR, so update that node after reconnecting.
        registrar.contacts.queue_aor_for_replication(aor);
    }
    let Some(backup) = backup_of(&registrar.cluster, aor) else { return };
    let copies = RegistrationMeshMessage::Copy(registrar.contacts.export_replicas([aor], supervise::now()));
    if registrar.cluster.ask_node(backup, MessageKind::Registration, copies, AOR_REPLICATION_TIMEOUT).await.is_none() {
        tracing::debug!(backup, "registrar: a registration is not replicated to a standby node");
        metrics::counter!("tandem_registrations_unprotected_total").increment(1);
        registrar.contacts.queue_aor_for_replication(aor);
    }
}

fn backup_of(cluster: &Cluster, aor: &str) -> Option<NodeId> {
    cluster.mesh()?;
    cluster.replicated_state().shard(shard_of(aor)).backup
}

/// The nodes that an AoR's phones registered through.
pub(super) fn edge_nodes(aor: &Aor) -> BTreeSet<NodeId> {
    aor.contacts(supervise::now().mono).iter().map(|binding| binding.flow.edge).collect()
}

/// Queues an AoR's update for the nodes that its phones are registered through and those in `before`, so that an
/// isolated node can still serve its own phones. The phone does not wait for this.
pub(super) fn notify_edges(registrar: &Registrar, aor: &Aor, before: &BTreeSet<NodeId>) {
    let me = registrar.cluster.own_node_id();
    let backup = backup_of(&registrar.cluster, aor.name());
    let now = edge_nodes(aor);
    let others = now.union(before).filter(|edge| **edge != 0 && **edge != me && Some(**edge) != backup);
    others.for_each(|edge| registrar.contacts.note_missing_replica((Some(*edge), (&**aor.name()).into())));
}

/// Queues the registrations just received from a formerly isolated node for replication to their standbys. Only those
/// in shards that this node owns and that changed (`news`) are queued.
pub(super) fn queue_for_standbys(registrar: &Registrar, copies: &AorReplicas, news: &BTreeSet<u16>) {
    let is_owned = registrar.cluster.owned_shard_filter();
    let names = copies.iter().map(|(name, ..)| (name, shard_of(name)));
    let passed = names.filter(|(_, shard)| news.contains(shard) && is_owned(*shard));
    passed.for_each(|(name, _)| registrar.contacts.queue_aor_for_replication(name));
}
