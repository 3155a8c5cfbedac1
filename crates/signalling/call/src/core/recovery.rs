//! Flow recovery for in-dialog requests.
//!
//! The flow to a party breaks when the node that holds its socket stops or dies, or when its NAT mapping is lost, and
//! nothing reports that. So a request that gets no response is also sent over every other flow that may reach the
//! party: directly from this node, through the call's previous node, and over the party's current registration. The
//! copies share one branch, so the party treats them as retransmissions. The leg keeps the flow that brings the
//! response.

use crate::context::{LocalListeners, NodeContextWithTime};
use crate::core::CommonState;
use crate::core::transactions::{ClientTransaction, FlowRecovery, RequestPurpose};
use crate::effect::{Effect, MediaSide, UnresponsiveRegisteredParty};
use crate::identity::source::TrunkOrUser;
use primitives::clock::Instant;
use routing::AttemptTarget;
use sip::transaction::Timers;
use sip::{Flow, Message, Method, Transport};
use smallvec::{SmallVec, smallvec};
use std::time::Duration;

/// How long a re-INVITE or session refresh waits for a party to reconnect. PBXs commonly retry a failed registration
/// after 60 s, and RFC 5626 §4.5 lets a phone wait as long.
const PARTY_RECONNECT_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a BYE waits for its recipient to reconnect: long enough for two registration retries. The wait delays no
/// other party, and is shorter than the timeout for clearing a call.
const BYE_RECONNECT_TIMEOUT: Duration = Duration::from_secs(140);
/// The shortest and longest interval between resending a request over all alternative flows.
const FLOW_RECOVERY_INTERVAL_BOUNDS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(2)];
/// How long one [`Effect::AwaitReconnect`] watches the registrar. It is repeated while the request is unanswered.
const REGISTRAR_WATCH_TIME: Duration = Duration::from_secs(8);
/// The most flows that one request is sent over.
const MAX_FLOWS_PER_REQUEST: usize = 8;

impl CommonState {
    /// The SIP user or registered trunk on one side, which the registrar can locate. `None` for a gateway.
    pub(crate) fn registered_party(&self, path: usize, side: MediaSide) -> Option<TrunkOrUser> {
        let leg = self.leg_pairs.get(path).map(|path| path.leg(side)).filter(|leg| !leg.flow.is_between_calls())?;
        // The early dialogs of a group or a transfer belong to other parties.
        self.leg_pairs.first().filter(|first| first.leg(side).attempt == leg.attempt)?;
        let is_gateway = matches!(self.resources.egress_target_of_attempt(leg.attempt), Some(AttemptTarget::Trunk(_)));
        self.party_on_side(side)
            .filter(|party| leg.flow.transport.is_web() || (party.registers_with_us() && !is_gateway))
    }

    /// Whether the party on `side` has a known TLS certificate name, so that any node can open a TLS connection to it.
    pub(crate) fn has_certificate_name(&self, side: MediaSide) -> bool {
        self.party_on_side(side).is_some_and(|party| party.has_certificate_name())
    }

    /// The flow over any connection that the TLS party on `side` opens to this node, if its address alone identifies
    /// it. Such a peer rarely has a certificate that this node could verify when connecting to it.
    pub(crate) fn flow_over_any_inbound_tls(&self, side: MediaSide, locals: &LocalListeners) -> Option<Flow> {
        let flow = self.leg(side).map(|leg| leg.flow).filter(|flow| flow.transport == Transport::Tls)?;
        self.party_on_side(side).filter(|party| party.is_identified_by(flow.remote.ip()))?;
        Some(Flow { connection: Flow::ANY_CONNECTION, ..locals.build_replacement_flow(&flow, flow.remote) })
    }

    /// Prepares a new in-dialog request to be resent over alternative flows if it gets no response, unless the leg's
    /// flow is the only one to its party. Extends its timeout if the party may be cut off.
    pub(crate) fn prepare_flow_recovery(
        &self,
        context: &NodeContextWithTime<'_>,
        path: usize,
        client: &mut ClientTransaction,
    ) {
        let side = client.side;
        let now = context.now.mono;
        let timers = &context.settings.timers;
        let Some(leg) = self.leg_pairs.get(path).map(|path| path.leg(side)) else { return };
        let party = self.registered_party(path, side);
        let mut fallbacks: SmallVec<[Flow; 1]> = leg.previous_node_flow.as_deref().copied().into_iter().collect();
        let mut reconnects = party.is_some();
        if leg.flow.edge != 0 && !leg.flow.is_between_calls() {
            let is_certified = self.has_certificate_name(side);
            fallbacks.extend(leg.direct_flow(context.locals, is_certified));
            // A trunk that is authenticated by its address alone is identified by any connection from that address.
            let owns_address =
                |it: TrunkOrUser| !it.may_use_any_address() && !it.is_unverified_at(leg.flow.remote.ip());
            let is_by_address = party.is_none() && !is_certified && self.party_on_side(side).is_some_and(owns_address);
            if is_by_address && leg.flow.transport.is_reliable() {
                fallbacks.push(Flow { connection: Flow::ANY_CONNECTION, ..leg.flow });
                reconnects = true;
            }
        }
        let has_moved = path == 0 && (self.takeover.count > 0 || leg.flow.edge != 0);
        if has_moved && let Some(inbound) = self.flow_over_any_inbound_tls(side, context.locals) {
            fallbacks.push(inbound);
            reconnects = true;
        }
        if party.is_none() && fallbacks.is_empty() {
            return;
        }
        // Only the loss of a node or of a link justifies a longer wait. Otherwise silence means that the party is gone.
        let may_be_cut_off = reconnects && (self.takeover.count > 0 || leg.flow.edge != 0);
        let reconnection = if may_be_cut_off { reconnection_timeout(client.purpose) } else { None };
        let timeout = reconnection.unwrap_or_default().max(timers.give_up());
        client.extend_timeout(timeout.saturating_sub(timers.give_up()));
        // Retry sooner during a takeover, because the party may have no audio until it responds.
        let first = if leg.previous_node_flow.is_some() { timers.t1() } else { FLOW_RECOVERY_INTERVAL_BOUNDS[0] };
        client.recovery = Some(Box::new(FlowRecovery {
            party,
            fallbacks,
            tried: smallvec![client.to],
            began: now,
            until: now + timeout,
            due: now + first,
            searches_until: Instant::ORIGIN,
        }));
    }

    /// Lets the unanswered BYEs outlast a partition, because a carrier that misses its BYE goes on charging.
    pub(crate) fn extend_bye_timeouts(&mut self, timers: &Timers) {
        for bye in self.transactions.clients.iter_mut().filter(|client| client.is_unanswered_bye()) {
            bye.extend_timeout(BYE_RECONNECT_TIMEOUT.saturating_sub(timers.give_up()));
        }
    }

    /// Resends unanswered requests over their alternative flows when due, and keeps watching the registrar for their
    /// parties.
    pub(crate) fn resend_overdue_requests(&mut self, now: Instant) {
        let is_due = |client: &ClientTransaction| client.recovery.as_ref().is_some_and(|recovery| recovery.due <= now);
        let due: SmallVec<[u32; 2]> =
            self.transactions.clients.iter().filter(|client| is_due(client)).map(|client| client.id).collect();
        for mark in due {
            self.send_over_fallback_flows(now, mark);
            self.watch_for_reregistration(now, mark);
        }
    }

    fn send_over_fallback_flows(&mut self, now: Instant, mark: u32) {
        let Some(client) = self.transactions.client_by_id(mark) else { return };
        let is_unanswered = client.is_calling() && client.awaits_final_response();
        let unanswered_request = if is_unanswered { client.sent_request() } else { None };
        let Some(request) = unanswered_request else {
            client.recovery = None;
            return;
        };
        let current = client.to;
        let summary = client.summary;
        let is_invite = client.method == Method::Invite;
        let Some(recovery) = client.recovery.as_deref_mut() else { return };
        let waited = now.since(recovery.began);
        recovery.due = now + (waited / 4).clamp(FLOW_RECOVERY_INTERVAL_BOUNDS[0], FLOW_RECOVERY_INTERVAL_BOUNDS[1]);
        // The transaction retransmits over its current flow, but timer A soon grows too long to notice a reopened NAT.
        let is_covered =
            |flow: &Flow| *flow == current && !(is_invite && waited > 2 * FLOW_RECOVERY_INTERVAL_BOUNDS[1]);
        let is_repeated = |flow: &Flow| match flow.transport.is_reliable() {
            // The connection is reliable, but the hop to its edge node is not, for example just after a partition.
            true => flow.connection == Flow::ANY_CONNECTION || flow.edge != 0,
            false => !is_covered(flow),
        };
        let mut flows: SmallVec<[Flow; 2]> = recovery.tried.iter().copied().filter(is_repeated).collect();
        flows.extend(recovery.take_next_fallback_flow());
        for flow in flows {
            // No send mark, so that a copy that cannot be sent does not fail the transaction.
            self.send_message(summary, request.clone(), flow, 0);
        }
    }

    /// Starts watching the registrar for a new registration by the recipient of the request with ID `mark`. Returns
    /// `false` if the recipient does not register.
    pub(crate) fn watch_for_reregistration(&mut self, now: Instant, mark: u32) -> bool {
        let Some(client) = self.transactions.client_by_id(mark) else { return false };
        let Some((request, recovery)) = client.sent_request().zip(client.recovery.as_deref_mut()) else { return false };
        let party = match &recovery.party {
            Some(TrunkOrUser::User(user)) => AttemptTarget::User(user.clone()),
            Some(TrunkOrUser::Trunk(trunk)) => AttemptTarget::Registered(trunk.clone()),
            None => return false,
        };
        if now < recovery.searches_until || recovery.tried.len() >= MAX_FLOWS_PER_REQUEST {
            return true;
        }
        let Ok(request) = Message::parse(request) else { return false };
        recovery.searches_until = now + REGISTRAR_WATCH_TIME;
        let contact = request.uri().into();
        let tried = recovery.tried.to_vec();
        let waited = now.since(recovery.began);
        self.effects.push_back(Effect::AwaitReconnect(Box::new(UnresponsiveRegisteredParty {
            mark,
            party,
            contact,
            tried,
            waited,
            timeout: REGISTRAR_WATCH_TIME,
        })));
        true
    }

    /// Handles a request that the transport could not send. Returns whether the request may still reach its party over
    /// another flow.
    pub(crate) fn recover_unsent_request(&mut self, now: Instant, mark: u32) -> bool {
        let Some(client) = self.transactions.client_by_id(mark) else { return false };
        let failed = client.to;
        let Some(recovery) = client.recovery.as_deref_mut() else { return false };
        if let Some(flow) = recovery.take_next_fallback_flow() {
            self.resend_over_flow(mark, flow);
            return true;
        }
        // A UDP send error on this node does not suggest that the party will register again.
        let may_return = failed.transport.is_reliable() || failed.edge != 0;
        let awaits_connection = recovery.tried.iter().any(|flow| flow.connection == Flow::ANY_CONNECTION);
        awaits_connection || (may_return && self.watch_for_reregistration(now, mark))
    }

    /// Resends the unanswered request with ID `mark` over `flow`, a new flow on which its recipient has just registered
    /// or sent a request.
    pub(crate) fn on_party_reregistered(&mut self, mark: u32, flow: Flow) {
        let Some(recovery) = self.transactions.client_by_id(mark).and_then(|client| client.recovery.as_deref_mut())
        else {
            return;
        };
        recovery.searches_until = Instant::ORIGIN;
        if recovery.tried.contains(&flow) || recovery.tried.len() >= MAX_FLOWS_PER_REQUEST {
            return;
        }
        recovery.tried.push(flow);
        self.resend_over_flow(mark, flow);
        // Keep sending to this source address, regardless of the party's Contact.
        let Some(side) = self.transactions.client_by_id(mark).map(|client| client.side) else { return };
        let legs = self.leg_pairs.iter_mut().map(|path| path.leg_mut(side));
        legs.filter(|leg| leg.flow == flow).for_each(|leg| leg.is_behind_nat = true);
    }

    /// Redirects pending requests to the new flow after the party on one side has sent a request over it.
    pub(crate) fn on_party_moved(&mut self, side: MediaSide, flow: Flow) {
        let waiting =
            self.transactions.clients.iter().filter(|client| client.side == side && client.recovery.is_some());
        let waiting: SmallVec<[u32; 2]> = waiting.map(|client| client.id).collect();
        waiting.into_iter().for_each(|mark| self.on_party_reregistered(mark, flow));
    }

    /// Ends flow recovery when a request gets its first response, over `heard`. The leg keeps the flow that worked.
    pub(crate) fn end_flow_recovery(&mut self, mark: u32, heard: &Flow) {
        let Some(recovery) = self.transactions.client_by_id(mark).and_then(|client| client.recovery.take()) else {
            return;
        };
        if recovery.tried.len() == 1 {
            return;
        }
        let is_same_connection = |flow: &Flow| flow.connection != 0 && flow.connection == heard.connection;
        // Some user agents respond from another port than they listen on, so only the edge node has to match.
        let candidates = recovery.tried.iter().filter(|flow| flow.edge == heard.edge || is_same_connection(flow));
        match candidates.max_by_key(|flow| (is_same_connection(flow), flow.remote == heard.remote)) {
            Some(flow) if flow.connection == Flow::ANY_CONNECTION => self.switch_flow(mark, *heard),
            Some(flow) => self.switch_flow(mark, *flow),
            None => {}
        }
    }

    fn resend_over_flow(&mut self, mark: u32, flow: Flow) {
        let Some(client) = self.transactions.client_by_id(mark).filter(|client| client.is_calling()) else { return };
        let Some(request) = client.sent_request() else { return };
        let summary = client.summary;
        self.switch_flow(mark, flow);
        self.send_message(summary, request, flow, mark);
    }

    /// Moves a request to another flow, together with its leg and the responses that its party still waits for.
    fn switch_flow(&mut self, mark: u32, flow: Flow) {
        let Some(client) = self.transactions.client_by_id(mark).filter(|client| client.to != flow) else { return };
        let former = std::mem::replace(&mut client.to, flow);
        let side = client.side;
        for leg in self.leg_pairs.iter_mut().map(|path| path.leg_mut(side)).filter(|leg| leg.flow == former) {
            leg.flow = flow;
            leg.previous_node_flow.take_if(|previous| **previous == flow);
        }
        // Ignore the port, which may differ between the party's Via and Contact.
        let host = |key_exchange: &Flow| {
            (key_exchange.transport, key_exchange.remote.ip(), key_exchange.connection, key_exchange.edge)
        };
        let is_lost = |key_exchange: &Flow| host(key_exchange) == host(&former);
        let servers = self.transactions.servers.iter_mut().filter(|server| server.side == side && is_lost(&server.to));
        servers.for_each(|server| server.to = flow);
        let answers = self.transactions.answers.iter_mut().filter(|answer| answer.side == side && is_lost(&answer.to));
        answers.for_each(|answer| answer.to = flow);
        if let Some(caller) = self.caller.as_mut().filter(|caller| side == MediaSide::A && is_lost(&caller.flow)) {
            caller.flow = flow;
        }
    }
}

/// How long a request may wait for its party to reconnect. `None` if it must time out as usual, for example because the
/// other party waits for its result.
fn reconnection_timeout(purpose: RequestPurpose) -> Option<Duration> {
    let is_vital = matches!(purpose, RequestPurpose::AfterTakeover(_) | RequestPurpose::Refresh(_));
    if purpose == RequestPurpose::FireAndForget {
        Some(BYE_RECONNECT_TIMEOUT)
    } else {
        is_vital.then_some(PARTY_RECONNECT_TIMEOUT)
    }
}
