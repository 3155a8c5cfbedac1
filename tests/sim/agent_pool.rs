//! The user agents of one partner on one socket: a `testkit` agent per call, optionally behind NAT.

use crate::event_log;
use crate::parties::{PREMIUM_NUMBER, Party, PartyRole, SharedDialogs, UnansweredCall};
use crate::wire::SimUdpSocket;
use bytes::Bytes;
use primitives::clock::{Instant, Now, Wall};
use sip::{Message, MessageBuilder, Method};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use switch::transport::net::DatagramSocket;
use testkit::Agent;

/// How long an agent is kept after its last message, unless its call is up.
const AGENT_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The polling interval for agents when nothing arrives.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Every callee answers within this time, even if it is called twice.
const MAX_RING_TIME: Duration = Duration::from_secs(12);

/// One party of one call.
pub(crate) struct PooledAgent {
    pub(crate) agent: Agent,
    pub(crate) kind: PartyRole,
    /// The hosts that it has sent to. A NAT lets in no other (address-dependent filtering, RFC 4787 §5).
    contacted: BTreeSet<IpAddr>,
    active: Instant,
    /// When its first message was sent, and to which node.
    first: Option<(Duration, IpAddr)>,
}

/// See the module.
pub(crate) struct AgentPool {
    socket: SimUdpSocket,
    began: tokio::time::Instant,
    talking: SharedDialogs,
    /// By Call-ID.
    pub(crate) lines: BTreeMap<String, PooledAgent>,
}

impl AgentPool {
    pub(crate) fn new(at: &str, talking: SharedDialogs) -> turmoil::Result<Self> {
        Ok(Self {
            socket: SimUdpSocket::bind(at.parse()?)?,
            began: tokio::time::Instant::now(),
            talking,
            lines: BTreeMap::new(),
        })
    }

    fn now(&self) -> Now {
        let elapsed = u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX / 2);
        Now { mono: Instant::from_micros(1_000_000 + elapsed), wall: Wall(1_790_000_000_000 + elapsed / 1000) }
    }

    /// Waits for a message or a timer, at most until then.
    pub(crate) async fn wait(&self, until: Option<tokio::time::Instant>) {
        let now = self.now().mono;
        let due = self.lines.values().filter_map(|line| line.agent.poll_timeout()).min();
        let due =
            tokio::time::Instant::now() + due.map_or(IDLE_POLL_INTERVAL, |due| due.since(now).min(IDLE_POLL_INTERVAL));
        let readable = std::future::poll_fn(|cx| self.socket.poll_readable(cx));
        let _ = tokio::time::timeout_at(until.map_or(due, |until| until.min(due)), readable).await;
    }

    /// Places a call.
    pub(crate) fn call(&mut self, mut agent: Agent, kind: PartyRole, number: &str) {
        let (now, call_id) = (self.now(), format!("call-of-{}", agent.name));
        agent.call(now, number);
        let line = self.lines.entry(call_id.clone()).or_insert(PooledAgent::new(agent, kind, now));
        line.flush(&call_id, now, &self.socket, &self.talking);
    }

    /// Handles received messages and due timers. `callee` creates the agent for a new INVITE; `hangs_up` selects the
    /// kinds of party that end their calls now.
    pub(crate) fn work(
        &mut self,
        mut callee: impl FnMut(SocketAddr) -> Option<Agent>,
        hangs_up: impl Fn(PartyRole) -> bool,
    ) {
        let (mut buffer, now) = ([0; 4096], self.now());
        while let Ok((length, from)) = self.socket.try_receive(&mut buffer) {
            self.receive(now, from, Bytes::copy_from_slice(&buffer[..length]), &mut callee);
        }
        for (call_id, line) in &mut self.lines {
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
                line.flush(call_id, now, &self.socket, &self.talking);
            }
        }
        self.lines.retain(|_, line| line.agent.is_talking() || now.mono.since(line.active) < AGENT_IDLE_TIMEOUT);
    }

    fn receive(&mut self, now: Now, from: SocketAddr, bytes: Bytes, callee: impl FnOnce(SocketAddr) -> Option<Agent>) {
        let Ok(message) = Message::parse(bytes.clone()) else { return };
        let call_id = message.call_id();
        if !self.lines.contains_key(call_id) && message.is_request() && message.to_tag().is_none() {
            let is_filtered =
                |line: &PooledAgent| !line.admits(from) && message.uri().contains(&line.agent.address.to_string());
            if message.method() == Method::Options && !self.lines.values().any(is_filtered) {
                let _ = self.socket.try_send(&MessageBuilder::response(&message, 200, None, "pong").finish(), from);
            } else if message.method() == Method::Invite {
                self.lines.extend(
                    callee(from).map(|agent| (call_id.to_owned(), PooledAgent::new(agent, PartyRole::Callee, now))),
                );
            }
        }
        let Some(line) = self.lines.get_mut(call_id) else { return };
        // A party that has hung up no longer has the dialog (RFC 3261 §15.1.1).
        if line.admits(from) && line.agent.seen.ended && message.is_request() && message.method() == Method::Options {
            let _ = self.socket.try_send(&MessageBuilder::response(&message, 481, None, "").finish(), from);
        } else if line.admits(from) {
            tracing::debug!(call_id, %from, "gets {}", summary(&bytes));
            line.agent.receive(now, from, bytes);
            // A failure response ends all early dialogs (RFC 3261 §12.3).
            if line.agent.seen.finals.first().is_some_and(|code| *code >= 300) {
                line.agent.forget();
            }
            line.flush(call_id, now, &self.socket, &self.talking);
        }
    }
}

/// The lines that identify a message, for the log.
fn summary(message: &[u8]) -> String {
    let text = String::from_utf8_lossy(message);
    let signalling =
        text.lines().filter(|line| ["CSeq:", "Contact:", "Reason:"].iter().any(|name| line.starts_with(name)));
    text.lines().take(1).chain(signalling).collect::<Vec<_>>().join(" | ")
}

impl PooledAgent {
    const fn new(agent: Agent, kind: PartyRole, now: Now) -> Self {
        Self { agent, kind, contacted: BTreeSet::new(), active: now.mono, first: None }
    }

    fn admits(&self, from: SocketAddr) -> bool {
        self.kind != PartyRole::NatCaller || self.contacted.contains(&from.ip())
    }

    /// Sends what the agent has written, and publishes what it believes.
    fn flush(&mut self, call_id: &str, now: Now, socket: &SimUdpSocket, talking: &SharedDialogs) {
        self.active = now.mono;
        for (peer, bytes) in self.agent.drain() {
            tracing::debug!(call_id, to = %peer, "sends {}", summary(&bytes));
            self.contacted.insert(peer.ip());
            self.first.get_or_insert((event_log::now(), peer.ip()));
            // A lost message is sent again by its transaction.
            let _ = socket.try_send(&bytes, peer);
        }
        let (port, now) = (self.agent.script.port, event_log::now());
        let (seen, Some((invited, node))) = (&self.agent.seen, self.first) else { return };
        let (status, mut unanswered) = (seen.finals.first().copied(), talking.unanswered.borrow_mut());
        if status == Some(200) {
            unanswered.remove(call_id);
        } else if seen.provisionals.contains(&180)
            && self.kind != PartyRole::Thief
            && unanswered.get(call_id).is_none_or(|call| call.status.is_none())
        {
            let period = invited..status.map_or(invited + MAX_RING_TIME, |_| now);
            unanswered.insert(call_id.to_owned(), UnansweredCall { node, period, status });
        }
        let target = self.agent.media_target().filter(|_| self.agent.is_talking());
        let (mut ended, mut talking) = (talking.ended.borrow_mut(), talking.up.borrow_mut());
        let Some(target) = target else {
            // Fraud control may end a call before its parties have heard each other.
            let is_fraud = seen.invite.as_ref().is_some_and(|invite| invite.uri().contains(PREMIUM_NUMBER));
            let is_cut = !is_fraud && (seen.requests.contains(&Method::Bye) || seen.timeouts > 0);
            ended.extend(talking.remove(&port).map(|party| (call_id.to_owned(), (Party { is_cut, ..party }, now))));
            return;
        };
        let new = || Party {
            call_id: call_id.to_owned(),
            kind: self.kind,
            target,
            connected: now,
            signalled: now,
            heard: now,
            silence: std::time::Duration::ZERO,
            gives_up: false,
            peer: None,
            invited,
            nodes: BTreeSet::from([node]),
            is_cut: false,
        };
        let party = talking.entry(port).or_insert_with(new);
        party.nodes.insert(target.ip());
        if party.target != target {
            (party.target, party.signalled) = (target, now);
        }
    }
}
