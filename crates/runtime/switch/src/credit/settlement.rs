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
pub(crate) fn has_unreported_credit(calls: &Calls) -> bool {
    calls.effects.credit.has_unreported_takeover_credit()
        || calls.replication.replica_store.has_pending_takeovers(&calls.cluster, supervise::now().mono)
        || calls.takeover.postponed_count() > 0
        || !calls.effects.records.has_posted_earlier_rows()
}

/// Whether the credit allocated to ended node processes can be released, because no node still [owes](owes) the ledger
/// an update. Each entry of `due` is a node and a process number; that node's earlier processes have ended.
///
/// All members are queried one after another, twice, since a call may move from an unqueried node to a queried one. The
/// result is `false` while a member is down, because it may have died with unreported amounts.
pub(crate) async fn is_reported(calls: &Calls, due: &[(NodeId, u64)]) -> bool {
    let has_lent = {
        let books = calls.contexts.tables.books();
        due.iter().any(|(node, before)| books.has_lent(*node, *before))
    };
    if !has_lent {
        return true;
    }
    let me = calls.cluster.own_node_id();
    let replicated = calls.cluster.replicated_state();
    let others = replicated.members().values().filter(|member| member.id != me && !member.witness);
    let others: Vec<NodeId> = others.map(|member| member.id).collect();
    if !others.iter().all(|node| calls.cluster.is_up(*node)) {
        return false;
    }
    let question =
        ReplicationMessage::Ask { incarnation: NodeIncarnation::of_this_node(&calls.cluster), calls: Vec::new() };
    for _ in 0..2 {
        if has_unreported_credit(calls) {
            return false;
        }
        for node in &others {
            let answer = calls
                .cluster
                .ask_node(*node, MessageKind::Checkpoint, question.clone(), CREDIT_SETTLEMENT_QUERY_TIMEOUT)
                .await;
            if answer.as_deref().and_then(TakeoverClaimsReply::decode).is_none_or(|known| known.owes) {
                return false;
            }
        }
    }
    true
}
