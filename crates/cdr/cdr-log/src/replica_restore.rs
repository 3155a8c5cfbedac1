//! Restores CDRs that exist in other nodes' replicas but not on this node's disk, because the disk was restored from an
//! older image or was failing when the process died.
//!
//! Each other node is queried once after each start: before it is sent anything that would overwrite its replica, and
//! before any CDR from before that start is closed. The newest replica is authoritative.

use super::op::ROW_KEY_RANGE_START;
use super::outbox::Outbox;
use super::run_blocking;
use super::wire::{InterNodeMessage, ReplicaRowPage};
use crate::cluster::ClusterAccess;
use crate::error::{Error, storage_error};
use crate::wire;
use placement::NodeId;
use primitives::clock::Wall;
use std::sync::Arc;
use std::time::Duration;

/// The first inter-node protocol version in which a node can request its own CDRs back from a replica.
const REPLICA_RESTORE_MIN_PROTOCOL: u32 = 4;
/// The timeout for asking another node for its replica of this node's CDRs.
const REPLICA_FETCH_TIMEOUT: Duration = Duration::from_secs(1);
/// How many milliseconds later than the local log's last heartbeat a CDR replica's must be for the replica to count as
/// newer. Each heartbeat can be a second old, so a smaller difference does not mean that the local log lacks data.
const NEWER_REPLICA_MIN_LEAD_MS: u64 = 2_500;

/// Asks the reachable nodes that have not been asked yet for their replicas of this node's CDRs.
///
/// Finished rows below `booked` are already posted to the ledger.
pub(crate) async fn ask_remaining_nodes(outbox: &Arc<Outbox>, cluster: &dyn ClusterAccess, booked: u64) {
    let replicated = cluster.replicated_state();
    for peer in cluster.reachable_peers() {
        if outbox.has_asked_node_for_replica(peer.id) {
            continue;
        }
        let Some(member) = replicated.member(peer.id) else { continue };
        let is_known = match peer.protocol {
            REPLICA_RESTORE_MIN_PROTOCOL.. if !member.witness => {
                ask_for_replica(outbox, cluster, (peer.id, &member.name), booked).await
            }
            _ => Ok(true),
        };
        match is_known {
            Ok(true) => {
                outbox.lock_state().recovery.asked.insert(peer.id);
            }
            Ok(false) => {}
            Err(error) => {
                tracing::error!(%error, node = %member.name, "cdr: failed to store the CDRs that this node recovered from its replica on another node")
            }
        }
    }
}

/// Asks one node for its replica of this node's CDRs; returns `false` if it does not respond.
async fn ask_for_replica(
    outbox: &Arc<Outbox>,
    cluster: &dyn ClusterAccess,
    (node, name): (NodeId, &str),
    booked: u64,
) -> Result<bool, Error> {
    let (incarnation, after) = {
        let state = outbox.lock_state();
        (
            state.ownership.last_incarnation(&cluster.replicated_state().id),
            state.recovery.until.0 + NEWER_REPLICA_MIN_LEAD_MS,
        )
    };
    let mut rows = Vec::new();
    let mut from = ROW_KEY_RANGE_START.to_vec();
    let alive = loop {
        let message = InterNodeMessage::Mine { incarnation, after, from }.encode(cluster.body_encoding_for(node));
        let Some(answer) = cluster.ask_node(node, message, REPLICA_FETCH_TIMEOUT).await else { return Ok(false) };
        match wire::decode::<Option<ReplicaRowPage>>(&answer) {
            None => return Ok(false),
            // The node has no replica, or none newer than our disk.
            Some(None) => return Ok(true),
            Some(Some(page)) => {
                rows.extend(page.rows);
                match page.next {
                    Some(next) => from = next,
                    None => break Wall(page.alive),
                }
            }
        }
    };
    let replicated = cluster.replicated_state();
    outbox.lock_state().note_disk_outdated(|node| replicated.was_removed(node))?;
    let recalled =
        run_blocking(Arc::clone(outbox), move |outbox| outbox.restore_from_replica(alive, rows, booked)).await;
    let (open, finished) = recalled.map_err(storage_error)??;
    tracing::warn!(
        node = name,
        open,
        finished,
        "cdr: the local CDR log is older than its replica on another node; restored the missing CDRs from the replica"
    );
    Ok(true)
}
