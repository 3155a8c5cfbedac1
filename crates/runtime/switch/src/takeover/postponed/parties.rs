//! Finds the parties of postponed calls, asks them whether they still have their calls, and holds their requests.

use super::former_node::FENCED_MEMBERSHIP_POLL_INTERVAL;
use super::{PostponedCall, PostponedTable};
use crate::calls::message::CallMessage;
use crate::random;
use crate::replication::wire::NodeIncarnation;
use crate::takeover::Takeover;
use crate::takeover::queue::TakeoverOrigin;
use ::call::{CallId, PartyToReachOnTakeover, ReachedParty};
use bytes::Bytes;
use ownership::postponement::TAKEOVER_PARTY_SEARCH_TIMEOUT;
use ownership::{Input, Lease, State};
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use sip::{Flow, Message, MessageBuilder, Method, Name, status};
use std::sync::Arc;
use std::time::Duration;

/// The interval between the first probes for two parties or calls.
const PARTY_PROBE_STAGGER: Duration = Duration::from_micros(250);
/// How long a party's request waits for the other party. It is then rejected with 500, which unlike a timeout leaves
/// its call up (RFC 5057 §5.1).
const HELD_REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// The Retry-After of that response, in seconds.
const HELD_REQUEST_RETRY_AFTER_SECONDS: u32 = 5;
/// The most requests that are held for one call. Further ones are dropped, and retransmitted.
const MAX_HELD_REQUESTS_PER_CALL: usize = 4;

/// The searches for the parties of one former node.
#[derive(Default)]
pub(super) struct PartySearches {
    /// The calls of each missing party, by its flow on that node. A PBX has many on one flow.
    calls: FxHashMap<Flow, Vec<CallId>>,
}

/// A party that has not responded to this node.
pub(super) struct MissingParty {
    flow: Flow,
    call_id: Box<str>,
}

impl MissingParty {
    pub(super) fn from_party(party: &PartyToReachOnTakeover) -> Self {
        Self { flow: party.flow, call_id: party.dialog.call_id().into() }
    }
}

/// A request that a party has sent to this node while its call is postponed.
pub(super) struct HeldRequest {
    request: Message,
    flow: Flow,
    since: Instant,
}

impl HeldRequest {
    pub(super) fn into_message(self) -> CallMessage {
        CallMessage::Sip { bytes: self.request.bytes().clone(), flow: self.flow }
    }
}

impl PostponedCall {
    /// Notes that the missing parties for which `is_party` holds are reachable over `flow`.
    fn mark_parties_reachable(&mut self, flow: Flow, is_party: impl Fn(&MissingParty) -> bool) {
        let found = self.missing.extract_if(.., |party| is_party(party));
        self.reached.extend(found.map(|party| ReachedParty { former: party.flow, current: flow }));
    }
}

impl Takeover {
    /// Handles an in-dialog request for a call that may be postponed. Returns `false` if it is left to another node.
    ///
    /// A BYE ends the call on any node. Another request only shows that its sender reaches this one.
    pub(crate) fn handle_request_for_postponed_call(self: &Arc<Self>, id: CallId, bytes: &[u8], flow: Flow) -> bool {
        let mut table = self.postponed.0.lock();
        let Some(call) = table.calls.get_mut(&id) else { return false };
        let Ok(request) = Message::parse(Bytes::copy_from_slice(bytes)) else { return false };
        let is_bye = request.method() == Method::Bye;
        let is_handled = if is_bye {
            call.state().next(Input::PartyHungUp, self.lease()).is_some()
        } else {
            let is_open = !call.state().is_postponed_setup() && call.state() != State::PartiesGone;
            is_open && !self.cluster.is_up(call.origin.former.node)
        };
        if !is_handled {
            return false;
        }
        call.mark_parties_reachable(flow, |party| *party.call_id == *request.call_id());
        let is_held = call.requests.iter().any(|held| **held.request.bytes() == *bytes);
        if !is_held && (is_bye || call.requests.len() < MAX_HELD_REQUESTS_PER_CALL) {
            call.requests.push(HeldRequest { request, flow, since: supervise::now().mono });
        }
        if is_bye {
            return self.apply_input_under_lock(&mut table, id, Input::PartyHungUp);
        }
        self.advance_if_all_parties_found(&mut table, id);
        true
    }

    /// Rejects the requests that have waited for too long.
    pub(super) fn reject_overdue_requests(&self, call: &mut PostponedCall, now: Instant) {
        let is_overdue = |held: &mut HeldRequest| now.since(held.since) >= HELD_REQUEST_TIMEOUT;
        for HeldRequest { request, flow, .. } in call.requests.extract_if(.., is_overdue) {
            if request.method() != Method::Ack {
                let request = request.from_source(flow.remote);
                let response = MessageBuilder::response(
                    &request,
                    status::SERVER_INTERNAL_ERROR,
                    None,
                    &format!("s{:x}", random::seed()),
                );
                let response = response.header(Name::RetryAfter, HELD_REQUEST_RETRY_AFTER_SECONDS).finish();
                self.effects.sip_sender.send_response(response, &request, &flow);
            }
        }
    }

    /// A linked call waits for its whole conversation instead.
    pub(super) fn advance_if_all_parties_found(self: &Arc<Self>, table: &mut PostponedTable, id: CallId) {
        if table.calls.get(&id).is_some_and(|call| call.missing.is_empty() && call.links.is_empty()) {
            self.apply_input_under_lock(table, id, Input::PartiesFound);
        }
    }

    /// Adds a call to the search for its party, and starts that search if it is the first.
    pub(super) fn search_for_party(
        self: &Arc<Self>,
        searches: &mut PartySearches,
        former: NodeIncarnation,
        party: PartyToReachOnTakeover,
        id: CallId,
    ) {
        let delay = PARTY_PROBE_STAGGER * u32::try_from(searches.calls.len()).unwrap_or(u32::MAX);
        let calls = searches.calls.entry(party.flow).or_default();
        if calls.is_empty() {
            supervise::spawn(Arc::clone(self).run_party_search(former, party, delay));
        }
        calls.push(id);
    }

    /// Searches for a party after `delay`, and goes on with the calls that wait only for it.
    async fn run_party_search(
        self: Arc<Self>,
        former: NodeIncarnation,
        party: PartyToReachOnTakeover,
        delay: Duration,
    ) {
        let began = supervise::now().mono;
        let is_wanted = || {
            supervise::now().mono.since(began) < TAKEOVER_PARTY_SEARCH_TIMEOUT
                && self.postponed.0.lock().searches.contains_key(&former)
        };
        let is_waiting = || {
            let table = self.postponed.0.lock();
            let calls = table.searches.get(&former).and_then(|searches| searches.calls.get(&party.flow));
            calls.into_iter().flatten().any(|id| table.calls.contains_key(id))
        };
        tokio::time::sleep(delay).await;
        // A node that has returned is asked instead.
        while is_wanted() && !self.is_node_fenced(former.node) {
            tokio::time::sleep(FENCED_MEMBERSHIP_POLL_INTERVAL).await;
        }
        if !is_wanted() {
            return;
        }
        let Some(flow) = self.search_for_flow(Some(former.node), &party, is_wanted, is_waiting).await else { return };
        let calls = self.postponed.0.lock().searches.get_mut(&former).and_then(|it| it.calls.remove(&party.flow));
        let found = tokio::time::Instant::now();
        for (index, id) in (0_u32..).zip(calls.unwrap_or_default()) {
            let mut is_asked = false;
            {
                let mut table = self.postponed.0.lock();
                if let Some(call) = table.calls.get_mut(&id) {
                    call.mark_parties_reachable(flow, |missing| missing.flow == party.flow);
                    is_asked = call.facts.needs_asking(supervise::now().mono);
                    self.advance_if_all_parties_found(&mut table, id);
                }
            }
            // The pacer spreads the re-INVITEs, but not the requests before them.
            if is_asked {
                tokio::time::sleep_until(found + PARTY_PROBE_STAGGER * index).await;
            }
        }
    }

    /// Executes [`ownership::Action::AskParties`].
    pub(super) fn ask_parties_if_still_in_call(self: &Arc<Self>, id: CallId, call: &PostponedCall) {
        // A party that sends a request has the call.
        let needs_asking = call.requests.is_empty() && call.facts.needs_asking(supervise::now().mono);
        let question = needs_asking.then(|| (call.origin.clone(), call.reached.clone()));
        let takeover = Arc::clone(self);
        supervise::spawn(async move {
            let mut have_left = false;
            if let Some((origin, reached)) = question {
                let ask = takeover.is_checkpoint_outdated(&origin, &reached);
                have_left = supervise::catch_panic("takeover", ask).await == Some(true);
            }
            if have_left {
                tracing::info!(call = %id, "takeover: a call has ended or gone on at a fenced node; its CDR waits for that node");
                takeover.apply_input_to_postponed_call(id, Input::PartiesLeft);
            } else {
                takeover.apply_input_to_postponed_call(id, Input::PartiesPresent);
                let is_down = takeover.postponed.0.lock().calls.get(&id).map(|call| call.origin.former.node);
                let is_down = is_down.is_some_and(|node| takeover.is_node_down(node));
                takeover.apply_input_to_postponed_call(id, if is_down { Input::FormerGone } else { Input::Leased });
            }
        });
    }

    /// Whether the parties have left a call, or its former node has gone on with its setup.
    async fn is_checkpoint_outdated(&self, origin: &TakeoverOrigin, reached: &[ReachedParty]) -> bool {
        let mut call = self.restore_postponed(origin);
        if call.is_answered() {
            return self.lease() == Lease::Held && self.have_parties_left(&mut call, reached).await;
        }
        let is_running = self.silent_nodes.is_node_running(origin.former.node) == Some(true);
        // Its node may still dial or refuse it, or may have served it to its end while another node waited. A caller
        // without a dialog cannot be asked about either.
        let is_unknown = (call.was_waiting_to_dial() || origin.was_postponed_elsewhere) && !call.caller_has_dialog();
        is_running || is_unknown || self.has_setup_progressed(&call, reached).await
    }
}
