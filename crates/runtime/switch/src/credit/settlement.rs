//! Decides when a failed node's credit allocation can be released: only after the ledger knows the reservations of the
//! nodes that took over its calls. Otherwise that credit would be allocated twice.

use crate::calls::Calls;
use crate::cluster::WireFormat as _;
use crate::replication::wire::{NodeIncarnation, ReplicationMessage, TakeoverClaimsReply};
use mesh::MessageKind;
use placement::NodeId;
use std::time::Duration;

/// The timeout for asking another node whether it has credit reservations that the ledger lacks.
const CREDIT_SETTLEMENT_QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether this node may have credit reservations or call costs that the ledger does not know yet. They can come from
/// calls just taken over, from calls being handed to their new owners, and from calls that ended with an earlier
/// process of this node.
pub(crate) fn owes(here: &Calls) -> bool {
    here.effects.credit.owes()
        || here.replication.kept.is_sharing_out(&here.cluster, supervise::now().mono)
        || here.takeover.postponed_count() > 0
        || !here.effects.records.has_booked_its_past()
}

/// Whether the credit allocated to ended node processes can be released, because no node still [owes](owes) the ledger
/// an update. Each entry of `due` is a node and a process number; that node's earlier processes have ended.
///
/// All members are queried one after another, twice, since a call may move from an unqueried node to a queried one. The
/// result is `false` while a member is down, because it may have died with unreported amounts.
pub(crate) async fn is_reported(here: &Calls, due: &[(NodeId, u64)]) -> bool {
    let has_lent = {
        let books = here.contexts.tables.books();
        due.iter().any(|(node, before)| books.has_lent(*node, *before))
    };
    if !has_lent {
        return true;
    }
    let (me, replicated) = (here.cluster.me(), here.cluster.replicated());
    let others = replicated.members().values().filter(|member| member.id != me && !member.witness);
    let others: Vec<NodeId> = others.map(|member| member.id).collect();
    if !others.iter().all(|node| here.cluster.is_up(*node)) {
        return false;
    }
    let question = ReplicationMessage::Ask { incarnation: NodeIncarnation::of(&here.cluster), calls: Vec::new() };
    for _ in 0..2 {
        if owes(here) {
            return false;
        }
        for node in &others {
            let answer = here
                .cluster
                .ask(*node, MessageKind::Checkpoint, question.clone(), CREDIT_SETTLEMENT_QUERY_TIMEOUT)
                .await;
            if answer.as_deref().and_then(TakeoverClaimsReply::decode).is_none_or(|known| known.owes) {
                return false;
            }
        }
    }
    true
}
