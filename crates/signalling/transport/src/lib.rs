//! A node's SIP transport layer: listeners, connections, DNS, and per-source rate limits applied before parsing.
//!
//! Messages are delivered to the [`IncomingMessageHandler`] and sent with [`Transports::send`]. Sockets are bound
//! before any actor starts, so that a wrong address is a startup error, not a restart loop. This crate frames messages,
//! but does not interpret them and knows nothing of calls.

mod backlog;
mod balancer;
mod batch;
mod connection;
mod error;
mod link;
pub mod net;
pub mod rate_limiter;
pub mod resolver;
pub mod routes;
mod silence;
mod socket;
pub mod stall;
mod stream;
mod system;
mod tcp;
#[cfg(test)]
mod tests;
pub mod tls;
mod udp;
mod warnings;
mod websocket;
mod wildcard;

use bytes::Bytes;
use connection::{Connections, Timeouts};
pub use error::Error;
use ractor::Actor;
use rate_limiter::RateLimiter;
use sip::{Flow, TlsFault, Transport};
pub use socket::{SIP_DSCP, may_be_cut};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use supervise::{ActorHandle, ChildSpec, RestartStrategy, SupervisorSpec};
pub use system::OsUdpSocketFactory;
use tls::{CertificateNames, Certificates};
use tokio::sync::{Semaphore, broadcast};
use warnings::WarningThrottle;

/// Write queue capacity per connection.
const WRITE_QUEUE_CAPACITY: usize = 1024;

/// The most messages that may wait for the actors of new outgoing connections to start.
const CONNECT_QUEUE_CAPACITY: usize = 16_384;

/// Limits on concurrent connections. Excess connections are refused and counted.
struct ConnectionLimits {
    /// The limit on all connections. Outgoing connections may raise the total to twice this.
    connections: usize,
    /// The limit on connections per source address. It never blocks an outgoing connection.
    of_source: usize,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self { connections: 20_000, of_source: 2_000 }
    }
}

/// The receiver of incoming messages.
pub trait IncomingMessageHandler: Send + Sync + 'static {
    /// Delivers one datagram or one framed message. Called from a read loop, so it must not block. `waited` estimates
    /// its time in the socket's queue, and is zero without a backlog. On a connection, it is at least the delay of the
    /// UDP sockets.
    fn receive(&self, bytes: &[u8], flow: Flow, handling: DispatchMode, waited: Duration);
    /// A message could not be delivered; `tls` is the cause if TLS failed.
    fn unreachable(&self, sender: DeliveryFailureToken, tls: Option<TlsFault>);
    /// A connection that delivered messages to [`IncomingMessageHandler::receive`] has closed.
    fn closed(&self, _: Flow) {}
    /// The names in the tables for a peer that this node connects to over TLS. Its certificate must match one of them.
    fn names_of(&self, peer: SocketAddr) -> Pin<Box<dyn Future<Output = Vec<Box<str>>> + Send + '_>>;
}

/// Where a received message is processed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DispatchMode {
    /// In the read loop, immediately, because there is no backlog.
    Inline,
    /// Through a queue, so that other workers can help with a backlog.
    Queued,
}

/// An opaque token returned to the sender if its message cannot be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryFailureToken {
    /// Identifies the sender.
    pub who: u128,
    /// Identifies the message among the sender's.
    pub mark: u32,
}

/// The SIP listener settings.
#[derive(Clone, Debug, Default)]
pub struct ListenerOptions {
    /// UDP addresses.
    pub udp: Vec<SocketAddr>,
    /// TCP addresses.
    pub tcp: Vec<SocketAddr>,
    /// TLS addresses; none without [`ListenerOptions::certificates`].
    pub tls: Vec<SocketAddr>,
    /// WebSocket addresses.
    pub ws: Vec<SocketAddr>,
    /// Secure WebSocket addresses; none without [`ListenerOptions::certificates`].
    pub wss: Vec<SocketAddr>,
    /// The TLS certificates.
    pub certificates: Option<Certificates>,
    /// Public addresses to advertise behind NAT, at most one per address family. Usually only IPv4 is translated.
    pub advertise: Vec<IpAddr>,
    /// The load balancers, whose connections start with a PROXY protocol header.
    pub balancers: Vec<primitives::ip::IpNetwork>,
    /// UDP sockets (SO_REUSEPORT) for each address.
    pub workers: usize,
    /// The DiffServ code point of all packets, 0–63.
    pub dscp: u8,
}

/// A message queued on a connection.
struct OutgoingMessage {
    bytes: Bytes,
    sender: Option<DeliveryFailureToken>,
}

/// The bound sockets and open connections.
pub struct Transports {
    udp: Vec<udp::UdpListener>,
    /// The listeners for all transports except UDP.
    listeners: Vec<stream::StreamListener>,
    connections: Connections,
    streams: ActorHandle<stream::SupervisorMessage>,
    /// Limits the messages that wait for a new outgoing connection to [`CONNECT_QUEUE_CAPACITY`].
    connects: Arc<Semaphore>,
    tls: Option<Certificates>,
    /// Rate limit for handshakes, each of which costs as much as a hundred messages.
    handshakes: RateLimiter,
    /// Limits how many TLS handshake signatures are computed at once: one per two worker threads.
    signing: Semaphore,
    notices: WarningThrottle,
    /// TLS failures by peer, for requests that have no [`DeliveryFailureToken`]. A subscriber that misses a failure
    /// falls back on its own timeout.
    tls_faults: broadcast::Sender<(SocketAddr, TlsFault)>,
    options: ListenerOptions,
    limits: ConnectionLimits,
    timeouts: Timeouts,
}

impl Transports {
    /// Binds every address.
    ///
    /// # Errors
    /// [`Error::Listen`] names the first that cannot be bound.
    pub fn bind(options: ListenerOptions, net: &dyn net::UdpSocketFactory) -> Result<Arc<Self>, Error> {
        let bound = options.udp.iter().map(|at| udp::UdpListener::bind(net, *at, options.workers, options.dscp));
        let udp = bound.collect::<Result<_, _>>()?;
        let tcp = options.tcp.iter().map(|at| (Transport::Tcp, *at));
        let ws = options.ws.iter().map(|at| (Transport::Ws, *at));
        let tls = options.tls.iter().map(|at| (Transport::Tls, *at));
        let secure = tls.chain(options.wss.iter().map(|at| (Transport::Wss, *at)));
        let secure = secure.filter(|_| options.certificates.is_some());
        let listeners = tcp
            .chain(secure)
            .chain(ws)
            .map(|(transport, at)| stream::StreamListener::bind(transport, at, options.dscp));
        let listeners = listeners.collect::<Result<_, _>>()?;
        Ok(Arc::new(Self::new(udp, listeners, options)))
    }

    fn new(udp: Vec<udp::UdpListener>, listeners: Vec<stream::StreamListener>, options: ListenerOptions) -> Self {
        Self {
            udp,
            listeners,
            connections: Connections::default(),
            streams: ActorHandle::default(),
            connects: Arc::new(Semaphore::new(CONNECT_QUEUE_CAPACITY)),
            tls: options.certificates.clone(),
            handshakes: RateLimiter::default(),
            signing: Semaphore::new((options.workers / 2).max(1)),
            notices: WarningThrottle::default(),
            tls_faults: broadcast::Sender::new(256),
            options,
            limits: ConnectionLimits::default(),
            timeouts: Timeouts::default(),
        }
    }

    /// Every listener's transport, bound address and advertised address.
    #[must_use]
    pub fn locals(&self) -> Vec<(Transport, SocketAddr, SocketAddr)> {
        let advertised = |bound: SocketAddr| {
            let mut seen = self.options.advertise.iter();
            // An IPv6 wildcard socket may also serve IPv4.
            let fits = |ip: &&IpAddr| ip.is_ipv4() == bound.is_ipv4();
            let seen = seen.clone().find(fits).or_else(|| seen.next().filter(|_| bound.ip().is_unspecified()));
            SocketAddr::new(seen.copied().unwrap_or(bound.ip()), bound.port())
        };
        let udp = self.udp.iter().map(|l| (Transport::Udp, l.local));
        let streams = self.listeners.iter().map(|l| (l.transport, l.local));
        udp.chain(streams).map(|(transport, bound)| (transport, bound, advertised(bound))).collect()
    }

    /// Whether the machine has the address of its first UDP listener. A standby does not have the floating address that
    /// it is bound to, and cannot send from it. Costs a few system calls.
    #[must_use]
    pub fn has_address(&self) -> bool {
        self.udp.first().is_none_or(udp::UdpListener::has_address)
    }

    /// The `host:port` to advertise for a listener with the advertised address `advertised`. For TLS this may be a host
    /// name, since peers verify the certificate against it.
    #[must_use]
    pub fn host(&self, transport: Transport, advertised: SocketAddr) -> String {
        let is_secure = matches!(transport, Transport::Tls | Transport::Wss);
        match self.tls.as_ref().filter(|_| is_secure).and_then(Certificates::name) {
            Some(name) => format!("{name}:{}", advertised.port()),
            None => advertised.to_string(),
        }
    }

    /// The host names that the peer's TLS certificate authenticates; `None` without TLS.
    #[must_use]
    pub fn names(&self, flow: &Flow) -> Option<CertificateNames> {
        // Another node's connection ID could collide with a local one.
        let is_ours = flow.edge == 0 && matches!(flow.transport, Transport::Tls | Transport::Wss);
        let names = if is_ours { self.connections.names(flow.connection) } else { None };
        names.filter(|names| !names.is_empty())
    }

    /// Completes when the current connection to a flow's remote address has closed, and at once if there is none.
    pub fn closed(&self, flow: &Flow) -> impl Future<Output = ()> + use<> {
        let watch = self.connections.watch(flow);
        async move {
            if let Some(mut watch) = watch {
                let _ = watch.changed().await;
            }
        }
    }

    /// Logs a rate-limited warning that SRTP keys are sent unencrypted on this flow.
    pub fn warn_of_keys(&self, to: &Flow) {
        self.notices.warn_cleartext_keys(to.remote.ip());
    }

    /// Sends one message without blocking: a datagram goes straight to the kernel, a stream message into the
    /// connection's queue. `sender` is notified if delivery from that queue fails.
    pub fn send(self: &Arc<Self>, bytes: Bytes, to: &Flow, sender: Option<DeliveryFailureToken>) -> SendOutcome {
        match to.transport {
            Transport::Udp => self.send_datagram(&bytes, to),
            Transport::Tls if self.tls.is_none() => SendOutcome::Unreachable,
            Transport::Tcp | Transport::Tls | Transport::Ws | Transport::Wss => self.send_stream(bytes, to, sender),
        }
    }

    /// Like [`Self::send`], but a datagram is held for a moment and sent together with similar ones, which costs far
    /// less CPU time. It may be reordered. Call this only within [`IncomingMessageHandler::receive`], for the response
    /// to a message whose `waited` is not zero, because it is that message's read loop that sends the batch.
    pub fn send_batched(self: &Arc<Self>, bytes: Bytes, to: &Flow) {
        let listener = self.listener_at(to.local).filter(|_| to.transport == Transport::Udp);
        if !listener.is_some_and(|listener| listener.hold(&bytes, to.remote, to.local.ip())) {
            self.send(bytes, to, None);
        }
    }

    /// Waits up to a second for the connections to write their queued messages, which stopping them would discard.
    pub async fn flush(&self) {
        self.connections.flush().await;
    }

    /// Discards the datagrams that have arrived since the sockets were bound. Call this just before reading starts. The
    /// sender of an old INVITE may have failed over to another node (RFC 3263 §4.3), so processing it would duplicate
    /// the call. Senders that are still waiting retransmit.
    pub fn discard_queued(&self) {
        let discarded: usize = self.udp.iter().map(udp::UdpListener::discard_queued).sum();
        if discarded > 0 {
            metrics::counter!("tandem_sip_rejected_total", "reason" => "stalled").increment(discarded as u64);
        }
    }

    /// The longest queue delay among the UDP sockets. A request on a connection counts as having waited at least this
    /// long, because the responses of its call may have to pass those sockets.
    fn udp_backlog(&self) -> Duration {
        self.udp.iter().map(udp::UdpListener::backlog).max().unwrap_or_default()
    }

    fn listener_at(&self, local: SocketAddr) -> Option<&udp::UdpListener> {
        self.udp.iter().find(|listener| listener.is_at(local))
    }

    fn send_datagram(&self, bytes: &[u8], to: &Flow) -> SendOutcome {
        let asked = self.listener_at(to.local).map(|listener| (listener, to.local.ip()));
        let listener = asked.or_else(|| {
            let other = self.udp.iter().find(|listener| listener.local.is_ipv4() == to.remote.is_ipv4());
            other.map(|listener| (listener, listener.local.ip()))
        });
        match listener.map(|(listener, from)| listener.send(bytes, to.remote, from)) {
            Some(true) => SendOutcome::Handed,
            Some(false) | None => SendOutcome::Unreachable,
        }
    }

    fn send_stream(self: &Arc<Self>, bytes: Bytes, to: &Flow, sender: Option<DeliveryFailureToken>) -> SendOutcome {
        let outgoing = OutgoingMessage { bytes, sender };
        let refused = match self.connections.enqueue(to, outgoing) {
            Ok(()) => return SendOutcome::Handed,
            Err(refused) => refused,
        };
        // The request's connection is gone, so a response may open a new one to the same address (RFC 3261 §18.2.2).
        let may_connect = !link::is_web(to.transport) && to.connection != Flow::ANY_CONNECTION;
        let Some(outgoing) = refused.filter(|_| may_connect) else { return SendOutcome::Unreachable };
        let Ok(permit) = Arc::clone(&self.connects).try_acquire_owned() else {
            metrics::counter!("tandem_queue_full_total", "queue" => "connection").increment(1);
            return SendOutcome::Unreachable;
        };
        if self.streams.cast(stream::SupervisorMessage::Connect(*to, outgoing, permit)) {
            SendOutcome::Handed
        } else {
            SendOutcome::Unreachable
        }
    }
}

/// The result of a send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendOutcome {
    /// The message was handed to the kernel or the connection's queue.
    Handed,
    /// The destination is unreachable.
    Unreachable,
}

/// The supervision plan for the listeners, each of which restarts independently.
pub fn plan(transports: &Arc<Transports>, inbox: &Arc<dyn IncomingMessageHandler>) -> SupervisorSpec {
    let mut children = Vec::new();
    let (shared, taker) = (Arc::clone(transports), Arc::clone(inbox));
    children.push(ChildSpec::new("streams", move |supervisor| {
        let (shared, taker) = (Arc::clone(&shared), Arc::clone(&taker));
        async move {
            let (actor, _) =
                Actor::spawn_linked(None, stream::ConnectionSupervisor, (shared, taker), supervisor).await?;
            Ok::<_, Error>(actor.get_cell())
        }
    }));
    for index in 0..transports.udp.len() {
        let (shared, taker) = (Arc::clone(transports), Arc::clone(inbox));
        children.push(ChildSpec::new("udp", move |supervisor| {
            let args = (Arc::clone(&shared), index, Arc::clone(&taker));
            async move {
                let (actor, _) = Actor::spawn_linked(None, udp::UdpActor, args, supervisor).await?;
                Ok::<_, Error>(actor.get_cell())
            }
        }));
    }
    SupervisorSpec { name: "transports", strategy: RestartStrategy::OneForOne, children }
}
