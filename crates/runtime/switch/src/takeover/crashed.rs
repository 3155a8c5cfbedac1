//! Ends the calls that this node had when it crashed, unless another node continues them. The CDR log closes their
//! rows by itself.

use super::members::CALLS_PER_TAKEOVER_QUERY;
use super::{StoredTeardown, Takeover, count_takeover};
use crate::calls::slot::CallSlot;
use crate::counters::check_stored;
use ::call::{Call, CallId};
use bytes::Bytes;
use ownership::location::Location;
use ownership::{Action, Lease, State};
use std::sync::Arc;
use std::time::Duration;

/// How many calls are ended at a time.
const CRASHED_CALLS_PER_BATCH: usize = 20;
/// The pause before them, which limits the rate to 2,000 calls per second.
const CRASHED_CALL_BATCH_PAUSE: Duration = Duration::from_millis(10);
/// The interval for asking the other nodes about the calls.
const CRASHED_CALL_LOCATE_INTERVAL: Duration = Duration::from_millis(500);

/// A call in the state [`State::Crashed`].
struct CrashedCall {
    id: CallId,
    takeovers: u32,
    teardown: Vec<u8>,
}

impl Takeover {
    /// Starts ending those calls. Call it just before the SIP sockets are read.
    pub(crate) fn end_crashed_calls(self: &Arc<Self>) {
        let records = &self.effects.records;
        let mut calls = Vec::new();
        for teardown in records.take_teardowns() {
            match self.restore_call_for_teardown(&teardown, false) {
                Ok((call, invite)) => {
                    // Its INVITE may still be retransmitted before it is its turn.
                    invite.iter().for_each(|invite| self.invites.insert(invite));
                    let takeovers = records.takeover_count_of_undecided_call(call.id()).unwrap_or(0);
                    calls.push(CrashedCall { id: call.id(), takeovers, teardown });
                }
                Err(error) => {
                    tracing::error!(%error, "call: a call of the previous process is unreadable; its parties get no BYE")
                }
            }
        }
        if calls.is_empty() {
            return;
        }
        tracing::warn!(
            calls = calls.len(),
            "call: ending the calls that were active when the process died, unless they were taken over"
        );
        let takeover = Arc::clone(self);
        supervise::spawn(async move {
            while !calls.is_empty() {
                // After a panic, the remaining teardowns stay on disk for the next start.
                calls =
                    supervise::catch_panic("takeover", takeover.resolve_crashed_calls(calls)).await.unwrap_or_default();
                tokio::time::sleep(CRASHED_CALL_LOCATE_INTERVAL).await;
            }
        });
    }

    /// Returns the calls whose fate is not known yet.
    async fn resolve_crashed_calls(&self, calls: Vec<CrashedCall>) -> Vec<CrashedCall> {
        let mut locations = Vec::new();
        if self.cluster.quota_member_count() == 1 {
            locations.resize(calls.len(), Location::Unclaimed);
        } else if self.lease() == Lease::Held {
            for page in calls.chunks(CALLS_PER_TAKEOVER_QUERY) {
                let page = Vec::from_iter(page.iter().map(|call| (call.id, call.takeovers)));
                locations.extend(self.locate_dropped_calls(&page).await);
            }
        } else {
            return calls;
        }
        let mut undecided = Vec::new();
        for (index, (crashed, location)) in calls.into_iter().zip(locations).enumerate() {
            let Some(transition) = location.input().and_then(|input| State::Crashed.next(input, Lease::Held)) else {
                undecided.push(crashed);
                continue;
            };
            if index % CRASHED_CALLS_PER_BATCH == 0 {
                tokio::time::sleep(CRASHED_CALL_BATCH_PAUSE).await;
            }
            if transition.action == Some(Action::TearDown) && self.calls.find_call(crashed.id).is_none() {
                self.start_teardown(&crashed);
            } else if let Ok((mut call, _)) = self.restore_call_for_teardown(&crashed.teardown, false) {
                let teardowns =
                    std::iter::from_fn(|| call.poll_effect()).filter_map(StoredTeardown::from_effect).collect();
                self.store_teardowns(crashed.id, crashed.takeovers, teardowns);
            }
            check_stored(self.effects.records.delete_teardown(crashed.id));
        }
        undecided
    }

    /// Starts a call that only ends the dialogs. Unlike a stored BYE, it waits for a party that must reconnect.
    fn start_teardown(&self, crashed: &CrashedCall) {
        // The other nodes may have forgotten a takeover, so only the parties can tell whether there was one.
        let may_have_ended = self.cluster.quota_member_count() > 1;
        let Ok((call, invite)) = self.restore_call_for_teardown(&crashed.teardown, may_have_ended) else { return };
        let slot = Arc::new(CallSlot::new(invite.and_then(|invite| self.calls.invite_key(&invite))));
        if !self.calls.start_call(crashed.id, slot, Box::new(call), supervise::now().mono) {
            count_takeover("refused");
        }
    }

    fn restore_call_for_teardown(
        &self,
        teardown: &[u8],
        may_have_ended: bool,
    ) -> Result<(Call, Option<Bytes>), ::call::Error> {
        self.contexts.with_context(|cx| Call::from_teardown_record(teardown, may_have_ended, cx, supervise::now()))
    }
}
