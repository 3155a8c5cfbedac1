//! One actor per connection. It opens the connection, writes in order, reads and frames, and ends on close, framing
//! error, stall or idle timeout.

use super::gate::network;
use super::link::{ALERT, HANDSHAKE, Link, Open, Reader, Writer};
use super::notices::Trouble;
use super::silence::Silence;
use super::tls::Names;
use super::{Handling, Inbox, Outgoing, Transports, WRITES, web};
use bytes::Bytes;
use parking_lot::Mutex;
use ractor::{Actor, ActorId, ActorProcessingErr, ActorRef, MessagingErr};
use rustc_hash::FxHashMap;
use sip::frame::{Frame, FrameError, Framer};
use sip::{Flow, TlsFault, Transport};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use supervise::Task;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::{Instant, timeout, timeout_at};

/// A peer that does not take our bytes for so long is gone.
const STALL: Duration = Duration::from_secs(10);
/// How long a peer is told that we leave.
const FAREWELL: Duration = Duration::from_secs(1);

/// Connection timeouts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// From the first byte of a message to its last: who sends slower holds the connection for nothing.
    pub(super) message: Duration,
    /// A connection over which nothing came for so long is closed; RFC 5626 keep-alives come every two minutes.
    pub(super) idle: Duration,
    /// A request over it is given up after this (64 × T1, RFC 3261 §17.1), and so is a connection over which nothing
    /// came since.
    pub(super) answer: Duration,
    /// To agree on TLS.
    pub(super) handshake: Duration,
    /// An idle WebSocket is pinged this often (RFC 7118 §6); reverse proxies close it after 30 to 60 s.
    pub(super) ping: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            message: Duration::from_secs(30),
            idle: Duration::from_secs(3600),
            answer: Duration::from_secs(32),
            handshake: Duration::from_secs(5),
            ping: Duration::from_secs(25),
        }
    }
}

struct Entry {
    actor: ActorRef<Act>,
    remote: Remote,
    pending: Arc<AtomicUsize>,
    silence: Arc<Silence>,
    names: Arc<OnceLock<Names>>,
}

/// What the table and the actor of a connection share.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) silence: Arc<Silence>,
    /// The names proven by the peer's certificate.
    pub(super) names: Arc<OnceLock<Names>>,
}

/// Two connections to one address differ where one of them is encrypted.
type Remote = (Transport, SocketAddr);

#[derive(Default)]
struct Table {
    by_id: FxHashMap<u64, Entry>,
    by_remote: FxHashMap<Remote, u64>,
    /// The newest connection that each host has opened.
    by_host: FxHashMap<(Transport, IpAddr), u64>,
    by_source: FxHashMap<IpAddr, usize>,
    by_actor: FxHashMap<ActorId, u64>,
}

/// The living connections.
pub(super) struct Connections {
    table: Mutex<Table>,
    last: AtomicU64,
}

impl Default for Connections {
    /// Connection IDs start from the current time, above any earlier process's, since persisted registrations must not
    /// refer to another peer's connection.
    fn default() -> Self {
        Self { table: Mutex::default(), last: AtomicU64::new(supervise::now().wall.0 * 1_000) }
    }
}

impl Connections {
    /// A number that no connection of this node had before.
    pub(super) fn mint(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// `is_ours`: we have opened it, and know who is there.
    pub(super) fn add(&self, flow: Flow, actor: ActorRef<Act>, Shared { silence, names }: Shared, is_ours: bool) {
        let (mut table, remote) = (self.table.lock(), (flow.transport, flow.remote));
        // Connecting from a carrier's address does not prove identity (RFC 5923 §9), so an inbound TLS connection is
        // not reused for that address.
        if is_ours || flow.transport != Transport::Tls {
            table.by_remote.insert(remote, flow.connection);
        }
        if !is_ours {
            table.by_host.insert((flow.transport, flow.remote.ip()), flow.connection);
        }
        *table.by_source.entry(network(flow.remote.ip())).or_default() += 1;
        table.by_actor.insert(actor.get_id(), flow.connection);
        let entry = Entry { actor, remote, pending: Arc::default(), silence, names };
        table.by_id.insert(flow.connection, entry);
    }

    pub(super) fn forget(&self, who: ActorId) {
        let mut table = self.table.lock();
        let Some(id) = table.by_actor.remove(&who) else { return };
        let Some(entry) = table.by_id.remove(&id) else { return };
        if table.by_remote.get(&entry.remote) == Some(&id) {
            table.by_remote.remove(&entry.remote);
        }
        let host = (entry.remote.0, entry.remote.1.ip());
        if table.by_host.get(&host) == Some(&id) {
            table.by_host.remove(&host);
        }
        let source = network(entry.remote.1.ip());
        let left = table.by_source.get_mut(&source).map(|count| {
            *count -= 1;
            *count
        });
        if left == Some(0) {
            table.by_source.remove(&source);
        }
    }

    /// Drops what an earlier supervisor left: its connections ended with it.
    pub(super) fn clear(&self) {
        *self.table.lock() = Table::default();
    }

    /// All connections, and those of one source.
    pub(super) fn count(&self, source: IpAddr) -> (usize, usize) {
        let table = self.table.lock();
        (table.by_id.len(), table.by_source.get(&network(source)).copied().unwrap_or(0))
    }

    /// Who the peer at the other end has proved to be.
    pub(super) fn names(&self, connection: u64) -> Option<Names> {
        self.table.lock().by_id.get(&connection).and_then(|entry| entry.names.get().cloned())
    }

    /// Queues a message on the flow's own connection, else on any to the same address.
    ///
    /// # Errors
    /// The message, if no connection leads there; nothing, if its queue is full (the message is dropped and counted).
    pub(super) fn tell(&self, flow: &Flow, outgoing: Outgoing) -> Result<(), Option<Outgoing>> {
        let table = self.table.lock();
        let living = |id: &u64| table.by_id.get(id).filter(|entry| !entry.is_given_up());
        let by_remote = || table.by_remote.get(&(flow.transport, flow.remote)).and_then(living);
        let entry = match flow.connection {
            Flow::ANY_CONNECTION => table.by_host.get(&(flow.transport, flow.remote.ip())).and_then(living),
            connection => living(&connection).or_else(by_remote),
        };
        let Some(entry) = entry else { return Err(Some(outgoing)) };
        if entry.pending.fetch_add(1, Ordering::Relaxed) >= WRITES {
            entry.pending.fetch_sub(1, Ordering::Relaxed);
            metrics::counter!("tandem_queue_full_total", "queue" => "connection").increment(1);
            return Err(None);
        }
        let permit = Permit(Arc::clone(&entry.pending));
        match entry.actor.send_message(Act::Write(outgoing, permit)) {
            Ok(()) => Ok(()),
            // It has just ended and is not yet forgotten.
            Err(MessagingErr::SendErr(Act::Write(outgoing, _))) => Err(Some(outgoing)),
            Err(_) => Err(None),
        }
    }
}

impl Entry {
    /// Whether a request over it has run out and nothing came since: it ends, and another one may do better.
    fn is_given_up(&self) -> bool {
        let is_final = self.silence.is_final();
        if is_final {
            let _ = self.actor.cast(Act::Closed);
        }
        is_final
    }
}

/// A place in a connection's queue; given back when dropped.
pub(super) struct Permit(Arc<AtomicUsize>);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What a connection is asked.
pub(super) enum Act {
    /// Begin: connect if need be, agree on TLS, then read. What is to be written waits behind it, in its order.
    Begin(Link),
    Write(Outgoing, Permit),
    /// Answer a keep-alive (RFC 5626 §4.4.1).
    Pong,
    /// Ping an idle WebSocket.
    Ping,
    /// Tell a peer that begins with TLS that it is not spoken here.
    Alert,
    /// Reading has ended.
    Closed,
}

pub(super) struct Arguments {
    pub(super) flow: Flow,
    pub(super) transports: Arc<Transports>,
    pub(super) inbox: Arc<dyn Inbox>,
    pub(super) shared: Shared,
}

pub(super) struct State {
    flow: Flow,
    transports: Arc<Transports>,
    inbox: Arc<dyn Inbox>,
    shared: Shared,
    writer: Option<Writer>,
    reading: Option<Task>,
    /// Why the connection could not be opened, for the messages that were queued for it.
    tls_fault: Option<TlsFault>,
    /// See [`Pongs`].
    pong_waits: Arc<AtomicBool>,
}

/// Coalesces keepalive replies, so that a peer that sends keepalives without reading cannot fill the mailbox.
struct Pongs {
    actor: ActorRef<Act>,
    waits: Arc<AtomicBool>,
}

impl Pongs {
    fn ask(&self) {
        if !self.waits.swap(true, Ordering::AcqRel) {
            let _ = self.actor.cast(Act::Pong);
        }
    }
}

/// The actor of one connection.
pub(super) struct Connection;

impl Actor for Connection {
    type Msg = Act;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(&self, _: ActorRef<Act>, arguments: Arguments) -> Result<State, ActorProcessingErr> {
        let Arguments { flow, transports, inbox, shared } = arguments;
        Ok(State {
            flow,
            transports,
            inbox,
            shared,
            writer: None,
            reading: None,
            tls_fault: None,
            pong_waits: Arc::default(),
        })
    }

    async fn post_stop(&self, _: ActorRef<Act>, state: &mut State) -> Result<(), ActorProcessingErr> {
        if state.reading.take().is_some() {
            state.inbox.closed(state.flow);
        }
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<Act>, act: Act, state: &mut State) -> Result<(), ActorProcessingErr> {
        match act {
            Act::Begin(link) => match state.transports.open(link, state.flow, state.inbox.as_ref()).await {
                Ok(open) => state.begin(&myself, open),
                Err(fault) => {
                    // Draining fails the queued writes, which notifies their senders.
                    state.tls_fault = fault;
                    myself.drain()?;
                }
            },
            Act::Write(outgoing, _permit) => {
                state.shared.silence.asks(&outgoing.bytes, outgoing.sender);
                if !state.write(&outgoing.bytes).await {
                    if let Some(sender) = outgoing.sender {
                        state.inbox.unreachable(sender, state.tls_fault);
                    }
                    state.give_up(&myself)?;
                }
            }
            Act::Pong => {
                // What comes from now on has an answer of its own.
                state.pong_waits.store(false, Ordering::Release);
                if !state.write(&Bytes::from_static(b"\r\n")).await {
                    state.give_up(&myself)?;
                }
            }
            Act::Ping => {
                if let Some(writer) = state.writer.as_mut()
                    && !matches!(timeout(STALL, writer.ping()).await, Ok(Ok(())))
                {
                    state.give_up(&myself)?;
                }
            }
            Act::Alert => {
                state.write(&Bytes::from_static(&ALERT)).await;
            }
            Act::Closed => {
                if let Some(mut writer) = state.writer.take() {
                    let _ = timeout(FAREWELL, writer.close()).await;
                }
                myself.drain()?;
            }
        }
        Ok(())
    }
}

impl State {
    fn begin(&mut self, myself: &ActorRef<Act>, Open { reader, writer, names }: Open) {
        let _ = self.shared.names.set(names);
        self.writer = Some(writer);
        let (flow, inbox, transports) = (self.flow, Arc::clone(&self.inbox), Arc::clone(&self.transports));
        let (silence, told) = (Arc::clone(&self.shared.silence), myself.clone());
        let pongs = Pongs { actor: myself.clone(), waits: Arc::clone(&self.pong_waits) };
        let reading = async move {
            match reader {
                Reader::Stream(reader) => read(reader, flow, inbox.as_ref(), &transports, &silence, &pongs).await,
                Reader::Web(reader) => listen(reader, flow, inbox.as_ref(), &transports, &silence, &pongs).await,
            }
            String::new()
        };
        self.reading = Some(Task::spawn(reading, move |_| drop(told.cast(Act::Closed))));
    }

    async fn write(&mut self, bytes: &Bytes) -> bool {
        let Some(writer) = self.writer.as_mut() else { return false };
        matches!(timeout(STALL, writer.send(bytes)).await, Ok(Ok(())))
    }

    /// The peer takes nothing any more: whoever waits for it is told.
    fn give_up(&mut self, myself: &ActorRef<Act>) -> Result<(), ActorProcessingErr> {
        self.shared.silence.fail(self.inbox.as_ref(), self.tls_fault);
        self.writer = None;
        myself.drain()?;
        Ok(())
    }
}

async fn read(
    mut reader: impl AsyncRead + Unpin,
    flow: Flow,
    inbox: &dyn Inbox,
    transports: &Transports,
    silence: &Silence,
    pongs: &Pongs,
) {
    let (patience, mut framer) = (transports.patience, Framer::default());
    let mut buffer = vec![0_u8; 8192];
    let (mut partial, mut is_first) = (false, true);
    let mut deadline = Instant::now() + patience.idle;
    loop {
        let length = match timeout_at(deadline, reader.read(&mut buffer)).await {
            Ok(Ok(0)) => return,
            Ok(Err(error)) => return silence.fail(inbox, transports.broken(flow, &error)),
            Ok(Ok(length)) => length,
            Err(_) if partial => return reject("unfinished"),
            Err(_) => return,
        };
        if std::mem::take(&mut is_first) && buffer[0] == HANDSHAKE {
            let _ = pongs.actor.cast(Act::Alert);
            return transports.notices.tell(flow.remote.ip(), Trouble::Encrypted, &"it starts with a TLS handshake");
        }
        silence.is_broken();
        framer.push(&buffer[..length]);
        let Ok(messages) = take(&mut framer, flow, inbox, pongs) else { return reject("framing") };
        // A message that goes on keeps the deadline that it had when it began.
        if !framer.is_partial() {
            deadline = Instant::now() + patience.idle;
        } else if !partial || messages > 0 {
            deadline = Instant::now() + patience.message;
        }
        partial = framer.is_partial();
    }
}

/// The same where each message comes whole.
async fn listen(
    mut reader: web::Reader,
    flow: Flow,
    inbox: &dyn Inbox,
    transports: &Transports,
    silence: &Silence,
    pongs: &Pongs,
) {
    let (patience, mut heard) = (transports.patience, Instant::now());
    loop {
        let message = match timeout(patience.ping.min(patience.idle), reader.next()).await {
            Ok(Ok(Some(message))) => message,
            Ok(Err(error)) => {
                if let web::Error::Io(error) = &error {
                    transports.broken(flow, error);
                } else {
                    // What it says is no WebSocket, or too long.
                    reject("framing");
                }
                return silence.fail(inbox, None);
            }
            Err(_) if heard.elapsed() < patience.idle => {
                let _ = pongs.actor.cast(Act::Ping);
                continue;
            }
            Ok(Ok(None)) | Err(_) => return,
        };
        heard = Instant::now();
        silence.is_broken();
        if message[..] == *b"\r\n\r\n" {
            pongs.ask();
        } else if !message.is_empty() {
            inbox.receive(&message, flow, Handling::Inline);
        }
    }
}

fn reject(reason: &'static str) {
    metrics::counter!("tandem_sip_rejected_total", "reason" => reason).increment(1);
}

/// Hands over every whole message. Answers how many.
fn take(framer: &mut Framer, flow: Flow, inbox: &dyn Inbox, pongs: &Pongs) -> Result<usize, FrameError> {
    let mut messages = 0;
    while let Some(frame) = framer.next_frame()? {
        match frame {
            Frame::Message(bytes) => {
                inbox.receive(&bytes, flow, Handling::Inline);
                messages += 1;
            }
            Frame::Ping => pongs.ask(),
            Frame::LineEnd => {}
        }
    }
    Ok(messages)
}
