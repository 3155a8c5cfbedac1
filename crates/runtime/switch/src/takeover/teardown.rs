//! Ends the legs of a call that this node does not run: one that it has ceded, or has never started.

use super::Takeover;
use super::members::CALLS_PER_TAKEOVER_QUERY;
use crate::calls::slot::CallStage;
use crate::counters::check_stored;
use ::call::record::CdrOperation;
use ::call::{Call, CallId, Effect};
use bytes::Bytes;
use ownership::{Action, Lease, State};
use parking_lot::Mutex;
use primitives::clock::Instant;
use sip::{Flow, Message, Method};
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most calls for which this node stores BYEs after finding that other nodes took them over. It equals the most
/// calls that a node carries.
const MAX_CEDED_CALLS: usize = 200_000;
/// How long this node stores the BYEs of a call that another node took over, in case that node does not reach both
/// parties. No call rings for longer.
const CEDED_CALL_BYE_RETENTION: Duration = Duration::from_secs(300);
/// The intervals for retransmitting a BYE over UDP. Its response goes to the call's new owner, so none is awaited.
const BYE_RETRANSMIT_INTERVALS: [Duration; 3] =
    [Duration::from_millis(500), Duration::from_secs(1), Duration::from_secs(2)];

/// A stored BYE, CANCEL or failure response that would end one leg of a call.
pub(crate) struct StoredTeardown {
    bytes: Bytes,
    to: Flow,
}

impl StoredTeardown {
    /// The message that `effect` sends, if it ends a party's leg.
    pub(crate) fn from_effect(effect: Effect) -> Option<Self> {
        let Effect::Send { bytes, to, outline: summary, .. } = effect else { return None };
        let ends_leg = match summary.code {
            Some(code) => summary.method == Method::Invite && code >= 300,
            None => matches!(summary.method, Method::Bye | Method::Cancel),
        };
        (ends_leg && !to.is_between_calls()).then_some(Self { bytes, to })
    }
}

/// A call in the state [`State::Ceded`].
struct CededCall {
    takeovers: u32,
    teardowns: Vec<StoredTeardown>,
    since: Instant,
}

/// The Call-ID hashes of the legs that this node has connected or closed after a takeover. An entry lasts between
/// [`CEDED_CALL_BYE_RETENTION`] and twice that after the call's last input.
#[derive(Default)]
struct ReachedLegs {
    recent: BTreeMap<CallId, [u64; 2]>,
    older: BTreeMap<CallId, [u64; 2]>,
    rotated: Option<Instant>,
}

impl ReachedLegs {
    fn get(&self, call: CallId) -> Option<[u64; 2]> {
        self.recent.get(&call).or_else(|| self.older.get(&call)).copied()
    }
}

/// Both sides of a teardown: the BYEs that this node may still send, and the legs for which a former node needs none.
#[derive(Default)]
pub(super) struct Teardowns {
    ceded: Mutex<BTreeMap<CallId, CededCall>>,
    reached: Mutex<ReachedLegs>,
}

impl Teardowns {
    pub(super) fn find_reached_legs(&self, call: CallId) -> Option<[u64; 2]> {
        self.reached.lock().get(call)
    }

    pub(super) fn expire_reached_legs(&self, now: Instant) {
        let mut reached = self.reached.lock();
        if reached.rotated.is_none_or(|rotated| now.since(rotated) >= CEDED_CALL_BYE_RETENTION) {
            reached.older = std::mem::take(&mut reached.recent);
            reached.rotated = Some(now);
        }
    }

    fn note_hangup(&self, call: CallId, message: Bytes) {
        let Some(bye) = Message::parse(message).ok().filter(|message| message.method() == Method::Bye) else { return };
        let closed = hash_call_id(bye.call_id());
        let mut reached = self.reached.lock();
        match reached.get(call) {
            None => reached.recent.insert(call, [closed; 2]),
            Some([first, second]) if first == second => reached.recent.insert(call, [first, closed]),
            Some(_) => None,
        };
    }
}

impl Takeover {
    /// Stores the messages that would end a call that this node has ceded.
    pub(crate) fn store_teardowns(&self, call: CallId, takeovers: u32, teardowns: Vec<StoredTeardown>) {
        let mut ceded = self.teardowns.ceded.lock();
        if ceded.len() >= MAX_CEDED_CALLS {
            metrics::counter!("tandem_queue_full_total", "queue" => "farewells").increment(1);
        } else if !teardowns.is_empty() {
            ceded.insert(call, CededCall { takeovers, teardowns, since: supervise::now().mono });
            self.mark_reclaim_due();
        }
    }

    /// Records that both parties of a taken-over call have moved here, so that its former node sends them no BYE.
    pub(crate) fn note_both_legs_moved(&self, call: CallId, call_ids: [&str; 2]) {
        self.teardowns.reached.lock().recent.insert(call, call_ids.map(hash_call_id));
    }

    /// Records the leg of `message` as reached if it is a BYE or the response to one. This covers a party that hangs up
    /// before the takeover has connected both.
    pub(crate) fn note_hangup(&self, call: CallId, message: Bytes) {
        self.teardowns.note_hangup(call, message);
    }

    /// Asks about the ceded calls, and ends the legs that no other node has connected. Returns whether there were any.
    pub(super) async fn end_legs_of_ceded_calls(&self) -> bool {
        let now = supervise::now().mono;
        let calls: Vec<_> = {
            let mut ceded = self.teardowns.ceded.lock();
            ceded.retain(|_, call| now.since(call.since) < CEDED_CALL_BYE_RETENTION);
            ceded.iter().map(|(id, call)| (*id, call.takeovers)).collect()
        };
        for page in calls.chunks(CALLS_PER_TAKEOVER_QUERY) {
            for ((id, _), location) in page.iter().zip(self.locate_dropped_calls(page).await) {
                let transition = location.input().and_then(|input| State::Ceded.next(input, Lease::Held));
                if transition.is_none_or(|transition| transition.action != Some(Action::SendTeardowns)) {
                    continue;
                }
                // A restarted node may have got the call back, and that copy may be about to send the same BYE.
                if self.calls.find_call(*id).is_some_and(|entry| entry.slot().stage() == CallStage::Ended) {
                    continue;
                }
                let Some(call) = self.teardowns.ceded.lock().remove(id) else { continue };
                for teardown in call.teardowns {
                    let message = Message::parse(teardown.bytes.clone());
                    if message.is_ok_and(|message| location.lacks_leg(hash_call_id(message.call_id()))) {
                        self.send_teardown(teardown);
                    }
                }
            }
        }
        !calls.is_empty()
    }

    /// Sends what ends a call to its parties, without taking it over. Its rows become observations, because its former
    /// node knows better how long it lasted.
    pub(super) fn end_call_without_takeover(&self, mut call: Call, alive: Instant) {
        let now = supervise::now();
        call.mark_too_late_to_reroute();
        self.contexts.with_context(|cx| {
            call.take_over(cx, now, now.mono.since(alive));
            call.end_after_losing_ownership(cx, now);
        });
        let mut teardowns = Vec::new();
        while let Some(effect) = call.poll_effect() {
            if let Effect::Record(CdrOperation::End(row) | CdrOperation::Close(row)) = &effect {
                check_stored(self.effects.records.store_provisional_row(row));
            }
            teardowns.extend(StoredTeardown::from_effect(effect));
        }
        self.effects.records.abandon_call(call.id());
        teardowns.into_iter().for_each(|teardown| self.send_teardown(teardown));
    }

    /// Sends a message that ends a leg, unless it is a BYE and the party says that it has left.
    fn send_teardown(&self, StoredTeardown { bytes, to }: StoredTeardown) {
        let effects = Arc::clone(&self.effects);
        supervise::spawn(async move {
            if effects.probes.probe_whether_bye_needless(&bytes, to).await {
                return;
            }
            effects.sip_sender.send_message(bytes.clone(), &to);
            if to.transport.is_reliable() {
                return;
            }
            for pause in BYE_RETRANSMIT_INTERVALS {
                tokio::time::sleep(pause).await;
                effects.sip_sender.send_message(bytes.clone(), &to);
            }
        });
    }
}

/// The hash that identifies a leg between nodes, because a Call-ID may be of any length.
pub(super) fn hash_call_id(call_id: &str) -> u64 {
    SipHasher13::new().hash(call_id.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bye(call_id: &str) -> Bytes {
        Bytes::from(format!(
            "BYE sip:b@192.0.2.2 SIP/2.0\r\nVia: SIP/2.0/UDP 192.0.2.1;branch=z9hG4bK1\r\nFrom: <sip:a@h>;tag=1\r\n\
                 To: <sip:b@h>;tag=2\r\nCall-ID: {call_id}\r\nCSeq: 2 BYE\r\nContent-Length: 0\r\n\r\n"
        ))
    }

    #[test]
    fn party_that_hangs_up_during_a_takeover_counts_as_reached() {
        let teardowns = Teardowns::default();
        let call = CallId::of_bits(1);
        let [caller, callee] = ["caller", "callee"].map(hash_call_id);
        teardowns.note_hangup(call, bye("caller"));
        assert_eq!(teardowns.find_reached_legs(call), Some([caller, caller]));
        teardowns.note_hangup(call, bye("callee"));
        teardowns.note_hangup(call, bye("caller"));
        assert_eq!(teardowns.find_reached_legs(call), Some([caller, callee]));
    }
}
