//! The calls whose takeover waits until this node reaches all their parties, or their node is known to be gone.
//!
//! A fenced node may only be partitioned, and still relay the call. Moving one leg would then silence it. A postponed
//! call is only a checkpoint that holds channels and ports: it changes nothing in its dialogs and has no CDR row here.
//! So if its node returns with the call, dropping the checkpoint lets that node resume it and bill its true duration.

mod former_node;
mod parties;

use super::queue::{RestoredCall, TakeoverOrigin};
use super::{Takeover, count_takeover};
use crate::calls::message::CallMessage;
use crate::calls::slot::CallSlot;
use crate::replication::wire::NodeIncarnation;
use ::call::record::CDR_REASON_ENDED_ELSEWHERE;
use ::call::{Call, CallId, LiveCallSummary, PartyToReachOnTakeover, ReachedParty};
use ownership::conversation::{ConversationWait, LinkedPostponedCall};
use ownership::postponement::{Postponement, TAKEOVER_PARTY_SEARCH_TIMEOUT};
use ownership::{Action, Input, State};
use parking_lot::Mutex;
use parties::{HeldRequest, MissingParty, PartySearches};
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most postponed calls: as many as a node carries.
const MAX_POSTPONED_TAKEOVERS: usize = 200_000;

struct PostponedCall {
    origin: TakeoverOrigin,
    /// It has the call's state.
    slot: Arc<CallSlot>,
    facts: Postponement,
    /// When it was last replicated.
    replicated: Instant,
    /// The other calls of its conversation.
    links: Vec<CallId>,
    conversation: ConversationWait,
    /// The number of its own parties.
    parties: u32,
    missing: Vec<MissingParty>,
    reached: Vec<ReachedParty>,
    /// The requests that its parties have sent to this node.
    requests: Vec<HeldRequest>,
}

impl PostponedCall {
    fn state(&self) -> State {
        self.slot.ownership()
    }

    fn describe_links(&self, call: CallId) -> Option<LinkedPostponedCall> {
        if self.links.is_empty() {
            return None;
        }
        let missing = u32::try_from(self.missing.len()).unwrap_or(u32::MAX);
        let reachable = if self.state() == State::PartiesGone { 0 } else { self.parties.saturating_sub(missing) };
        Some(LinkedPostponedCall { call, links: self.links.clone(), reachable, missing })
    }
}

#[derive(Default)]
struct PostponedTable {
    calls: BTreeMap<CallId, PostponedCall>,
    /// The former nodes that a task watches, and the searches for their parties.
    searches: BTreeMap<NodeIncarnation, PartySearches>,
}

/// The postponed takeovers. A call is queued for takeover under this lock, so look for it here first.
#[derive(Default)]
pub(super) struct PostponedTakeovers(Mutex<PostponedTable>);

impl PostponedTakeovers {
    pub(super) fn has_call(&self, id: CallId) -> bool {
        self.0.lock().calls.contains_key(&id)
    }

    pub(super) fn find_ownership_state(&self, id: CallId) -> Option<State> {
        self.0.lock().calls.get(&id).map(PostponedCall::state)
    }

    pub(super) fn has_party_searches_for_node(&self, node: NodeId) -> bool {
        self.0.lock().searches.keys().any(|former| former.node == node)
    }

    pub(super) fn count_channels(&self, trunk: &str) -> usize {
        self.0.lock().calls.values().map(|call| call.slot.count_channels_of(trunk)).sum()
    }

    /// A call's part in its conversation, if it is postponed and linked to others.
    pub(super) fn describe_links(&self, id: CallId) -> Option<LinkedPostponedCall> {
        self.0.lock().calls.get(&id)?.describe_links(id)
    }

    fn list_calls_of(&self, former: NodeIncarnation) -> Vec<CallId> {
        let table = self.0.lock();
        table.calls.iter().filter(|(_, call)| call.origin.former == former).map(|(id, _)| *id).collect()
    }
}

impl Takeover {
    pub(crate) fn postponed_count(&self) -> usize {
        self.postponed.0.lock().calls.len()
    }

    /// The postponed calls that may still be up.
    pub(crate) fn list_undecided_calls(&self) -> Vec<CallId> {
        let table = self.postponed.0.lock();
        table.calls.iter().filter(|(_, call)| call.state() != State::PartiesGone).map(|(id, _)| *id).collect()
    }

    /// The last known state of a postponed call.
    pub(crate) fn summarise_postponed(&self, id: CallId) -> Option<LiveCallSummary> {
        let origin = self.postponed.0.lock().calls.get(&id)?.origin.clone();
        Some(LiveCallSummary { state: "undecided", ..self.restore_postponed(&origin).summary(supervise::now()) })
    }

    /// Drops all postponed calls after this node was fenced.
    pub(crate) fn forget_postponed(self: &Arc<Self>) {
        let mut table = self.postponed.0.lock();
        for id in Vec::from_iter(table.calls.keys().copied()) {
            self.apply_input_under_lock(&mut table, id, Input::Fenced);
        }
    }

    /// Applies an input to a call if it is postponed. Returns whether the input had an effect.
    pub(crate) fn apply_input_to_postponed_call(self: &Arc<Self>, id: CallId, input: Input) -> bool {
        self.apply_input_under_lock(&mut self.postponed.0.lock(), id, input)
    }

    /// Postpones a call that a party has not followed. Its former `slot` is about to be dropped.
    pub(crate) fn postpone_given_back_call(self: &Arc<Self>, origin: TakeoverOrigin, slot: &CallSlot) {
        let call = self.restore_postponed(&origin);
        let new_slot = self.create_slot(&call, State::GivenBack);
        // The standby ignores a checkpoint with a lower number than the one that it has.
        let tracker = slot.with_replica_tracker(std::mem::take);
        new_slot.with_replica_tracker(|replica| *replica = tracker);
        new_slot.with_replica_tracker(|replica| replica.note_takeover_failed());
        count_takeover("yielded");
        self.insert_postponed(origin, &call, new_slot, Vec::new());
    }

    /// Postpones an offered call in this `state`, until the `awaited` parties have responded.
    pub(super) fn postpone_takeover(
        self: &Arc<Self>,
        origin: TakeoverOrigin,
        call: Box<Call>,
        state: State,
        awaited: Vec<PartyToReachOnTakeover>,
    ) {
        if self.postponed_count() < MAX_POSTPONED_TAKEOVERS {
            let slot = self.create_slot(&call, state);
            return self.insert_postponed(origin, &call, slot, awaited);
        }
        metrics::counter!("tandem_queue_full_total", "queue" => "checkpoints_kept").increment(1);
        if state != State::SetupOutdated {
            let slot = self.create_slot(&call, State::Tentative);
            self.enqueue_takeover(
                origin,
                RestoredCall { call, slot, messages: Vec::new(), since: supervise::now().mono },
            );
        }
    }

    fn insert_postponed(
        self: &Arc<Self>,
        mut origin: TakeoverOrigin,
        call: &Call,
        slot: Arc<CallSlot>,
        mut awaited: Vec<PartyToReachOnTakeover>,
    ) {
        let id = call.id();
        let now = supervise::now().mono;
        let former = origin.former;
        let mut table = self.postponed.0.lock();
        if table.calls.contains_key(&id) {
            return;
        }
        if slot.ownership() == State::SetupOutdated {
            awaited.clear();
        } else {
            self.force_acquire_channels(&slot, call);
            self.effects.media.extend_port_reservation(id, TAKEOVER_PARTY_SEARCH_TIMEOUT);
        }
        origin.entry = origin.entry.with_awaited_former_node(Some(former));
        self.calls.replicate_entry(id, &slot, &origin.entry, origin.entry.alive);
        let links = call.linked_calls();
        let facts = Postponement {
            since: now,
            alive: origin.entry.alive,
            answered: call.answered_at(),
            limit: call.duration_deadline(),
            has_tied_party: awaited.iter().any(|party| party.is_tied),
            is_linked: !links.is_empty(),
            lacks_dialog: !call.caller_has_dialog(),
        };
        let has_peer = !call.party_flows_before_and_after_takeover(&self.contexts.locals).is_empty();
        let postponed = PostponedCall {
            origin,
            slot,
            facts,
            replicated: now,
            links,
            conversation: ConversationWait::new(now, has_peer),
            parties: call.party_count(),
            missing: awaited.iter().map(MissingParty::from_party).collect(),
            reached: Vec::new(),
            requests: Vec::new(),
        };
        table.calls.insert(id, postponed);
        let searches = table.searches.entry(former).or_insert_with(|| {
            self.start_watching_former_node(former);
            PartySearches::default()
        });
        for party in awaited {
            self.search_for_party(searches, former, party, id);
        }
        self.advance_if_all_parties_found(&mut table, id);
    }

    /// Applies an input after any timeout that has expired, and executes the action. Returns whether the input had an
    /// effect.
    fn apply_input_under_lock(self: &Arc<Self>, table: &mut PostponedTable, id: CallId, input: Input) -> bool {
        let Some(call) = table.calls.get(&id) else { return false };
        if call.slot.is_of_former_incarnation(self.cluster.incarnation()) {
            self.execute_transition(table, id, Input::Fenced);
        } else if let Some(timeout) = call.facts.expired_timeout(supervise::now().mono) {
            self.execute_transition(table, id, timeout);
        }
        self.execute_transition(table, id, input)
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "the other actions belong to states that are not postponed")]
    fn execute_transition(self: &Arc<Self>, table: &mut PostponedTable, id: CallId, input: Input) -> bool {
        let Some(call) = table.calls.get(&id) else { return false };
        let Some(transition) = call.state().next(input, self.lease()) else { return false };
        call.slot.set_ownership(transition.state);
        match transition.action {
            Some(Action::AskParties) => self.ask_parties_if_still_in_call(id, call),
            Some(Action::StandDown) => {
                self.effects.media.release_port_reservation(id);
                self.effects.release_all_channels(&call.slot);
            }
            Some(Action::EndParties) => {
                self.end_call_without_takeover(*self.restore_postponed(&call.origin), call.facts.alive)
            }
            _ => {}
        }
        if transition.state.is_postponed() {
            return true;
        }
        let Some(call) = table.calls.remove(&id) else { return true };
        if matches!(transition.action, Some(Action::TakeOver | Action::TakeOverAndEnd)) {
            self.take_over_postponed(call, input, transition.action == Some(Action::TakeOverAndEnd));
            return true;
        }
        if transition.action != Some(Action::Forget) {
            self.calls.release_replica(id, &call.slot);
        }
        self.effects.release_all_resources(&call.slot);
        self.effects.media.release_port_reservation(id);
        true
    }

    fn take_over_postponed(self: &Arc<Self>, postponed: PostponedCall, cause: Input, only_to_end: bool) {
        let PostponedCall { mut origin, slot, facts, reached, requests, .. } = postponed;
        let mut call = self.restore_postponed(&origin);
        let may_have_progressed = !call.is_answered() && cause == Input::Leased;
        if facts.has_tied_party || facts.is_linked || may_have_progressed {
            call.mark_takeover_postponed(facts.since);
        }
        call.note_reached_parties(&reached);
        origin.entry.alive = facts.alive;
        let mut messages = Vec::from_iter(requests.into_iter().map(HeldRequest::into_message));
        if only_to_end {
            messages.push(CallMessage::Input(Box::new(::call::Input::Hangup { reason: CDR_REASON_ENDED_ELSEWHERE })));
        }
        self.enqueue_takeover(origin, RestoredCall { call, slot, messages, since: facts.since });
    }

    fn restore_postponed(&self, TakeoverOrigin { entry, .. }: &TakeoverOrigin) -> Box<Call> {
        let now = supervise::now();
        let restored = self.contexts.restore_call(&entry.checkpoint_bytes(), now.mono.since(entry.written), now);
        Box::new(restored.expect("the checkpoint was readable when the call was offered"))
    }
}
