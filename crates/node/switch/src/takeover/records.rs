//! Determines which node finalises the CDRs of calls that this node lost by crashing or being fenced. The CDRs stay
//! pending while any node is unreachable.

use super::reclaim::{self, TakeoverStatus};
use crate::calls::Calls;
use crate::cluster::Wire as _;
use crate::replication::wire::{Known, Message, NodeIncarnation};
use ::call::CallId;
use bytes::Bytes;
use cdr_log::{Answer, Cluster, Peer, TakeoverClaims};
use mesh::Kind;
use parking_lot::Mutex;
use placement::{Member, NodeId};
use primitives::clock::Instant;
use rustc_hash::FxHashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The most calls listed in one query to another node.
const PAGE: usize = 1_024;
/// The timeout for asking another node whether it has taken over calls with pending CDRs.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between warnings about pending CDRs.
const COMPLAIN: Duration = Duration::from_secs(60);
/// The interval for asking the other nodes again about calls with pending CDRs.
const AGAIN: Duration = Duration::from_secs(1);

/// Decides which node finalises the CDRs of calls that this node lost in a restart or exclusion from the cluster, by
/// querying the other nodes.
#[derive(Default)]
pub(super) struct Records {
    is_asking: AtomicBool,
    next: Mutex<Option<Instant>>,
    complained: Mutex<Option<Instant>>,
}

impl Records {
    /// Whether the warning about pending CDRs is due again.
    fn may_complain(&self) -> bool {
        let (now, mut last) = (supervise::now().mono, self.complained.lock());
        let may = last.is_none_or(|last| now.since(last) >= COMPLAIN);
        if may {
            *last = Some(now);
        }
        may
    }

    /// Queries the other nodes if any CDRs are pending.
    pub(super) fn follow(&self, here: &Arc<Calls>, now: Instant) {
        let (records, is_leased) = (&here.effects.records, here.cluster.holds_lease(now));
        // With a lease, a deferred row waits only for one round trip.
        let undecided = records.waiting_len()
            + here.takeover.postponed.len()
            + if is_leased { 0 } else { records.deferred_len() + here.holding_cdrs() };
        metrics::gauge!("tandem_cdr_undecided").set(f64::from(u32::try_from(undecided).unwrap_or(u32::MAX)));
        if records.waiting_len() == 0 || !here.cluster.is_settled() {
            return;
        }
        {
            let mut next = self.next.lock();
            if next.is_some_and(|next| now < next) || self.is_asking.swap(true, Ordering::AcqRel) {
                return;
            }
            *next = Some(now + AGAIN);
        }
        let here = Arc::clone(here);
        supervise::spawn(async move {
            if let Some(Err(error)) = supervise::catch_panic("takeover", decide(&here)).await {
                tracing::error!(%error, "takeover: failed to finalise the CDRs of calls from before this node was restarted or fenced");
            }
            here.takeover.records.is_asking.store(false, Ordering::Release);
        });
    }
}

async fn decide(here: &Arc<Calls>) -> Result<(), crate::Error> {
    let waiting = here.effects.records.waiting(usize::MAX);
    for calls in waiting.chunks(PAGE) {
        // Members do not report the checkpoints of this incarnation, from which they take over if it is fenced later.
        let is_unconfirmed = |call: &CallId| here.replication.releases.is_unconfirmed(here, *call);
        let unconfirmed: Vec<_> = calls.iter().copied().filter(is_unconfirmed).collect();
        let Some((mut taken, mut undecided)) = ask_all(here, calls).await else { return Ok(()) };
        undecided.extend(unconfirmed);
        ignore_earlier_owners(here, calls, &mut taken, &mut undecided).await;
        let replicated = here.cluster.replicated();
        if !here.effects.records.knows_its_past(others(here, &replicated).map(|member| member.id)) {
            return Ok(());
        }
        here.takeover.overdue.leave(calls);
        undecided.extend(calls.iter().filter(|call| here.takeover.postponed.has(**call)));
        // This node may have taken over calls from its own previous incarnation.
        taken.extend(calls.iter().filter(|call| here.takeover.has_again(here, **call)));
        for call in decided(calls, &taken, &undecided) {
            here.effects.records.resolve(call, taken.contains(&call))?;
        }
    }
    Ok(())
}

/// Removes from `taken` the calls that other nodes took over only before this node did. Two nodes that have both taken
/// over a call and lost it would otherwise each leave the CDR to the other; the later one knows more of the call.
async fn ignore_earlier_owners(
    here: &Arc<Calls>,
    calls: &[CallId],
    taken: &mut FxHashSet<CallId>,
    undecided: &mut FxHashSet<CallId>,
) {
    let takeovers = |call: &CallId| Some((*call, here.effects.records.waiting_takeovers(*call).filter(|it| *it > 0)?));
    let contested: Vec<_> = calls.iter().filter(|call| taken.contains(call)).filter_map(takeovers).collect();
    if contested.is_empty() {
        return;
    }
    for ((call, _), status) in contested.iter().zip(reclaim::locate(here, &contested).await) {
        if matches!(status, TakeoverStatus::Unclaimed | TakeoverStatus::Undecided) {
            taken.remove(call);
        }
        if status == TakeoverStatus::Undecided {
            undecided.insert(*call);
        }
    }
}

/// The calls for which it is known which node finalises the CDR. A node that has taken a call over does so, even if
/// another still stores a checkpoint.
fn decided(calls: &[CallId], taken: &FxHashSet<CallId>, undecided: &FxHashSet<CallId>) -> Vec<CallId> {
    let is_decided = |call: &CallId| taken.contains(call) || !undecided.contains(call);
    calls.iter().copied().filter(is_decided).collect()
}

impl Cluster for Calls {
    fn me(&self) -> NodeId {
        self.cluster.me()
    }

    fn incarnation(&self) -> u64 {
        self.cluster.incarnation()
    }

    fn replicated(&self) -> Arc<placement::Cluster> {
        self.cluster.replicated()
    }

    fn is_settled(&self) -> bool {
        self.cluster.is_settled()
    }

    fn peers(&self) -> Vec<Peer> {
        let all = self.cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        let up = all.into_iter().filter(|peer| peer.is_up() && peer.linked);
        up.map(|peer| Peer { id: peer.id, protocol: peer.protocol }).collect()
    }

    fn encoding(&self, node: NodeId) -> proto::Encoding {
        self.cluster.encoding(node)
    }

    fn ask(&self, node: NodeId, question: Bytes, timeout: Duration) -> Answer<'_> {
        Box::pin(self.cluster.ask_encoded(node, Kind::Records, question, timeout))
    }

    fn takeover_claims(&self, calls: &[CallId]) -> TakeoverClaims {
        self.takeover.overdue.leave(calls);
        let Known { taken, mut undecided, .. } = self.takeover.known(self, NodeIncarnation::of(&self.cluster), calls);
        undecided.extend(calls.iter().copied().filter(|call| self.effects.records.has_just_passed_on(*call)));
        TakeoverClaims { taken, undecided }
    }
}

/// The nodes that may have taken over this node's calls. Empty on a standalone node.
pub(super) fn others<'r>(
    here: &Calls,
    replicated: &'r placement::Cluster,
) -> impl Iterator<Item = &'r Member> + use<'r> {
    let (me, has_others) = (here.cluster.me(), here.cluster.mesh().is_some());
    replicated.members().values().filter(move |member| has_others && member.id != me && !member.witness)
}

/// Asks all other nodes about these calls, and returns those that some node has taken over and those that one may still
/// take over. Returns `None` if any node fails to reply.
pub(super) async fn ask_all(here: &Arc<Calls>, calls: &[CallId]) -> Option<(FxHashSet<CallId>, FxHashSet<CallId>)> {
    let (mut taken, mut undecided) = ask_each(here, calls).await?;
    // A call may have moved from a node that was asked later to one that was asked before.
    let unknown: Vec<_> =
        calls.iter().copied().filter(|call| !taken.contains(call) && !undecided.contains(call)).collect();
    if !unknown.is_empty() {
        let again = ask_each(here, &unknown).await?;
        taken.extend(again.0);
        undecided.extend(again.1);
    }
    Some((taken, undecided))
}

async fn ask_each(here: &Arc<Calls>, calls: &[CallId]) -> Option<(FxHashSet<CallId>, FxHashSet<CallId>)> {
    let mut answers = (FxHashSet::default(), FxHashSet::default());
    let replicated = here.cluster.replicated();
    for member in others(here, &replicated) {
        let message = Message::Ask { incarnation: NodeIncarnation::of(&here.cluster), calls: calls.to_vec() };
        let Some(known) = here.cluster.ask(member.id, Kind::Checkpoint, message, TIMEOUT).await else {
            if here.takeover.records.may_complain() {
                tracing::warn!(
                    node = %member.name, calls = calls.len(),
                    "takeover: CDRs from before a restart or fencing are delayed until the named node reports whether it took over their calls; if that node is permanently lost, run `tandem cluster remove`"
                );
            }
            return None;
        };
        let known = Known::decode(&known)?;
        answers.0.extend(known.taken);
        answers.1.extend(known.undecided);
    }
    Some(answers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claimed_call_is_decided_though_another_node_keeps_its_state() {
        let id = |call| CallId { shard: 1, epoch: 1, call };
        let set = |calls: &[u64]| calls.iter().copied().map(id).collect::<FxHashSet<_>>();
        let decided = decided(&[1, 2, 3, 4].map(id), &set(&[1, 2]), &set(&[2, 3]));
        assert_eq!(decided, [1, 2, 4].map(id));
    }
}
