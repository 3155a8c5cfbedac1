//! Tells a dead site from a partitioned one by how many of its parties have failed over.
//!
//! Each node waits only for the parties of the calls that it takes over, and may have too few to judge by. So the nodes
//! pool what they know. They list parties rather than count them, because a PBX has calls on several nodes. Each list
//! has only the lowest hashes, which select the same uniform sample on every node.

use super::TAKEOVER_REQUEST_TIMEOUT;
use super::records::others;
use crate::calls::Calls;
use crate::cluster::WireFormat as _;
use crate::replication::wire::{NodeIncarnation, PartyFailoverSample, ReplicationMessage, TakeoverClaimsReply};
use ::call::CallId;
use mesh::MessageKind;
use placement::Liveness;
use sip::Flow;
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;

/// The most parties in a list, and in the sample that decides.
pub(super) const MAX_FAILOVER_SAMPLE_PARTIES: usize = 1_024;

/// Identifies a party by its flow on the fenced node. `takeover.proto` fixes the form.
pub(super) fn hash(Flow { transport, local, remote, connection, edge }: Flow) -> u64 {
    SipHasher13::new().hash(format!("{} {local} {remote} {connection} {edge}", transport.via_token()).as_bytes())
}

/// Asks all other nodes that are in service about `calls` at once. Those that do not reply are left out.
pub(super) async fn ask_all(here: &Arc<Calls>, calls: &[CallId]) -> Vec<TakeoverClaimsReply> {
    let (replicated, mut queries) = (here.cluster.replicated(), JoinSet::new());
    for member in others(here, &replicated).filter(|it| it.liveness != Liveness::Fenced && here.cluster.is_up(it.id)) {
        let query = ReplicationMessage::Ask { incarnation: NodeIncarnation::of(&here.cluster), calls: calls.to_vec() };
        let (here, node) = (Arc::clone(here), member.id);
        queries.spawn(async move {
            TakeoverClaimsReply::decode(
                &here.cluster.ask(node, MessageKind::Checkpoint, query, TAKEOVER_REQUEST_TIMEOUT).await?,
            )
        });
    }
    queries.join_all().await.into_iter().flatten().collect()
}

/// Whether the parties of a fenced node show that it is down.
pub(super) async fn is_deserted(here: &Arc<Calls>, former: NodeIncarnation) -> bool {
    let remote = ask_all(here, &[]).await.into_iter().flat_map(|known| known.censuses);
    shows_failure(remote.chain(here.takeover.postponed.censuses()).filter(|census| census.former == former))
}

/// Whether so many parties have left a node that it must have stopped responding to them: a quarter, and more than one
/// that may have changed sites by chance.
fn shows_failure(censuses: impl Iterator<Item = PartyFailoverSample>) -> bool {
    let mut has_failed_over = BTreeMap::new();
    for PartyFailoverSample { missing, failed_over, .. } in censuses {
        for party in missing {
            has_failed_over.entry(party).or_insert(false);
        }
        has_failed_over.extend(failed_over.into_iter().map(|party| (party, true)));
    }
    let failed_over = has_failed_over.values().take(MAX_FAILOVER_SAMPLE_PARTIES).filter(|has| **has).count();
    failed_over > 1 && 4 * failed_over >= has_failed_over.len().min(MAX_FAILOVER_SAMPLE_PARTIES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the missing and the failed-over parties of each node.
    fn is_down(nodes: &[[&[u64]; 2]]) -> bool {
        let former = NodeIncarnation { node: 1, incarnation: 1 };
        let listed = |parties: &[u64]| parties.iter().copied().take(MAX_FAILOVER_SAMPLE_PARTIES).collect();
        let census = |[missing, left]: &[&[u64]; 2]| PartyFailoverSample {
            former,
            missing: listed(missing),
            failed_over: listed(left),
        };
        shows_failure(nodes.iter().map(census))
    }

    #[test]
    fn parties_of_all_nodes_count_together() {
        assert!(is_down(&[[&[1, 2, 3], &[7]], [&[4, 5, 6], &[8]]]));
        assert!(!is_down(&[[&[], &[8, 9]], [&[1, 2, 3, 4, 5, 6, 7], &[]]]));
    }

    #[test]
    fn party_with_calls_on_two_nodes_counts_once() {
        assert!(!is_down(&[[&[1], &[7]], [&[], &[7]]]));
        assert!(is_down(&[[&[1], &[7, 8]], [&[7, 8], &[]]]), "the second node has not found them yet");
    }

    #[test]
    fn truncated_lists_keep_the_share() {
        for (one_in, expected) in [(3, true), (5, false)] {
            let (left, missing): (Vec<u64>, Vec<u64>) = (0..50_000).partition(|party| party % one_in == 0);
            assert_eq!(is_down(&[[&missing, &left]]), expected);
        }
    }
}
