//! A simulated switch around the call state machine: dispatches messages, executes effects, supplies their results and
//! tracks resources.

mod failover;
mod policy;
mod queues_and_rooms;
mod resources;
mod siprec;

pub use policy::SimulatedNodeConditions;

use crate::net::SimulatedNetwork;
use crate::wire_checker::SipInvariantChecker;
use bytes::Bytes;
use call::effect::{
    CheckpointKind, GatewayOutcome, MetricEvent, NegotiationStage, RelayStreamUpdate, TakeoverReinviteResponse,
};
use call::input::ChannelRefusal;
use call::record::{CdrOperation, CdrRow};
use call::{Call, CallId, Checkpoint, Effect, Input, LocalListeners, NodeContext, Settings, SrtpDerivationSecret};
use ledger::credit::Money;
use primitives::clock::{Instant, Now, Wall};
use routing::{AttemptTarget, View};
use sip::header::Replaces;
use sip::uri::Uri;
use sip::{Flow, Message, Name, OutgoingMessageSummary, Transport};
use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Resources acquired and not yet released.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldResources {
    /// Channels of the ingress trunk in use.
    pub admitted: i64,
    /// Channels at targets in use.
    pub acquired: i64,
    /// Calls that hold media ports.
    pub anchored: i64,
}

impl HeldResources {
    /// Whether all resources are released. A takeover does not distinguish ingress from egress channels.
    #[must_use]
    pub const fn is_balanced(&self) -> bool {
        self.admitted + self.acquired == 0 && self.anchored == 0
    }
}

/// A received BYE.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedBye {
    /// The sender.
    pub from: SocketAddr,
    /// The arrival time.
    pub at: Wall,
    /// The call was answered and not yet ended.
    pub is_first: bool,
}

/// A simulated node with its calls.
pub struct Node {
    /// Its tables.
    pub view: View,
    /// Its settings.
    pub settings: Settings,
    /// Its listeners.
    pub locals: LocalListeners,
    /// Its address.
    pub address: SocketAddr,
    /// Names proven by the sender's certificate; `None` as over UDP.
    pub proven: Option<Arc<[Box<str>]>>,
    /// Its simulated conditions.
    pub policy: SimulatedNodeConditions,
    /// The live calls.
    pub calls: Vec<Call>,
    /// Initial INVITEs that created a call, keyed by Call-ID, From tag and CSeq number.
    known: Vec<(String, CallId)>,
    /// Resources in use.
    pub books: HeldResources,
    /// Distinct final responses to each call's initial INVITE: Call-ID with CSeq number, status code and To tag.
    pub finals: BTreeSet<(String, u16, String)>,
    /// Opened CDR rows, in order.
    pub opened: Vec<CdrRow>,
    /// The replacements of open CDR rows, in order.
    pub revised: Vec<CdrRow>,
    /// Checkpoints that were asked for.
    pub points: Vec<CheckpointKind>,
    /// The last checkpoint of each call.
    kept: HashMap<CallId, StoredCheckpoint>,
    /// All outputs in order, for tests of ordering.
    pub done: Vec<String>,
    /// BYEs as they came, retransmissions included.
    pub byes: Vec<ReceivedBye>,
    /// Closed rows.
    pub rows: Vec<CdrRow>,
    /// The total reserved after each credit reservation for an answered call.
    pub reserved: Vec<Money>,
    /// The credit that the latest attempt reserved, by account or bundle.
    attempt_reservations: Vec<(Arc<str>, Money)>,
    /// Agreed media updates, in order.
    pub media_updates: Vec<RelayStreamUpdate>,
    /// Media updates for offers not yet answered.
    pub offers: Vec<RelayStreamUpdate>,
    /// Requests to the media engine, in order.
    pub engine: Vec<call::effect::MediaEngineRequest>,
    /// The accounts of each recording that was started.
    pub recordings: Vec<Vec<String>>,
    /// Requests of recording sessions, in order.
    pub siprec: Vec<call::effect::siprec::SiprecRequest>,
    /// Requests about the call's stream, in order.
    pub streams: Vec<call::effect::AudioStreamRequest>,
    /// The requests to mailboxes, which a test answers.
    pub voicemail: Vec<call::effect::voicemail::VoicemailRequest>,
    /// The coordinator of queues and rooms, which fails with the node.
    pub coordinator: coordinator::Coordinator,
    /// Gateway outcomes.
    pub outcomes: Vec<(String, GatewayOutcome)>,
    /// Metric events.
    pub events: Vec<MetricEvent>,
    /// Number of calls created.
    pub made: u64,
    /// Calls that reported their end.
    pub ended: u64,
    /// The parties' responses to takeovers.
    pub moved: Vec<(SocketAddr, TakeoverReinviteResponse)>,
    /// Calls that could not be taken over because they had no checkpoint.
    pub lost: u64,
    /// Checks invariants on all sent messages.
    pub wire: SipInvariantChecker,
    /// Messages sent through another node.
    pub through: u64,
    /// Messages addressed to [`Flow::ANY_CONNECTION`], including lost ones.
    pub to_any_connection: u64,
    /// This node's checkpoints are dropped instead of replicated.
    pub unprotected: bool,
    /// Checkpoints were lost at some point, so two nodes took over from the same one.
    pub lapsed: bool,
    /// The node has failed and does nothing until another replaces it.
    pub is_dead: bool,
    /// The node fails after this many more effects, possibly while processing an input.
    pub fuse: Option<u64>,
    /// After every input, replace each call with one restored from its checkpoint, if it has one.
    pub restores: bool,
    /// Number of calls replaced that way.
    pub restored: u64,
    /// Every executed effect with its call, if a test sets this to `Some`.
    pub effects: Option<Vec<(CallId, Effect)>>,
    /// The reports between the calls of a bridge that are under way, each with its time and its receiver.
    reports: Vec<(Instant, CallId, Input)>,
    seed: u64,
}

/// The last checkpoint of a call, and when it was written.
#[derive(Debug)]
struct StoredCheckpoint {
    /// The local copy.
    own: (Now, Vec<u8>),
    /// The standby's copy.
    replicated: (Now, Vec<u8>),
    /// The call has requested no checkpoint since.
    is_newest: bool,
}

/// Checkpoint bytes before the caller's leg: version, ID, RNG state and counters.
const CHECKPOINT_HEADER_BYTES: usize = 20;

impl Node {
    /// A node with these tables at this address.
    #[must_use]
    pub fn new(view: View, address: SocketAddr, seed: u64) -> Self {
        let local =
            call::LocalListener { transport: Transport::Udp, bound: address, advertised: address.to_string().into() };
        Self {
            view,
            settings: Settings { key_secret: Some(SrtpDerivationSecret::new([7; 32])), ..Settings::default() },
            locals: LocalListeners { sip: vec![local], ..LocalListeners::default() },
            address,
            proven: None,
            policy: SimulatedNodeConditions::default(),
            calls: Vec::new(),
            known: Vec::new(),
            books: HeldResources::default(),
            finals: BTreeSet::new(),
            opened: Vec::new(),
            revised: Vec::new(),
            points: Vec::new(),
            kept: HashMap::new(),
            done: Vec::new(),
            moved: Vec::new(),
            lost: 0,
            wire: SipInvariantChecker::default(),
            through: 0,
            to_any_connection: 0,
            unprotected: false,
            lapsed: false,
            is_dead: false,
            fuse: None,
            byes: Vec::new(),
            rows: Vec::new(),
            reserved: Vec::new(),
            attempt_reservations: Vec::new(),
            media_updates: Vec::new(),
            offers: Vec::new(),
            engine: Vec::new(),
            recordings: Vec::new(),
            siprec: Vec::new(),
            streams: Vec::new(),
            voicemail: Vec::new(),
            outcomes: Vec::new(),
            events: Vec::new(),
            made: 0,
            ended: 0,
            restores: false,
            restored: 0,
            effects: None,
            reports: Vec::new(),
            coordinator: Default::default(),
            seed,
        }
    }

    /// Handles a datagram.
    pub fn receive(&mut self, now: Now, net: &mut SimulatedNetwork, from: SocketAddr, bytes: Bytes) {
        let Ok(message) = Message::parse(bytes) else { return };
        if self.is_dead || message.check().is_err() {
            return;
        }
        let Some(at) = self.call_of(now, &message) else { return };
        if message.method() == sip::Method::Bye && message.is_request() {
            let is_first = matches!(self.calls[at].summary(now).state, "answered" | "connected");
            self.byes.push(ReceivedBye { from, at: now.wall, is_first });
        }
        let is_inside = from == self.address;
        let flow = if is_inside {
            Flow::between_calls()
        } else {
            Flow::new(self.policy.arrives_over.unwrap_or(Transport::Udp), self.address, from)
        };
        let flow = Flow { edge: self.edge_of(from).unwrap_or(0), ..flow };
        let message = if message.is_request() {
            message.from_source(flow.remote).proven_by(self.proven.clone())
        } else {
            message
        };
        self.input(now, net, at, Input::Message { message, flow });
    }

    /// Passes an input to a call.
    pub fn input(&mut self, now: Now, net: &mut SimulatedNetwork, at: usize, input: Input) {
        let cx = NodeContext { view: &self.view, settings: &self.settings, locals: &self.locals };
        self.calls[at].handle_input(&cx, now, input);
        self.perform(now, net, at);
    }

    /// Creates a call without an INVITE, and passes it its first input.
    pub fn begin(&mut self, now: Now, net: &mut SimulatedNetwork, input: Input) {
        self.create(now);
        self.input(now, net, self.calls.len() - 1, input);
    }

    fn create(&mut self, now: Now) -> CallId {
        self.made += 1;
        let id = CallId { shard: 1, epoch: 1, call: self.made };
        self.calls.push(Call::new(id, self.seed.wrapping_add(self.made), now));
        id
    }

    fn call_of(&mut self, now: Now, message: &Message) -> Option<usize> {
        let ours = if message.is_request() {
            message.to_tag().and_then(|tag| CallId::in_tag(tag.as_bytes()))
        } else {
            message.top_via().and_then(|via| CallId::in_branch(via.branch().as_bytes()))
        };
        let joined = || {
            let to = Uri::parse(message.uri())?.user?;
            CallId::parse(to.as_bytes())
        };
        let replaced = || CallId::in_tag(Replaces::parse(message.get(Name::Replaces)?)?.to_tag.as_bytes());
        if let Some(id) = ours.or_else(|| joined().filter(|_| message.is_request())).or_else(replaced) {
            return self.calls.iter().position(|call| call.id() == id);
        }
        if !message.is_request() {
            return None;
        }
        let key = setup_key(message);
        if let Some((_, id)) = self.known.iter().find(|(known, _)| *known == key) {
            let id = *id;
            return self.calls.iter().position(|call| call.id() == id);
        }
        if !matches!(message.method(), sip::Method::Invite | sip::Method::Message) {
            return None;
        }
        let id = self.create(now);
        self.known.push((key, id));
        Some(self.calls.len() - 1)
    }

    /// The earliest timer of any call.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let live = self.calls.iter().filter(|_| !self.is_dead);
        let report = self.reports.first().filter(|_| !self.is_dead).map(|(at, ..)| *at);
        live.filter_map(Call::poll_timeout).chain(report).min()
    }

    /// Runs the due timers of all calls.
    pub fn handle_timeout(&mut self, now: Now, net: &mut SimulatedNetwork) {
        if self.is_dead {
            return;
        }
        self.distribute(now);
        for (_, to, input) in std::mem::take(&mut self.reports) {
            if let Some(at) = self.calls.iter().position(|call| call.id() == to) {
                self.input(now, net, at, input);
            }
        }
        for at in (0..self.calls.len()).rev() {
            if self.calls[at].poll_timeout().is_some_and(|due| due <= now.mono) {
                let cx = NodeContext { view: &self.view, settings: &self.settings, locals: &self.locals };
                self.calls[at].handle_timeout(&cx, now);
                self.perform(now, net, at);
            }
        }
    }

    fn perform(&mut self, now: Now, net: &mut SimulatedNetwork, at: usize) {
        let (mut ended, mut reports, id) = (false, Vec::new(), self.calls[at].id());
        while let Some(effect) = self.calls[at].poll_effect() {
            if self.burns(&effect) {
                return;
            }
            if let Some(effects) = &mut self.effects {
                effects.push((self.calls[at].id(), effect.clone()));
            }
            if let Effect::Checkpoint(point) = effect {
                self.points.push(point);
                self.done.push(format!("{point:?}"));
                self.keep(now, at, point);
                continue;
            }
            self.coordinate(now, &effect);
            if let Effect::Bridge(report) = effect {
                reports.push(*report);
                continue;
            }
            let answer = self.perform_one(now, net, effect, &mut ended);
            if let Some(input) = answer {
                if !self.policy.bursting.is_empty() {
                    self.calls[at]
                        .set_bursting_accounts(self.policy.bursting.iter().map(|name| (*name).into()).collect());
                }
                let cx = NodeContext { view: &self.view, settings: &self.settings, locals: &self.locals };
                self.calls[at].handle_input(&cx, now, input);
            }
        }
        if ended {
            self.ended += 1;
            self.calls.remove(at);
        } else if self.restores {
            self.replace(now, at);
        }
        self.reports
            .extend(reports.into_iter().map(|(to, report)| (now.mono, to, Input::Bridge(Box::new((id, report))))));
    }

    /// Stores a checkpoint locally and on the simulated standby, which gets only a delta if just an ACK was added.
    fn keep(&mut self, now: Now, at: usize, point: CheckpointKind) {
        let id = self.calls[at].id();
        if self.unprotected {
            self.kept.entry(id).and_modify(|kept| kept.is_newest = false);
            return;
        }
        let own = (now, self.calls[at].checkpoint(now));
        let before = self.kept.remove(&id).filter(|kept| kept.is_newest && point == CheckpointKind::Acknowledged);
        let replicated = before.map_or_else(
            || own.clone(),
            |StoredCheckpoint { replicated: (written, before), .. }| {
                let replicated = (written, Checkpoint::with_caller_ack(&before).expect("a checkpoint of our own"));
                let again = |(written, bytes): &(Now, Vec<u8>)| {
                    let cx = NodeContext { view: &self.view, settings: &self.settings, locals: &self.locals };
                    let call = Call::restore(bytes, now.mono.since(written.mono), &cx, now);
                    let mut bytes = call.expect("a checkpoint of our own").checkpoint(now);
                    // Ignore the counters, which have advanced. A takeover allows for that.
                    bytes.reverse();
                    bytes.truncate(bytes.len() - CHECKPOINT_HEADER_BYTES);
                    bytes
                };
                let since = self.done.iter().rev().skip(1).take_while(|what| *what != "Answered");
                // Other traffic advances sequence numbers, which are not checkpointed each time.
                if since.into_iter().all(|what| matches!(what.as_str(), "200 INVITE" | "ACK again")) {
                    assert_eq!(again(&replicated), again(&own), "an ACK adds nothing else");
                }
                replicated
            },
        );
        self.kept.insert(id, StoredCheckpoint { own, replicated, is_newest: true });
    }

    /// Simulates a crash: restores every call from its last requested checkpoint.
    ///
    /// # Panics
    /// Panics if a checkpoint cannot be read.
    pub fn crash(&mut self, now: Now) {
        let cx = NodeContext { view: &self.view, settings: &self.settings, locals: &self.locals };
        for call in &mut self.calls {
            let (written, bytes) = &self.kept[&call.id()].own;
            let age = now.mono.since(written.mono);
            *call = Call::restore(bytes, age, &cx, now).expect("a checkpoint of our own");
        }
    }

    fn replace(&mut self, now: Now, at: usize) {
        if !self.calls[at].has_complete_checkpoint() {
            return;
        }
        let bytes = self.calls[at].checkpoint(now);
        let age = Duration::ZERO;
        let cx = NodeContext { view: &self.view, settings: &self.settings, locals: &self.locals };
        self.calls[at] = Call::restore(&bytes, age, &cx, now).expect("a checkpoint of our own");
        self.restored += 1;
    }

    fn perform_one(&mut self, now: Now, net: &mut SimulatedNetwork, effect: Effect, ended: &mut bool) -> Option<Input> {
        match effect {
            Effect::Send { bytes, to, mark, outline } => return self.transmit(now, net, (bytes, outline), to, mark),
            Effect::AcquireIngress { .. } => {
                self.books.admitted += i64::from(self.policy.admit.is_none());
                return Some(Input::Admitted(self.policy.admit.map_or(Ok(()), Err)));
            }
            Effect::AcquireEgress { attempt, target, flags, payers, wants, .. } => {
                let is_paid = self.reserve_for_attempt(&wants);
                let result = if is_paid { self.acquire_egress(&target, flags) } else { Err(ChannelRefusal::Credit) };
                let result = self.acquire_accounts(&payers, flags).and(result);
                self.books.acquired += i64::from(result.is_ok() && is_counted(&target));
                return Some(Input::EgressAcquired { attempt, result });
            }
            Effect::ListReservations { attempt } => {
                return Some(Input::AttemptReservations { attempt, totals: self.attempt_reservations.clone() });
            }
            Effect::Reserve { attempt, wants } => return self.reserve(attempt, wants),
            Effect::AwaitReconnect(absent) => return self.returned(absent.mark),
            Effect::ReleaseIngress { .. } => self.books.admitted -= 1,
            Effect::ReleaseEgress { target } => self.books.acquired -= i64::from(is_counted(&target)),
            Effect::Outcome { trunk, outcome, .. } => self.outcomes.push((trunk.to_string(), outcome)),
            Effect::Anchor { ports } => return self.serve_anchor(&ports),
            Effect::UpdateMedia(update) => self.update_media(*update),
            Effect::Stream(request) => self.streams.push(*request),
            Effect::Voicemail(request) => self.voicemail.push(*request),
            Effect::Engine(request) => self.engine.push(*request),
            Effect::Siprec(request) => return self.serve_recording_session(*request),
            Effect::FreeMedia => {
                self.books.anchored -= 1;
                return Some(Input::MediaFreed(Box::new(self.policy.media_stats)));
            }
            Effect::Record(record) => self.record(record),
            Effect::Event(MetricEvent::Transferring) => {
                return Some(Input::MediaMeasured(self.policy.media_stats.into()));
            }
            Effect::Event(event) => self.count(event),
            Effect::Delivered(delivery) => self.policy.deliveries.push(delivery),
            Effect::CheckDelivery(claim) => {
                return Some(Input::DeliveryChecked(self.policy.deliveries.contains(&claim).then_some(claim.caller)));
            }
            Effect::Inquire { id, inquiry } => {
                self.policy.inquiries.push(*inquiry);
                return self
                    .policy
                    .replies
                    .pop_front()
                    .flatten()
                    .map(|reply| Input::Replied { id, reply: reply.into() });
            }
            Effect::ExpectCallback { caller, period } => {
                self.settings.callbacks.expect_callbacks(now.mono, [(caller, period)]);
            }
            Effect::StartRecording { accounts } => self.recordings.push(accounts),
            Effect::ActionEnded(_)
            | Effect::Watch { .. }
            | Effect::Checkpoint(_)
            | Effect::Bridge(_)
            | Effect::Visit(_)
            | Effect::Note(_) => {}
            Effect::Ended => *ended = true,
        }
        None
    }

    fn transmit(
        &mut self,
        now: Now,
        net: &mut SimulatedNetwork,
        (bytes, outline): (Bytes, OutgoingMessageSummary),
        to: Flow,
        mark: u32,
    ) -> Option<Input> {
        self.to_any_connection += u64::from(to.connection == Flow::ANY_CONNECTION);
        let is_cut = to.edge != 0 && self.policy.is_edge_down;
        if self.policy.drops_large == Some(to.transport) && bytes.len() > 1300 {
            return None;
        }
        if is_cut
            || (self.policy.refuses_tcp && to.transport == Transport::Tcp)
            || self.policy.unreachable.contains(&to.remote)
        {
            return Some(Input::Unreachable { mark, tls: None });
        }
        if self.edge_of(to.remote).is_some_and(|edge| edge != to.edge) {
            return None;
        }
        self.note_final(&bytes);
        self.note(&bytes, outline);
        self.through += u64::from(to.edge != 0);
        let remote = if to.is_between_calls() { self.address } else { to.remote };
        let remote = self.policy.tcp_server.filter(|_| to.transport == Transport::Tcp).unwrap_or(remote);
        net.send(now.mono, self.address, remote, bytes);
        None
    }

    fn returned(&self, mark: u32) -> Option<Input> {
        let flow = Flow::new(self.policy.over.unwrap_or(Transport::Udp), self.address, self.policy.returned?);
        let (connection, edge) = (2 * u64::from(flow.transport.is_reliable()), self.edge_of(flow.remote).unwrap_or(0));
        Some(Input::Returned { mark, flow: Flow { connection, edge, ..flow } })
    }

    fn edge_of(&self, party: SocketAddr) -> Option<u64> {
        self.policy.nat.filter(|(address, _)| *address == party).map(|(_, edge)| edge)
    }

    fn update_media(&mut self, update: RelayStreamUpdate) {
        let replicated =
            if update.stage == NegotiationStage::Agreed { &mut self.media_updates } else { &mut self.offers };
        replicated.push(update);
    }

    fn record(&mut self, record: CdrOperation) {
        let what = match record {
            CdrOperation::Open(row) => {
                self.opened.push(*row);
                "open"
            }
            CdrOperation::End(_) => "end",
            CdrOperation::Revise(row) => return self.revised.push(*row),
            CdrOperation::Close(row) => {
                let what = if row.is_final { "final" } else { "close" };
                self.rows.push(*row);
                what
            }
        };
        self.done.push(what.to_owned());
    }

    fn count(&mut self, event: MetricEvent) {
        if let MetricEvent::Moved { remote, outcome } = event {
            self.moved.push((remote, outcome));
        }
        self.events.push(event);
    }

    /// Records a sent message's method or status code.
    fn note(&mut self, bytes: &Bytes, outline: OutgoingMessageSummary) {
        let Ok(message) = Message::parse(bytes.clone()) else { return };
        self.wire.note(&message, outline);
        let within = if message.is_request() && message.to_tag().is_some() { " again" } else { "" };
        let what = match message.code() {
            Some(code) => format!("{code} {}", message.method().token()),
            None => format!("{}{within}", message.method().token()),
        };
        self.done.push(what);
    }

    /// Records a final response to a test caller's initial INVITE, whose CSeq number is 1 or 2.
    fn note_final(&mut self, bytes: &Bytes) {
        let Ok(message) = Message::parse(bytes.clone()) else { return };
        let (Some(code), Some(cseq)) = (message.code().filter(|code| *code >= 200), message.cseq()) else { return };
        let key = format!("{} {}", message.call_id(), cseq.number);
        if cseq.method == sip::Method::Invite && self.known.iter().any(|(known, _)| *known == setup_key(&message)) {
            self.finals.insert((key, code, message.to_tag().unwrap_or("").to_owned()));
        }
    }
}

/// The test kit counts no channels for SIP users.
fn is_counted(target: &AttemptTarget) -> bool {
    target.trunk().is_some_and(|trunk| !trunk.is_local_party())
}

/// The key that identifies an initial INVITE.
fn setup_key(message: &Message) -> String {
    let number = message.cseq().map_or(0, |cseq| cseq.number);
    format!("{} {} {number}", message.call_id(), message.from_tag().unwrap_or(""))
}
