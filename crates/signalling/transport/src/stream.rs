//! Listens for, accepts and opens connections for the TCP-based transports.

use super::connection::{Act, Arguments, Connection, Shared};
use super::link::Link;
use super::silence::Silence;
use super::{Error, Inbox, Outgoing, Transports, balancer, socket};
use crate::notices::Trouble;
use protection::network;
use ractor::{Actor, ActorProcessingErr, ActorRef, ActorRuntime, SupervisionEvent};
use sip::{Flow, Transport};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use supervise::Task;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Delay before accepting again when the system is out of resources.
const PAUSE: Duration = Duration::from_millis(50);

/// Accepted connections per listener that wait for their actor. Further ones wait in the kernel's listen queue.
const ACCEPTED: usize = 256;

/// How long a load balancer may take to send the PROXY protocol header.
const HEADER: Duration = Duration::from_secs(3);

/// One bound address.
pub(super) struct Listener {
    pub(super) transport: Transport,
    pub(super) local: SocketAddr,
    socket: Arc<TcpListener>,
}

impl Listener {
    pub(super) fn bind(transport: Transport, address: SocketAddr, dscp: u8) -> Result<Self, Error> {
        let failed = |source| Error::Listen { transport: transport.param(), address, source };
        let socket = socket::listener(address, dscp).map_err(failed)?;
        let local = socket.local_addr().map_err(failed)?;
        Ok(Self { transport, local, socket: Arc::new(TcpListener::from_std(socket).map_err(failed)?) })
    }
}

/// Supervises the connections, one actor each. A connection that ends or fails is not restarted: its peer opens
/// another.
pub(super) struct Streams;

/// A message to [`Streams`].
pub(super) enum Spawn {
    /// A peer has connected.
    Accepted(TcpStream, Flow, OwnedSemaphorePermit),
    /// A message needs a new outgoing connection.
    Connect(Flow, Outgoing, OwnedSemaphorePermit),
    /// An accepting loop has ended.
    Ended(String),
}

/// The state of [`Streams`].
pub(super) struct State {
    transports: Arc<Transports>,
    inbox: Arc<dyn Inbox>,
    _loops: Vec<Task>,
}

impl Actor for Streams {
    type Msg = Spawn;
    type State = State;
    type Arguments = (Arc<Transports>, Arc<dyn Inbox>);

    async fn pre_start(
        &self,
        myself: ActorRef<Spawn>,
        (transports, inbox): Self::Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let accepting = |index| {
            let (accepting, reported) = (accept(Arc::clone(&transports), index, myself.clone()), myself.clone());
            Task::spawn(accepting, move |why| drop(reported.cast(Spawn::Ended(why))))
        };
        let loops = (0..transports.listeners.len()).map(accepting).collect();
        transports.connections.clear();
        transports.streams.open(myself);
        Ok(State { transports, inbox, _loops: loops })
    }

    async fn handle(&self, myself: ActorRef<Spawn>, ask: Spawn, state: &mut State) -> Result<(), ActorProcessingErr> {
        match ask {
            Spawn::Accepted(stream, flow, _permit) => state.open(&myself, flow, Link::Accepted(stream), None),
            Spawn::Connect(flow, outgoing, _permit) => {
                // Two messages may have asked for the same connection.
                match state.transports.connections.enqueue(&flow, outgoing) {
                    Ok(()) => Ok(()),
                    Err(None) => Ok(()),
                    Err(Some(outgoing)) => state.open(&myself, flow, Link::ToOpen, Some(outgoing)),
                }
            }
            Spawn::Ended(why) => Err(why.into()),
        }
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<Spawn>,
        event: SupervisionEvent,
        state: &mut State,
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

impl State {
    fn open(
        &self,
        myself: &ActorRef<Spawn>,
        flow: Flow,
        link: Link,
        first: Option<Outgoing>,
    ) -> Result<(), ActorProcessingErr> {
        let connections = &self.transports.connections;
        let (total, of_source) = connections.count(flow.remote.ip());
        let (limits, is_ours) = (&self.transports.limits, matches!(link, Link::ToOpen));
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
        let silence = Arc::new(Silence::new(transports.timeouts.answer));
        let shared = Shared { silence, pending: Arc::default(), names: Arc::default() };
        let arguments = Arguments { flow, transports, inbox, shared: shared.clone() };
        let (actor, _) = ActorRuntime::spawn_linked_instant(None, Connection, arguments, myself.get_cell())?;
        connections.add(flow, actor.clone(), shared, is_ours);
        // Start only after registering the connection, since a received message may be answered immediately.
        let _ = actor.cast(Act::Begin(link));
        if let Some(Err(refused)) = first.map(|first| connections.enqueue(&flow, first)) {
            self.undelivered(refused);
        }
        Ok(())
    }

    fn undelivered(&self, message: Option<Outgoing>) {
        if let Some(sender) = message.and_then(|outgoing| outgoing.sender) {
            self.inbox.unreachable(sender, None);
        }
    }
}

/// The accept loop. Returns the reason if it ends, as it does when the listening socket fails.
async fn accept(transports: Arc<Transports>, index: usize, streams: ActorRef<Spawn>) -> String {
    let listener = &transports.listeners[index];
    let waiting = Arc::new(Semaphore::new(ACCEPTED));
    loop {
        let permit = Arc::clone(&waiting).acquire_owned().await.expect("it is never closed");
        match listener.socket.accept().await {
            Ok((stream, remote)) => {
                socket::stream(&stream, remote, transports.options.dscp);
                let flow = Flow::new(listener.transport, listener.local, remote);
                if transports.options.balancers.iter().any(|balancer| balancer.holds(remote.ip())) {
                    supervise::spawn(accept_balanced(Arc::clone(&transports), streams.clone(), (stream, flow, permit)));
                } else if streams.cast(Spawn::Accepted(stream, flow, permit)).is_err() {
                    return "its actor is gone".to_owned();
                }
            }
            Err(error) => match after(&error) {
                After::GoOn => {}
                After::Rest => {
                    metrics::counter!("tandem_sip_rejected_total", "reason" => "no_descriptors").increment(1);
                    tokio::time::sleep(PAUSE).await;
                }
                After::GiveUp => return error.to_string(),
            },
        }
    }
}

/// Accepts a load balancer's connection as one from its client, so that limits and authentication see the client.
async fn accept_balanced(
    transports: Arc<Transports>,
    streams: ActorRef<Spawn>,
    (mut stream, flow, permit): (TcpStream, Flow, OwnedSemaphorePermit),
) {
    let client = tokio::time::timeout(HEADER, balancer::client_of(&mut stream)).await;
    match client.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(client) => {
            let flow = Flow { remote: client.unwrap_or(flow.remote), ..flow };
            let _ = streams.cast(Spawn::Accepted(stream, flow, permit));
        }
        // A health check may connect and close.
        Err(error) if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {}
        Err(error) => transports.notices.report(flow.remote.ip(), Trouble::Balancer, &error),
    }
}

/// How to proceed after an accept error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum After {
    /// The error concerns one connection, such as an aborted peer or unreachable network (accept(2), "Error handling").
    GoOn,
    /// The system is temporarily out of descriptors or memory.
    Rest,
    /// The listening socket is broken.
    GiveUp,
}

fn after(error: &io::Error) -> After {
    match error.raw_os_error() {
        Some(libc::EBADF | libc::EINVAL | libc::ENOTSOCK | libc::EOPNOTSUPP | libc::EFAULT) => After::GiveUp,
        Some(libc::ECONNABORTED | libc::EPERM | libc::EPROTO | libc::ENOPROTOOPT | libc::ENONET) => After::GoOn,
        Some(libc::ENETDOWN | libc::ENETUNREACH | libc::EHOSTDOWN | libc::EHOSTUNREACH) => After::GoOn,
        Some(_) | None => After::Rest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_error_of_a_connection_or_of_the_moment_ends_accepting() {
        let after = |code| after(&io::Error::from_raw_os_error(code));
        for code in [libc::ECONNABORTED, libc::EPROTO, libc::ENETDOWN, libc::EHOSTUNREACH, libc::ENONET, libc::EPERM] {
            assert_eq!(after(code), After::GoOn, "{code}");
        }
        assert_eq!([libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::ENOBUFS].map(after), [After::Rest; 4]);
        assert_eq!([libc::EBADF, libc::EINVAL].map(after), [After::GiveUp; 2]);
    }
}
