//! Determines which node finalises the CDRs of calls that this node lost by crashing or being fenced. The CDRs stay
//! pending while any node is unreachable.

use crate::calls::Calls;
use crate::cdr::{Answer, Cluster, Peer, Whereabouts};
use crate::replication::wire::{Known, Life, Message};
use ::call::CallId;
use bytes::Bytes;
use clock::Instant;
use mesh::Kind;
use parking_lot::Mutex;
use placement::{Member, NodeId};
use rustc_hash::FxHashSet;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Calls per query.
const PAGE: usize = 1_024;
/// Query timeout.
const PATIENCE: Duration = Duration::from_secs(2);
/// Interval between warnings about pending CDRs.
const COMPLAIN: Duration = Duration::from_secs(60);
/// Retry interval.
const AGAIN: Duration = Duration::from_secs(1);

/// The period before the last lease in which a call's end may not have reached its standby. Detecting a missing node
/// takes a second, and checking a lease takes a fraction of one.
const LAST_MOMENTS: Duration = Duration::from_secs(3);

/// Tracks which CDR rows were closed so shortly before this node lost contact that the other nodes may not know of it.
#[derive(Debug, Default)]
struct Moments {
    life: u64,
    /// Times at which a lease was held, each with the next row number at that time.
    leased: VecDeque<(Instant, u64)>,
}

/// This node's view of its cluster membership.
#[derive(Clone, Copy, Debug)]
struct Sight {
    life: u64,
    leased: bool,
    is_alone: bool,
}

impl Moments {
    /// Call several times per second. Returns the first affected row once this node is isolated or has a new
    /// incarnation.
    fn look(&mut self, now: Instant, sight: Sight, next_row: u64) -> Option<u64> {
        if sight.life != self.life || sight.is_alone {
            self.life = sight.life;
            return self.leased.drain(..).next().map(|(_, row)| row);
        }
        if sight.leased {
            self.leased.push_back((now, next_row));
            while self.leased.get(1).is_some_and(|(at, _)| now.since(*at) >= LAST_MOMENTS) {
                self.leased.pop_front();
            }
        }
        None
    }
}

/// Resolves pending CDRs by querying the other nodes.
#[derive(Default)]
pub(super) struct Records {
    moments: Mutex<Moments>,
    is_reopening: AtomicBool,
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

    /// Reopens CDRs that other nodes may also finalise.
    fn look_back(&self, here: &Arc<Calls>, now: Instant) {
        let (life, leased, is_alone) =
            (here.cluster.incarnation(), here.cluster.holds_lease(now), here.cluster.is_alone());
        let next_row = here.effects.records.next_row();
        let first = self.moments.lock().look(now, Sight { life, leased, is_alone }, next_row);
        let Some(first) = first.filter(|first| *first < next_row) else {
            // In a one-way partition this node still receives from its peers, so nothing else would delay the CSV
            // export until the outcome is known.
            if !self.is_reopening.load(Ordering::Acquire) {
                let at_risk = self.moments.lock().leased.front().map(|(_, row)| *row);
                here.effects.records.withhold(at_risk.filter(|_| !leased));
            }
            return;
        };
        self.is_reopening.store(true, Ordering::Release);
        here.effects.records.withhold(Some(first));
        let here = Arc::clone(here);
        tokio::spawn(async move {
            let reopened = here.effects.records.reopen(first).await;
            here.takeover.records.is_reopening.store(false, Ordering::Release);
            match reopened {
                Ok(0) => {}
                Ok(rows) => {
                    tracing::info!(
                        rows,
                        "takeover: other nodes may not know how these calls ended; their CDRs are deferred"
                    )
                }
                Err(error) => {
                    tracing::error!(%error, "takeover: failed to defer CDRs that another node may also write")
                }
            }
        });
    }

    /// Queries the other nodes if any CDRs are pending.
    pub(super) fn follow(&self, here: &Arc<Calls>, now: Instant) {
        if here.cluster.mesh().is_some() {
            self.look_back(here, now);
        }
        metrics::gauge!("tandem_cdr_undecided")
            .set(f64::from(u32::try_from(here.effects.records.waiting_len()).unwrap_or(u32::MAX)));
        // Without a lease this node may be about to be fenced, and its calls could then be taken over after the decision.
        if here.effects.records.waiting_len() == 0 || !here.cluster.is_settled() || !here.cluster.holds_lease(now) {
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
        tokio::spawn(async move {
            if let Err(error) = decide(&here).await {
                tracing::error!(%error, "takeover: failed to store the CDRs of an earlier incarnation");
            }
            here.takeover.records.is_asking.store(false, Ordering::Release);
        });
    }
}

async fn decide(here: &Arc<Calls>) -> Result<(), crate::Error> {
    let waiting = here.effects.records.waiting(usize::MAX);
    for calls in waiting.chunks(PAGE) {
        let Some((mut taken, undecided)) = ask_all(here, calls).await else { return Ok(()) };
        let replicated = here.cluster.replicated();
        if !here.effects.records.knows_its_past(others(here, &replicated).map(|member| member.id)) {
            return Ok(());
        }
        // This node may have taken over calls from its own previous incarnation.
        taken.extend(calls.iter().filter(|call| here.takeover.has_again(here, **call)));
        for call in decided(calls, &taken, &undecided) {
            here.effects.records.resolve(call, taken.contains(&call))?;
        }
    }
    Ok(())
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

    fn ask(&self, node: NodeId, question: Bytes, patience: Duration) -> Answer<'_> {
        Box::pin(self.cluster.ask(node, Kind::Records, question, patience))
    }

    fn whereabouts(&self, calls: &[CallId]) -> Whereabouts {
        let Known { taken, mut undecided, .. } = self.takeover.known(self, Life::of(&self.cluster), calls);
        undecided.extend(calls.iter().copied().filter(|call| self.effects.records.has_just_passed_on(*call)));
        Whereabouts { taken, undecided }
    }
}

/// The nodes that may have taken over this node's calls. Empty on a standalone node.
fn others<'r>(here: &Calls, replicated: &'r placement::Cluster) -> impl Iterator<Item = &'r Member> + use<'r> {
    let (me, has_others) = (here.cluster.me(), here.cluster.mesh().is_some());
    replicated.members().values().filter(move |member| has_others && member.id != me && !member.witness)
}

/// Queries all other nodes about these calls. Returns `None` if any fails to reply.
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
        let said = Message::Ask { life: Life::of(&here.cluster), calls: calls.to_vec() };
        let Some(known) = here.cluster.ask(member.id, Kind::Checkpoint, said.encode(), PATIENCE).await else {
            if here.takeover.records.may_complain() {
                tracing::warn!(
                    node = %member.name, calls = calls.len(),
                    "takeover: CDRs of an earlier incarnation are waiting for this node to confirm whether it took those calls over; if it is permanently lost, remove it"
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
    fn what_was_closed_shortly_before_the_others_were_lost_is_looked_at_once() {
        let at = |ms: u64| Instant::from_micros(1_000_000 + ms * 1_000);
        let (with, without) =
            (Sight { life: 1, leased: true, is_alone: false }, Sight { life: 1, leased: false, is_alone: false });
        let alone = Sight { is_alone: true, ..without };
        let mut moments = Moments::default();
        let mut look = |ms, sight| moments.look(at(ms), sight, ms);
        for ms in (0..=10_000).step_by(200) {
            assert_eq!(look(ms, with), None);
        }
        assert_eq!(look(11_000, without), None, "a moment without a leader");
        assert_eq!(look(13_000, alone), Some(7_000));
        assert_eq!(look(13_200, alone), None);
        assert_eq!(look(20_000, with), None);
        assert_eq!(look(20_200, Sight { life: 2, ..with }), Some(20_000), "it was fenced before it knew");
    }

    #[test]
    fn a_call_that_somebody_has_taken_is_decided_though_another_node_keeps_its_state() {
        let id = |call| CallId { shard: 1, epoch: 1, call };
        let set = |calls: &[u64]| calls.iter().copied().map(id).collect::<FxHashSet<_>>();
        let decided = decided(&[1, 2, 3, 4].map(id), &set(&[1, 2]), &set(&[2, 3]));
        assert_eq!(decided, [1, 2, 4].map(id));
    }
}
