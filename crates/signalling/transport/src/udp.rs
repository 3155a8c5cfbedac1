//! UDP listeners: one socket per worker for each address, each read until it is empty.

use super::batch::UdpSendBatch;
use super::net::{DatagramSocket, UdpSocketFactory, readable};
use super::{DispatchMode, Error, IncomingMessageHandler, Transports};
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use sip::{Flow, Transport};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use supervise::AbortOnDropTask;

/// The size of a receive buffer in bytes, which holds any datagram.
const DATAGRAM_READ_BUFFER_BYTES: usize = 65_536;
/// Messages read before the loop yields.
const UDP_READS_PER_YIELD: usize = 64;
/// Consecutive messages that the loop processes inline. Further ones are queued for other workers, since a single
/// sender may be saturating this socket.
const MAX_INLINE_MESSAGES: usize = 8;
/// While the socket is not empty, its queue delay is measured once per this many messages.
const MESSAGES_PER_DELAY_SAMPLE: usize = 8;
/// The queue delay from which the loop yields after [`BACKLOGGED_UDP_READS_PER_YIELD`] messages. Timers and messages
/// from other nodes share its threads, and must not wait for a full burst at each step.
const UDP_BACKLOG_DELAY_THRESHOLD: Duration = Duration::from_millis(20);
const BACKLOGGED_UDP_READS_PER_YIELD: usize = 16;
/// The most messages that a loop reads before it sends the batched responses. It also sends them when its socket is
/// empty.
const MAX_READS_PER_FLUSH: usize = 128;
/// The most datagrams discarded from a socket at startup. Its buffer holds fewer, but a flood keeps refilling it.
const MAX_DATAGRAMS_DISCARDED_AT_STARTUP: usize = 20_000;

/// The sockets of one address.
pub(super) struct UdpListener {
    pub(super) local: SocketAddr,
    /// The sockets; at least one.
    sockets: Vec<Arc<dyn DatagramSocket>>,
    /// The queue delay of each socket in microseconds, as its read loop last measured it.
    delays: Vec<AtomicU64>,
    batch: Mutex<UdpSendBatch>,
}

impl UdpListener {
    pub(super) fn bind(
        net: &dyn UdpSocketFactory,
        address: SocketAddr,
        workers: usize,
        dscp: u8,
    ) -> Result<Self, Error> {
        let failed = |source| Error::Listen { transport: "udp", address, source };
        let sockets: Vec<Arc<dyn DatagramSocket>> =
            net.bind(address, workers.max(1), dscp).map_err(failed)?.into_iter().map(Arc::from).collect();
        let first = sockets.first().ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
        let delays = sockets.iter().map(|_| AtomicU64::new(0)).collect();
        Ok(Self { local: first.local().map_err(failed)?, sockets, delays, batch: Mutex::default() })
    }

    /// Whether `local` is an address of this listener. A wildcard listener matches any address of its family and port.
    pub(super) fn is_at(&self, local: SocketAddr) -> bool {
        self.local == local
            || self.local.ip().is_unspecified()
                && self.local.port() == local.port()
                && self.local.is_ipv4() == local.is_ipv4()
    }

    /// The longest queue delay among the sockets.
    pub(super) fn backlog(&self) -> Duration {
        Duration::from_micros(self.delays.iter().map(|delay| delay.load(Relaxed)).max().unwrap_or(0))
    }

    pub(super) fn has_address(&self) -> bool {
        self.sockets[0].has_address()
    }

    /// Discards the queued datagrams, and returns their number.
    pub(super) fn discard_queued(&self) -> usize {
        let mut buffer = vec![0; DATAGRAM_READ_BUFFER_BYTES];
        let mut discard = |socket: &dyn DatagramSocket| {
            (0..MAX_DATAGRAMS_DISCARDED_AT_STARTUP).take_while(|_| socket.try_receive_at(&mut buffer).is_ok()).count()
        };
        self.sockets.iter().map(|socket| discard(socket.as_ref())).sum()
    }

    /// Sends a datagram from the local address `from`. If the buffer is full it is dropped, and the transaction
    /// retransmits it.
    pub(super) fn send(&self, bytes: &[u8], to: SocketAddr, from: IpAddr) -> bool {
        let sent = match from.is_unspecified() {
            true => self.sockets[0].try_send(bytes, to),
            false => self.sockets[0].try_send_from(bytes, to, from),
        };
        match sent {
            Ok(_) => true,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                metrics::counter!("tandem_queue_full_total", "queue" => "udp_send").increment(1);
                true
            }
            Err(_) => false,
        }
    }

    /// Adds a datagram to the batch that the read loops send. Returns `false` if it cannot be batched.
    pub(super) fn hold(&self, bytes: &[u8], to: SocketAddr, from: IpAddr) -> bool {
        self.batch.lock().add(bytes, to, from)
    }

    fn flush(&self) {
        let batch = std::mem::take(&mut *self.batch.lock());
        for (segments, bytes) in batch.groups() {
            let length = usize::from(segments.length);
            if bytes.len() == length || self.sockets[0].try_send_segments(bytes, segments).is_err() {
                for datagram in bytes.chunks(length) {
                    self.send(datagram, segments.to, segments.from);
                }
            }
        }
    }
}

/// The actor for one address. It owns the read loops and fails if one ends.
pub(super) struct UdpActor;

/// A reading loop has ended.
pub(super) struct ReadLoopExit(String);

impl Actor for UdpActor {
    type Msg = ReadLoopExit;
    type State = Vec<AbortOnDropTask>;
    type Arguments = (Arc<Transports>, usize, Arc<dyn IncomingMessageHandler>);

    async fn pre_start(
        &self,
        myself: ActorRef<ReadLoopExit>,
        (transports, index, inbox): Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let read = |nth: usize| {
            let (transports, inbox, myself) = (Arc::clone(&transports), Arc::clone(&inbox), myself.clone());
            let reading = async move { read(&transports.udp[index], nth, inbox.as_ref()).await.to_string() };
            AbortOnDropTask::spawn(reading, move |why| drop(myself.cast(ReadLoopExit(why))))
        };
        Ok((0..transports.udp[index].sockets.len()).map(read).collect())
    }

    async fn handle(
        &self,
        _: ActorRef<ReadLoopExit>,
        ReadLoopExit(why): ReadLoopExit,
        _: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        Err(why.into())
    }
}

async fn read(listener: &UdpListener, index: usize, inbox: &dyn IncomingMessageHandler) -> io::Error {
    let (socket, delay) = (listener.sockets[index].as_ref(), &listener.delays[index]);
    let (local, helped) = (listener.local, listener.sockets.len() > 1);
    let (mut buffers, mut received) = (vec![vec![0_u8; DATAGRAM_READ_BUFFER_BYTES]], Vec::new());
    let mut waited = Duration::ZERO;
    // The messages since the last flush whose responses may have been batched.
    let mut unflushed = 0;
    loop {
        if let Err(error) = readable(socket).await {
            return error;
        }
        // With a backlog, one system call reads the whole burst.
        let (burst, batch) = if waited < UDP_BACKLOG_DELAY_THRESHOLD {
            (UDP_READS_PER_YIELD, 1)
        } else {
            (BACKLOGGED_UDP_READS_PER_YIELD, BACKLOGGED_UDP_READS_PER_YIELD)
        };
        buffers.resize_with(buffers.len().max(batch), || vec![0; DATAGRAM_READ_BUFFER_BYTES]);
        let (mut nth, mut is_empty) = (0, false);
        while nth < burst && !is_empty {
            match socket.try_receive_many(&mut buffers[..batch], &mut received) {
                Ok(()) if nth % MESSAGES_PER_DELAY_SAMPLE == 0 && (nth > 0 || !waited.is_zero()) => {
                    waited = socket.queue_delay()
                }
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => (is_empty, waited) = (true, Duration::ZERO),
                // An ICMP error of an earlier datagram: the socket itself is fine.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => nth += 1,
                Err(error) => return error,
            }
            for ((length, remote, at), buffer) in received.drain(..).zip(&buffers) {
                let local = at.map_or(local, |ip| SocketAddr::new(ip, local.port()));
                let is_shared = helped && (nth >= MAX_INLINE_MESSAGES || waited >= UDP_BACKLOG_DELAY_THRESHOLD);
                let handling = if is_shared { DispatchMode::Queued } else { DispatchMode::Inline };
                inbox.receive(&buffer[..length], Flow::new(Transport::Udp, local, remote), handling, waited);
                nth += 1;
                unflushed += usize::from(!waited.is_zero());
            }
        }
        // The sockets' values share a cache line, so an unchanged one is not written.
        let micros = u64::try_from(waited.as_micros()).unwrap_or(u64::MAX);
        if delay.load(Relaxed) != micros {
            delay.store(micros, Relaxed);
        }
        if unflushed >= MAX_READS_PER_FLUSH || unflushed > 0 && waited.is_zero() {
            listener.flush();
            unflushed = 0;
        }
        // Waiting on an empty socket yields anyway. Yielding first would cost the runtime an extra poll of all sockets.
        if !is_empty {
            tokio::task::yield_now().await;
        }
    }
}
