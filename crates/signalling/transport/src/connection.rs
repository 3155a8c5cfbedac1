//! One actor per connection. It opens the connection, writes in order, reads and frames, and ends on close, framing
//! error, stall or idle timeout.

use super::link::{
    ConnectionOrigin, ConnectionReader, ConnectionWriter, OpenConnection, TLS_FAILURE_ALERT, TLS_HANDSHAKE_BYTE,
};
use super::silence::SilentConnectionMonitor;
use super::tls::CertificateNames;
use super::warnings::ConnectionProblem;
use super::{DispatchMode, IncomingMessageHandler, OutgoingMessage, Transports, WRITE_QUEUE_CAPACITY, websocket};
use bytes::Bytes;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use protection::network;
use ractor::{Actor, ActorId, ActorProcessingErr, ActorRef, MessagingErr};
use rustc_hash::FxHashMap;
use sip::frame::{Frame, FrameError, Framer};
use sip::{Flow, TlsFault, Transport};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use supervise::AbortOnDropTask;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

/// Write timeout, after which the peer is considered dead.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Messages read from a connection with a backlog before its loop yields.
const CONNECTION_READS_PER_YIELD: usize = 16;
/// The longest pause after each read while the write queue is half full. Reading never stops altogether, because the
/// peer may be unable to read until it has finished writing.
const MAX_BACKPRESSURE_READ_PAUSE: Duration = Duration::from_millis(100);
/// Timeout for a graceful close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Connection timeouts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    /// Maximum time from a message's first byte to its last, so that a slow sender cannot tie up the connection.
    pub(super) message: Duration,
    /// Idle timeout. RFC 5626 keep-alives arrive every two minutes.
    pub(super) idle: Duration,
    /// Request timeout (64 × T1, RFC 3261 §17.1). The connection is also closed if nothing was received in that time.
    pub(super) answer: Duration,
    /// TLS handshake timeout.
    pub(super) handshake: Duration,
    /// An idle WebSocket is pinged this often (RFC 7118 §6); reverse proxies close it after 30 to 60 s.
    pub(super) ping: Duration,
}

impl Default for Timeouts {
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

struct ConnectionEntry {
    actor: ActorRef<ConnectionCommand>,
    remote: ConnectionKey,
    /// Never sends. Its receivers notice when the entry is dropped.
    closed: Option<watch::Sender<()>>,
    pending: Arc<AtomicUsize>,
    silence: Arc<SilentConnectionMonitor>,
    names: Arc<OnceLock<CertificateNames>>,
}

/// State shared between the connection table and a connection's actor.
#[derive(Clone)]
pub(super) struct SharedConnectionState {
    pub(super) silence: Arc<SilentConnectionMonitor>,
    /// The number of messages in the write queue.
    pub(super) pending: Arc<AtomicUsize>,
    /// The host names that the peer's TLS certificate authenticates.
    pub(super) names: Arc<OnceLock<CertificateNames>>,
}

/// A connection key. It includes the transport, since plain and TLS connections to one address are distinct. A
/// connection that we opened also has our address, by which a carrier may tell two trunks apart.
type ConnectionKey = (Transport, SocketAddr, Option<IpAddr>);

#[derive(Default)]
struct ConnectionTable {
    by_id: FxHashMap<u64, ConnectionEntry>,
    by_remote: FxHashMap<ConnectionKey, u64>,
    /// The newest connection that each host has opened.
    by_host: FxHashMap<(Transport, IpAddr), u64>,
    by_source: FxHashMap<IpAddr, usize>,
    by_actor: FxHashMap<ActorId, u64>,
}

impl ConnectionTable {
    /// The connections that lead to a flow's remote address, newest first.
    fn leading_to(&self, flow: &Flow) -> impl Iterator<Item = u64> + use<> {
        let id = |local| self.by_remote.get(&(flow.transport, flow.remote, local)).copied();
        let (opened, accepted) = (id(Some(flow.local.ip())), id(None));
        [opened.max(accepted), opened.min(accepted)].into_iter().flatten()
    }
}

/// The open connections.
pub(super) struct Connections {
    table: Mutex<ConnectionTable>,
    last: AtomicU64,
}

impl Default for Connections {
    /// Creates an empty table. Connection IDs start from the current time, so that they exceed those of any earlier
    /// process. Otherwise a stored registration could refer to another peer's connection.
    fn default() -> Self {
        Self { table: Mutex::default(), last: AtomicU64::new(supervise::now().wall.0 * 1_000) }
    }
}

impl Connections {
    /// Returns a connection ID that this node has never used.
    pub(super) fn mint(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Registers a connection. `is_ours` means that this node opened it, so the peer is known.
    pub(super) fn add(
        &self,
        flow: Flow,
        actor: ActorRef<ConnectionCommand>,
        shared: SharedConnectionState,
        is_ours: bool,
    ) {
        let SharedConnectionState { silence, pending, names } = shared;
        let (mut table, remote) = (self.table.lock(), (flow.transport, flow.remote, is_ours.then(|| flow.local.ip())));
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
        let entry = ConnectionEntry { actor, remote, closed: None, pending, silence, names };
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

    /// Empties the connection table after its supervising actor has restarted, because the connections ended with that
    /// actor.
    pub(super) fn clear(&self) {
        *self.table.lock() = ConnectionTable::default();
    }

    /// The number of connections in total, and with one source.
    pub(super) fn count(&self, source: IpAddr) -> (usize, usize) {
        let table = self.table.lock();
        (table.by_id.len(), table.by_source.get(&network(source)).copied().unwrap_or(0))
    }

    /// The host names that the peer's TLS certificate authenticates.
    pub(super) fn names(&self, connection: u64) -> Option<CertificateNames> {
        self.table.lock().by_id.get(&connection).and_then(|entry| entry.names.get().cloned())
    }

    /// A channel that closes with the connection to a flow's remote address; `None` if there is no connection.
    pub(super) fn watch(&self, flow: &Flow) -> Option<watch::Receiver<()>> {
        let mut table = self.table.lock();
        let id = table.leading_to(flow).next()?;
        Some(table.by_id.get_mut(&id)?.closed.get_or_insert_with(|| watch::Sender::new(())).subscribe())
    }

    /// Waits until the messages queued so far are written, for at most [`CLOSE_TIMEOUT`].
    pub(super) async fn flush(&self) {
        let mut queues = Vec::new();
        for entry in self.table.lock().by_id.values().filter(|entry| entry.pending.load(Ordering::Relaxed) > 0) {
            let (done, written) = oneshot::channel();
            let _ = entry.actor.cast(ConnectionCommand::Written(done));
            queues.push(written);
        }
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        for written in queues {
            let _ = timeout_at(deadline, written).await;
        }
    }

    /// Queues a message on the flow's own connection, else on any to the same address.
    ///
    /// # Errors
    /// Returns the message if there is no such connection, or `None` if the queue is full (the message is dropped and
    /// counted).
    pub(super) fn enqueue(&self, flow: &Flow, outgoing: OutgoingMessage) -> Result<(), Option<OutgoingMessage>> {
        let table = self.table.lock();
        let living = |id: &u64| table.by_id.get(id).filter(|entry| !entry.is_given_up());
        let by_remote = || table.leading_to(flow).find_map(|id| living(&id));
        let entry = match flow.connection {
            Flow::ANY_CONNECTION => table.by_host.get(&(flow.transport, flow.remote.ip())).and_then(living),
            connection => living(&connection).or_else(by_remote),
        };
        let Some(entry) = entry else { return Err(Some(outgoing)) };
        if entry.pending.fetch_add(1, Ordering::Relaxed) >= WRITE_QUEUE_CAPACITY {
            entry.pending.fetch_sub(1, Ordering::Relaxed);
            metrics::counter!("tandem_queue_full_total", "queue" => "connection").increment(1);
            return Err(None);
        }
        let permit = WritePermit(Arc::clone(&entry.pending));
        match entry.actor.send_message(ConnectionCommand::Write(outgoing, permit)) {
            Ok(()) => Ok(()),
            // The connection has just ended but is still in the table.
            Err(MessagingErr::SendErr(ConnectionCommand::Write(outgoing, _))) => Err(Some(outgoing)),
            Err(_) => Err(None),
        }
    }
}

impl ConnectionEntry {
    /// Whether a request timed out with nothing received since. If so, closes the connection, as a new one may work.
    fn is_given_up(&self) -> bool {
        let is_final = self.silence.is_final();
        if is_final {
            let _ = self.actor.cast(ConnectionCommand::Closed);
        }
        is_final
    }
}

/// A slot in a connection's write queue, released on drop.
pub(super) struct WritePermit(Arc<AtomicUsize>);

impl Drop for WritePermit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A message to a connection actor.
pub(super) enum ConnectionCommand {
    /// Connect if necessary, complete the TLS handshake, then start reading. Writes queue behind this in order.
    Begin(ConnectionOrigin),
    Write(OutgoingMessage, WritePermit),
    /// Report when all earlier writes are done.
    Written(oneshot::Sender<()>),
    /// Answer a keep-alive (RFC 5626 §4.4.1).
    Pong,
    /// Ping an idle WebSocket.
    Ping,
    /// Send a TLS alert to a peer that starts TLS on a plain port.
    Alert,
    /// Reading has ended.
    Closed,
}

pub(super) struct ConnectionArgs {
    pub(super) flow: Flow,
    pub(super) transports: Arc<Transports>,
    pub(super) inbox: Arc<dyn IncomingMessageHandler>,
    pub(super) shared: SharedConnectionState,
}

pub(super) struct ConnectionState {
    flow: Flow,
    transports: Arc<Transports>,
    inbox: Arc<dyn IncomingMessageHandler>,
    shared: SharedConnectionState,
    writer: Option<ConnectionWriter>,
    reading: Option<AbortOnDropTask>,
    /// Why the connection could not be opened, for the messages that were queued for it.
    tls_fault: Option<TlsFault>,
    /// Whether a keepalive reply is already queued; see [`WriteQueueHandle::pong`].
    pong_waits: Arc<AtomicBool>,
}

/// The read loop's access to the connection's write queue.
struct WriteQueueHandle {
    actor: ActorRef<ConnectionCommand>,
    pending: Arc<AtomicUsize>,
    pong_waits: Arc<AtomicBool>,
}

impl WriteQueueHandle {
    /// Coalesces keepalive replies, so that a peer that sends keepalives without reading cannot fill the mailbox.
    fn pong(&self) {
        if !self.pong_waits.swap(true, Ordering::AcqRel) {
            let _ = self.actor.cast(ConnectionCommand::Pong);
        }
    }

    /// Slows down a peer that sends requests faster than their responses are written. A response that does not fit into
    /// the queue is lost, and a request on a connection is not retransmitted (RFC 3261 §17.1.1.2).
    async fn make_room(&self) {
        if self.pending.load(Ordering::Relaxed) >= WRITE_QUEUE_CAPACITY / 2 {
            let (done, written) = oneshot::channel();
            let _ = self.actor.cast(ConnectionCommand::Written(done));
            let _ = timeout(MAX_BACKPRESSURE_READ_PAUSE, written).await;
        }
    }
}

/// The actor of one connection.
pub(super) struct ConnectionActor;

impl Actor for ConnectionActor {
    type Msg = ConnectionCommand;
    type State = ConnectionState;
    type Arguments = ConnectionArgs;

    async fn pre_start(
        &self,
        _: ActorRef<ConnectionCommand>,
        arguments: ConnectionArgs,
    ) -> Result<ConnectionState, ActorProcessingErr> {
        let ConnectionArgs { flow, transports, inbox, shared } = arguments;
        Ok(ConnectionState {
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

    async fn post_stop(
        &self,
        _: ActorRef<ConnectionCommand>,
        state: &mut ConnectionState,
    ) -> Result<(), ActorProcessingErr> {
        if state.reading.take().is_some() {
            state.inbox.closed(state.flow);
        }
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<ConnectionCommand>,
        act: ConnectionCommand,
        state: &mut ConnectionState,
    ) -> Result<(), ActorProcessingErr> {
        match act {
            ConnectionCommand::Begin(link) => match state.transports.open(link, state.flow, state.inbox.as_ref()).await
            {
                Ok(open) => state.begin(&myself, open),
                Err(fault) => {
                    // Draining fails the queued writes, which notifies their senders.
                    state.tls_fault = fault;
                    myself.drain()?;
                }
            },
            ConnectionCommand::Write(outgoing, _permit) => {
                state.shared.silence.asks(&outgoing.bytes, outgoing.sender);
                if !state.write(&outgoing.bytes).await {
                    if let Some(sender) = outgoing.sender {
                        state.inbox.unreachable(sender, state.tls_fault);
                    }
                    state.give_up(&myself)?;
                }
            }
            ConnectionCommand::Written(done) => {
                let _ = done.send(());
            }
            ConnectionCommand::Pong => {
                // A keep-alive that arrives from now on gets its own reply.
                state.pong_waits.store(false, Ordering::Release);
                if !state.write(&Bytes::from_static(b"\r\n")).await {
                    state.give_up(&myself)?;
                }
            }
            ConnectionCommand::Ping => {
                if let Some(writer) = state.writer.as_mut()
                    && !matches!(timeout(WRITE_TIMEOUT, writer.ping()).await, Ok(Ok(())))
                {
                    state.give_up(&myself)?;
                }
            }
            ConnectionCommand::Alert => {
                state.write(&Bytes::from_static(&TLS_FAILURE_ALERT)).await;
            }
            ConnectionCommand::Closed => {
                if let Some(mut writer) = state.writer.take() {
                    let _ = timeout(CLOSE_TIMEOUT, writer.close()).await;
                }
                myself.drain()?;
            }
        }
        Ok(())
    }
}

impl ConnectionState {
    fn begin(
        &mut self,
        myself: &ActorRef<ConnectionCommand>,
        OpenConnection { reader, writer, names }: OpenConnection,
    ) {
        let _ = self.shared.names.set(names);
        self.writer = Some(writer);
        let (flow, inbox, transports) = (self.flow, Arc::clone(&self.inbox), Arc::clone(&self.transports));
        let (silence, reported) = (Arc::clone(&self.shared.silence), myself.clone());
        let (pending, pong_waits) = (Arc::clone(&self.shared.pending), Arc::clone(&self.pong_waits));
        let writes = WriteQueueHandle { actor: myself.clone(), pending, pong_waits };
        let reading = async move {
            match reader {
                ConnectionReader::Stream(reader) => {
                    read(reader, flow, inbox.as_ref(), &transports, &silence, &writes).await
                }
                ConnectionReader::Web(reader) => {
                    listen(reader, flow, inbox.as_ref(), &transports, &silence, &writes).await
                }
            }
            String::new()
        };
        self.reading = Some(AbortOnDropTask::spawn(reading, move |_| drop(reported.cast(ConnectionCommand::Closed))));
    }

    async fn write(&mut self, bytes: &Bytes) -> bool {
        let Some(writer) = self.writer.as_mut() else { return false };
        matches!(timeout(WRITE_TIMEOUT, writer.send(bytes)).await, Ok(Ok(())))
    }

    /// Closes the connection after a failed write, and notifies the senders of pending requests.
    fn give_up(&mut self, myself: &ActorRef<ConnectionCommand>) -> Result<(), ActorProcessingErr> {
        self.shared.silence.fail(self.inbox.as_ref(), self.tls_fault);
        self.writer = None;
        myself.drain()?;
        Ok(())
    }
}

async fn read(
    mut reader: impl AsyncRead + Unpin,
    flow: Flow,
    inbox: &dyn IncomingMessageHandler,
    transports: &Transports,
    silence: &SilentConnectionMonitor,
    writes: &WriteQueueHandle,
) {
    let (timeouts, mut framer) = (transports.timeouts, Framer::default());
    let mut buffer = vec![0_u8; 8192];
    let (mut partial, mut is_first) = (false, true);
    let mut deadline = Instant::now() + timeouts.idle;
    // Streams have no arrival times. No message has waited longer than since the connection was last empty.
    let (mut emptied, mut burst) = (Instant::now(), 0);
    loop {
        let read = match reader.read(&mut buffer).now_or_never() {
            Some(read) => Ok(read),
            None => {
                let read = timeout_at(deadline, reader.read(&mut buffer)).await;
                (emptied, burst) = (Instant::now(), 0);
                read
            }
        };
        let length = match read {
            Ok(Ok(0)) => return,
            Ok(Err(error)) => return silence.fail(inbox, transports.broken(flow, &error)),
            Ok(Ok(length)) => length,
            Err(_) if partial => return reject("unfinished"),
            Err(_) => return,
        };
        if std::mem::take(&mut is_first) && buffer[0] == TLS_HANDSHAKE_BYTE {
            let _ = writes.actor.cast(ConnectionCommand::Alert);
            return transports.notices.report(
                flow.remote.ip(),
                ConnectionProblem::Encrypted,
                &"it starts with a TLS handshake",
            );
        }
        silence.is_broken();
        framer.push(&buffer[..length]);
        let waited = emptied.elapsed().max(transports.udp_backlog());
        let Ok(messages) = take(&mut framer, flow, inbox, writes, waited) else { return reject("framing") };
        // An incomplete message keeps the deadline set at its first byte.
        if !framer.is_partial() {
            deadline = Instant::now() + timeouts.idle;
        } else if !partial || messages > 0 {
            deadline = Instant::now() + timeouts.message;
        }
        partial = framer.is_partial();
        writes.make_room().await;
        burst += messages;
        if burst >= CONNECTION_READS_PER_YIELD {
            burst = 0;
            tokio::task::yield_now().await;
        }
    }
}

/// The read loop for WebSocket, where messages arrive already framed.
async fn listen(
    mut reader: websocket::WebSocketReader,
    flow: Flow,
    inbox: &dyn IncomingMessageHandler,
    transports: &Transports,
    silence: &SilentConnectionMonitor,
    writes: &WriteQueueHandle,
) {
    let (timeouts, mut heard) = (transports.timeouts, Instant::now());
    loop {
        let message = match timeout(timeouts.ping.min(timeouts.idle), reader.next()).await {
            Ok(Ok(Some(message))) => message,
            Ok(Err(error)) => {
                if let websocket::Error::Io(error) = &error {
                    transports.broken(flow, error);
                } else {
                    // A WebSocket protocol error or an oversized message.
                    reject("framing");
                }
                return silence.fail(inbox, None);
            }
            Err(_) if heard.elapsed() < timeouts.idle => {
                let _ = writes.actor.cast(ConnectionCommand::Ping);
                continue;
            }
            Ok(Ok(None)) | Err(_) => return,
        };
        heard = Instant::now();
        silence.is_broken();
        if message[..] == *b"\r\n\r\n" {
            writes.pong();
        } else if !message.is_empty() {
            inbox.receive(&message, flow, DispatchMode::Inline, transports.udp_backlog());
            writes.make_room().await;
        }
    }
}

fn reject(reason: &'static str) {
    metrics::counter!("tandem_sip_rejected_total", "reason" => reason).increment(1);
}

/// Delivers every complete message to the inbox and returns the count.
fn take(
    framer: &mut Framer,
    flow: Flow,
    inbox: &dyn IncomingMessageHandler,
    writes: &WriteQueueHandle,
    waited: Duration,
) -> Result<usize, FrameError> {
    let mut messages = 0;
    while let Some(frame) = framer.next_frame()? {
        match frame {
            Frame::Message(bytes) => {
                inbox.receive(&bytes, flow, DispatchMode::Inline, waited);
                messages += 1;
            }
            Frame::Ping => writes.pong(),
            Frame::LineEnd => {}
        }
    }
    Ok(messages)
}
