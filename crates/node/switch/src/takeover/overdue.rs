//! Ends the unanswered calls of a failed node whose checkpoints are too old to ring the callee again.
//!
//! Such a call usually has no CDR row anywhere. But it may have been answered after its checkpoint, and a takeover would
//! then replace a chargeable CDR. So it is taken over, only to be rejected and recorded, once no member has the call or
//! a row of it. A node that has either asks about the call, and is then left to write the CDR.

use super::TIMEOUT;
use super::records::others;
use crate::calls::Calls;
use crate::cluster::Wire as _;
use crate::replication::store::Entry;
use crate::replication::wire::{Known, Message, NodeIncarnation};
use ::call::CallId;
use mesh::Kind;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The first protocol whose nodes report their pending rows in [`Known::owes`].
const PROTOCOL: u32 = 14;
/// The most calls that wait: as many as a node carries.
const MAX_CALLS: usize = 200_000;
/// The most calls listed in one query to another node.
const PAGE: usize = 1_024;
/// How often all members must report nothing. A call may move between them during one round, and the holder of a
/// removed node's rows may learn of the removal up to a lease later.
const ROUNDS: usize = 3;
/// The pause before each round.
const PAUSE: Duration = Duration::from_secs(1);

/// The calls that wait for the members' replies, each with its failed node and its checkpoint.
#[derive(Default)]
pub(super) struct Overdue {
    calls: Mutex<BTreeMap<CallId, (NodeIncarnation, Entry)>>,
    is_asking: AtomicBool,
}

impl Overdue {
    pub(super) fn insert(&self, call: CallId, incarnation: NodeIncarnation, entry: &Entry) {
        let mut calls = self.calls.lock();
        if calls.len() < MAX_CALLS {
            calls.insert(call, (incarnation, entry.clone()));
        } else {
            metrics::counter!("tandem_queue_full_total", "queue" => "checkpoints_kept").increment(1);
        }
    }

    /// Leaves calls to the node that asks about them. It may finalise their CDRs as soon as it has the reply.
    pub(super) fn leave(&self, asked: &[CallId]) {
        let mut calls = self.calls.lock();
        asked.iter().for_each(|call| drop(calls.remove(call)));
    }

    /// Discards all calls after this node was fenced, because a node that asks may not have waited for its reply.
    pub(super) fn clear(&self) {
        self.calls.lock().clear();
    }

    /// Starts querying the members if any calls wait.
    pub(super) fn follow(&self, here: &Arc<Calls>) {
        let calls: Vec<CallId> = self.calls.lock().keys().copied().take(PAGE).collect();
        if calls.is_empty() || self.is_asking.swap(true, Ordering::AcqRel) {
            return;
        }
        let here = Arc::clone(here);
        supervise::spawn(async move {
            let overdue = &here.takeover.overdue;
            supervise::catch_panic("takeover", overdue.end_unknown(&here, calls)).await;
            overdue.is_asking.store(false, Ordering::Release);
        });
    }

    /// Ends those of `calls` that no member knows. Returns `None` if a member cannot tell yet.
    async fn end_unknown(&self, here: &Arc<Calls>, mut calls: Vec<CallId>) -> Option<()> {
        for _ in 0..ROUNDS {
            tokio::time::sleep(PAUSE).await;
            let (incarnation, replicated) = (NodeIncarnation::of(&here.cluster), here.cluster.replicated());
            let question = Message::Ask { incarnation, calls: calls.clone() };
            for member in others(here, &replicated) {
                if member.protocol < PROTOCOL {
                    self.leave(&calls);
                    return None;
                }
                let reply = here.cluster.ask(member.id, Kind::Checkpoint, question.clone(), TIMEOUT).await?;
                self.retain_unknown(&mut calls, &Known::decode(&reply)?)?;
            }
            let own = here.takeover.reply_to_ask(here, incarnation, &calls);
            self.retain_unknown(&mut calls, &own)?;
        }
        // Under the lock, so that a query finds each call either waiting or taken over.
        let mut waiting = self.calls.lock();
        for call in calls.into_iter().filter(|call| here.has_supervisor(*call)) {
            if let Some((incarnation, entry)) = waiting.remove(&call) {
                here.takeover.claims.end_overdue(here, incarnation, &entry);
            }
        }
        Some(())
    }

    fn retain_unknown(&self, calls: &mut Vec<CallId>, known: &Known) -> Option<()> {
        self.leave(&known.taken);
        calls.retain(|call| !known.undecided.contains(call));
        (!known.owes).then_some(())
    }
}

/// Whether this node has a CDR row of one of `calls` that is not final, or cannot rule that out.
pub(super) fn may_have_rows(here: &Calls, calls: &[CallId]) -> bool {
    let (records, replicated) = (&here.effects.records, here.cluster.replicated());
    !here.cluster.holds_lease(supervise::now().mono)
        || !records.knows_its_past(others(here, &replicated).map(|member| member.id))
        || calls.iter().any(|call| records.is_deferred(*call) || records.waiting_takeovers(*call).is_some())
}
