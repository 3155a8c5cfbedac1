//! UDP listeners: one socket per worker for each address, each read until it is empty.

use super::net::{Datagrams, Net, readable};
use super::{Error, Handling, Inbox, Transports};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use sip::{Flow, Transport};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use supervise::Task;

/// The size of a receive buffer in bytes, which holds any datagram.
const LONGEST: usize = 65_536;
/// Messages read before the loop yields.
const BURST: usize = 64;
/// Consecutive messages that the loop processes inline. Further ones are queued for other workers, since a single
/// sender may be saturating this socket.
const ALONE: usize = 8;
/// While the socket is not empty, its queue delay is measured once per this many messages.
const MEASURE: usize = 8;
/// The queue delay from which the loop yields after [`SHORT_BURST`] messages. Timers and messages from other nodes share
/// its threads, and must not wait for a full burst at each step.
const BACKLOG: Duration = Duration::from_millis(20);
const SHORT_BURST: usize = 16;

/// The sockets of one address.
pub(super) struct Listener {
    pub(super) local: SocketAddr,
    /// The sockets; at least one.
    sockets: Vec<Arc<dyn Datagrams>>,
}

impl Listener {
    pub(super) fn bind(net: &dyn Net, address: SocketAddr, workers: usize) -> Result<Self, Error> {
        let failed = |source| Error::Listen { transport: "udp", address, source };
        let sockets: Vec<Arc<dyn Datagrams>> =
            net.bind(address, workers.max(1)).map_err(failed)?.into_iter().map(Arc::from).collect();
        let first = sockets.first().ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
        Ok(Self { local: first.local().map_err(failed)?, sockets })
    }

    /// Whether `local` is an address of this listener. A wildcard listener matches any address of its family and port.
    pub(super) fn is_at(&self, local: SocketAddr) -> bool {
        self.local == local
            || self.local.ip().is_unspecified()
                && self.local.port() == local.port()
                && self.local.is_ipv4() == local.is_ipv4()
    }

    pub(super) fn has_address(&self) -> bool {
        self.sockets[0].has_address()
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
}

/// The actor for one address. It owns the read loops and fails if one ends.
pub(super) struct Udp;

/// A reading loop has ended.
pub(super) struct Ended(String);

impl Actor for Udp {
    type Msg = Ended;
    type State = Vec<Task>;
    type Arguments = (Arc<Transports>, usize, Arc<dyn Inbox>);

    async fn pre_start(
        &self,
        myself: ActorRef<Ended>,
        (transports, index, inbox): Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let listener = &transports.udp[index];
        let helped = listener.sockets.len() > 1;
        let read = |socket: &Arc<dyn Datagrams>| {
            let (socket, inbox, myself, local) =
                (Arc::clone(socket), Arc::clone(&inbox), myself.clone(), listener.local);
            let reading = async move { read(socket.as_ref(), local, inbox.as_ref(), helped).await.to_string() };
            Task::spawn(reading, move |why| drop(myself.cast(Ended(why))))
        };
        Ok(listener.sockets.iter().map(read).collect())
    }

    async fn handle(
        &self,
        _: ActorRef<Ended>,
        Ended(why): Ended,
        _: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        Err(why.into())
    }
}

async fn read(socket: &dyn Datagrams, local: SocketAddr, inbox: &dyn Inbox, helped: bool) -> io::Error {
    let (mut buffers, mut received) = (vec![vec![0_u8; LONGEST]], Vec::new());
    let mut waited = Duration::ZERO;
    loop {
        if let Err(error) = readable(socket).await {
            return error;
        }
        // With a backlog, one system call reads the whole burst.
        let (burst, batch) = if waited < BACKLOG { (BURST, 1) } else { (SHORT_BURST, SHORT_BURST) };
        buffers.resize_with(buffers.len().max(batch), || vec![0; LONGEST]);
        let (mut nth, mut is_empty) = (0, false);
        while nth < burst && !is_empty {
            match socket.try_receive_many(&mut buffers[..batch], &mut received) {
                Ok(()) if nth % MEASURE == 0 && (nth > 0 || !waited.is_zero()) => waited = socket.queue_delay(),
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => (is_empty, waited) = (true, Duration::ZERO),
                // An ICMP error of an earlier datagram: the socket itself is fine.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => nth += 1,
                Err(error) => return error,
            }
            for ((length, remote, at), buffer) in received.drain(..).zip(&buffers) {
                let local = at.map_or(local, |ip| SocketAddr::new(ip, local.port()));
                let is_shared = helped && (nth >= ALONE || waited >= BACKLOG);
                let handling = if is_shared { Handling::Queued } else { Handling::Inline };
                inbox.receive(&buffer[..length], Flow::new(Transport::Udp, local, remote), handling, waited);
                nth += 1;
            }
        }
        // Waiting on an empty socket yields anyway. Yielding first would cost the runtime an extra poll of all sockets.
        if !is_empty {
            tokio::task::yield_now().await;
        }
    }
}
