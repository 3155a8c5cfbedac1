//! Dispatches incoming SIP messages: peek, look up and deliver. Messages that belong to a call are not parsed here.
//!
//! Order matters: messages of live calls bypass the rate limiter, so a flood of new requests never costs an established
//! call its BYE. A message whose call is on another node is forwarded there.

mod nat_probes;
mod shedding;

use crate::calls::call_ref::CallDirectoryEntry;
use crate::calls::directory::{InviteKey, InviteLookupResult};
use crate::calls::message::CallMessage;
use crate::calls::{Calls, NewCallError, inter_call};
use crate::clients::ClientTransactions;
use crate::cluster::{ForwardedSipMessage, reachability};
use crate::counters::{self, TrafficDirection};
use crate::forward_invite::InviteForwarder;
use crate::hops;
use crate::random;
use crate::registrations::Registrations;
use crate::subscriptions::Subscriptions;
use crate::transport::rate_limiter::RateLimiter;
use crate::transport::{DeliveryFailureToken, DispatchMode, IncomingMessageHandler};
use ::call::{CallId, Input};
use bytes::Bytes;
use placement::NodeId;
use sip::peek::UnparsedMessagePeek;
use sip::{Flow, Message, MessageBuilder, Method, Name, status};
use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The supported methods, for the response to OPTIONS.
const ALLOWED_METHODS: &str =
    "INVITE, ACK, BYE, CANCEL, OPTIONS, REGISTER, PRACK, UPDATE, INFO, MESSAGE, REFER, NOTIFY, SUBSCRIBE, PUBLISH";
/// The methods supported outside a dialog, for the Allow header of a 405 or 501 response.
const ALLOWED_OUT_OF_DIALOG_METHODS: &str = "INVITE, ACK, CANCEL, OPTIONS, REGISTER, MESSAGE, SUBSCRIBE, PUBLISH";

/// The extensions that a REGISTER may require: Path (RFC 3327), outbound (RFC 5626) and bulk PBX registration (RFC
/// 6140).
const REGISTER_EXTENSIONS: [&str; 3] = ["path", "outbound", "gin"];

/// How a SIP message arrived: its flow, and whether it may be handled on the receiving thread.
#[derive(Clone, Copy)]
struct SipArrival {
    flow: Flow,
    dispatch_mode: DispatchMode,
    /// How long the message waited in the socket's receive queue.
    waited: Duration,
}

/// Routes each incoming SIP message to its call, registration or subscription.
pub(crate) struct SipDispatcher {
    calls: Arc<Calls>,
    registrations: Registrations,
    clients: Arc<ClientTransactions>,
    /// BLF, MWI and presence.
    pub(crate) subscriptions: Arc<Subscriptions>,
    rate_limiter: RateLimiter,
    invite_forwarder: Arc<InviteForwarder>,
}

impl SipDispatcher {
    /// Creates a dispatcher for these components.
    pub(crate) fn new(calls: Arc<Calls>, registrations: Registrations, clients: Arc<ClientTransactions>) -> Arc<Self> {
        let subscriptions = Arc::new(Subscriptions::new(Arc::clone(&calls), Arc::clone(&clients)));
        let invite_forwarder = Arc::clone(&calls.invite_forwarder);
        let dispatcher = Arc::new(Self {
            calls,
            registrations,
            clients,
            subscriptions,
            rate_limiter: RateLimiter::default(),
            invite_forwarder,
        });
        let weak = Arc::downgrade(&dispatcher);
        dispatcher.invite_forwarder.set_dispatcher(move |invite| {
            if let Some(dispatcher) = weak.upgrade() {
                dispatcher.dispatch_forwarded_message(invite);
            }
        });
        dispatcher
    }

    /// Handles a message forwarded by another node, for a call that is expected here or should be created here.
    pub(crate) fn dispatch_forwarded_message(&self, carried: ForwardedSipMessage) {
        let ForwardedSipMessage { bytes, flow, tried } = carried;
        if flow.is_between_calls() {
            return inter_call::deliver_to_call(&self.calls, bytes, &tried);
        }
        let Some(peek) = UnparsedMessagePeek::of(&bytes) else { return counters::count_rejection("not_sip") };
        let arrival = SipArrival { flow, dispatch_mode: DispatchMode::Inline, waited: Duration::ZERO };
        match peek.method {
            Some(method @ (Method::Invite | Method::Message | Method::Cancel))
                if peek.to_tag().is_empty() && peek.replaced_tag().is_empty() =>
            {
                self.dispatch_request(method, &peek, &bytes, arrival, &tried);
            }
            Some(method) => {
                let tag = Some(peek.to_tag()).filter(|tag| !tag.is_empty()).unwrap_or_else(|| peek.replaced_tag());
                self.dispatch_in_dialog_request(method, tag, &bytes, arrival, &tried)
            }
            None => self.dispatch_response(&peek, &bytes, arrival, &tried),
        }
    }

    fn dispatch_response(&self, peek: &UnparsedMessagePeek<'_>, bytes: &[u8], arrival: SipArrival, tried: &[NodeId]) {
        let branch = peek.branch();
        let id = CallId::in_branch(branch);
        if let Some(id) = id
            && let Some(call) = self.find_controlled_call(id)
        {
            return self.deliver_to_call(id, &call, bytes, arrival);
        }
        if id.is_some_and(|id| self.forward_to_other_node(id, bytes, arrival.flow, tried)) {
            return;
        }
        let sender = ClientTransactions::node_in_branch(branch)
            .filter(|node| tried.is_empty() && *node != self.calls.cluster.own_node_id());
        if sender.is_some_and(|node| self.calls.cluster.forward_sip_message(node, bytes, arrival.flow, tried)) {
            return;
        }
        let ours = self.registrations.handle_options_response(branch, peek.code.unwrap_or(0))
            || ClientTransactions::is_own_branch(branch)
                && Message::parse(Bytes::copy_from_slice(bytes))
                    .is_ok_and(|message| self.clients.deliver_response(message));
        if !ours {
            counters::count_rejection("stray_response");
        }
    }

    /// Finds a call that this node controls. A call that has moved to another node is not returned, even if this node
    /// still relays its media.
    fn find_controlled_call(&self, id: CallId) -> Option<CallDirectoryEntry> {
        self.calls.directory.find_call(id).filter(|call| !call.slot().has_moved_to_other_node())
    }

    fn deliver_to_call(
        &self,
        id: CallId,
        call: &CallDirectoryEntry,
        bytes: &[u8],
        SipArrival { flow, dispatch_mode, .. }: SipArrival,
    ) {
        let message = CallMessage::Sip { bytes: Bytes::copy_from_slice(bytes), flow };
        // A dropped message is retransmitted.
        call.deliver_message(&self.calls, id, message, dispatch_mode);
    }

    fn dispatch_request(
        &self,
        method: Method,
        peek: &UnparsedMessagePeek<'_>,
        bytes: &[u8],
        arrival: SipArrival,
        tried: &[NodeId],
    ) {
        let directory = &self.calls.directory;
        let flow = arrival.flow;
        // A new call needs all of the values, so they are found in one pass.
        let peek = &if matches!(method, Method::Invite | Method::Message) { peek.whole() } else { *peek };
        let tag = peek.to_tag();
        if method == Method::Subscribe && Subscriptions::is_subscription_tag(tag) {
            return self.handle_out_of_dialog_if_admitted(method, bytes, flow);
        }
        if method == Method::Ack && tag.starts_with(shedding::OVERLOAD_TO_TAG_PREFIX.as_bytes()) {
            return;
        }
        if !tag.is_empty() {
            return self.dispatch_in_dialog_request(method, tag, bytes, arrival, &[]);
        }
        match method {
            Method::Invite if sip::alg::is_test(bytes) => self.answer_alg_test(bytes, flow),
            // A MESSAGE is handled like a call but leaves no state behind.
            Method::Invite | Method::Message => self.dispatch_initial_invite(peek, bytes, arrival, tried),
            Method::Cancel => match directory.find_invite(directory.invite_key(peek)) {
                Some((id, call)) => self.deliver_to_call(id, &call, bytes, arrival),
                None if self.invite_forwarder.forward_cancel(
                    &self.calls.cluster,
                    directory.invite_key(peek),
                    bytes,
                    flow,
                ) => {}
                None => self.handle_request_for_unknown_dialog(method, bytes, flow),
            },
            // An ACK that matches nothing.
            Method::Ack => counters::count_rejection("stray_ack"),
            Method::Register | Method::Subscribe | Method::Publish => {
                let peek = &peek.whole();
                if self.admit_new_request(directory.invite_key(peek), peek, bytes, arrival) {
                    self.handle_out_of_dialog_request(method, bytes, flow);
                }
            }
            Method::Options
            | Method::Bye
            | Method::Prack
            | Method::Update
            | Method::Info
            | Method::Refer
            | Method::Notify
            | Method::Other => self.handle_out_of_dialog_if_admitted(method, bytes, flow),
        }
    }

    /// Delivers an in-dialog request to its call, on this node or another.
    fn dispatch_in_dialog_request(
        &self,
        method: Method,
        tag: &[u8],
        bytes: &[u8],
        arrival: SipArrival,
        tried: &[NodeId],
    ) {
        let flow = arrival.flow;
        let id = CallId::in_tag(tag);
        let takes_over = |id| self.calls.takeover.handle_request_for_postponed_call(id, bytes, flow);
        if let Some(id) = id
            && let Some(call) = self.find_controlled_call(id)
        {
            self.deliver_to_call(id, &call, bytes, arrival);
        } else if !id.is_some_and(|id| takes_over(id) || self.forward_to_other_node(id, bytes, flow, tried)) {
            let calls = &self.calls;
            match id.is_some_and(|id| calls.takeover.may_take_over(id) || calls.cluster.may_call_exist_elsewhere(id)) {
                true => self.defer_request_for_unlocated_call(method, bytes, flow),
                false => self.handle_request_for_unknown_dialog(method, bytes, flow),
            }
        }
    }

    /// Forwards a message to a node that may have its call; returns `false` if there is none.
    fn forward_to_other_node(&self, id: CallId, bytes: &[u8], flow: Flow, tried: &[NodeId]) -> bool {
        let cluster = &self.calls.cluster;
        let mut tried = Cow::Borrowed(tried);
        while let Some(node) = cluster.next_node_to_search_for_call(id, &tried) {
            if cluster.forward_sip_message(node, bytes, flow, &tried) {
                metrics::counter!("tandem_sip_carried_total").increment(1);
                return true;
            }
            if tried.contains(&node) {
                break;
            }
            // A former owner that has just stopped counts as up for a moment longer.
            tried.to_mut().push(node);
        }
        false
    }

    fn dispatch_initial_invite(
        &self,
        peek: &UnparsedMessagePeek<'_>,
        bytes: &[u8],
        arrival: SipArrival,
        tried: &[NodeId],
    ) {
        let calls = &self.calls;
        let flow = arrival.flow;
        let key = calls.directory.invite_key(peek);
        let place = match calls.directory.invite_entry(key) {
            InviteLookupResult::Call(id, call) => return self.deliver_to_call(id, &call, bytes, arrival),
            InviteLookupResult::Vacant(place) => place,
        };
        if self.invite_forwarder.forward_retransmitted_invite(calls, key, peek, bytes, flow)
            || calls.takeover.invites.drop_or_hold_invite(peek, bytes, flow)
        {
            return;
        }
        // An INVITE with Replaces goes only to the call whose party it replaces (RFC 3891 §3).
        let replaced = peek.replaced_tag();
        if !replaced.is_empty() {
            drop(place);
            if self.passes_bans_and_rate_limit(flow) {
                self.dispatch_in_dialog_request(Method::Invite, replaced, bytes, arrival, &[]);
            }
            return;
        }
        if !self.admit_new_request(key, peek, bytes, arrival) {
            return;
        }
        // A standby that does not hold the floating address cannot send from it, so it could reach no carrier.
        let is_standby = !tried.is_empty() && !calls.effects.sip_sender.transports.has_address();
        if is_standby && self.invite_forwarder.forward_new_call(&calls.cluster, key, bytes, flow, tried) {
            return;
        }
        if let Err(why) = calls.check_accepts_new_call() {
            // Forward at most once; a node that received it from another rejects it. A peer identified by its
            // certificate must fail over by itself, because that identity cannot be forwarded.
            let is_named = calls.effects.sip_sender.transports.names(&flow).is_some();
            let is_closing = flow.transport.is_reliable() && calls.is_closing.load(Ordering::Relaxed);
            if flow.edge == 0
                && !is_named
                && !is_closing
                && self.invite_forwarder.forward_new_call(&calls.cluster, key, bytes, flow, &[])
            {
                return;
            }
            if calls.check_accepts_emergency_call().is_err() || !self.is_for_emergency(peek, &flow) {
                counters::count_rejection(why);
                // Do not reject over UDP what can be taken in a moment; the caller retransmits within half a second.
                let is_temporary = calls.cluster.is_starting() || calls.cluster.is_rejoining();
                if !is_temporary || flow.transport.is_reliable() {
                    self.respond_503(bytes, flow);
                }
                return;
            }
        }
        let request = calls.directory.proxy_independent_invite_key(peek, request_line_up_to_host(bytes));
        let message = (Bytes::copy_from_slice(bytes), flow);
        match calls.create_call_for_invite((place, request), message, arrival.dispatch_mode) {
            Ok(()) => calls.takeover.invites.note_forwarded(key, peek, flow),
            Err(NewCallError::Full | NewCallError::NoSupervisor | NewCallError::NoShard) => {
                counters::count_rejection("overload");
                self.respond_503(bytes, flow);
            }
        }
    }

    /// Responds 503 with Retry-After, so that peers fail over to their next address (RFC 3261 §21.5.4).
    fn respond_503(&self, bytes: &[u8], flow: Flow) {
        self.respond_statelessly(bytes, flow, |request| {
            MessageBuilder::response(request, status::SERVICE_UNAVAILABLE, None, &self.random_to_tag())
                .header(Name::RetryAfter, 5)
                .finish()
        });
    }

    /// Handles a request for an unknown call that may be on another node or about to be handed to this one. A 481 would
    /// end the call at the sender (RFC 5057 §5.1). So over UDP the request is dropped and will be retransmitted, and
    /// over other transports it gets a 503.
    fn defer_request_for_unlocated_call(&self, method: Method, bytes: &[u8], flow: Flow) {
        counters::count_rejection("not_back_yet");
        if flow.transport.is_reliable() && method != Method::Ack && self.passes_bans_and_rate_limit(flow) {
            self.respond_503(bytes, flow);
        }
    }

    /// Handles a request for a dialog that does not exist here.
    fn handle_request_for_unknown_dialog(&self, method: Method, bytes: &[u8], flow: Flow) {
        counters::count_rejection("no_dialog");
        if method != Method::Ack && self.passes_bans_and_rate_limit(flow) {
            self.respond_statelessly(bytes, flow, |request| {
                MessageBuilder::response(request, status::CALL_DOES_NOT_EXIST, None, &self.random_to_tag()).finish()
            });
        }
    }

    /// Handles a request that belongs to no call, such as OPTIONS, if it passes the bans and the rate limit.
    fn handle_out_of_dialog_if_admitted(&self, method: Method, bytes: &[u8], flow: Flow) {
        if self.passes_bans_and_rate_limit(flow) {
            self.handle_out_of_dialog_request(method, bytes, flow);
        }
    }

    /// Handles a request that belongs to no call, such as REGISTER or OPTIONS, after it has passed the bans and the
    /// rate limit.
    fn handle_out_of_dialog_request(&self, method: Method, bytes: &[u8], flow: Flow) {
        match method {
            Method::Register => self.with_valid_request(bytes, flow, |request| {
                match unsupported_extensions(&request, &REGISTER_EXTENSIONS) {
                    Some(extensions) => self.reject_unsupported_extensions(&request, flow, extensions),
                    None => self.registrations.route_register(request, flow),
                }
            }),
            Method::Options => self.respond_statelessly(bytes, flow, |request| {
                MessageBuilder::response(request, status::OK, None, &self.random_to_tag())
                    .header(Name::Allow, ALLOWED_METHODS)
                    .header(Name::Accept, "application/sdp")
                    .header(Name::Supported, "100rel, timer, replaces, join")
                    .finish()
            }),
            Method::Bye | Method::Prack | Method::Update | Method::Info | Method::Refer => {
                self.respond_statelessly(bytes, flow, |request| {
                    MessageBuilder::response(request, status::CALL_DOES_NOT_EXIST, None, &self.random_to_tag()).finish()
                });
            }
            Method::Subscribe | Method::Publish => {
                self.with_valid_request(bytes, flow, |request| match unsupported_extensions(&request, &[]) {
                    Some(extensions) => self.reject_unsupported_extensions(&request, flow, extensions),
                    None => self.subscriptions.handle_request(&request, flow),
                })
            }
            Method::Notify => self.with_valid_request(bytes, flow, |request| {
                if Subscriptions::is_mwi_notify(&request) {
                    return self.subscriptions.handle_request(&request, flow);
                }
                let refusal =
                    MessageBuilder::response(&request, status::METHOD_NOT_ALLOWED, None, &self.random_to_tag())
                        .header(Name::Allow, ALLOWED_OUT_OF_DIALOG_METHODS);
                self.calls.effects.sip_sender.send_response(refusal.finish(), &request, &flow);
            }),
            Method::Other | Method::Invite | Method::Message | Method::Ack | Method::Cancel => self
                .respond_statelessly(bytes, flow, |request| {
                    MessageBuilder::response(request, status::NOT_IMPLEMENTED, None, &self.random_to_tag())
                        .header(Name::Allow, ALLOWED_OUT_OF_DIALOG_METHODS)
                        .finish()
                }),
        }
    }

    /// Returns whether a request from this flow's source address passes the bans and the per-source rate limit.
    fn passes_bans_and_rate_limit(&self, flow: Flow) -> bool {
        self.admit_source(flow.remote.ip(), self.is_from_trunk(flow))
    }

    /// Like [`Self::passes_bans_and_rate_limit`], with overload control, for a request that starts new work.
    fn admit_new_request(
        &self,
        key: InviteKey,
        peek: &UnparsedMessagePeek<'_>,
        bytes: &[u8],
        arrival: SipArrival,
    ) -> bool {
        let source = arrival.flow.remote.ip();
        // A trunk's rejected requests do not count towards its rate limit. That limit drops without a response, so
        // retransmissions would multiply the flood, and it would also drop the trunk's emergency calls.
        if self.is_from_trunk(arrival.flow) {
            !self.shed_if_overloaded(key, peek, bytes, arrival) && self.admit_source(source, true)
        } else {
            self.admit_source(source, false)
                && !self.shed_if_overloaded(key, peek, bytes, arrival)
                && !self.reject_if_tables_are_empty(bytes, arrival.flow)
        }
    }

    /// Responds 503 until the first tables are applied or restored, and returns whether it did. An empty node knows no
    /// password, so it would ban every office whose phones register.
    fn reject_if_tables_are_empty(&self, bytes: &[u8], flow: Flow) -> bool {
        if self.calls.contexts.tables.load().revision > 0 {
            return false;
        }
        counters::count_rejection("no_tables");
        // A joining node has its tables by the time of a retransmission.
        if !self.calls.cluster.is_starting() || flow.transport.is_reliable() {
            self.respond_503(bytes, flow);
        }
        true
    }

    /// Whether the flow has a trunk's source address or certificate.
    fn is_from_trunk(&self, flow: Flow) -> bool {
        let view = self.calls.contexts.tables.load();
        let names = self.calls.effects.sip_sender.transports.names(&flow);
        let is_named = || names.as_ref().is_some_and(|names| ::call::is_partner(&view, names));
        !view.trunks_from(flow.remote.ip()).is_empty() || is_named()
    }

    fn admit_source(&self, source: IpAddr, known: bool) -> bool {
        if !known && self.calls.contexts.auth.is_blocked(supervise::now().mono, source) {
            counters::count_rejection("banned");
            return false;
        }
        let admitted = self.rate_limiter.admit(supervise::now().mono, source, known);
        if !admitted {
            counters::count_rejection("source_rate");
        }
        admitted
    }

    /// Parses and validates a request, then rejects it or passes it to `then`.
    fn with_valid_request(&self, bytes: &[u8], flow: Flow, then: impl FnOnce(Message)) {
        let Ok(request) = Message::parse(Bytes::copy_from_slice(bytes)) else {
            counters::count_rejection("unparsable");
            return;
        };
        let request = request.from_source(flow.remote);
        match request.check() {
            Ok(()) => then(request),
            Err(refusal) => {
                counters::count_rejection("malformed");
                let response =
                    MessageBuilder::response(&request, refusal.code, Some(refusal.reason), &self.random_to_tag())
                        .finish();
                self.calls.effects.sip_sender.send_response(response, &request, &flow);
            }
        }
    }

    /// Responds to a request statelessly (RFC 3261 §8.2.7).
    fn respond_statelessly(&self, bytes: &[u8], flow: Flow, respond: impl FnOnce(&Message) -> Bytes) {
        self.with_valid_request(bytes, flow, |request| {
            match unsupported_extensions(&request, &["100rel", "timer", "replaces", "join"]) {
                Some(extensions) => self.reject_unsupported_extensions(&request, flow, extensions),
                None => self.calls.effects.sip_sender.send_response(respond(&request), &request, &flow),
            }
        });
    }

    fn reject_unsupported_extensions(&self, request: &Message, flow: Flow, extensions: String) {
        let response = MessageBuilder::response(request, status::BAD_EXTENSION, None, &self.random_to_tag())
            .header(Name::Unsupported, extensions);
        self.calls.effects.sip_sender.send_response(response.finish(), request, &flow);
    }

    /// Determines what an incoming message proves about this node's connectivity to its SIP peers.
    fn uplink_evidence_of(&self, bytes: &[u8], flow: Flow) -> reachability::UplinkEvidence {
        if bytes.starts_with(b"SIP/2.0 ") || !self.calls.contexts.tables.load().trunks_from(flow.remote.ip()).is_empty()
        {
            reachability::UplinkEvidence::Partner(flow)
        } else if bytes.starts_with(b"OPTIONS ") {
            reachability::UplinkEvidence::Irrelevant
        } else {
            reachability::UplinkEvidence::Unknown
        }
    }

    /// A random To tag that belongs to no dialog.
    fn random_to_tag(&self) -> String {
        format!("s{:x}", random::seed())
    }
}

/// Returns the request line up to the `@` of its Request-URI: the method and the called user.
fn request_line_up_to_host(request: &[u8]) -> &[u8] {
    let line = request.split(|byte| *byte == b'\r').next().unwrap_or_default();
    line.split(|byte| *byte == b'@').next().unwrap_or_default()
}

/// Extensions that the request requires and that are not `known` here (RFC 3261 §8.2.2.3).
fn unsupported_extensions(request: &Message, known: &[&str]) -> Option<String> {
    let foreign: Vec<&str> =
        request.values(Name::Require).filter(|tag| !known.iter().any(|k| k.eq_ignore_ascii_case(tag))).collect();
    (!foreign.is_empty()).then(|| foreign.join(", "))
}

impl IncomingMessageHandler for SipDispatcher {
    fn receive(&self, bytes: &[u8], flow: Flow, dispatch_mode: DispatchMode, waited: Duration) {
        if flow.is_between_calls() {
            // Messages from the network must not use the internal call-to-call flow.
            return counters::count_rejection("malformed");
        }
        self.calls.cluster.reachability.note_received_sip_message(bytes, || self.uplink_evidence_of(bytes, flow));
        // A BYE is never outdated, and its sender may have stopped retransmitting it.
        if !flow.transport.is_reliable()
            && self.calls.stall.is_stale(supervise::now().mono)
            && !bytes.starts_with(b"BYE ")
        {
            return counters::count_rejection("stalled");
        }
        if self.answer_stun(bytes, flow) {
            return;
        }
        let Some(peek) = UnparsedMessagePeek::of(bytes) else {
            // Keepalives are line breaks or a few zero bytes (RFC 5626 §3.5.1), not errors.
            let keep_alive = bytes.len() <= 8 && bytes.iter().all(|b| matches!(b, b'\r' | b'\n' | 0 | b' '));
            if !keep_alive {
                counters::count_rejection("not_sip");
            }
            return;
        };
        self.calls.effects.sip_sender.trace_register(trace::MessageDirection::In, &flow, bytes);
        let arrival = SipArrival { flow, dispatch_mode, waited };
        match (peek.method, peek.code) {
            (Some(method), _) => {
                self.calls.effects.sip_sender.messages.count_message(TrafficDirection::In, method, None);
                self.dispatch_request(method, &peek, bytes, arrival, &[]);
            }
            (None, code) => {
                self.calls.effects.sip_sender.messages.count_message(
                    TrafficDirection::In,
                    peek.cseq_method().unwrap_or(Method::Other),
                    code,
                );
                self.dispatch_response(&peek, bytes, arrival, &[]);
            }
        }
    }

    fn names_of(&self, peer: SocketAddr) -> Pin<Box<dyn Future<Output = Vec<Box<str>>> + Send + '_>> {
        let trunks: Vec<_> = self.calls.contexts.tables.view().trunks().cloned().collect();
        Box::pin(async move { hops::names_of(&trunks, &self.calls.effects.media.resolver, peer).await })
    }

    fn closed(&self, flow: Flow) {
        self.registrations.report_closed_connection(flow);
    }

    fn unreachable(&self, DeliveryFailureToken { who, mark }: DeliveryFailureToken, tls: Option<sip::TlsFault>) {
        let id = CallId::of_bits(who);
        if let Some(call) = self.calls.directory.find_call(id) {
            let message = CallMessage::Input(Box::new(Input::Unreachable { mark, tls }));
            call.deliver_message(&self.calls, id, message, DispatchMode::Queued);
        }
    }
}
