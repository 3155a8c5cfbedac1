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
use sip::{Flow, Message, MessageBuilder, Method, Name};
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
    handling: DispatchMode,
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
    gate: RateLimiter,
    elsewhere: Arc<InviteForwarder>,
}

impl SipDispatcher {
    /// Creates a dispatcher for these components.
    pub(crate) fn new(calls: Arc<Calls>, registrations: Registrations, clients: Arc<ClientTransactions>) -> Arc<Self> {
        let subscriptions = Arc::new(Subscriptions::new(Arc::clone(&calls), Arc::clone(&clients)));
        let elsewhere = Arc::clone(&calls.elsewhere);
        let dispatcher =
            Arc::new(Self { calls, registrations, clients, subscriptions, gate: RateLimiter::default(), elsewhere });
        let weak = Arc::downgrade(&dispatcher);
        dispatcher.elsewhere.dispatch_with(move |invite| {
            if let Some(dispatcher) = weak.upgrade() {
                dispatcher.carried(invite);
            }
        });
        dispatcher
    }

    /// Handles a message forwarded by another node, for a call that is expected here or should be created here.
    pub(crate) fn carried(&self, carried: ForwardedSipMessage) {
        let ForwardedSipMessage { bytes, flow, tried } = carried;
        if flow.is_between_calls() {
            return inter_call::deliver(&self.calls, bytes, &tried);
        }
        let Some(peek) = UnparsedMessagePeek::of(&bytes) else { return counters::reject("not_sip") };
        let arrival = SipArrival { flow, handling: DispatchMode::Inline, waited: Duration::ZERO };
        match peek.method {
            Some(method @ (Method::Invite | Method::Message | Method::Cancel))
                if peek.to_tag().is_empty() && peek.replaced_tag().is_empty() =>
            {
                self.request(method, &peek, &bytes, arrival, &tried);
            }
            Some(method) => {
                let tag = Some(peek.to_tag()).filter(|tag| !tag.is_empty()).unwrap_or_else(|| peek.replaced_tag());
                self.in_dialog(method, tag, &bytes, arrival, &tried)
            }
            None => self.response(&peek, &bytes, arrival, &tried),
        }
    }

    fn response(&self, peek: &UnparsedMessagePeek<'_>, bytes: &[u8], arrival: SipArrival, tried: &[NodeId]) {
        let branch = peek.branch();
        let id = CallId::in_branch(branch);
        if let Some(id) = id
            && let Some(call) = self.here(id)
        {
            return self.hand(id, &call, bytes, arrival);
        }
        if id.is_some_and(|id| self.pass_on(id, bytes, arrival.flow, tried)) {
            return;
        }
        let sender =
            ClientTransactions::sender(branch).filter(|node| tried.is_empty() && *node != self.calls.cluster.me());
        if sender.is_some_and(|node| self.calls.cluster.carry(node, bytes, arrival.flow, tried)) {
            return;
        }
        let ours = self.registrations.handle_options_response(branch, peek.code.unwrap_or(0))
            || ClientTransactions::is_ours(branch)
                && Message::parse(Bytes::copy_from_slice(bytes)).is_ok_and(|message| self.clients.deliver(message));
        if !ours {
            counters::reject("stray_response");
        }
    }

    /// Finds a call that this node controls. A call that has moved to another node is not returned, even if this node
    /// still relays its media.
    fn here(&self, id: CallId) -> Option<CallDirectoryEntry> {
        self.calls.directory.find(id).filter(|call| !call.slot().has_left())
    }

    fn hand(&self, id: CallId, call: &CallDirectoryEntry, bytes: &[u8], SipArrival { flow, handling, .. }: SipArrival) {
        let message = CallMessage::Sip { bytes: Bytes::copy_from_slice(bytes), flow };
        // A dropped message is retransmitted.
        call.hand(&self.calls, id, message, handling);
    }

    fn request(
        &self,
        method: Method,
        peek: &UnparsedMessagePeek<'_>,
        bytes: &[u8],
        arrival: SipArrival,
        tried: &[NodeId],
    ) {
        let (directory, flow) = (&self.calls.directory, arrival.flow);
        // A new call needs all of the values, so they are found in one pass.
        let peek = &if matches!(method, Method::Invite | Method::Message) { peek.whole() } else { *peek };
        let tag = peek.to_tag();
        if method == Method::Subscribe && Subscriptions::is_ours(tag) {
            return self.alone(method, bytes, flow);
        }
        if method == Method::Ack && tag.starts_with(shedding::OVERLOAD_TO_TAG_PREFIX.as_bytes()) {
            return;
        }
        if !tag.is_empty() {
            return self.in_dialog(method, tag, bytes, arrival, &[]);
        }
        match method {
            Method::Invite if sip::alg::is_test(bytes) => self.answer_alg_test(bytes, flow),
            // A MESSAGE is handled like a call but leaves no state behind.
            Method::Invite | Method::Message => self.invite(peek, bytes, arrival, tried),
            Method::Cancel => match directory.find_invite(directory.key(peek)) {
                Some((id, call)) => self.hand(id, &call, bytes, arrival),
                None if self.elsewhere.follow(&self.calls.cluster, directory.key(peek), bytes, flow) => {}
                None => self.stray(method, bytes, flow),
            },
            // An ACK that matches nothing.
            Method::Ack => counters::reject("stray_ack"),
            Method::Register | Method::Subscribe | Method::Publish => {
                let peek = &peek.whole();
                if self.admit_new(directory.key(peek), peek, bytes, arrival) {
                    self.admitted(method, bytes, flow);
                }
            }
            Method::Options
            | Method::Bye
            | Method::Prack
            | Method::Update
            | Method::Info
            | Method::Refer
            | Method::Notify
            | Method::Other => self.alone(method, bytes, flow),
        }
    }

    /// Delivers an in-dialog request to its call, on this node or another.
    fn in_dialog(&self, method: Method, tag: &[u8], bytes: &[u8], arrival: SipArrival, tried: &[NodeId]) {
        let flow = arrival.flow;
        let id = CallId::in_tag(tag);
        let takes_over = |id| self.calls.takeover.on_postponed_request(id, bytes, flow);
        if let Some(id) = id
            && let Some(call) = self.here(id)
        {
            self.hand(id, &call, bytes, arrival);
        } else if !id.is_some_and(|id| takes_over(id) || self.pass_on(id, bytes, flow, tried)) {
            let calls = &self.calls;
            match id.is_some_and(|id| calls.takeover.may_have(id) || calls.cluster.may_be_somewhere(id)) {
                true => self.early(method, bytes, flow),
                false => self.stray(method, bytes, flow),
            }
        }
    }

    /// Forwards a message to a node that may have its call; returns `false` if there is none.
    fn pass_on(&self, id: CallId, bytes: &[u8], flow: Flow, tried: &[NodeId]) -> bool {
        let cluster = &self.calls.cluster;
        let mut tried = Cow::Borrowed(tried);
        while let Some(node) = cluster.next_holder(id, &tried) {
            if cluster.carry(node, bytes, flow, &tried) {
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

    fn invite(&self, peek: &UnparsedMessagePeek<'_>, bytes: &[u8], arrival: SipArrival, tried: &[NodeId]) {
        let (calls, flow) = (&self.calls, arrival.flow);
        let key = calls.directory.key(peek);
        let place = match calls.directory.entry(key) {
            InviteLookupResult::Call(id, call) => return self.hand(id, &call, bytes, arrival),
            InviteLookupResult::Vacant(place) => place,
        };
        if self.elsewhere.follow_invite(calls, key, peek, bytes, flow)
            || calls.takeover.invites.absorbs(peek, bytes, flow)
        {
            return;
        }
        // An INVITE with Replaces goes only to the call whose party it replaces (RFC 3891 §3).
        let replaced = peek.replaced_tag();
        if !replaced.is_empty() {
            drop(place);
            if self.admit(flow) {
                self.in_dialog(Method::Invite, replaced, bytes, arrival, &[]);
            }
            return;
        }
        if !self.admit_new(key, peek, bytes, arrival) {
            return;
        }
        // A standby that does not hold the floating address cannot send from it, so it could reach no carrier.
        let is_standby = !tried.is_empty() && !calls.effects.outlet.transports.has_address();
        if is_standby && self.elsewhere.pass(&calls.cluster, key, bytes, flow, tried) {
            return;
        }
        if let Err(why) = calls.takes_new() {
            // Forward at most once; a node that received it from another rejects it. A peer identified by its
            // certificate must fail over by itself, because that identity cannot be forwarded.
            let is_named = calls.effects.outlet.transports.names(&flow).is_some();
            let is_closing = flow.transport.is_reliable() && calls.closing.load(Ordering::Relaxed);
            if flow.edge == 0 && !is_named && !is_closing && self.elsewhere.pass(&calls.cluster, key, bytes, flow, &[])
            {
                return;
            }
            if calls.takes_emergency().is_err() || !self.is_for_emergency(peek, &flow) {
                counters::reject(why);
                // Do not reject over UDP what can be taken in a moment; the caller retransmits within half a second.
                let is_temporary = calls.cluster.is_starting() || calls.cluster.is_rejoining();
                if !is_temporary || flow.transport.is_reliable() {
                    self.busy(bytes, flow);
                }
                return;
            }
        }
        let request = calls.directory.request_key(peek, called(bytes));
        let message = (Bytes::copy_from_slice(bytes), flow);
        match calls.invite((place, request), message, arrival.handling) {
            Ok(()) => calls.takeover.invites.note_forwarded(key, peek, flow),
            Err(NewCallError::Full | NewCallError::NoSupervisor | NewCallError::NoShard) => {
                counters::reject("overload");
                self.busy(bytes, flow);
            }
        }
    }

    /// Responds 503 with Retry-After, so that peers fail over to their next address (RFC 3261 §21.5.4).
    fn busy(&self, bytes: &[u8], flow: Flow) {
        self.answer(bytes, flow, |request| {
            MessageBuilder::response(request, 503, None, &self.tag()).header(Name::RetryAfter, 5).finish()
        });
    }

    /// Handles a request for an unknown call that may be on another node or about to be handed to this one. A 481 would
    /// end the call at the sender (RFC 5057 §5.1). So over UDP the request is dropped and will be retransmitted, and
    /// over other transports it gets a 503.
    fn early(&self, method: Method, bytes: &[u8], flow: Flow) {
        counters::reject("not_back_yet");
        if flow.transport.is_reliable() && method != Method::Ack && self.admit(flow) {
            self.busy(bytes, flow);
        }
    }

    /// Handles a request for a dialog that does not exist here.
    fn stray(&self, method: Method, bytes: &[u8], flow: Flow) {
        counters::reject("no_dialog");
        if method != Method::Ack && self.admit(flow) {
            self.answer(bytes, flow, |request| MessageBuilder::response(request, 481, None, &self.tag()).finish());
        }
    }

    /// Handles a request that belongs to no call, such as OPTIONS, if it passes the bans and the rate limit.
    fn alone(&self, method: Method, bytes: &[u8], flow: Flow) {
        if self.admit(flow) {
            self.admitted(method, bytes, flow);
        }
    }

    /// Handles a request that belongs to no call, such as REGISTER or OPTIONS, after it has passed the bans and the
    /// rate limit.
    fn admitted(&self, method: Method, bytes: &[u8], flow: Flow) {
        match method {
            Method::Register => self.parsed(bytes, flow, |request| match unsupported(&request, &REGISTER_EXTENSIONS) {
                Some(extensions) => self.refuse_extensions(&request, flow, extensions),
                None => self.registrations.register(request, flow),
            }),
            Method::Options => self.answer(bytes, flow, |request| {
                MessageBuilder::response(request, 200, None, &self.tag())
                    .header(Name::Allow, ALLOWED_METHODS)
                    .header(Name::Accept, "application/sdp")
                    .header(Name::Supported, "100rel, timer, replaces, join")
                    .finish()
            }),
            Method::Bye | Method::Prack | Method::Update | Method::Info | Method::Refer => {
                self.answer(bytes, flow, |request| MessageBuilder::response(request, 481, None, &self.tag()).finish());
            }
            Method::Subscribe | Method::Publish => {
                self.parsed(bytes, flow, |request| match unsupported(&request, &[]) {
                    Some(extensions) => self.refuse_extensions(&request, flow, extensions),
                    None => self.subscriptions.serve(&request, flow),
                })
            }
            Method::Notify => self.parsed(bytes, flow, |request| {
                if Subscriptions::is_mwi(&request) {
                    return self.subscriptions.serve(&request, flow);
                }
                let refusal = MessageBuilder::response(&request, 405, None, &self.tag())
                    .header(Name::Allow, ALLOWED_OUT_OF_DIALOG_METHODS);
                self.calls.effects.outlet.send_back(refusal.finish(), &request, &flow);
            }),
            Method::Other | Method::Invite | Method::Message | Method::Ack | Method::Cancel => {
                self.answer(bytes, flow, |request| {
                    MessageBuilder::response(request, 501, None, &self.tag())
                        .header(Name::Allow, ALLOWED_OUT_OF_DIALOG_METHODS)
                        .finish()
                })
            }
        }
    }

    /// Returns whether a request from this flow's source address passes the bans and the per-source rate limit.
    fn admit(&self, flow: Flow) -> bool {
        self.admit_from(flow.remote.ip(), self.is_trunk(flow))
    }

    /// Like [`Self::admit`], with overload control, for a request that starts new work.
    fn admit_new(&self, key: InviteKey, peek: &UnparsedMessagePeek<'_>, bytes: &[u8], arrival: SipArrival) -> bool {
        let source = arrival.flow.remote.ip();
        // A trunk's rejected requests do not count towards its rate limit. That limit drops without a response, so
        // retransmissions would multiply the flood, and it would also drop the trunk's emergency calls.
        if self.is_trunk(arrival.flow) {
            !self.shed(key, peek, bytes, arrival) && self.admit_from(source, true)
        } else {
            self.admit_from(source, false)
                && !self.shed(key, peek, bytes, arrival)
                && !self.reject_if_empty(bytes, arrival.flow)
        }
    }

    /// Responds 503 until the first tables are applied or restored, and returns whether it did. An empty node knows no
    /// password, so it would ban every office whose phones register.
    fn reject_if_empty(&self, bytes: &[u8], flow: Flow) -> bool {
        if self.calls.contexts.tables.load().revision > 0 {
            return false;
        }
        counters::reject("no_tables");
        // A joining node has its tables by the time of a retransmission.
        if !self.calls.cluster.is_starting() || flow.transport.is_reliable() {
            self.busy(bytes, flow);
        }
        true
    }

    /// Whether the flow has a trunk's source address or certificate.
    fn is_trunk(&self, flow: Flow) -> bool {
        let view = self.calls.contexts.tables.load();
        let names = self.calls.effects.outlet.transports.names(&flow);
        let is_named = || names.as_ref().is_some_and(|names| ::call::is_partner(&view, names));
        !view.trunks_from(flow.remote.ip()).is_empty() || is_named()
    }

    fn admit_from(&self, source: IpAddr, known: bool) -> bool {
        if !known && self.calls.contexts.auth.is_blocked(supervise::now().mono, source) {
            counters::reject("banned");
            return false;
        }
        let admitted = self.gate.admit(supervise::now().mono, source, known);
        if !admitted {
            counters::reject("source_rate");
        }
        admitted
    }

    /// Parses and validates a request, then rejects it or passes it to `then`.
    fn parsed(&self, bytes: &[u8], flow: Flow, then: impl FnOnce(Message)) {
        let Ok(request) = Message::parse(Bytes::copy_from_slice(bytes)) else {
            counters::reject("unparsable");
            return;
        };
        let request = request.from_source(flow.remote);
        match request.check() {
            Ok(()) => then(request),
            Err(refusal) => {
                counters::reject("malformed");
                let response =
                    MessageBuilder::response(&request, refusal.code, Some(refusal.reason), &self.tag()).finish();
                self.calls.effects.outlet.send_back(response, &request, &flow);
            }
        }
    }

    /// Responds to a request statelessly (RFC 3261 §8.2.7).
    fn answer(&self, bytes: &[u8], flow: Flow, respond: impl FnOnce(&Message) -> Bytes) {
        self.parsed(bytes, flow, |request| match unsupported(&request, &["100rel", "timer", "replaces", "join"]) {
            Some(extensions) => self.refuse_extensions(&request, flow, extensions),
            None => self.calls.effects.outlet.send_back(respond(&request), &request, &flow),
        });
    }

    fn refuse_extensions(&self, request: &Message, flow: Flow, extensions: String) {
        let response = MessageBuilder::response(request, 420, None, &self.tag()).header(Name::Unsupported, extensions);
        self.calls.effects.outlet.send_back(response.finish(), request, &flow);
    }

    /// Determines what an incoming message proves about this node's connectivity to its SIP peers.
    fn sender(&self, bytes: &[u8], flow: Flow) -> reachability::UplinkEvidence {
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
    fn tag(&self) -> String {
        format!("s{:x}", random::seed())
    }
}

/// Returns the request line up to the `@` of its Request-URI: the method and the called user.
fn called(request: &[u8]) -> &[u8] {
    let line = request.split(|byte| *byte == b'\r').next().unwrap_or_default();
    line.split(|byte| *byte == b'@').next().unwrap_or_default()
}

/// Extensions that the request requires and that are not `known` here (RFC 3261 §8.2.2.3).
fn unsupported(request: &Message, known: &[&str]) -> Option<String> {
    let foreign: Vec<&str> =
        request.values(Name::Require).filter(|tag| !known.iter().any(|k| k.eq_ignore_ascii_case(tag))).collect();
    (!foreign.is_empty()).then(|| foreign.join(", "))
}

impl IncomingMessageHandler for SipDispatcher {
    fn receive(&self, bytes: &[u8], flow: Flow, handling: DispatchMode, waited: Duration) {
        if flow.is_between_calls() {
            // Messages from the network must not use the internal call-to-call flow.
            return counters::reject("malformed");
        }
        self.calls.cluster.reach.hear(bytes, || self.sender(bytes, flow));
        // A BYE is never outdated, and its sender may have stopped retransmitting it.
        if !flow.transport.is_reliable()
            && self.calls.stall.is_stale(supervise::now().mono)
            && !bytes.starts_with(b"BYE ")
        {
            return counters::reject("stalled");
        }
        if self.answer_stun(bytes, flow) {
            return;
        }
        let Some(peek) = UnparsedMessagePeek::of(bytes) else {
            // Keepalives are line breaks or a few zero bytes (RFC 5626 §3.5.1), not errors.
            let keep_alive = bytes.len() <= 8 && bytes.iter().all(|b| matches!(b, b'\r' | b'\n' | 0 | b' '));
            if !keep_alive {
                counters::reject("not_sip");
            }
            return;
        };
        self.calls.effects.outlet.trace_register(trace::MessageDirection::In, &flow, bytes);
        let arrival = SipArrival { flow, handling, waited };
        match (peek.method, peek.code) {
            (Some(method), _) => {
                self.calls.effects.outlet.messages.count(TrafficDirection::In, method, None);
                self.request(method, &peek, bytes, arrival, &[]);
            }
            (None, code) => {
                self.calls.effects.outlet.messages.count(
                    TrafficDirection::In,
                    peek.cseq_method().unwrap_or(Method::Other),
                    code,
                );
                self.response(&peek, bytes, arrival, &[]);
            }
        }
    }

    fn names_of(&self, peer: SocketAddr) -> Pin<Box<dyn Future<Output = Vec<Box<str>>> + Send + '_>> {
        let trunks: Vec<_> = self.calls.contexts.tables.view().trunks().cloned().collect();
        Box::pin(async move { hops::names_of(&trunks, &self.calls.effects.media.resolver, peer).await })
    }

    fn closed(&self, flow: Flow) {
        self.registrations.closed(flow);
    }

    fn unreachable(&self, DeliveryFailureToken { who, mark }: DeliveryFailureToken, tls: Option<sip::TlsFault>) {
        let id = CallId::of_bits(who);
        if let Some(call) = self.calls.directory.find(id) {
            let message = CallMessage::Input(Box::new(Input::Unreachable { mark, tls }));
            call.hand(&self.calls, id, message, DispatchMode::Queued);
        }
    }
}
