//! The user agents of one partner on one socket: a `testkit` agent per call, optionally behind NAT.

use crate::call_log::{FinalResponse, MediaMove, PartyEvent, PlacedCall, SLOW_RESPONSE_TIME};
use crate::event_log;
use crate::nat::Nat;
use crate::parties::{Dialogs, Party, PartyRole, SharedDialogs};
use crate::run::FULL_CHECK_INTERVAL;
use crate::wire::SimUdpSocket;
use bytes::Bytes;
use call_record::CallId;
use primitives::clock::{Instant, Now, Wall};
use sip::{Message, MessageBuilder, Method};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use switch::transport::net::DatagramSocket;
use testkit::Agent;

/// How long an agent is kept after its last message, unless its call is up.
const AGENT_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The polling interval for agents when nothing arrives.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A node's BYE that has crossed the party's own arrives within this time, even if its retransmissions have backed off.
const CROSSING_BYE_TIME: Duration = Duration::from_millis(4500);
/// Two nodes that cannot ask each other may both find a dialog alive, and end it within this time.
const CONCURRENT_BYE_TIME: Duration = Duration::from_millis(1500);

/// One party of one call.
pub(crate) struct PooledAgent {
    pub(crate) agent: Agent,
    pub(crate) kind: PartyRole,
    /// The serial number of its [`PlacedCall`]. The thief's calls have none.
    serial: Option<u64>,
    /// It needs [`SLOW_RESPONSE_TIME`] for a CANCEL or re-INVITE.
    pub(crate) is_slow: bool,
    /// A slow request and all that has arrived behind it, in order, and when they are handled.
    backlog: Vec<Datagram>,
    backlog_due: Option<Instant>,
    /// The requests that have waited, so that their retransmissions do not wait again.
    delayed: BTreeSet<String>,
    active: Instant,
    /// When it was created, by the simulation's clock.
    began: Duration,
    /// From when on every node can know that a BYE has ended its dialog.
    left: Option<Duration>,
    /// A node has ended its call with a BYE.
    has_been_hung_up: bool,
    /// The branches of the BYEs that came after its dialog had ended.
    late_byes: BTreeSet<String>,
}

struct Datagram {
    from: SocketAddr,
    bytes: Bytes,
}

/// A partner's SIP port.
pub(crate) struct Port {
    socket: SimUdpSocket,
    nat: Option<Rc<RefCell<Nat>>>,
}

/// See the module.
pub(crate) struct AgentPool {
    pub(crate) port: Port,
    began: tokio::time::Instant,
    talking: SharedDialogs,
    /// By Call-ID.
    pub(crate) lines: BTreeMap<String, PooledAgent>,
    /// The responses that belong to no call, from the last [`AgentPool::work`].
    pub(crate) other_responses: Vec<Message>,
}

impl Port {
    pub(crate) fn send(&self, bytes: &[u8], to: SocketAddr) {
        if let Some(nat) = &self.nat {
            nat.borrow_mut().note_sent(to.ip(), event_log::now());
        }
        // A lost message is sent again by its transaction.
        let _ = self.socket.try_send(bytes, to);
    }

    fn receive(&self) -> Option<Datagram> {
        let mut buffer = [0; 4096];
        loop {
            let (length, from) = self.socket.try_receive(&mut buffer).ok()?;
            if self.nat.as_ref().is_none_or(|nat| nat.borrow_mut().admit(from.ip(), event_log::now())) {
                return Some(Datagram { from, bytes: Bytes::copy_from_slice(&buffer[..length]) });
            }
        }
    }
}

impl AgentPool {
    pub(crate) fn new(at: SocketAddr, nat: Option<Rc<RefCell<Nat>>>, talking: SharedDialogs) -> turmoil::Result<Self> {
        Ok(Self {
            port: Port { socket: SimUdpSocket::bind(at)?, nat },
            began: tokio::time::Instant::now(),
            talking,
            lines: BTreeMap::new(),
            other_responses: Vec::new(),
        })
    }

    fn now(&self) -> Now {
        let elapsed = u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX / 2);
        Now { mono: Instant::from_micros(1_000_000 + elapsed), wall: Wall(1_790_000_000_000 + elapsed / 1000) }
    }

    /// Waits for a message or a timer, at most until then.
    pub(crate) async fn wait(&self, until: Option<tokio::time::Instant>) {
        let now = self.now().mono;
        let due = self.lines.values().flat_map(|line| [line.agent.poll_timeout(), line.backlog_due]).flatten().min();
        let due =
            tokio::time::Instant::now() + due.map_or(IDLE_POLL_INTERVAL, |due| due.since(now).min(IDLE_POLL_INTERVAL));
        let readable = std::future::poll_fn(|cx| self.port.socket.poll_readable(cx));
        let _ = tokio::time::timeout_at(until.map_or(due, |until| until.min(due)), readable).await;
    }

    /// Places a call.
    pub(crate) fn call(&mut self, mut line: PooledAgent, number: &str) {
        let now = self.now();
        let call_id = format!("call-of-{}", line.agent.name);
        line.agent.call(now, number);
        line.flush(&call_id, now, &self.port, &self.talking);
        self.lines.insert(call_id, line);
    }

    /// Handles received messages and due timers. `callee` creates the party for a new INVITE; `hangs_up` selects the
    /// kinds of party that end their calls now.
    pub(crate) fn work(
        &mut self,
        mut callee: impl FnMut(SocketAddr, &Message) -> Option<PooledAgent>,
        hangs_up: impl Fn(PartyRole) -> bool,
    ) {
        let now = self.now();
        self.other_responses.clear();
        while let Some(datagram) = self.port.receive() {
            self.receive(now, datagram, &mut callee);
        }
        for (call_id, line) in &mut self.lines {
            if line.backlog_due.is_some_and(|due| due <= now.mono) {
                line.backlog_due = None;
                for datagram in std::mem::take(&mut line.backlog) {
                    line.handle(call_id, now, datagram, &self.port, &self.talking);
                }
            }
            let agent = &mut line.agent;
            let is_due = agent.poll_timeout().is_some_and(|due| due <= now.mono);
            if is_due {
                agent.handle_timeout(now);
            }
            let gives_up = self.talking.up.borrow().get(&agent.script.port).is_some_and(|party| party.gives_up);
            // A 2xx that is never acknowledged ends the call (RFC 3261 §13.3.1.4).
            let ends = agent.is_talking() && (gives_up || hangs_up(line.kind) || agent.seen.timeouts > 0);
            if ends {
                agent.hang_up(now);
            }
            if is_due || ends {
                line.flush(call_id, now, &self.port, &self.talking);
            }
        }
        self.lines.retain(|_, line| line.agent.is_talking() || now.mono.since(line.active) < AGENT_IDLE_TIMEOUT);
    }

    fn receive(
        &mut self,
        now: Now,
        datagram: Datagram,
        callee: impl FnOnce(SocketAddr, &Message) -> Option<PooledAgent>,
    ) {
        let Ok(message) = Message::parse(datagram.bytes.clone()) else { return };
        let call_id = message.call_id();
        if !self.lines.contains_key(call_id) {
            if !message.is_request() {
                self.other_responses.push(message);
                return;
            }
            if message.to_tag().is_none() && message.method() == Method::Options {
                self.port.send(&MessageBuilder::response(&message, 200, None, "pong").finish(), datagram.from);
            } else if message.to_tag().is_none()
                && message.method() == Method::Invite
                && let Some(line) = callee(datagram.from, &message)
            {
                self.lines.insert(call_id.to_owned(), line);
            }
        }
        let Some(line) = self.lines.get_mut(call_id) else { return };
        if line.backlog_due.is_none() && line.starts_delay(&message) {
            line.backlog_due = Some(now.mono + SLOW_RESPONSE_TIME);
        }
        if line.backlog_due.is_some() {
            line.backlog.push(datagram);
        } else {
            line.handle(call_id, now, datagram, &self.port, &self.talking);
        }
    }
}

fn branch(message: &Message) -> &str {
    message.top_via().map_or("", |via| via.branch())
}

/// The lines that identify a message, for the log.
fn summary(message: &[u8]) -> String {
    let text = String::from_utf8_lossy(message);
    let signalling =
        text.lines().filter(|line| ["CSeq:", "Contact:", "Reason:"].iter().any(|name| line.starts_with(name)));
    text.lines().take(1).chain(signalling).collect::<Vec<_>>().join(" | ")
}

impl PooledAgent {
    pub(crate) fn new(agent: Agent, kind: PartyRole, serial: Option<u64>) -> Self {
        Self {
            agent,
            kind,
            serial,
            is_slow: false,
            backlog: Vec::new(),
            backlog_due: None,
            delayed: BTreeSet::new(),
            active: Instant::default(),
            began: event_log::now(),
            left: None,
            has_been_hung_up: false,
            late_byes: BTreeSet::new(),
        }
    }

    /// Whether this is the first transmission of a request that the party is slow to respond to.
    fn starts_delay(&mut self, message: &Message) -> bool {
        if !self.is_slow || !message.is_request() {
            return false;
        }
        let is_reinvite = message.method() == Method::Invite && message.to_tag().is_some();
        (is_reinvite || message.method() == Method::Cancel) && self.delayed.insert(branch(message).to_owned())
    }

    /// The status for a request that the agent would treat differently from a real phone.
    fn objection(&self, request: &Message) -> Option<u16> {
        let seen = &self.agent.seen;
        if !request.is_request() || request.to_tag().is_none() || request.method() == Method::Ack {
            return None;
        }
        // After a BYE the dialog is gone, whatever the CSeq (RFC 3261 §15.1.1). The agent repeats its own responses.
        if seen.ended && !seen.within.iter().any(|earlier| branch(earlier) == branch(request)) {
            return Some(481);
        }
        // A caller accepts no INVITE while its own is in progress (RFC 3261 §14.2).
        let is_in_early_dialog = seen.finals.is_empty() && seen.tags.iter().any(|tag| request.from_tag() == Some(tag));
        if is_in_early_dialog && request.method() == Method::Invite {
            return Some(491);
        }
        None
    }

    fn handle(&mut self, call_id: &str, now: Now, datagram: Datagram, port: &Port, talking: &Dialogs) {
        let Datagram { from, bytes } = datagram;
        tracing::debug!(call_id, serial = self.serial, %from, "gets {}", summary(&bytes));
        if let Ok(request) = Message::parse(bytes.clone())
            && let Some(status) = self.objection(&request)
        {
            tracing::debug!(call_id, serial = self.serial, to = %from, "sends {status}");
            port.send(&MessageBuilder::response(&request, status, None, "").finish(), from);
            if request.method() == Method::Bye {
                self.note_late_bye(call_id, &request, talking);
            }
            return;
        }
        let was_talking = self.agent.is_talking();
        self.agent.receive(now, from, bytes);
        let at = event_log::now();
        if was_talking && !self.agent.is_talking() {
            self.has_been_hung_up = true;
            self.left = Some(at + CONCURRENT_BYE_TIME);
        }
        if self.left.is_none() && self.agent.seen.replies.contains(&(Method::Bye, 200)) {
            self.left = Some(at + CROSSING_BYE_TIME);
        }
        // A failure response ends all early dialogs (RFC 3261 §12.3).
        if self.agent.seen.finals.first().is_some_and(|code| *code >= 300) {
            self.agent.forget();
        }
        self.flush(call_id, now, port, talking);
    }

    /// Records a BYE for the ended dialog, unless it may have crossed the one that ended it.
    fn note_late_bye(&mut self, call_id: &str, bye: &Message, talking: &Dialogs) {
        let at = event_log::now();
        if self.late_byes.insert(branch(bye).to_owned()) && self.left.is_some_and(|left| left <= at) {
            let bye = PartyEvent { call_id: call_id.to_owned(), at, is_unused_leg: false };
            self.update_call(talking, |call| call.second_byes.push(bye));
        }
    }

    fn update_call(&self, talking: &Dialogs, update: impl FnOnce(&mut PlacedCall)) {
        let mut calls = talking.placed.borrow_mut();
        if let Some(call) = self.serial.and_then(|serial| calls.get_mut(&serial)) {
            update(call);
        }
    }

    /// Sends what the agent has written, and publishes what it believes.
    fn flush(&mut self, call_id: &str, now: Now, port: &Port, talking: &Dialogs) {
        self.active = now.mono;
        for (peer, bytes) in self.agent.drain() {
            tracing::debug!(call_id, serial = self.serial, to = %peer, "sends {}", summary(&bytes));
            port.send(&bytes, peer);
        }
        if self.kind != PartyRole::Callee {
            self.publish_setup(talking);
        }
        match self.agent.media_target() {
            Some(target) if self.agent.is_talking() => self.publish_target(call_id, target, talking),
            Some(_) | None => self.publish_end(call_id, talking),
        }
    }

    fn publish_setup(&self, talking: &Dialogs) {
        let seen = &self.agent.seen;
        let at = event_log::now();
        self.update_call(talking, |call| {
            if call.rang.is_none() && seen.provisionals.contains(&180) {
                call.rang = Some(at);
            }
            if call.response.is_none() {
                call.response = seen.finals.first().map(|status| FinalResponse { status: *status, at });
            }
            if call.shard.is_none() {
                let tag = seen.answer.as_ref().and_then(Message::to_tag).or(seen.tags.first().map(String::as_str));
                call.shard = tag.and_then(|tag| CallId::in_tag(tag.as_bytes())).map(|id| id.shard);
            }
        });
    }

    fn publish_target(&self, call_id: &str, target: SocketAddr, talking: &Dialogs) {
        let now = event_log::now();
        let mut up = talking.up.borrow_mut();
        let party = up.entry(self.agent.script.port).or_insert_with(|| Party {
            call_id: call_id.to_owned(),
            serial: self.serial,
            kind: self.kind,
            target,
            targets: BTreeSet::new(),
            relay: target.ip(),
            connected: now,
            signalled: now,
            heard: now,
            silence: Duration::ZERO,
            gives_up: false,
            has_lost_flow: false,
            peer: None,
            invited: self.began,
        });
        if party.targets.is_empty() || party.target != target {
            party.target = target;
            party.targets.insert(target);
            party.signalled = now;
            self.update_call(talking, |call| call.moves.push(MediaMove { node: target.ip(), at: now }));
        }
    }

    fn publish_end(&self, call_id: &str, talking: &Dialogs) {
        let Some(party) = talking.up.borrow_mut().remove(&self.agent.script.port) else { return };
        let at = event_log::now();
        let is_cut = self.has_been_hung_up || self.agent.seen.timeouts > 0;
        let is_unused_leg = self.kind == PartyRole::Callee && party.peer.is_none();
        // The audio may have returned since the last look.
        talking.note_silence(&party, at.saturating_sub(FULL_CHECK_INTERVAL), true);
        self.update_call(talking, |call| {
            if is_cut {
                call.cuts.push(PartyEvent { call_id: call_id.to_owned(), at, is_unused_leg });
            } else if !is_unused_leg {
                call.hung_up.get_or_insert(at);
            }
        });
        talking.ended.borrow_mut().insert(call_id.to_owned(), (party, at));
    }
}
