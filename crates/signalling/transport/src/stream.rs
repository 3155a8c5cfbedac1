//! Listens for, accepts and opens connections for the TCP-based transports.

use super::connection::{ConnectionActor, ConnectionArgs, ConnectionCommand, SharedConnectionState};
use super::link::ConnectionOrigin;
use super::silence::SilentConnectionMonitor;
use super::{Error, IncomingMessageHandler, OutgoingMessage, Transports, balancer, socket};
use crate::warnings::ConnectionProblem;
use protection::network;
use ractor::{Actor, ActorProcessingErr, ActorRef, ActorRuntime, SupervisionEvent};
use sip::{Flow, Transport};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use supervise::AbortOnDropTask;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Delay before accepting again when the system is out of resources.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Accepted connections per listener that wait for their actor. Further ones wait in the kernel's listen queue.
const ACCEPT_QUEUE_CAPACITY: usize = 256;

/// How long a load balancer may take to send the PROXY protocol header.
const PROXY_HEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// One bound address.
pub(super) struct StreamListener {
    pub(super) transport: Transport,
    pub(super) local: SocketAddr,
    socket: Arc<TcpListener>,
}

impl StreamListener {
    pub(super) fn bind(transport: Transport, address: SocketAddr, dscp: u8) -> Result<Self, Error> {
        let failed = |source| Error::Listen { transport: transport.param(), address, source };
        let socket = socket::listener(address, dscp).map_err(failed)?;
        let local = socket.local_addr().map_err(failed)?;
        Ok(Self { transport, local, socket: Arc::new(TcpListener::from_std(socket).map_err(failed)?) })
    }
}

/// Supervises the connections, one actor each. A connection that ends or fails is not restarted: its peer opens
/// another.
pub(super) struct ConnectionSupervisor;

/// A message to [`ConnectionSupervisor`].
pub(super) enum SupervisorMessage {
    /// A peer has connected.
    Accepted(TcpStream, Flow, OwnedSemaphorePermit),
    /// A message needs a new outgoing connection.
    Connect(Flow, OutgoingMessage, OwnedSemaphorePermit),
    /// An accepting loop has ended.
    Ended(String),
}

/// The state of [`ConnectionSupervisor`].
pub(super) struct SupervisorState {
    transports: Arc<Transports>,
    inbox: Arc<dyn IncomingMessageHandler>,
    _loops: Vec<AbortOnDropTask>,
}

impl Actor for ConnectionSupervisor {
    type Msg = SupervisorMessage;
    type State = SupervisorState;
    type Arguments = (Arc<Transports>, Arc<dyn IncomingMessageHandler>);

    async fn pre_start(
        &self,
        myself: ActorRef<SupervisorMessage>,
        (transports, inbox): Self::Arguments,
    ) -> Result<SupervisorState, ActorProcessingErr> {
        let accepting = |index| {
            let (accepting, reported) = (accept(Arc::clone(&transports), index, myself.clone()), myself.clone());
            AbortOnDropTask::spawn(accepting, move |why| drop(reported.cast(SupervisorMessage::Ended(why))))
        };
        let loops = (0..transports.listeners.len()).map(accepting).collect();
        transports.connections.clear();
        transports.streams.open(myself);
        Ok(SupervisorState { transports, inbox, _loops: loops })
    }

    async fn handle(
        &self,
        myself: ActorRef<SupervisorMessage>,
        ask: SupervisorMessage,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        match ask {
            SupervisorMessage::Accepted(stream, flow, _permit) => {
                state.open(&myself, flow, ConnectionOrigin::Accepted(stream), None)
            }
            SupervisorMessage::Connect(flow, outgoing, _permit) => {
                // Two messages may have asked for the same connection.
                match state.transports.connections.enqueue(&flow, outgoing) {
                    Ok(()) => Ok(()),
                    Err(None) => Ok(()),
                    Err(Some(outgoing)) => state.open(&myself, flow, ConnectionOrigin::ToOpen, Some(outgoing)),
                }
            }
            SupervisorMessage::Ended(why) => Err(why.into()),
        }
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<SupervisorMessage>,
        event: SupervisionEvent,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            SupervisionEvent::ActorFailed(who, _) | SupervisionEvent::ActorTerminated(who, ..) => {
                state.transports.connections.forget(who.get_id());
            }
            SupervisionEvent::ActorStarted(_) | SupervisionEvent::ProcessGroupChanged(_) => {}
        }
        Ok(())
    }
}

impl SupervisorState {
    fn open(
        &self,
        myself: &ActorRef<SupervisorMessage>,
        flow: Flow,
        link: ConnectionOrigin,
        first: Option<OutgoingMessage>,
    ) -> Result<(), ActorProcessingErr> {
        let connections = &self.transports.connections;
        let (total, of_source) = connections.count(flow.remote.ip());
        let (limits, is_ours) = (&self.transports.limits, matches!(link, ConnectionOrigin::ToOpen));
        // Outgoing connections have extra room, so that inbound ones cannot block carriers.
        let is_full = if is_ours {
            total >= 2 * limits.connections
        } else {
            total >= limits.connections || of_source >= limits.of_source
        };
        if is_full {
            metrics::counter!("tandem_sip_rejected_total", "reason" => "too_many_connections").increment(1);
            self.undelivered(first);
            return Ok(());
        }
        if flow.transport != Transport::Tcp
            && !is_ours
            && !self.transports.handshakes.admit(supervise::now().mono, network(flow.remote.ip()), false)
        {
            metrics::counter!("tandem_sip_rejected_total", "reason" => "handshake_rate").increment(1);
            return Ok(());
        }
        let flow = Flow { connection: connections.mint(), ..flow };
        let (transports, inbox) = (Arc::clone(&self.transports), Arc::clone(&self.inbox));
        let silence = Arc::new(SilentConnectionMonitor::new(transports.timeouts.answer));
        let shared = SharedConnectionState { silence, pending: Arc::default(), names: Arc::default() };
        let arguments = ConnectionArgs { flow, transports, inbox, shared: shared.clone() };
        let (actor, _) = ActorRuntime::spawn_linked_instant(None, ConnectionActor, arguments, myself.get_cell())?;
        connections.add(flow, actor.clone(), shared, is_ours);
        // Start only after registering the connection, since a received message may be answered immediately.
        let _ = actor.cast(ConnectionCommand::Begin(link));
        if let Some(Err(refused)) = first.map(|first| connections.enqueue(&flow, first)) {
            self.undelivered(refused);
        }
        Ok(())
    }

    fn undelivered(&self, message: Option<OutgoingMessage>) {
        if let Some(sender) = message.and_then(|outgoing| outgoing.sender) {
            self.inbox.unreachable(sender, None);
        }
    }
}

/// The accept loop. Returns the reason if it ends, as it does when the listening socket fails.
async fn accept(transports: Arc<Transports>, index: usize, streams: ActorRef<SupervisorMessage>) -> String {
    let listener = &transports.listeners[index];
    let waiting = Arc::new(Semaphore::new(ACCEPT_QUEUE_CAPACITY));
    loop {
        let permit = Arc::clone(&waiting).acquire_owned().await.expect("it is never closed");
        match listener.socket.accept().await {
            Ok((stream, remote)) => {
                socket::stream(&stream, remote, transports.options.dscp);
                let flow = Flow::new(listener.transport, listener.local, remote);
                if transports.options.balancers.iter().any(|balancer| balancer.holds(remote.ip())) {
                    supervise::spawn(accept_balanced(Arc::clone(&transports), streams.clone(), (stream, flow, permit)));
                } else if streams.cast(SupervisorMessage::Accepted(stream, flow, permit)).is_err() {
                    return "its actor is gone".to_owned();
                }
            }
            Err(error) => match after(&error) {
                AcceptErrorAction::Continue => {}
                AcceptErrorAction::BackOff => {
                    metrics::counter!("tandem_sip_rejected_total", "reason" => "no_descriptors").increment(1);
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
                AcceptErrorAction::GiveUp => return error.to_string(),
            },
        }
    }
}

/// Accepts a load balancer's connection as one from its client, so that limits and authentication see the client.
async fn accept_balanced(
    transports: Arc<Transports>,
    streams: ActorRef<SupervisorMessage>,
    (mut stream, flow, permit): (TcpStream, Flow, OwnedSemaphorePermit),
) {
    let client = tokio::time::timeout(PROXY_HEADER_TIMEOUT, balancer::client_of(&mut stream)).await;
    match client.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(client) => {
            let flow = Flow { remote: client.unwrap_or(flow.remote), ..flow };
            let _ = streams.cast(SupervisorMessage::Accepted(stream, flow, permit));
        }
        // A health check may connect and close.
        Err(error) if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {}
        Err(error) => transports.notices.report(flow.remote.ip(), ConnectionProblem::Balancer, &error),
    }
}

/// How to proceed after an accept error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AcceptErrorAction {
    /// The error concerns one connection, such as an aborted peer or unreachable network (accept(2), "Error handling").
    Continue,
    /// The system is temporarily out of descriptors or memory.
    BackOff,
    /// The listening socket is broken.
    GiveUp,
}

fn after(error: &io::Error) -> AcceptErrorAction {
    match error.raw_os_error() {
        Some(libc::EBADF | libc::EINVAL | libc::ENOTSOCK | libc::EOPNOTSUPP | libc::EFAULT) => {
            AcceptErrorAction::GiveUp
        }
        Some(libc::ECONNABORTED | libc::EPERM | libc::EPROTO | libc::ENOPROTOOPT | libc::ENONET) => {
            AcceptErrorAction::Continue
        }
        Some(libc::ENETDOWN | libc::ENETUNREACH | libc::EHOSTDOWN | libc::EHOSTUNREACH) => AcceptErrorAction::Continue,
        Some(_) | None => AcceptErrorAction::BackOff,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_accept_errors_do_not_stop_the_listener() {
        let after = |code| after(&io::Error::from_raw_os_error(code));
        for code in [libc::ECONNABORTED, libc::EPROTO, libc::ENETDOWN, libc::EHOSTUNREACH, libc::ENONET, libc::EPERM] {
            assert_eq!(after(code), AcceptErrorAction::Continue, "{code}");
        }
        assert_eq!(
            [libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::ENOBUFS].map(after),
            [AcceptErrorAction::BackOff; 4]
        );
        assert_eq!([libc::EBADF, libc::EINVAL].map(after), [AcceptErrorAction::GiveUp; 2]);
    }
}
