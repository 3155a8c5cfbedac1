//! What others keep of this node's records and its own disk has not: it was put back from an older image, or had refused the last of them
//! when the process died.
//!
//! Each other node is asked once in the life of this one: before it is sent anything that would take the place of what it keeps, and before
//! the record of a call of an earlier life is closed. The latest that any of them knows is what was.

use super::apart;
use super::op::ROWS;
use super::outbox::Outbox;
use super::wire::{Message, Page};
use crate::cluster::Cluster;
use crate::error::{Error, failed};
use crate::wire;
use clock::Wall;
use placement::NodeId;
use std::sync::Arc;
use std::time::Duration;

/// Nodes that speak this can be asked.
const PROTOCOL: u32 = 4;
/// How long a node may take to answer.
const PATIENCE: Duration = Duration::from_secs(1);
/// A heartbeat is a second old, and so may be what another node has heard: by less than this, in milliseconds, nothing is missing here.
const SLACK: u64 = 2_500;

/// Asks those who are up and have not been asked.
///
/// Of its finished rows those before `booked` are in the ledger.
pub(crate) async fn follow(outbox: &Arc<Outbox>, cluster: &dyn Cluster, booked: u64) {
    let replicated = cluster.replicated();
    for peer in cluster.peers() {
        if outbox.has_asked(peer.id) {
            continue;
        }
        let Some(member) = replicated.member(peer.id) else { continue };
        let is_known = match peer.protocol {
            PROTOCOL.. if !member.witness => ask(outbox, cluster, (peer.id, &member.name), booked).await,
            _ => Ok(true),
        };
        match is_known {
            Ok(true) => {
                outbox.state().past.asked.insert(peer.id);
            }
            Ok(false) => {}
            Err(error) => {
                tracing::error!(%error, node = %member.name, "cdr: failed to store rows recovered from the replica")
            }
        }
    }
}

/// Asks one node; `false` if it does not answer.
async fn ask(
    outbox: &Arc<Outbox>,
    cluster: &dyn Cluster,
    (node, name): (NodeId, &str),
    booked: u64,
) -> Result<bool, Error> {
    let (life, after) = {
        let state = outbox.state();
        (state.homes.last_life(&cluster.replicated().id), state.past.until.0 + SLACK)
    };
    let (mut rows, mut from) = (Vec::new(), ROWS.to_vec());
    let alive = loop {
        let message = Message::Mine { life, after, from }.encode();
        let Some(answer) = cluster.ask(node, message, PATIENCE).await else { return Ok(false) };
        match wire::decode::<Option<Page>>(&answer) {
            None => return Ok(false),
            // It keeps nothing, or nothing that is later.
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
    let recalled = apart(Arc::clone(outbox), move |outbox| outbox.recall(alive, rows, booked)).await;
    let (open, finished) = recalled.map_err(failed)??;
    tracing::warn!(
        node = name,
        open,
        finished,
        "cdr: the local log is behind its replica; restored the missing rows from the replica"
    );
    Ok(true)
}
